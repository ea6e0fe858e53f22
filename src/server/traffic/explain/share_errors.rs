//! The errors of share groups (KIP-932): what the trace shows about a failed acknowledgement, and what to do about each error.

use std::ops::Range;

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::EventKind;
use klar_protocol::fields::{DecodedField, FrameDirection};
use klar_protocol::{ApiKey, ErrorCode};

use super::offsets_text;
use crate::entry::LogEntry;
use crate::ring::RequestRing;
use crate::share_requests::{offset_range, span};
use crate::text::duration_text;
use crate::tree;

/// What an error means in a share group, and the remedy.
pub(super) fn share_advice(api: ApiKey, error: ErrorCode) -> Option<&'static str> {
    use ApiKey::{
        AlterShareGroupOffsets, DeleteShareGroupOffsets, ShareAcknowledge, ShareFetch,
        ShareGroupHeartbeat,
    };
    Some(match (error, api) {
        (ErrorCode::InvalidRecordState, _) => {
            "A member can acknowledge a record only while it holds its lock, and a record whose lock it has lost may be \
             delivered again. If processing takes too long, fetch fewer records, renew their locks, or raise \
             share.record.lock.duration.ms."
        }
        (ErrorCode::ShareSessionNotFound, _) => {
            "A share session ends with its connection, and the member's records are then released. The client must open a \
             new session. The request's acknowledgements were not applied."
        }
        (ErrorCode::InvalidShareSessionEpoch, _) => {
            "Each request of a share session must have the next epoch, and only a ShareFetch can open one. The client must \
             open a new session. The request's acknowledgements were not applied."
        }
        (ErrorCode::ShareSessionLimitReached, _) => {
            "Each share consumer has a session on every broker that it fetches from. Close unused consumers, or raise \
             group.share.max.share.sessions."
        }
        (ErrorCode::FencedStateEpoch, _) => {
            "The group's offsets were reset or deleted after the sender had read its state, so it must read the state again."
        }
        (ErrorCode::CoordinatorNotAvailable, ShareFetch | ShareAcknowledge) => {
            "The leader could not read or write the group's state in __share_group_state. Bring back the brokers of that \
             topic. An acknowledgement with this error may still take effect."
        }
        (ErrorCode::GroupIdNotFound, ShareGroupHeartbeat) => {
            "A share group cannot have the id of a consumer group. If one has this id, choose another."
        }
        (ErrorCode::GroupMaxSizeReached, ShareGroupHeartbeat) => {
            "Run fewer members, or raise group.share.max.size."
        }
        (ErrorCode::NonEmptyGroup, AlterShareGroupOffsets | DeleteShareGroupOffsets) => {
            "Stop the group's members first. One that has crashed remains a member until its session times out."
        }
        _ => return None,
    })
}

/// The acknowledgements of one partition that a broker has refused.
pub(super) struct FailedAcknowledgement<'a> {
    entry: &'a LogEntry,
    topic: &'a str,
    partition: PartitionIndex,
    offsets: Range<Offset>,
}

impl<'a> FailedAcknowledgement<'a> {
    /// `fields` is the partition's struct in the request.
    pub fn new(
        entry: &'a LogEntry,
        topic: &'a str,
        partition: PartitionIndex,
        fields: &DecodedField,
    ) -> Option<FailedAcknowledgement<'a>> {
        let batches = &tree::child(fields, "acknowledgement_batches")?.children;
        let ranges = batches.iter().filter_map(|batch| {
            let first = tree::int(batch, "first_offset")?;
            Some(offset_range(first, tree::int(batch, "last_offset")?))
        });
        Some(FailedAcknowledgement {
            entry,
            topic,
            partition,
            offsets: span(ranges)?,
        })
    }

    fn concerns(&self, topic: &str, partition: PartitionIndex, offsets: &Range<Offset>) -> bool {
        (topic, partition) == (self.topic, self.partition)
            && offsets.start < self.offsets.end
            && self.offsets.start < offsets.end
    }

    pub fn offsets_sentence(&self) -> String {
        format!("The request acknowledges {}.", offsets_text(&self.offsets))
    }

    /// When and where the client last acquired some of the records.
    pub fn acquisition_sentence(&self, ring: &RequestRing) -> Option<String> {
        let row = &self.entry.row;
        let fetch = ring.before(row.id).rev().find(|other| {
            other.api() == Some(ApiKey::ShareFetch)
                && other.is_of_same_client(self.entry)
                && other.row.group == row.group
                && other.row.partitions.iter().any(|listed| {
                    let offsets = listed.offsets.as_ref();
                    offsets.is_some_and(|all| self.concerns(&listed.topic, listed.partition, all))
                })
        })?;
        let age_us = (self.entry.content.real_time_us).saturating_sub(fetch.responded_at_us());
        let place = if fetch.row.broker != row.broker {
            format!(" from broker {}", fetch.row.broker)
        } else if fetch.row.connection != row.connection {
            " on another connection".to_owned()
        } else {
            String::new()
        };
        let response = fetch.content.tree(FrameDirection::Response);
        let lock_ms = (response.body())
            .and_then(|body| u32::try_from(tree::int(body, "acquisition_lock_timeout_ms")?).ok());
        let lock =
            lock_ms.map(|ms| format!(", with a lock of {}", duration_text(u64::from(ms) * 1_000)));
        Some(format!(
            "The client had acquired records of this range{place} {} earlier{}.",
            duration_text(age_us),
            lock.unwrap_or_default()
        ))
    }

    pub fn is_expiry(&self, event: &EventKind) -> bool {
        let EventKind::ShareLocksExpired {
            group,
            topic,
            partition,
            first,
            count,
            ..
        } = event
        else {
            return false;
        };
        let expired = *first..Offset(first.0.saturating_add_unsigned(*count));
        self.entry.row.group.as_ref() == Some(group) && self.concerns(topic, *partition, &expired)
    }
}
