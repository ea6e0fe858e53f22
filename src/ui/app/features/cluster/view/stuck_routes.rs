//! Clients that talk to a broker which cannot serve them: a replaced leader, or one that is cut off or paused.
//!
//! klar's own clients report where they send each partition's requests. Of any other client, only the requests that
//! reach a broker are known.

use std::time::Duration;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_diagnosis::faults::whole_seconds;
use klar_diagnosis::flow::FlowDirection;
use klar_model::{
    BrokerState, ClientRoutes, ClusterSnapshot, ConnectionSnapshot, DEFAULT_REQUEST_TIMEOUT_MS,
    InFlightRequest, Requester,
};
use klar_query::replicas::still_thinks_it_leads;

use crate::context::ViewContext;

/// A request that has had no response for this long is worth a countdown, in microseconds.
const NOTICEABLE_WAIT_US: u64 = 200_000;
const COUNTDOWN_REFRESH: Duration = Duration::from_millis(250);

/// What a client is doing at a broker that cannot serve it. The more urgent sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Symptom {
    /// One of klar's own clients waits until its request timeout.
    WaitsUntilTimeout,
    /// Another client waits until the timeout in its request.
    WaitsForBroker,
    /// It gets responses, because it does not ask for acks=all.
    StillWrites,
    /// It gets empty responses, so nothing times out.
    StillFetches,
}

/// A client's requests to a broker that cannot serve them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StuckRoute {
    symptom: Symptom,
    /// When the client will look for another leader, if that is known.
    until: Option<Time>,
    pub broker: BrokerId,
    is_replaced: bool,
    short_timeout_ms: Option<i64>,
}

/// Whether the replica on `broker` acts as the leader although it was replaced.
pub fn is_stale_leader(
    snapshot: &ClusterSnapshot,
    (topic, index): (&str, PartitionIndex),
    broker: BrokerId,
) -> bool {
    let replica = snapshot
        .partition(topic, index)
        .and_then(|one| one.replica(broker));
    replica.is_some_and(still_thinks_it_leads)
}

/// The requests of a connection that have no response yet.
pub fn pending_requests<'a>(
    snapshot: &'a ClusterSnapshot,
    connection: &'a ConnectionSnapshot,
) -> impl Iterator<Item = &'a InFlightRequest> {
    let by = Requester::Client(connection.id);
    let all = snapshot.in_flight.iter();
    all.filter(move |pending| pending.from == by && pending.to == connection.broker)
}

impl StuckRoute {
    /// The stuck routes of one of klar's own clients.
    pub fn of_own(
        view: &ViewContext<'_>,
        routes: &ClientRoutes,
        direction: FlowDirection,
    ) -> Vec<StuckRoute> {
        let snapshot = view.snapshot;
        let stuck = routes.partitions.iter().filter_map(|route| {
            let broker = route.broker?;
            let is_replaced = is_stale_leader(snapshot, (&route.topic, route.partition), broker);
            let is_silent = snapshot.is_cut_off_from_clients(broker)
                || snapshot.broker(broker)?.state == BrokerState::Paused;
            let waited_us = route
                .waiting_since
                .map_or(0, |since| view.now.since_us(since));
            let waits = waited_us >= NOTICEABLE_WAIT_US;
            let cannot_replicate = is_replaced || snapshot.is_cut_off(broker);

            let (symptom, until) = match direction {
                _ if is_silent && route.deadline.is_some() => {
                    (Symptom::WaitsUntilTimeout, route.deadline)
                }
                FlowDirection::Write if cannot_replicate && waits => {
                    (Symptom::WaitsUntilTimeout, route.deadline)
                }
                _ if !is_replaced || is_silent => return None,
                FlowDirection::Write => (Symptom::StillWrites, routes.metadata_refresh_at),
                FlowDirection::Read => (Symptom::StillFetches, routes.metadata_refresh_at),
            };
            Some(StuckRoute {
                symptom,
                until,
                broker,
                is_replaced,
                short_timeout_ms: routes.short_timeout_ms(),
            })
        });
        stuck.collect()
    }

