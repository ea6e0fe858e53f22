//! The running lesson: when it begins, which part is shown, and what follows it.
//!
//! The engine (`klar_source::lessons`) sees each picture once a frame and sends its commands itself. The panel and the keys
//! only [`Ask`].

use std::sync::{Arc, LazyLock};

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_inspect::{ClusterSnapshot, Command, CommandId};
use klar_source::lessons::{self, Act, Beside, Lesson, Phase, Run};

use super::traces::{TRIES, Traces};
use super::{Selection, TopicTab, UiState, ViewKey};
use crate::forms::sent::Sent;
use crate::query::lessons::{Halt, Obstacle, lacks_brokers};

/// All lessons, in their order.
pub static ALL: LazyLock<Vec<Arc<Lesson>>> =
    LazyLock::new(|| lessons::all().into_iter().map(Arc::new).collect());

/// Milliseconds a cluster has to come to rest after a lesson, before the window removes what is left itself.
const SETTLES_MS: i64 = 2_000;

/// Sends a command; `None` when it has to wait.
type Send<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

/// What somebody can ask of the lesson in sight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ask {
    /// Choose an answer by its place, or press the step's only button.
    Guess(usize),
    GoOn,
    TryAgain,
    StartOver,
    Leave,
    /// Begin it although others feel it.
    Anyway,
    /// Begin it in another klar, on a cluster that nobody else uses.
    Elsewhere,
}

/// The place of a lesson, by its name or its number from 1.
///
/// # Errors
/// There is none: which ones there are.
pub fn find(wanted: &str) -> Result<usize, String> {
    let number = wanted.parse().ok().and_then(|n: usize| n.checked_sub(1));
    let is_it = |lesson: &Arc<Lesson>| lesson.name.eq_ignore_ascii_case(wanted);
    let found = number.filter(|nth| *nth < ALL.len());
    let found = found.or_else(|| ALL.iter().position(is_it));
    found.ok_or_else(|| {
        let all = ALL.iter().zip(1..);
        let all = all.map(|(lesson, number)| format!("\n  {number}  {}", lesson.name));
        let all: String = all.collect();
        format!("no experiment is called \u{201c}{wanted}\u{201d}. There are:{all}")
    })
}

/// A lesson that has begun.
#[derive(Debug, Clone)]
pub struct Course {
    /// Its place among all.
    pub nth: usize,
    pub run: Run,
    /// The phase the panel shows. What comes within a second of a click waits, so that nothing moves under the hand.
    pub shown: Phase,
    /// Number of the newest event when this step's acts began.
    pub acted: Option<u64>,
    newest_event: u64,
    /// The step whose view was opened.
    opened: Option<usize>,
    /// The step and phase whose marks were looked up in that view.
    looked: Option<(usize, Phase)>,
}

/// A lesson that was asked for and has not begun.
#[derive(Debug, Clone)]
pub struct Next {
    /// Its place among all.
    pub nth: usize,
    pub obstacle: Option<Obstacle>,
    /// Begin whatever yields.
    anyway: bool,
    /// It goes on in another klar.
    pub elsewhere: bool,
    /// Its panel closes once no hand is there.
    over: bool,
}

/// The lesson under way and the next one.
#[derive(Debug, Clone, Default)]
pub struct Lessons {
    course: Option<Course>,
    next: Option<Next>,
    /// Why it does not go on by itself. Within a second of a click that stays as it is.
    halt: Option<Halt>,
    /// A lesson that another klar is to begin.
    elsewhere: Option<usize>,
    /// A command that removes what a lesson left.
    removal: Option<(Command, Sent)>,
    /// From when on the window removes that itself.
    settled: Time,
    /// Looks at groups that could not be removed.
    tries: u32,
    /// What is selected may have gone with the last lesson.
    is_untidy: bool,
    /// A lesson has run in this window.
    has_run: bool,
}

