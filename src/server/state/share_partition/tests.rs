//! Tables for acquiring and acknowledging, and a seeded model test that compares the ranges with one state per offset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_base::plants::{PlantedBug, plant_bug};
use klar_model::{MAX_SHARE_RANGES_SHOWN, ShareGroupSettings, SharePartitionSnapshot};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{
    AcknowledgeError, AcquireLimits, SharePartition, ShareWriteToken, parse_acknowledgements,
};
use crate::share_state::{ShareStateBatch, StoredDeliveryState, StoredShareState};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const LOCK_MS: i64 = 1_000;

/// First offset, last offset and delivery count.
type AcquiredOffsets = (i64, i64, i16);

/// A leader on a log of equal batches, and a coordinator that keeps one state per offset.
struct QueueFixture {
    partition: SharePartition,
    settings: ShareGroupSettings,
    now: Time,
    batch_records: i64,
    log_end: i64,
    stored_start: i64,
    stored: BTreeMap<i64, (i16, StoredDeliveryState)>,
}

impl QueueFixture {
    fn new(batch_records: i64, log_end: i64) -> QueueFixture {
        let stored = StoredShareState::default();
        let mut fixture = QueueFixture {
            partition: SharePartition::load(&stored, Offset(0), Offset(log_end)),
            settings: ShareGroupSettings {
                lock_duration_ms: LOCK_MS as i32,
                delivery_count_limit: 5,
                max_record_locks: 100,
                allows_renewal: true,
                ..ShareGroupSettings::default()
            },
            now: Time(0),
            batch_records,
            log_end,
            stored_start: 0,
            stored: BTreeMap::new(),
        };
        assert_eq!(fixture.fetch("a", 10), [], "the start offset is not stored");
        fixture.store();
        fixture
    }

    fn fetch(&mut self, member: &str, max_records: i64) -> Vec<AcquiredOffsets> {
        self.fetch_with(member, max_records, 500, false)
    }

    fn fetch_with(
        &mut self,
        member: &str,
        max_records: i64,
        batch_size: i64,
        is_record_limit: bool,
    ) -> Vec<AcquiredOffsets> {
        let limits = AcquireLimits {
            max_records,
            batch_size,
            is_record_limit,
        };
        let (partition, member) = (&mut self.partition, Arc::from(member));
        let mut fetch = partition.begin_acquisition(self.now, &member, limits, &self.settings);
        while let Some(next) = partition
            .next_offset(&fetch)
            .filter(|next| next.0 < self.log_end)
        {
            let batch_end = (next.0 / self.batch_records + 1) * self.batch_records;
            partition.acquire(&mut fetch, Offset(batch_end));
        }
        partition.check();
        let acquired = fetch.acquired.into_iter();
        acquired
            .map(|one| {
                (
                    one.offsets.start.0,
                    one.offsets.end.0 - 1,
                    one.delivery_count,
                )
            })
            .collect()
    }

    fn acknowledge(
        &mut self,
        member: &str,
        batches: &[(i64, i64, &[i8])],
    ) -> Result<u64, AcknowledgeError> {
        let ranges = parse_acknowledgements(batches.iter().copied(), true)?;
        let result = self
            .partition
            .acknowledge(self.now, &member.into(), &ranges, &self.settings);
        self.partition.check();
        result
    }

    fn pass_ms(&mut self, ms: i64) {
        self.now = self.now.plus_ms(ms);
        self.partition.expire_locks(self.now, &self.settings);
    }

    /// The coordinator gets the next write. The leader does not learn of it yet.
    fn write(&mut self) -> Option<ShareWriteToken> {
        let (token, state) = self.partition.next_write(0)?;
        let start = state.start_offset.unwrap().0;
        if token.replaces_state {
            self.stored.clear();
            self.stored_start = start;
            return Some(token);
        }
        self.stored_start = self.stored_start.max(start);
        for batch in state.batches {
            for offset in batch.first.0..=batch.last.0 {
                let new = (batch.delivery_count, batch.state);
                let known = self.stored.entry(offset).or_insert(new);
                *known = new.max(*known);
            }
        }
        self.stored = self.stored.split_off(&self.stored_start);
        Some(token)
    }

