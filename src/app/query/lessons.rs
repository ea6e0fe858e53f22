//! Obstacles to a lesson: names that are taken, missing brokers, and other users that it would affect.

use std::collections::BTreeSet;

use klar_inspect::{BrokerSnapshot, BrokerState, ClusterSnapshot, Command};
use klar_source::lessons::Lesson;

use super::faults::{self, Offer, Verb};
use super::internal;
use super::replicas::is_peer;
use super::scenes::SCENES;
use crate::format;

/// Running brokers that lessons count on.
const BROKERS: usize = 3;
/// Programs that are named; more are counted.
const NAMED: usize = 2;

/// Why a lesson does not begin at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// Kafka's names in it stand in backticks.
    pub says: String,
    /// The lesson can begin all the same.
    pub yields: bool,
}

impl Obstacle {
    /// The first thing in the way of a lesson on this cluster.
    pub fn of(lesson: &Lesson, picture: &ClusterSnapshot) -> Option<Obstacle> {
        let taken = lesson.taken(picture);
        if !taken.is_empty() {
            let names: Vec<String> = taken.iter().map(|name| format!("`{name}`")).collect();
            let (verb, them) = match taken.len() {
                1 => ("is", "it"),
                _ => ("are", "them"),
            };
            return Some(Obstacle {
                says: format!(
                    "{} {verb} here already, and experiments leave what is yours alone. This one makes {them} itself.",
                    joined(&names)
                ),
                yields: false,
            });
        }
        let is_felt = lesson.is_felt_by_all();
        let running = in_use(picture);
        if lacks_brokers(picture) {
            let there = match running {
                1 => "1 broker runs".to_owned(),
                several => format!("{several} brokers run"),
            };
            return Some(Obstacle {
                says: format!("The experiment is made for three brokers, and here {there}."),
                yields: !is_felt,
            });
        }
        let others = others(picture);
        (is_felt && !others.is_empty()).then(|| Obstacle {
            says: format!(
                "The experiment breaks things on purpose: {} would feel it.",
                joined(&others)
            ),
            yields: true,
        })
    }
}

/// Why a lesson that has begun does not go on by itself.
#[derive(Debug, Clone, PartialEq)]
pub struct Halt {
    pub says: String,
    pub why: &'static str,
    /// What has it go on: a button's words and its command.
    pub help: Option<(String, Command)>,
}

impl Halt {
    /// Nothing happens that could be waited for.
    pub fn of_time() -> Halt {
        Halt {
            says: "Time stands still".to_owned(),
            why: "The experiment waits until it goes on.",
            help: Some(("Let time go on".to_owned(), Command::ResumeTime)),
        }
    }

    /// The next question needs this broker.
    pub fn of_broker(broker: &BrokerSnapshot, picture: &ClusterSnapshot) -> Halt {
        let id = broker.id;
        let is = match broker.state {
            BrokerState::Starting => "starts",
            BrokerState::Running => "runs, but is not in use",
            BrokerState::Paused => "is paused",
            BrokerState::Stopping => "is about to stop",
            BrokerState::Stopped | BrokerState::Killed | BrokerState::Crashed { .. } => {
                "does not run"
            }
        };
        let mends = |offer: &Offer| matches!(offer.verb, Verb::Restart | Verb::Resume);
        let help = match broker.state {
            BrokerState::Running => faults::heal(picture),
            _ => faults::on_broker(picture, id).into_iter().find(mends),
        };
        Halt {
            says: format!("Broker {id} {is}"),
            why: "The experiment needs it. The question comes back with it.",
            help: help.map(|offer| (offer.name, offer.command)),
        }
    }
}

/// Fewer brokers are in use than lessons count on.
pub fn lacks_brokers(picture: &ClusterSnapshot) -> bool {
    in_use(picture) < BROKERS
}

/// Brokers that run and are not fenced.
fn in_use(picture: &ClusterSnapshot) -> usize {
    let brokers = picture.brokers.iter();
    let in_use = brokers.filter(|broker| {
        let fenced = broker.registration.is_some_and(|known| known.fenced);
        broker.state == BrokerState::Running && !fenced
    });
    in_use.count()
}

/// Programs that are connected, and topics that none of klar's own scenes made.
fn others(picture: &ClusterSnapshot) -> Vec<String> {
    let foreign = picture.connections.iter();
    let foreign = foreign.filter(|one| !one.own && !is_peer(picture, one));
    let names: BTreeSet<&str> = foreign.map(|one| one.client_id.as_str()).collect();
    let is_nameless = names.contains("");
    let mut others: Vec<String> = match names.len() {
        some if some <= NAMED && !is_nameless => names.into_iter().map(str::to_owned).collect(),
        many => vec![format::counted(many as u64, "program")],
    };
    let is_scene = |name: &str| SCENES.iter().any(|scene| scene.name == name);
    let scenes = picture.made.iter().filter(|made| is_scene(&made.name));
    let of_scenes: BTreeSet<_> = scenes.flat_map(|made| &made.topics).collect();
    let topics = internal::topics(picture, false);
    let topics = topics.filter(|topic| !of_scenes.contains(&(topic.name.clone(), topic.id)));
    match topics.count() {
        0 => {}
        some => others.push(format::counted(some as u64, "topic")),
    }
    others
}

/// `a`, `a and b`, `a, b and c`.
fn joined(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_base::ids::{BrokerId, TopicId};
    use klar_inspect::{BrokerSnapshot, Made, TopicSnapshot};

    use super::*;

    fn lesson(name: &str) -> Lesson {
        let mut all = klar_source::lessons::all().into_iter();
        all.find(|lesson| lesson.name == name).unwrap()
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
    fn nobodys_topic_is_touched_and_nobody_is_disturbed_unasked() {
        let (harmless, kills) = (lesson("Where does a record go?"), lesson("Who takes over?"));
        let of = |lesson: &Lesson, picture: &ClusterSnapshot| {
            let found = Obstacle::of(lesson, picture);
            found.map(|obstacle| (obstacle.says, obstacle.yields))
        };
        assert_eq!(of(&kills, &cluster(3, &[])), None);
        let (says, yields) = of(&harmless, &cluster(3, &["cars"])).unwrap();
        assert!(says.starts_with("`cars` is here already") && !yields);
        let busy = cluster(3, &["orders", "payments"]);
        assert_eq!(of(&harmless, &busy), None);
        let (says, yields) = of(&kills, &busy).unwrap();
        assert!(
            says.ends_with(": 2 topics would feel it.") && yields,
            "{says}"
        );
        assert!(of(&harmless, &cluster(1, &[])).unwrap().1);
        assert!(!of(&kills, &cluster(2, &[])).unwrap().1);
    }

    #[test]
    fn what_a_scene_made_may_feel_it() {
        let mut picture = cluster(3, &["positions"]);
        picture.made.push(Made {
            name: SCENES[0].name.to_owned(),
            topics: vec![("positions".to_owned(), TopicId::default())],
            ..Made::default()
        });
        assert_eq!(Obstacle::of(&lesson("Who takes over?"), &picture), None);
    }
}
