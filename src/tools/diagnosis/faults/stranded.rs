//! The clients that still use a replaced leader. A broker that is cut off or paused closes no connection, so only a
//! timeout or a metadata refresh makes them look for the new one.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_model::amounts::pluralize;
use klar_model::{
    Acks, ClientRoutes, ClusterSnapshot, ConsumerState, DEFAULT_REQUEST_TIMEOUT_MS, NamedPartition,
    Requester, WaitReason,
};

use super::fault::{FaultKind, TrackedFault};
use super::phrases::{brokers, brokers_capitalized, list, whole_seconds};
use super::report::MAX_LISTED;

/// The most routes to replaced leaders that a fault lists.
const MAX_STRANDED_ROUTES: usize = 512;

/// Why a client gets nowhere with its broker, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StrandedCause {
    /// The producer does not wait for replicas, so it notices nothing.
    LosesWrites,
    WritesUnanswered,
    WritesUnacknowledged,
    ReadsUnanswered,
    ReadsNothingNew,
}

impl StrandedCause {
    pub fn is_producer(self) -> bool {
        self < StrandedCause::ReadsUnanswered
    }
}

/// One client and one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StrandedRoute {
    client: String,
    partition: NamedPartition,
    broker: BrokerId,
    pub cause: StrandedCause,
    /// When the client began to wait, and when it will look for the new leader, if that is known.
    pub wait: Option<(Time, Time)>,
}

impl TrackedFault {
    pub(super) fn update_stranded(&mut self, snapshot: &ClusterSnapshot) {
        self.stranded.clear();
        if !self.keeps_its_clients() {
            return;
        }

        for producer in snapshot.producers.iter().filter(|one| one.running) {
            let cause = match producer.plan.settings.acks {
                Acks::All => StrandedCause::WritesUnacknowledged,
                _ => StrandedCause::LosesWrites,
            };
            self.add_own_routes(&producer.plan.name, &producer.routes, cause);
        }
        self.add_waiting_requests(snapshot);
        for consumer in &snapshot.consumers {
            if consumer.state == ConsumerState::Running {
                let name = consumer.plan.group().unwrap_or(&consumer.client_id);
                self.add_own_routes(name, &consumer.routes, StrandedCause::ReadsNothingNew);
            }
        }
        self.stranded.truncate(MAX_STRANDED_ROUTES);
    }

    /// Whether this broker keeps its clients although another one leads the partition.
    fn is_replaced(&self, broker: BrokerId, topic: &str, index: PartitionIndex) -> bool {
        let failure = self.failure(broker);
        failure.is_some_and(|failure| failure.keeps_its_clients())
            && self.successor(topic, index).is_some_and(|id| id != broker)
    }

    /// `if_answered` is the cause if the replaced leader responds to the client.
    fn add_own_routes(&mut self, client: &str, routes: &ClientRoutes, if_answered: StrandedCause) {
        for route in &routes.partitions {
            let is_replaced = |id: &BrokerId| self.is_replaced(*id, &route.topic, route.partition);
            let Some(broker) = route.broker.filter(is_replaced) else {
                continue;
            };
            let is_silent = self.failure(broker).is_some_and(|failure| {
                failure.kind == FaultKind::Paused || failure.is_cut_off_from_clients()
            });
            let request = route.waiting_since.zip(route.deadline);
            let refresh = routes.metadata_refresh_at.map(|at| (self.began, at));
            let (cause, wait) = match if_answered {
                StrandedCause::LosesWrites if !is_silent => (if_answered, refresh),
                StrandedCause::ReadsNothingNew if !is_silent => (if_answered, refresh),
                StrandedCause::ReadsNothingNew => (StrandedCause::ReadsUnanswered, request),
                // A producer that has nothing to send is not held up.
                _ if request.is_none() => continue,
                _ if is_silent => (StrandedCause::WritesUnanswered, request),
                _ => (if_answered, request),
            };

            self.short_timeout_ms = self.short_timeout_ms.or(routes.short_timeout_ms());
            self.stranded.push(StrandedRoute {
                client: client.to_owned(),
                partition: (route.topic.clone(), route.partition),
                broker,
                cause,
                wait,
            });
        }
    }

