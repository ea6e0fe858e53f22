//! ListGroups and OffsetFetch: the groups that each broker coordinates, and what those in view have committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, Time};
use klar_inspect::{GroupOffset, GroupSnapshot, GroupType, one_line};
use klar_wire::ErrorCode;
use klar_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use klar_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};

use super::{Asking, Read, Reading, Subject, Written, offset};
use crate::findings::{Findings, some, update};
use crate::troubles;

/// The first version of OffsetFetch that takes several groups (KIP-709).
const FIRST_BATCHED: i16 = 8;
/// Groups that a picture holds.
const MAX_GROUPS: usize = 500_000;

pub struct Group {
    pub shown: Arc<GroupSnapshot>,
    /// When its offsets were last asked for.
    pub asked: Option<Time>,
    /// Which request describes its members; `None` for share and streams groups.
    pub(super) protocol: Option<GroupType>,
    pub(super) has_members: bool,
    has_offsets: bool,
}

impl Group {
    fn new(now: Time, coordinator: BrokerId, name: &str) -> Group {
        let shown = GroupSnapshot {
            group: name.to_owned(),
            kind: GroupType::Classic,
            coordinator,
            orphaned: false,
            offsets_partition: PartitionIndex(-1),
            state: String::new(),
            since: now,
            protocol_type: String::new(),
            assignor: String::new(),
            generation: -1,
            leader: None,
            cause: String::new(),
            members: Vec::new(),
            offsets: Vec::new(),
            pending: Vec::new(),
        };
        Group {
            shown: Arc::new(shown),
            asked: None,
            protocol: None,
            has_members: false,
            has_offsets: false,
        }
    }

    pub fn is_described(&self) -> bool {
        self.has_offsets && (self.has_members || self.protocol.is_none())
    }

    /// The topics it reads or has read, some of them repeatedly.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let committed = self
            .shown
            .offsets
            .chunk_by(|one, next| one.topic == next.topic);
        let assigned = self
            .shown
            .members
            .iter()
            .flat_map(|member| &member.assigned);
        committed
            .map(|offsets| &offsets[0].topic)
            .chain(assigned.map(|assigned| &assigned.topic))
    }

    pub fn forget_details(&mut self) {
        let shown = Arc::make_mut(&mut self.shown);
        (shown.members, shown.offsets) = (Vec::new(), Vec::new());
        (self.asked, self.has_members, self.has_offsets) = (None, false, false);
    }

    /// Changes what is shown of it. It stays the same allocation if that makes no difference.
    pub(super) fn edit(
        &mut self,
        now: Time,
        changes: &mut u64,
        edit: impl FnOnce(&mut GroupSnapshot),
    ) {
        let mut edited = GroupSnapshot::clone(&self.shown);
        edit(&mut edited);
        if edited.state != self.shown.state {
            edited.since = now;
        }
        update(&mut self.shown, Arc::new(edited), changes);
    }
}

pub fn ask_list(_: &mut Findings, asking: Asking<'_>) -> Written {
    Some(ListGroupsRequest::default().encode(asking.writer, asking.version))
}

pub fn read_list(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = ListGroupsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    if reading.fails(answer.error_code) {
        return Ok(());
    }
    let names: BTreeSet<&String> = answer.groups.iter().map(|group| &group.group_id).collect();
    let (count, changes) = (found.groups.len(), found.changes);
    found
        .groups
        .retain(|name, group| group.shown.coordinator != reading.broker || names.contains(name));
    if found.groups.len() < count {
        // They may have moved to another coordinator.
        found.hurried.insert(Subject::Groups);
        found.changes += 1;
    }
    let added = names
        .iter()
        .filter(|name| !found.groups.contains_key(**name));
    let count = found.groups.len() + added.count();
    if count > MAX_GROUPS {
        found.refusal = Some(troubles::too_large("groups", count, MAX_GROUPS));
        return Ok(());
    }
    for listed in &answer.groups {
        take_listed(found, reading, listed);
    }
    if found.changes != changes {
        found.hurried.insert(Subject::GroupDetails);
    }
    Ok(())
}

