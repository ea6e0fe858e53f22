//! Runs the actions of a lesson or of a *What if…* question, and restores the cluster after a question.
//!
//! The owner passes in each new snapshot. One command is in flight at a time. Actions run once, in order, and stop at a
//! failure. Restoring compares the newest snapshot with the first, so it works from any moment.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use klar_base::wall_clock::WallTime;
use klar_model::{ClusterSnapshot, Command, CommandId, CommandOutcome, Failure, NamedPartition};

use crate::changes::ClusterChanges;
use crate::facts::{LessonFact, LessonFacts};
use crate::file::LessonAction;
use crate::leaders::return_leaders;
use crate::metric::LessonProbe;
use crate::own_faults::OwnFaults;
use crate::probes::SnapshotPair;
use crate::processed::ProcessedOffsets;
use crate::restore::{is_settling, next_restore_command};

/// How long after the last command a restarted broker may take to catch up, before its partitions stay where they are.
const CATCH_UP_TIMEOUT_MS: i64 = 30_000;

/// Sends a command; `None` when it has to wait.
pub type SendCommand<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

/// The next thing to do towards a wanted state, or without a command, to wait for.
pub struct NextStep {
    pub caption: String,
    pub command: Option<Command>,
}

impl NextStep {
    pub fn send(caption: impl Into<String>, command: Command) -> NextStep {
        NextStep {
            caption: caption.into(),
            command: Some(command),
        }
    }

    pub fn wait(caption: impl Into<String>) -> NextStep {
        NextStep {
            caption: caption.into(),
            command: None,
        }
    }
}

/// How soon and how often a step's command is repeated.
#[derive(Debug, Clone, Copy)]
pub struct RetryLimits {
    pub interval_us: u64,
    pub max_attempts: u32,
}

/// What a command's outcome means for the pending actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandPurpose {
    /// Its success completes the first one.
    Action,
    /// It must succeed, but the first one stays.
    Prerequisite,
    /// It is a [`NextStep`]. The next snapshot decides whether it is still needed, so a failure stops nothing.
    Adjustment,
}

#[derive(Debug, Clone)]
struct LastCommand {
    command: Command,
    sent_at: WallTime,
    /// How often in a row it was sent.
    attempts: u32,
    failure: Option<Failure>,
    purpose: CommandPurpose,
    /// `None` once it has an outcome.
    pending: Option<CommandId>,
}

#[derive(Debug, Clone)]
pub struct ActionRunner {
    /// The cluster at the beginning. Conditions count what is new from `before` to `latest`.
    pub first: Arc<ClusterSnapshot>,
    pub before: Arc<ClusterSnapshot>,
    pub latest: Arc<ClusterSnapshot>,
    /// The first may be in progress.
    pub pending_actions: VecDeque<LessonAction>,
    pub failure: Option<Failure>,
    pub facts: LessonFacts,
    pub changes: ClusterChanges,
    pub own_faults: OwnFaults,
    pub processed_offsets: ProcessedOffsets,
    last_command: Option<LastCommand>,
    /// No displaced leader's election is repeated, whatever its outcome.
    elected: BTreeSet<NamedPartition>,
}

impl ActionRunner {
    pub fn new(snapshot: &Arc<ClusterSnapshot>) -> ActionRunner {
        ActionRunner {
            first: Arc::clone(snapshot),
            before: Arc::clone(snapshot),
            latest: Arc::clone(snapshot),
            pending_actions: VecDeque::new(),
            failure: None,
            facts: LessonFacts::default(),
            changes: ClusterChanges::default(),
            own_faults: OwnFaults::default(),
            processed_offsets: ProcessedOffsets::default(),
            last_command: None,
            elected: BTreeSet::new(),
        }
    }

    /// Makes conditions count what is new from now on.
    pub fn mark(&mut self) {
        self.before = Arc::clone(&self.latest);
    }

    pub fn has_command_in_flight(&self) -> bool {
        self.last_command
            .as_ref()
            .is_some_and(|last| last.pending.is_some())
    }

    /// Drops the remaining actions. The command in flight can no longer stop the run.
    pub fn cancel_actions(&mut self) {
        self.pending_actions.clear();
        self.failure = None;
        if let Some(last) = &mut self.last_command {
            (last.purpose, last.attempts) = (CommandPurpose::Adjustment, 0);
        }
    }