    /// The partitions for which another client's connection is stuck at its broker, each with its route.
    pub fn of_connection<'a>(
        view: &ViewContext<'_>,
        snapshot: &'a ClusterSnapshot,
        connection: &'a ConnectionSnapshot,
        direction: FlowDirection,
    ) -> Vec<((&'a str, PartitionIndex), StuckRoute)> {
        let (broker, mut stuck) = (connection.broker, Vec::new());
        for request in pending_requests(snapshot, connection) {
            let waits = view.now.since_us(request.since) >= NOTICEABLE_WAIT_US;
            for (topic, index) in &request.partitions {
                let partition = (topic.as_str(), *index);
                let is_replaced = is_stale_leader(snapshot, partition, broker);
                let symptom = match direction {
                    FlowDirection::Write
                        if request.api.starts_with("Produce")
                            && (is_replaced || waits && snapshot.is_cut_off(broker)) =>
                    {
                        Symptom::WaitsForBroker
                    }
                    FlowDirection::Read if request.api.starts_with("Fetch") && is_replaced => {
                        Symptom::StillFetches
                    }
                    _ => continue,
                };
                let route = StuckRoute {
                    symptom,
                    until: request.times_out_at,
                    broker,
                    is_replaced,
                    short_timeout_ms: None,
                };
                stuck.push((partition, route));
            }
        }
        stuck
    }

    /// The route of another client that a replaced leader has just accepted records from.
    pub fn still_writing_to(broker: BrokerId) -> StuckRoute {
        StuckRoute {
            symptom: Symptom::StillWrites,
            until: None,
            broker,
            is_replaced: true,
            short_timeout_ms: None,
        }
    }

    /// The lines of the client's box, each in several wordings, the longest first.
    pub fn lines(&self, view: &ViewContext<'_>) -> Vec<Vec<String>> {
        let broker = self.broker;
        let (verb, short_verb, then) = match self.symptom {
            Symptom::WaitsUntilTimeout => ("waits for", "waits for", "gives up"),
            Symptom::WaitsForBroker => ("waits for", "waits for", "times out"),
            Symptom::StillWrites => ("still writes to", "writes to", "looks again"),
            Symptom::StillFetches => ("still asks", "asks", "looks again"),
        };
        let mut lines = vec![vec![
            format!("{verb} broker {broker}"),
            format!("{short_verb} broker {broker}"),
            format!("{short_verb} {broker}"),
        ]];

        if let Some(until) = self.until {
            if view.present.is_none() && !view.snapshot.pace.paused {
                view.ctx.request_repaint_after(COUNTDOWN_REFRESH);
            }
            let left = whole_seconds(until.since_us(view.now));
            lines.push(vec![format!("{then} in {left}"), format!("{left} left")]);
        }
        lines
    }

    /// A line that admits a timeout shorter than Kafka's, while the client waits for it.
    pub fn timeout_line(&self) -> Option<Vec<String>> {
        let is_waiting = self.symptom == Symptom::WaitsUntilTimeout;
        let own = seconds(self.short_timeout_ms.filter(|_| is_waiting)?);
        let default = seconds(DEFAULT_REQUEST_TIMEOUT_MS);
        Some(vec![
            format!("{own} timeout, not {default}"),
            format!("{own}, not {default}"),
        ])
    }

    /// The route in sentences, for the tooltip and accessibility.
    pub fn describe(&self, view: &ViewContext<'_>) -> String {
        let lines = self.lines(view);
        let phrases: Vec<&str> = lines.iter().map(|line| line[0].as_str()).collect();
        let mut text = format!("It {}", phrases.join(" and "));

        let broker = self.broker;
        if view.snapshot.is_cut_off_from_clients(broker) {
            text.push_str(&format!(". Its requests do not reach broker {broker}"));
        } else if self.is_replaced {
            text.push_str(&format!(
                ". Broker {broker} was replaced as the leader, but does not know it"
            ));
        }
        if let Some(ms) = self.short_timeout_ms {
            let (own, default) = (seconds(ms), seconds(DEFAULT_REQUEST_TIMEOUT_MS));
            text.push_str(&format!(
                ". Its request.timeout.ms is {own}, and Kafka's default is {default}"
            ));
        }
        text
    }
}

fn seconds(ms: i64) -> String {
    format!("{} s", ms as f64 / 1_000.0)
}
