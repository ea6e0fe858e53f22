//! The stored form of a group of the new protocol (KIP-848): one record for each part that changes independently.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::TopicId;
use klar_protocol::messages::consumer_group_current_member_assignment_key as current_key;
use klar_protocol::messages::consumer_group_current_member_assignment_value as current_value;
use klar_protocol::messages::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
use klar_protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataValue,
};
use klar_protocol::messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use klar_protocol::messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use klar_protocol::messages::consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey;
use klar_protocol::messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use klar_protocol::messages::consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey;
use klar_protocol::messages::consumer_group_target_assignment_member_value as target_value;
use klar_protocol::messages::consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey;
use klar_protocol::messages::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use klar_protocol::{EncodeError, WireReader, WireWriter, encode_versioned};

use super::classic::protocols_bytes;
use super::partitions::PartitionSet;
use super::record::{GroupRecord, GroupRecordError, KeyValue, split_value_version};

/// One record of a group; `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerPart {
    /// The group itself.
    Group(Option<GroupEpoch>),
    /// A member's metadata and subscription.
    Member {
        id: String,
        info: Option<ConsumerMemberInfo>,
    },
    /// The group epoch the target assignment was made for.
    TargetEpoch(Option<i32>),
    /// A member's target assignment.
    Target {
        id: String,
        partitions: Option<PartitionSet>,
    },
    /// A member's current assignment.
    Current {
        id: String,
        current: Option<CurrentAssignment>,
    },
    /// The topics that a regular expression matches.
    Pattern {
        pattern: String,
        resolved: Option<ResolvedPattern>,
    },
}

/// The group epoch, which grows when members, subscriptions or topics change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    /// A hash of the subscribed topics and their partition counts; 0 if there are none.
    pub topics_hash: i64,
}

/// A member's metadata and subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerMemberInfo {
    /// `group.instance.id`: a static member.
    pub instance_id: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// The topics it names, sorted.
    pub topics: Vec<String>,
    /// The regular expression it subscribes to.
    pub pattern: Option<String>,
    /// How long it may take to revoke partitions; −1 if it was not given.
    pub rebalance_timeout_ms: i32,
    /// The assignor it wants.
    pub assignor: Option<String>,
    /// Its JoinGroup metadata, if it uses the classic protocol.
    pub classic: Option<ClassicMemberInfo>,
}

impl ConsumerMemberInfo {
    /// The size of the member's metadata.
    pub(super) fn metadata_bytes(&self) -> usize {
        let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let texts = [&self.instance_id, &self.rack, &self.pattern, &self.assignor];
        let texts: usize = texts.into_iter().map(text).sum();
        let topics: usize = self.topics.iter().map(String::len).sum();
        let classic = self.classic.as_ref();
        texts
            + topics
            + self.client_id.len()
            + classic.map_or(0, |classic_info| protocols_bytes(&classic_info.protocols))
    }
}

/// The metadata of a classic member in a consumer-protocol group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClassicMemberInfo {
    pub session_timeout_ms: i32,
    /// Its protocols (assignors) in order of preference, each with its metadata.
    pub protocols: Vec<(String, Bytes)>,
}

/// Where a member is on its way to its target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReconciliationState {
    /// It has everything it can have in its epoch.
    #[default]
    Stable,
    /// It must revoke partitions and has not confirmed that yet.
    UnrevokedPartitions,
    /// Some of its target partitions still belong to other members.
    UnreleasedPartitions,
}

/// What a member owns, as far as the coordinator knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch; −2 for a static member that has left temporarily.
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: ReconciliationState,
    pub assigned: PartitionSet,
    /// It still owns these until it confirms their revocation.
    pub revoking: PartitionSet,
    /// The epoch in which it got each assigned or revoking partition.
    pub assignment_epochs: AssignmentEpochs,
}

/// Epochs by partition.
pub type AssignmentEpochs = BTreeMap<(TopicId, i32), i32>;

impl CurrentAssignment {
    /// What the member is assigned, and what it has not revoked yet.
    pub fn owned(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.assigned.iter().chain(self.revoking.iter())
    }

