//! One question, from its preparation until it has been put back.
//!
//! As with a lesson, the caller passes in each new snapshot, and one command is in flight at a time.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use klar_base::ids::{BrokerId, Time};
use klar_base::wall_clock::WallTime;
use klar_diagnosis::faults::TrackedFault;
use klar_model::{ClusterSnapshot, Command, CommandId};

use super::demo::WhatIfDemo;
use super::question::WhatIfQuestion;
use super::script::{ScriptAction, ScriptWriter};
use super::setup::{PREPARATION, Stage, WhatIfSetup};
use crate::facts::LessonFacts;
use crate::metric::LessonProbe;
use crate::probes::SnapshotPair;
use crate::processed::ProcessedOffsets;
use crate::run::SendCommand;

/// A command's effect may appear a few snapshots after its outcome, so it is not repeated any sooner.
const REPEAT_AFTER_MS: i64 = 1_000;
/// How often in a row a stage's command is sent before the run gives up.
const MAX_ATTEMPTS: u32 = 10;
/// How much cluster time may pass without any progress before the run gives up.
const STALL_TIMEOUT_US: u64 = 60_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhatIfPhase {
    /// Brokers, racks and replicas that the question needs are being added.
    Preparing,
    Acting,
    /// What the sentence announced has happened.
    Answered,
    PuttingBack,
    Done,
}

#[derive(Debug, Clone)]
struct LastCommand {
    command: Command,
    /// `None` once it has an outcome.
    pending: Option<CommandId>,
    sent_at: WallTime,
    attempts: u32,
    failure: Option<String>,
}

#[derive(Debug, Clone)]
pub struct WhatIfRun {
    setup: WhatIfSetup,
    phase: WhatIfPhase,
    script: VecDeque<ScriptAction>,
    facts: LessonFacts,
    /// The snapshot from which conditions count what is new.
    mark: Arc<ClusterSnapshot>,
    last: Option<LastCommand>,
    sentence: String,
    /// The share of the preparation or restoration that is done.
    progress: f32,
    /// When the current wait began; `None` just after some progress.
    waiting_since: Option<Time>,
    /// The brokers that it has killed, cut off, stopped or restarted.
    hit_brokers: BTreeSet<BrokerId>,
    failure: Option<String>,
}

impl WhatIfRun {
    /// Begins a question on a cluster without faults. Putting it back returns to this snapshot.
    pub fn begin(
        question: WhatIfQuestion,
        demo: WhatIfDemo,
        snapshot: &Arc<ClusterSnapshot>,
    ) -> WhatIfRun {
        WhatIfRun {
            setup: WhatIfSetup::new(question, demo, snapshot),
            phase: WhatIfPhase::Preparing,
            script: VecDeque::new(),
            facts: LessonFacts::default(),
            mark: Arc::clone(snapshot),
            last: None,
            sentence: question.title().to_owned(),
            progress: 0.0,
            waiting_since: None,
            hit_brokers: BTreeSet::new(),
            failure: None,
        }
    }

    pub fn question(&self) -> WhatIfQuestion {
        self.setup.question
    }

    pub fn phase(&self) -> WhatIfPhase {
        self.phase
    }

    /// What to watch, or what is being done.
    pub fn sentence(&self) -> &str {
        &self.sentence
    }

    /// From 0 to 1, while the question is prepared or put back.
    pub fn progress(&self) -> Option<f32> {
        matches!(
            self.phase,
            WhatIfPhase::Preparing | WhatIfPhase::PuttingBack
        )
        .then_some(self.progress)
    }

    /// Why the run has stopped. Putting it back, or trying that again, clears this.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Whether the question caused this fault, and it lost no records but the demo's.
    pub fn owns_fault(&self, fault: &TrackedFault) -> bool {
        let WhatIfSetup { demo, first, .. } = &self.setup;
        fault.number > first.event_number
            && fault.brokers.iter().all(|id| self.hit_brokers.contains(id))
            && fault
                .lost
                .iter()
                .all(|lost| demo.names(first).contains(&lost.topic))
    }

    /// The brokers that the question has added and not removed.
    pub fn added_brokers(&self, now: &ClusterSnapshot) -> Vec<BrokerId> {
        let ids = now.brokers.iter().map(|broker| broker.id);
        ids.filter(|id| self.setup.added.contains(id)).collect()
    }

    /// Starts undoing the question, in any phase.
    pub fn put_back(&mut self) {
        self.waiting_since = None;
        if self.failure.take().is_some() {
            self.last.take_if(|last| last.pending.is_none());
        }
        if !matches!(self.phase, WhatIfPhase::PuttingBack | WhatIfPhase::Done) {
            (self.phase, self.progress) = (WhatIfPhase::PuttingBack, 0.0);
            "Putting it back.".clone_into(&mut self.sentence);
        }
    }

    /// Processes a snapshot and takes the next action.
    pub fn advance(&mut self, now: &Arc<ClusterSnapshot>, send: SendCommand<'_>) {
        if self.setup.demo.resources(now).is_none() && self.phase != WhatIfPhase::PuttingBack {
            self.put_back();
        }
        // Nothing can be created or moved while time is paused.
        if !self.take_outcome(now) || self.failure.is_some() || now.pace.paused {
            return;
        }

        match self.phase {
            WhatIfPhase::Preparing => {
                if self.run_stages("Getting ready", PREPARATION, now, send) {
                    self.write_script(now);
                }
            }
            WhatIfPhase::Acting => self.act(now, send),
            WhatIfPhase::PuttingBack => {
                if self.run_stages("Putting it back", self.setup.restoration(), now, send) {
                    self.phase = WhatIfPhase::Done;
                }
            }
            WhatIfPhase::Answered | WhatIfPhase::Done => return,
        }
        self.check_deadline(now, send);
    }

