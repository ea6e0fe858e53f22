//! ListGroups and OffsetFetch: the groups that each broker coordinates, and the committed offsets of the visible ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, Time};
use klar_model::{GroupOffset, GroupSnapshot, GroupType, one_line};
use klar_protocol::ErrorCode;
use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use klar_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};

use super::unverified_commits::{UnverifiedCommits, set_unverified_commits_aside};
use super::{
    ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder, ProbeSubject, share_groups,
    valid_offset,
};
use crate::failures;
use crate::model::{RemoteClusterModel, non_empty, update};

/// The first version of OffsetFetch that takes several groups (KIP-709).
const FIRST_BATCHED_VERSION: i16 = 8;
/// The maximum number of groups in a snapshot.
const MAX_GROUPS: usize = 500_000;

pub struct SurveyedGroup {
    pub snapshot: Arc<GroupSnapshot>,
    /// When its offsets were last requested.
    pub offsets_requested_at: Option<Time>,
    pub offsets_received_at: Option<Time>,
    /// Which request describes its members; `None` for streams groups.
    pub(super) protocol: Option<GroupType>,
    pub(super) has_members: bool,
    has_offsets: bool,
    pub(super) unverified_commits: UnverifiedCommits,
}

impl SurveyedGroup {
    fn new(now: Time, coordinator: BrokerId, name: &str) -> SurveyedGroup {
        let snapshot = GroupSnapshot {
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
            awaited: Vec::new(),
        };
        SurveyedGroup {
            snapshot: Arc::new(snapshot),
            offsets_requested_at: None,
            offsets_received_at: None,
            protocol: None,
            has_members: false,
            has_offsets: false,
            unverified_commits: UnverifiedCommits::new(),
        }
    }

    pub fn is_described(&self) -> bool {
        let mut unverified = self.unverified_commits.keys();
        let lacks_offsets =
            unverified.any(|(topic, index)| self.snapshot.offset(topic, *index).is_none());
        self.has_offsets && !lacks_offsets && (self.has_members || self.protocol.is_none())
    }

    /// The topics that the group consumes or has consumed, possibly with duplicates.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let committed = self
            .snapshot
            .offsets
            .chunk_by(|one, next| one.topic == next.topic);
        let assigned = self
            .snapshot
            .members
            .iter()
            .flat_map(|member| &member.assigned);
        committed
            .map(|offsets| &offsets[0].topic)
            .chain(assigned.map(|assigned| &assigned.topic))
            .chain(self.unverified_commits.keys().map(|(topic, _)| topic))
    }

    pub fn forget_details(&mut self) {
        let snapshot = Arc::make_mut(&mut self.snapshot);
        (snapshot.members, snapshot.offsets) = (Vec::new(), Vec::new());
        self.unverified_commits.clear();
        (
            self.offsets_requested_at,
            self.has_members,
            self.has_offsets,
        ) = (None, false, false);
    }

    /// Edits the group's snapshot, keeping the allocation if nothing changes.
    pub(super) fn edit(
        &mut self,
        now: Time,
        changes: &mut u64,
        edit: impl FnOnce(&mut GroupSnapshot),
    ) {
        let mut edited = GroupSnapshot::clone(&self.snapshot);
        edit(&mut edited);
        if edited.state != self.snapshot.state {
            edited.since = now;
        }
        update(&mut self.snapshot, Arc::new(edited), changes);
    }
}

pub fn request_list(_: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    Some(ListGroupsRequest::default().encode(encoder.writer, encoder.version))
}

pub fn handle_list(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response = ListGroupsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    if decoder.record_error(response.error_code) {
        return Ok(());
    }
    let changes = model.changes;
    let (share, others): (Vec<_>, Vec<_>) = response
        .groups
        .into_iter()
        .partition(share_groups::is_share_group);
    let count = forget_unlisted(model, decoder.broker, &share, &others);
    if count > MAX_GROUPS {
        model.fatal_error = Some(failures::too_large("groups", count, MAX_GROUPS));
        return Ok(());
    }
    for listed in &others {
        update_listed_group(model, decoder, listed);
    }
    for listed in &share {
        share_groups::update_listed(model, decoder.broker, listed);
    }
    if model.changes != changes {
        model.urgent.insert(ProbeSubject::GroupDetails);
    }
    Ok(())
}

/// Forgets the groups that a broker no longer lists, or lists with another type. Returns how many groups there will be
/// once the listed ones are added.
fn forget_unlisted(
    model: &mut RemoteClusterModel,
    broker: BrokerId,
    share: &[ListedGroup],
    others: &[ListedGroup],
) -> usize {
    let [share, others] = [share, others].map(|listed| {
        listed
            .iter()
            .map(|one| &one.group_id)
            .collect::<BTreeSet<_>>()
    });
    let before = model.groups.len() + model.share_groups.len();
    model.groups.retain(|name, group| {
        others.contains(name) || group.snapshot.coordinator != broker && !share.contains(name)
    });
    model.share_groups.retain(|name, group| {
        share.contains(name) || group.snapshot.coordinator != Some(broker) && !others.contains(name)
    });
    let kept = model.groups.len() + model.share_groups.len();
    if kept < before {
        // They may have moved to another coordinator.
        model.urgent.insert(ProbeSubject::Groups);
        model.changes += 1;
    }
    let is_new = |name: &&&String| {
        !model.groups.contains_key(**name) && !model.share_groups.contains_key(**name)
    };
    kept + share.iter().chain(&others).filter(is_new).count()
}