impl Course {
    fn begin(nth: usize, picture: &Arc<ClusterSnapshot>) -> Course {
        Course {
            nth,
            run: Run::begin(Arc::clone(&ALL[nth]), picture),
            shown: Phase::Preparing,
            acted: None,
            newest_event: picture.event_number,
            opened: None,
            looked: None,
        }
    }

    /// It is at its last step.
    pub fn is_last_step(&self) -> bool {
        self.run.at() + 1 == self.run.lesson().steps.len()
    }

    /// What the lesson did is being taken back, or was.
    fn is_leaving(&self) -> bool {
        matches!(self.run.phase(), Phase::Leaving | Phase::Left)
    }

    fn can(&self, ask: Ask) -> bool {
        let guesses = self.run.step().guesses.len().max(1);
        match ask {
            Ask::Guess(nth) => {
                let is_open = self.shown == Phase::Asking && self.run.missing().is_none();
                is_open && nth < guesses
            }
            Ask::GoOn => self.shown == Phase::Answered && !self.is_leaving(),
            Ask::TryAgain => self.run.failure().is_some(),
            Ask::StartOver | Ask::Leave => !self.is_leaving(),
            Ask::Anyway | Ask::Elsewhere => false,
        }
    }

    fn see(&mut self, picture: &Arc<ClusterSnapshot>, is_held: bool, send: Send<'_>) {
        self.run.see(picture, send);
        self.newest_event = picture.event_number;
        let phase = self.run.phase();
        let rests = matches!(phase, Phase::Asking | Phase::Answered | Phase::Left);
        if !is_held || !rests {
            self.shown = phase;
        }
        if self.is_leaving() {
            (self.opened, self.looked, self.acted) = (None, None, None);
        }
    }

    /// What to look at, as far as it may be known: partitions, brokers, groups.
    pub fn marks(&self) -> Vec<Selection> {
        let is_answered = self.shown == Phase::Answered;
        if !is_answered && !matches!(self.shown, Phase::Asking | Phase::Acting) {
            return Vec::new();
        }
        let step = self.run.step();
        let in_acts = step.acts.iter().flat_map(|act| match act {
            Act::Until(findings) => findings.as_slice(),
            _ => &[],
        });
        let found_later = in_acts.chain(&step.until);
        let found_later: Vec<String> = found_later
            .filter_map(|finding| Some(format!("{{{}}}", finding.name.as_ref()?)))
            .collect();
        // Before the answer, what only the acts find out would give it away.
        let tells = |text: &&String| {
            is_answered || !found_later.iter().any(|name| text.contains(name.as_str()))
        };
        let texts = step.show.iter().filter(tells);
        texts
            .filter_map(|text| mark(&self.run.text(text)))
            .collect()
    }
}

/// `broker 2`, `group alerts`, `cars-1`, `cars`.
fn mark(text: &str) -> Option<Selection> {
    if text.contains('{') {
        return None;
    }
    if let Some(id) = text.strip_prefix("broker ") {
        return id.parse().ok().map(|id| Selection::Broker(BrokerId(id)));
    }
    if let Some(group) = text.strip_prefix("group ") {
        return Some(Selection::Group(group.to_owned()));
    }
    let partition = text.rsplit_once('-').and_then(|(topic, index)| {
        let index = PartitionIndex(index.parse().ok()?);
        Some(Selection::Partition(topic.to_owned(), index))
    });
    Some(partition.unwrap_or_else(|| Selection::Topic(text.to_owned())))
}

impl Next {
    fn new(nth: usize) -> Next {
        Next {
            nth,
            obstacle: None,
            anyway: false,
            elsewhere: false,
            over: false,
        }
    }

    fn can(&self, ask: Ask) -> bool {
        let obstacle = self.obstacle.as_ref().filter(|_| !self.over);
        match ask {
            Ask::Anyway => obstacle.is_some_and(|obstacle| obstacle.yields),
            Ask::Elsewhere => obstacle.is_some(),
            Ask::Leave => !self.over,
            _ => false,
        }
    }
}

