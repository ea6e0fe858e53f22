//! The running lesson: when it begins, which part is shown, and what follows it.
//!
//! The engine (`klar_source::lessons`) sees the current snapshot once per frame and sends its own commands. The panel
//! and the keyboard only pass a [`LessonInput`] to it.

use std::sync::{Arc, LazyLock};

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_inspect::{ClusterSnapshot, Command, CommandId};
use klar_source::lessons::{self, Lesson, LessonAction, LessonPhase, LessonRun, LessonView};

use super::lesson_leftovers::{LessonLeftovers, MAX_CLEANUP_ATTEMPTS};
use super::{SelectedItem, TopicTab, UiState, ViewKey};
use crate::forms::sent_command::SentCommand;
use crate::query::lessons::{LessonObstacle, LessonStall, lacks_brokers};

/// All lessons, in their order.
pub static ALL_LESSONS: LazyLock<Vec<Arc<Lesson>>> =
    LazyLock::new(|| lessons::all().into_iter().map(Arc::new).collect());

/// How long the cluster gets to settle after a lesson, before the window removes the leftovers itself.
const SETTLE_MS: i64 = 2_000;

/// Sends a command; `None` when it has to wait.
type SendCommand<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

/// User input to the visible lesson.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LessonInput {
    /// Chooses an answer by its index, or presses the step's only button.
    Guess(usize),
    Continue,
    TryAgain,
    StartOver,
    Leave,
    /// Starts the lesson although it affects other users of the cluster.
    StartAnyway,
    /// Starts the lesson in another klar instance, on a cluster that nobody else uses.
    StartElsewhere,
}

/// The index of a lesson, given its name or its 1-based number.
///
/// # Errors
/// If there is no such lesson. The message lists the existing ones.
pub fn find(wanted: &str) -> Result<usize, String> {
    let number = wanted.parse().ok().and_then(|n: usize| n.checked_sub(1));
    let is_it = |lesson: &Arc<Lesson>| lesson.name.eq_ignore_ascii_case(wanted);
    let found = number.filter(|nth| *nth < ALL_LESSONS.len());
    let found = found.or_else(|| ALL_LESSONS.iter().position(is_it));
    found.ok_or_else(|| {
        let all = ALL_LESSONS.iter().zip(1..);
        let all = all.map(|(lesson, number)| format!("\n  {number}  {}", lesson.name));
        let all: String = all.collect();
        format!("no experiment is called \u{201c}{wanted}\u{201d}. There are:{all}")
    })
}

/// A lesson that has started.
#[derive(Debug, Clone)]
pub struct ActiveLesson {
    /// Its index in [`ALL_LESSONS`].
    pub index: usize,
    pub run: LessonRun,
    /// The phase that the panel shows. A change within a second of a click is delayed, so that nothing moves under the
    /// pointer.
    pub shown_phase: LessonPhase,
    /// The number of the newest event when this step's actions started.
    pub event_at_action_start: Option<u64>,
    newest_event: u64,
    /// The step whose view was opened.
    opened_step: Option<usize>,
    /// The step and phase whose highlights were selected in that view.
    highlighted_at: Option<(usize, LessonPhase)>,
}

/// A lesson that was requested and has not started.
#[derive(Debug, Clone)]
pub struct PendingLesson {
    /// Its index in [`ALL_LESSONS`].
    pub index: usize,
    pub obstacle: Option<LessonObstacle>,
    /// Ignore obstacles that can be overridden.
    start_anyway: bool,
    /// It continues in another klar instance.
    pub elsewhere: bool,
    /// Its panel closes once the click guard has expired.
    is_dismissed: bool,
}

/// The running lesson and the pending one.
#[derive(Debug, Clone, Default)]
pub struct LessonController {
    active: Option<ActiveLesson>,
    pending: Option<PendingLesson>,
    /// Why the lesson cannot continue by itself. Not updated within a second of a click.
    stall: Option<LessonStall>,
    /// A lesson that another klar instance should start.
    elsewhere: Option<usize>,
    /// The pending command that removes a lesson's leftovers.
    removal: Option<(Command, SentCommand)>,
    /// The time from which the window removes leftovers itself.
    settled_at: Time,
    /// How often groups that could not be removed yet were checked.
    cleanup_attempts: u32,
    /// The selection may refer to something that the last lesson removed.
    selection_may_be_stale: bool,
    /// A lesson has run in this window.
    has_run: bool,
}

