//! A lesson's use of the schema registry. It has one subject, and turns the registry on if it is off.

use klar_model::{
    ClusterSnapshot, Command, CommandOutcome, FailureKind, RegistryCommand, RegistryStatus,
    SchemaSource,
};

use super::file::Lesson;
use super::probes::SnapshotPair;

impl Lesson {
    /// The subject of the lesson's schemas.
    pub fn subject(&self) -> String {
        subject_of(&self.stage.topic)
    }
}

pub(super) fn subject_of(topic: &str) -> String {
    format!("klar-lesson-{topic}")
}

#[derive(Debug, Clone, Default)]
pub struct LessonSchemas {
    last_registered: Option<SchemaSource>,
    was_refused: bool,
}

impl LessonSchemas {
    /// The command that must succeed before the lesson can use its subject.
    pub fn prerequisite(now: &ClusterSnapshot) -> Option<Command> {
        let registry = now.registry.as_ref();
        if registry.is_some_and(|registry| registry.status == RegistryStatus::Ready) {
            return None;
        }
        Some(Command::Registry(RegistryCommand::Start { port: None }))
    }

    pub fn register(&mut self, lesson: &Lesson, avro: &str) -> Command {
        let schema = SchemaSource {
            text: avro.into(),
            ..SchemaSource::default()
        };
        (self.last_registered, self.was_refused) = (Some(schema.clone()), false);
        Command::Registry(RegistryCommand::Register {
            subject: lesson.subject(),
            schema,
        })
    }

    /// Returns true if the outcome is the refusal of an incompatible schema, which is a result and not a failure.
    pub fn take_refusal(&mut self, outcome: &CommandOutcome) -> bool {
        self.was_refused |= is_refusal(outcome);
        is_refusal(outcome)
    }

    /// The schema that the lesson registered last, if the registry refused it.
    pub fn refused(&self) -> Option<&SchemaSource> {
        self.last_registered.as_ref().filter(|_| self.was_refused)
    }
}

fn is_refusal(outcome: &CommandOutcome) -> bool {
    outcome
        .result
        .as_ref()
        .is_err_and(|failure| failure.is(FailureKind::IncompatibleSchema))
}

impl SnapshotPair<'_> {
    pub(super) fn refused_schemas(&self) -> usize {
        let new = self
            .now
            .outcomes
            .iter()
            .filter(|outcome| self.before.outcome(outcome.id).is_none());
        new.filter(|outcome| is_refusal(outcome)).count()
    }
}
