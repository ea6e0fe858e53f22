//! Reports which broker a client talks to for each partition, and how long it will wait for it.

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::{ClientRoutes, MAX_PARTITION_ROUTES, PartitionRoute};

use super::{ConnectionPool, LinkChannel};

impl ConnectionPool {
    /// Each partition comes with the broker that has a request for it, which need not be its leader any more.
    pub fn routes<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a str, PartitionIndex, Option<BrokerId>)>,
    ) -> ClientRoutes {
        let partitions = partitions.take(MAX_PARTITION_ROUTES);
        let partitions = partitions.map(|(topic, partition, sent_to)| {
            let broker = sent_to.or_else(|| self.cluster.leader(topic, partition));
            let wait = broker.and_then(|broker| self.oldest_wait(broker));
            PartitionRoute::new(topic, partition, broker, wait)
        });

        let mut routes = ClientRoutes::default();
        routes.request_timeout_ms = Some(self.config.request_timeout_ms);
        routes.partitions = partitions.collect();
        routes.metadata_refresh_at = self.refresh.due.filter(|due| *due > self.last_tick);
        routes
    }

    /// The start and the deadline of the oldest request to a broker.
    fn oldest_wait(&self, broker: BrokerId) -> Option<(Time, Time)> {
        let mut links = self.links.values();
        let link =
            links.find(|link| link.broker == Some(broker) && link.channel == LinkChannel::Main)?;
        let timeout_ms = self.config.request_timeout_ms;
        let deadline = link.deadline(timeout_ms)?;
        Some((deadline.plus_ms(-timeout_ms), deadline))
    }
}
