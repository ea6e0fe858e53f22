//! The classic protocol: JoinGroup, SyncGroup, Heartbeat. It handles errors as Kafka's own consumer does.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klar_base::ids::Time;
use klar_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use klar_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use klar_protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use klar_protocol::{ApiKey, ErrorCode, WireWriter};

use super::assignors::{MemberSubscription, PartitionAssignor};
use super::coordinator::{CoordinatorRequestOptions, GroupRequest};
use super::events::GroupEvent;
use super::kip848::Kip848State;
use super::subscription::{
    MemberOwnership, decode_assignment, decode_subscriber, encode_assignment, encode_subscription,
};
use super::{GroupConsumer, GroupProtocol, MemberState, NO_GENERATION};
use crate::connections::{ClientResponse, LinkChannel};
use crate::consumer::PartitionKey;
use crate::find_coordinator::backoff_ms;
use crate::{ClientError, ClusterView};

/// The protocol type of groups of consumers.
const PROTOCOL_TYPE: &str = "consumer";
/// The margin added to the rebalance timeout of a JoinGroup, as in Kafka's consumer, in milliseconds.
const JOIN_LAPSE_MS: i64 = 5_000;
/// How long the leader waits for the metadata of an unknown topic, in milliseconds.
const METADATA_TIMEOUT_MS: i64 = 3_000;
/// The most members that the leader assigns partitions to.
const MAX_MEMBERS: usize = 10_000;
/// The most topics that the leader assigns.
const MAX_GROUP_TOPICS: usize = 10_000;

/// The state that only the classic protocol needs.
#[derive(Default)]
pub(super) struct ClassicProtocolState {
    rejoin_reason: Option<String>,
    pub chosen: Option<PartitionAssignor>,
    /// Set on the leader: the topics and their partition counts at the time of the assignment.
    pub assigned_topics: Option<BTreeMap<String, i32>>,
    pending_assignment: Option<PendingAssignment>,
    to_sync: Option<Vec<SyncGroupRequestAssignment>>,
    pub heartbeat_in_flight: bool,
}

/// An assignment that the leader computes once it has the metadata.
struct PendingAssignment {
    members: Vec<MemberSubscription>,
    /// KIP-814: a returning static leader must leave the assignment as it is. It still looks up the topics, to notice
    /// later if they grow.
    skip_assignment: bool,
    until: Time,
}

impl GroupProtocol {
    fn assignors(&self) -> &[PartitionAssignor] {
        match self {
            GroupProtocol::Classic { assignors } => assignors,
            GroupProtocol::Consumer { .. } => &[],
        }
    }

    /// Whether the member keeps reading during a rebalance (KIP-429).
    fn is_cooperative(&self) -> bool {
        self.assignors().iter().all(|a| a.is_cooperative())
    }
}

impl GroupConsumer {
    pub(super) fn step_classic(&mut self, now: Time) {
        if self.leaving.is_some() {
            return;
        }
        if self.member.state == MemberState::Stable {
            self.watch_topics(now);
            self.check_session_timeout(now);
            self.send_heartbeat(now);
            if self.try_finish_revocation(now) && self.classic.rejoin_reason.is_some() {
                self.member.state = MemberState::Unjoined;
            }
        }
        match self.member.state {
            MemberState::Unjoined => self.join(now),
            MemberState::Assigning => self.assign(now),
            _ => {}
        }
        if self.classic.to_sync.is_some() {
            self.sync(now);
        }
    }

    /// When [`step_classic`](Self::step_classic) has something to do.
    pub(super) fn classic_wakeups(&self) -> [Option<Time>; 3] {
        let classic = !self.config.protocol.assignors().is_empty();
        let stable = classic && self.member.state == MemberState::Stable;
        [
            stable.then_some(self.member.next_heartbeat),
            stable.then(|| self.member.session_end(&self.config)),
            self.classic
                .pending_assignment
                .as_ref()
                .map(|pending| pending.until),
        ]
    }

