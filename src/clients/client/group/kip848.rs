//! The KIP-848 protocol: a single heartbeat joins the group, reports the member's partitions, and returns its
//! assignment.
//!
//! The member applies an assignment in steps: it revokes the removed partitions, takes the new ones, and reports that
//! in a heartbeat at once.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{PartitionIndex, Time, TopicId};
use klar_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use klar_protocol::{ApiKey, ErrorCode, WireWriter};

use super::coordinator::{CoordinatorRequestOptions, GroupRequest};
use super::events::GroupEvent;
use super::owned::OwnedPartitions;
use super::subscription::by_topic;
use super::{
    GroupConsumer, GroupConsumerConfig, GroupProtocol, GroupSubscription, MAX_OWNED, MemberState,
    MembershipState,
};
use crate::ClientError;
use crate::connections::{ClientResponse, LinkChannel};
use crate::consumer::PartitionKey;
use crate::find_coordinator::backoff_ms;

/// The epoch of a member that joins.
const JOINING: i32 = 0;
/// The epoch of a member that leaves.
const LEAVING: i32 = -1;
/// The epoch of a static member that leaves and may come back.
const LEAVING_STATIC: i32 = -2;
/// The rebalance timeout value that means "unchanged".
const UNCHANGED_MS: i32 = -1;
/// The shortest heartbeat interval accepted from a coordinator, in milliseconds.
pub const MIN_INTERVAL_MS: i32 = 50;
/// The longest heartbeat interval accepted from a coordinator, in milliseconds.
pub const MAX_INTERVAL_MS: i32 = 60_000;
/// The minimum time before a heartbeat that reports a change, in milliseconds. It keeps a coordinator that always
/// changes the assignment from causing a busy loop.
const MIN_REPORT_GAP_MS: i64 = 10;

/// Partition numbers by topic id.
type ByTopicId = BTreeMap<TopicId, BTreeSet<i32>>;

/// The state that only the KIP-848 protocol needs.
#[derive(Default)]
pub(super) struct Kip848State {
    in_flight: bool,
    /// The partitions last reported to the coordinator; `None` if the next heartbeat must carry the full state.
    pub reported: Option<ByTopicId>,
    /// The target assignment, until it is reached.
    target: Option<ByTopicId>,
    interval_ms: i32,
    /// Whether an assignment has arrived that the member has not acknowledged yet.
    unacknowledged: bool,
    /// The earliest time for a heartbeat that reports a change.
    next_report: Time,
}

impl GroupConsumerConfig {
    /// The id a member begins with.
    pub(super) fn first_member_id(&self) -> String {
        match &self.protocol {
            GroupProtocol::Classic { .. } => String::new(),
            GroupProtocol::Consumer { member_id, .. } => member_id.clone(),
        }
    }
}

impl MembershipState {
    /// The heartbeat with which the member leaves.
    pub(super) fn leave_request(
        &self,
        config: &GroupConsumerConfig,
    ) -> ConsumerGroupHeartbeatRequest {
        let is_static = config.instance_id.is_some();
        ConsumerGroupHeartbeatRequest {
            group_id: config.group_id.clone(),
            member_id: self.id.clone(),
            member_epoch: if is_static { LEAVING_STATIC } else { LEAVING },
            instance_id: config.instance_id.clone(),
            rebalance_timeout_ms: UNCHANGED_MS,
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }
}

impl Kip848State {
    /// Whether the member has reached its target and not yet acknowledged it. This applies even if its partitions did
    /// not change, because the coordinator may be waiting for the revocation of a partition that the member never took.
    fn needs_acknowledgement(&self) -> bool {
        self.unacknowledged && self.target.is_none()
    }

