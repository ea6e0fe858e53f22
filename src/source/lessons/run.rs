//! One user's run through a lesson.
//!
//! The caller passes in each new snapshot with a way to send commands ([`LessonRun::advance`]). One command is in
//! flight at a time. A failure stays until the user retries or leaves.

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::faults::TrackedFault;
use klar_inspect::{
    BrokerSnapshot, BrokerState, ClusterSnapshot, Command, CommandId, Failure, OUTCOMES_KEPT,
    StartFrom,
};
use serde::Deserialize as _;

use super::facts::LessonFacts;
use super::file::{Lesson, LessonAction, LessonProbe, LessonStep};
use super::probes::SnapshotPair;
use super::restore::{LeftoverGroup, LessonChanges, leftover};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LessonPhase {
    /// The lesson's resources are being created, or the question's values are being measured.
    Preparing,
    /// A guess is awaited.
    Asking,
    /// The step's actions are running or have not taken effect yet.
    Acting,
    Answered,
    /// The lesson's changes are being undone.
    Leaving,
    /// Nothing of it is left.
    Left,
}

/// A user's progress through a lesson.
#[derive(Debug, Clone)]
pub struct LessonRun {
    lesson: Arc<Lesson>,
    step_index: usize,
    phase: LessonPhase,
    facts: LessonFacts,
    guess: Option<usize>,
    /// The remaining actions of this phase. The first may be in progress.
    pending_actions: VecDeque<LessonAction>,
    sent: Option<CommandId>,
    failure: Option<Failure>,
    changes: LessonChanges,
    /// The cluster before the lesson. `before` is from before this step's actions, and `latest` is the newest.
    first: Arc<ClusterSnapshot>,
    before: Arc<ClusterSnapshot>,
    latest: Arc<ClusterSnapshot>,
    /// Whether to start over once everything is undone.
    restart: bool,
    /// How many times removing the lesson's resources was attempted.
    removals: u32,
    /// The number of undo commands sent. It is limited, so that a change that cannot be undone does not block the user.
    undo_commands: u32,
}

const MAX_UNDO_COMMANDS: u32 = 40;
/// Removal is attempted several times, because brokers may have only just restarted.
const MAX_REMOVAL_ATTEMPTS: u32 = 3;

/// Sends a command; `None` when it has to wait.
pub type SendCommand<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

impl LessonRun {
    /// Begins a lesson on the cluster that the snapshot shows.
    pub fn begin(lesson: Arc<Lesson>, snapshot: &Arc<ClusterSnapshot>) -> LessonRun {
        let needs = LessonAction::Make(lesson.start.clone());
        LessonRun {
            lesson,
            step_index: 0,
            phase: LessonPhase::Preparing,
            facts: LessonFacts::default(),
            guess: None,
            pending_actions: VecDeque::from([needs]),
            sent: None,
            failure: None,
            changes: LessonChanges::default(),
            first: Arc::clone(snapshot),
            before: Arc::clone(snapshot),
            latest: Arc::clone(snapshot),
            restart: false,
            removals: 0,
            undo_commands: 0,
        }
    }

    pub fn lesson(&self) -> &Lesson {
        &self.lesson
    }

    pub fn phase(&self) -> LessonPhase {
        self.phase
    }

    /// The index of the current step.
    pub fn step_index(&self) -> usize {
        self.step_index
    }

    pub fn step(&self) -> &LessonStep {
        &self.lesson.steps[self.step_index]
    }

    /// The index of the guess chosen in this step.
    pub fn guessed(&self) -> Option<usize> {
        self.guess
    }

    /// The failure that blocks the lesson, if any.
    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// A text of the lesson with the measured values filled in.
    pub fn text(&self, text: &str) -> String {
        self.facts.fill(text)
    }

    /// A broker that the question waits for: it was running when the lesson began, and something other than the lesson
    /// took it down. With one more down, the quorum might be lost.
    pub fn missing_broker(&self) -> Option<&BrokerSnapshot> {
        let is_missing = |broker: &&BrokerSnapshot| {
            let Some(was) = self.first.broker(broker.id) else {
                return false;
            };
            let runs = |broker: &BrokerSnapshot| broker.state == BrokerState::Running;
            let is_back = runs(broker) && (broker.is_in_use() || !was.is_in_use());
            runs(was) && !is_back && !self.changes.wants_down(broker.id)
        };
        let is_before_acts = matches!(self.phase, LessonPhase::Preparing | LessonPhase::Asking);
        let mut brokers = self.latest.brokers.iter().filter(|_| is_before_acts);
        brokers.find(is_missing)
    }

    /// Whether the lesson caused this fault: it happened after the lesson began, to brokers that the lesson stopped,
    /// paused or added.
    pub fn has_caused(&self, fault: &TrackedFault) -> bool {
        let mut brokers = fault.brokers.iter();
        let is_own = |id: &BrokerId| self.changes.has_hit(*id) || self.first.broker(*id).is_none();
        fault.number > self.first.event_number && brokers.all(is_own)
    }

