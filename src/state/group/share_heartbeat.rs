//! ShareGroupHeartbeat (KIP-932): joining, receiving an assignment and leaving, and the session timeout.
//!
//! With member epoch 0 a member joins, and with −1 it leaves. The group epoch rises when members, subscriptions, topics or
//! the initialized partitions change, and the same heartbeat computes the new target assignment.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_wire::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::assignor::{AssignorMember, assign_shared};
use super::consumer_epoch::hash_topics;
use super::consumer_heartbeat::ConsumerHeartbeatResult;
use super::consumer_record::GroupEpoch;
use super::kind::GroupKind;
use super::output::{GroupCaller, GroupNotice, GroupOutput, GroupReply};
use super::partitions::PartitionSet;
use super::record::GroupRecord;
use super::shard::{GroupShard, MAX_GROUPS};
use super::share::{ShareGroup, ShareGroupMember};
use super::share_record::{ShareGroupPart, ShareMemberAssignment, ShareMemberInfo};
use super::timers::GroupTimer;
use super::{GroupError, MAX_GROUP_BYTES, deadline_after, display_name};
use crate::metadata::MetadataImage;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// The longest member id that Kafka accepts, in UTF-16 units.
const MAX_MEMBER_ID_LENGTH: usize = 36;
/// The heartbeat interval while partitions are being initialized, so that a new group need not wait seconds for them.
const INITIALIZING_HEARTBEAT_INTERVAL_MS: i32 = 100;

/// The timeouts of a share group's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareGroupTimeouts {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
}

/// The settings by which a coordinator runs share groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareMembershipConfig {
    pub max_size: usize,
    pub timeouts: ShareGroupTimeouts,
    /// The timeouts of the groups that have configurations of their own.
    pub overrides: BTreeMap<String, ShareGroupTimeouts>,
}

impl ShareMembershipConfig {
    fn timeouts_of(&self, group: &str) -> ShareGroupTimeouts {
        self.overrides.get(group).copied().unwrap_or(self.timeouts)
    }
}

/// Checks the fields of a ShareGroupHeartbeat, in Kafka's order and with its messages.
///
/// # Errors
/// The request is invalid, whatever the group's state.
pub fn validate_share_heartbeat(request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    let topics = request.subscribed_topic_names.as_ref();
    let is_blank = |text: &str| text.trim().is_empty();
    let reason = match request.member_epoch {
        _ if !is_valid_share_member_id(&request.member_id) => "Invalid member id in the request.",
        _ if is_blank(&request.member_id) => "MemberId can't be empty.",
        _ if is_blank(&request.group_id) => "GroupId can't be empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "RackId can't be empty.",
        JOIN_EPOCH if topics.is_none_or(Vec::is_empty) => {
            "SubscribedTopicNames must be set in first request."
        }
        epoch if epoch < LEAVE_EPOCH => "MemberEpoch is invalid.",
        _ => return Ok(()),
    };
    Err(GroupError::InvalidRequest(reason))
}

impl GroupShard {
    /// The share group of this name.
    ///
    /// # Errors
    /// There is no such group, or it is of another type.
    pub fn share_group(&self, name: &str) -> Result<&ShareGroup, GroupError> {
        match self.groups.get(name).map(|group| &group.kind) {
            Some(GroupKind::Share(group)) => Ok(group),
            Some(_) => Err(GroupError::NotShareGroup),
            None => Err(GroupError::GroupNotFound),
        }
    }

    /// Like [`GroupShard::share_group`], but `None` stands for a group that may be created.
    pub(super) fn share_group_if_exists(
        &self,
        name: &str,
    ) -> Result<Option<&ShareGroup>, GroupError> {
        match self.share_group(name) {
            Err(GroupError::GroupNotFound) if self.groups.len() < MAX_GROUPS => Ok(None),
            Err(GroupError::GroupNotFound) => Err(GroupError::NotAvailable),
            found => found.map(Some),
        }
    }

    pub(super) fn share_group_mut(&mut self, name: &str) -> Option<&mut ShareGroup> {
        match &mut self.groups.get_mut(name)?.kind {
            GroupKind::Share(group) => Some(group),
            _ => None,
        }
    }

