//! Transactions of a log: markers, fences, the last stable offset, and what was aborted, also after crashes, cuts and
//! lost files.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use klar_base::offset_gaps::GapKind;
use klar_base::wall_clock::WallTime;
use klar_protocol::records::{BatchBuilder, EndMarker, set_base};
use proptest::prelude::*;

use super::support::*;
use crate::{
    AppendError, Disk, FirstSequence, Log, LogConfig, LogOpenMode, MarkerAppend, MemoryDisk,
    OpenLogTransaction, RealDisk, dump,
};

fn transactional(producer: i64, epoch: i16, sequence: i32, records: usize) -> Bytes {
    let producer = (ProducerId(producer), ProducerEpoch(epoch));
    let mut batch = BatchBuilder::new()
        .transactional()
        .producer(producer.0, producer.1, sequence);
    for n in 0..records {
        batch.push(1_000 + n as i64, None, Some(b"transactional"), &[]);
    }
    batch.build().unwrap().into()
}

fn marker(producer: i64, epoch: i16, committed: bool, transaction_version: i8) -> MarkerAppend {
    MarkerAppend {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
        end: EndMarker {
            committed,
            coordinator_epoch: LeaderEpoch(5),
        },
        transaction_version,
    }
}

fn aborted(disk: &mut MemoryDisk, log: &mut Log, from: i64, below: i64) -> Vec<(i64, i64, i64)> {
    let found = log
        .aborted_transactions(disk, Offset(from), Offset(below))
        .unwrap();
    let found = found.iter();
    found
        .map(|one| (one.producer.0, one.first_offset.0, one.marker_offset.0))
        .collect()
}

#[test]
fn a_log_knows_its_transactions_after_every_kind_of_start() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    let write = |log: &mut Log, disk: &mut MemoryDisk, producer, sequence| {
        let batch = transactional(producer, 0, sequence, 2);
        log.append(disk, NOW, batch, EPOCH).unwrap();
    };
    write(&mut log, &mut disk, 1, 0);
    write(&mut log, &mut disk, 2, 0);
    write(&mut log, &mut disk, 1, 2);
    log.append_marker(&mut disk, NOW, &marker(1, 0, false, 1), EPOCH)
        .unwrap();
    write(&mut log, &mut disk, 3, 0);
    log.append_marker(&mut disk, NOW, &marker(2, 0, true, 1), EPOCH)
        .unwrap();
    let check = |log: &mut Log, disk: &mut MemoryDisk, what: &str| {
        let stable: Vec<i64> = [1, 6, 7, 9, 10]
            .map(|high_watermark| log.last_stable(Offset(high_watermark)).0)
            .to_vec();
        assert_eq!(stable, [0, 0, 2, 2, 7], "{what}");
        assert_eq!(aborted(disk, log, 0, 10), [(1, 0, 6)], "{what}");
        assert_eq!(aborted(disk, log, 7, 10), [], "{what}");
        let open: Vec<OpenLogTransaction> = log.open_transactions().collect();
        assert_eq!((open.len(), open[0].producer.0, open[0].first.0), (1, 3, 7));
        assert!(log.has_open_transaction(ProducerId(3), ProducerEpoch(0)));
        assert!(!log.has_open_transaction(ProducerId(3), ProducerEpoch(1)));

        let mut gaps = [None; 10];
        gaps[0..2].fill(Some(GapKind::Aborted));
        gaps[4..6].fill(Some(GapKind::Aborted));
        gaps[6] = Some(GapKind::Empty);
        gaps[9] = Some(GapKind::Empty);
        assert_eq!(gap_kinds(disk, log), gaps, "{what}");
    };
    check(&mut log, &mut disk, "as written");
    let state = log.close_clean(&mut disk).unwrap();
    for opening in [LogOpenMode::Clean(Box::new(state)), unclean(10), unclean(0)] {
        for lost in ["", "snapshot", "txnindex"] {
            let mut disk = disk.fork();
            for path in disk.paths() {
                if path.extension().is_some_and(|ending| ending == lost) {
                    put_file(&mut disk, &path, b"KLAR lost");
                }
            }
            let (mut log, _) = open(&mut disk, cold(), opening.clone());
            let what = format!("{opening:?}, lost {lost:?}");
            check(&mut log, &mut disk, &what);
            log.append_marker(&mut disk, NOW, &marker(3, 0, false, 1), EPOCH)
                .unwrap();
            let both = [(1, 0, 6), (3, 7, 10)];
            assert_eq!(aborted(&mut disk, &mut log, 0, 11), both, "{what}");
            assert_eq!(log.last_stable(Offset(11)), Offset(11), "{what}");
        }
    }
}