    /// Adds the writes that wait at a replaced leader, which is all that klar sees of other producers.
    fn add_waiting_requests(&mut self, snapshot: &ClusterSnapshot) {
        let has_own_routes = !self.stranded.is_empty();
        for request in &snapshot.in_flight {
            let Requester::Client(id) = request.from else {
                continue;
            };
            if request.waits_for != WaitReason::Replicas || !request.api.starts_with("Produce") {
                continue;
            }
            let mut connections = snapshot.connections.iter();
            let connection = connections.find(|one| one.id == id && one.broker == request.to);
            if has_own_routes && connection.is_none_or(|connection| connection.own) {
                continue;
            }

            let client = connection.map(|connection| connection.client_id.as_str());
            let client = client.filter(|id| !id.is_empty()).unwrap_or("a producer");
            for (topic, index) in &request.partitions {
                if self.is_replaced(request.to, topic, *index) {
                    self.stranded.push(StrandedRoute {
                        client: client.to_owned(),
                        partition: (topic.clone(), *index),
                        broker: request.to,
                        cause: StrandedCause::WritesUnacknowledged,
                        wait: request.times_out_at.map(|end| (request.since, end)),
                    });
                }
            }
        }
    }

    /// The stranded routes of producers, or else of consumers.
    pub(super) fn stranded_routes(&self, of_producers: bool) -> Vec<&StrandedRoute> {
        let routes = self.stranded.iter();
        routes
            .filter(|route| route.cause.is_producer() == of_producers)
            .collect()
    }

    /// `Broker 2 leads orders-0 now, but shop still writes to broker 1, which cannot acknowledge.`
    pub(super) fn stranded_sentence(&self) -> Option<String> {
        let cause = self.stranded.iter().map(|route| route.cause).min()?;
        if self.has_pending_failover() || self.has_lasting_block() || self.impact.offline.count > 0
        {
            return None;
        }

        let routes = self.stranded.iter().filter(|route| route.cause == cause);
        let clients = sorted_set(routes.clone().map(|route| route.client.as_str()));
        let old = sorted_set(routes.map(|route| route.broker));
        let new = self.new_leaders();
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
        let led = Vec::from_iter(self.user_outages().map(|(partition, _)| partition));

        Some(format!(
            "{} lead{} {} now, but {names} still {verb}{} {preposition} {}, {consequence}.",
            brokers_capitalized(&new),
            s(new.len()),
            self.partition_names(&led),
            s(clients.len()),
            brokers(&old),
        ))
    }

    /// Which writes and reads go to a replaced leader.
    pub(super) fn stranded_details(&self) -> Vec<String> {
        let describe = |(of_producers, requests): (bool, &str)| {
            let routes = self.stranded_routes(of_producers);
            let partitions = sorted_set(routes.iter().map(|route| &route.partition));
            let old = sorted_set(routes.iter().map(|route| route.broker));
            (!routes.is_empty()).then(|| {
                let names = self.subset_names(&partitions);
                format!("{requests} {names} still go to {}.", brokers(&old))
            })
        };
        let kinds = [(true, "Writes to"), (false, "Fetches of")];
        kinds.into_iter().filter_map(describe).collect()
    }

    /// The request timeout of klar's own clients that had to wait, and Kafka's default, if theirs is shorter.
    #[doc(hidden)]
    pub fn short_client_timeout(&self) -> Option<(String, String)> {
        let text = |ms: i64| whole_seconds(ms.unsigned_abs().saturating_mul(1_000));
        Some((
            text(self.short_timeout_ms?),
            text(DEFAULT_REQUEST_TIMEOUT_MS),
        ))
    }
}

fn sorted_set<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    Vec::from_iter(BTreeSet::from_iter(items))
}
