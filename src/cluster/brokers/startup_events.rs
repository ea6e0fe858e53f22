//! Collects the events of a starting cluster, and sums up its unclean elections.
//!
//! After a power loss, every partition can have one. A broker's thread therefore leaves it to the cluster to log them.

use klar_base::ids::{BrokerId, Time};
use klar_model::EventKind;

const UNCLEAN_ELECTION_CAUSE: &str = "unclean election during the start";

/// The events that the brokers emit until all have joined. Only the first unclean election is kept.
#[derive(Debug, Default)]
pub struct StartupEvents {
    pub kept: Vec<(BrokerId, Time, EventKind)>,
    unclean_elections: u64,
}

impl StartupEvents {
    pub fn push(&mut self, broker: BrokerId, time: Time, kind: EventKind) {
        if is_unclean_election(&kind) {
            self.unclean_elections += 1;
            if self.unclean_elections > 1 {
                return;
            }
        }

        log_if_unclean_election(broker, &kind);
        self.kept.push((broker, time, kind));
    }

    /// The event that stands for the elections that were not kept.
    pub(super) fn summary(&self) -> Option<EventKind> {
        let count = self.unclean_elections.saturating_sub(1);
        (count > 0).then(|| EventKind::MorePartitionsChanged {
            count,
            cause: UNCLEAN_ELECTION_CAUSE.to_owned(),
        })
    }
}

/// A broker's thread has already logged any other event.
pub fn log_if_unclean_election(broker: BrokerId, kind: &EventKind) {
    if is_unclean_election(kind) {
        tracing::info!("broker {broker}: {}", kind.sentence());
    }
}

fn is_unclean_election(kind: &EventKind) -> bool {
    matches!(kind, EventKind::LeaderElected { unclean: true, .. })
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{LeaderEpoch, PartitionIndex};

    use super::*;

    fn after_elections(partitions: i32, unclean: bool) -> StartupEvents {
        let mut events = StartupEvents::default();
        for index in 0..partitions {
            let election = EventKind::LeaderElected {
                topic: "orders".into(),
                partition: PartitionIndex(index),
                from: None,
                to: Some(BrokerId(1)),
                epoch: LeaderEpoch(2),
                unclean,
                cause: String::new(),
            };
            events.push(BrokerId(1), Time(0), election);
        }
        events
    }

    #[test]
    fn a_start_keeps_one_unclean_election_and_counts_the_others() {
        let events = after_elections(200, true);
        assert_eq!(events.kept.len(), 1);
        assert_eq!(
            events.summary().unwrap().sentence(),
            "Leader, ISR or replicas changed for another 199 partitions: unclean election during the start."
        );

        for (partitions, unclean, kept) in [(1, true, 1), (200, false, 200)] {
            let events = after_elections(partitions, unclean);
            assert_eq!(events.kept.len(), kept);
            assert!(events.summary().is_none());
        }
    }
}
