//! Requests of this broker to itself, as the coordinator of a transaction that writes markers to its own partitions.
//!
//! `BrokerNode::send_peer_request` treats this broker like any other peer. Its requests pass through `dispatch`, wait
//! in `parked`, and their responses go back to the caller, all without a socket and within the same input. Each channel
//! has a separate connection, with an id that no client connection ever has.

use std::collections::VecDeque;

use bytes::Bytes;
use klar_base::ids::ConnectionId;

use crate::effect::PeerChannel;

const CHANNELS: [PeerChannel; 10] = [
    PeerChannel::Quorum,
    PeerChannel::Metadata,
    PeerChannel::Control,
    PeerChannel::Replica,
    PeerChannel::Forward,
    PeerChannel::Markers,
    PeerChannel::TxnVerification,
    PeerChannel::ShareState,
    PeerChannel::EndOffsets,
    PeerChannel::DeadLetters,
];

/// The queued requests of this broker to itself, and their queued responses.
#[derive(Debug, Default)]
pub(super) struct LoopbackQueue {
    pub requests: VecDeque<(PeerChannel, Bytes)>,
    /// `None` where the connection would have been closed.
    pub responses: VecDeque<(PeerChannel, Option<Bytes>)>,
}

/// The connection id that stands for a loopback channel.
pub(crate) fn loopback_connection(channel: PeerChannel) -> ConnectionId {
    let index = CHANNELS.iter().position(|one| *one == channel);
    ConnectionId(u64::MAX - index.expect("every channel is listed") as u64)
}

/// The loopback channel of a connection; `None` for every connection that has a socket.
pub(super) fn loopback_channel(connection: ConnectionId) -> Option<PeerChannel> {
    let index = usize::try_from(u64::MAX - connection.0).ok()?;
    CHANNELS.get(index).copied()
}

impl LoopbackQueue {
    /// Queues a request with its length prefix.
    pub fn push_request(&mut self, channel: PeerChannel, frame: &[Bytes]) {
        self.requests
            .push_back((channel, strip_length_prefix(frame)));
    }

    /// Queues a response with its length prefix.
    pub fn push_response(&mut self, channel: PeerChannel, frame: &[Bytes]) {
        self.responses
            .push_back((channel, Some(strip_length_prefix(frame))));
    }

    /// Signals that the request on this channel will get no response.
    pub fn push_close(&mut self, channel: PeerChannel) {
        self.responses.push_back((channel, None));
    }

    /// Drops the request and the response that are queued on a channel.
    pub fn forget(&mut self, channel: PeerChannel) {
        self.requests
            .retain(|(queued_channel, _)| *queued_channel != channel);
        self.responses
            .retain(|(queued_channel, _)| *queued_channel != channel);
    }
}

fn strip_length_prefix(frame: &[Bytes]) -> Bytes {
    Bytes::from(frame.concat()).slice(4..)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use klar_base::ids::{BrokerId, Time};
    use klar_model::Durability;
    use klar_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;
    use klar_storage::MemoryDisk;

    use super::*;
    use crate::effect::BrokerEffect;
    use crate::peers::PeerRequestPurpose;
    use crate::{Broker, BrokerConfig, BrokerListener};

    const ME: BrokerId = BrokerId(1);

    /// Executes the broker's effects. There must be no requests to other brokers.
    fn execute_effects(broker: &mut Broker, now: Time) {
        loop {
            let effects = broker.take_effects();
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    BrokerEffect::Flush { token, .. } => broker.on_flushed(now, token, Ok(())),
                    BrokerEffect::Event(_) => {}
                    other => panic!("a broker that asks itself needs no socket: {other:?}"),
                }
            }
        }
    }

    fn registered_broker() -> (Broker, Time) {
        let config = BrokerConfig {
            id: ME,
            voters: vec![ME],
            cluster_id: "a-cluster".to_owned(),
            listeners: vec![BrokerListener::plaintext("127.0.0.1:9092".parse().unwrap())],
            data_dir: PathBuf::from("/d"),
            durability: Durability::Batch,
            settings: Vec::new(),
        };
        let mut now = Time::from_ms(1_770_000_000_000);
        let mut broker = Broker::open(config, Box::new(MemoryDisk::default()), 7, now).unwrap();
        execute_effects(&mut broker, now);
        for _ in 0..100 {
            if broker.node.epoch.is_some() {
                break;
            }
            now = now.plus_ms(100);
            broker.on_tick(now);
            execute_effects(&mut broker, now);
        }
        (broker, now)
    }

    fn request_ids(broker: &mut Broker, now: Time) {
        let epoch = broker.node.epoch.expect("it is registered");
        let request = AllocateProducerIdsRequest {
            broker_id: ME.0,
            broker_epoch: epoch.0,
        };
        let purpose = PeerRequestPurpose::ProducerIds;
        broker
            .node
            .send_peer_request(now, ME, 0, purpose, |writer| request.encode(writer, 0));
    }

    #[test]
    fn a_loopback_request_gets_its_response_once_it_is_durable() {
        let (mut broker, now) = registered_broker();
        request_ids(&mut broker, now);
        assert!(!broker.node.peers.is_channel_free(ME, PeerChannel::Control));
        // The block of ids is written, and with this durability the response waits for the sync.
        broker.on_tick(now);
        assert!(
            broker
                .parked
                .is_parked(loopback_connection(PeerChannel::Control))
        );
        assert!(broker.control.producer_ids.is_empty());
        execute_effects(&mut broker, now);
        assert!(broker.node.peers.is_channel_free(ME, PeerChannel::Control));
        assert!(!broker.control.producer_ids.is_empty());
        broker.check_invariants();
    }

    #[test]
    fn a_loopback_request_times_out() {
        let (mut broker, now) = registered_broker();
        request_ids(&mut broker, now);
        broker.on_tick(now);
        let unsynced = broker.take_effects();
        let waits = |effect: &BrokerEffect| matches!(effect, BrokerEffect::Flush { .. });
        assert!(unsynced.iter().any(waits), "{unsynced:?}");
        broker.on_tick(now.plus_ms(60_000));
        assert!(
            !broker
                .parked
                .is_parked(loopback_connection(PeerChannel::Control))
        );
        assert!(broker.node.peers.is_channel_free(ME, PeerChannel::Control));
        broker.check_invariants();
    }

    #[test]
    fn only_loopback_connections_map_to_channels() {
        for channel in CHANNELS {
            assert_eq!(
                loopback_channel(loopback_connection(channel)),
                Some(channel)
            );
        }
        assert_eq!(loopback_channel(ConnectionId(1)), None);
        assert_eq!(loopback_channel(ConnectionId(u64::MAX - 10)), None);
    }
}