    /// Takes in a snapshot, and returns the command that it shows to have succeeded. `is_expected_refusal` sees every
    /// outcome, and lets a failure count as a success.
    pub fn observe(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        is_expected_refusal: impl FnOnce(&CommandOutcome) -> bool,
    ) -> Option<Command> {
        self.own_faults.observe(&self.latest, snapshot);
        self.latest = Arc::clone(snapshot);

        let last = self.last_command.as_mut()?;
        let id = last.pending?;
        match snapshot.outcome(id) {
            Some(outcome) => {
                self.changes.record_outcome(outcome, snapshot);
                if !is_expected_refusal(outcome) {
                    last.failure = outcome.result.as_ref().err().cloned();
                }
            }
            None if snapshot.has_dropped_outcome(id) => {}
            None => return None,
        }
        last.pending = None;

        match (last.purpose, &last.failure) {
            (CommandPurpose::Adjustment, _) | (CommandPurpose::Prerequisite, None) => {}
            (CommandPurpose::Action, None) => _ = self.pending_actions.pop_front(),
            (_, Some(failure)) => self.failure = Some(failure.clone()),
        }
        last.failure.is_none().then(|| last.command.clone())
    }

    /// Returns false if the command has to wait.
    pub fn send(
        &mut self,
        command: Command,
        purpose: CommandPurpose,
        send: SendCommand<'_>,
    ) -> bool {
        let Some(id) = send(command.clone()) else {
            return false;
        };

        let repeated = self
            .last_command
            .take()
            .filter(|last| last.command == command);
        self.last_command = Some(LastCommand {
            command,
            sent_at: self.latest.wall_time(),
            attempts: repeated.map_or(1, |last| last.attempts.saturating_add(1)),
            failure: None,
            purpose,
            pending: Some(id),
        });
        true
    }

    /// Completes the first action if its conditions hold, and otherwise returns it.
    pub fn due_action(&mut self) -> Option<LessonAction> {
        let action = self.pending_actions.front()?.clone();
        let is_waiting = matches!(action, LessonAction::Until(_) | LessonAction::Repeat { .. });
        if is_waiting && self.evaluate_probes(action.conditions()) {
            self.pending_actions.pop_front();
            return None;
        }
        Some(action)
    }

    /// The probes' values, if all of them are known and within their bounds.
    pub fn measure(&self, probes: &[LessonProbe]) -> Option<Vec<LessonFact>> {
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
    pub fn evaluate_probes(&mut self, probes: &[LessonProbe]) -> bool {
        let Some(facts) = self.measure(probes) else {
            return false;
        };
        store_values(&mut self.facts, probes, facts);
        true
    }

    /// Restores brokers, links and replication. This comes first, because nothing else can be undone without them.
    pub fn end_faults(&self) -> Option<NextStep> {
        let Some(command) = next_restore_command(&self.first, &self.latest) else {
            return is_settling(&self.latest).then(|| NextStep::wait("waiting for the brokers"));
        };

        let caption = match &command {
            Command::RestartBroker { broker } => format!("restarting broker {broker}"),
            Command::HealLink { a, b } => format!("healing the link between brokers {a} and {b}"),
            _ => "ending the faults".to_owned(),
        };
        Some(NextStep::send(caption, command))
    }

    /// Gives the brokers that have failed their partitions back.
    pub fn return_leaders(&self) -> Option<NextStep> {
        let deadline = self
            .last_command
            .as_ref()?
            .sent_at
            .plus_ms(CATCH_UP_TIMEOUT_MS);
        let is_due = |partition: &NamedPartition| !self.elected.contains(partition);
        return_leaders(
            &self.first,
            &self.latest,
            is_due,
            self.latest.wall_time() < deadline,
        )
    }

    /// Sends a step's command, unless it has just been sent. Returns whether it did.
    ///
    /// # Errors
    /// Repeating the command has not helped.
    pub fn take_step(
        &mut self,
        step: NextStep,
        retries: RetryLimits,
        send: SendCommand<'_>,
    ) -> Result<bool, String> {
        let Some(command) = step.command else {
            return Ok(false);
        };
        if let Some(last) = self
            .last_command
            .as_ref()
            .filter(|last| last.command == command)
        {
            if self.latest.wall_time().since_us(last.sent_at) < retries.interval_us {
                return Ok(false);
            }
            if last.attempts >= retries.max_attempts {
                let reason = last.failure.as_ref().map(Failure::sentence);
                let reason = reason.as_deref().unwrap_or("The command has no effect.");
                return Err(format!("Stuck at {}. {reason}", step.caption));
            }
        }

        if let Command::ElectLeader {
            topic, partition, ..
        } = &command
        {
            self.elected.insert((topic.clone(), *partition));
        }
        Ok(self.send(command, CommandPurpose::Adjustment, send))
    }
}

/// Stores the value of each probe that has a name.
pub fn store_values(facts: &mut LessonFacts, probes: &[LessonProbe], values: Vec<LessonFact>) {
    for (probe, value) in probes.iter().zip(values) {
        if let Some(name) = &probe.name {
            facts.set(name, value);
        }
    }
}
