//! Tracks the requests in flight to each peer, and retry backoffs.
//!
//! There is at most one request per peer and channel. Each response is matched to its request, because a Vote response
//! does not say what was requested.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};

use super::action::QuorumChannel;
use super::snapshots::SnapshotFetchProgress;

/// The first retry backoff; it doubles with every further failure.
const RETRY_BACKOFF_MS: i64 = 20;
/// Doublings after which the wait is bounded by the configuration in any case.
const MAX_DOUBLINGS: u32 = 8;

/// A request in flight to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SentQuorumRequest {
    Vote {
        round: u64,
    },
    Begin,
    End {
        epoch: LeaderEpoch,
    },
    Fetch {
        epoch: LeaderEpoch,
        offset: Offset,
    },
    Snapshot {
        epoch: LeaderEpoch,
        download: SnapshotFetchProgress,
    },
}

#[derive(Debug, Clone, Default)]
struct ChannelState {
    in_flight: Option<(SentQuorumRequest, Time)>,
    failures: u32,
    retry_at: Option<Time>,
}

/// The channels to all peers.
#[derive(Debug, Clone, Default)]
pub(super) struct PeerChannels {
    channels: BTreeMap<(BrokerId, QuorumChannel), ChannelState>,
}

impl PeerChannels {
    /// Records a request that times out at `deadline`.
    pub fn on_sent(
        &mut self,
        to: BrokerId,
        channel: QuorumChannel,
        request: SentQuorumRequest,
        deadline: Time,
    ) {
        let channel = self.channels.entry((to, channel)).or_default();
        assert!(
            channel.in_flight.is_none(),
            "one request in flight per peer and channel"
        );
        channel.in_flight = Some((request, deadline));
    }

    /// Takes the request that a response belongs to; `None` if none is in flight.
    pub fn on_response(
        &mut self,
        from: BrokerId,
        channel: QuorumChannel,
    ) -> Option<SentQuorumRequest> {
        let channel = self.channels.get_mut(&(from, channel))?;
        let (request, _) = channel.in_flight.take()?;
        channel.failures = 0;
        channel.retry_at = None;
        Some(request)
    }

    /// Records a failure and backs off exponentially. Returns the number of consecutive failures.
    pub fn on_failure(
        &mut self,
        now: Time,
        peer: BrokerId,
        channel: QuorumChannel,
        max_ms: i64,
    ) -> u32 {
        let channel = self.channels.entry((peer, channel)).or_default();
        channel.in_flight = None;
        let doublings = channel.failures.min(MAX_DOUBLINGS);
        let wait_ms = (RETRY_BACKOFF_MS << doublings).min(max_ms);
        channel.failures = channel.failures.saturating_add(1);
        channel.retry_at = Some(now.plus_ms(wait_ms));
        channel.failures
    }

    /// Delays the next request after an unusable response.
    pub fn back_off(&mut self, now: Time, peer: BrokerId, channel: QuorumChannel, wait_ms: i64) {
        let channel = self.channels.entry((peer, channel)).or_default();
        channel.retry_at = Some(now.plus_ms(wait_ms));
    }

    /// Lets the next try come at once.
    pub fn retry_now(&mut self, peer: BrokerId, channel: QuorumChannel) {
        if let Some(channel) = self.channels.get_mut(&(peer, channel)) {
            channel.retry_at = None;
        }
    }

    /// When the channel can send a request that is due at `due`; `None` while one is in flight.
    pub fn free_at(&self, peer: BrokerId, channel: QuorumChannel, due: Time) -> Option<Time> {
        let Some(channel) = self.channels.get(&(peer, channel)) else {
            return Some(due);
        };
        match channel.in_flight {
            Some(_) => None,
            None => Some(channel.retry_at.map_or(due, |retry| retry.max(due))),
        }
    }

    /// Whether the last request failed, so that the next one needs a new connection.
    pub fn has_failed(&self, peer: BrokerId, channel: QuorumChannel) -> bool {
        let channel = self.channels.get(&(peer, channel));
        channel.is_some_and(|channel| channel.failures > 0)
    }

    /// Whether a request is in flight.
    pub fn is_busy(&self, peer: BrokerId, channel: QuorumChannel) -> bool {
        self.free_at(peer, channel, Time(0)).is_none()
    }

    /// Gives every request in flight so much more time.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        let channels = self.channels.values_mut();
        for (_, deadline) in channels.filter_map(|channel| channel.in_flight.as_mut()) {
            *deadline = deadline.plus_us(by_us);
        }
    }

    /// The channels whose requests have timed out.
    pub fn timed_out(&self, now: Time) -> Vec<(BrokerId, QuorumChannel)> {
        let overdue = |channel: &ChannelState| {
            channel
                .in_flight
                .is_some_and(|(_, deadline)| deadline <= now)
        };
        let channels = self.channels.iter();
        channels
            .filter(|(_, channel)| overdue(channel))
            .map(|(key, _)| *key)
            .collect()
    }

    /// Forgets the fetches in flight to all peers except `leader`, and returns those peers.
    pub fn drop_fetches_except(&mut self, leader: Option<BrokerId>) -> Vec<BrokerId> {
        let mut dropped = Vec::new();
        for ((peer, channel), state) in &mut self.channels {
            let other = *channel == QuorumChannel::Fetch && Some(*peer) != leader;
            if other && state.in_flight.take().is_some() {
                dropped.push(*peer);
            }
        }
        dropped
    }

    /// When the next request times out.
    pub fn next_deadline(&self) -> Option<Time> {
        let in_flight = self
            .channels
            .values()
            .filter_map(|channel| channel.in_flight);
        in_flight.map(|(_, deadline)| deadline).min()
    }
}