    /// Chooses a guess or presses the step's button, which starts the step's actions.
    pub fn guess(&mut self, nth: usize) {
        if self.phase == LessonPhase::Asking && self.missing_broker().is_none() {
            self.guess = Some(nth);
            self.start_actions();
        }
    }

    fn start_actions(&mut self) {
        self.before = Arc::clone(&self.latest);
        self.pending_actions = self.step().acts.clone().into();
        self.phase = LessonPhase::Acting;
    }

    /// Goes to the next step once this one is answered; after the last one the lesson is left.
    pub fn next_step(&mut self) {
        if self.phase != LessonPhase::Answered {
            return;
        }
        if self.step_index + 1 == self.lesson.steps.len() {
            self.leave();
            return;
        }
        self.step_index += 1;
        self.guess = None;
        self.phase = LessonPhase::Preparing;
    }

    /// Retries the action that failed.
    pub fn try_again(&mut self) {
        self.failure = None;
    }

    /// Starts undoing the lesson's changes, in any phase.
    pub fn leave(&mut self) {
        self.restart = false;
        if self.phase != LessonPhase::Left {
            self.phase = LessonPhase::Leaving;
            self.failure = None;
            self.pending_actions.clear();
        }
    }

    /// Undoes everything and starts the lesson again.
    pub fn start_over(&mut self) {
        self.leave();
        self.restart = true;
    }

    /// Processes a snapshot and takes the next action.
    pub fn advance(&mut self, snapshot: &Arc<ClusterSnapshot>, send: SendCommand<'_>) {
        self.latest = Arc::clone(snapshot);
        if !self.take_outcome() || self.failure.is_some() {
            return;
        }
        match self.phase {
            LessonPhase::Preparing | LessonPhase::Acting if !self.pending_actions.is_empty() => {
                self.do_next(send)
            }
            // The values in a question may change while it is shown.
            LessonPhase::Preparing | LessonPhase::Asking => self.ask(),
            LessonPhase::Acting => {
                let until = self.step().until.clone();
                if self.evaluate_probes(&until) {
                    self.phase = LessonPhase::Answered;
                }
            }
            LessonPhase::Leaving => self.undo_next(send),
            LessonPhase::Answered | LessonPhase::Left => {}
        }
    }

    /// Shows the question once all its values are known and no broker is missing.
    fn ask(&mut self) {
        if self.missing_broker().is_some() {
            return;
        }
        let know = self.step().know.clone();
        if !self.evaluate_probes(&know) {
            return;
        }
        self.phase = LessonPhase::Asking;
        let step = self.step();
        if step.guesses.is_empty() && step.button.is_empty() {
            self.start_actions();
        }
    }

    /// Evaluates the probes and stores their values. Returns true if all are satisfied.
    fn evaluate_probes(&mut self, probes: &[LessonProbe]) -> bool {
        let snapshots = SnapshotPair {
            before: &self.before,
            now: &self.latest,
        };
        let evaluate = |probe: &LessonProbe| {
            let subject = self.facts.fill(&probe.of);
            let fact = LessonProbe {
                of: subject,
                ..probe.clone()
            }
            .evaluate(&snapshots);
            fact.map(|fact| (probe.name.clone(), fact))
        };
        let found: Option<Vec<_>> = probes.iter().map(evaluate).collect();
        for (name, fact) in found.iter().flatten() {
            if let Some(name) = name {
                self.facts.set(name, fact.clone());
            }
        }
        found.is_some()
    }

    /// Processes the outcome of the command in flight. Returns false while it is pending. Its action is complete once
    /// it succeeds.
    fn take_outcome(&mut self) -> bool {
        let Some(id) = self.sent else {
            return true;
        };
        let outcomes = &self.latest.outcomes;
        let is_missed = outcomes.len() == OUTCOMES_KEPT && outcomes.iter().all(|one| one.id > id);
        match self
            .latest
            .outcome(id)
            .map(|outcome| outcome.result.clone())
        {
            None if !is_missed => return false,
            // Failures do not stop the undoing.
            Some(Err(failure)) if self.phase != LessonPhase::Leaving => {
                self.failure = Some(failure)
            }
            None | Some(_) => drop(self.pending_actions.pop_front()),
        }
        self.sent = None;
        true
    }

    /// Starts the next action, or checks the condition that it waits for.
    fn do_next(&mut self, send: SendCommand<'_>) {
        let Some(action) = self.pending_actions.front().cloned() else {
            return;
        };
        let command = match action {
            LessonAction::Until(probes) => {
                if self.evaluate_probes(&probes) {
                    self.pending_actions.pop_front();
                }
                return;
            }
            // Nothing can be created while time is paused.
            LessonAction::Make(_) if self.latest.pace.paused => return,
            LessonAction::Make(start) => Ok(Command::ApplyStart {
                from: StartFrom::Text {
                    name: self.lesson.start_file_name(),
                    text: self.facts.fill(&start),
                },
            }),
            LessonAction::Run(command) => {
                let command = self.facts.fill_value(&toml::Value::Table(command));
                Command::deserialize(command).map_err(|error| error.to_string())
            }
        };
        let command = command.and_then(|command| {
            self.changes.record(&command)?;
            Ok(command)
        });
        match command {
            Ok(command) => self.sent = send(command),
            Err(what) => self.failure = Some(invalid_lesson(&self.lesson.name, what)),
        }
    }

