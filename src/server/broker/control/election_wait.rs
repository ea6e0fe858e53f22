//! Decides whether a Metadata response should wait for the election of a dead leader's successor.
//!
//! A client that loses its leader asks for metadata at once, before the controller has fenced that broker. If it gets the
//! dead leader again, it backs off for much longer than the election takes: franz-go for five seconds.
//!
//! A broker expects an election when the connection on which it fetches from a leader is lost. It does so once per loss
//! and for a limited time, so a leader that cannot be replaced does not delay later requests. It expects none if the
//! leader is merely silent, or if it follows none of that broker's partitions.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};
use klar_state::metadata::PartitionImage;

/// For how long after the loss of a leader responses may wait. With the default settings, that is enough to elect a new
/// controller first. docs/reference/differences.md repeats the number.
const MAX_ELECTION_WAIT_MS: i64 = 1_000;

/// The leaders that this broker cannot fetch from.
#[derive(Debug, Default)]
pub(crate) struct LostLeaders {
    /// Until when each one's successor is expected. An entry stays until that broker responds again.
    deadlines: BTreeMap<BrokerId, Time>,
    /// Whether the cluster's time is slowed or paused. The limit would then not hold for a client in real time.
    pub is_time_slowed: bool,
}

impl LostLeaders {
    pub fn on_leader_fetch_failed(&mut self, now: Time, leader: BrokerId) {
        let deadline = now.plus_ms(MAX_ELECTION_WAIT_MS);
        self.deadlines.entry(leader).or_insert(deadline);
    }

    /// A timeout is no sign of a dead leader: its session would have expired first.
    pub fn on_leader_fetch_timed_out(&mut self, now: Time, leader: BrokerId) {
        self.deadlines.entry(leader).or_insert(now);
    }

    /// Returns whether it had been marked as lost.
    pub fn on_leader_responded(&mut self, leader: BrokerId) -> bool {
        self.deadlines.remove(&leader).is_some()
    }

    /// Whether any response may have to wait.
    pub fn expects_election(&self, now: Time) -> bool {
        !self.is_time_slowed && self.deadlines.values().any(|deadline| *deadline > now)
    }

    /// Whether a broker stays in the list of brokers although it is fenced. If it disappears in the response that names its
    /// successor, librdkafka takes the partition away from that successor again, for up to a second.
    pub fn was_just_lost(&self, now: Time, broker: BrokerId) -> bool {
        !self.is_time_slowed
            && self
                .deadlines
                .get(&broker)
                .is_some_and(|deadline| *deadline > now)
    }

    /// Until when a response about this partition may wait for its next leader; `None` if none is expected.
    pub fn election_deadline(&self, now: Time, partition: &PartitionImage) -> Option<Time> {
        let deadline = *self.deadlines.get(&partition.leader?)?;
        let has_successor = partition.isr.len() > 1;
        (has_successor && deadline > now).then_some(deadline)
    }
}
