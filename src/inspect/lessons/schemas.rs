//! A lesson's use of the schema registry. It has one subject, turns the registry on if it is off, and undoes both.

use klar_model::{
    ClusterSnapshot, Command, CommandOutcome, FailureKind, RegistryCommand, RegistryStatus,
    SCHEMAS_TOPIC, SchemaSource,
};

use super::file::Lesson;
use super::probes::SnapshotPair;

impl Lesson {
    /// The subject of the lesson's schemas. Its prefix keeps it apart from the user's subjects.
    pub fn subject(&self) -> String {
        subject_of(&self.stage.topic)
    }
}

pub(super) fn subject_of(topic: &str) -> String {
    format!("klar-lesson-{topic}")
}

#[derive(Debug, Clone, Default)]
pub struct LessonSchemas {
    is_used: bool,
    /// Whether the subject has no versions from an earlier run that klar could not finish.
    is_subject_fresh: bool,
    last_registered: Option<SchemaSource>,
    was_refused: bool,
    has_stopped_registry: bool,
}

impl LessonSchemas {
    /// The command that must succeed before the lesson can use its subject.
    pub fn prerequisite(&mut self, lesson: &Lesson, now: &ClusterSnapshot) -> Option<Command> {
        self.is_used = true;
        let registry = now.registry.as_ref();
        let Some(registry) = registry.filter(|registry| registry.status == RegistryStatus::Ready)
        else {
            return Some(Command::Registry(RegistryCommand::Start { port: None }));
        };
        self.is_subject_fresh |= registry.subject(&lesson.subject()).is_none();
        (!self.is_subject_fresh).then(|| delete_subject(lesson))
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

    /// The next command that restores the registry of `first`. Subjects that the user registered meanwhile are kept.
    pub fn next_restore_command(
        &mut self,
        lesson: &Lesson,
        first: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) -> Option<Command> {
        let is_topic_new = first.topic(SCHEMAS_TOPIC).is_none();
        let Some(registry) = now.registry.as_ref().filter(|_| self.is_used) else {
            let is_left =
                self.has_stopped_registry && is_topic_new && now.topic(SCHEMAS_TOPIC).is_some();
            return is_left.then(|| Command::DeleteTopic {
                name: SCHEMAS_TOPIC.to_owned(),
                now: true,
            });
        };
        if registry.subject(&lesson.subject()).is_some() {
            return Some(delete_subject(lesson));
        }
        self.has_stopped_registry =
            first.registry.is_none() && (!is_topic_new || registry.subjects.is_empty());
        self.has_stopped_registry
            .then_some(Command::Registry(RegistryCommand::Stop))
    }
}

fn delete_subject(lesson: &Lesson) -> Command {
    Command::Registry(RegistryCommand::Delete {
        subject: lesson.subject(),
        version: None,
        permanent: true,
    })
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
