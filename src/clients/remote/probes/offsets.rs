//! ListOffsets: log start, high watermark and last stable offset of the followed partitions.
//!
//! A high watermark is shown only with a last stable offset that was read after it. In the other order every busy
//! partition would seem to have an open transaction.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::{DetailLevel, Isolation, PartitionSnapshot};
use klar_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::{
    ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder, ProbeSubject, valid_offset,
};
use crate::model::RemoteClusterModel;

/// Kafka's timestamps for the two ends of a log.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// Growth between two polls that are further apart than this is left out of the rates.
const RATE_GAP_MS: i64 = 15_000;

/// The offsets that a partition's leader has reported.
#[derive(Debug, Clone, Copy, Default)]
pub struct PolledOffsets {
    start: Option<Offset>,
    end: Option<Offset>,
    /// `None` until it was read after `end`.
    stable: Option<Offset>,
    /// When all three were last known.
    last_complete: Time,
    /// When the high watermark was last requested, and when the request was sent that `end` is the response to.
    requested: Time,
    end_requested: Time,
}

impl PolledOffsets {
    /// Whether the high watermark that is shown was requested after this time.
    pub(super) fn is_newer_than(&self, time: Time) -> bool {
        self.end_requested > time && self.stable.is_some()
    }
}

pub fn request_log_starts(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    request_offsets(
        model,
        encoder,
        (EARLIEST, Isolation::ReadUncommitted),
        |_| true,
    )
}

pub fn request_high_watermarks(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    for (name, details) in &mut model.details {
        let topic = model.topics.get(name);
        for (index, ends) in &mut details.ends {
            let leader = topic.and_then(|topic| topic.partition(*index)?.leader);
            if leader == Some(encoder.broker) {
                ends.requested = encoder.now;
            }
        }
    }

    request_offsets(model, encoder, (LATEST, Isolation::ReadUncommitted), |_| {
        true
    })
}

/// Skips idle partitions: only a transaction marker moves the last stable offset, and that moves the high watermark
/// too.
pub fn request_last_stable(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    request_offsets(model, encoder, (LATEST, Isolation::ReadCommitted), |ends| {
        ends.end.is_some() && ends.stable.is_none()
    })
}

fn request_offsets(
    model: &RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
    (timestamp, isolation): (i64, Isolation),
    is_wanted: fn(PolledOffsets) -> bool,
) -> ProbeEncodeResult {
    let topics = model.followed_where(|topic, partition| {
        let ends = model
            .details
            .get(topic)
            .and_then(|details| details.ends.get(&partition.index));
        partition.leader == Some(encoder.broker) && is_wanted(ends.copied().unwrap_or_default())
    })?;
    let partition = |partition_index| ListOffsetsPartition {
        partition_index,
        timestamp,
        ..ListOffsetsPartition::default()
    };
    let topic = |(name, indexes): (String, Vec<i32>)| ListOffsetsTopic {
        name,
        partitions: indexes.into_iter().map(partition).collect(),
    };
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: i8::from(isolation == Isolation::ReadCommitted),
        topics: topics.into_iter().map(topic).collect(),
        ..ListOffsetsRequest::default()
    };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_log_starts(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    handle_offsets(model, decoder, |ends, start| ends.start = Some(start))
}

pub fn handle_high_watermarks(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    handle_offsets(model, decoder, |ends, end| {
        ends.end_requested = ends.requested;
        if ends.end.replace(end) != Some(end) {
            ends.stable = None;
        }
    })
}

pub fn handle_last_stable(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    handle_offsets(model, decoder, |ends, stable| {
        ends.stable = Some(stable);
        ends.end = ends.end.map(|end| end.max(stable));
    })
}

fn handle_offsets(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
    store: fn(&mut PolledOffsets, Offset),
) -> ProbeDecodeResult {
    let response = ListOffsetsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    let before = model.changes;
    for topic in &response.topics {
        for one in &topic.partitions {
            let index = PartitionIndex(one.partition_index);
            if decoder.record_item_code(one.error_code)
                && model.partition(&topic.name, index).is_some()
                && let Some(details) = model.details.get_mut(&topic.name)
                && let Some(offset) = valid_offset(one.offset)
            {
                let ends = details.ends.entry(index).or_default();
                store(ends, offset);
                if let (Some(start), Some(end), Some(stable)) = (ends.start, ends.end, ends.stable)
                {
                    let last = std::mem::replace(&mut ends.last_complete, decoder.now);
                    let counts = decoder.now <= last.plus_ms(RATE_GAP_MS);
                    model.edit_partition(&topic.name, index, |partition| {
                        apply_offsets(partition, [start, stable, end], counts)
                    });
                } else if ends.end.is_some() {
                    let missing = if ends.stable.is_none() {
                        ProbeSubject::LastStableOffsets
                    } else {
                        ProbeSubject::LogStarts
                    };
                    model.urgent.insert(missing);
                    model.changes += 1;
                }
            }
        }
    }
    if model.changes != before {
        model.update_lanes();
    }
    super::unverified_commits::show_verified_commits(model, decoder.now);
    Ok(())
}

fn apply_offsets(
    partition: &mut PartitionSnapshot,
    [start, stable, end]: [Offset; 3],
    counts_growth: bool,
) {
    if counts_growth {
        let growth = u64::try_from(end - partition.high_watermark).unwrap_or(0);
        partition.records_in = partition.records_in.saturating_add(growth);
    }
    partition.log_start = start.min(end);
    partition.last_stable = stable.max(partition.log_start);
    (partition.high_watermark, partition.log_end) = (end, end);
    partition
        .open_transactions
        .retain(|open| stable < end && (open.first >= stable || stable <= start));
    derive_replicas(partition);
}

pub fn forget_offsets(partition: &mut PartitionSnapshot) {
    partition.log_start = Offset::NONE;
    partition.last_stable = Offset::NONE;
    partition.high_watermark = Offset::NONE;
    partition.log_end = Offset::NONE;
    partition.open_transactions.clear();
    derive_replicas(partition);
}

/// Derives the replicas' state from the leader's offsets and size: an in-sync replica has everything below the high
/// watermark.
pub(super) fn derive_replicas(partition: &mut PartitionSnapshot) {
    for replica in &mut partition.replicas {
        let known = |offset| {
            if replica.in_sync {
                offset
            } else {
                Offset::NONE
            }
        };
        replica.log_start = known(partition.log_start);
        replica.log_end = known(partition.high_watermark);
        replica.high_watermark = replica.log_end;
    }
    let size = partition
        .leader
        .and_then(|leader| partition.replica(leader)?.size);
    partition.bytes = size.map_or(0, |size| size.bytes);
    partition.reported = match (partition.high_watermark, size) {
        (Offset::NONE, _) => DetailLevel::Placement,
        (_, None) => DetailLevel::Offsets,
        (_, Some(_)) => DetailLevel::Sizes,
    };
}
