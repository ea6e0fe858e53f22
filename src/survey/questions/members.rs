//! DescribeGroups and ConsumerGroupDescribe: the members of the groups in view, and what each is assigned.

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_inspect::{
    EventKind, GroupMember, GroupSnapshot, GroupType, Reconciliation, TopicPartitions, one_line,
};
use klar_state::group::{assigned, subscribed};
use klar_wire::ErrorCode;
use klar_wire::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, Member,
};
use klar_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroupMember,
};

use super::groups::accepts;
use super::{Asking, Read, Reading, Written};
use crate::findings::{Findings, some, update};

/// `member_type` of a member that speaks the classic protocol (KIP-1099).
const CLASSIC_MEMBER: i8 = 0;

fn in_view(found: &Findings, broker: BrokerId, protocol: GroupType) -> Option<Vec<String>> {
    let groups = found
        .groups_in_view()
        .filter(|group| group.shown.coordinator == broker && group.protocol == Some(protocol));
    some(groups.map(|group| group.shown.group.clone()))
}

pub fn ask_classic(found: &mut Findings, asking: Asking<'_>) -> Written {
    let groups = in_view(found, asking.broker, GroupType::Classic)?;
    let request = DescribeGroupsRequest {
        groups,
        include_authorized_operations: false,
    };
    Some(request.encode(asking.writer, asking.version))
}

pub fn ask_consumer(found: &mut Findings, asking: Asking<'_>) -> Written {
    let group_ids = in_view(found, asking.broker, GroupType::Consumer)?;
    let request = ConsumerGroupDescribeRequest {
        group_ids,
        include_authorized_operations: false,
    };
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_classic(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = DescribeGroupsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    for group in answer.groups {
        // Before version 6 that is the answer for a group that is gone or of another type (KIP-1043).
        let code = if group.group_state == "Dead" {
            ErrorCode::GroupIdNotFound.code()
        } else {
            group.error_code
        };
        if accepts(found, reading, code) {
            let consumes = group.protocol_type == "consumer";
            take(found, reading.now, &group.group_id, |shown| {
                shown.state = one_line(&group.group_state).into();
                (shown.assignor, shown.generation) = (group.protocol_data, -1);
                shown.members = group
                    .members
                    .into_iter()
                    .map(|member| classic(member, consumes))
                    .collect();
            });
        }
    }
    found.follow(reading.now);
    Ok(())
}

pub fn read_consumer(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = ConsumerGroupDescribeResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    for group in answer.groups {
        if accepts(found, reading, group.error_code) {
            take(found, reading.now, &group.group_id, |shown| {
                shown.state = one_line(&group.group_state).into();
                (shown.assignor, shown.generation) = (group.assignor_name, group.group_epoch);
                shown.members = group.members.into_iter().map(consumer).collect();
            });
        }
    }
    found.follow(reading.now);
    Ok(())
}

fn take(found: &mut Findings, now: Time, name: &str, describe: impl FnOnce(&mut GroupSnapshot)) {
    let Some(group) = found.groups.get_mut(name) else {
        return;
    };
    let before = group.has_members.then(|| group.shown.clone());
    update(&mut group.has_members, true, &mut found.changes);
    group.edit(now, &mut found.changes, |shown| {
        describe(shown);
        shown.members.sort_by(|a, b| a.id.cmp(&b.id));
    });
    let after = &group.shown;
    if let Some(before) = before
        && (before.state != after.state || before.members.len() != after.members.len())
    {
        let event = EventKind::GroupChanged {
            group: name.to_owned(),
            from: before.state.clone(),
            to: after.state.clone(),
            generation: after.generation,
            members: after.members.len() as u32,
            cause: "reported by its coordinator".into(),
        };
        found.note(event);
    }
}

/// The bytes of other protocols, such as Connect's, name no partitions.
fn classic(member: DescribedGroupMember, consumes: bool) -> GroupMember {
    let topics = assigned(&member.member_assignment)
        .into_iter()
        .filter(|_| consumes);
    GroupMember {
        id: member.member_id,
        instance: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        protocol: GroupType::Classic,
        subscribed: subscribed(&member.member_metadata)
            .filter(|_| consumes)
            .unwrap_or_default(),
        assigned: sorted(topics),
        session_timeout_ms: -1,
        rebalance_timeout_ms: -1,
        epoch: -1,
        reconciliation: None,
    }
}

fn consumer(member: Member) -> GroupMember {
    let named = |assignment: Assignment| {
        sorted(
            assignment
                .topic_partitions
                .into_iter()
                .map(|one| (one.topic_name, one.partitions)),
        )
    };
    let (assigned, target) = (named(member.assignment), named(member.target_assignment));
    // The answer has neither the member's state nor what it is revoking.
    let state = if assigned == target {
        "STABLE"
    } else {
        "RECONCILING"
    };
    GroupMember {
        id: member.member_id,
        instance: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        protocol: match member.member_type {
            CLASSIC_MEMBER => GroupType::Classic,
            _ => GroupType::Consumer,
        },
        subscribed: member.subscribed_topic_names,
        assigned,
        session_timeout_ms: -1,
        rebalance_timeout_ms: -1,
        epoch: member.member_epoch,
        reconciliation: Some(Reconciliation {
            state: state.into(),
            revoking: Vec::new(),
            target,
        }),
    }
}

fn sorted(topics: impl Iterator<Item = (String, Vec<i32>)>) -> Vec<TopicPartitions> {
    let one = |(topic, mut indexes): (String, Vec<i32>)| {
        indexes.sort_unstable();
        TopicPartitions {
            topic,
            partitions: indexes.into_iter().map(PartitionIndex).collect(),
        }
    };
    let mut topics: Vec<_> = topics.map(one).collect();
    topics.sort_by(|a, b| a.topic.cmp(&b.topic));
    topics
}