    fn store(&mut self) {
        while let Some(token) = self.write() {
            self.partition.on_stored(token);
        }
        self.partition.check();
    }

    fn change_leader(&mut self) {
        let batches = self
            .stored
            .iter()
            .map(|(offset, (delivery_count, state))| ShareStateBatch {
                first: Offset(*offset),
                last: Offset(*offset),
                state: *state,
                delivery_count: *delivery_count,
            });
        let start = Offset(self.stored_start);
        let stored = StoredShareState {
            start_offset: Some(start),
            batches: batches.collect(),
            ..StoredShareState::default()
        };
        self.partition = SharePartition::load(&stored, start, Offset(self.log_end));
        self.partition.check();
    }

    fn snapshot(&self) -> SharePartitionSnapshot {
        let mut snapshot = SharePartitionSnapshot::new("g", "t", PartitionIndex(0));
        self.partition.describe(&mut snapshot);
        snapshot
    }
}

#[test]
fn the_acquire_mode_and_the_batch_size_shape_what_is_acquired() {
    let table: [(i64, i64, bool, &[AcquiredOffsets]); 6] = [
        (1, 500, false, &[(0, 9, 1)]),
        (25, 500, false, &[(0, 29, 1)]),
        (25, 10, false, &[(0, 9, 1), (10, 19, 1), (20, 29, 1)]),
        (35, 15, false, &[(0, 19, 1), (20, 39, 1)]),
        (25, 10, true, &[(0, 24, 1)]),
        (5_000, 500, false, &[(0, 99, 1)]),
    ];
    for (max_records, batch_size, is_record_limit, expected) in table {
        let mut queue = QueueFixture::new(10, 1_000);
        assert_eq!(
            queue.fetch_with("a", max_records, batch_size, is_record_limit),
            expected
        );
        let next = expected.last().unwrap().1 + 1;
        let rest = Vec::from_iter((next < 100).then_some((next, next, 1)));
        assert_eq!(queue.fetch_with("b", 1, 1, true), rest);
    }
}

#[test]
fn a_batch_that_a_record_limit_has_cut_is_completed_but_not_a_hole_in_the_stored_state() {
    let mut queue = QueueFixture::new(10, 100);
    assert_eq!(queue.fetch_with("a", 2, 500, true), [(0, 1, 1)]);
    queue.acknowledge("a", &[(0, 1, &[RELEASE])]).unwrap();
    queue.store();
    assert_eq!(queue.fetch("a", 1), [(0, 1, 2), (2, 9, 1)]);

    assert_eq!(queue.fetch("a", 40), [(10, 49, 1)]);
    let accepted: [(i64, i64, &[i8]); 2] = [(0, 9, &[ACCEPT]), (49, 49, &[ACCEPT])];
    queue.acknowledge("a", &accepted).unwrap();
    queue.store();
    queue.change_leader();
    assert_eq!(queue.fetch("a", 1), [(10, 19, 1)]);
}

#[test]
fn an_acknowledgement_that_spans_the_start_offset_needs_records_in_flight() {
    let mut queue = QueueFixture::new(10, 20);
    queue.fetch("a", 10);
    queue.acknowledge("a", &[(0, 9, &[ACCEPT])]).unwrap();
    assert_eq!(
        queue.acknowledge("a", &[(9, 10, &[ACCEPT])]),
        Err(AcknowledgeError::NothingInFlight)
    );
    queue.fetch("a", 10);
    queue.acknowledge("a", &[(9, 10, &[ACCEPT])]).unwrap();
    assert_eq!(queue.partition.start_offset(), Offset(11));
}

