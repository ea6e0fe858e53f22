//! The dialog that asks before a broker leaves the cluster: what blocks the removal, and what would be lost.

use egui::Ui;
use klar_base::ids::BrokerId;
use klar_inspect::{BrokerState, ClusterSnapshot, Command, PartitionSnapshot};

use super::confirm;
use crate::query::replicas::is_up;
use crate::scene::Scene;
use crate::{format, widgets};

/// Partitions named one by one.
const NAMED: usize = 4;

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, broker: BrokerId) {
    widgets::title(ui, &format!("Remove broker {broker}"));
    let before = Before::of(scene.picture, broker);
    widgets::paragraph(ui, &before.sentence(broker));
    match before {
        Before::Nothing => confirm(ui, scene, "Remove broker", true, |scene| {
            scene.send_from_dialog(Command::RemoveBroker { broker });
        }),
        // The dialog stays: what comes next is asked then.
        Before::Stop => confirm(ui, scene, "Stop broker", true, |scene| {
            scene.send(Command::StopBroker { broker });
        }),
        Before::Gone | Before::Votes | Before::Move { .. } => {
            ui.add_space(crate::theme::space::S);
            if widgets::button(ui, "Close").clicked() {
                scene.state.dialog = None;
            }
        }
    }
}

/// What has to be done before a broker can be removed, the first of it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Before {
    Gone,
    /// It is one of those who elect the controller, and they stay the same.
    Votes,
    /// Its replicas have to be moved.
    Move {
        replicas: usize,
        /// Partitions nobody else has a replica of.
        only_here: Vec<String>,
    },
    Stop,
    Nothing,
}

impl Before {
    fn of(picture: &ClusterSnapshot, id: BrokerId) -> Before {
        let Some(broker) = picture.broker(id) else {
            return Before::Gone;
        };
        let mut quorum = picture.quorum.iter().flat_map(|quorum| &quorum.replicas);
        if quorum.any(|one| one.broker == id && one.voter) {
            return Before::Votes;
        }
        let topics = picture.topics.iter();
        let held = topics.flat_map(|topic| topic.partitions.iter().map(|p| (&topic.name, p)));
        let holds = |p: &PartitionSnapshot| p.replica(id).is_some();
        let held: Vec<_> = held.filter(|(_, partition)| holds(partition)).collect();
        if !held.is_empty() {
            let alone = held.iter().filter(|(_, p)| p.replicas.len() == 1);
            return Before::Move {
                replicas: held.len(),
                only_here: alone.map(|(t, p)| format!("{t}-{}", p.index)).collect(),
            };
        }
        let runs = is_up(&broker.state) || broker.state == BrokerState::Paused;
        if runs || matches!(broker.state, BrokerState::Starting | BrokerState::Stopping) {
            Before::Stop
        } else {
            Before::Nothing
        }
    }

    fn sentence(&self, id: BrokerId) -> String {
        match self {
            Before::Gone => format!("Broker {id} is gone."),
            Before::Votes => format!(
                "Broker {id} is one of those who elect the controller, and they stay the same. Only a broker that was \
                 added later can be removed; this one can be stopped."
            ),
            Before::Move {
                replicas,
                only_here,
            } => {
                let replicas = format::counted(*replicas as u64, "replica");
                let lost = lost(only_here);
                format!(
                    "Broker {id} holds {replicas}{lost}. Move them to other brokers first: select a partition and press M."
                )
            }
            Before::Stop => format!(
                "Broker {id} holds no replica, so no record is lost. It has to be stopped first."
            ),
            Before::Nothing => format!(
                "Broker {id} holds no replica, so no record is lost. The cluster forgets it (UnregisterBroker), and its \
                 directory is set aside. This cannot be undone; a broker that is added gets another number."
            ),
        }
    }
}

/// Partitions whose records would be gone with the broker.
fn lost(only_here: &[String]) -> String {
    let named = only_here.iter().take(NAMED).map(String::as_str);
    let named = named.collect::<Vec<_>>().join(", ");
    let more = only_here.len().saturating_sub(NAMED);
    match (only_here.len(), more) {
        (0, _) => String::new(),
        (_, 0) => format!("; the records of {named} are nowhere else and would be lost"),
        _ => format!(
            "; the records of {named} and {} are nowhere else and would be lost",
            format::counted(more as u64, "more partition")
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klar_inspect::{BrokerSnapshot, ReplicaSnapshot, TopicSnapshot};

    use super::*;

    /// Broker 4 of four, with replicas of `t-0` on these brokers.
    fn picture(state: BrokerState, replicas: &[i32]) -> ClusterSnapshot {
        let mut brokers: Vec<_> = (1..=4).map(BrokerId).map(BrokerSnapshot::running).collect();
        brokers[3].state = state;
        let replicas = replicas.iter().copied().map(BrokerId);
        let partition = PartitionSnapshot {
            replicas: replicas.map(ReplicaSnapshot::unknown).collect(),
            ..PartitionSnapshot::default()
        };
        let topic = TopicSnapshot {
            name: "t".into(),
            partitions: vec![partition],
            ..TopicSnapshot::default()
        };
        ClusterSnapshot {
            brokers,
            topics: vec![Arc::new(topic)],
            ..ClusterSnapshot::default()
        }
    }

    #[test]
    fn a_broker_is_emptied_then_stopped_then_removed() {
        let before = |state, replicas: &[i32]| {
            let picture = picture(state, replicas);
            Before::of(&picture, BrokerId(4))
        };
        let alone = before(BrokerState::Running, &[4]);
        let said = alone.sentence(BrokerId(4));
        assert!(
            said.contains("the records of t-0 are nowhere else"),
            "{said}"
        );
        let said = before(BrokerState::Running, &[1, 4]).sentence(BrokerId(4));
        assert!(said.contains("holds 1 replica. Move"), "{said}");
        assert_eq!(before(BrokerState::Running, &[1]), Before::Stop);
        assert_eq!(before(BrokerState::Stopped, &[1]), Before::Nothing);
        assert_eq!(
            Before::of(&ClusterSnapshot::default(), BrokerId(4)),
            Before::Gone
        );
    }
}