#[test]
fn a_truncated_marker_aborts_nothing_and_deleted_offsets_are_unknown_after_that() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    log.append(&mut disk, NOW, transactional(1, 0, 0, 3), EPOCH)
        .unwrap();
    log.append_marker(&mut disk, NOW, &marker(1, 0, false, 1), EPOCH)
        .unwrap();
    log.set_log_start(&mut disk, Offset(1)).unwrap();
    assert_eq!(
        gap_kinds(&mut disk, &mut log)[..3],
        [Some(GapKind::Aborted); 3]
    );

    log.truncate_to(&mut disk, NOW, Offset(3)).unwrap();
    let unread = log.offset_gaps().count(&(Offset(0)..Offset(3)));
    assert_eq!(unread.unknown, 3);
    assert_eq!(
        gap_kinds(&mut disk, &mut log),
        [Some(GapKind::Unknown), None, None]
    );
}

#[test]
fn late_batches_and_markers_are_fenced_t4() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    let mut mark = |log: &mut Log, marker| log.append_marker(&mut disk, NOW, &marker, EPOCH);
    // Nothing is known of it: an empty transaction ends.
    mark(&mut log, marker(1, 1, true, 2)).unwrap();
    let mut other = MemoryDisk::new();
    let mut log = fresh(&mut other, cold());
    let mut append = |log: &mut Log, batch| log.append(&mut other, NOW, batch, EPOCH);
    append(&mut log, transactional(1, 1, 0, 1)).unwrap();
    let outside = append(&mut log, produced(1, 1, 1, 1)).unwrap_err();
    assert!(matches!(outside, AppendError::OutsideTransaction { .. }));
    let old = append(&mut log, transactional(1, 0, 1, 1)).unwrap_err();
    assert!(matches!(old, AppendError::FencedProducer { .. }));
    let mut mark = |log: &mut Log, marker| log.append_marker(&mut other, NOW, &marker, EPOCH);
    // With transaction version 2 the marker of epoch 1 ended the transaction before this one.
    let late = mark(&mut log, marker(1, 1, false, 2)).unwrap_err();
    assert!(matches!(late, AppendError::FencedProducer { .. }));
    let zombie = MarkerAppend {
        end: EndMarker {
            committed: true,
            coordinator_epoch: LeaderEpoch(4),
        },
        ..marker(1, 2, true, 2)
    };
    mark(&mut log, marker(1, 2, false, 2)).unwrap();
    // It is retried, because its response was lost.
    mark(&mut log, marker(1, 2, false, 2)).unwrap();
    let fenced = mark(&mut log, zombie).unwrap_err();
    assert!(matches!(fenced, AppendError::FencedCoordinator { .. }));
    assert_eq!(log.last_stable(log.log_end()), log.log_end());
    let mut append = |log: &mut Log, batch| log.append(&mut other, NOW, batch, EPOCH);
    // The marker began a new epoch, whose sequences begin at 0.
    let skipped = append(&mut log, transactional(1, 2, 3, 1)).unwrap_err();
    assert!(matches!(skipped, AppendError::OutOfOrderSequence { .. }));
    append(&mut log, transactional(1, 2, 0, 1)).unwrap();
}