    pub(super) fn write_share_part(
        &mut self,
        output: &mut GroupOutput,
        name: &str,
        part: ShareGroupPart,
    ) {
        let group = name.to_owned();
        let record = GroupRecord::Share { group, part };
        self.apply(&record);
        output.records.push(record);
    }

    /// Handles a ShareGroupHeartbeat that has passed [`validate_share_heartbeat`].
    pub fn share_heartbeat(
        &mut self,
        caller: &GroupCaller,
        request: &ShareGroupHeartbeatRequest,
    ) -> GroupOutput {
        let mut output = GroupOutput::default();
        let (name, id) = (&request.group_id, &request.member_id);
        let result = if request.member_epoch == LEAVE_EPOCH {
            let left = self.remove_share_member(&mut output, caller.topics, name, id, "left");
            left.map(|()| ConsumerHeartbeatResult {
                member_id: id.clone(),
                epoch: LEAVE_EPOCH,
                heartbeat_interval_ms: 0,
                assignment: None,
            })
        } else {
            self.heartbeat_share_member(&mut output, caller, request)
        };
        output.reply(caller.connection, GroupReply::ConsumerHeartbeat(result));
        output
    }

    fn heartbeat_share_member(
        &mut self,
        output: &mut GroupOutput,
        caller: &GroupCaller,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let (name, id) = (&request.group_id, &request.member_id);
        let before = self.admit_share_member(request)?.map(|member| &member.info);
        let info = updated_info(before, caller, request);
        let resubscribed = before.is_none_or(|before| before.topics != info.topics);
        let who = display_name(&info.client_id, id);
        let joined = before.is_none().then(|| format!("{who} joined"));
        let state_before = self.share_group(name).map_or("Empty", |g| g.state_name());
        if before != Some(&info) {
            self.check_share_group_bytes(name, id, &info)?;
            // Nothing fails from here on, because records are written.
            self.write_share_part(output, name, ShareGroupPart::Member(id.clone(), Some(info)));
        }
        self.update_share_assignment(output, caller.topics, name, resubscribed);
        self.renew_share_session(caller.now, name, id);
        if let Some(group) = self.share_group_mut(name) {
            group.expire_confirmations(caller.now);
        }
        let group = self.share_group(name)?;
        let member = group.members.get(id).ok_or(GroupError::UnknownMember)?;
        let mut heartbeat_interval_ms = self.config.share.timeouts_of(name).heartbeat_interval_ms;
        if !group.partitions.initializing.is_empty() {
            heartbeat_interval_ms = heartbeat_interval_ms.min(INITIALIZING_HEARTBEAT_INTERVAL_MS);
        }
        // A member that reports its previous epoch has lost the response with its assignment.
        let sends_assignment = request.subscribed_topic_names.is_some()
            || request.member_epoch != member.current.epoch
            || member.current.partitions != member.target;
        let result = ConsumerHeartbeatResult {
            member_id: id.clone(),
            epoch: group.target_epoch,
            heartbeat_interval_ms,
            assignment: sends_assignment.then(|| member.target.clone()),
        };
        if let Some(reason) = joined {
            report_share_state(output, name, group, state_before, reason);
        }
        if member.current.epoch != group.target_epoch {
            let next = ShareMemberAssignment {
                epoch: group.target_epoch,
                previous_epoch: member.current.epoch,
                partitions: member.target.clone(),
            };
            let part = ShareGroupPart::Current(id.clone(), Some(next));
            self.write_share_part(output, name, part);
        }
        Ok(result)
    }

