//! One user's run through a lesson.
//!
//! The caller passes in each new snapshot with a way to send commands ([`LessonRun::advance`]). One command is in
//! flight at a time. A failure stays until the user retries or leaves.

mod clients;
mod faults;
mod investigation;
mod verdict;

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::wall_clock::WallTime;
use klar_model::{
    BrokerSnapshot, BrokerState, ClusterSnapshot, Command, CommandId, Failure, RegistryCommand,
    SchemaSource, StartFrom,
};

pub use self::investigation::ApplicationState;
use self::investigation::IncidentProgress;
use super::acls::{AccessAttempt, LessonAcls};
use super::facts::{LessonFact, LessonFacts};
use super::file::{CLICKED, Lesson, LessonAction, LessonRecord, LessonStep};
use super::metric::LessonProbe;
use super::own_faults::OwnFaults;
use super::probes::SnapshotPair;
use super::processed::ProcessedOffsets;
use super::producers::produce_command;
use super::restore::{LeftoverGroup, LessonChanges, check_own_client, leftover};
use super::schemas::LessonSchemas;
use super::stage::StageLayout;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LessonPhase {
    /// The step's preparation is running, or its values are being measured.
    Preparing,
    /// The learner is to guess, or to do the task.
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
    /// The reply to the last answer that the learner typed, if it was wrong.
    reply: Option<String>,
    /// The remaining actions of this phase. The first may be in progress.
    pending_actions: VecDeque<LessonAction>,
    sent: Option<CommandId>,
    failure: Option<Failure>,
    changes: LessonChanges,
    own_faults: OwnFaults,
    schemas: LessonSchemas,
    acls: LessonAcls,
    incident: IncidentProgress,
    processed_offsets: ProcessedOffsets,
    /// The command in flight only prepares the first pending action.
    is_preparing_action: bool,
    /// The cluster before the lesson. `before` is from before this step's actions, and `latest` is the newest.
    first: Arc<ClusterSnapshot>,
    before: Arc<ClusterSnapshot>,
    latest: Arc<ClusterSnapshot>,
    /// Whether to start over once everything is undone.
    restart: bool,
    /// How many times removing the lesson's resources was attempted.
    removals: u32,
    /// The number of undo commands sent. It is limited, so that a change that cannot be undone does not block the user.
    undo_commands: usize,
}

/// The most actions that the learner's clicks can queue.
const MAX_QUEUED_ACTIONS: usize = 16;
/// Each injection rule of the lesson allows one more.
const MAX_UNDO_COMMANDS: usize = 40;
/// Removal is attempted several times, because brokers may have only just restarted.
const MAX_REMOVAL_ATTEMPTS: u32 = 3;

/// Sends a command; `None` when it has to wait.
pub type SendCommand<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

impl LessonRun {
    /// Begins a lesson on the cluster that the snapshot shows.
    pub fn begin(lesson: Arc<Lesson>, snapshot: &Arc<ClusterSnapshot>) -> LessonRun {
        let mut pending_actions = VecDeque::from([
            LessonAction::Make(lesson.start.clone()),
            LessonAction::Until(vec![lesson.start_records_are_visible()]),
        ]);
        pending_actions.extend(lesson.steps[0].prepare.iter().cloned());
        let changes = match lesson.stage.layout {
            StageLayout::Cluster | StageLayout::Views => LessonChanges::with_fault_buttons(),
            _ => LessonChanges::default(),
        };
        // A lesson gets going only once time runs, so that is the state to restore.
        let mut first = ClusterSnapshot::clone(snapshot);
        first.pace.paused = false;
        LessonRun {
            incident: IncidentProgress::new(&lesson),
            lesson,
            step_index: 0,
            phase: LessonPhase::Preparing,
            facts: LessonFacts::default(),
            guess: None,
            reply: None,
            pending_actions,
            sent: None,
            failure: None,
            changes,
            own_faults: OwnFaults::default(),
            schemas: LessonSchemas::default(),
            acls: LessonAcls::default(),
            processed_offsets: ProcessedOffsets::default(),
            is_preparing_action: false,
            first: Arc::new(first),
            before: Arc::clone(snapshot),
            latest: Arc::clone(snapshot),
            restart: false,
            removals: 0,
            undo_commands: 0,
        }
    }

    pub fn lesson(&self) -> &Arc<Lesson> {
        &self.lesson
    }