#[test]
fn one_unfinished_record_stops_new_ones_at_the_limit_on_locks() {
    let mut queue = QueueFixture::new(10, 1_000);
    queue.fetch("a", 500);
    queue.acknowledge("a", &[(1, 99, &[ACCEPT])]).unwrap();
    assert_eq!(queue.fetch("b", 500), []);
    assert_eq!(queue.snapshot().completed_count, 99);
    queue.acknowledge("a", &[(0, 0, &[RELEASE])]).unwrap();
    assert_eq!(queue.fetch("b", 500), [], "the release is not stored");
    queue.store();
    assert_eq!(queue.fetch("b", 500), [(0, 0, 2)]);
    queue.acknowledge("b", &[(0, 0, &[REJECT])]).unwrap();
    assert_eq!(queue.fetch("b", 500), [(100, 199, 1)]);
}

#[test]
fn s4_batches_are_halved_until_the_last_attempt_has_one_record() {
    let mut queue = QueueFixture::new(16, 16);
    queue.settings.delivery_count_limit = 6;
    let attempts = [
        (0, 15, 1),
        (0, 15, 2),
        (0, 15, 3),
        (0, 7, 4),
        (0, 3, 5),
        (0, 0, 6),
        (1, 1, 6),
    ];
    for expected in attempts {
        assert_eq!(queue.fetch("a", 500), [expected]);
        queue.pass_ms(LOCK_MS);
        queue.store();
    }
    assert_eq!(queue.partition.start_offset(), Offset(2));
    queue.settings.delivery_count_limit = 4;
    assert_eq!(queue.fetch("a", 500), [(8, 8, 4)], "a lower limit archives");
}

