//! Measurements of klar's own producers, which are identified by name.

use klar_inspect::ProducerSnapshot;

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
        let mut before = self.before.producers.iter();
        let before = before.find(|before| before.id == now.id);
        Some(now.acked - before.map_or(0, |before| before.acked))
    }

    /// The Kafka name of the last error in a Produce response to this producer.
    pub(super) fn last_produce_error(&self, name: &str) -> Option<String> {
        let client = self.producer(name)?.client_id();
        let own = self.now.connections.iter();
        let own = own.filter(|connection| connection.own && connection.client_id == client);
        let mut writes = own
            .flat_map(|connection| &connection.contact.asked)
            .filter(|usage| usage.api == "Produce");
        writes.find_map(|usage| Some(usage.last_error.as_deref()?.to_owned()))
    }
}
