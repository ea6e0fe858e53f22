//! The age of records: from their timestamps if headers are wrong, and from the file's time if they have none.

use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset};
use klar_base::wall_clock::WallTime;
use klar_protocol::records::{BatchBuilder, CompressionCodec, with_latest_timestamp};

use super::support::*;
use crate::offset_index::{self, HeaderTimestamps};
use crate::{Disk, Log, LogConfig, LogOpenMode, MemoryDisk, RealDisk, TimestampSearchBudget};

/// The current time in these tests.
const NOW_MS: i64 = 100_000;
const RETENTION_MS: i64 = 10_000;

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 250,
        retention_ms: RETENTION_MS,
        ..cold()
    }
}

/// Records with these timestamps under a header that says `header_ms`. One fills a segment.
fn misdated(codec: CompressionCodec, times: &[i64], header_ms: i64) -> Bytes {
    let mut builder = BatchBuilder::new().codec(codec);
    for ms in times {
        let value: Vec<u8> = (0..100).map(|n| (n * 37 + ms % 251) as u8).collect();
        builder.push(*ms, None, Some(&value), &[]);
    }
    with_latest_timestamp(builder.build().unwrap().into(), header_ms)
}

/// Rewrites the index files as an older klar, which trusted producers' timestamps, wrote them.
fn forget_checks(disk: &mut MemoryDisk) {
    for path in disk.paths() {
        if path.extension().is_some_and(|ending| ending == "index") {
            let file = get_file(disk, &path);
            let (mut facts, entries) = offset_index::open(&file).unwrap();
            facts.header_timestamps = HeaderTimestamps::Unchecked;
            put_file(disk, &path, &offset_index::seal(&file[..entries], &facts));
        }
    }
}

/// Three segments of which each holds an old and a young record, a young one, or only old ones; headers are wrong.
fn batches(codec: CompressionCodec) -> [Bytes; 4] {
    let young = NOW_MS - 1_000;
    [
        misdated(codec, &[1_000, 2_000], 1 << 45),
        misdated(codec, &[1_000, young], 1_000),
        misdated(codec, &[young, 3_000], -1),
        misdated(codec, &[young + 500, 5], young + 500),
    ]
}

fn check_ages(disk: &mut dyn Disk, log: &mut Log, what: &str) {
    let young = NOW_MS - 1_000;
    let end = log.log_end();
    let mut find = |log: &mut Log, ms| {
        let found = log.offset_for_time(disk, ms, end, &mut TimestampSearchBudget::default());
        found.unwrap().map(|found| found.offset.0)
    };
    assert_eq!(find(log, 1_500), Some(1), "{what}");
    assert_eq!(find(log, 2_500), Some(3), "{what}");
    assert_eq!(find(log, young + 1), Some(6), "{what}");
    assert_eq!(find(log, young + 501), None, "{what}");
    let latest =
        log.offset_of_max_timestamp(disk, Offset(6), &mut TimestampSearchBudget::default());
    let latest = latest.unwrap().unwrap();
    assert_eq!((latest.offset.0, latest.timestamp_ms), (3, young), "{what}");
    log.apply_retention(disk, WallTime::from_ms(NOW_MS), end)
        .unwrap();
    assert_eq!(log.log_start(), Offset(2), "{what}: only old records go");
}

#[test]
fn record_timestamps_override_wrong_headers_from_an_older_version() {
    for codec in [CompressionCodec::None, CompressionCodec::Lz4] {
        let mut disk = MemoryDisk::new();
        let mut log = fresh(&mut disk, config());
        for batch in batches(codec) {
            log.append(&mut disk, NOW, batch, EPOCH).unwrap();
        }
        assert!(log.segment_states().count() >= 3);
        let mut state = log.close_clean(&mut disk).unwrap();
        forget_checks(&mut disk);
        for facts in &mut state.segments {
            facts.header_timestamps = HeaderTimestamps::Unchecked;
        }
        let clean = LogOpenMode::Clean(Box::new(state));
        for (what, opening) in [
            ("clean", clean),
            ("synced", unclean(8)),
            ("crash", unclean(0)),
        ] {
            let mut disk = disk.fork();
            let (mut log, recovered) = open(&mut disk, config(), opening);
            assert_eq!(recovered.damages, []);
            check_ages(&mut disk, &mut log, what);
            // The verified timestamps are persisted.
            let state = log.close_clean(&mut disk).unwrap();
            let unknown = |facts: &offset_index::SegmentSummary| {
                facts.header_timestamps == HeaderTimestamps::Unchecked && facts.bytes > 0
            };
            assert!(!state.segments.iter().any(unknown), "{what}");
        }
    }
}

