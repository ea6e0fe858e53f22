//! The clients that still use a leader which a fault has replaced, and the sentences about them.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_model::ClusterSnapshot;
use klar_model::amounts::pluralize;

use super::fault::{BrokerFailure, BrokerFailures, TrackedFault};
use super::milestone::FailoverMilestone;
use super::phrases::{brokers, brokers_capitalized, list, whole_seconds};
use super::report::MAX_LISTED;
use super::write_waits::NOTICEABLE_DELAY_US;
use crate::stranded::{StrandedCause, StrandedRoute, stranded_routes};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StrandedClients {
    routes: Vec<StrandedRoute>,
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

    /// How long writes have waited, if that was noticeably longer than the election took.
    pub fn past_wait(&self, fault: &TrackedFault) -> Option<String> {
        let last = self.last_waiting_write?;
        let elected = fault.time_of(FailoverMilestone::NewLeader)?;
        let seconds = self.longest_wait_us? / 1_000_000;
        let lasted = whole_seconds(seconds * 1_000_000);
        (seconds > 0 && last.since_us(elected) >= NOTICEABLE_DELAY_US)
            .then(|| format!("Writes waited at the old leader for at least {lasted}."))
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

    /// `Broker 2 leads orders-0 now, but shop still writes to broker 1, which cannot acknowledge.`
    pub fn sentence(&self, fault: &TrackedFault) -> Option<String> {
        let cause = self.routes.iter().map(|route| route.cause).min()?;
        if fault.failures.has_pending()
            || fault.has_lasting_block()
            || fault.impact.offline.count > 0
        {
            return None;
        }

        let routes = self.routes.iter().filter(|route| route.cause == cause);
        let clients = sorted_set(routes.clone().map(|route| route.client_name.as_str()));
        let old = sorted_set(routes.map(|route| route.broker));
        let new = fault.new_leaders();
        let s = |count: usize| if count == 1 { "s" } else { "" };

        let (verb, preposition, noun) = if cause.is_producer() {
            ("write", "to", "producer")
        } else {
            ("read", "from", "consumer")
        };
        let names = match clients.len() {
            0..=MAX_LISTED => list(&clients),
            count => pluralize(count as u64, noun),
        };
        let consequence = match cause {
            StrandedCause::LosesWrites => "where the records will be lost".to_owned(),
            StrandedCause::WritesUnacknowledged => "which cannot acknowledge".to_owned(),
            StrandedCause::ReadsNothingNew => format!("which get{} no new records", s(old.len())),
            StrandedCause::WritesUnanswered | StrandedCause::ReadsUnanswered => {
                format!("which never respond{}", s(old.len()))
            }
        };
        let led = Vec::from_iter(fault.user_outages().map(|(partition, _)| partition));

        Some(format!(
            "{} lead{} {} now, but {names} still {verb}{} {preposition} {}, {consequence}.",
            brokers_capitalized(&new),
            s(new.len()),
            fault.partition_names(&led),
            s(clients.len()),
            brokers(&old),
        ))
    }

    /// The client of one topic that is worst off.
    pub fn topic_sentence(&self, topic: &str) -> Option<String> {
        let routes = self
            .routes
            .iter()
            .filter(|route| route.partition.0 == topic);
        let route = routes.min_by_key(|route| route.cause)?;
        let uses = if route.cause.is_producer() {
            "writes to"
        } else {
            "reads from"
        };
        Some(format!(
            "But {} still {uses} broker {}.",
            route.client_name, route.broker
        ))
    }

    /// Which writes and reads go to a replaced leader.
    pub fn details(&self, fault: &TrackedFault) -> Vec<String> {
        let describe = |(of_producers, requests): (bool, &str)| {
            let routes = Vec::from_iter(
                self.routes
                    .iter()
                    .filter(|route| route.cause.is_producer() == of_producers),
            );
            let partitions = sorted_set(routes.iter().map(|route| &route.partition));
            let old = sorted_set(routes.iter().map(|route| route.broker));
            (!routes.is_empty()).then(|| {
                let names = fault.subset_names(&partitions);
                format!("{requests} {names} still go to {}.", brokers(&old))
            })
        };
        let kinds = [(true, "Writes to"), (false, "Fetches of")];
        kinds.into_iter().filter_map(describe).collect()
    }
}

fn sorted_set<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    Vec::from_iter(BTreeSet::from_iter(items))
}
