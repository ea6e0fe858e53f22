//! A segment cut at every byte and flipped at every bit: above the recovery point the log ends after the last whole
//! batch, below it nothing is cut and only the damaged batch is lost (docs/internals/storage.md, "Opening").

use std::ops::Range;

use bytes::Bytes;
use klar_base::ids::Offset;

use super::support::*;
use crate::{Disk, Log, LogConfig, LogOpenMode, MemoryDisk, ReadError, RecoveryReport};

const BATCHES: usize = 4;
const END: i64 = 3 * BATCHES as i64;
/// Where the leader epoch lies in a batch: the CRC does not cover it.
const EPOCH_BYTES: Range<usize> = 12..16;

/// One segment, and where its batches lie.
struct SegmentFixture {
    disk: MemoryDisk,
    path: std::path::PathBuf,
    file: Vec<u8>,
    stored: Vec<Bytes>,
}

fn one_segment() -> LogConfig {
    LogConfig {
        segment_bytes: 100_000,
        ..cold()
    }
}

impl SegmentFixture {
    fn new() -> SegmentFixture {
        let (mut disk, _, stored) = filled_with(one_segment(), BATCHES, 2);
        let path = dir().join("00000000000000000000.log");
        let file = get_file(&mut disk, &path);
        assert_eq!(file, stored.concat());
        SegmentFixture {
            disk,
            path,
            file,
            stored,
        }
    }

    fn bytes_of(&self, batches: usize) -> usize {
        self.stored[..batches].iter().map(Bytes::len).sum()
    }

    /// Opens a copy of the log whose segment holds `file`.
    fn open_with(&self, file: &[u8], recovery_point: i64) -> (MemoryDisk, Log, RecoveryReport) {
        let mut disk = self.disk.fork();
        put_file(&mut disk, &self.path, file);
        let (log, recovered) = open(&mut disk, one_segment(), unclean(recovery_point));
        log.check_invariants();
        (disk, log, recovered)
    }

    /// The log must hold exactly the batches in `kept`, with the offsets in `damaged` lost.
    fn expect(
        &self,
        (mut disk, mut log, recovered): (MemoryDisk, Log, RecoveryReport),
        kept: &[Bytes],
        damaged: Option<Range<i64>>,
        end: i64,
        what: &str,
    ) {
        assert_eq!(log.log_end(), Offset(end), "{what}");
        let found: Vec<_> = recovered.damages.iter().collect();
        let ranges: Vec<_> = found.iter().map(|d| d.from.0..d.below.0).collect();
        assert_eq!(ranges, Vec::from_iter(damaged.clone()), "{what}");
        assert_eq!(read_all(&mut disk, &mut log, Offset(0)), kept, "{what}");
        for offset in damaged.unwrap_or(0..0) {
            let error = log.read(&mut disk, Offset(offset), Offset(end), 1, true);
            assert!(matches!(error, Err(ReadError::Corrupt { .. })), "{what}");
        }
        self.assert_appendable(disk, log, kept, what);
    }

    /// The log takes another batch, and opening it again shows the same.
    fn assert_appendable(&self, mut disk: MemoryDisk, mut log: Log, kept: &[Bytes], what: &str) {
        let damages = log.damaged_ranges();
        let more = batch(1, b"behind", 1_000_000);
        log.append(&mut disk, NOW, more, EPOCH).unwrap();
        let end = log.log_end();
        let before = read_all(&mut disk, &mut log, Offset(0));
        assert_eq!(before[..kept.len()], *kept, "{what}");
        assert_eq!(before.len(), kept.len() + 1, "{what}");
        let (mut again, recovered) = open(&mut disk, one_segment(), unclean(end.0));
        assert_eq!(again.log_end(), end, "{what}");
        assert_eq!(recovered.truncated_bytes, 0, "{what}");
        assert_eq!(read_all(&mut disk, &mut again, Offset(0)), before, "{what}");
        assert_eq!(again.damaged_ranges().len(), damages.len(), "{what}");
    }
}