    /// The member that a heartbeat is from; `None` for a new one that may join.
    fn admit_share_member(
        &self,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<Option<&ShareGroupMember>, GroupError> {
        let (name, epoch) = (&request.group_id, request.member_epoch);
        let group = match epoch {
            JOIN_EPOCH => self.share_group_if_exists(name)?,
            _ => Some(self.share_group(name)?),
        };
        let size = group.map_or(0, |group| group.members.len());
        match group.and_then(|group| group.members.get(&request.member_id)) {
            None if size >= self.config.share.max_size => Err(GroupError::GroupFull),
            None if epoch == JOIN_EPOCH => Ok(None),
            None => Err(GroupError::UnknownMember),
            Some(member) => {
                let current = &member.current;
                let is_known = [JOIN_EPOCH, current.epoch, current.previous_epoch].contains(&epoch);
                (is_known.then_some(Some(member))).ok_or(GroupError::FencedMemberEpoch)
            }
        }
    }

    /// Rejects metadata that would take the group over its size limit.
    fn check_share_group_bytes(
        &self,
        name: &str,
        id: &str,
        info: &ShareMemberInfo,
    ) -> Result<(), GroupError> {
        let bytes = |info: &ShareMemberInfo| {
            let texts = info.topics.iter().chain(&info.rack);
            texts.map(|text| text.len() + 1).sum::<usize>() + info.client_id.len()
        };
        let members = self.share_group(name).into_iter().flat_map(|g| &g.members);
        let others = members.filter(|(other, _)| *other != id);
        let others: usize = others.map(|(_, member)| bytes(&member.info)).sum();
        if others + bytes(info) > MAX_GROUP_BYTES {
            return Err(GroupError::GroupFull);
        }
        Ok(())
    }

    /// Raises the group epoch if that is due, and computes the target assignment unless the epoch has one.
    fn update_share_assignment(
        &mut self,
        output: &mut GroupOutput,
        topics: &MetadataImage,
        name: &str,
        resubscribed: bool,
    ) {
        let version = self.topics_version;
        let is_current = |group: &ShareGroup| {
            group.checked_topics_version == version && group.epoch == group.target_epoch
        };
        if !resubscribed && self.share_group(name).is_ok_and(is_current) {
            return;
        }
        self.track_subscribed_partitions(output, topics, name);
        let Some(group) = self.share_group_mut(name) else {
            return;
        };
        group.checked_topics_version = version;
        let subscribed = group.subscribed_topics();
        let topics_hash = hash_topics(&subscribed, topics);
        let assignable = group.partitions.initialized.iter().filter(|(id, _)| {
            let topic = topics.topic(*id);
            topic.is_some_and(|topic| subscribed.contains(&*topic.name))
        });
        let assignable: PartitionSet = assignable.collect();
        let assigned = group.members.values().flat_map(|m| m.target.iter());
        let assigned: PartitionSet = assigned.collect();
        let is_outdated = group.epoch == group.target_epoch && assigned != assignable;
        let (mut epoch, mut parts) = (group.epoch, Vec::new());
        if resubscribed || is_outdated || topics_hash != group.topics_hash {
            epoch = next_epoch(epoch);
            parts.push(ShareGroupPart::Group(Some(GroupEpoch {
                epoch,
                topics_hash,
            })));
        }
        if epoch != group.target_epoch {
            parts.extend(changed_targets(group, topics, &assignable));
            parts.push(ShareGroupPart::TargetEpoch(Some(epoch)));
        }
        for part in parts {
            self.write_share_part(output, name, part);
        }
    }

    /// Removes a member. `why` completes a sentence that begins with its name.
    fn remove_share_member(
        &mut self,
        output: &mut GroupOutput,
        topics: &MetadataImage,
        name: &str,
        id: &str,
        why: &str,
    ) -> Result<(), GroupError> {
        let member = self.share_group(name)?.members.get(id);
        let member = member.ok_or(GroupError::UnknownMember)?;
        let reason = format!("{} {why}", display_name(&member.info.client_id, id));
        self.timers
            .cancel(name, &GroupTimer::Session(id.to_owned()));
        self.write_share_part(output, name, ShareGroupPart::Current(id.to_owned(), None));
        self.write_share_part(output, name, ShareGroupPart::Target(id.to_owned(), None));
        self.write_share_part(output, name, ShareGroupPart::Member(id.to_owned(), None));
        let group = self.share_group(name)?;
        let (epoch, is_empty) = (next_epoch(group.epoch), group.members.is_empty());
        let topics_hash = hash_topics(&group.subscribed_topics(), topics);
        let part = ShareGroupPart::Group(Some(GroupEpoch { epoch, topics_hash }));
        self.write_share_part(output, name, part);
        if is_empty {
            self.write_share_part(output, name, ShareGroupPart::TargetEpoch(Some(epoch)));
        }
        report_share_state(output, name, self.share_group(name)?, "Stable", reason);
        Ok(())
    }

    /// Renews the session of a share group's member, if there is such a member.
    pub(super) fn renew_share_session(&mut self, now: Time, name: &str, id: &str) {
        let until = deadline_after(now, self.config.share.timeouts_of(name).session_timeout_ms);
        let group = self.share_group_mut(name);
        let Some(group) = group.filter(|group| group.members.contains_key(id)) else {
            return;
        };
        let before = group.session_deadlines.insert(id.to_owned(), until);
        // An existing timer sets itself again, unless it would fire too late.
        if before.is_none_or(|before| until < before) {
            let timer = GroupTimer::Session(id.to_owned());
            self.timers.set(until, name, timer);
        }
    }

    /// Gives every member of a loaded share group a new session.
    pub(super) fn resume_share_group(&mut self, now: Time, name: &str) {
        let members = self.share_group(name).into_iter().flat_map(|g| &g.members);
        let ids: Vec<String> = members.map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.renew_share_session(now, name, &id);
        }
    }