#[test]
fn a_follower_takes_timestamps_from_the_replicated_records() {
    for codec in [CompressionCodec::None, CompressionCodec::Lz4] {
        let mut disk = MemoryDisk::new();
        let mut log = fresh(&mut disk, config());
        for batch in batches(codec) {
            log.append(&mut disk, NOW, batch, EPOCH).unwrap();
        }
        let stored = Bytes::from(read_all(&mut disk, &mut log, Offset::ZERO).concat());
        let mut own = MemoryDisk::new();
        let mut follower = fresh(&mut own, config());
        let later = LeaderEpoch(EPOCH.0 + 1);
        follower
            .append_as_follower(&mut own, NOW, &stored, later)
            .unwrap();
        check_ages(&mut own, &mut follower, "a follower");
    }
}

fn undated() -> Bytes {
    misdated(CompressionCodec::None, &[-1], -1)
}

#[test]
fn records_without_a_timestamp_are_as_old_as_the_last_write_to_their_segment() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, config());
    for at in [1_000, 2_000, 3_000] {
        log.append(&mut disk, WallTime::from_ms(at), undated(), EPOCH)
            .unwrap();
    }
    let mut look = |log: &mut Log, ms| {
        let end = log.log_end();
        log.apply_retention(&mut disk, WallTime::from_ms(ms), end)
            .unwrap();
        log.log_start().0
    };
    assert_eq!(look(&mut log, 3_000 + RETENTION_MS), 2);
    assert_eq!(look(&mut log, 3_001 + RETENTION_MS), 3);
}

#[test]
fn after_a_restart_the_disk_knows_when_a_segment_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = RealDisk::new();
    let open = |disk: &mut RealDisk, recovery_point| {
        let config = Arc::new(config());
        Log::open(disk, dir.path(), config, NOW, unclean(recovery_point))
            .unwrap()
            .0
    };
    let mut log = open(&mut disk, 0);
    log.append(&mut disk, NOW, undated(), EPOCH).unwrap();
    let file = std::fs::File::open(dir.path().join("00000000000000000000.log")).unwrap();
    let written = std::time::UNIX_EPOCH + std::time::Duration::from_millis(50_000);
    file.set_modified(written).unwrap();
    let mut log = open(&mut disk, 1);
    for (ms, start) in [(50_000 + RETENTION_MS, 0), (50_001 + RETENTION_MS, 1)] {
        log.apply_retention(&mut disk, WallTime::from_ms(ms), Offset(1))
            .unwrap();
        assert_eq!(log.log_start(), Offset(start));
    }
}

#[test]
fn undated_records_begin_a_new_segment_by_the_brokers_clock() {
    let mut disk = MemoryDisk::new();
    let config = LogConfig {
        segment_ms: 500,
        segment_bytes: 100_000,
        ..cold()
    };
    let mut log = fresh(&mut disk, config);
    for at in [1_000, 1_500, 1_501, 1_600] {
        log.append(&mut disk, WallTime::from_ms(at), undated(), EPOCH)
            .unwrap();
    }
    assert_eq!(log.segment_states().count(), 2);
}

#[test]
fn retention_bytes_0_deletes_all_records() {
    let (mut disk, mut log, _) = filled(cold(), 10);
    for (retention_bytes, start) in [(1, 24), (0, 30)] {
        log.set_config(Arc::new(LogConfig {
            retention_bytes,
            ..cold()
        }));
        log.apply_retention(&mut disk, NOW, Offset(30)).unwrap();
        assert_eq!(
            (log.log_start(), log.log_end()),
            (Offset(start), Offset(30))
        );
    }
    assert_eq!(log.bytes(), 0);
}