impl ActiveLesson {
    fn begin(index: usize, snapshot: &Arc<ClusterSnapshot>) -> ActiveLesson {
        ActiveLesson {
            index,
            run: LessonRun::begin(Arc::clone(&ALL_LESSONS[index]), snapshot),
            shown_phase: LessonPhase::Preparing,
            event_at_action_start: None,
            newest_event: snapshot.event_number,
            opened_step: None,
            highlighted_at: None,
        }
    }

    pub fn is_last_step(&self) -> bool {
        self.run.step_index() + 1 == self.run.lesson().steps.len()
    }

    /// Whether the lesson's changes are being rolled back or have been.
    fn is_leaving(&self) -> bool {
        matches!(self.run.phase(), LessonPhase::Leaving | LessonPhase::Left)
    }

    fn accepts(&self, input: LessonInput) -> bool {
        let guesses = self.run.step().guesses.len().max(1);
        match input {
            LessonInput::Guess(nth) => {
                let is_open =
                    self.shown_phase == LessonPhase::Asking && self.run.missing_broker().is_none();
                is_open && nth < guesses
            }
            LessonInput::Continue => {
                self.shown_phase == LessonPhase::Answered && !self.is_leaving()
            }
            LessonInput::TryAgain => self.run.failure().is_some(),
            LessonInput::StartOver | LessonInput::Leave => !self.is_leaving(),
            LessonInput::StartAnyway | LessonInput::StartElsewhere => false,
        }
    }

    fn observe(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        is_guarded: bool,
        send: SendCommand<'_>,
    ) {
        self.run.advance(snapshot, send);
        self.newest_event = snapshot.event_number;
        let phase = self.run.phase();
        let is_idle = matches!(
            phase,
            LessonPhase::Asking | LessonPhase::Answered | LessonPhase::Left
        );
        if !is_guarded || !is_idle {
            self.shown_phase = phase;
        }
        if self.is_leaving() {
            (
                self.opened_step,
                self.highlighted_at,
                self.event_at_action_start,
            ) = (None, None, None);
        }
    }

    /// The partitions, brokers and groups to highlight, except those that would give away the answer.
    pub fn highlights(&self) -> Vec<SelectedItem> {
        let is_answered = self.shown_phase == LessonPhase::Answered;
        if !is_answered && !matches!(self.shown_phase, LessonPhase::Asking | LessonPhase::Acting) {
            return Vec::new();
        }
        let step = self.run.step();
        let in_acts = step.acts.iter().flat_map(|act| match act {
            LessonAction::Until(findings) => findings.as_slice(),
            _ => &[],
        });
        let found_later = in_acts.chain(&step.until);
        let found_later: Vec<String> = found_later
            .filter_map(|finding| Some(format!("{{{}}}", finding.name.as_ref()?)))
            .collect();
        // Before the answer, names that only the step's actions discover would give it away.
        let is_safe_to_show = |text: &&String| {
            is_answered || !found_later.iter().any(|name| text.contains(name.as_str()))
        };
        let texts = step.show.iter().filter(is_safe_to_show);
        texts
            .filter_map(|text| parse_highlight(&self.run.text(text)))
            .collect()
    }
}

/// Parses `broker 2`, `group alerts`, `cars-1` or `cars`.
fn parse_highlight(text: &str) -> Option<SelectedItem> {
    if text.contains('{') {
        return None;
    }
    if let Some(id) = text.strip_prefix("broker ") {
        return id.parse().ok().map(|id| SelectedItem::Broker(BrokerId(id)));
    }
    if let Some(group) = text.strip_prefix("group ") {
        return Some(SelectedItem::Group(group.to_owned()));
    }
    let partition = text.rsplit_once('-').and_then(|(topic, index)| {
        let index = PartitionIndex(index.parse().ok()?);
        Some(SelectedItem::Partition(topic.to_owned(), index))
    });
    Some(partition.unwrap_or_else(|| SelectedItem::Topic(text.to_owned())))
}

impl PendingLesson {
    fn new(index: usize) -> PendingLesson {
        PendingLesson {
            index,
            obstacle: None,
            start_anyway: false,
            elsewhere: false,
            is_dismissed: false,
        }
    }

    fn accepts(&self, input: LessonInput) -> bool {
        let obstacle = self.obstacle.as_ref().filter(|_| !self.is_dismissed);
        match input {
            LessonInput::StartAnyway => obstacle.is_some_and(|obstacle| obstacle.can_override),
            LessonInput::StartElsewhere => obstacle.is_some(),
            LessonInput::Leave => !self.is_dismissed,
            _ => false,
        }
    }
}

impl LessonController {
    pub fn active(&self) -> Option<&ActiveLesson> {
        self.active.as_ref()
    }