    pub(super) fn on_share_session_timer(
        &mut self,
        output: &mut GroupOutput,
        now: Time,
        topics: &MetadataImage,
        name: &str,
        id: String,
    ) {
        let group = self.share_group(name).ok();
        match group.and_then(|group| group.session_deadlines.get(&id).copied()) {
            Some(until) if until > now => self.timers.set(until, name, GroupTimer::Session(id)),
            Some(_) => {
                let why = "sent no heartbeat within its session timeout";
                let removed = self.remove_share_member(output, topics, name, &id, why);
                debug_assert!(removed.is_ok(), "only members have deadlines");
            }
            None => {}
        }
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.wrapping_add(1).max(1)
}

/// A member's metadata after a heartbeat. Omitted fields keep their values.
fn updated_info(
    before: Option<&ShareMemberInfo>,
    caller: &GroupCaller,
    request: &ShareGroupHeartbeatRequest,
) -> ShareMemberInfo {
    let mut info = before.cloned().unwrap_or_default();
    caller.client_id.clone_into(&mut info.client_id);
    caller.client_host.clone_into(&mut info.client_host);
    info.rack = request.rack_id.clone().or(info.rack);
    if let Some(topics) = &request.subscribed_topic_names {
        info.topics.clone_from(topics);
        info.topics.sort();
        info.topics.dedup();
    }
    info
}

/// The records for the members whose target assignment changes.
fn changed_targets(
    group: &ShareGroup,
    topics: &MetadataImage,
    assignable: &PartitionSet,
) -> Vec<ShareGroupPart> {
    let members = group.members.iter().map(|(id, member)| {
        let subscribed = member.info.topics.iter();
        let subscribed = subscribed.filter_map(|name| topics.topic_by_name(name));
        AssignorMember {
            id,
            instance: None,
            topics: subscribed.map(|topic| topic.id).collect(),
            previous_target: &member.target,
        }
    });
    let members: Vec<AssignorMember> = members.collect();
    let targets = members.iter().zip(assign_shared(&members, assignable));
    let changed = targets.filter(|(member, target)| member.previous_target != target);
    changed
        .map(|(member, target)| ShareGroupPart::Target(member.id.to_owned(), Some(target)))
        .collect()
}

/// Emits the event for a member that has joined or left. The state may be the same as before.
fn report_share_state(
    output: &mut GroupOutput,
    name: &str,
    group: &ShareGroup,
    from: &'static str,
    reason: String,
) {
    output.events.push(GroupNotice::StateChanged {
        group: name.to_owned(),
        from,
        to: group.state_name(),
        generation: group.epoch,
        members: group.members.len(),
        reason,
    });
}

/// Whether Kafka accepts this as the id of a share group's member.
pub fn is_valid_share_member_id(id: &str) -> bool {
    (1..=MAX_MEMBER_ID_LENGTH).contains(&id.encode_utf16().count())
}