    /// Requests a rejoin. In the eager protocol, this starts revoking all partitions.
    pub(super) fn rejoin(&mut self, now: Time, why: &str) {
        if self.classic.rejoin_reason.is_some() {
            return;
        }
        let why = why.to_owned();
        self.classic.rejoin_reason = Some(why.clone());
        self.events.add(GroupEvent::RebalanceBegan { why });
        if !self.config.protocol.is_cooperative() {
            let all: BTreeSet<PartitionKey> = self.partitions.owned.keys().cloned().collect();
            self.partitions.begin_revocation(now, all);
        }
    }

    fn join(&mut self, now: Time) {
        let backing_off = self.member.not_before.is_some_and(|at| at > now);
        let ready = self.coordinator.known.is_some() && self.subscribed.is_known();
        if backing_off || !ready || !self.try_finish_revocation(now) {
            return;
        }
        if self.classic.rejoin_reason.is_none() {
            // A first join needs no explanation, so the coordinator gets an empty reason.
            self.classic.rejoin_reason = Some(String::new());
            let why = "joining the group".to_owned();
            self.events.add(GroupEvent::RebalanceBegan { why });
        }
        let request = match self.join_request() {
            Ok(request) => request,
            Err(error) => {
                self.fail(ClientError::Malformed(error.to_string()));
                return;
            }
        };
        let options = self.rebalance_request(ApiKey::JoinGroup);
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        if self.send_to_coordinator(now, options, GroupRequest::Join, write) {
            self.member.state = MemberState::Joining;
        }
    }

    fn rebalance_request(&mut self, key: ApiKey) -> CoordinatorRequestOptions {
        let usual_ms = self.links_mut().request_timeout_ms();
        let all_ms = i64::from(self.config.max_poll_interval_ms) + JOIN_LAPSE_MS;
        CoordinatorRequestOptions {
            extra_timeout_ms: all_ms - usual_ms,
            ..CoordinatorRequestOptions::new(key, LinkChannel::Group)
        }
    }

    fn join_request(&self) -> Result<JoinGroupRequest, klar_protocol::EncodeError> {
        let last_assignment = self.member.last_assignment.as_ref();
        let ownership = MemberOwnership {
            owned: self.partitions.owned.keys().cloned().collect(),
            generation: self.member.generation,
            last_assignment,
        };
        let protocol = |assignor: &PartitionAssignor| {
            let topics = &self.subscribed.topics;
            Ok(JoinGroupRequestProtocol {
                name: assignor.name().to_owned(),
                metadata: encode_subscription(*assignor, topics, &ownership)?,
            })
        };
        Ok(JoinGroupRequest {
            group_id: self.config.group_id.clone(),
            session_timeout_ms: self.config.session_timeout_ms,
            rebalance_timeout_ms: self.config.max_poll_interval_ms,
            member_id: self.member.id.clone(),
            group_instance_id: self.config.instance_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: self
                .config
                .protocol
                .assignors()
                .iter()
                .map(protocol)
                .collect::<Result<_, _>>()?,
            reason: self.classic.rejoin_reason.clone(),
        })
    }

    /// Retries the join after a backoff, keeping the member id.
    pub(super) fn retry_join(&mut self, now: Time) {
        if matches!(
            self.member.state,
            MemberState::Joining | MemberState::Syncing | MemberState::Assigning
        ) {
            self.member.state = MemberState::Unjoined;
        }
        self.classic.pending_assignment = None;
        self.classic.to_sync = None;
        self.member.not_before = Some(now.plus_ms(backoff_ms(self.member.failures)));
        self.member.failures = self.member.failures.saturating_add(1);
    }

    /// Handles an unknown member id or generation: all owned partitions are lost.
    fn reset(&mut self, error: ErrorCode) {
        self.partitions.lose_all(&mut self.events);
        let id = std::mem::take(&mut self.member.id);
        self.reset_membership();
        if error == ErrorCode::IllegalGeneration {
            self.member.id = id;
        }
        let why = error.name().to_owned();
        self.classic.rejoin_reason = Some(why.clone());
        self.events.add(GroupEvent::RebalanceBegan { why });
    }