#[test]
fn a_batch_that_overtook_the_first_one_is_rejected() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    // The limit holds for batches of an earlier epoch, too.
    for (epoch, sequence) in [(0, 7), (1, 5), (1, 3), (1, 9), (0, 5)] {
        let first = FirstSequence {
            epoch: ProducerEpoch(epoch),
            sequence,
            epoch_per_transaction: false,
        };
        log.expect_first_sequence(ProducerId(8), first);
    }
    let later = log.append(&mut disk, NOW, transactional(8, 0, 5, 1), EPOCH);
    let refused = matches!(later, Err(AppendError::OutOfOrderSequence { .. }));
    assert!(refused, "{later:?}");
    for sequence in [3, 4] {
        log.append(&mut disk, NOW, transactional(8, 0, sequence, 1), EPOCH)
            .unwrap();
    }
}

#[test]
fn a_producer_with_an_open_transaction_is_never_forgotten() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    log.append(&mut disk, NOW, transactional(1, 0, 0, 1), EPOCH)
        .unwrap();
    log.append(&mut disk, NOW, produced(1, 2, 0, 0), EPOCH)
        .unwrap();
    let later = NOW.plus_ms(log.config().producer_expiration_ms + 1);
    log.expire_idle(later);
    assert_eq!(log.producer_count(), 1);
    log.append_marker(&mut disk, later, &marker(1, 0, true, 1), EPOCH)
        .unwrap();
    let later = later.plus_ms(log.config().producer_expiration_ms + 1);
    log.expire_idle(later);
    assert_eq!(log.producer_count(), 0);
}

#[test]
fn a_coordinator_writes_in_a_transaction_without_sequences() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, cold());
    for _ in 0..3 {
        let appended = log.append(&mut disk, NOW, transactional(4, 0, -1, 1), EPOCH);
        assert!(!appended.unwrap().duplicate);
    }
    assert_eq!(log.last_stable(Offset(3)), Offset(0));
}

#[test]
fn dumps_say_what_is_open_and_what_was_aborted() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("t-0");
    let mut disk = RealDisk::new();
    let (mut log, _) = Log::open(&mut disk, &dir, cold().into(), NOW, unclean(0)).unwrap();
    for (producer, ends) in [(1, true), (2, false)] {
        log.append(&mut disk, NOW, transactional(producer, 0, 0, 1), EPOCH)
            .unwrap();
        if ends {
            log.append_marker(&mut disk, NOW, &marker(producer, 0, false, 1), EPOCH)
                .unwrap();
        }
    }
    log.close_clean(&mut disk).unwrap();
    for (name, line) in [
        (
            "00000000000000000003.snapshot",
            "transaction open from offset 2\n",
        ),
        (
            "00000000000000000000.txnindex",
            "producer 1 from offset 0, marker at 1\n",
        ),
    ] {
        let mut out = Vec::new();
        dump(&dir.join(name), &mut out).unwrap();
        let out = String::from_utf8(out).unwrap();
        assert!(out.contains(line), "{out}");
    }
}

#[derive(Debug, Clone)]
enum Step {
    Write { producer: i64, records: usize },
    WritePlain,
    End { producer: i64, committed: bool },
    Commit { to: u8 },
    Truncate { to: u8 },
    SetLogStart { to: u8 },
    Retain { bytes: i64 },
    Restart { clean: bool },
    LoseLists,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (1..5i64, 1..4usize)
            .prop_map(|(producer, records)| Step::Write { producer, records }),
        2 => Just(Step::WritePlain),
        5 => (1..5i64, any::<bool>())
            .prop_map(|(producer, committed)| Step::End { producer, committed }),
        3 => any::<u8>().prop_map(|to| Step::Commit { to }),
        1 => any::<u8>().prop_map(|to| Step::Truncate { to }),
        1 => any::<u8>().prop_map(|to| Step::SetLogStart { to }),
        1 => (0..3000i64).prop_map(|bytes| Step::Retain { bytes }),
        2 => any::<bool>().prop_map(|clean| Step::Restart { clean }),
        1 => Just(Step::LoseLists),
    ]
}

