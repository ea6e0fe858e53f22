//! Membership in a share group: ShareGroupHeartbeat joins, returns the assignment and leaves (KIP-932).
//!
//! An assignment takes effect at once and is not acknowledged, because several members may share a partition.

use std::collections::BTreeSet;

use klar_base::ids::{PartitionIndex, Time, TopicId};
use klar_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use klar_protocol::{ApiKey, ErrorCode};

use super::config::ShareConsumerConfig;
use crate::ClientError;
use crate::connections::{ClientRequestId, ClientResponse, ConnectionPool, LinkChannel};
use crate::find_coordinator::{CoordinatorDiscovery, backoff_ms};
use crate::group::{MAX_INTERVAL_MS, MAX_OWNED, MIN_INTERVAL_MS};

/// The epoch of a member that joins.
const JOINING: i32 = 0;
/// The epoch of a member that leaves.
const LEAVING: i32 = -1;

/// A partition, as the requests of share groups name it.
pub(super) type TopicIdPartition = (TopicId, PartitionIndex);

#[derive(Default)]
pub(super) struct ShareGroupMembership {
    pub coordinator: CoordinatorDiscovery,
    pub epoch: i32,
    pub assignment: BTreeSet<TopicIdPartition>,
    /// Whether the coordinator may count this consumer as a member.
    pub may_be_member: bool,
    /// Whether the last heartbeat was accepted, so that the next need not repeat the subscription.
    is_synchronized: bool,
    is_leaving: bool,
    in_flight: Option<(ClientRequestId, MembershipRequest)>,
    next_heartbeat: Option<Time>,
    failures: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MembershipRequest {
    FindCoordinator,
    Heartbeat,
    Leave,
}

impl ShareGroupMembership {
    /// Makes the next heartbeat the one that leaves the group.
    pub fn leave(&mut self) {
        if !std::mem::replace(&mut self.is_leaving, true) {
            self.next_heartbeat = None;
        }
    }

    pub fn awaits(&self, request_id: ClientRequestId) -> bool {
        self.in_flight.is_some_and(|(id, _)| id == request_id)
    }

    pub fn wakeups(&self) -> [Option<Time>; 2] {
        [self.coordinator.not_before, self.next_heartbeat]
    }

    /// Sends the request that is due, if any, with this id. An error is permanent.
    pub fn step(
        &mut self,
        now: Time,
        links: &mut ConnectionPool,
        config: &ShareConsumerConfig,
        request_id: ClientRequestId,
    ) -> Result<(), ClientError> {
        if self.in_flight.is_some() || (self.is_leaving && !self.may_be_member) {
            return Ok(());
        }
        let Some((_, address)) = self.coordinator.known.clone() else {
            let group = &config.group_id;
            if self.coordinator.look_up(now, links, group, request_id)? {
                self.in_flight = Some((request_id, MembershipRequest::FindCoordinator));
            }
            return Ok(());
        };
        if self.next_heartbeat.is_some_and(|at| at > now) {
            return Ok(());
        }
        let Some(link) = links.link_at(now, &address, LinkChannel::Group) else {
            if links.is_unreachable(now, &address, LinkChannel::Group) {
                self.coordinator.forget(now);
            }
            return Ok(());
        };
        let key = ApiKey::ShareGroupHeartbeat;
        let version = links.version(link, key, i16::MAX);
        let version = version.ok_or_else(ClientError::no_share_groups)?;
        let (member_epoch, sent) = if self.is_leaving {
            (LEAVING, MembershipRequest::Leave)
        } else {
            (self.epoch, MembershipRequest::Heartbeat)
        };
        let subscribes = !self.is_synchronized && !self.is_leaving;
        let request = ShareGroupHeartbeatRequest {
            group_id: config.group_id.clone(),
            member_id: config.member_id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: subscribes.then(|| config.topics.clone()),
        };
        links
            .send(now, link, (key, version), Some(request_id), |w, v| {
                request.encode(w, v)
            })
            .map_err(|error| ClientError::Malformed(error.to_string()))?;
        self.in_flight = Some((request_id, sent));
        self.may_be_member = true;
        Ok(())
    }

    /// Handles the response that it [`awaits`](Self::awaits). An error is permanent.
    pub fn on_response(
        &mut self,
        now: Time,
        group: &str,
        mut raw: ClientResponse,
    ) -> Result<(), ClientError> {
        let sent = self.in_flight.take().map(|(_, sent)| sent);
        if sent == Some(MembershipRequest::FindCoordinator) {
            return self.coordinator.on_response(now, group, raw).map(drop);
        }
        let Ok(response) = ShareGroupHeartbeatResponse::decode(&mut raw.reader, raw.version) else {
            self.retry(now);
            return Ok(());
        };
        self.coordinator.failures = 0;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.coordinator.forget(now);
            }
            Some(error) if error.retriable() => {}
            _ if sent == Some(MembershipRequest::Leave) => self.may_be_member = false,
            Some(ErrorCode::None) if response.member_epoch > JOINING => {
                return self.on_accepted(now, response);
            }
            Some(ErrorCode::None) => {}
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => self.rejoin(),
            // When joining, the same error means that the id belongs to another kind of group.
            Some(ErrorCode::GroupIdNotFound) if self.epoch > JOINING => self.rejoin(),
            Some(ErrorCode::UnsupportedVersion) => return Err(ClientError::no_share_groups()),
            _ => {
                return Err(ClientError::broker(
                    response.error_code,
                    response.error_message,
                ));
            }
        }
        self.retry(now);
        Ok(())
    }

    /// Handles the loss of the request that it [`awaits`](Self::awaits).
    pub fn on_lost(&mut self, now: Time) {
        if let Some((_, MembershipRequest::FindCoordinator)) = self.in_flight.take() {
            self.coordinator.retry_discovery(now);
        } else {
            self.coordinator.forget(now);
            self.retry(now);
        }
    }

    fn on_accepted(
        &mut self,
        now: Time,
        response: ShareGroupHeartbeatResponse,
    ) -> Result<(), ClientError> {
        self.epoch = response.member_epoch;
        self.is_synchronized = true;
        self.failures = 0;
        let interval_ms = response.heartbeat_interval_ms;
        let next = now.plus_ms(interval_ms.clamp(MIN_INTERVAL_MS, MAX_INTERVAL_MS).into());
        self.next_heartbeat = (!self.is_leaving).then_some(next);
        if let Some(assignment) = response.assignment {
            self.assignment = assigned_partitions(&assignment)?;
        }
        Ok(())
    }

    /// Joins again. The records that the consumer holds stay locked to it, because leaders know nothing of members.
    fn rejoin(&mut self) {
        self.epoch = JOINING;
        self.assignment.clear();
    }

    /// Schedules a full heartbeat, to which the coordinator responds with the assignment that may have been lost.
    fn retry(&mut self, now: Time) {
        self.is_synchronized = false;
        self.next_heartbeat = Some(now.plus_ms(backoff_ms(self.failures)));
        self.failures = self.failures.saturating_add(1);
    }
}

fn assigned_partitions(assignment: &Assignment) -> Result<BTreeSet<TopicIdPartition>, ClientError> {
    let topics = assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| (topic.topic_id, PartitionIndex(*index)))
    });
    if partitions.clone().count() > MAX_OWNED {
        let why = format!("an assignment of more than {MAX_OWNED} partitions");
        return Err(ClientError::Malformed(why));
    }
    Ok(partitions.collect())
}
