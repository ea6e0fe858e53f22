//! Obstacles to a lesson: names that are taken, missing brokers, and other users that it would affect.

use std::collections::BTreeSet;

use klar_diagnosis::faults::list;
use klar_lessons::Lesson;
use klar_model::{AclResourceType, BrokerSnapshot, BrokerState, ClusterSnapshot, Command};
use klar_query::faults::{self, ClusterOperation, OperationKind};
use klar_query::replicas::is_inter_broker;
use klar_query::scenes::SCENES;
use klar_query::{format, internal_topics};

use super::conflicts;

/// The number of running brokers that lessons need.
const REQUIRED_BROKERS: usize = 3;
/// Up to this many clients are listed by name; more are only counted.
const MAX_NAMED_CLIENTS: usize = 2;

/// Why a lesson does not begin at once.
#[derive(Debug, Clone, PartialEq)]
pub struct LessonObstacle {
    /// The explanation, with Kafka names in backticks.
    pub message: String,
    /// The user may start the lesson anyway.
    pub can_override: bool,
    /// The commands that would free the lesson's names. They are sent only if the user asks.
    pub deletions: Vec<Command>,
}

impl LessonObstacle {
    /// The first thing in the way of a lesson on this cluster.
    pub fn find(lesson: &Lesson, snapshot: &ClusterSnapshot) -> Option<LessonObstacle> {
        let other = LessonObstacle::find_apart_from_names(lesson, snapshot);
        let can_start = other.as_ref().is_none_or(|other| other.can_override);
        conflicts::find(lesson, snapshot, can_start).or(other)
    }

    fn find_apart_from_names(
        lesson: &Lesson,
        snapshot: &ClusterSnapshot,
    ) -> Option<LessonObstacle> {
        if lesson
            .durability
            .is_some_and(|needed| needed != snapshot.durability)
        {
            return Some(LessonObstacle {
                message: "The experiment needs a cluster started with a different `--durability`."
                    .to_owned(),
                can_override: false,
                deletions: Vec::new(),
            });
        }
        if let Some(message) = security_conflict(lesson, snapshot) {
            return Some(LessonObstacle {
                message,
                can_override: false,
                deletions: Vec::new(),
            });
        }
        let is_disruptive = lesson.is_disruptive;
        let running = available_brokers(snapshot);
        if lacks_brokers(snapshot) {
            let there = match running {
                1 => "only 1 is running".to_owned(),
                several => format!("{several} are running"),
            };
            return Some(LessonObstacle {
                message: format!("The experiment needs three brokers, but {there}."),
                can_override: !is_disruptive,
                deletions: Vec::new(),
            });
        }
        let others = bystanders(snapshot);
        (is_disruptive && !others.is_empty()).then(|| LessonObstacle {
            message: format!(
                "The experiment kills brokers or pauses the cluster, which would also affect {}.",
                list(&others)
            ),
            can_override: true,
            deletions: Vec::new(),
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

/// Why a running lesson cannot continue by itself.
#[derive(Debug, Clone, PartialEq)]
pub struct LessonStall {
    pub title: String,
    pub explanation: &'static str,
    /// The label and command of the button that lets it continue.
    pub remedy: Option<(String, Command)>,
}

impl LessonStall {
    /// Time is paused, so what the lesson waits for cannot happen.
    pub fn time_paused() -> LessonStall {
        LessonStall {
            title: "Time is paused".to_owned(),
            explanation: "The experiment continues when you resume time.",
            remedy: Some(("Resume time".to_owned(), Command::ResumeTime)),
        }
    }

    /// The next question needs this broker.
    pub fn broker_unavailable(broker: &BrokerSnapshot, snapshot: &ClusterSnapshot) -> LessonStall {
        let id = broker.id;
        let is = match broker.state {
            BrokerState::Starting => "is starting",
            BrokerState::Running => "is fenced",
            BrokerState::Paused => "is paused",
            BrokerState::Stopping => "is stopping",
            BrokerState::Stopped | BrokerState::Killed | BrokerState::Crashed { .. } => "is down",
        };
        let is_recovery = |offer: &ClusterOperation| {
            matches!(offer.kind, OperationKind::Restart | OperationKind::Resume)
        };
        let help = match broker.state {
            BrokerState::Running => faults::heal_all(snapshot),
            _ => faults::on_broker(snapshot, id)
                .into_iter()
                .find(is_recovery),
        };
        LessonStall {
            title: format!("Broker {id} {is}"),
            explanation: "The experiment continues when this broker is back.",
            remedy: help.map(|offer| (offer.label, offer.command)),
        }
    }
}

/// Whether fewer brokers are available than lessons need.
pub fn lacks_brokers(snapshot: &ClusterSnapshot) -> bool {
    available_brokers(snapshot) < REQUIRED_BROKERS
}

/// The number of running, unfenced brokers.
fn available_brokers(snapshot: &ClusterSnapshot) -> usize {
    let brokers = snapshot.brokers.iter();
    let in_use = brokers.filter(|broker| {
        let fenced = broker.registration.is_some_and(|known| known.fenced);
        broker.state == BrokerState::Running && !fenced
    });
    in_use.count()
}

/// What a disruptive lesson would affect: external clients, and topics that no demo scene created.
fn bystanders(snapshot: &ClusterSnapshot) -> Vec<String> {
    let foreign = snapshot.connections.iter();
    let foreign = foreign.filter(|one| !one.own && !is_inter_broker(snapshot, one));
    let names: BTreeSet<&str> = foreign.map(|one| one.client_id.as_str()).collect();
    let is_nameless = names.contains("");
    let mut others: Vec<String> = match names.len() {
        some if some <= MAX_NAMED_CLIENTS && !is_nameless => {
            names.into_iter().map(str::to_owned).collect()
        }
        many => vec![format::pluralize(many as u64, "client")],
    };
    let is_scene = |name: &str| SCENES.iter().any(|scene| scene.name == name);
    let scenes = snapshot.made.iter().filter(|made| is_scene(&made.name));
    let of_scenes: BTreeSet<_> = scenes.flat_map(|made| &made.topics).collect();
    let topics = internal_topics::topics(snapshot, false);
    let topics = topics.filter(|topic| !of_scenes.contains(&(topic.name.clone(), topic.id)));
    match topics.count() {
        0 => {}
        some => others.push(format::pluralize(some as u64, "topic")),
    }
    others
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, TopicId};
    use klar_model::{BrokerSnapshot, CreatedResources, TopicSnapshot};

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
