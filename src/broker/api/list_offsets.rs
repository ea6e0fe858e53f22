//! ListOffsets (2): the first, the last, or the offset at a time.
//!
//! Special timestamps: −1 latest, −2 earliest, −3 the record with the largest timestamp (KIP-734, version 7),
//! −4 earliest local (version 8), −5 latest tiered (version 9), −6 earliest not yet tiered (version 11). Readers of committed
//! records find nothing from the last stable offset on, and that is their latest one.
//!
//! Differs from Apache Kafka: there is no tiered storage, so −4 equals −2, and −5 and −6 find nothing; a request
//! decompresses at most 8 MiB to find timestamps, and beyond that answers with a batch's first offset; −3 finds the latest
//! committed record, where Kafka finds nothing if a later one is not committed yet.

use std::collections::BTreeMap;

use super::{check_epoch, check_leads, read_code};
use crate::node::Node;
use crate::replicas::Replicas;
use crate::replicas::partition::{Partition, Role};
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_storage::{Disk, LookBudget};
use klar_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use klar_wire::{ErrorCode, Reader};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING: i64 = -6;

/// Special timestamps that came later, with the version that has them.
const SINCE: &[(i64, i16)] = &[
    (MAX_TIMESTAMP, 7),
    (EARLIEST_LOCAL, 8),
    (LATEST_TIERED, 9),
    (EARLIEST_PENDING, 11),
];

/// What was found: timestamp, offset, leader epoch.
type Found = (i64, Offset, LeaderEpoch);

/// Isolation level of consumers that read committed transactions alone.
const READ_COMMITTED: i8 = 1;
const NOTHING: Found = (-1, Offset::NONE, LeaderEpoch::NONE);

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ListOffsetsRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let mut response = ListOffsetsResponse::default();
    let mut budget = LookBudget::default();
    let read_committed = request.isolation_level == READ_COMMITTED;
    let mut times_named: BTreeMap<(&str, i32), u32> = BTreeMap::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let key = (topic.name.as_str(), wanted.partition_index);
            *times_named.entry(key).or_default() += 1;
        }
    }
    let mut places: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let found = match times_named.remove(&(topic.name.as_str(), wanted.partition_index)) {
                // It was answered where it was named first.
                None => continue,
                Some(1) => {
                    let way = (read_committed, &mut budget);
                    find_offset(
                        &mut broker.node,
                        &mut broker.replicas,
                        asked,
                        &topic.name,
                        wanted,
                        way,
                    )
                }
                Some(_) => Err(ErrorCode::InvalidRequest),
            };
            let place = *places.entry(&topic.name).or_insert_with(|| {
                response.topics.push(ListOffsetsTopicResponse {
                    name: topic.name.clone(),
                    partitions: Vec::new(),
                });
                response.topics.len() - 1
            });
            let answered = partition_response(asked, wanted.partition_index, found);
            response.topics[place].partitions.push(answered);
        }
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// First version whose clients know OFFSET_NOT_AVAILABLE (KIP-207).
const KNOWS_NOT_AVAILABLE: i16 = 5;
/// Version from which the answer carries the epoch of the record found.
const LEADER_EPOCH_SINCE: i16 = 4;

fn partition_response(
    asked: &Asked,
    partition_index: i32,
    found: Result<Found, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let error_code = asked.code(found.err().unwrap_or(ErrorCode::None));
    let (timestamp, offset, leader_epoch) = found.unwrap_or(NOTHING);
    ListOffsetsPartitionResponse {
        partition_index,
        error_code,
        timestamp,
        offset: offset.0,
        leader_epoch: match asked.version {
            ..LEADER_EPOCH_SINCE => LeaderEpoch::NONE.0,
            _ => leader_epoch.0,
        },
    }
}

/// The error as clients of this version know it.
fn known_in(version: i16, error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::OffsetNotAvailable if version < KNOWS_NOT_AVAILABLE => {
            ErrorCode::LeaderNotAvailable
        }
        error => error,
    }
}

