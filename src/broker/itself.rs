//! Requests of this broker to itself, as the coordinator of a transaction that ends in its own partitions.
//!
//! `Node::ask` treats this broker like any other peer. Its requests pass through `dispatch`, wait in `parked` and are
//! answered to the caller, all without a socket and within the same verb. Each lane has a separate connection, with a
//! number that no client connection ever has.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::effect::PeerLane;
use klar_base::ids::ConnectionId;

const LANES: [PeerLane; 7] = [
    PeerLane::Quorum,
    PeerLane::Metadata,
    PeerLane::Control,
    PeerLane::Replica,
    PeerLane::Forward,
    PeerLane::Markers,
    PeerLane::Joining,
];

/// What this broker asked itself and has not heard yet, and what it has answered itself.
#[derive(Debug, Default)]
pub(super) struct Itself {
    pub requests: VecDeque<(PeerLane, Bytes)>,
    /// `None` where the connection would have been closed.
    pub answers: VecDeque<(PeerLane, Option<Bytes>)>,
}

/// The connection that stands for a lane to this broker itself.
pub(crate) fn connection_of(lane: PeerLane) -> ConnectionId {
    let place = LANES.iter().position(|one| *one == lane);
    ConnectionId(u64::MAX - place.expect("every lane is listed") as u64)
}

/// The lane whose connection this is; `None` for every connection that has a socket.
pub(super) fn lane_of(connection: ConnectionId) -> Option<PeerLane> {
    let place = usize::try_from(u64::MAX - connection.0).ok()?;
    LANES.get(place).copied()
}

impl Itself {
    /// Takes in a request with its length prefix.
    pub fn ask(&mut self, lane: PeerLane, frame: &[Bytes]) {
        self.requests.push_back((lane, unframed(frame)));
    }

    /// Takes in an answer with its length prefix.
    pub fn answer(&mut self, lane: PeerLane, frame: &[Bytes]) {
        self.answers.push_back((lane, Some(unframed(frame))));
    }

    /// No answer will come to what was asked on this lane.
    pub fn close(&mut self, lane: PeerLane) {
        self.answers.push_back((lane, None));
    }

    /// Drops the request and the response that are queued on a lane.
    pub fn forget(&mut self, lane: PeerLane) {
        self.requests.retain(|(asked, _)| *asked != lane);
        self.answers.retain(|(asked, _)| *asked != lane);
    }
}

fn unframed(frame: &[Bytes]) -> Bytes {
    Bytes::from(frame.concat()).slice(4..)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use klar_base::ids::{BrokerId, Time};
    use klar_inspect::Durability;
    use klar_storage::MemoryDisk;
    use klar_wire::messages::allocate_producer_ids::AllocateProducerIdsRequest;

    use super::*;
    use crate::effect::Effect;
    use crate::peers::Purpose;
    use crate::{Broker, BrokerConfig, Listener};

    const ME: BrokerId = BrokerId(1);

    /// Carries out what the broker wants, but for messages to others: there must be none.
    fn settle(broker: &mut Broker, now: Time) {
        loop {
            let effects = broker.effects();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::Flush { token, .. } => broker.on_flushed(now, token, Ok(())),
                    Effect::Note(_) => {}
                    other => panic!("a broker that asks itself needs no socket: {other:?}"),
                }
            }
        }
    }

    fn registered() -> (Broker, Time) {
        let config = BrokerConfig {
            id: ME,
            voters: vec![ME],
            cluster_id: "a-cluster".to_owned(),
            listeners: vec![Listener::plaintext("127.0.0.1:9092".parse().unwrap())],
            data_dir: PathBuf::from("/d"),
            durability: Durability::Batch,
            settings: Vec::new(),
        };
        let mut now = Time::from_ms(1_770_000_000_000);
        let mut broker = Broker::open(config, Box::new(MemoryDisk::default()), 7, now).unwrap();
        settle(&mut broker, now);
        for _ in 0..100 {
            if broker.node.epoch.is_some() {
                break;
            }
            now = now.plus_ms(100);
            broker.on_tick(now);
            settle(&mut broker, now);
        }
        (broker, now)
    }

    fn ask_for_ids(broker: &mut Broker, now: Time) {
        let epoch = broker.node.epoch.expect("it is registered");
        let request = AllocateProducerIdsRequest {
            broker_id: ME.0,
            broker_epoch: epoch.0,
        };
        let purpose = Purpose::ProducerIds;
        broker
            .node
            .ask(now, ME, 0, purpose, |writer| request.encode(writer, 0));
    }

    #[test]
    fn a_broker_answers_itself_without_a_socket_once_the_answer_may_leave() {
        let (mut broker, now) = registered();
        ask_for_ids(&mut broker, now);
        assert!(!broker.node.peers.is_free(ME, PeerLane::Control));
        // The block of ids is written, and with this durability the answer waits for the sync.
        broker.on_tick(now);
        assert!(broker.parked.holds(connection_of(PeerLane::Control)));
        assert!(broker.control.producer_ids.is_empty());
        settle(&mut broker, now);
        assert!(broker.node.peers.is_free(ME, PeerLane::Control));
        assert!(!broker.control.producer_ids.is_empty());
        broker.check();
    }

    #[test]
    fn a_request_to_itself_that_takes_too_long_is_given_up() {
        let (mut broker, now) = registered();
        ask_for_ids(&mut broker, now);
        broker.on_tick(now);
        let unsynced = broker.effects();
        let waits = |effect: &Effect| matches!(effect, Effect::Flush { .. });
        assert!(unsynced.iter().any(waits), "{unsynced:?}");
        broker.on_tick(now.plus_ms(60_000));
        assert!(!broker.parked.holds(connection_of(PeerLane::Control)));
        assert!(broker.node.peers.is_free(ME, PeerLane::Control));
        broker.check();
    }

    #[test]
    fn only_its_own_connections_stand_for_lanes() {
        for lane in LANES {
            assert_eq!(lane_of(connection_of(lane)), Some(lane));
        }
        assert_eq!(lane_of(ConnectionId(1)), None);
        assert_eq!(lane_of(ConnectionId(u64::MAX - 7)), None);
    }
}
