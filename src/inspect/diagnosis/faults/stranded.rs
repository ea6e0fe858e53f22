//! The clients that still use a leader which a fault has replaced.

use klar_base::ids::Time;
use klar_model::ClusterSnapshot;

use super::fault::{BrokerFailure, BrokerFailures};
use crate::stranded::{StrandedCause, StrandedRoute, stranded_routes};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StrandedClients {
    pub routes: Vec<StrandedRoute>,
    /// The request timeout of a client that is or was stranded, if it is shorter than Kafka's default.
    pub short_timeout_ms: Option<i64>,
    /// The last time at which a write was seen waiting at a replaced leader.
    pub last_waiting_write: Option<Time>,
    /// The longest that a write was seen waiting there.
    pub longest_wait_us: Option<u64>,
}

impl StrandedClients {
    pub fn update(&mut self, failures: &BrokerFailures, snapshot: &ClusterSnapshot) {
        self.routes.clear();
        if !failures.keeps_clients() {
            return;
        }

        self.routes = stranded_routes(snapshot);
        self.routes.retain(|route| {
            let failure = failures.of(route.broker);
            route.is_replaced && failure.is_some_and(BrokerFailure::keeps_its_clients)
        });
        let short = self.routes.iter().find_map(|route| route.short_timeout_ms);
        self.short_timeout_ms = self.short_timeout_ms.or(short);

        let waiting = self
            .producers()
            .filter(|route| route.cause != StrandedCause::LosesWrites);
        if let Some((since, _)) = waiting.filter_map(|route| route.wait).min() {
            let waited_us = snapshot.time.since_us(since);
            self.longest_wait_us = self.longest_wait_us.max(Some(waited_us));
            self.last_waiting_write = Some(snapshot.time);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    pub fn producers(&self) -> impl Iterator<Item = &StrandedRoute> {
        self.routes.iter().filter(|route| route.cause.is_producer())
    }

    pub fn consumers(&self) -> impl Iterator<Item = &StrandedRoute> {
        self.routes
            .iter()
            .filter(|route| !route.cause.is_producer())
    }

    pub fn has_producers(&self) -> bool {
        self.producers().next().is_some()
    }
}
