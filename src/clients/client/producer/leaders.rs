//! Decides how long a producer waits for its leaders, and reports to which brokers it sends.

use std::collections::BTreeMap;

use klar_model::ClientRoutes;

use super::Producer;

impl Producer {
    /// Sets `request.timeout.ms` for the requests that are not sent yet.
    pub fn set_request_timeout(&mut self, timeout_ms: i64) {
        self.links.set_request_timeout(timeout_ms);
    }

    /// Makes the producer check after a timeout whether the broker was fenced.
    pub fn enable_fencing_check(&mut self) {
        self.links.checks_fencing = true;
    }

    /// Where the producer sends the records of each partition that it has written to.
    pub fn routes(&self) -> ClientRoutes {
        let mut sent_to = BTreeMap::new();
        for (leader, batches) in self.sent.values() {
            let partitions = batches
                .iter()
                .map(|sent| (sent.topic.as_str(), sent.partition));
            sent_to.extend(partitions.map(|partition| (partition, *leader)));
        }

        let partitions = self
            .topics
            .iter()
            .flat_map(|(topic, queues)| queues.keys().map(move |index| (topic.as_str(), *index)));
        self.links
            .routes(partitions.map(|key| (key.0, key.1, sent_to.get(&key).copied())))
    }
}