    /// Builds a heartbeat. Unchanged fields are sent only when joining, or when the coordinator may have missed them.
    fn heartbeat_request(
        &self,
        config: &GroupConsumerConfig,
        member: &MembershipState,
        joining: bool,
        current: &ByTopicId,
    ) -> ConsumerGroupHeartbeatRequest {
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: config.group_id.clone(),
            member_id: member.id.clone(),
            member_epoch: if joining { JOINING } else { member.generation },
            instance_id: config.instance_id.clone(),
            rebalance_timeout_ms: UNCHANGED_MS,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let all = joining || self.reported.is_none();
        if all {
            request.rebalance_timeout_ms = config.max_poll_interval_ms;
            match &config.subscription {
                GroupSubscription::Topics(topics) => {
                    request.subscribed_topic_names = Some(topics.clone());
                }
                GroupSubscription::Pattern(pattern) => {
                    request.subscribed_topic_names = Some(Vec::new());
                    request.subscribed_topic_regex = Some(pattern.clone());
                }
            }
            if let GroupProtocol::Consumer { assignor, .. } = &config.protocol {
                request.server_assignor = assignor.clone();
            }
        }
        if all || self.reported.as_ref() != Some(current) || self.needs_acknowledgement() {
            let one = |(id, partitions): (&TopicId, &BTreeSet<i32>)| TopicPartitions {
                topic_id: *id,
                partitions: partitions.iter().copied().collect(),
            };
            request.topic_partitions = Some(current.iter().map(one).collect());
        }
        request
    }
}

impl OwnedPartitions {
    /// The owned partitions by topic id.
    fn owned_by_topic_id(&self) -> ByTopicId {
        let topics = by_topic(self.owned.keys()).into_iter();
        let by_id = |(topic, partitions): (String, Vec<i32>)| {
            let id = self.fetcher.cluster().topic_id(&topic);
            (id, partitions.into_iter().collect())
        };
        topics.map(by_id).collect()
    }
}

impl GroupConsumer {
    pub(super) fn step_kip848(&mut self, now: Time) {
        let member = matches!(
            self.member.state,
            MemberState::Unjoined | MemberState::Joining | MemberState::Stable
        );
        if self.leaving.is_some() || !member {
            return;
        }
        if self.member.state == MemberState::Stable {
            self.reconcile(now);
        }
        let backing_off = self.member.not_before.is_some_and(|at| at > now);
        let joins = self.member.state == MemberState::Unjoined;
        let reported = self.kip848.reported.as_ref();
        let has_change =
            reported.is_none_or(|reported| *reported != self.partitions.owned_by_topic_id());
        let may_report = self.kip848.next_report <= now;
        let due = joins || (has_change && may_report) || self.member.next_heartbeat <= now;
        if due
            && !backing_off
            && !self.kip848.in_flight
            && self.member.state != MemberState::Joining
        {
            self.send_kip848_heartbeat(now);
        }
    }

    /// When the next heartbeat is due.
    pub(super) fn kip848_wakeup(&self) -> Option<Time> {
        let is_kip848 = matches!(self.config.protocol, GroupProtocol::Consumer { .. });
        let stable = self.member.state == MemberState::Stable;
        let next = if self.kip848.next_report > self.last_step {
            self.member.next_heartbeat.min(self.kip848.next_report)
        } else {
            self.member.next_heartbeat
        };
        (is_kip848 && stable).then_some(next)
    }

    fn send_kip848_heartbeat(&mut self, now: Time) {
        let joining = self.member.state == MemberState::Unjoined;
        if joining && self.coordinator.known.is_none() {
            return;
        }
        let current = self.partitions.owned_by_topic_id();
        let request = self
            .kip848
            .heartbeat_request(&self.config, &self.member, joining, &current);
        let options =
            CoordinatorRequestOptions::new(ApiKey::ConsumerGroupHeartbeat, LinkChannel::Group);
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        if !self.send_to_coordinator(now, options, GroupRequest::ConsumerGroupHeartbeat, write) {
            return;
        }
        self.kip848.in_flight = true;
        self.kip848.next_report = now.plus_ms(MIN_REPORT_GAP_MS);
        self.kip848.reported = Some(current);
        if self.kip848.target.is_none() {
            self.kip848.unacknowledged = false;
        }
        let interval_ms = self.kip848.interval_ms.max(MIN_INTERVAL_MS);
        self.member.next_heartbeat = now.plus_ms(interval_ms.into());
        if joining {
            self.member.state = MemberState::Joining;
            let why = "joining the group".to_owned();
            self.events.add(GroupEvent::RebalanceBegan { why });
        }
    }

    pub(super) fn on_kip848_heartbeat(&mut self, now: Time, mut raw: ClientResponse) {
        self.kip848.in_flight = false;
        let decoded = ConsumerGroupHeartbeatResponse::decode(&mut raw.reader, raw.version);
        let Ok(response) = decoded else {
            self.retry_heartbeat(now);
            return;
        };
        let error = ErrorCode::from_code(response.error_code);
        match error {
            Some(ErrorCode::None) => self.on_epoch(now, response),
            Some(error @ (ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId)) => {
                self.on_fenced(now, error);
            }
            _ if self.handle_coordinator_error(now, error) => self.retry_heartbeat(now),
            _ => self.fail(ClientError::broker(
                response.error_code,
                response.error_message,
            )),
        }
    }

