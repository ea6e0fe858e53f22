//! Watches and reports the leaders from which a consumer fetches.
//!
//! A leader that is cut off from the cluster still responds to fetches, but without new records. No error makes a
//! consumer leave it, so Kafka's own stays until `metadata.max.age.ms` has passed.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};
use klar_model::ClientRoutes;

use super::{Consumer, ConsumerRequest};

impl Consumer {
    /// Makes the consumer check once whether a leader was fenced, when its records have stopped for a request timeout.
    #[doc(hidden)]
    #[must_use]
    pub fn with_silence_check(mut self) -> Consumer {
        self.silence_deadlines = Some(BTreeMap::new());
        self
    }

    pub(super) fn watch_silence(&mut self, now: Time, leader: BrokerId, has_records: bool) {
        let Some(deadlines) = &mut self.silence_deadlines else {
            return;
        };
        if has_records {
            deadlines.insert(leader, now.plus_ms(self.links.request_timeout_ms()));
        } else if deadlines.get(&leader).is_some_and(|due| *due <= now) {
            deadlines.remove(&leader);
            self.links.suspect(now, leader);
        }
    }

    /// Where the consumer fetches each of its partitions.
    #[doc(hidden)]
    pub fn routes(&self) -> ClientRoutes {
        let mut sent_to = BTreeMap::new();
        for request in self.sent.values() {
            if let ConsumerRequest::Fetch { leader, partitions } = request {
                sent_to.extend(partitions.iter().map(|(key, _)| (key, *leader)));
            }
        }
        let partitions = self.assigned.keys();
        let partitions = partitions.map(|key| (key.0.as_str(), key.1, sent_to.get(&key).copied()));
        let mut routes = self.links.routes(partitions);

        let leaders = routes.partitions.iter().filter_map(|route| route.broker);
        let checks = leaders.filter_map(|id| self.silence_deadlines.as_ref()?.get(&id).copied());
        routes.metadata_refresh_at = checks.chain(routes.metadata_refresh_at).min();
        routes
    }
}