    /// The lesson that starts once it has no obstacle.
    pub fn pending(&self) -> Option<&PendingLesson> {
        self.pending.as_ref()
    }

    /// Why the visible lesson cannot continue by itself.
    pub fn stall(&self) -> Option<&LessonStall> {
        self.stall.as_ref()
    }

    /// Checks whether the lesson waits for something that cannot happen.
    fn find_stall(&self, snapshot: &ClusterSnapshot) -> Option<LessonStall> {
        let run = self.active.as_ref().map(|active| &active.run);
        let missing = run.and_then(LessonRun::missing_broker);
        let waits = match (run, &self.pending) {
            (Some(run), _) => {
                missing.is_some()
                    || !matches!(run.phase(), LessonPhase::Asking | LessonPhase::Answered)
            }
            (None, Some(next)) => next.obstacle.is_none() && !next.is_dismissed,
            (None, None) => false,
        };
        if waits && snapshot.pace.paused {
            return Some(LessonStall::time_paused());
        }
        missing.map(|broker| LessonStall::broker_unavailable(broker, snapshot))
    }

    /// The index of the visible lesson.
    pub fn visible_index(&self) -> Option<usize> {
        let active = self.active.as_ref().map(|active| active.index);
        active.or(self.pending.as_ref().map(|next| next.index))
    }

    /// Whether this input is accepted now.
    pub fn accepts(&self, input: LessonInput) -> bool {
        match (&self.active, &self.pending) {
            // The answers are hidden while the lesson is stalled.
            (Some(_), _) if matches!(input, LessonInput::Guess(_)) && self.stall.is_some() => false,
            (Some(active), _) => active.accepts(input),
            (None, Some(next)) => next.accepts(input),
            (None, None) => false,
        }
    }

    /// Handles the input, if it is accepted now.
    pub fn handle_input(&mut self, input: LessonInput) {
        if !self.accepts(input) {
            return;
        }
        if let Some(active) = &mut self.active {
            // Update the phase at once: by the next frame the run may be further than the panel may show.
            active.shown_phase = match input {
                LessonInput::Guess(_) => LessonPhase::Acting,
                LessonInput::Continue if !active.is_last_step() => LessonPhase::Preparing,
                LessonInput::Continue | LessonInput::StartOver | LessonInput::Leave => {
                    LessonPhase::Leaving
                }
                _ => active.shown_phase,
            };
            match input {
                LessonInput::Guess(nth) => {
                    active.event_at_action_start = Some(active.newest_event);
                    active.run.guess(nth);
                }
                LessonInput::Continue => {
                    if active.is_last_step() {
                        let after = active.index + 1;
                        self.pending =
                            (after < ALL_LESSONS.len()).then(|| PendingLesson::new(after));
                    }
                    active.event_at_action_start = None;
                    active.run.next_step();
                }
                LessonInput::TryAgain => active.run.try_again(),
                LessonInput::StartOver => active.run.start_over(),
                LessonInput::Leave => active.run.leave(),
                LessonInput::StartAnyway | LessonInput::StartElsewhere => {}
            }
        } else if let Some(next) = &mut self.pending {
            next.start_anyway |= input == LessonInput::StartAnyway;
            next.elsewhere |= input == LessonInput::StartElsewhere;
            next.is_dismissed |= input != LessonInput::StartAnyway;
            self.elsewhere = next.elsewhere.then_some(next.index);
        }
    }

    /// Takes the lesson that another klar instance should start.
    pub fn take_elsewhere(&mut self) -> Option<usize> {
        self.elsewhere.take()
    }

    /// Whether the lesson advances without user input, so that the window must keep repainting.
    pub fn is_busy(&self) -> bool {
        let active = self.active.as_ref().is_some_and(|active| {
            let phase = active.run.phase();
            let is_idle = matches!(phase, LessonPhase::Asking | LessonPhase::Answered);
            let is_stall_current = active.run.missing_broker().is_some() == self.stall.is_some();
            active.shown_phase != phase
                || !is_stall_current
                || !is_idle && active.run.failure().is_none()
        });
        let next = self.pending.as_ref();
        active
            || self.removal.is_some()
            || self.cleanup_attempts > 0
            || next.is_some_and(|n| n.is_dismissed || n.obstacle.is_none())
    }