/// A batch as it was written; `ends` is a marker's verdict.
#[derive(Debug, Clone, Copy)]
struct WrittenBatch {
    first: i64,
    end: i64,
    producer: i64,
    ends: Option<bool>,
}

/// A transaction as a walk over everything written finds it.
#[derive(Debug)]
struct ModelTransaction {
    producer: i64,
    parts: Vec<(i64, i64)>,
    marker: Option<i64>,
    aborted: bool,
}

impl ModelTransaction {
    fn first(&self) -> i64 {
        self.parts[0].0
    }

    /// Its first record at or behind an offset.
    fn first_from(&self, from: i64) -> Option<i64> {
        let left = self.parts.iter().filter(|(_, end)| *end > from);
        left.map(|(first, _)| (*first).max(from)).next()
    }
}

struct LogAndModel {
    disk: MemoryDisk,
    log: Log,
    written: Vec<WrittenBatch>,
    /// The high watermark.
    committed: i64,
}

impl LogAndModel {
    fn new() -> LogAndModel {
        let mut disk = MemoryDisk::new();
        let log = fresh(&mut disk, cold());
        LogAndModel {
            disk,
            log,
            written: Vec::new(),
            committed: 0,
        }
    }

    fn step(&mut self, step: &Step) {
        let end = self.log.log_end().0;
        // An offset that is not committed yet.
        let scaled = |place: u8| self.committed + (end - self.committed) * i64::from(place) / 255;
        match *step {
            Step::Write { producer, records } => {
                self.write(producer, None, transactional(producer, 0, 0, records));
            }
            Step::WritePlain => self.write(-1, None, batch(1, b"plain", 1_000)),
            Step::End {
                producer,
                committed,
            } => {
                let end = marker(producer, 0, committed, 1).end;
                let batch = end.batch(1_000, ProducerId(producer), ProducerEpoch(0));
                self.write(producer, Some(committed), batch.unwrap().into());
            }
            Step::Commit { to } => {
                self.committed = scaled(to);
                self.log.on_replicated(Offset(self.committed));
            }
            Step::Truncate { to } => {
                let to = Offset(scaled(to));
                self.log.truncate_to(&mut self.disk, NOW, to).unwrap();
                let end = self.log.log_end().0;
                self.written.retain(|batch| batch.end <= end);
                self.committed = self.committed.min(end);
            }
            Step::SetLogStart { to } => {
                let start = self.log.log_start().0;
                let to = start + (self.committed - start).max(0) * i64::from(to) / 255;
                self.log.set_log_start(&mut self.disk, Offset(to)).unwrap();
            }
            Step::Retain { bytes } => {
                let config = LogConfig {
                    retention_bytes: bytes,
                    ..cold()
                };
                self.log.set_config(config.into());
                let committed = Offset(self.committed);
                self.log
                    .apply_retention(&mut self.disk, WallTime(0), committed)
                    .unwrap();
                self.log.set_config(cold().into());
            }
            Step::Restart { clean } => {
                let opening = if clean {
                    LogOpenMode::Clean(Box::new(self.log.close_clean(&mut self.disk).unwrap()))
                } else {
                    unclean(self.log.recovery_point().0)
                };
                self.log = open(&mut self.disk, cold(), opening).0;
            }
            Step::LoseLists => {
                for path in self.disk.paths() {
                    if path.extension().is_some_and(|ending| ending == "txnindex") {
                        self.disk.remove(&path).unwrap();
                    }
                }
            }
        }
        self.check(step);
    }

