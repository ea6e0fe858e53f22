//! Describes the links between brokers: their faults and the requests in flight on them.

use klar_base::ids::{BrokerId, Time};
use klar_model::{BrokerState, ClusterSnapshot, InFlightRequest, Requester, WaitReason};
use klar_query::format;
use klar_query::replicas::{broker_state_label, is_up};
use klar_query::requests::wait_reason_text;

/// The faults on one direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkDirectionState {
    pub cut: bool,
    pub delay_ms: u64,
}

/// Both directions between two brokers; `a` has the lower id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerPairLink {
    pub a: BrokerId,
    pub b: BrokerId,
    pub a_to_b: LinkDirectionState,
    pub b_to_a: LinkDirectionState,
    /// Why one of the two brokers does not respond.
    pub down: Option<String>,
}

/// How a link is drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkAppearance {
    Healthy,
    /// One of the two brokers is down.
    Down,
    Slow,
    /// In one direction or both.
    Cut,
}

impl BrokerPairLink {
    /// The link between two brokers according to the snapshot.
    pub fn between(snapshot: &ClusterSnapshot, one: BrokerId, other: BrokerId) -> BrokerPairLink {
        let (a, b) = (one.min(other), one.max(other));
        let direction = |from: BrokerId, to: BrokerId| {
            snapshot
                .link(from, to)
                .map_or(LinkDirectionState::default(), |l| LinkDirectionState {
                    cut: l.cut,
                    delay_ms: l.delay_ms,
                })
        };
        let ends = snapshot
            .brokers
            .iter()
            .filter(|broker| broker.id == a || broker.id == b);
        let mut down =
            ends.filter(|broker| !is_up(&broker.state) && broker.state != BrokerState::Starting);
        BrokerPairLink {
            a,
            b,
            a_to_b: direction(a, b),
            b_to_a: direction(b, a),
            down: down.next().map(|broker| {
                format!(
                    "broker {} is {}",
                    broker.id,
                    broker_state_label(&broker.state)
                )
            }),
        }
    }

    /// Every link of the cluster.
    pub fn all(snapshot: &ClusterSnapshot) -> Vec<BrokerPairLink> {
        let ids: Vec<BrokerId> = snapshot.brokers.iter().map(|broker| broker.id).collect();
        let pairs = ids.iter().enumerate();
        let pairs = pairs.flat_map(|(nth, a)| ids[nth + 1..].iter().map(move |b| (*a, *b)));
        pairs
            .map(|(a, b)| BrokerPairLink::between(snapshot, a, b))
            .collect()
    }

    pub fn appearance(&self) -> LinkAppearance {
        if self.a_to_b.cut || self.b_to_a.cut {
            LinkAppearance::Cut
        } else if self.a_to_b.delay_ms > 0 || self.b_to_a.delay_ms > 0 {
            LinkAppearance::Slow
        } else if self.down.is_some() {
            LinkAppearance::Down
        } else {
            LinkAppearance::Healthy
        }
    }

    /// The label drawn on the link; `None` for a healthy one.
    pub fn label(&self) -> Option<String> {
        match (self.a_to_b, self.b_to_a) {
            (there, back) if there.cut && back.cut => Some("cut".to_owned()),
            (there, _) if there.cut => Some(format!("{}→{} cut", self.a, self.b)),
            (_, back) if back.cut => Some(format!("{}→{} cut", self.b, self.a)),
            (there, back) if there.delay_ms == back.delay_ms && there.delay_ms > 0 => {
                Some(format!("+{}", format::duration_ms(there.delay_ms)))
            }
            (there, back) if there.delay_ms > 0 || back.delay_ms > 0 => {
                Some(format!("+{}/{} ms", there.delay_ms, back.delay_ms))
            }
            _ => None,
        }
    }