#[test]
fn refused_acknowledgements_change_nothing() {
    use AcknowledgeError::*;
    type Batches<'a> = &'a [(i64, i64, &'a [i8])];
    let table: [(Batches<'_>, AcknowledgeError); 11] = [
        (&[(3, 2, &[ACCEPT])], Unordered),
        (&[(4, 5, &[ACCEPT]), (0, 1, &[ACCEPT])], Unordered),
        (&[(0, 2, &[])], WrongTypeCount),
        (&[(-1, i64::MAX, &[ACCEPT, ACCEPT])], WrongTypeCount),
        (&[(0, 1, &[ACCEPT, 5])], WrongType(5)),
        (&[(0, 1, &[ACCEPT]), (1, 2, &[ACCEPT])], OffsetNotAcquired),
        (&[(0, 10, &[ACCEPT])], ForeignBatch),
        (&[(0, 9, &[ACCEPT]), (20, 20, &[ACCEPT])], FirstNotInFlight),
        (&[(0, i64::MAX, &[ACCEPT])], LastNotInFlight),
        (
            &[(i64::MAX - 1, i64::MAX, &[ACCEPT, REJECT])],
            FirstNotInFlight,
        ),
        (&[(0, 1, &[ACCEPT, RENEW])], RenewalDisabled),
    ];
    let mut queue = QueueFixture::new(10, 20);
    queue.settings.allows_renewal = false;
    assert_eq!(
        queue.acknowledge("a", &[(0, 0, &[ACCEPT])]),
        Err(NothingInFlight)
    );
    queue.fetch("a", 10);
    queue.fetch("b", 10);
    let before = queue.snapshot();
    for (batches, error) in table {
        assert_eq!(queue.acknowledge("a", batches), Err(error), "{batches:?}");
        assert_eq!(queue.snapshot(), before);
    }
}

#[test]
fn a_renewed_lock_outlasts_the_others() {
    let mut queue = QueueFixture::new(10, 10);
    queue.fetch("a", 10);
    queue.pass_ms(LOCK_MS - 1);
    let version = queue.acknowledge("a", &[(4, 5, &[RENEW])]);
    assert_eq!(version, Ok(queue.partition.stored_version()));
    queue.pass_ms(1);
    queue.store();
    assert_eq!(queue.fetch("b", 10), [(0, 3, 2), (6, 9, 2)]);
    queue.partition.postpone_locks(1_000);
    queue.pass_ms(LOCK_MS - 1);
    assert_eq!(queue.snapshot().locked_count, 10);
}

#[test]
fn gaps_and_deleted_records_need_no_acknowledgement() {
    let mut queue = QueueFixture::new(10, i64::MAX / 2);
    queue.partition.skip_gap(Offset(1 << 40));
    assert_eq!(queue.partition.start_offset(), Offset(1 << 40));

    let mut queue = QueueFixture::new(10, 100);
    queue.settings.dead_letter_topic = Some("dlq.t".to_owned());
    queue.fetch("a", 20);
    queue.acknowledge("a", &[(0, 0, &[REJECT])]).unwrap();
    assert_eq!(queue.partition.archiving().count(), 0, "it is not stored");
    queue.store();
    assert!(queue.partition.skip_deleted(Offset(15)));
    queue.acknowledge("a", &[(1, 19, &[ACCEPT])]).unwrap();
    let record = queue.partition.archiving().next().unwrap();
    queue.partition.finish_archiving(record);
    assert_eq!(queue.partition.start_offset(), Offset(20));
}

#[test]
fn what_is_stored_about_lost_records_does_not_apply_to_their_successors() {
    for (first_accepted, expected) in [(0, vec![(10, 19, 1)]), (1, vec![(0, 0, 1), (10, 19, 1)])] {
        let mut queue = QueueFixture::new(10, 20);
        queue.fetch("a", 20);
        queue
            .acknowledge("a", &[(first_accepted, 19, &[ACCEPT])])
            .unwrap();
        queue.store();
        queue.log_end = 10;
        queue.change_leader();
        queue.store();
        queue.log_end = 20;
        queue.change_leader();
        assert_eq!(queue.fetch("a", 20), expected);
    }
}

#[test]
fn a_snapshot_lists_a_limited_number_of_ranges() {
    let mut queue = QueueFixture::new(1_000, 1_000);
    queue.fetch("a", 1);
    let types = [RELEASE, ACCEPT].repeat(500);
    queue.acknowledge("a", &[(0, 999, &types)]).unwrap();
    let snapshot = queue.snapshot();
    assert_eq!(snapshot.ranges.len(), MAX_SHARE_RANGES_SHOWN);
    assert_eq!(snapshot.truncated_from, Some(Offset(256)));
}

/// What the members know.
#[derive(Default)]
struct QueueModel {
    locks: BTreeMap<i64, (&'static str, Time)>,
    /// The delivery count of each record's last delivery.
    counts: BTreeMap<i64, i16>,
    /// Accepted or rejected, with the version that confirms it.
    unconfirmed: Vec<(i64, u64)>,
    finished: BTreeSet<i64>,
    confirmed: BTreeSet<i64>,
}

impl QueueModel {
    fn fetch(&mut self, queue: &mut QueueFixture, member: &'static str, rng: &mut SmallRng) {
        let (max_records, is_record_limit) = (rng.random_range(1..20), rng.random());
        let mut total = 0;
        for (first, last, count) in queue.fetch_with(member, max_records, 5, is_record_limit) {
            assert!(count <= queue.settings.delivery_count_limit, "S4");
            for offset in first..=last {
                let lock = (member, queue.now.plus_ms(LOCK_MS));
                assert_eq!(self.locks.insert(offset, lock), None, "S1");
                assert!(!self.confirmed.contains(&offset), "S2");
                self.counts.insert(offset, count);
                total += 1;
            }
        }
        assert!(!is_record_limit || total <= max_records);
    }

    fn acknowledge(&mut self, queue: &mut QueueFixture, member: &'static str, rng: &mut SmallRng) {
        let first = queue.partition.start_offset().0 + rng.random_range(0..8);
        let types: Vec<i8> = (0..rng.random_range(1..4))
            .map(|_| rng.random_range(1..=4))
            .collect();
        let last = first + types.len() as i64 - 1;
        let holds = |offset| self.locks.get(&offset).is_some_and(|lock| lock.0 == member);
        let result = queue.acknowledge(member, &[(first, last, &types)]);
        assert_eq!(result.is_ok(), (first..=last).all(holds), "S1");
        let Ok(version) = result else {
            return;
        };
        for (offset, kind) in (first..).zip(types) {
            self.locks.remove(&offset);
            if kind == RENEW {
                self.locks
                    .insert(offset, (member, queue.now.plus_ms(LOCK_MS)));
            } else if kind != RELEASE {
                self.unconfirmed.push((offset, version));
                self.finished.insert(offset);
            }
        }
    }
}

fn run_model(seed: u64) {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let mut queue = QueueFixture::new(rng.random_range(1..8), 420);
    queue.settings.max_record_locks = 20;
    queue.settings.delivery_count_limit = rng.random_range(2..7);
    queue.settings.dead_letter_topic = rng.random_bool(0.5).then(|| "dlq.t".to_owned());
    let (mut model, mut in_flight) = (QueueModel::default(), None);
    for _ in 0..1_000 {
        let member = ["a", "b"][rng.random_range(0..2)];
        match rng.random_range(0..100) {
            0..25 => model.fetch(&mut queue, member, rng),
            25..60 => model.acknowledge(&mut queue, member, rng),
            // A write that is replaced here was stored, but its response was lost.
            60..73 => in_flight = queue.write(),
            73..85 => in_flight
                .take()
                .into_iter()
                .for_each(|token| queue.partition.on_stored(token)),
            85..91 => {
                queue.pass_ms(rng.random_range(0..LOCK_MS));
                model.locks.retain(|_, lock| lock.1 > queue.now);
            }
            91..93 => {
                queue.partition.release_member(member, &queue.settings);
                model.locks.retain(|_, lock| lock.0 != member);
            }
            93..99 => {
                for record in queue.partition.archiving().take(5).collect::<Vec<_>>() {
                    queue.partition.finish_archiving(record);
                }
            }
            _ => {
                queue.change_leader();
                (model.locks, model.unconfirmed, in_flight) = Default::default();
            }
        }
        let stored = queue.partition.stored_version();
        let confirmed = model
            .unconfirmed
            .iter()
            .filter(|(_, version)| *version <= stored);
        model.confirmed.extend(confirmed.map(|(offset, _)| *offset));
        let limit = queue.settings.delivery_count_limit;
        let exhausted = model.counts.iter().filter(|(_, count)| **count == limit);
        model.finished.extend(exhausted.map(|(offset, _)| *offset));
        model
            .counts
            .retain(|offset, _| !model.finished.contains(offset));
        let start = queue.partition.start_offset().0;
        assert_eq!(model.finished.range(..start).count() as i64, start, "S3");
        assert_eq!(queue.snapshot().locked_count as usize, model.locks.len());
        queue.partition.check();
    }
    assert!(queue.partition.start_offset() > Offset(0));
}

#[test]
fn random_histories_keep_s1_to_s4() {
    (0..30).for_each(run_model);
}

#[test]
fn the_model_catches_the_planted_bugs() {
    for bug in [
        PlantedBug::AcquiresLockedRecords,
        PlantedBug::AcceptsForeignAcknowledgements,
        PlantedBug::ConfirmsUnstoredAcknowledgements,
        PlantedBug::SkipsReleasedRecords,
        PlantedBug::IgnoresDeliveryLimit,
    ] {
        let _guard = plant_bug(bug);
        let fails = |seed| std::panic::catch_unwind(|| run_model(seed)).is_err();
        assert!((0..30).any(fails), "{bug:?}");
    }
}