    /// Sets the assignment epochs: from `before` where present, otherwise `epoch`.
    #[must_use]
    pub(super) fn with_assignment_epochs(
        mut self,
        before: &AssignmentEpochs,
        epoch: i32,
    ) -> CurrentAssignment {
        let dated = |at| (at, before.get(&at).copied().unwrap_or(epoch));
        self.assignment_epochs = self.owned().map(dated).collect();
        self
    }
}

/// The topics a regular expression stood for when it was last resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedPattern {
    pub topics: Vec<String>,
    /// When, milliseconds since the Unix epoch.
    pub at_ms: i64,
}

/// Kinds of keys.
const GROUP: i16 = 3;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const PATTERN: i16 = 16;
/// The version every value is written in, and the newest that can be read.
const VERSION: i16 = 0;

impl ReconciliationState {
    /// Kafka's name for it.
    pub fn name(self) -> &'static str {
        match self {
            ReconciliationState::Stable => "STABLE",
            ReconciliationState::UnrevokedPartitions => "UNREVOKED_PARTITIONS",
            ReconciliationState::UnreleasedPartitions => "UNRELEASED_PARTITIONS",
        }
    }

    fn code(self) -> i8 {
        match self {
            ReconciliationState::Stable => 0,
            ReconciliationState::UnrevokedPartitions => 1,
            ReconciliationState::UnreleasedPartitions => 2,
        }
    }

    /// An unknown state is treated as stable.
    fn from_code(code: i8) -> ReconciliationState {
        match code {
            1 => ReconciliationState::UnrevokedPartitions,
            2 => ReconciliationState::UnreleasedPartitions,
            _ => ReconciliationState::Stable,
        }
    }
}

fn value<T>(
    of: Option<&T>,
    body: impl FnOnce(&T, &mut WireWriter) -> Result<(), EncodeError>,
) -> Result<Option<Bytes>, EncodeError> {
    of.map(|of| encode_versioned(VERSION, |w| body(of, w)))
        .transpose()
}

impl ConsumerPart {
    pub(super) fn is_tombstone(&self) -> bool {
        match self {
            ConsumerPart::Group(epoch) => epoch.is_none(),
            ConsumerPart::Member { info, .. } => info.is_none(),
            ConsumerPart::TargetEpoch(epoch) => epoch.is_none(),
            ConsumerPart::Target { partitions, .. } => partitions.is_none(),
            ConsumerPart::Current { current, .. } => current.is_none(),
            ConsumerPart::Pattern { resolved, .. } => resolved.is_none(),
        }
    }

    pub(super) fn encode(&self, group: &str) -> Result<KeyValue, EncodeError> {
        let group_id = group.to_owned();
        Ok(match self {
            ConsumerPart::Group(epoch) => {
                let key = ConsumerGroupMetadataKey { group_id };
                let key = encode_versioned(GROUP, |w| key.encode(w, GROUP))?;
                (key, value(epoch.as_ref(), encode_epoch)?)
            }
            ConsumerPart::Member { id, info } => {
                let member_id = id.clone();
                let key = ConsumerGroupMemberMetadataKey {
                    group_id,
                    member_id,
                };
                let key = encode_versioned(MEMBER, |w| key.encode(w, MEMBER))?;
                (key, value(info.as_ref(), encode_member_info)?)
            }
            ConsumerPart::TargetEpoch(epoch) => {
                let key = ConsumerGroupTargetAssignmentMetadataKey { group_id };
                let key = encode_versioned(TARGET_EPOCH, |w| key.encode(w, TARGET_EPOCH))?;
                (key, value(epoch.as_ref(), encode_target_epoch)?)
            }
            ConsumerPart::Target { id, partitions } => {
                let member_id = id.clone();
                let key = ConsumerGroupTargetAssignmentMemberKey {
                    group_id,
                    member_id,
                };
                let key = encode_versioned(TARGET, |w| key.encode(w, TARGET))?;
                (key, value(partitions.as_ref(), encode_target)?)
            }
            ConsumerPart::Current { id, current } => {
                let member_id = id.clone();
                let key = current_key::ConsumerGroupCurrentMemberAssignmentKey {
                    group_id,
                    member_id,
                };
                let key = encode_versioned(CURRENT, |w| key.encode(w, CURRENT))?;
                (key, value(current.as_ref(), encode_current)?)
            }
            ConsumerPart::Pattern { pattern, resolved } => {
                let regular_expression = pattern.clone();
                let key = ConsumerGroupRegularExpressionKey {
                    group_id,
                    regular_expression,
                };
                let key = encode_versioned(PATTERN, |w| key.encode(w, PATTERN))?;
                (key, value(resolved.as_ref(), encode_resolved)?)
            }
        })
    }
}

