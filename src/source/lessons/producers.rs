//! Measurements of klar's own producers, which are identified by name.

use klar_inspect::{ClusterSnapshot, ProducerSnapshot};

use super::probes::SnapshotPair;

impl SnapshotPair<'_> {
    /// The newest of this name.
    pub(super) fn producer(&self, name: &str) -> Option<&ProducerSnapshot> {
        let mut newest = self.now.producers.iter().rev();
        newest.find(|producer| producer.plan.name == name)
    }

    /// Records acknowledged since the step began.
    pub(super) fn acked(&self, name: &str) -> Option<u64> {
        let now = self.producer(name)?;
        let before = self.before.producer(now.id);
        Some(now.acked - before.map_or(0, |before| before.acked))
    }
}

/// Kafka's name for the last error in a Produce response to one of klar's own producers.
pub fn last_produce_error<'a>(
    snapshot: &'a ClusterSnapshot,
    producer: &ProducerSnapshot,
) -> Option<&'a str> {
    let client = producer.client_id();
    let own = snapshot.connections.iter();
    let own = own.filter(|connection| connection.own && connection.client_id == client);
    let mut writes = own
        .flat_map(|connection| &connection.contact.asked)
        .filter(|usage| usage.api == "Produce");
    writes.find_map(|usage| usage.last_error.as_deref())
}