impl Lessons {
    /// The lesson that has begun.
    pub fn course(&self) -> Option<&Course> {
        self.course.as_ref()
    }

    /// The one that begins once nothing is in its way.
    pub fn next(&self) -> Option<&Next> {
        self.next.as_ref()
    }

    /// Why the one in sight does not go on by itself.
    pub fn halt(&self) -> Option<&Halt> {
        self.halt.as_ref()
    }

    /// Looks for what it waits for in vain.
    fn find_halt(&self, picture: &ClusterSnapshot) -> Option<Halt> {
        let run = self.course.as_ref().map(|course| &course.run);
        let missing = run.and_then(Run::missing);
        let waits = match (run, &self.next) {
            (Some(run), _) => {
                missing.is_some() || !matches!(run.phase(), Phase::Asking | Phase::Answered)
            }
            (None, Some(next)) => next.obstacle.is_none() && !next.over,
            (None, None) => false,
        };
        if waits && picture.pace.paused {
            return Some(Halt::of_time());
        }
        missing.map(|broker| Halt::of_broker(broker, picture))
    }

    /// The place of the lesson in sight.
    pub fn nth(&self) -> Option<usize> {
        let course = self.course.as_ref().map(|course| course.nth);
        course.or(self.next.as_ref().map(|next| next.nth))
    }

    /// Whether this can be asked now.
    pub fn can(&self, ask: Ask) -> bool {
        match (&self.course, &self.next) {
            // Its answers are not in sight.
            (Some(_), _) if matches!(ask, Ask::Guess(_)) && self.halt.is_some() => false,
            (Some(course), _) => course.can(ask),
            (None, Some(next)) => next.can(ask),
            (None, None) => false,
        }
    }

    /// Does what was asked, if it can be asked now.
    pub fn ask(&mut self, ask: Ask) {
        if !self.can(ask) {
            return;
        }
        if let Some(course) = &mut self.course {
            // At once: by the next frame the run may be further than the panel may show.
            course.shown = match ask {
                Ask::Guess(_) => Phase::Acting,
                Ask::GoOn if !course.is_last_step() => Phase::Preparing,
                Ask::GoOn | Ask::StartOver | Ask::Leave => Phase::Leaving,
                _ => course.shown,
            };
            match ask {
                Ask::Guess(nth) => {
                    course.acted = Some(course.newest_event);
                    course.run.guess(nth);
                }
                Ask::GoOn => {
                    if course.is_last_step() {
                        let after = course.nth + 1;
                        self.next = (after < ALL.len()).then(|| Next::new(after));
                    }
                    course.acted = None;
                    course.run.go_on();
                }
                Ask::TryAgain => course.run.try_again(),
                Ask::StartOver => course.run.start_over(),
                Ask::Leave => course.run.leave(),
                Ask::Anyway | Ask::Elsewhere => {}
            }
        } else if let Some(next) = &mut self.next {
            next.anyway |= ask == Ask::Anyway;
            next.elsewhere |= ask == Ask::Elsewhere;
            next.over |= ask != Ask::Anyway;
            self.elsewhere = next.elsewhere.then_some(next.nth);
        }
    }

    /// The lesson that another klar is to begin, once.
    pub fn take_elsewhere(&mut self) -> Option<usize> {
        self.elsewhere.take()
    }

    /// It goes on without anybody's doing, so the window must look again.
    pub fn is_busy(&self) -> bool {
        let course = self.course.as_ref().is_some_and(|course| {
            let phase = course.run.phase();
            let rests = matches!(phase, Phase::Asking | Phase::Answered);
            let is_told = course.run.missing().is_some() == self.halt.is_some();
            course.shown != phase || !is_told || !rests && course.run.failure().is_none()
        });
        let next = self.next.as_ref();
        course
            || self.removal.is_some()
            || self.tries > 0
            || next.is_some_and(|n| n.over || n.obstacle.is_none())
    }