    /// Removes the leftovers of lessons, one command at a time.
    fn remove_leftovers(
        &mut self,
        now: Time,
        leftovers: &mut LessonLeftovers,
        snapshot: &ClusterSnapshot,
        send: SendCommand<'_>,
    ) {
        if let Some((command, sent)) = &mut self.removal {
            sent.observe(snapshot);
            if sent.is_pending() && !sent.is_missed(snapshot) {
                return;
            }
            // Forget it whatever the result, rather than retrying forever.
            leftovers.forget(command);
            self.removal = None;
        }
        if let Some(command) = leftovers.next_removal(snapshot) {
            let id = send(command.clone());
            self.removal = id.map(|id| (command, SentCommand::new(id)));
        } else if !leftovers.is_empty() {
            self.cleanup_attempts += 1;
            self.settled_at = now.plus_ms(SETTLE_MS);
            if self.cleanup_attempts >= MAX_CLEANUP_ATTEMPTS {
                leftovers.groups.clear();
            }
        }
    }

    /// Begins the next lesson if nothing is in its way.
    fn start_pending(&mut self, snapshot: &Arc<ClusterSnapshot>, is_guarded: bool) {
        let Some(next) = &mut self.pending else {
            return;
        };
        if next.is_dismissed {
            if !is_guarded {
                self.pending = None;
            }
            return;
        }
        // If the obstacle went away by itself, the panel changes only after the click guard has expired.
        if next.obstacle.is_some() && is_guarded && !next.start_anyway {
            return;
        }
        let obstacle = LessonObstacle::find(&ALL_LESSONS[next.index], snapshot);
        next.obstacle = obstacle.filter(|obstacle| !(obstacle.can_override && next.start_anyway));
        if next.obstacle.is_none() {
            self.active = Some(ActiveLesson::begin(next.index, snapshot));
            self.pending = None;
            self.has_run = true;
        }
    }
}

impl UiState {
    /// Starts a lesson, after leaving the running one. If that is the same lesson, it is just shown again.
    pub fn begin_lesson(&mut self, nth: usize) {
        self.show_lesson();
        if let Some(active) = &mut self.lessons.active {
            if active.index == nth && !active.is_leaving() {
                active.opened_step = None;
                return;
            }
            active.run.leave();
        }
        self.lessons.pending = Some(PendingLesson::new(nth));
    }

    /// Shows the lesson in the inspector's place again, and returns to the present.
    pub fn show_lesson(&mut self) {
        self.playback = None;
        self.close_panels();
        self.preferences.inspector_open = true;
    }

    /// Passes input to the visible lesson and resets presenter mode's marked answer.
    pub fn send_lesson_input(&mut self, input: LessonInput) {
        self.presenter.marked_answer = 0;
        self.lessons.handle_input(input);
    }

    /// Whether the inspector's place shows a lesson.
    pub fn shows_lesson(&self) -> bool {
        let is_covered = self.form_panel.is_some() || self.playback.is_some();
        self.lessons.visible_index().is_some() && self.preferences.inspector_open && !is_covered
    }

    /// Advances the running lesson. Call once per frame; `is_guarded` is true within a second of a click.
    pub fn advance_lesson(
        &mut self,
        now: Time,
        snapshot: &Arc<ClusterSnapshot>,
        is_guarded: bool,
        send: SendCommand<'_>,
    ) {
        let mut leftovers = self.preferences.take_leftovers(&snapshot.cluster_id);
        if let Some(active) = &mut self.lessons.active {
            active.observe(snapshot, is_guarded, send);
            if active.is_leaving() {
                leftovers.forget_deleted(snapshot, true);
                let run = &active.run;
                self.fault_cards.forget(|fault| run.has_caused(fault));
            } else {
                leftovers.record(active.run.lesson(), snapshot);
            }
            self.sync_views_with_lesson(now, is_guarded);
        } else if snapshot.controller.is_some() {
            // By the second attempt, all groups have been loaded.
            let saw_groups = self.lessons.has_run || self.lessons.cleanup_attempts > 1;
            leftovers.forget_deleted(snapshot, saw_groups);
            // Nothing can be removed while time is paused.
            if now >= self.lessons.settled_at && !snapshot.pace.paused {
                self.lessons
                    .remove_leftovers(now, &mut leftovers, snapshot, send);
            }
            if leftovers.is_empty() {
                self.lessons.cleanup_attempts = 0;
            }
            // Give brokers that were just restarted time to come back before counting them as missing.
            let brokers_are_returning = now < self.lessons.settled_at && lacks_brokers(snapshot);
            if leftovers.is_empty() && !brokers_are_returning {
                self.lessons.start_pending(snapshot, is_guarded);
            }
        }
        self.preferences.put_leftovers(leftovers);
        if self.lessons.selection_may_be_stale && self.lessons.active.is_none() {
            while !self.selection.exists_in(snapshot) {
                self.selection = self.selection.parent();
            }
            self.lessons.selection_may_be_stale = now < self.lessons.settled_at;
        }
        if !is_guarded {
            self.lessons.stall = self.lessons.find_stall(snapshot);
        }
    }

