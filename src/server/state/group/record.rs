//! The records that a coordinator writes, and their format in `__consumer_offsets`.
//!
//! Except for those of a live reset, the bytes are Kafka's own: a key begins with its kind (also its version) as an int16, a value with its version. A record
//! without a value is a tombstone for its key. klar skips kinds that it does not know, as Kafka does: another
//! coordinator may have written them.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset, TopicId};
use klar_protocol::messages::group_metadata_key::GroupMetadataKey;
use klar_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use klar_protocol::messages::offset_commit_key::OffsetCommitKey;
use klar_protocol::messages::offset_commit_value::OffsetCommitValue;
use klar_protocol::{DecodeError, EncodeError, WireReader, encode_versioned, split_version};

use super::consumer_record::{self, ConsumerPart};
use super::live_reset::{RESET_KIND, ResetRecord, decode_reset, encode_reset};
use super::offsets::CommittedOffset;
use super::share_record::{self, ShareGroupPart};

/// A record in `__consumer_offsets`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecord {
    /// A group's offset for one partition; `None` is a tombstone.
    Offset {
        group: String,
        topic: String,
        partition: i32,
        committed: Option<CommittedOffset>,
    },
    /// A classic group after its last rebalance; `None` is a tombstone.
    Classic {
        group: String,
        state: Option<ClassicRecord>,
    },
    /// A part of a group of the new protocol.
    Consumer { group: String, part: ConsumerPart },
    /// A part of a share group.
    Share { group: String, part: ShareGroupPart },
    /// The progress of a live reset; `None` is a tombstone.
    Reset {
        group: String,
        state: Option<ResetRecord>,
    },
}

/// A classic group as its last rebalance left it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicRecord {
    pub protocol_type: String,
    pub generation: i32,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    /// Since when it is in this state, milliseconds since the Unix epoch.
    pub since_ms: i64,
    pub members: Vec<MemberRecord>,
}

/// One member of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberRecord {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// What it subscribes to, in the bytes of the chosen protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

/// Why bytes are not a coordinator's record.
#[derive(Debug, thiserror::Error)]
pub enum GroupRecordError {
    #[error("the record is truncated")]
    Truncated,
    #[error("a value of kind {kind} has version {version}, which is not known to this klar")]
    Version { kind: i16, version: i16 },
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Kinds of keys. Both of an offset's are read alike.
const OFFSET_KINDS: std::ops::RangeInclusive<i16> = 0..=1;
const OFFSET_KIND: i16 = 1;
const CLASSIC_KIND: i16 = 2;
/// The versions values are written in.
const OFFSET_VERSION: i16 = 3;
/// The version of an offset's value that includes the topic id.
const OFFSET_VERSION_ID: i16 = 4;
/// The only version with an expiry timestamp.
const OFFSET_VERSION_EXPIRES: i16 = 1;
const CLASSIC_VERSION: i16 = 3;
/// The newest versions that can be read.
const NEWEST_OFFSET: i16 = 4;
const NEWEST_CLASSIC: i16 = 4;

/// The value for no expiry timestamp.
const NO_EXPIRY: i64 = -1;

/// An encoded record: its key, and its value unless it is a tombstone.
pub type KeyValue = (Bytes, Option<Bytes>);

impl GroupRecord {
    /// Moves the record's timestamps to another clock. An offset keeps the time for which it is retained.
    pub fn convert_timestamps(&mut self, convert: impl Fn(i64) -> i64) {
        match self {
            GroupRecord::Offset {
                committed: Some(committed),
                ..
            } => {
                let at_ms = convert(committed.at_ms);
                let moved_ms = at_ms.saturating_sub(committed.at_ms);
                committed.at_ms = at_ms;
                committed.expires_ms = committed.expires_ms.map(|ms| ms.saturating_add(moved_ms));
            }
            GroupRecord::Classic {
                state: Some(state), ..
            } => state.since_ms = convert(state.since_ms),
            GroupRecord::Consumer {
                part:
                    ConsumerPart::Pattern {
                        resolved: Some(resolved),
                        ..
                    },
                ..
            } => resolved.at_ms = convert(resolved.at_ms),
            GroupRecord::Reset {
                state: Some(state), ..
            } => {
                // A time in the future would count as now, so the deadlines keep their distance instead.
                let written_ms = convert(state.written_ms);
                let moved_ms = written_ms.saturating_sub(state.written_ms);
                state.written_ms = written_ms;
                for deadline_ms in state.fence_deadlines_ms.values_mut() {
                    *deadline_ms = deadline_ms.saturating_add(moved_ms);
                }
            }
            GroupRecord::Offset { .. }
            | GroupRecord::Reset { .. }
            | GroupRecord::Classic { .. }
            | GroupRecord::Consumer { .. }
            | GroupRecord::Share { .. } => {}
        }
    }

