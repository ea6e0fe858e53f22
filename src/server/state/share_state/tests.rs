//! A share coordinator's shard without a broker: requests in, records out, and the same records read by another shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{BrokerId, PartitionIndex, Time, TopicId};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::ShareStateError::{FencedLeaderEpoch, FencedStateEpoch, Invalid, UnknownPartition};
use super::ShareStateRequest::{Delete, Initialize, Read, ReadSummary, Write};
use super::StoredDeliveryState::{Acknowledged, Archived, Available};
use super::*;
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage};

const TOPIC: TopicId = TopicId([7; 16]);

struct ShareStateFixture {
    shard: ShareStateShard,
    topics: MetadataImage,
    log: Vec<ShareStateRecord>,
}

impl ShareStateFixture {
    fn new(updates_per_snapshot: u32) -> ShareStateFixture {
        let mut topics = MetadataImage::default();
        topics.apply(&MetadataRecord::Topic {
            id: TOPIC,
            name: "t".to_owned(),
        });
        for index in [0, 1] {
            topics.apply(&MetadataRecord::Partition {
                topic: TOPIC,
                index: PartitionIndex(index),
                partition: PartitionImage::new(vec![BrokerId(1)], vec![BrokerId(1)]),
            });
        }
        ShareStateFixture {
            shard: ShareStateShard::new(updates_per_snapshot),
            topics,
            log: Vec::new(),
        }
    }

    fn handle(&mut self, request: ShareStateRequest) -> Result<StoredShareState, ShareStateError> {
        self.handle_for(0, request)
    }

    fn handle_for(
        &mut self,
        partition: i32,
        request: ShareStateRequest,
    ) -> Result<StoredShareState, ShareStateError> {
        let (key, log) = (key(partition), &mut self.log);
        let result = self
            .shard
            .handle(Time::from_ms(5), &self.topics, &key, &request, log);
        self.shard.check_invariants();
        result
    }
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group: "g".to_owned(),
        topic: TOPIC,
        partition,
    }
}

fn batch(first: i64, last: i64, state: StoredDeliveryState, count: i16) -> ShareStateBatch {
    ShareStateBatch::from_wire(first, last, state as i8, count).unwrap()
}

fn initialize(state_epoch: i32, start: i64) -> ShareStateRequest {
    Initialize {
        state_epoch,
        start_offset: optional_offset(start),
    }
}

fn state(epochs: (i32, i32), start: i64, batches: &[ShareStateBatch]) -> StoredShareState {
    StoredShareState {
        state_epoch: epochs.0,
        leader_epoch: epochs.1,
        start_offset: optional_offset(start),
        delivery_complete_count: 0,
        batches: batches.to_vec(),
    }
}

fn states(shard: &ShareStateShard) -> Vec<&StoredShareState> {
    shard.entries().values().map(|entry| &entry.state).collect()
}

fn replay<'a>(log: impl Iterator<Item = &'a (Bytes, Option<Bytes>)>) -> ShareStateShard {
    let mut shard = ShareStateShard::new(0);
    for (key, value) in log {
        let record = ShareStateRecord::decode(key, value.as_deref());
        shard.apply(&record.unwrap().unwrap());
    }
    shard
}

#[test]
fn overlapping_batches_are_merged_by_delivery_count_and_then_by_state() {
    let stored = [batch(0, 9, Available, 2)];
    let table = [
        (
            0,
            batch(10, 12, Available, 2),
            vec![batch(0, 12, Available, 2)],
        ),
        (0, batch(3, 4, Archived, 1), stored.to_vec()),
        (
            5,
            batch(0, 4, Acknowledged, 3),
            vec![batch(5, 9, Available, 2)],
        ),
        (
            0,
            batch(0, 20, Available, 3),
            vec![batch(0, 20, Available, 3)],
        ),
        (30, batch(0, 20, Available, 3), vec![]),
        (
            -1,
            batch(3, 4, Acknowledged, 2),
            vec![
                batch(0, 2, Available, 2),
                batch(3, 4, Acknowledged, 2),
                batch(5, 9, Available, 2),
            ],
        ),
    ];
    for (start, written, expected) in table {
        let mut merged = state((0, 0), 0, &stored);
        merged.merge_write(&state((0, 0), start, &[written]));
        assert_eq!(merged, state((0, 0), start.max(0), &expected));
    }
}