    /// Appends a batch as a follower, which does no producer checks.
    fn write(&mut self, producer: i64, ends: Option<bool>, batch: Bytes) {
        let first = self.log.log_end();
        let mut batch = batch.to_vec();
        set_base(&mut batch, first, EPOCH);
        let batch = Bytes::from(batch);
        let appended = self
            .log
            .append_as_follower(&mut self.disk, NOW, &batch, EPOCH);
        self.written.push(WrittenBatch {
            first: first.0,
            end: appended.unwrap().unwrap().last.0 + 1,
            producer,
            ends,
        });
    }

    fn transactions(&self) -> Vec<ModelTransaction> {
        let mut known: Vec<ModelTransaction> = Vec::new();
        for batch in self.written.iter().filter(|batch| batch.producer > 0) {
            let open = |one: &&mut ModelTransaction| {
                one.producer == batch.producer && one.marker.is_none()
            };
            match (known.iter_mut().find(open), batch.ends) {
                (Some(one), Some(committed)) => {
                    one.marker = Some(batch.first);
                    one.aborted = !committed;
                }
                (Some(one), None) => one.parts.push((batch.first, batch.end)),
                (None, Some(_)) => {}
                (None, None) => known.push(ModelTransaction {
                    producer: batch.producer,
                    parts: vec![(batch.first, batch.end)],
                    marker: None,
                    aborted: false,
                }),
            }
        }
        known
    }

    fn check(&mut self, after: &Step) {
        self.log.check_invariants();
        let known = self.transactions();
        let (start, end) = (self.log.log_start().0, self.log.log_end().0);
        for high_watermark in [self.committed, (self.committed + end) / 2, end] {
            let is_open =
                |one: &&ModelTransaction| one.marker.is_none_or(|marker| marker >= high_watermark);
            let open: Vec<&ModelTransaction> = known.iter().filter(is_open).collect();
            let found = self.log.last_stable(Offset(high_watermark)).0;
            // A transaction whose records are all deleted may or may not hold back consumers: none of it can be read.
            let left = open.iter().filter_map(|one| one.first_from(start));
            let most = left
                .min()
                .map_or(high_watermark, |at| at.min(high_watermark));
            let all = open.iter().map(|one| one.first().max(start));
            let least = all
                .min()
                .map_or(high_watermark, |at| at.min(high_watermark));
            let fits = (least..=most).contains(&found);
            assert!(
                fits,
                "{found} of {least}..={most} at {high_watermark} after {after:?}"
            );
        }
        let middle = (start + end) / 2;
        for (from, below) in [(start, end), (start, middle), (middle, end)] {
            self.check_aborted(&known, from, below, after);
        }
    }

    fn check_aborted(&mut self, known: &[ModelTransaction], from: i64, below: i64, after: &Step) {
        let found = aborted(&mut self.disk, &mut self.log, from, below);
        let what = format!("{found:?} in {from}..{below} after {after:?}");
        for (producer, first, marker) in &found {
            let is_it = |one: &&ModelTransaction| one.aborted && one.marker == Some(*marker);
            let one = known.iter().find(is_it);
            let one = one.unwrap_or_else(|| panic!("not aborted: {what}"));
            assert!(one.producer == *producer && one.first() <= *first, "{what}");
            assert!(*first < below && *marker >= from, "{what}");
        }
        for one in known.iter().filter(|one| one.aborted) {
            let Some(first) = one.first_from(from).filter(|first| *first < below) else {
                continue;
            };
            let listed = found.iter().find(|found| Some(found.2) == one.marker);
            let (_, from, _) = listed.unwrap_or_else(|| panic!("{one:?} is missing: {what}"));
            assert!(*from <= first, "{what}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn read_committed_matches_the_model_t1_t2(
        steps in prop::collection::vec(step(), 1..80),
    ) {
        let mut pair = LogAndModel::new();
        for step in &steps {
            pair.step(step);
        }
    }
}