    /// The time of the last snapshot before the lesson.
    pub fn began_at(&self) -> WallTime {
        self.first.wall_time()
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

    /// The schema that the lesson tried to register last, if the registry refused it.
    pub fn refused_schema(&self) -> Option<&SchemaSource> {
        self.schemas.refused()
    }

    /// What the broker decided about a user's last request in this step, unless the ACLs have changed since.
    pub fn access_attempt(&self, user: &str) -> Option<&AccessAttempt> {
        self.acls.attempts.get(user)
    }

    pub fn facts(&self) -> &LessonFacts {
        &self.facts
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
        let needs_brokers = match self.phase {
            // A task that only reads the views does not need every broker.
            LessonPhase::Preparing
                if self.step().find.is_some() && self.step().measure.is_empty() =>
            {
                false
            }
            LessonPhase::Preparing => self.pending_actions.is_empty(),
            // During a task, the learner may take brokers down.
            LessonPhase::Asking => !self.step().is_task(),
            _ => false,
        };
        let mut brokers = self.latest.brokers.iter().filter(|_| needs_brokers);
        brokers.find(is_missing)
    }

    /// Whether the lesson itself has paused time, to hold a moment still, and has not resumed it yet.
    pub fn wants_time_paused(&self) -> bool {
        self.changes.wants_pause()
    }

    /// Chooses a guess, which starts the step's actions.
    pub fn guess(&mut self, nth: usize) {
        let is_open = self.phase == LessonPhase::Asking && self.missing_broker().is_none();
        if is_open && nth < self.step().guesses.len() {
            self.guess = Some(nth);
            self.before = Arc::clone(&self.latest);
            self.pending_actions = self.step().actions.clone().into();
            self.phase = LessonPhase::Acting;
        }
    }

    /// Whether the learner can use the task's form and buttons. They keep working once the task is done.
    pub fn is_hands_on(&self) -> bool {
        self.step().is_task() && matches!(self.phase, LessonPhase::Asking | LessonPhase::Answered)
    }

    /// Whether the actions of a guess, a button or the form are still in progress.
    pub fn has_pending_actions(&self) -> bool {
        !self.pending_actions.is_empty()
    }

    /// Whether the task's button with this index is enabled.
    pub fn can_press(&self, nth: usize) -> bool {
        let button = self.step().buttons.get(nth);
        let is_ready = self.is_hands_on() && self.pending_actions.is_empty();
        is_ready && button.is_some_and(|button| self.measure(&button.needs).is_some())
    }

    /// Presses a button of the task. `clicked` is the id of the consumer or broker that the button is on.
    pub fn press(&mut self, nth: usize, clicked: Option<i64>) {
        if !self.can_press(nth) {
            return;
        }
        let button = self.step().buttons[nth].clone();
        self.evaluate_probes(&button.needs);
        if let Some(id) = clicked {
            self.facts.set(CLICKED, LessonFact::Number(id));
        }
        self.failure = None;
        self.pending_actions = button.actions.into();
    }

    /// Whether the task's form can send this record. It cannot while the same one has no result.
    pub fn can_send(&self, record: &LessonRecord) -> bool {
        let has_form = self.is_hands_on() && self.step().form.is_some();
        let mut pending = self.pending_actions.iter();
        let is_waiting =
            pending.any(|action| matches!(action, LessonAction::Send(sent) if sent == record));
        has_form && !is_waiting && self.pending_actions.len() < MAX_QUEUED_ACTIONS
    }

    /// Sends a record from the task's form.
    pub fn send_record(&mut self, record: LessonRecord) {
        if self.can_send(&record) {
            self.failure = None;
            self.pending_actions.push_back(LessonAction::Send(record));
        }
    }

    /// Goes to the next step once this one is answered; a task may also be skipped. After the last step the lesson is
    /// left.
    pub fn next_step(&mut self) {
        if self.phase != LessonPhase::Answered && !self.is_hands_on() {
            return;
        }
        if self.step_index + 1 == self.lesson.steps.len() {
            self.leave();
            return;
        }
        self.step_index += 1;
        (self.guess, self.reply) = (None, None);
        self.acls.attempts.clear();
        self.before = Arc::clone(&self.latest);
        self.failure = None;
        // Of a skipped task's actions, only the one in flight is left.
        self.pending_actions
            .truncate(usize::from(self.sent.is_some()));
        self.pending_actions.extend(self.step().prepare.clone());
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

    /// Whether the lesson starts again once it is left.
    pub fn will_start_over(&self) -> bool {
        self.restart
    }

    /// Undoes everything and starts the lesson again.
    pub fn start_over(&mut self) {
        self.leave();
        self.restart = true;
    }

    /// Processes a snapshot and takes the next action.
    pub fn advance(&mut self, snapshot: &Arc<ClusterSnapshot>, send: SendCommand<'_>) {
        for group in &self.lesson.names {
            self.processed_offsets.record(group, &self.latest, snapshot);
        }
        self.log_output(snapshot);
        self.own_faults.observe(&self.latest, snapshot);
        self.latest = Arc::clone(snapshot);
        if !self.take_outcome() {
            return;
        }
        if self.failure.is_some() {
            if !self.is_hands_on() {
                return;
            }
            // What the learner did has failed. They can simply do something else.
            self.pending_actions.clear();
        }
        let is_idle = matches!(self.phase, LessonPhase::Asking | LessonPhase::Answered);
        if is_idle
            && self.pending_actions.is_empty()
            && self.wants_time_paused()
            && !snapshot.pace.paused
        {
            // The next question is about the paused moment, which must not pass before the guess.
            let pause = toml::Table::from_iter([("command".to_owned(), "pause_time".into())]);
            self.pending_actions.push_back(LessonAction::Run(pause));
        }
        match self.phase {
            LessonPhase::Leaving => self.undo_next(send),
            LessonPhase::Left => {}
            _ if !self.pending_actions.is_empty() => self.do_next(send),
            LessonPhase::Asking if self.incident.is_repaired => {}
            LessonPhase::Asking if self.step().is_task() => self.check_result(),
            // The values in a question may change while it is shown.
            LessonPhase::Preparing | LessonPhase::Asking => self.ask(),
            LessonPhase::Acting => self.check_result(),
            LessonPhase::Answered => {}
        }
    }

    /// Shows the step once all its values are known and no broker is missing.
    fn ask(&mut self) {
        let probes = self.step().measure.clone();
        if self.missing_broker().is_some() || !self.evaluate_probes(&probes) {
            return;
        }
        self.phase = LessonPhase::Asking;
        if self.step().is_task() {
            self.before = Arc::clone(&self.latest);
        }
    }

    fn check_result(&mut self) {
        let again = self.step().prepare_again.clone();
        if !again.is_empty() && self.failure.is_none() && self.evaluate_probes(&again) {
            self.pending_actions = self.step().prepare.clone().into();
            return;
        }
        let until = self.step().until.clone();
        let needs_answer = self.step().find.is_some();
        if !needs_answer && self.refusal().is_none() && self.evaluate_probes(&until) {
            self.complete_step();
        }
    }

    /// The probes' values, if all of them are known and within their bounds.
    fn measure(&self, probes: &[LessonProbe]) -> Option<Vec<LessonFact>> {
        let snapshots = SnapshotPair {
            before: &self.before,
            now: &self.latest,
            processed_offsets: &self.processed_offsets,
        };
        let evaluate = |probe: &LessonProbe| {
            let of = self.facts.fill(&probe.of);
            LessonProbe {
                of,
                ..probe.clone()
            }
            .evaluate(&snapshots)
        };
        probes.iter().map(evaluate).collect()
    }

    /// Evaluates the probes and stores their values. Returns true if all are satisfied.
    fn evaluate_probes(&mut self, probes: &[LessonProbe]) -> bool {
        let Some(facts) = self.measure(probes) else {
            return false;
        };
        store_values(&mut self.facts, probes, facts);
        true
    }

    /// Processes the outcome of the command in flight. Returns false while it is pending. Its action is complete once
    /// it succeeds.
    fn take_outcome(&mut self) -> bool {
        let Some(id) = self.sent else {
            return true;
        };
        let outcome = self.latest.outcome(id);
        if let Some(outcome) = outcome {
            self.changes.record_outcome(outcome, &self.latest);
        }
        let is_refusal = outcome.is_some_and(|outcome| {
            self.schemas.take_refusal(outcome) | self.acls.take_denial(outcome)
        });
        match outcome.map(|outcome| outcome.result.clone()) {
            None if !self.latest.has_dropped_outcome(id) => return false,
            // Failures do not stop the undoing.
            Some(Err(failure)) if self.phase != LessonPhase::Leaving && !is_refusal => {
                self.failure = Some(failure)
            }
            _ if self.is_preparing_action => {}
            // A repeated command is complete only when its conditions hold.
            _ if matches!(
                self.pending_actions.front(),
                Some(LessonAction::Repeat { .. })
            ) => {}
            None | Some(_) => drop(self.pending_actions.pop_front()),
        }
        (self.sent, self.is_preparing_action) = (None, false);
        true
    }

    /// Starts the next action, or checks the condition that it waits for.
    fn do_next(&mut self, send: SendCommand<'_>) {
        let Some(action) = self.pending_actions.front().cloned() else {
            return;
        };
        if LessonAcls::must_wait(&self.lesson, &action, &self.latest) {
            return;
        }
        if let LessonAction::StopConsumers(group) = &action {
            return self.stop_consumers(group, send);
        }
        let mut prerequisite = self.acls.prerequisite(&self.lesson, &action, &self.latest);
        if prerequisite.is_none() && action.uses_registry() {
            prerequisite = self.schemas.prerequisite(&self.lesson, &self.latest);
        }
        if let Some(command) = prerequisite {
            self.sent = send(command);
            self.is_preparing_action = self.sent.is_some();
            return;
        }
        let is_waiting = matches!(action, LessonAction::Until(_) | LessonAction::Repeat { .. });
        if is_waiting && self.evaluate_probes(action.conditions()) {
            self.pending_actions.pop_front();
            return;
        }
        match self.command_for(action) {
            Ok(command) => self.sent = command.and_then(send),
            Err(what) => self.failure = Some(invalid_lesson(&self.lesson.title, what)),
        }
    }

    /// The command that performs an action, noted for undoing; `None` while the action has to wait.
    fn command_for(&mut self, action: LessonAction) -> Result<Option<Command>, String> {
        let command = match action {
            LessonAction::Until(_) | LessonAction::StopConsumers(_) => return Ok(None),
            LessonAction::Register(avro) => self.schemas.register(&self.lesson, &avro),
            LessonAction::Read { user } => return Ok(self.acls.finish_read(&user, &self.latest)),
            LessonAction::CreateAcl(acl) => self.acls.create(&self.lesson, &acl),
            LessonAction::DeleteAcl(acl) => self.acls.delete(&self.lesson, &acl),
            LessonAction::Compatibility(level) => {
                let (subject, level) = (Some(self.lesson.subject()), Some(level));
                Command::Registry(RegistryCommand::SetCompatibility { subject, level })
            }
            LessonAction::Make(_) | LessonAction::Send(_) if self.wants_time_paused() => {
                return Err(
                    "`make` and `send` need time to run; use `resume_time` first".to_owned(),
                );
            }
            // Nothing can be created while time is paused.
            LessonAction::Make(_) if self.latest.pace.paused => return Ok(None),
            LessonAction::Make(start) => Command::ApplyStart {
                from: StartFrom::Text {
                    name: self.lesson.start_file_name(),
                    text: self.facts.fill(&start),
                },
            },
            LessonAction::Send(record) => {
                let produce =
                    produce_command(&self.lesson, record.clone(), self.latest.wall_time());
                self.acls.send(record, produce)
            }
            LessonAction::Run(command) | LessonAction::Repeat { run: command, .. } => {
                let command = self.facts.fill_command(&command);
                let command = command.map_err(|error| error.to_string())?;
                check_own_client(&command, &self.first)?;
                self.changes.record(&command)?;
                self.own_faults.record(&command, &self.latest);
                command
            }
        };
        Ok(Some(command))
    }

    /// Sends the next undo command.
    fn undo_next(&mut self, send: SendCommand<'_>) {
        let next = if self.undo_commands >= MAX_UNDO_COMMANDS + self.changes.injection_count() {
            None
        } else if let Some(command) = self.changes.next_restore_command(&self.first, &self.latest) {
            Some(command)
        } else if self.changes.is_settling(&self.latest) {
            return;
        } else if self.latest.pace.paused && self.has_resources() {
            // Nothing can be removed while time is paused.
            return;
        } else if let Some(command) = self.stop_learners_client() {
            // This comes first, so that a denied client does not get through once the ACLs are gone.
            Some(command)
        } else if let Some(command) =
            self.acls
                .next_restore_command(&self.lesson, &self.first, &self.latest)
        {
            Some(command)
        } else if self.removals < MAX_REMOVAL_ATTEMPTS && self.has_resources() {
            Some(Command::RemoveMade {
                name: self.lesson.start_file_name(),
            })
        } else if let Some(command) =
            self.schemas
                .next_restore_command(&self.lesson, &self.first, &self.latest)
        {
            Some(command)
        } else if let Some(command) =
            self.changes
                .next_broker_removal(&self.lesson.names, &self.first, &self.latest)
        {
            Some(command)
        } else {
            match leftover(&self.lesson.names, &self.first, &self.latest) {
                Some(LeftoverGroup::HasLeavingMember) => return,
                Some(LeftoverGroup::Empty(command)) => Some(*command),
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

/// Stores the value of each probe that has a name.
fn store_values(facts: &mut LessonFacts, probes: &[LessonProbe], values: Vec<LessonFact>) {
    for (probe, value) in probes.iter().zip(values) {
        if let Some(name) = &probe.name {
            facts.set(name, value);
        }
    }
}

fn invalid_lesson(lesson: &str, what: String) -> Failure {
    Failure {
        name: "BAD_LESSON".into(),
        what: format!("The lesson \u{201c}{lesson}\u{201d} has an invalid command: {what}"),
        what_to_do: "Correct the lesson's file".into(),
    }
}

#[cfg(test)]
mod tests;
