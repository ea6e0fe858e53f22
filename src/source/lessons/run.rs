//! One user's run through a lesson.
//!
//! The caller passes in each new picture with a way to send commands ([`Run::see`]). One command is in flight at a time. A
//! failed one stays until the user retries or leaves.

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::faults::Fault;
use klar_inspect::{
    BrokerSnapshot, BrokerState, ClusterSnapshot, Command, CommandId, Failure, OUTCOMES_KEPT,
    StartFrom,
};
use serde::Deserialize as _;

use super::facts::Facts;
use super::file::{Act, Finding, Lesson, Step};
use super::findings::Pictures;
use super::restore::{Leftover, Touched, leftover};

/// Where a run is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// What the lesson needs is being made, or what the question names is being looked up.
    Preparing,
    /// A guess is awaited.
    Asking,
    /// What the step does is under way, or has not had its effect yet.
    Acting,
    Answered,
    /// What the lesson did is being taken back.
    Leaving,
    /// Nothing of it is left.
    Left,
}

/// Somebody on the way through a lesson.
#[derive(Debug, Clone)]
pub struct Run {
    lesson: Arc<Lesson>,
    at: usize,
    phase: Phase,
    facts: Facts,
    guess: Option<usize>,
    /// What is still to be done before this phase is over; the first of it may be under way.
    acts: VecDeque<Act>,
    sent: Option<CommandId>,
    failure: Option<Failure>,
    touched: Touched,
    /// The cluster before the lesson, before the acts of this step, and as it was seen last.
    first: Arc<ClusterSnapshot>,
    before: Arc<ClusterSnapshot>,
    latest: Arc<ClusterSnapshot>,
    /// Begin anew once everything is taken back.
    again: bool,
    /// How often the removal of what it made was begun.
    removals: u32,
    /// Commands that took something back. There is a limit: what cannot be taken back must not hold up anybody.
    returned: u32,
}

/// Commands that may be sent to take everything back.
const RETURNS: u32 = 40;
/// How often removing what a lesson made is tried: brokers may just have started again.
const REMOVALS: u32 = 3;

/// Sends a command; `None` when it has to wait.
pub type Send<'a> = &'a mut dyn FnMut(Command) -> Option<CommandId>;

impl Run {
    /// Begins a lesson on the cluster that the picture shows.
    pub fn begin(lesson: Arc<Lesson>, picture: &Arc<ClusterSnapshot>) -> Run {
        let needs = Act::Make(lesson.start.clone());
        Run {
            lesson,
            at: 0,
            phase: Phase::Preparing,
            facts: Facts::default(),
            guess: None,
            acts: VecDeque::from([needs]),
            sent: None,
            failure: None,
            touched: Touched::default(),
            first: Arc::clone(picture),
            before: Arc::clone(picture),
            latest: Arc::clone(picture),
            again: false,
            removals: 0,
            returned: 0,
        }
    }