    fn check_deadline(&mut self, now: &ClusterSnapshot, send: SendCommand<'_>) {
        let since = *self.waiting_since.get_or_insert(now.time);
        if now.time.since_us(since) < STALL_TIMEOUT_US {
            return;
        }

        self.failure = Some(format!("No progress for a minute. {}", self.sentence));
        // The question's freeze must not hold up everybody's writes until the user returns.
        let has_frozen = self.question() == WhatIfQuestion::AckedWriteIsLost
            && self.phase == WhatIfPhase::Acting;
        if has_frozen && now.pace.replication_frozen {
            self.send(Command::ThawReplication, 1, now, send);
        }
    }

    /// Returns false while a command is in flight.
    fn take_outcome(&mut self, now: &ClusterSnapshot) -> bool {
        let Some(last) = &mut self.last else {
            return true;
        };
        let Some(id) = last.pending else {
            return true;
        };

        match now.outcome(id).map(|outcome| &outcome.result) {
            None if !now.has_dropped_outcome(id) => return false,
            Some(Err(failure)) => last.failure = Some(failure.sentence()),
            None | Some(Ok(_)) => self.setup.record(&last.command, now),
        }
        last.pending = None;

        // A stage repeats its command, but a script cannot go on without it.
        if self.phase == WhatIfPhase::Acting && last.failure.is_some() {
            self.failure.clone_from(&last.failure);
        }
        true
    }

    /// Takes the next step of the first stage that has one. Returns true if none has.
    fn run_stages(
        &mut self,
        title: &str,
        stages: &[Stage],
        now: &ClusterSnapshot,
        send: SendCommand<'_>,
    ) -> bool {
        let mut numbered = stages.iter().enumerate();
        let Some((done, step)) =
            numbered.find_map(|(done, stage)| Some((done, stage(&self.setup, now)?)))
        else {
            self.waiting_since = None;
            return true;
        };
        let sentence = format!("{title}: {}.", step.caption);
        if sentence != self.sentence {
            (self.sentence, self.waiting_since) = (sentence, None);
        }
        self.progress = self
            .progress
            .max((done + 1) as f32 / (stages.len() + 1) as f32);

        let Some(command) = step.command else {
            return false;
        };
        match self.last.as_ref().filter(|last| last.command == command) {
            Some(last) if now.wall_time() < last.sent_at.plus_ms(REPEAT_AFTER_MS) => {}
            Some(last) if last.attempts >= MAX_ATTEMPTS => {
                let reason = last
                    .failure
                    .as_deref()
                    .unwrap_or("The command has no effect.");
                self.failure = Some(format!("Stuck at {}. {reason}", step.caption));
            }
            last => {
                let attempts = last.map_or(1, |last| last.attempts + 1);
                self.send(command, attempts, now, send);
            }
        }
        false
    }

    /// Returns false if the command has to wait.
    fn send(
        &mut self,
        command: Command,
        attempts: u32,
        now: &ClusterSnapshot,
        send: SendCommand<'_>,
    ) -> bool {
        let Some(id) = send(command.clone()) else {
            return false;
        };
        match &command {
            Command::KillBroker { broker }
            | Command::StopBroker { broker }
            | Command::RestartBroker { broker } => {
                self.hit_brokers.insert(*broker);
            }
            Command::Brokers(request) => self.hit_brokers.extend(&request.brokers),
            _ => {}
        }
        self.waiting_since = None;
        self.last = Some(LastCommand {
            command,
            pending: Some(id),
            sent_at: now.wall_time(),
            attempts,
            failure: None,
        });
        true
    }

    fn write_script(&mut self, now: &ClusterSnapshot) {
        let WhatIfSetup {
            question,
            demo,
            first,
            ..
        } = &self.setup;
        let writer = ScriptWriter {
            demo: *demo,
            first,
            now,
        };
        match writer.write(*question) {
            Ok(script) => (self.script, self.phase) = (script.into(), WhatIfPhase::Acting),
            Err(reason) => self.failure = Some(reason.to_owned()),
        }
    }

    /// Performs the script up to the next command or unmet condition.
    fn act(&mut self, now: &Arc<ClusterSnapshot>, send: SendCommand<'_>) {
        while let Some(action) = self.script.front().cloned() {
            match action {
                ScriptAction::Caption(sentence) => self.sentence = self.facts.fill(&sentence),
                ScriptAction::Mark => self.mark = Arc::clone(now),
                ScriptAction::Run(command) => {
                    if self.send(*command, 1, now, send) {
                        self.script.pop_front();
                    }
                    return;
                }
                ScriptAction::Until(probes) => {
                    if !probes.iter().all(|probe| self.holds(probe, now)) {
                        return;
                    }
                }
                ScriptAction::UntilNoController if now.controller.is_some() => return,
                ScriptAction::UntilNoController => {}
            }
            self.script.pop_front();
            self.waiting_since = None;
        }
        self.phase = WhatIfPhase::Answered;
    }

    /// Evaluates a condition, and stores its value if it has a name.
    fn holds(&mut self, probe: &LessonProbe, now: &ClusterSnapshot) -> bool {
        let snapshots = SnapshotPair {
            before: &self.mark,
            now,
            processed_offsets: &ProcessedOffsets::default(),
        };
        let Some(fact) = probe.evaluate(&snapshots) else {
            return false;
        };
        if let Some(name) = &probe.name {
            self.facts.set(name, fact);
        }
        true
    }
}