    /// The record as key and value.
    ///
    /// # Errors
    /// A text longer than the wire can carry.
    pub fn encode(&self) -> Result<KeyValue, EncodeError> {
        match self {
            GroupRecord::Offset {
                group,
                topic,
                partition,
                committed,
            } => {
                let key = OffsetCommitKey {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition: *partition,
                };
                let key = encode_versioned(OFFSET_KIND, |w| key.encode(w, OFFSET_KIND))?;
                let value = committed.as_ref().map(encode_offset).transpose()?;
                Ok((key, value))
            }
            GroupRecord::Classic { group, state } => {
                let key = GroupMetadataKey {
                    group: group.clone(),
                };
                let key = encode_versioned(CLASSIC_KIND, |w| key.encode(w, CLASSIC_KIND))?;
                let value = state.as_ref().map(|state| {
                    let value = state.to_message();
                    encode_versioned(CLASSIC_VERSION, |w| value.encode(w, CLASSIC_VERSION))
                });
                Ok((key, value.transpose()?))
            }
            GroupRecord::Consumer { group, part } => part.encode(group),
            GroupRecord::Share { group, part } => part.encode(group),
            GroupRecord::Reset { group, state } => encode_reset(group, state.as_ref()),
        }
    }

    pub(super) fn is_tombstone(&self) -> bool {
        match self {
            GroupRecord::Offset { committed, .. } => committed.is_none(),
            GroupRecord::Classic { state, .. } => state.is_none(),
            GroupRecord::Consumer { part, .. } => part.is_tombstone(),
            GroupRecord::Share { part, .. } => part.is_tombstone(),
            GroupRecord::Reset { state, .. } => state.is_none(),
        }
    }

    /// Whether it is the tombstone of the group itself.
    pub(super) fn is_group_tombstone(&self) -> bool {
        let of_group = match self {
            GroupRecord::Offset { .. } | GroupRecord::Reset { .. } => false,
            GroupRecord::Classic { .. } => true,
            GroupRecord::Consumer { part, .. } => matches!(part, ConsumerPart::Group(_)),
            GroupRecord::Share { part, .. } => matches!(part, ShareGroupPart::Group(_)),
        };
        of_group && self.is_tombstone()
    }

    /// The group it is about.
    pub fn group(&self) -> &str {
        let (GroupRecord::Offset { group, .. }
        | GroupRecord::Classic { group, .. }
        | GroupRecord::Consumer { group, .. }
        | GroupRecord::Share { group, .. }
        | GroupRecord::Reset { group, .. }) = self;
        group
    }