#[test]
fn earlier_epochs_are_fenced_and_a_repeated_initialization_changes_nothing() {
    let mut fixture = ShareStateFixture::new(500);
    let accepted = [batch(6, 7, Acknowledged, 1)];
    let write = |epochs| Write(state(epochs, 5, &accepted));
    assert!(matches!(fixture.handle(write((3, 0))), Err(Invalid(_))));
    assert_eq!(fixture.handle(ReadSummary).unwrap().start_offset, None);
    assert_eq!(
        fixture.handle_for(9, initialize(3, 0)),
        Err(UnknownPartition)
    );
    fixture.handle(initialize(3, 0)).unwrap();
    fixture.handle(Read { leader_epoch: 4 }).unwrap();
    fixture.handle(write((3, 4))).unwrap();
    for (request, error) in [
        (write((3, 3)), FencedLeaderEpoch),
        (Read { leader_epoch: 3 }, FencedLeaderEpoch),
        (write((2, 4)), FencedStateEpoch),
        (initialize(0, -1), FencedStateEpoch),
    ] {
        assert_eq!(fixture.handle(request), Err(error));
    }
    fixture.handle(initialize(3, 0)).unwrap();
    let read = fixture.handle(Read { leader_epoch: 4 });
    assert_eq!(read, Ok(state((3, 4), 5, &accepted)));

    fixture.handle(initialize(4, 1)).unwrap();
    assert_eq!(states(&fixture.shard), [&state((4, 0), 1, &[])]);
    fixture.handle(Delete).unwrap();
    fixture.handle(initialize(0, 0)).unwrap();
    assert_eq!(fixture.handle(write((4, 4))), Err(FencedStateEpoch));
}

/// S2: a new coordinator has the same state, however much of the log was compacted.
#[test]
fn the_log_rebuilds_the_state_wherever_compaction_has_stopped() {
    for seed in 0..20 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut fixture = ShareStateFixture::new(rng.random_range(0..100));
        for step in 0..150 {
            let first = i64::from(step) + rng.random_range(0..200);
            let kind = [Available, Acknowledged, Archived][rng.random_range(0..3)];
            let written = batch(
                first,
                first + rng.random_range(0..3),
                kind,
                rng.random_range(1..4),
            );
            let request = match rng.random_range(0..100) {
                0 => Delete,
                1 => initialize(step, first),
                2..=9 => Read { leader_epoch: step },
                _ => Write(state((i32::MAX, step), i64::from(step), &[written])),
            };
            let partition = rng.random_range(0..2);
            if fixture.handle_for(partition, request).is_err() {
                fixture.handle_for(partition, initialize(0, -1)).unwrap();
            }
        }
        let log: Vec<_> = fixture.log.iter().map(|r| r.encode().unwrap()).collect();
        for cleaned in (0..log.len()).step_by(7).chain([log.len()]) {
            let keys = log[..cleaned].iter().map(|(key, _)| key);
            let newest: BTreeMap<&Bytes, usize> = keys.zip(0..).collect();
            let kept = log.iter().zip(0..);
            let kept = kept.filter(|((key, _), at)| *at >= cleaned || newest[key] == *at);
            let replayed = replay(kept.map(|(record, _)| record));
            assert_eq!(states(&replayed), states(&fixture.shard), "seed {seed}");
        }
    }
}

#[test]
fn the_state_of_a_deleted_topic_is_deleted() {
    let mut fixture = ShareStateFixture::new(500);
    fixture.handle(initialize(0, 0)).unwrap();
    assert_eq!(fixture.shard.delete_unknown_topics(&fixture.topics), []);
    let records = fixture
        .shard
        .delete_unknown_topics(&MetadataImage::default());
    let values: Vec<_> = records.iter().map(|r| r.encode().unwrap().1).collect();
    assert_eq!(values, [None, None]);
    assert!(fixture.shard.entries().is_empty());
}

#[test]
fn coordinator_keys_are_parsed_from_their_end() {
    let mut key = key(3);
    key.group = "a:b".to_owned();
    let text = key.coordinator_key();
    assert_eq!(text, "a:b:BwcHBwcHBwcHBwcHBwcHBw:3");
    assert_eq!(SharePartitionKey::parse(&text), Some(key));
    for invalid in ["", "g", "g:t:0", &text[3..], &text[..text.len() - 1]] {
        assert_eq!(SharePartitionKey::parse(invalid), None, "{invalid}");
    }
}

/// A snapshot and an update, as every later release must read them.
#[test]
fn the_released_format_is_written_and_read() {
    const FROZEN: [(&str, &str); 2] = [
        (
            "0000 000167 07070707070707070707070707070707 00000000",
            "0000 00000000 00000003 00000000 0000000000000002 0000000000000005 0000000000000005 01 01 00 04 00000000",
        ),
        (
            "0001 000167 07070707070707070707070707070707 00000000",
            "0000 00000000 00000000 0000000000000005 02 0000000000000006 0000000000000007 02 0001 00 01 00 04 00000000",
        ),
    ];
    let bytes = |hex: &str| -> Bytes {
        let hex = hex.replace(' ', "");
        let pairs = (0..hex.len()).step_by(2);
        pairs
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    };
    let frozen = FROZEN.map(|(key, value)| (bytes(key), Some(bytes(value))));
    let expected = state((3, 0), 5, &[batch(6, 7, Acknowledged, 1)]);
    assert_eq!(states(&replay(frozen.iter())), [&expected]);
    let mut fixture = ShareStateFixture::new(500);
    fixture.handle(initialize(3, 2)).unwrap();
    fixture.handle(Write(expected)).unwrap();
    let written: Vec<_> = fixture.log.iter().map(|r| r.encode().unwrap()).collect();
    assert_eq!(written, frozen);
}
