//! The actions that a quorum member asks its owner to execute.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset};
use klar_protocol::messages::begin_quorum_epoch::BeginQuorumEpochRequest;
use klar_protocol::messages::end_quorum_epoch::EndQuorumEpochRequest;
use klar_protocol::messages::fetch::FetchRequest;
use klar_protocol::messages::fetch_snapshot::FetchSnapshotRequest;
use klar_protocol::messages::vote::VoteRequest;

use super::ElectionState;

/// An action for the owner. Actions must be executed in the order they are drained.
#[derive(Debug, Clone, PartialEq)]
pub enum QuorumAction {
    /// Write and sync this state before executing any later action, and before sending the response of the call that
    /// queued it. If that fails the broker must stop, or send no request and no vote until it succeeds, because it could
    /// vote twice.
    Persist(ElectionState),
    /// Send a request to another broker. At most one is in flight per broker and channel. The owner must pass on only
    /// the response with the latest correlation id, because mistaking a pre-vote's response for a vote's would break
    /// K1.
    Send {
        to: BrokerId,
        request: QuorumRequest,
    },
    /// Close this channel's connection, because its request timed out or is obsolete. Do not pass on its response, and
    /// do not call `on_peer_lost`.
    Disconnect {
        to: BrokerId,
        channel: QuorumChannel,
    },
    /// The leader or the epoch changed. Delayed follower fetches must be evaluated again.
    LeaderChanged { leader: Option<BrokerId> },
    /// This broker leads `epoch`. Before the next call, the owner appends the epoch's first batch (a LeaderChange
    /// control record that lists the granting voters); nothing older commits without it.
    BecameLeader {
        epoch: LeaderEpoch,
        granting_voters: BTreeSet<BrokerId>,
    },
    /// Everything below is committed: apply it and complete the requests that wait for it. It only grows.
    HighWatermark(Offset),
}

/// A request to a peer, ready to be encoded.
#[derive(Debug, Clone, PartialEq)]
pub enum QuorumRequest {
    Vote(VoteRequest),
    BeginEpoch(BeginQuorumEpochRequest),
    EndEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    Snapshot(FetchSnapshotRequest),
}

impl QuorumRequest {
    /// The version it is written in.
    pub fn version(&self) -> i16 {
        match self {
            // The first with pre-votes.
            QuorumRequest::Vote(_) => 2,
            QuorumRequest::BeginEpoch(_)
            | QuorumRequest::EndEpoch(_)
            | QuorumRequest::Snapshot(_) => 1,
            // By topic id, and with the follower's high watermark.
            QuorumRequest::Fetch(_) => 18,
        }
    }

    /// The connection it travels on.
    pub fn channel(&self) -> QuorumChannel {
        match self {
            QuorumRequest::Fetch(_) | QuorumRequest::Snapshot(_) => QuorumChannel::Fetch,
            _ => QuorumChannel::Election,
        }
    }
}

/// One of the two connections to a peer. They are separate because the leader may delay a fetch for a long time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuorumChannel {
    /// Vote, BeginQuorumEpoch, EndQuorumEpoch.
    Election,
    /// Fetch and FetchSnapshot of the metadata log.
    Fetch,
}
