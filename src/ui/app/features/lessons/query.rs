//! Obstacles to a lesson: names that are taken, faults of the cluster, and other users that it would affect.

use klar_diagnosis::faults::list;
use klar_lessons::Lesson;
use klar_model::{AclResourceType, ClusterSnapshot, Command, Durability};
use klar_query::scenes::bystanders;

use super::conflicts;
use crate::components::stall::{LessonStall, StallRemedy};

/// Why a lesson does not begin at once.
#[derive(Debug, Clone, PartialEq)]
pub struct LessonObstacle {
    /// The explanation, with Kafka names in backticks.
    pub message: String,
    /// The user may start the lesson anyway.
    pub can_override: bool,
    /// The commands that would free the lesson's names. They are sent only if the user asks.
    pub deletions: Vec<Command>,
    /// What removes it on this cluster.
    pub remedy: Option<StallRemedy>,
}

impl LessonObstacle {
    /// The first thing in the way of a lesson on this cluster.
    pub fn find(lesson: &Lesson, snapshot: &ClusterSnapshot) -> Option<LessonObstacle> {
        let other = LessonObstacle::find_apart_from_names(lesson, snapshot);
        let can_start = other.as_ref().is_none_or(|other| other.can_override);
        // Names can be freed only on a cluster that works.
        if !can_start && other.as_ref().is_some_and(|other| other.remedy.is_some()) {
            return other;
        }
        conflicts::find(lesson, snapshot, can_start).or(other)
    }

    pub fn of_stall(stall: LessonStall, lesson: &Lesson) -> LessonObstacle {
        LessonObstacle {
            message: format!("{}. {}", stall.title, stall.explanation),
            // A disruptive lesson needs a healthy cluster, and must still warn about bystanders.
            can_override: stall.is_warning && !lesson.is_disruptive,
            deletions: Vec::new(),
            // Every obstacle offers a separate cluster.
            remedy: stall
                .remedy
                .filter(|remedy| *remedy != StallRemedy::SeparateCluster),
        }
    }

    fn find_apart_from_names(
        lesson: &Lesson,
        snapshot: &ClusterSnapshot,
    ) -> Option<LessonObstacle> {
        if let Some(needed) = lesson.durability
            && needed != snapshot.durability
        {
            let message = match needed {
                Durability::Os => {
                    "The experiment needs a cluster that acknowledges records before they are on disk, as Kafka does (`--durability os`)."
                }
                Durability::Batch => {
                    "The experiment needs a cluster started with `--durability batch`."
                }
                Durability::Memory => {
                    "The experiment needs a cluster started with `--durability memory`."
                }
            };
            return Some(LessonObstacle {
                message: message.to_owned(),
                can_override: false,
                deletions: Vec::new(),
                remedy: None,
            });
        }
        if let Some(message) = security_conflict(lesson, snapshot) {
            return Some(LessonObstacle {
                message,
                can_override: false,
                deletions: Vec::new(),
                remedy: None,
            });
        }
        if let Some(stall) = LessonStall::before_start(lesson, snapshot) {
            return Some(LessonObstacle::of_stall(stall, lesson));
        }
        let others = bystanders(snapshot);
        (lesson.is_disruptive && !others.is_empty()).then(|| LessonObstacle {
            message: format!(
                "The experiment kills brokers or pauses the cluster, which would also affect {}.",
                list(&others)
            ),
            can_override: true,
            deletions: Vec::new(),
            remedy: None,
        })
    }
}

/// What on this cluster would change the answers of a lesson about ACLs, or be disturbed by it.
fn security_conflict(lesson: &Lesson, snapshot: &ClusterSnapshot) -> Option<String> {
    if !lesson.needs_authorizer() {
        return None;
    }
    let (security, topic) = (&snapshot.security, &lesson.stage.topic);
    let Some(authorizer) = &security.authorizer else {
        let message = "The experiment turns the authorizer on, which would enforce the ACLs that this cluster already has.";
        return (!security.acls.is_empty()).then(|| message.to_owned());
    };
    if !security
        .acls_of_resource(AclResourceType::Topic, topic)
        .is_empty()
    {
        return Some(format!(
            "The experiment needs a topic without ACLs, but some of this cluster's apply to `{topic}`."
        ));
    }
    let mut principals = lesson
        .users()
        .into_iter()
        .map(|user| format!("User:{user}"));
    let super_user = principals.find(|principal| authorizer.super_users.contains(principal))?;
    Some(format!(
        "The experiment acts as `{super_user}`, who is a super user on this cluster, so no ACL would apply."
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, TopicId};
    use klar_model::{BrokerSnapshot, CreatedResources, TopicSnapshot};
    use klar_query::scenes::SCENES;

    use super::*;

    fn lesson(name: &str) -> Lesson {
        let mut all = klar_lessons::all().into_iter();
        all.find(|lesson| lesson.titles().any(|title| title == name))
            .unwrap()
    }

    fn cluster(brokers: i32, topics: &[&str]) -> ClusterSnapshot {
        let topic = |name: &&str| {
            Arc::new(TopicSnapshot {
                name: (*name).to_owned(),
                ..TopicSnapshot::default()
            })
        };
        ClusterSnapshot {
            brokers: (1..=brokers)
                .map(|id| BrokerSnapshot::running(BrokerId(id)))
                .collect(),
            topics: topics.iter().map(topic).collect(),
            controller: Some(BrokerId(1)),
            ..ClusterSnapshot::default()
        }
    }

    #[test]
    fn user_topics_and_clients_are_not_disturbed_without_confirmation() {
        let (harmless, kills) = (lesson("Where does a record go?"), lesson("Who takes over?"));
        let of = |lesson: &Lesson, snapshot: &ClusterSnapshot| {
            let found = LessonObstacle::find(lesson, snapshot);
            found.map(|obstacle| (obstacle.message, obstacle.can_override))
        };
        assert_eq!(of(&kills, &cluster(3, &[])), None);
        let (message, can_override) = of(&harmless, &cluster(3, &["cars"])).unwrap();
        assert!(message.starts_with("`cars` already exists") && !can_override);
        let busy = cluster(3, &["orders", "payments"]);
        assert_eq!(of(&harmless, &busy), None);
        let (message, can_override) = of(&kills, &busy).unwrap();
        assert!(
            message.ends_with("would also affect 2 topics.") && can_override,
            "{message}"
        );
        assert!(of(&harmless, &cluster(1, &[])).unwrap().1);
        assert!(!of(&kills, &cluster(2, &[])).unwrap().1);
    }

    #[test]
    fn demo_scene_topics_are_no_obstacle() {
        let mut snapshot = cluster(3, &["positions"]);
        snapshot.made.push(CreatedResources {
            name: SCENES[0].name.to_owned(),
            topics: vec![("positions".to_owned(), TopicId::default())],
            ..CreatedResources::default()
        });
        assert_eq!(
            LessonObstacle::find(&lesson("Who takes over?"), &snapshot),
            None
        );
    }
}