fn take_listed(found: &mut Findings, reading: &Reading, listed: &ListedGroup) {
    let group = found
        .groups
        .entry(listed.group_id.clone())
        .or_insert_with(|| {
            found.changes += 1;
            Group::new(reading.now, reading.broker, &listed.group_id)
        });
    let kind = one_line(&listed.group_type).to_lowercase();
    let protocol = match kind.as_str() {
        "" | "classic" => Some(GroupType::Classic),
        "consumer" => Some(GroupType::Consumer),
        _ => None,
    };
    group.protocol = protocol;
    // The state of a group in view changes together with its members.
    let is_watched = group.has_members && found.sight.groups.contains(&listed.group_id);
    group.edit(reading.now, &mut found.changes, |shown| {
        shown.kind = protocol.unwrap_or(GroupType::Consumer);
        (shown.coordinator, shown.orphaned) = (reading.broker, false);
        shown.protocol_type = listed.protocol_type.clone();
        if !is_watched {
            shown.state = one_line(&listed.group_state).into();
        }
        if protocol.is_none() {
            shown.cause = format!("klar does not list the members of {kind} groups");
        }
    });
}

pub fn ask_offsets(found: &mut Findings, asking: Asking<'_>) -> Written {
    let here = found
        .groups_in_view()
        .filter(|group| group.shown.coordinator == asking.broker);
    let mut here = some(here.map(|group| (group.asked, group.shown.group.clone())))?;
    let mut request = OffsetFetchRequest::default();
    if asking.version < FIRST_BATCHED {
        here.sort();
        if here.drain(1..).any(|(asked, _)| asked.is_none()) {
            found.hurried.insert(Subject::GroupDetails);
        }
        (request.group_id, request.topics) = (here[0].1.clone(), None);
        found.brokers.get_mut(&asking.broker)?.asked_group = request.group_id.clone();
    } else {
        let all_of = |(_, name): &(_, String)| OffsetFetchRequestGroup {
            group_id: name.clone(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        };
        request.groups = here.iter().map(all_of).collect();
    }
    for (_, name) in &here {
        found.groups.get_mut(name)?.asked = Some(asking.now);
    }
    Some(request.encode(asking.writer, asking.version))
}

/// The offsets in an answer's topics. Versions before and from 8 have different types with the same fields.
macro_rules! committed {
    ($topics:expr) => {
        $topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|one| {
                Some(GroupOffset {
                    topic: one_line(&topic.name).into(),
                    partition: PartitionIndex(one.partition_index),
                    committed: offset(one.committed_offset)?,
                    leader_epoch: LeaderEpoch(one.committed_leader_epoch),
                    metadata: one.metadata.clone().unwrap_or_default(),
                    at: Time::default(),
                })
            })
        })
    };
}

pub fn read_offsets(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = OffsetFetchResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    let mut groups: Vec<(String, i16, Vec<GroupOffset>)> = Vec::new();
    for group in answer.groups {
        groups.push((
            group.group_id,
            group.error_code,
            committed!(group.topics).collect(),
        ));
    }
    if reading.version < FIRST_BATCHED
        && let Some(broker) = found.brokers.get(&reading.broker)
    {
        groups.push((
            broker.asked_group.clone(),
            answer.error_code,
            committed!(answer.topics).collect(),
        ));
    }
    for (name, code, mut offsets) in groups {
        if accepts(found, reading, code)
            && let Some(group) = found.groups.get_mut(&name)
        {
            offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            update(&mut group.has_offsets, true, &mut found.changes);
            group.edit(reading.now, &mut found.changes, |shown| {
                shown.offsets = offsets
            });
        }
    }
    found.follow(reading.now);
    Ok(())
}

/// Notes the error code of one group. A group that has moved, changed its type or is gone is no refusal.
pub(super) fn accepts(found: &mut Findings, reading: &mut Reading, code: i16) -> bool {
    if matches!(
        ErrorCode::answered(code),
        ErrorCode::NotCoordinator | ErrorCode::GroupIdNotFound
    ) {
        found.hurried.insert(Subject::Groups);
        return false;
    }
    reading.accepts(code)
}