fn encode_epoch(epoch: &GroupEpoch, w: &mut WireWriter) -> Result<(), EncodeError> {
    let message = ConsumerGroupMetadataValue {
        epoch: epoch.epoch,
        metadata_hash: epoch.topics_hash,
    };
    message.encode(w, VERSION)
}

fn encode_member_info(info: &ConsumerMemberInfo, w: &mut WireWriter) -> Result<(), EncodeError> {
    let info = info.clone();
    let message = ConsumerGroupMemberMetadataValue {
        instance_id: info.instance_id,
        rack_id: info.rack,
        client_id: info.client_id,
        client_host: info.client_host,
        subscribed_topic_names: info.topics,
        subscribed_topic_regex: info.pattern,
        rebalance_timeout_ms: info.rebalance_timeout_ms,
        server_assignor: info.assignor,
        classic_member_metadata: info.classic.map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .into_iter()
                .map(|(name, metadata)| ClassicProtocol { name, metadata })
                .collect(),
        }),
    };
    message.encode(w, VERSION)
}

fn encode_target_epoch(epoch: &i32, w: &mut WireWriter) -> Result<(), EncodeError> {
    let message = ConsumerGroupTargetAssignmentMetadataValue {
        assignment_epoch: *epoch,
    };
    message.encode(w, VERSION)
}

fn encode_target(partitions: &PartitionSet, w: &mut WireWriter) -> Result<(), EncodeError> {
    let topic = |(topic_id, indexes): (_, &std::collections::BTreeSet<i32>)| {
        let partitions = indexes.iter().copied().collect();
        target_value::TopicPartition {
            topic_id,
            partitions,
        }
    };
    let message = target_value::ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: partitions.topics().map(topic).collect(),
    };
    message.encode(w, VERSION)
}

fn encode_current(current: &CurrentAssignment, w: &mut WireWriter) -> Result<(), EncodeError> {
    let since = |topic, index: &i32| current.assignment_epochs.get(&(topic, *index)).copied();
    let topic = |(topic_id, indexes): (_, &std::collections::BTreeSet<i32>)| {
        current_value::TopicPartitions {
            topic_id,
            partitions: indexes.iter().copied().collect(),
            assignment_epochs: indexes.iter().map(|index| since(topic_id, index)).collect(),
        }
    };
    let message = current_value::ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(),
        assigned_partitions: current.assigned.topics().map(topic).collect(),
        partitions_pending_revocation: current.revoking.topics().map(topic).collect(),
    };
    message.encode(w, VERSION)
}

fn encode_resolved(resolved: &ResolvedPattern, w: &mut WireWriter) -> Result<(), EncodeError> {
    let message = ConsumerGroupRegularExpressionValue {
        topics: resolved.topics.clone(),
        // Kafka stores the metadata offset here; klar resolves the pattern again after every topic change.
        version: 0,
        timestamp: resolved.at_ms,
    };
    message.encode(w, VERSION)
}

/// Reads a record of one of these kinds; `None` if it is of another.
pub(super) fn decode(
    kind: i16,
    key: &mut WireReader,
    value: Option<&[u8]>,
) -> Result<Option<GroupRecord>, GroupRecordError> {
    let value = value.map(|value| split_value_version(value, kind, VERSION));
    let mut value = value.transpose()?.map(|(_, reader)| reader);
    let (group, part) = match kind {
        GROUP => {
            let key = ConsumerGroupMetadataKey::decode(key, kind)?;
            let epoch = value.as_mut().map(decode_epoch).transpose()?;
            (key.group_id, ConsumerPart::Group(epoch))
        }
        MEMBER => {
            let key = ConsumerGroupMemberMetadataKey::decode(key, kind)?;
            let info = value.as_mut().map(decode_member_info).transpose()?;
            let id = key.member_id;
            (key.group_id, ConsumerPart::Member { id, info })
        }
        TARGET_EPOCH => {
            let key = ConsumerGroupTargetAssignmentMetadataKey::decode(key, kind)?;
            let epoch = value.as_mut().map(decode_target_epoch).transpose()?;
            (key.group_id, ConsumerPart::TargetEpoch(epoch))
        }
        TARGET => {
            let key = ConsumerGroupTargetAssignmentMemberKey::decode(key, kind)?;
            let partitions = value.as_mut().map(decode_target).transpose()?;
            let id = key.member_id;
            (key.group_id, ConsumerPart::Target { id, partitions })
        }
        CURRENT => {
            let key = current_key::ConsumerGroupCurrentMemberAssignmentKey::decode(key, kind)?;
            let current = value.as_mut().map(decode_current).transpose()?;
            let id = key.member_id;
            (key.group_id, ConsumerPart::Current { id, current })
        }
        PATTERN => {
            let key = ConsumerGroupRegularExpressionKey::decode(key, kind)?;
            let resolved = value.as_mut().map(decode_resolved).transpose()?;
            let pattern = key.regular_expression;
            (key.group_id, ConsumerPart::Pattern { pattern, resolved })
        }
        _ => return Ok(None),
    };
    Ok(Some(GroupRecord::Consumer { group, part }))
}