    /// Reads a record; `None` if it is of a kind this klar does not know.
    ///
    /// # Errors
    /// Bytes that are not what their kind says.
    pub fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<GroupRecord>, GroupRecordError> {
        let (kind, mut key) = split_version(key).ok_or(GroupRecordError::Truncated)?;
        if OFFSET_KINDS.contains(&kind) {
            let key = OffsetCommitKey::decode(&mut key, kind)?;
            let committed = value.map(|value| decode_offset(value, kind)).transpose()?;
            return Ok(Some(GroupRecord::Offset {
                group: key.group,
                topic: key.topic,
                partition: key.partition,
                committed,
            }));
        }
        if kind == CLASSIC_KIND {
            let key = GroupMetadataKey::decode(&mut key, kind)?;
            let state = value.map(decode_classic).transpose()?;
            let group = key.group;
            return Ok(Some(GroupRecord::Classic { group, state }));
        }
        if kind == RESET_KIND {
            return decode_reset(&mut key, value).map(Some);
        }
        if share_record::is_share_kind(kind) {
            return share_record::decode(kind, &mut key, value).map(Some);
        }
        consumer_record::decode(kind, &mut key, value)
    }
}

pub(super) fn split_value_version(
    value: &[u8],
    kind: i16,
    newest: i16,
) -> Result<(i16, WireReader), GroupRecordError> {
    let (version, reader) = split_version(value).ok_or(GroupRecordError::Truncated)?;
    if (0..=newest).contains(&version) {
        Ok((version, reader))
    } else {
        Err(GroupRecordError::Version { kind, version })
    }
}

fn encode_offset(committed: &CommittedOffset) -> Result<Bytes, EncodeError> {
    let value = OffsetCommitValue {
        offset: committed.offset.0,
        leader_epoch: committed.leader_epoch.0,
        metadata: committed.metadata.clone(),
        commit_timestamp: committed.at_ms,
        expire_timestamp: committed.expires_ms.unwrap_or(NO_EXPIRY),
        topic_id: committed.topic_id,
    };
    let version = match committed.topic_id == TopicId::ZERO {
        _ if committed.expires_ms.is_some() => OFFSET_VERSION_EXPIRES,
        true => OFFSET_VERSION,
        false => OFFSET_VERSION_ID,
    };
    encode_versioned(version, |writer| value.encode(writer, version))
}

fn decode_offset(value: &[u8], kind: i16) -> Result<CommittedOffset, GroupRecordError> {
    let (version, mut reader) = split_value_version(value, kind, NEWEST_OFFSET)?;
    let value = OffsetCommitValue::decode(&mut reader, version)?;
    Ok(CommittedOffset {
        offset: Offset(value.offset),
        leader_epoch: LeaderEpoch(value.leader_epoch),
        metadata: value.metadata,
        at_ms: value.commit_timestamp,
        expires_ms: Some(value.expire_timestamp).filter(|at| *at != NO_EXPIRY),
        topic_id: value.topic_id,
    })
}

fn decode_classic(value: &[u8]) -> Result<ClassicRecord, GroupRecordError> {
    let (version, mut reader) = split_value_version(value, CLASSIC_KIND, NEWEST_CLASSIC)?;
    let value = GroupMetadataValue::decode(&mut reader, version)?;
    Ok(ClassicRecord {
        protocol_type: value.protocol_type,
        generation: value.generation,
        protocol: value.protocol,
        leader: value.leader,
        since_ms: value.current_state_timestamp,
        members: value.members.into_iter().map(to_member_record).collect(),
    })
}

fn to_member_record(member: MemberMetadata) -> MemberRecord {
    MemberRecord {
        id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        rebalance_timeout_ms: member.rebalance_timeout,
        session_timeout_ms: member.session_timeout,
        subscription: member.subscription,
        assignment: member.assignment,
    }
}

impl ClassicRecord {
    fn to_message(&self) -> GroupMetadataValue {
        let member = |member: &MemberRecord| MemberMetadata {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.subscription.clone(),
            assignment: member.assignment.clone(),
        };
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.since_ms,
            members: self.members.iter().map(member).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn offsets_are_encoded_as_kafka_does() {
        let record = GroupRecord::Offset {
            group: "g".to_owned(),
            topic: "t".to_owned(),
            partition: 3,
            committed: Some(CommittedOffset {
                offset: Offset(7),
                leader_epoch: LeaderEpoch(2),
                metadata: "m".to_owned(),
                at_ms: 5,
                expires_ms: None,
                topic_id: TopicId::ZERO,
            }),
        };
        let (key, value) = record.encode().expect("it is short");
        assert_eq!(hex(&key), "0001000167000174 00000003".replace(' ', ""));
        let wanted = "0003 0000000000000007 00000002 00016d 0000000000000005";
        let value = value.expect("it has one");
        assert_eq!(hex(&value), wanted.replace(' ', ""));
        let read = GroupRecord::decode(&key, Some(&value)).expect("it is ours");
        assert_eq!(read, Some(record));
    }

    #[test]
    fn unknown_kinds_are_skipped_and_truncated_records_are_errors() {
        let unknown = GroupRecord::decode(&[0, 99, 1, 2], Some(&[0, 0]));
        assert!(matches!(unknown, Ok(None)));
        assert!(matches!(
            GroupRecord::decode(&[0], None),
            Err(GroupRecordError::Truncated)
        ));
        let cut = GroupRecord::decode(&[0, 2, 0, 9, b'g'], None);
        assert!(matches!(cut, Err(GroupRecordError::Decode(_))));
    }

    #[test]
    fn a_group_round_trips_and_a_missing_value_is_a_tombstone() {
        let member = MemberRecord {
            id: "c-1".to_owned(),
            instance_id: Some("i".to_owned()),
            client_id: "c".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            rebalance_timeout_ms: 9,
            session_timeout_ms: 8,
            subscription: Bytes::from_static(b"s"),
            assignment: Bytes::from_static(b"a"),
        };
        let state = ClassicRecord {
            protocol_type: "consumer".to_owned(),
            generation: 4,
            protocol: Some("range".to_owned()),
            leader: Some("c-1".to_owned()),
            since_ms: 11,
            members: vec![member],
        };
        for state in [Some(state), None] {
            let group = "g".to_owned();
            let record = GroupRecord::Classic { group, state };
            let (key, value) = record.encode().expect("it is short");
            let read = GroupRecord::decode(&key, value.as_deref()).expect("it is ours");
            assert_eq!(read, Some(record));
        }
    }
}