#[test]
fn cut_at_every_byte() {
    let victim = SegmentFixture::new();
    for recovery_point in [0, 6, END] {
        for len in 0..=victim.file.len() {
            let what = format!("cut to {len}, recovery point {recovery_point}");
            let whole = (0..=BATCHES).rfind(|n| victim.bytes_of(*n) <= len).unwrap();
            let end = 3 * whole as i64;
            let opened = victim.open_with(&victim.file[..len], recovery_point);
            let kept = &victim.stored[..whole];
            if end >= recovery_point {
                let cut = (len - victim.bytes_of(whole)) as u64;
                assert_eq!(opened.2.truncated_bytes, cut, "{what}");
                victim.expect(opened, kept, None, end, &what);
            } else {
                let mut disk = opened.0.clone();
                assert_eq!(disk.len(&victim.path).unwrap(), len as u64, "{what}");
                let lost = Some(end..recovery_point);
                victim.expect(opened, kept, lost, recovery_point, &what);
            }
        }
    }
}

#[test]
fn flipped_at_every_bit() {
    let victim = SegmentFixture::new();
    for recovery_point in [0, 6, END] {
        for bit in 0..victim.file.len() * 8 {
            let mut file = victim.file.clone();
            file[bit / 8] ^= 1 << (bit % 8);
            let hit = (0..BATCHES)
                .rfind(|n| victim.bytes_of(*n) <= bit / 8)
                .unwrap();
            let what = format!("bit {bit} in batch {hit}, recovery point {recovery_point}");
            let first = 3 * hit as i64;
            let opened = victim.open_with(&file, recovery_point);
            if first < recovery_point {
                let mut kept = victim.stored.clone();
                kept.remove(hit);
                let mut disk = opened.0.clone();
                assert_eq!(get_file(&mut disk, &victim.path), file, "{what}");
                victim.expect(opened, &kept, Some(first..first + 3), END, &what);
            } else if EPOCH_BYTES.contains(&(bit / 8 - victim.bytes_of(hit))) {
                // No checksum covers the epoch: a later one is accepted, and then the following batches are rejected.
                let kept = opened.1.log_end().0 / 3;
                assert!([hit as i64, hit as i64 + 1].contains(&kept), "{what}");
            } else {
                let cut = (victim.file.len() - victim.bytes_of(hit)) as u64;
                assert_eq!(opened.2.truncated_bytes, cut, "{what}");
                victim.expect(opened, &victim.stored[..hit], None, first, &what);
            }
        }
    }
}

#[test]
fn without_a_recovery_point_only_the_torn_tail_is_cut() {
    let victim = SegmentFixture::new();
    let open_with = |file: &[u8]| {
        let mut disk = victim.disk.fork();
        put_file(&mut disk, &victim.path, file);
        let (log, recovered) = open(&mut disk, one_segment(), LogOpenMode::Unknown);
        log.check_invariants();
        assert_eq!(log.recovery_point(), Offset(0), "nothing says it is synced");
        (disk, log, recovered)
    };
    for hit in 0..BATCHES {
        let mut file = victim.file.clone();
        file[victim.bytes_of(hit) + 80] ^= 1;
        let opened = open_with(&file);
        let first = 3 * hit as i64;
        let what = format!("batch {hit}");
        if hit + 1 == BATCHES {
            victim.expect(opened, &victim.stored[..hit], None, first, &what);
        } else {
            let mut kept = victim.stored.clone();
            kept.remove(hit);
            victim.expect(opened, &kept, Some(first..first + 3), END, &what);
        }
    }
    for torn in [1, 50, 61, 70] {
        let opened = open_with(&victim.file[..victim.bytes_of(3) + torn]);
        assert_eq!(opened.2.truncated_bytes, torn as u64);
        victim.expect(opened, &victim.stored[..3], None, 9, "torn");
    }
}

