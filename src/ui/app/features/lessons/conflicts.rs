//! Topics and groups whose names a lesson needs.
//!
//! A lesson's code creates them again if it runs after the lesson has ended. The cluster cannot tell that code from a
//! user's application, so the window offers to delete them and never does so by itself.

use klar_base::event_cause::EventCause;
use klar_diagnosis::faults::list;
use klar_lessons::{Lesson, LessonPhase, LessonRun};
use klar_model::{ClusterSnapshot, Command, EventKind};
use klar_query::record_count::{record_count_text, with_record_noun};

use super::query::LessonObstacle;

/// The obstacle of names that are taken. Deleting is offered only if the lesson `can_start` afterwards.
pub fn find(
    lesson: &Lesson,
    snapshot: &ClusterSnapshot,
    can_start: bool,
) -> Option<LessonObstacle> {
    let taken = lesson.conflicting_names(snapshot);
    let (exist, them) = match taken.len() {
        0 => return None,
        1 => ("exists", "it"),
        _ => ("exist", "them"),
    };
    let names: Vec<String> = taken.iter().map(|name| format!("`{name}`")).collect();
    let mut deletions = Vec::new();
    let advice = if !can_start || taken.iter().any(|name| is_klars_own(snapshot, name)) {
        "It never changes your data.".to_owned()
    } else if let Some(group) = taken
        .iter()
        .find(|name| member_count(snapshot, name) > Some(0))
    {
        format!("The group `{group}` can be deleted once you have stopped its consumers.")
    } else {
        let losses: Vec<String>;
        (deletions, losses) = taken
            .iter()
            .flat_map(|name| deletions_of(snapshot, name))
            .unzip();
        format!(
            "If an earlier experiment's code created {them}, stop that code and delete {them}. You would lose {} for good.",
            list(&losses)
        )
    };
    Some(LessonObstacle {
        message: format!(
            "{} already {exist}, and the experiment needs to create {them}. {advice}",
            list(&names)
        ),
        can_override: false,
        deletions,
        remedy: None,
    })
}

/// Whether a client auto-created the stage's topic just before the starting lesson could create it. Such a topic may
/// lack the lesson's replicas and records.
pub fn client_took_topic(run: &LessonRun, snapshot: &ClusterSnapshot) -> bool {
    let name = &run.lesson().stage.topic;
    let is_starting = run.step_index() == 0 && run.phase() == LessonPhase::Preparing;
    if !is_starting || snapshot.topic(name).is_none() {
        return false;
    }
    let mut events = snapshot.events.iter().rev();
    let cause = events.find_map(|event| match &event.kind {
        EventKind::TopicCreated { topic, .. } if topic == name => Some(event.kind.typed_cause()),
        EventKind::TopicDeleted { topic, .. } if topic == name => Some(None),
        _ => None,
    });
    cause.flatten() == Some(EventCause::AutoCreation)
}

/// Whether the name belongs to a running producer of klar, or to what a start file, a scene or another window's lesson
/// created.
fn is_klars_own(snapshot: &ClusterSnapshot, name: &str) -> bool {
    let topic_id = snapshot.topic(name).map(|topic| topic.id);
    let mut producers = snapshot.producers.iter();
    producers.any(|one| one.running && one.plan.name == name)
        || snapshot.made.iter().any(|made| {
            made.topics.iter().any(|(_, id)| Some(*id) == topic_id)
                || made.groups.iter().any(|group| group == name)
        })
}

/// The size of a consumer group or a share group, if it exists.
fn member_count(snapshot: &ClusterSnapshot, name: &str) -> Option<usize> {
    let of_share_group = snapshot.share_group(name).map(|group| group.members.len());
    of_share_group.or(snapshot.group(name).map(|group| group.members.len()))
}

/// The commands that free a name, each with what it destroys.
fn deletions_of(snapshot: &ClusterSnapshot, name: &str) -> Vec<(Command, String)> {
    let group = member_count(snapshot, name).map(|_| {
        let group = name.to_owned();
        (
            Command::DeleteGroup { group },
            format!("the offsets of `{name}`"),
        )
    });
    let topic = snapshot.topic(name).map(|topic| {
        let records = with_record_noun(&record_count_text(snapshot, topic));
        let loss = format!("`{name}` with its {records}");
        let name = name.to_owned();
        (Command::DeleteTopic { name, now: true }, loss)
    });
    group.into_iter().chain(topic).collect()
}