    /// Sends the next undo command.
    fn undo_next(&mut self, send: SendCommand<'_>) {
        let next = if self.undo_commands == MAX_UNDO_COMMANDS {
            None
        } else if let Some(command) = self.changes.next_restore_command(&self.first, &self.latest) {
            Some(command)
        } else if self.changes.is_settling(&self.latest) {
            return;
        } else if self.latest.pace.paused && self.has_resources() {
            // Nothing can be removed while time is paused.
            return;
        } else if self.removals < MAX_REMOVAL_ATTEMPTS && self.has_resources() {
            Some(Command::RemoveMade {
                name: self.lesson.start_file_name(),
            })
        } else if let Some(command) =
            self.changes
                .next_broker_removal(&self.lesson.names, &self.first, &self.latest)
        {
            Some(command)
        } else {
            match leftover(&self.lesson.names, &self.first, &self.latest) {
                Some(LeftoverGroup::HasCrashedMember) => return,
                Some(LeftoverGroup::Empty(command)) => Some(command),
                None => None,
            }
        };
        let Some(command) = next else {
            self.end();
            return;
        };
        let removes = matches!(command, Command::RemoveMade { .. });
        self.sent = send(command);
        if self.sent.is_some() {
            self.undo_commands += 1;
            self.removals += u32::from(removes);
        }
    }

    /// Whether anything that the lesson created still exists.
    fn has_resources(&self) -> bool {
        let name = self.lesson.start_file_name();
        self.latest.made.iter().any(|made| made.name == name)
    }

    fn end(&mut self) {
        self.phase = LessonPhase::Left;
        if self.restart {
            *self = LessonRun::begin(Arc::clone(&self.lesson), &self.latest);
        }
    }
}

fn invalid_lesson(lesson: &str, what: String) -> Failure {
    Failure {
        name: "BAD_LESSON".into(),
        what: format!("the lesson \u{201c}{lesson}\u{201d} asks for what cannot be done: {what}"),
        what_to_do: "Leave it, and report this".into(),
    }
}

#[cfg(test)]
mod tests {
    use klar_inspect::{CommandOutcome, CommandSuccess};

    use super::*;

    /// Its first step kills broker 1, its second does nothing.
    const KILLS: &str = r#"
name = "Kills"
says = "One dies."
minutes = 1
start = ""

[[step]]
ask = "What if broker 1 dies?"
guesses = ["Nothing"]
do = [{ run = { command = "kill_broker", broker = 1 } }]

[[step]]
ask = "And now?"
guesses = ["Nothing"]
"#;

    /// A cluster of brokers 1, 2 and so on in these states, in which every command succeeds.
    fn cluster(states: &[BrokerState]) -> Arc<ClusterSnapshot> {
        let broker = |(id, state): (i32, &BrokerState)| BrokerSnapshot {
            state: state.clone(),
            ..BrokerSnapshot::running(BrokerId(id))
        };
        let done = CommandOutcome {
            id: CommandId(1),
            result: Ok(CommandSuccess::default()),
        };
        Arc::new(ClusterSnapshot {
            brokers: (1..).zip(states).map(broker).collect(),
            outcomes: vec![done],
            ..ClusterSnapshot::default()
        })
    }

    /// Advances the run often enough for a command to be sent and to complete.
    fn see(run: &mut LessonRun, states: &[BrokerState]) {
        for _ in 0..3 {
            run.advance(&cluster(states), &mut |_| Some(CommandId(1)));
        }
    }

    #[test]
    fn a_question_waits_for_a_broker_that_somebody_else_took_down() {
        use BrokerState::{Killed, Paused, Running, Starting};
        let missing = |run: &LessonRun| run.missing_broker().map(|broker| broker.id.0);
        let lesson = Arc::new(Lesson::parse(KILLS).unwrap());
        let mut run = LessonRun::begin(lesson, &cluster(&[Running, Running, Running, Killed]));
        see(&mut run, &[Running, Running, Running, Killed]);
        for state in [Killed, Paused, Starting] {
            see(&mut run, &[Running, Running, state, Killed]);
            run.guess(0);
            assert_eq!((run.phase(), missing(&run)), (LessonPhase::Asking, Some(3)));
        }
        see(&mut run, &[Running, Running, Running, Killed]);
        assert_eq!(missing(&run), None, "the fourth was dead before");
        run.guess(0);
        see(&mut run, &[Killed, Running, Running, Killed]);
        assert_eq!(run.phase(), LessonPhase::Answered);
        run.next_step();
        see(&mut run, &[Killed, Killed, Running, Killed]);
        assert_eq!(
            (run.phase(), missing(&run)),
            (LessonPhase::Preparing, Some(2))
        );
        see(&mut run, &[Killed, Running, Running, Killed]);
        assert_eq!(missing(&run), None, "the first is dead by the lesson");
        run.guess(0);
        assert_eq!(run.phase(), LessonPhase::Acting);
    }
}
