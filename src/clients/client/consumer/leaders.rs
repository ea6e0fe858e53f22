//! Watches and reports the leaders from which a consumer fetches.
//!
//! A leader that is cut off from the cluster still responds to fetches, but without new records. No error makes a
//! consumer leave it, so Kafka's own stays until `metadata.max.age.ms` has passed.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Time};
use klar_model::ClientRoutes;

use super::{Consumer, ConsumerRequest};

/// The checks of a silent leader end when their interval would exceed that of the regular metadata refresh.
const MAX_CHECK_INTERVAL_MS: i64 = 300_000;

/// When a leader becomes a suspect, unless it returns records before.
pub(super) struct SilenceDeadline {
    due: Time,
    interval_ms: i64,
}

impl Consumer {
    /// Makes the consumer check whether a leader was fenced, after a timeout or when its records have stopped for as long.
    #[must_use]
    pub fn with_fencing_check(mut self) -> Consumer {
        self.links.checks_fencing = true;
        self.silence_deadlines = Some(BTreeMap::new());
        self
    }

    pub(super) fn watch_silence(&mut self, now: Time, leader: BrokerId, has_records: bool) {
        let Some(deadlines) = &mut self.silence_deadlines else {
            return;
        };
        let overdue = deadlines
            .get(&leader)
            .filter(|deadline| deadline.due <= now);
        let interval_ms = match overdue {
            _ if has_records => self.links.request_timeout_ms(),
            // The controller may need longer to fence it, but the topic may also just be idle.
            Some(deadline) => {
                self.links.suspect(now, leader);
                deadline.interval_ms * 2
            }
            None => return,
        };

        if interval_ms <= MAX_CHECK_INTERVAL_MS {
            let due = now.plus_ms(interval_ms);
            deadlines.insert(leader, SilenceDeadline { due, interval_ms });
        } else {
            deadlines.remove(&leader);
        }
    }

    /// Where the consumer fetches each of its partitions.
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

        // The check of any leader reveals the fencing of every other.
        let leaders = routes.partitions.iter().filter_map(|route| route.broker);
        let checks = leaders.filter_map(|id| Some(self.silence_deadlines.as_ref()?.get(&id)?.due));
        routes.metadata_refresh_at = checks.chain(routes.metadata_refresh_at).min();
        routes
    }
}