fn decode_epoch(value: &mut WireReader) -> Result<GroupEpoch, GroupRecordError> {
    let value = ConsumerGroupMetadataValue::decode(value, VERSION)?;
    Ok(GroupEpoch {
        epoch: value.epoch,
        topics_hash: value.metadata_hash,
    })
}

fn decode_member_info(value: &mut WireReader) -> Result<ConsumerMemberInfo, GroupRecordError> {
    let value = ConsumerGroupMemberMetadataValue::decode(value, VERSION)?;
    Ok(ConsumerMemberInfo {
        instance_id: value.instance_id,
        rack: value.rack_id,
        client_id: value.client_id,
        client_host: value.client_host,
        topics: value.subscribed_topic_names,
        pattern: value.subscribed_topic_regex,
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor,
        classic: value.classic_member_metadata.map(to_classic_info),
    })
}

fn to_classic_info(value: ClassicMemberMetadata) -> ClassicMemberInfo {
    let protocols = value.supported_protocols.into_iter();
    ClassicMemberInfo {
        session_timeout_ms: value.session_timeout_ms,
        protocols: protocols.map(|p| (p.name, p.metadata)).collect(),
    }
}

fn decode_target_epoch(value: &mut WireReader) -> Result<i32, GroupRecordError> {
    let value = ConsumerGroupTargetAssignmentMetadataValue::decode(value, VERSION)?;
    Ok(value.assignment_epoch)
}

fn decode_target(value: &mut WireReader) -> Result<PartitionSet, GroupRecordError> {
    let value = target_value::ConsumerGroupTargetAssignmentMemberValue::decode(value, VERSION)?;
    let topics = value.topic_partitions.into_iter();
    Ok(topics
        .flat_map(|t| {
            t.partitions
                .into_iter()
                .map(move |index| (t.topic_id, index))
        })
        .collect())
}

fn decode_current(value: &mut WireReader) -> Result<CurrentAssignment, GroupRecordError> {
    let value = current_value::ConsumerGroupCurrentMemberAssignmentValue::decode(value, VERSION)?;
    let mut since = AssignmentEpochs::new();
    let mut partitions = |topics: Vec<current_value::TopicPartitions>| {
        let mut all = PartitionSet::default();
        for topic in topics {
            let epochs = topic.assignment_epochs.unwrap_or_default();
            for (n, index) in topic.partitions.into_iter().enumerate() {
                all.insert(topic.topic_id, index);
                if let Some(epoch) = epochs.get(n) {
                    since.insert((topic.topic_id, index), *epoch);
                }
            }
        }
        all
    };
    let current = CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: ReconciliationState::from_code(value.state),
        assigned: partitions(value.assigned_partitions),
        revoking: partitions(value.partitions_pending_revocation),
        assignment_epochs: AssignmentEpochs::new(),
    };
    // Records from before KIP-1251 have no assignment epochs.
    Ok(current.with_assignment_epochs(&since, value.member_epoch))
}

fn decode_resolved(value: &mut WireReader) -> Result<ResolvedPattern, GroupRecordError> {
    let value = ConsumerGroupRegularExpressionValue::decode(value, VERSION)?;
    Ok(ResolvedPattern {
        topics: value.topics,
        at_ms: value.timestamp,
    })
}