    /// Brings the views in line with the lesson: opens its step's view, selects its highlights, or handles its end.
    fn sync_views_with_lesson(&mut self, now: Time, is_guarded: bool) {
        let Some(active) = &mut self.lessons.active else {
            return;
        };
        let (at, shown) = (active.run.step_index(), active.shown_phase);
        if active.run.phase() == LessonPhase::Left {
            // The saved options of its topics are removed with them.
            for name in &active.run.lesson().names {
                self.preferences.topics.remove(name);
            }
            let has_next = self.lessons.pending.is_some();
            if has_next || !is_guarded {
                self.lessons.active = None;
                self.lessons.settled_at = now.plus_ms(SETTLE_MS);
                self.lessons.selection_may_be_stale = true;
            }
            if !has_next && !is_guarded {
                self.go_to(ViewKey::Start);
            }
            return;
        }
        if active.is_leaving() {
            return;
        }
        if shown == LessonPhase::Answered && active.is_last_step() {
            let name = &active.run.lesson().name;
            if !self.preferences.lessons_seen.contains(name) {
                self.preferences.lessons_seen.insert(name.clone());
            }
        }
        let opens = (active.opened_step != Some(at)).then(|| active.run.step().view);
        let is_idle = matches!(shown, LessonPhase::Asking | LessonPhase::Answered);
        let looks = is_idle && active.highlighted_at != Some((at, shown));
        let marks = if looks {
            active.highlights()
        } else {
            Vec::new()
        };
        let in_files = looks && active.run.step().view == LessonView::Segments;
        active.opened_step = Some(at);
        if looks {
            active.highlighted_at = Some((at, shown));
        }
        if let Some(view) = opens {
            self.open_lesson_view(view);
        }
        self.select_highlights(&marks);
        if let Some(topic) = self.open_topic.clone().filter(|_| in_files) {
            let mut choices = self.topic_options(&topic);
            choices.tab = TopicTab::Segments;
            self.set_topic_options(&topic, choices);
        }
    }

    fn open_lesson_view(&mut self, view: LessonView) {
        self.open_broker = None;
        self.go_to(match view {
            LessonView::Cluster => ViewKey::Cluster,
            LessonView::Topics | LessonView::Segments => ViewKey::Topics,
            LessonView::Groups => ViewKey::Groups,
            LessonView::Storage => ViewKey::Storage,
            LessonView::Timeline => ViewKey::Timeline,
        });
    }

    /// Opens and selects the highlights, in views that do not draw them themselves.
    fn select_highlights(&mut self, marks: &[SelectedItem]) {
        let topic = marks.iter().find(|mark| mark.topic().is_some());
        let mut groups = marks.iter().filter(|mark| mark.group().is_some());
        match self.view {
            ViewKey::Topics => {
                if let Some(mark) = topic {
                    self.open_topic(mark.topic().unwrap_or_default());
                    self.selection = mark.clone();
                }
            }
            ViewKey::Groups => {
                if let Some(mark) = groups.next() {
                    let is_only = groups.next().is_none();
                    self.open_group = mark.group().filter(|_| is_only).map(str::to_owned);
                    self.selection = mark.clone();
                }
            }
            ViewKey::Storage => {
                if let Some(mark) = topic {
                    self.selection = mark.clone();
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highlights_are_parsed_from_lesson_text() {
        assert_eq!(
            parse_highlight("broker 2"),
            Some(SelectedItem::Broker(BrokerId(2)))
        );
        assert_eq!(
            parse_highlight("group alerts"),
            Some(SelectedItem::Group("alerts".into()))
        );
        let partition = SelectedItem::Partition("a-b".into(), PartitionIndex(1));
        assert_eq!(parse_highlight("a-b-1"), Some(partition));
        assert_eq!(
            parse_highlight("cars"),
            Some(SelectedItem::Topic("cars".into()))
        );
        assert_eq!(parse_highlight("cars-{p}"), None);
    }

    #[test]
    fn a_lesson_is_found_by_its_number_and_by_its_name() {
        assert_eq!(find("1"), Ok(0));
        let last = ALL_LESSONS.len() - 1;
        assert_eq!(find(&ALL_LESSONS[last].name.to_uppercase()), Ok(last));
        let error = find("0").unwrap_err();
        assert!(error.contains(&ALL_LESSONS[last].name), "{error}");
    }
}