    /// Removes what lessons left, one thing after another.
    fn sweep(&mut self, now: Time, traces: &mut Traces, picture: &ClusterSnapshot, send: Send<'_>) {
        if let Some((command, sent)) = &mut self.removal {
            sent.see(picture);
            if sent.is_waiting() && !sent.is_missed(picture) {
                return;
            }
            // Whatever came of it: asking for ever would help nobody.
            traces.forget(command);
            self.removal = None;
        }
        if let Some(command) = traces.removal(picture) {
            let id = send(command.clone());
            self.removal = id.map(|id| (command, Sent::new(id)));
        } else if !traces.is_empty() {
            self.tries += 1;
            self.settled = now.plus_ms(SETTLES_MS);
            if self.tries >= TRIES {
                traces.groups.clear();
            }
        }
    }

    /// Begins the next lesson if nothing is in its way.
    fn begin_next(&mut self, picture: &Arc<ClusterSnapshot>, is_held: bool) {
        let Some(next) = &mut self.next else {
            return;
        };
        if next.over {
            if !is_held {
                self.next = None;
            }
            return;
        }
        // What was in the way went by itself: the panel changes once no hand is there.
        if next.obstacle.is_some() && is_held && !next.anyway {
            return;
        }
        let obstacle = Obstacle::of(&ALL[next.nth], picture);
        next.obstacle = obstacle.filter(|obstacle| !(obstacle.yields && next.anyway));
        if next.obstacle.is_none() {
            self.course = Some(Course::begin(next.nth, picture));
            self.next = None;
            self.has_run = true;
        }
    }
}

impl UiState {
    /// Begins a lesson, once the one under way is left. That one itself comes back into sight.
    pub fn begin_lesson(&mut self, nth: usize) {
        self.show_lesson();
        if let Some(course) = &mut self.lessons.course {
            if course.nth == nth && !course.is_leaving() {
                course.opened = None;
                return;
            }
            course.run.leave();
        }
        self.lessons.next = Some(Next::new(nth));
    }

    /// Gives the lesson in sight the inspector's place back. It is about what happens now.
    pub fn show_lesson(&mut self) {
        self.looking = None;
        self.close_panels();
        self.remembered.inspector_open = true;
    }

    /// Does what was asked of the lesson in sight. The mark on an answer goes with its question.
    pub fn ask_lesson(&mut self, ask: Ask) {
        self.presenting.answer = 0;
        self.lessons.ask(ask);
    }

    /// Whether the inspector's place shows a lesson.
    pub fn shows_lesson(&self) -> bool {
        let is_covered = self.form_panel.is_some() || self.looking.is_some();
        self.lessons.nth().is_some() && self.remembered.inspector_open && !is_covered
    }

    /// Follows the lesson under way. Once a frame; `is_held` within a second of a click.
    pub fn see_lesson(
        &mut self,
        now: Time,
        picture: &Arc<ClusterSnapshot>,
        is_held: bool,
        send: Send<'_>,
    ) {
        let mut traces = self.remembered.take_traces(&picture.cluster_id);
        if let Some(course) = &mut self.lessons.course {
            course.see(picture, is_held, send);
            if course.is_leaving() {
                traces.forget_gone(picture, true);
                let run = &course.run;
                self.fault_cards.forget(|fault| run.has_caused(fault));
            } else {
                traces.note(course.run.lesson(), picture);
            }
            self.follow(now, is_held);
        } else if picture.controller.is_some() {
            // By the second look all groups are read.
            let saw_groups = self.lessons.has_run || self.lessons.tries > 1;
            traces.forget_gone(picture, saw_groups);
            // While time stands still nothing can be removed.
            if now >= self.lessons.settled && !picture.pace.paused {
                self.lessons.sweep(now, &mut traces, picture, send);
            }
            if traces.is_empty() {
                self.lessons.tries = 0;
            }
            // Brokers that were just started again are still to be told from those that are missing.
            let returns = now < self.lessons.settled && lacks_brokers(picture);
            if traces.is_empty() && !returns {
                self.lessons.begin_next(picture, is_held);
            }
        }
        self.remembered.put_traces(traces);
        if self.lessons.is_untidy && self.lessons.course.is_none() {
            while !self.selection.is_there(picture) {
                self.selection = self.selection.up();
            }
            self.lessons.is_untidy = now < self.lessons.settled;
        }
        if !is_held {
            self.lessons.halt = self.lessons.find_halt(picture);
        }
    }

