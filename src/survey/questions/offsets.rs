//! ListOffsets: log start, high watermark and last stable offset of the followed partitions.
//!
//! A high watermark is shown only with a last stable offset that was read after it. In the other order every busy
//! partition would seem to have an open transaction.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_inspect::{Isolation, PartitionSnapshot, Reported};
use klar_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::{Asking, Read, Reading, Subject, Written, offset};
use crate::findings::Findings;

/// Kafka's timestamps for the two ends of a log.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// Growth between two looks that lie further apart is left out of the rates, milliseconds.
const RATE_GAP_MS: i64 = 15_000;

/// What a partition's leader has answered.
#[derive(Debug, Clone, Copy, Default)]
pub struct Ends {
    start: Option<Offset>,
    end: Option<Offset>,
    /// `None` until it was read after `end`.
    stable: Option<Offset>,
    /// When all three were last known.
    complete: Time,
}

pub fn ask_starts(found: &mut Findings, asking: Asking<'_>) -> Written {
    ask(
        found,
        asking,
        (EARLIEST, Isolation::ReadUncommitted),
        |_| true,
    )
}

pub fn ask_ends(found: &mut Findings, asking: Asking<'_>) -> Written {
    ask(found, asking, (LATEST, Isolation::ReadUncommitted), |_| {
        true
    })
}

/// Only a transaction's marker moves it, and that moves the high watermark too: idle partitions are not asked.
pub fn ask_stable(found: &mut Findings, asking: Asking<'_>) -> Written {
    ask(found, asking, (LATEST, Isolation::ReadCommitted), |ends| {
        ends.end.is_some() && ends.stable.is_none()
    })
}

fn ask(
    found: &Findings,
    asking: Asking<'_>,
    (timestamp, isolation): (i64, Isolation),
    is_wanted: fn(Ends) -> bool,
) -> Written {
    let topics = found.followed_where(|topic, partition| {
        let ends = found
            .details
            .get(topic)
            .and_then(|details| details.ends.get(&partition.index));
        partition.leader == Some(asking.broker) && is_wanted(ends.copied().unwrap_or_default())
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
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_starts(found: &mut Findings, reading: &mut Reading) -> Read {
    read(found, reading, |ends, start| ends.start = Some(start))
}

pub fn read_ends(found: &mut Findings, reading: &mut Reading) -> Read {
    read(found, reading, |ends, end| {
        if ends.end.replace(end) != Some(end) {
            ends.stable = None;
        }
    })
}

pub fn read_stable(found: &mut Findings, reading: &mut Reading) -> Read {
    read(found, reading, |ends, stable| {
        ends.stable = Some(stable);
        ends.end = ends.end.map(|end| end.max(stable));
    })
}

fn read(found: &mut Findings, reading: &mut Reading, take: fn(&mut Ends, Offset)) -> Read {
    let answer = ListOffsetsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    let before = found.changes;
    for topic in &answer.topics {
        for one in &topic.partitions {
            let index = PartitionIndex(one.partition_index);
            if reading.accepts(one.error_code)
                && found.partition(&topic.name, index).is_some()
                && let Some(details) = found.details.get_mut(&topic.name)
                && let Some(offset) = offset(one.offset)
            {
                let ends = details.ends.entry(index).or_default();
                take(ends, offset);
                if let (Some(start), Some(end), Some(stable)) = (ends.start, ends.end, ends.stable)
                {
                    let last = std::mem::replace(&mut ends.complete, reading.now);
                    let counts = reading.now <= last.plus_ms(RATE_GAP_MS);
                    found.edit(&topic.name, index, |partition| {
                        show(partition, [start, stable, end], counts)
                    });
                } else if ends.end.is_some() {
                    let missing = if ends.stable.is_none() {
                        Subject::Stable
                    } else {
                        Subject::Starts
                    };
                    found.hurried.insert(missing);
                    found.changes += 1;
                }
            }
        }
    }
    if found.changes != before {
        found.move_lanes();
    }
    Ok(())
}

fn show(partition: &mut PartitionSnapshot, [start, stable, end]: [Offset; 3], counts_growth: bool) {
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

/// Works out what follows from the leader's offsets and size: a replica in sync has everything below the high watermark.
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
        (Offset::NONE, _) => Reported::Placement,
        (_, None) => Reported::Offsets,
        (_, Some(_)) => Reported::Sizes,
    };
}