    /// Resets the member to the `Unjoined` state.
    pub(super) fn reset_membership(&mut self) {
        self.drop_membership_requests();
        self.member.state = MemberState::Unjoined;
        self.member.id = self.config.first_member_id();
        self.member.generation = NO_GENERATION;
        self.classic = ClassicProtocolState::default();
        self.kip848 = Kip848State::default();
    }

    pub(super) fn on_joined(&mut self, now: Time, mut raw: ClientResponse) {
        let Ok(response) = JoinGroupResponse::decode(&mut raw.reader, raw.version) else {
            self.retry_join(now);
            return;
        };
        let error = ErrorCode::from_code(response.error_code);
        match error {
            Some(ErrorCode::None) => self.enter_generation(now, response),
            Some(ErrorCode::MemberIdRequired) => {
                self.member.id = response.member_id;
                self.member.state = MemberState::Unjoined;
            }
            Some(error @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)) => {
                self.reset(error);
                self.retry_join(now);
            }
            Some(ErrorCode::RebalanceInProgress) => self.retry_join(now),
            _ if self.handle_coordinator_error(now, error) => self.retry_join(now),
            _ => self.fail(ClientError::broker(response.error_code, None)),
        }
    }

    fn enter_generation(&mut self, now: Time, response: JoinGroupResponse) {
        let name = response.protocol_name.clone().unwrap_or_default();
        let named = |assignor: &PartitionAssignor| assignor.name() == name;
        let chosen = self.config.protocol.assignors().iter().copied().find(named);
        let ours = response.protocol_type.as_deref().unwrap_or(PROTOCOL_TYPE) == PROTOCOL_TYPE;
        if chosen.is_none() || !ours {
            let code = ErrorCode::InconsistentGroupProtocol.code();
            self.fail(ClientError::broker(code, None));
            return;
        }
        self.member.failures = 0;
        self.member.not_before = None;
        self.member.id = response.member_id;
        self.member.generation = response.generation_id;
        self.classic.rejoin_reason = None;
        self.classic.chosen = chosen;
        self.classic.assigned_topics = None;
        let leader = response.leader == self.member.id;
        self.events.add(GroupEvent::Joined {
            generation: self.member.generation,
            member_id: self.member.id.clone(),
            leader,
            assignor: Some(name),
        });
        self.member.state = MemberState::Syncing;
        if !leader {
            self.classic.to_sync = Some(Vec::new());
            return;
        }
        self.classic.assigned_topics = Some(BTreeMap::new());
        if response.members.len() > MAX_MEMBERS {
            let why = format!("a group of more than {MAX_MEMBERS} members");
            self.fail(ClientError::Malformed(why));
            return;
        }
        let assignor = self.classic.chosen.unwrap_or(PartitionAssignor::Range);
        let members = response.members.into_iter();
        let members = members.map(|member| decode_subscriber(assignor, member));
        match members.collect::<Result<Vec<_>, _>>() {
            Ok(members) => self.begin_assignment(now, members, response.skip_assignment),
            Err(error) => self.fail(ClientError::Malformed(error.to_string())),
        }
    }

    fn begin_assignment(
        &mut self,
        now: Time,
        members: Vec<MemberSubscription>,
        skip_assignment: bool,
    ) {
        let topics = subscribed_topics(&members);
        if topics.len() > MAX_GROUP_TOPICS {
            let why = format!("a group that reads more than {MAX_GROUP_TOPICS} topics");
            self.fail(ClientError::Malformed(why));
            return;
        }
        for topic in topics {
            self.links_mut().want_topic(now, &topic);
        }
        self.member.state = MemberState::Assigning;
        let until = now.plus_ms(METADATA_TIMEOUT_MS);
        self.classic.pending_assignment = Some(PendingAssignment {
            members,
            skip_assignment,
            until,
        });
    }

    /// Computes the assignment once the metadata of every topic has arrived or timed out.
    fn assign(&mut self, now: Time) {
        let Some(pending) = &self.classic.pending_assignment else {
            return;
        };
        let topics = &self.cluster().topics;
        let known = subscribed_topics(&pending.members)
            .iter()
            .all(|t| topics.contains_key(t));
        if !known && now < pending.until {
            return;
        }
        let Some(PendingAssignment {
            members,
            skip_assignment,
            ..
        }) = self.classic.pending_assignment.take()
        else {
            return;
        };
        let counts = counts(self.cluster(), &members);
        if skip_assignment {
            self.classic.assigned_topics = Some(counts);
            self.classic.to_sync = Some(Vec::new());
            self.member.state = MemberState::Syncing;
            return;
        }
        let assignor = self.classic.chosen.unwrap_or(PartitionAssignor::Range);
        let plan = assignor.assign(&counts, &members);
        self.classic.assigned_topics = Some(counts);
        let one = |(member_id, partitions): (String, Vec<PartitionKey>)| {
            Ok(SyncGroupRequestAssignment {
                member_id,
                assignment: encode_assignment(&partitions)?,
            })
        };
        let assignments: Result<Vec<_>, klar_protocol::EncodeError> =
            plan.into_iter().map(one).collect();
        self.member.state = MemberState::Syncing;
        match assignments {
            Ok(assignments) => self.classic.to_sync = Some(assignments),
            Err(error) => self.fail(ClientError::Malformed(error.to_string())),
        }
    }

    fn sync(&mut self, now: Time) {
        let Some(assignments) = self.classic.to_sync.take() else {
            return;
        };
        let request = SyncGroupRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.member.generation,
            member_id: self.member.id.clone(),
            group_instance_id: self.config.instance_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: self.classic.chosen.map(|a| a.name().to_owned()),
            assignments,
        };
        let options = self.rebalance_request(ApiKey::SyncGroup);
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        let was_sent = self.send_to_coordinator(now, options, GroupRequest::Sync, write);
        if !was_sent && self.member.state == MemberState::Syncing {
            self.classic.to_sync = Some(request.assignments);
        }
    }

    pub(super) fn on_synced(&mut self, now: Time, mut raw: ClientResponse) {
        let Ok(response) = SyncGroupResponse::decode(&mut raw.reader, raw.version) else {
            self.retry_join(now);
            return;
        };
        let error = ErrorCode::from_code(response.error_code);
        match error {
            Some(ErrorCode::None) => self.apply_assignment(now, response.assignment),
            Some(error @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)) => {
                self.reset(error);
                self.retry_join(now);
            }
            Some(ErrorCode::RebalanceInProgress) => {
                self.member.state = MemberState::Unjoined;
            }
            _ if self.handle_coordinator_error(now, error) => self.retry_join(now),
            _ => self.fail(ClientError::broker(response.error_code, None)),
        }
    }

    fn apply_assignment(&mut self, now: Time, assignment: Bytes) {
        let target: BTreeSet<PartitionKey> = match decode_assignment(assignment) {
            Ok(partitions) => partitions.into_iter().collect(),
            Err(error) => {
                self.fail(ClientError::Malformed(error.to_string()));
                return;
            }
        };
        self.member.state = MemberState::Stable;
        self.member.last_heartbeat_ack = now;
        self.member.next_heartbeat = now.plus_ms(self.config.heartbeat_interval_ms.into());
        self.member.last_assignment =
            Some((target.iter().cloned().collect(), self.member.generation));
        let owned: BTreeSet<PartitionKey> = self.partitions.owned.keys().cloned().collect();
        let revoked: BTreeSet<PartitionKey> = owned.difference(&target).cloned().collect();
        self.add_partitions(now, target.difference(&owned).cloned().collect());
        if !revoked.is_empty() && self.member.state == MemberState::Stable {
            self.partitions.begin_revocation(now, revoked);
            self.rejoin(now, "revoked partitions need new owners");
        }
    }

    /// Marks the coordinator as lost if it has acknowledged no heartbeat for a session timeout.
    fn check_session_timeout(&mut self, now: Time) {
        if self.member.session_end(&self.config) <= now {
            self.member.last_heartbeat_ack = now;
            self.lose_coordinator(now, "no heartbeat succeeded within session.timeout.ms");
        }
    }

    fn send_heartbeat(&mut self, now: Time) {
        if self.classic.heartbeat_in_flight || self.member.next_heartbeat > now {
            return;
        }
        let request = HeartbeatRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.member.generation,
            member_id: self.member.id.clone(),
            group_instance_id: self.config.instance_id.clone(),
        };
        let options = CoordinatorRequestOptions::new(ApiKey::Heartbeat, LinkChannel::Group);
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        if self.send_to_coordinator(now, options, GroupRequest::Heartbeat, write) {
            self.classic.heartbeat_in_flight = true;
            let interval_ms = self.config.heartbeat_interval_ms.into();
            self.member.next_heartbeat = now.plus_ms(interval_ms);
        }
    }

    pub(super) fn on_heartbeat(&mut self, now: Time, mut raw: ClientResponse) {
        self.classic.heartbeat_in_flight = false;
        let decoded = HeartbeatResponse::decode(&mut raw.reader, raw.version);
        let Ok(response) = decoded.map(|r| r.error_code) else {
            return;
        };
        let error = ErrorCode::from_code(response);
        if self.member.state != MemberState::Stable {
            return;
        }
        match error {
            Some(ErrorCode::None) => self.member.last_heartbeat_ack = now,
            Some(error @ ErrorCode::RebalanceInProgress) => {
                self.member.last_heartbeat_ack = now;
                self.rejoin(now, error.name());
            }
            Some(error @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)) => {
                self.reset(error);
            }
            _ if self.handle_coordinator_error(now, error) => {}
            _ => self.fail(ClientError::broker(response, None)),
        }
    }

    /// Rejoins after a commit was rejected because of a rebalance or a stale generation.
    pub(super) fn on_stale_generation(&mut self, now: Time, error: ErrorCode) {
        match error {
            _ if self.config.protocol.assignors().is_empty() => {}
            ErrorCode::RebalanceInProgress if self.member.state == MemberState::Stable => {
                self.rejoin(now, error.name());
            }
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::GroupIdNotFound => self.reset(error),
            _ => {}
        }
    }

    /// Makes the leader trigger a rebalance when a topic's partition count changes.
    fn watch_topics(&mut self, now: Time) {
        let Some(shared) = self.classic.assigned_topics.as_ref() else {
            return;
        };
        let changed = shared.iter().any(|(topic, count)| {
            let now = partition_count(self.cluster(), topic);
            now.is_some_and(|now| now != *count)
        });
        if changed {
            self.rejoin(now, "the partitions of its topics changed");
        }
    }
}

/// The topics that any member subscribes to.
fn subscribed_topics(members: &[MemberSubscription]) -> BTreeSet<String> {
    members
        .iter()
        .flat_map(|m| m.topics.iter().cloned())
        .collect()
}

/// The partition count of each subscribed topic; 0 if it does not exist.
fn counts(cluster: &ClusterView, members: &[MemberSubscription]) -> BTreeMap<String, i32> {
    let count = |topic: String| {
        let count = partition_count(cluster, &topic).unwrap_or(0);
        (topic, count)
    };
    subscribed_topics(members).into_iter().map(count).collect()
}

/// `None` if Metadata does not say.
fn partition_count(cluster: &ClusterView, topic: &str) -> Option<i32> {
    let known = cluster.topics.get(topic)?;
    match ErrorCode::from_code(known.error) {
        Some(ErrorCode::None) => i32::try_from(known.partitions.len()).ok(),
        Some(ErrorCode::UnknownTopicOrPartition) => Some(0),
        _ => None,
    }
}