    /// Shows where the lesson is: its step's view, what to look at there, or its end.
    fn follow(&mut self, now: Time, is_held: bool) {
        let Some(course) = &mut self.lessons.course else {
            return;
        };
        let (at, shown) = (course.run.at(), course.shown);
        if course.run.phase() == Phase::Left {
            // What was chosen for its topics goes with them.
            for name in &course.run.lesson().names {
                self.remembered.topics.remove(name);
            }
            let has_next = self.lessons.next.is_some();
            if has_next || !is_held {
                self.lessons.course = None;
                self.lessons.settled = now.plus_ms(SETTLES_MS);
                self.lessons.is_untidy = true;
            }
            if !has_next && !is_held {
                self.go_to(ViewKey::Start);
            }
            return;
        }
        if course.is_leaving() {
            return;
        }
        if shown == Phase::Answered && course.is_last_step() {
            let name = &course.run.lesson().name;
            if !self.remembered.lessons_seen.contains(name) {
                self.remembered.lessons_seen.insert(name.clone());
            }
        }
        let opens = (course.opened != Some(at)).then(|| course.run.step().view);
        let rests = matches!(shown, Phase::Asking | Phase::Answered);
        let looks = rests && course.looked != Some((at, shown));
        let marks = if looks { course.marks() } else { Vec::new() };
        let in_files = looks && course.run.step().view == Beside::Segments;
        course.opened = Some(at);
        if looks {
            course.looked = Some((at, shown));
        }
        if let Some(view) = opens {
            self.stand_beside(view);
        }
        self.look_at(&marks);
        if let Some(topic) = self.open_topic.clone().filter(|_| in_files) {
            let mut choices = self.choices(&topic);
            choices.tab = TopicTab::Segments;
            self.set_choices(&topic, choices);
        }
    }

    fn stand_beside(&mut self, view: Beside) {
        self.open_broker = None;
        self.go_to(match view {
            Beside::Cluster => ViewKey::Cluster,
            Beside::Topics | Beside::Segments => ViewKey::Topics,
            Beside::Groups => ViewKey::Groups,
            Beside::Storage => ViewKey::Storage,
            Beside::Timeline => ViewKey::Timeline,
        });
    }

    /// Opens and selects what is marked, where the view does not mark it itself.
    fn look_at(&mut self, marks: &[Selection]) {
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
    fn marks_are_named_as_lessons_name_them() {
        assert_eq!(mark("broker 2"), Some(Selection::Broker(BrokerId(2))));
        assert_eq!(
            mark("group alerts"),
            Some(Selection::Group("alerts".into()))
        );
        let partition = Selection::Partition("a-b".into(), PartitionIndex(1));
        assert_eq!(mark("a-b-1"), Some(partition));
        assert_eq!(mark("cars"), Some(Selection::Topic("cars".into())));
        assert_eq!(mark("cars-{p}"), None);
    }

    #[test]
    fn a_lesson_is_found_by_its_number_and_by_its_name() {
        assert_eq!(find("1"), Ok(0));
        let last = ALL.len() - 1;
        assert_eq!(find(&ALL[last].name.to_uppercase()), Ok(last));
        let error = find("0").unwrap_err();
        assert!(error.contains(&ALL[last].name), "{error}");
    }
}