#[test]
fn flipped_after_a_clean_stop_only_the_hit_batch_is_lost() {
    let (mut disk, mut log, stored) = filled(cold(), 20);
    let state = log.close_clean(&mut disk).unwrap();
    let logs: Vec<_> = disk.paths();
    let logs = logs
        .iter()
        .filter(|p| p.extension().is_some_and(|e| e == "log"));
    for path in logs.cloned().collect::<Vec<_>>() {
        let len = disk.len(&path).unwrap();
        for byte in (0..len).step_by(7) {
            let mut disk = disk.fork();
            let mut file = get_file(&mut disk, &path);
            file[byte as usize] ^= 0x10;
            put_file(&mut disk, &path, &file);
            let opening = LogOpenMode::Clean(Box::new(state.clone()));
            let (mut log, recovered) = open(&mut disk, cold(), opening);
            assert!(recovered.clean);
            let found = read_all(&mut disk, &mut log, Offset(0));
            assert_eq!(log.log_end(), Offset(60));
            let missing = stored.iter().filter(|batch| !found.contains(batch));
            assert_eq!(missing.count(), 1, "byte {byte} of {}", path.display());
            assert_eq!(found.len(), 19);
            assert_eq!(log.damaged_ranges().len(), 1);
            assert!(log.problem_description().is_some());
        }
    }
}

#[test]
fn a_missing_segment_below_the_recovery_point_is_a_gap() {
    let (disk, log, stored) = filled(cold(), 30);
    let bases: Vec<Offset> = log.segment_states().map(|s| s.base_offset).collect();
    for (n, base) in bases.iter().enumerate().skip(1) {
        let mut disk = disk.fork();
        let path = dir().join(format!("{:020}.log", base.0));
        disk.remove(&path).unwrap();
        let (mut log, recovered) = open(&mut disk, cold(), unclean(90));
        let below = bases.get(n + 1).copied().unwrap_or(Offset(90));
        let damage = &recovered.damages[0];
        assert_eq!((damage.from, damage.below), (*base, below));
        let lost = ((below - *base) / 3) as usize;
        assert_eq!(
            read_all(&mut disk, &mut log, Offset(0)).len(),
            stored.len() - lost
        );
        let (log, recovered) = open(&mut disk, cold(), unclean(0));
        assert_eq!(log.log_end(), *base);
        assert_eq!(recovered.truncated_bytes > 0, n + 1 < bases.len());
    }
}

#[test]
fn a_batch_hidden_in_a_damaged_record_is_ignored() {
    let mut disk = MemoryDisk::new();
    let mut log = fresh(&mut disk, one_segment());
    let mut hidden = batch(1, b"hidden", 0).to_vec();
    klar_protocol::records::set_base(&mut hidden, Offset(2), EPOCH);
    let outer = batch(3, &hidden, 0);
    log.append(&mut disk, NOW, outer, EPOCH).unwrap();
    log.append(&mut disk, NOW, batch(3, b"next", 0), EPOCH)
        .unwrap();
    let path = dir().join("00000000000000000000.log");
    let mut file = get_file(&mut disk, &path);
    file[61] ^= 1;
    put_file(&mut disk, &path, &file);
    let (mut log, recovered) = open(&mut disk, one_segment(), unclean(6));
    assert_eq!(
        (recovered.damages[0].from, recovered.damages[0].below),
        (Offset(0), Offset(3))
    );
    assert_eq!(read_all(&mut disk, &mut log, Offset(0)).len(), 1);
}

#[test]
fn missing_segments_are_still_known_after_a_clean_stop() {
    for missing in 0..2 {
        let (mut disk, mut log, _) = filled(cold(), 20);
        let bases = Vec::from_iter(log.segment_states().map(|segment| segment.base_offset));
        let state = log.close_clean(&mut disk).unwrap();
        let name = format!("{:020}.log", bases[missing].0);
        disk.remove(&dir().join(name)).unwrap();

        let mut mode = LogOpenMode::Clean(Box::new(state));
        for _ in 0..2 {
            let (mut log, _) = open(&mut disk, cold(), mode);
            let first_missing = log.damaged_ranges().first().map(|damage| damage.from);
            assert_eq!(log.lost_start().or(first_missing), Some(bases[missing]));
            mode = LogOpenMode::Clean(Box::new(log.close_clean(&mut disk).unwrap()));
        }
    }
}