    pub fn lesson(&self) -> &Lesson {
        &self.lesson
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// The step it is at, from 0.
    pub fn at(&self) -> usize {
        self.at
    }

    pub fn step(&self) -> &Step {
        &self.lesson.steps[self.at]
    }

    /// What was guessed in this step, as its number.
    pub fn guessed(&self) -> Option<usize> {
        self.guess
    }

    /// Why it does not go on.
    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// A text of the lesson with what was found filled in.
    pub fn text(&self, text: &str) -> String {
        self.facts.fill(text)
    }

    /// A broker that the question waits for: it ran when the lesson began, and somebody else has taken it out of use.
    /// With one more down, too few might be left to decide anything.
    pub fn missing(&self) -> Option<&BrokerSnapshot> {
        let is_missing = |broker: &&BrokerSnapshot| {
            let Some(was) = self.first.broker(broker.id) else {
                return false;
            };
            let runs = |broker: &BrokerSnapshot| broker.state == BrokerState::Running;
            let is_back = runs(broker) && (broker.is_in_use() || !was.is_in_use());
            runs(was) && !is_back && !self.touched.wants_down(broker.id)
        };
        let is_before_acts = matches!(self.phase, Phase::Preparing | Phase::Asking);
        let mut brokers = self.latest.brokers.iter().filter(|_| is_before_acts);
        brokers.find(is_missing)
    }

    /// Whether this fault is the lesson's doing: it happened since to brokers that the lesson ended, paused or added.
    pub fn has_caused(&self, fault: &Fault) -> bool {
        let mut brokers = fault.brokers.iter();
        let is_own = |id: &BrokerId| self.touched.has_hit(*id) || self.first.broker(*id).is_none();
        fault.number > self.first.event_number && brokers.all(is_own)
    }

    /// Chooses an answer, or presses the step's button: its acts begin.
    pub fn guess(&mut self, nth: usize) {
        if self.phase == Phase::Asking && self.missing().is_none() {
            self.guess = Some(nth);
            self.act();
        }
    }

    fn act(&mut self) {
        self.before = Arc::clone(&self.latest);
        self.acts = self.step().acts.clone().into();
        self.phase = Phase::Acting;
    }

    /// Goes to the next step once this one is answered; after the last one the lesson is left.
    pub fn go_on(&mut self) {
        if self.phase != Phase::Answered {
            return;
        }
        if self.at + 1 == self.lesson.steps.len() {
            self.leave();
            return;
        }
        self.at += 1;
        self.guess = None;
        self.phase = Phase::Preparing;
    }

    /// Does again what failed.
    pub fn try_again(&mut self) {
        self.failure = None;
    }

    /// Takes back what the lesson did, at whatever point it is.
    pub fn leave(&mut self) {
        self.again = false;
        if self.phase != Phase::Left {
            self.phase = Phase::Leaving;
            self.failure = None;
            self.acts.clear();
        }
    }

    /// Takes everything back and begins anew.
    pub fn start_over(&mut self) {
        self.leave();
        self.again = true;
    }

    /// Looks at a picture and does what is next.
    pub fn see(&mut self, picture: &Arc<ClusterSnapshot>, send: Send<'_>) {
        self.latest = Arc::clone(picture);
        if !self.take_outcome() || self.failure.is_some() {
            return;
        }
        match self.phase {
            Phase::Preparing | Phase::Acting if !self.acts.is_empty() => self.do_next(send),
            // What a question names may change while it stands.
            Phase::Preparing | Phase::Asking => self.ask(),
            Phase::Acting => {
                let until = self.step().until.clone();
                if self.find(&until) {
                    self.phase = Phase::Answered;
                }
            }
            Phase::Leaving => self.take_back(send),
            Phase::Answered | Phase::Left => {}
        }
    }

    /// Puts the question once everything in it is known and no broker is missing.
    fn ask(&mut self) {
        if self.missing().is_some() {
            return;
        }
        let know = self.step().know.clone();
        if !self.find(&know) {
            return;
        }
        self.phase = Phase::Asking;
        let step = self.step();
        if step.guesses.is_empty() && step.button.is_empty() {
            self.act();
        }
    }

    /// Looks for all of this; true when there is nothing left to wait for.
    fn find(&mut self, findings: &[Finding]) -> bool {
        let pictures = Pictures {
            before: &self.before,
            now: &self.latest,
        };
        let look = |finding: &Finding| {
            let of = self.facts.fill(&finding.of);
            let fact = Finding {
                of,
                ..finding.clone()
            }
            .look(&pictures);
            fact.map(|fact| (finding.name.clone(), fact))
        };
        let found: Option<Vec<_>> = findings.iter().map(look).collect();
        for (name, fact) in found.iter().flatten() {
            if let Some(name) = name {
                self.facts.set(name, fact.clone());
            }
        }
        found.is_some()
    }

    /// False while a command is under way. The act it belongs to is over when it has succeeded.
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
            // Leaving goes on whatever fails.
            Some(Err(failure)) if self.phase != Phase::Leaving => self.failure = Some(failure),
            None | Some(_) => drop(self.acts.pop_front()),
        }
        self.sent = None;
        true
    }

    /// Begins the next act, or looks whether what it waits for has happened.
    fn do_next(&mut self, send: Send<'_>) {
        let Some(act) = self.acts.front().cloned() else {
            return;
        };
        let command = match act {
            Act::Until(findings) => {
                if self.find(&findings) {
                    self.acts.pop_front();
                }
                return;
            }
            // Nothing can be made while time stands still.
            Act::Make(_) if self.latest.pace.paused => return,
            Act::Make(start) => Ok(Command::ApplyStart {
                from: StartFrom::Text {
                    name: self.lesson.made_as(),
                    text: self.facts.fill(&start),
                },
            }),
            Act::Run(command) => {
                let command = self.facts.fill_value(&toml::Value::Table(command));
                Command::deserialize(command).map_err(|error| error.to_string())
            }
        };
        let command = command.and_then(|command| {
            self.touched.note(&command)?;
            Ok(command)
        });
        match command {
            Ok(command) => self.sent = send(command),
            Err(what) => self.failure = Some(broken(&self.lesson.name, what)),
        }
    }

    /// Sends the next command that takes something back.
    fn take_back(&mut self, send: Send<'_>) {
        let next = if self.returned == RETURNS {
            None
        } else if let Some(command) = self.touched.next(&self.first, &self.latest) {
            Some(command)
        } else if self.touched.settles(&self.latest) {
            return;
        } else if self.latest.pace.paused && self.has_made() {
            // Nothing can be removed, either.
            return;
        } else if self.removals < REMOVALS && self.has_made() {
            Some(Command::RemoveMade {
                name: self.lesson.made_as(),
            })
        } else if let Some(command) =
            self.touched
                .last(&self.lesson.names, &self.first, &self.latest)
        {
            Some(command)
        } else {
            match leftover(&self.lesson.names, &self.first, &self.latest) {
                Some(Leftover::Haunted) => return,
                Some(Leftover::Empty(command)) => Some(command),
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
            self.returned += 1;
            self.removals += u32::from(removes);
        }
    }

    /// Something that it made is still there.
    fn has_made(&self) -> bool {
        let name = self.lesson.made_as();
        self.latest.made.iter().any(|made| made.name == name)
    }

    fn end(&mut self) {
        self.phase = Phase::Left;
        if self.again {
            *self = Run::begin(Arc::clone(&self.lesson), &self.latest);
        }
    }
}