fn find_offset(
    node: &mut Node,
    replicas: &mut Replicas,
    asked: &Asked,
    topic: &str,
    wanted: &ListOffsetsPartition,
    (read_committed, budget): (bool, &mut LookBudget),
) -> Result<Found, ErrorCode> {
    let special = |(special, _): &&(i64, i16)| *special == wanted.timestamp;
    let since = SINCE.iter().find(special).map_or(0, |(_, since)| *since);
    if asked.version < since || wanted.timestamp < EARLIEST_PENDING {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let id = node.image.topic_named(topic).map(|topic| topic.id);
    let id = id.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let index = usize::try_from(wanted.partition_index).ok();
    let topic = replicas.topics.get_mut(&id);
    let partition = topic
        .zip(index)
        .and_then(|(topic, index)| topic.partitions.get_mut(index))
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check_leads(partition)?;
    check_epoch(partition, wanted.current_leader_epoch)?;
    let below = if read_committed {
        partition.last_stable()
    } else {
        partition.high_watermark
    };
    let found = partition.offset_at(&mut *node.disk, wanted.timestamp, below, budget);
    found.map_err(|error| known_in(asked.version, error))
}

impl Partition {
    /// Finds what was asked for among the records below `committed`.
    fn offset_at(
        &mut self,
        disk: &mut dyn Disk,
        timestamp: i64,
        committed: Offset,
        budget: &mut LookBudget,
    ) -> Result<Found, ErrorCode> {
        // A new leader may not know yet how far its predecessor had come (H4): what it would call not committed may
        // have been readable. What it finds below its high watermark is certain.
        let lags = matches!(&self.role, Role::Leader(leader) if !leader.may_answer_latest());
        let epoch = self.leader_epoch;
        let log = self.log.as_mut().ok_or(ErrorCode::KafkaStorageError)?;
        let below = if lags { log.log_end() } else { committed };
        let found = match timestamp {
            LATEST if lags => return Err(ErrorCode::OffsetNotAvailable),
            LATEST => return Ok((-1, committed, epoch)),
            EARLIEST | EARLIEST_LOCAL => {
                let start = log.log_start();
                // Without a record there, it is the epoch of whoever writes the next one.
                let empty = start == log.log_end();
                let epoch = if empty { epoch } else { log.epochs().at(start) };
                return Ok((-1, start, epoch));
            }
            LATEST_TIERED | EARLIEST_PENDING => return Ok(NOTHING),
            MAX_TIMESTAMP => log.offset_of_max_timestamp(disk, below, budget),
            time => log.offset_for_time(disk, time, below, budget),
        };
        match found.map_err(|error| read_code(&error))? {
            Some(found) if found.offset < committed => {
                Ok((found.timestamp_ms, found.offset, found.leader_epoch))
            }
            _ if lags => Err(ErrorCode::OffsetNotAvailable),
            _ => Ok(NOTHING),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use klar_base::ids::{BrokerEpoch, BrokerId, Time};
    use klar_replica::{Assignment, Leader, LeaderConfig};
    use klar_storage::{Log, LogConfig, MemoryDisk, Opening};
    use klar_wire::records::BatchBuilder;

    use super::*;

    const NOW: Time = Time(0);

    /// One of two replicas that took over a log with records of 10, 30 and 20 ms and knows of the first `committed`
    /// that they are committed.
    fn new_leader(disk: &mut MemoryDisk, committed: i64) -> Partition {
        let opening = Opening::Unclean {
            recovery_point: Offset::ZERO,
        };
        let config = Arc::new(LogConfig::default());
        let opened = Log::open(disk, Path::new("/t-0"), config, NOW, opening);
        let (mut log, _) = opened.expect("a new log");
        for ms in [10, 30, 20] {
            let mut batch = BatchBuilder::new();
            batch.push(ms, None, Some(b"v"), &[]);
            let batch = batch.build().expect("small").into();
            log.append(disk, NOW, batch, LeaderEpoch(0)).expect("fine");
        }
        let replicas = &[BrokerId(1), BrokerId(2)];
        let assignment = Assignment {
            leader_epoch: LeaderEpoch(1),
            partition_epoch: 1,
            replicas,
            isr: replicas,
            recovering: false,
        };
        let (epoch, config) = (BrokerEpoch(1), LeaderConfig::default());
        let (end, committed) = (log.log_end(), Offset(committed));
        let leader = Leader::new(BrokerId(1), epoch, config, assignment, end, committed, NOW);
        Partition {
            role: Role::Leader(Box::new(leader)),
            high_watermark: committed,
            ..Partition::new(log, LeaderEpoch(1))
        }
    }

    #[test]
    fn kip_207_a_new_leader_answers_only_what_is_certain_while_its_high_watermark_lags() {
        let lags = Err(ErrorCode::OffsetNotAvailable);
        let at = |ms, offset| Ok((ms, offset));
        for (committed, timestamp, want) in [
            (1, LATEST, lags),
            (1, EARLIEST, at(-1, 0)),
            (1, MAX_TIMESTAMP, lags),
            (2, MAX_TIMESTAMP, at(30, 1)),
            (1, 10, at(10, 0)),
            (1, 11, lags),
            (2, 11, at(30, 1)),
            (2, 31, lags),
            (3, LATEST, at(-1, 3)),
            (3, MAX_TIMESTAMP, at(30, 1)),
            (3, 31, at(-1, -1)),
        ] {
            let mut disk = MemoryDisk::new();
            let mut partition = new_leader(&mut disk, committed);
            let below = partition.high_watermark;
            let budget = &mut LookBudget::default();
            let found = partition.offset_at(&mut disk, timestamp, below, budget);
            let found = found.map(|(ms, offset, _)| (ms, offset.0));
            assert_eq!(found, want, "{timestamp} with {committed} committed");
        }
    }

    #[test]
    fn old_clients_are_told_that_the_leader_is_not_available() {
        let lags = ErrorCode::OffsetNotAvailable;
        assert_eq!(known_in(4, lags), ErrorCode::LeaderNotAvailable);
        assert_eq!(known_in(5, lags), lags);
    }
}
