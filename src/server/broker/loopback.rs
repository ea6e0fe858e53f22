//! Requests of this broker to itself, as the coordinator of a transaction that writes markers to its own partitions.
//!
//! `BrokerNode::send_peer_request` treats this broker like any other peer. Its requests pass through `dispatch`, wait
//! in `parked`, and their responses go back to the caller, all without a socket and within the same input. Each channel
//! has a separate connection, with an id that no client connection ever has.

use std::collections::VecDeque;

use bytes::Bytes;
use klar_base::ids::ConnectionId;

use crate::effect::PeerChannel;

pub const CHANNELS: [PeerChannel; 10] = [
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
pub fn loopback_connection(channel: PeerChannel) -> ConnectionId {
    let index = CHANNELS.iter().position(|one| *one == channel);
    ConnectionId(u64::MAX - index.expect("every channel is listed") as u64)
}

/// The loopback channel of a connection; `None` for every connection that has a socket.
pub fn loopback_channel(connection: ConnectionId) -> Option<PeerChannel> {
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