fn broken(lesson: &str, what: String) -> Failure {
    Failure {
        name: "BAD_LESSON".into(),
        what: format!("the lesson \u{201c}{lesson}\u{201d} asks for what cannot be done: {what}"),
        what_to_do: "Leave it, and report this".into(),
    }
}

#[cfg(test)]
mod tests {
    use klar_inspect::{Done, Outcome};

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
        let done = Outcome {
            id: CommandId(1),
            result: Ok(Done::default()),
        };
        Arc::new(ClusterSnapshot {
            brokers: (1..).zip(states).map(broker).collect(),
            outcomes: vec![done],
            ..ClusterSnapshot::default()
        })
    }

    /// Looks often enough for a command to be sent and to end.
    fn see(run: &mut Run, states: &[BrokerState]) {
        for _ in 0..3 {
            run.see(&cluster(states), &mut |_| Some(CommandId(1)));
        }
    }

    #[test]
    fn a_question_waits_for_a_broker_that_somebody_else_took_down() {
        use BrokerState::{Killed, Paused, Running, Starting};
        let missing = |run: &Run| run.missing().map(|broker| broker.id.0);
        let lesson = Arc::new(Lesson::parse(KILLS).unwrap());
        let mut run = Run::begin(lesson, &cluster(&[Running, Running, Running, Killed]));
        see(&mut run, &[Running, Running, Running, Killed]);
        for state in [Killed, Paused, Starting] {
            see(&mut run, &[Running, Running, state, Killed]);
            run.guess(0);
            assert_eq!((run.phase(), missing(&run)), (Phase::Asking, Some(3)));
        }
        see(&mut run, &[Running, Running, Running, Killed]);
        assert_eq!(missing(&run), None, "the fourth was dead before");
        run.guess(0);
        see(&mut run, &[Killed, Running, Running, Killed]);
        assert_eq!(run.phase(), Phase::Answered);
        run.go_on();
        see(&mut run, &[Killed, Killed, Running, Killed]);
        assert_eq!((run.phase(), missing(&run)), (Phase::Preparing, Some(2)));
        see(&mut run, &[Killed, Running, Running, Killed]);
        assert_eq!(missing(&run), None, "the first is dead by the lesson");
        run.guess(0);
        assert_eq!(run.phase(), Phase::Acting);
    }
}