fn update_listed_group(
    model: &mut RemoteClusterModel,
    decoder: &ProbeDecoder,
    listed: &ListedGroup,
) {
    let group = model
        .groups
        .entry(listed.group_id.clone())
        .or_insert_with(|| {
            model.changes += 1;
            SurveyedGroup::new(decoder.now, decoder.broker, &listed.group_id)
        });
    let kind = one_line(&listed.group_type).to_lowercase();
    let protocol = match kind.as_str() {
        "" | "classic" => Some(GroupType::Classic),
        "consumer" => Some(GroupType::Consumer),
        _ => None,
    };
    group.protocol = protocol;
    // The state of a group in view changes together with its members.
    let is_watched = group.has_members && model.visible_rows.groups.contains(&listed.group_id);
    group.edit(decoder.now, &mut model.changes, |snapshot| {
        snapshot.kind = protocol.unwrap_or(GroupType::Consumer);
        (snapshot.coordinator, snapshot.orphaned) = (decoder.broker, false);
        snapshot.protocol_type = listed.protocol_type.clone();
        if !is_watched {
            snapshot.state = one_line(&listed.group_state).into();
        }
        if protocol.is_none() {
            snapshot.cause = format!("klar does not list the members of {kind} groups");
        }
    });
}

pub fn request_offsets(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let coordinated = model
        .groups_in_view()
        .filter(|group| group.snapshot.coordinator == encoder.broker);
    let mut coordinated = non_empty(
        coordinated.map(|group| (group.offsets_requested_at, group.snapshot.group.clone())),
    )?;
    let mut request = OffsetFetchRequest::default();
    if encoder.version < FIRST_BATCHED_VERSION {
        coordinated.sort();
        if coordinated
            .drain(1..)
            .any(|(requested_at, _)| requested_at.is_none())
        {
            model.urgent.insert(ProbeSubject::GroupDetails);
        }
        (request.group_id, request.topics) = (coordinated[0].1.clone(), None);
        model.brokers.get_mut(&encoder.broker)?.pending_group = request.group_id.clone();
    } else {
        let all_of = |(_, name): &(_, String)| OffsetFetchRequestGroup {
            group_id: name.clone(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        };
        request.groups = coordinated.iter().map(all_of).collect();
    }
    for (_, name) in &coordinated {
        model.groups.get_mut(name)?.offsets_requested_at = Some(encoder.now);
    }
    Some(request.encode(encoder.writer, encoder.version))
}

/// Extracts the offsets from a response's topics. It is a macro because versions before and from 8 have different types
/// with the same fields.
macro_rules! committed {
    ($topics:expr) => {
        $topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|one| {
                Some(GroupOffset {
                    topic: one_line(&topic.name).into(),
                    partition: PartitionIndex(one.partition_index),
                    committed: valid_offset(one.committed_offset)?,
                    leader_epoch: LeaderEpoch(one.committed_leader_epoch),
                    metadata: one.metadata.clone().unwrap_or_default(),
                    at: Time::default(),
                })
            })
        })
    };
}

pub fn handle_offsets(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response = OffsetFetchResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    let mut groups: Vec<(String, i16, Vec<GroupOffset>)> = Vec::new();
    for group in response.groups {
        groups.push((
            group.group_id,
            group.error_code,
            committed!(group.topics).collect(),
        ));
    }
    if decoder.version < FIRST_BATCHED_VERSION
        && let Some(broker) = model.brokers.get(&decoder.broker)
    {
        groups.push((
            broker.pending_group.clone(),
            response.error_code,
            committed!(response.topics).collect(),
        ));
    }
    for (name, code, mut offsets) in groups {
        if !record_group_code(model, decoder, code) {
            continue;
        }

        offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        set_unverified_commits_aside(model, decoder.now, &name, &mut offsets);
        if let Some(group) = model.groups.get_mut(&name) {
            group.offsets_received_at = Some(decoder.now);
            update(&mut group.has_offsets, true, &mut model.changes);
            group.edit(decoder.now, &mut model.changes, |snapshot| {
                snapshot.offsets = offsets
            });
        }
    }
    model.update_followed(decoder.now);
    Ok(())
}

/// Records the error code of one group. A group that has moved, changed its type or disappeared does not count as an
/// error.
pub(super) fn record_group_code(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
    code: i16,
) -> bool {
    if matches!(
        ErrorCode::from_code_or_unknown(code),
        ErrorCode::NotCoordinator | ErrorCode::GroupIdNotFound
    ) {
        model.urgent.insert(ProbeSubject::Groups);
        return false;
    }
    decoder.record_item_code(code)
}