    /// Schedules a full heartbeat after a backoff, because the last one may have been lost.
    pub(super) fn retry_heartbeat(&mut self, now: Time) {
        self.kip848.in_flight = false;
        self.kip848.reported = None;
        if self.member.state == MemberState::Joining {
            self.member.state = MemberState::Unjoined;
        }
        self.member.not_before = Some(now.plus_ms(backoff_ms(self.member.failures)));
        self.member.failures = self.member.failures.saturating_add(1);
    }

    /// Handles being fenced: all partitions are lost, and the member joins from scratch.
    fn on_fenced(&mut self, now: Time, error: ErrorCode) {
        self.partitions.lose_all(&mut self.events);
        self.reset_membership();
        let why = error.name().to_owned();
        self.events.add(GroupEvent::RebalanceBegan { why });
        self.retry_heartbeat(now);
    }

    fn on_epoch(&mut self, now: Time, response: ConsumerGroupHeartbeatResponse) {
        // A successful response never carries the joining epoch.
        if response.member_epoch <= JOINING {
            self.retry_heartbeat(now);
            return;
        }
        self.member.failures = 0;
        self.member.not_before = None;
        self.member.last_heartbeat_ack = now;
        let interval_ms = response.heartbeat_interval_ms;
        self.kip848.interval_ms = interval_ms.clamp(MIN_INTERVAL_MS, MAX_INTERVAL_MS);
        let next = now.plus_ms(self.kip848.interval_ms.into());
        self.member.next_heartbeat = next;
        // Before version 1, the broker generated the member id.
        if let Some(id) = response.member_id.filter(|id| !id.is_empty()) {
            self.member.id = id;
        }
        let joined = self.member.state == MemberState::Joining;
        if joined || response.member_epoch != self.member.generation {
            self.member.state = MemberState::Stable;
            self.member.generation = response.member_epoch;
            self.events.add(GroupEvent::Joined {
                generation: response.member_epoch,
                member_id: self.member.id.clone(),
                leader: false,
                assignor: None,
            });
        }
        if let Some(assignment) = response.assignment {
            self.set_target(assignment);
        }
    }

    fn set_target(&mut self, assignment: Assignment) {
        let mut target = ByTopicId::new();
        for topic in assignment.topic_partitions {
            let partitions = target.entry(topic.topic_id).or_default();
            partitions.extend(topic.partitions);
        }
        if target.values().map(BTreeSet::len).sum::<usize>() > MAX_OWNED {
            let why = format!("an assignment of more than {MAX_OWNED} partitions");
            self.fail(ClientError::Malformed(why));
            return;
        }
        target.retain(|_, partitions| !partitions.is_empty());
        if target != self.partitions.owned_by_topic_id() {
            let why = "the coordinator sent a new assignment".to_owned();
            self.events.add(GroupEvent::RebalanceBegan { why });
            // A revocation in progress belongs to the previous target.
            self.partitions.cancel_revocation();
        }
        self.links_mut().forget_topic_ids();
        self.kip848.target = Some(target);
        self.kip848.unacknowledged = true;
    }

    /// Revokes the removed partitions, and then takes the added ones.
    fn reconcile(&mut self, now: Time) {
        let Some(target) = self.kip848.target.take() else {
            return;
        };
        let mut wanted: BTreeSet<PartitionKey> = BTreeSet::new();
        let mut unknown = false;
        for (id, partitions) in &target {
            let Some(name) = self.cluster().topic_name(*id).map(str::to_owned) else {
                unknown = true;
                self.links_mut().want_topic_id(now, *id);
                continue;
            };
            let to_key = |index: &i32| (name.clone(), PartitionIndex(*index));
            wanted.extend(partitions.iter().map(to_key));
        }
        let owned: BTreeSet<PartitionKey> = self.partitions.owned.keys().cloned().collect();
        self.partitions
            .begin_revocation(now, owned.difference(&wanted).cloned().collect());
        if !self.try_finish_revocation(now) {
            self.kip848.target = Some(target);
            return;
        }
        let new: Vec<PartitionKey> = wanted.difference(&owned).cloned().collect();
        if !new.is_empty() {
            self.add_partitions(now, new);
        }
        // Partitions whose topic name is unknown are taken once it is resolved.
        self.kip848.target = unknown.then_some(target);
    }
}