    /// The link's accessible description.
    pub fn description(&self) -> String {
        let name = format!("Link between broker {} and broker {}", self.a, self.b);
        let direction = |from: BrokerId, to: BrokerId, direction: LinkDirectionState| match (
            direction.cut,
            direction.delay_ms,
        ) {
            (true, _) => Some(format!("cut from {from} to {to}")),
            (false, 0) => None,
            (false, ms) => Some(format!(
                "delayed by {} from {from} to {to}",
                format::duration_ms(ms)
            )),
        };
        let directions = [
            direction(self.a, self.b, self.a_to_b),
            direction(self.b, self.a, self.b_to_a),
        ];
        let mut parts: Vec<String> = directions.into_iter().flatten().collect();
        parts.extend(self.down.clone());
        if parts.is_empty() {
            format!("{name}: healthy")
        } else {
            format!("{name}: {}", parts.join(", "))
        }
    }
}

/// Requests of one kind that wait on a link.
#[derive(Debug, Clone, PartialEq)]
pub struct InFlightRequestGroup {
    pub from: BrokerId,
    pub to: BrokerId,
    pub api: String,
    /// The receiver has the requests; otherwise only the sender reports them.
    pub arrived: bool,
    pub count: usize,
    pub description: String,
}

/// The in-flight requests between two brokers, grouped by kind.
pub fn in_flight_groups(
    snapshot: &ClusterSnapshot,
    a: BrokerId,
    b: BrokerId,
    now: Time,
) -> Vec<InFlightRequestGroup> {
    let mut flows: Vec<InFlightRequestGroup> = Vec::new();
    for request in &snapshot.in_flight {
        let Requester::Broker(from) = request.from else {
            continue;
        };
        if (from, request.to) != (a, b) && (from, request.to) != (b, a) {
            continue;
        }
        let arrived = request.waits_for != WaitReason::Answer;
        let like = |flow: &&mut InFlightRequestGroup| {
            flow.from == from && flow.api == request.api && flow.arrived == arrived
        };
        match flows.iter_mut().find(like) {
            Some(flow) => flow.count += 1,
            None => flows.push(InFlightRequestGroup {
                from,
                to: request.to,
                api: request.api.clone(),
                arrived,
                count: 1,
                description: describe_request(request, from, now),
            }),
        }
    }
    // If both ends report a request, the receiver's report wins.
    let arrived: Vec<(BrokerId, String)> = flows
        .iter()
        .filter(|f| f.arrived)
        .map(|f| (f.from, f.api.clone()))
        .collect();
    flows.retain(|flow| flow.arrived || !arrived.contains(&(flow.from, flow.api.clone())));
    flows
}

fn describe_request(request: &InFlightRequest, from: BrokerId, now: Time) -> String {
    let about: Vec<String> = request
        .partitions
        .iter()
        .map(|(topic, partition)| format!("{topic}-{partition}"))
        .collect();
    let about = if about.is_empty() {
        String::new()
    } else {
        format!(", for {}", about.join(", "))
    };
    format!(
        "{} from broker {from} to broker {}, sent {}, {}{about}",
        request.api,
        request.to,
        format::ago(now, request.since),
        wait_reason_text(request.waits_for)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(a_to_b: LinkDirectionState, b_to_a: LinkDirectionState) -> BrokerPairLink {
        BrokerPairLink {
            a: BrokerId(1),
            b: BrokerId(2),
            a_to_b,
            b_to_a,
            down: None,
        }
    }

    #[test]
    fn a_link_describes_its_faults() {
        let cut = LinkDirectionState {
            cut: true,
            delay_ms: 0,
        };
        let slow = LinkDirectionState {
            cut: false,
            delay_ms: 200,
        };
        let good = LinkDirectionState::default();
        for (there, back, look, label) in [
            (good, good, LinkAppearance::Healthy, None),
            (cut, cut, LinkAppearance::Cut, Some("cut")),
            (cut, good, LinkAppearance::Cut, Some("1→2 cut")),
            (good, cut, LinkAppearance::Cut, Some("2→1 cut")),
            (slow, slow, LinkAppearance::Slow, Some("+200 ms")),
        ] {
            let link = link(there, back);
            assert_eq!((link.appearance(), link.label().as_deref()), (look, label));
        }
        let parts = link(cut, slow).description();
        assert!(
            parts.ends_with("cut from 1 to 2, delayed by 200 ms from 2 to 1"),
            "{parts}"
        );
    }
}
