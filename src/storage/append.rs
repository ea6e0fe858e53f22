//! Appending: what a leader or follower does with a batch that arrived.
//!
//! A batch costs at most one copy in memory (none when its bytes are nobody else's) and one write call.
//! Either the whole batch is in the log afterwards or the log is as it was: a short write is rolled
//! back, and if even that fails, before the next append.

use bytes::{Bytes, BytesMut};
use klar_base::ids::{LeaderEpoch, Offset, Time};
use klar_base::plants::{Plant, planted};
use klar_wire::records::{
    BatchError, BatchHeader, BatchView, batches, set_base, set_log_append_time,
};

use super::aborted::ABORTED_IN_SEGMENT;
use super::config::{LogConfig, TimestampType};
use super::disk::Disk;
use super::error::{AppendError, StorageError};
use super::log::{Log, Note};
use super::producers::{Marker, Verdict};
use super::segment::{LOG, Segment, file};
use super::snapshots::drop_old_snapshots;
use super::stable::AbortedLoader;
use super::tail::Tail;

/// Batches up to this size are copied so that they do not hold on to the frame they came in.
pub const COPIED_BYTES: usize = 8 * 1024;

/// What became of an appended batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base: Offset,
    pub last: Offset,
    /// The broker's stamp, if the topic uses LogAppendTime; −1 otherwise. Of a duplicate, its latest timestamp.
    pub log_append_time_ms: i64,
    /// The batch was appended before, at these offsets: nothing was written now.
    pub duplicate: bool,
}

impl Log {
    /// Appends one batch as the partition's leader: gives it offsets and the leader's epoch. The caller
    /// has validated its contents, and hands in bytes that keep little else alive: the tail may hold them and
    /// counts only what they are.
    pub fn append(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        batch: Bytes,
        as_leader: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        let header = self.config.inspect(&batch)?;
        self.finish_cut(disk, now)?;
        if let Verdict::Duplicate(known) = self.producers.judge(&header)?
            && !planted(Plant::AcceptsDuplicates)
        {
            if known.last_offset >= self.sync.recovery_point {
                // Read back it would be there, but after a failed sync nothing says that it stays.
                self.sync.check_writable(&self.dir)?;
            }
            return Ok(Appended {
                base: known.base_offset,
                last: known.last_offset,
                log_append_time_ms: known.max_timestamp_ms,
                duplicate: true,
            });
        }
        self.append_next(disk, now, batch, as_leader)
    }

    /// Appends the marker that ends a producer's transaction here, as the partition's leader.
    pub fn append_marker(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        marker: &Marker,
        as_leader: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        self.finish_cut(disk, now)?;
        self.producers.judge_marker(marker)?;
        let batch = marker
            .end
            .batch(now.as_ms(), marker.producer, marker.epoch)?;
        self.append_next(disk, now, batch.into(), as_leader)
    }

    /// Appends a batch that was judged.
    fn append_next(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        batch: Bytes,
        as_leader: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        let base = self.log_end();
        let mut batch = writable(batch);
        set_base(&mut batch, base, as_leader);
        if self.config.timestamp_type == TimestampType::LogAppendTime {
            set_log_append_time(&mut batch, now.as_ms());
        }
        let header = BatchHeader::parse(&batch)?;
        let batch = batch.freeze();
        self.write_batch(disk, now, &header, Some(header.max_timestamp_ms), &batch)?;
        let limit = self.config.tail_bytes;
        self.tail.push(base, batch, limit, self.followed);
        Ok(Appended {
            base,
            last: header.last_offset(),
            log_append_time_ms: self.config.stamp(header.max_timestamp_ms),
            duplicate: false,
        })
    }

    /// Appends batches that the leader of `leader_epoch` sent, with their offsets and epochs; they must continue this log.
    pub fn append_as_follower(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<Appended>, AppendError> {
        let mut appended: Option<Appended> = None;
        self.finish_cut(disk, now)?;
        for batch in batches(records) {
            let batch = batch?;
            let header = *batch.header();
            // The leader's log may be compacted: then some of its batches have no records any more.
            check_counts(&header, 0)?;
            if header.base_offset != self.log_end() {
                return Err(AppendError::NotNext {
                    expected: self.log_end(),
                    found: header.base_offset,
                });
            }
            // The leader corrected the headers of its own epoch. Earlier ones may come from an older klar.
            let latest = if header.leader_epoch >= leader_epoch {
                Some(header.max_timestamp_ms)
            } else {
                batch.latest_timestamp(&mut 0)
            };
            self.write_batch(disk, now, &header, latest, batch.bytes())?;
            let limit = self.config.tail_bytes;
            self.tail
                .hold_followed(header.base_offset, batch.bytes(), limit);
            let first = appended.map_or(header.base_offset, |earlier| earlier.base);
            appended = Some(Appended {
                base: first,
                last: header.last_offset(),
                log_append_time_ms: -1,
                duplicate: false,
            });
        }
        Ok(appended)
    }

    /// Has the newest batch stay in memory, however long it is, because followers are about to read it.
    pub fn set_followed(&mut self, followed: bool) {
        self.followed = followed;
        if !followed {
            self.tail.let_large_go();
        }
    }

    /// Every replica that counts has read up to here.
    pub fn on_replicated(&mut self, upto: Offset) {
        self.producers.on_committed(upto);
        if upto >= self.log_end() {
            self.tail.let_large_go();
        }
    }

    /// Writes a batch whose header is final. `latest_ms`: the latest timestamp of its records.
    fn write_batch(
        &mut self,
        disk: &mut dyn Disk,
        now: Time,
        header: &BatchHeader,
        latest: Option<i64>,
        batch: &[u8],
    ) -> Result<(), AppendError> {
        self.sync.check_writable(&self.dir)?;
        self.attempt(disk, |log, disk| {
            log.roll_back_torn(disk)?;
            log.write_owner(disk)?;
            log.ready_active(disk)?;
            let active = log.segments.active();
            if let Some(cause) = active.roll_cause(&log.config, now, header, batch.len()) {
                log.roll(disk, cause)?;
            }
            let begins = log.epochs.assign(header.leader_epoch, header.base_offset);
            if begins || log.epochs_ahead {
                let written = log.write_epochs(disk);
                if written.is_err() {
                    log.epochs_ahead |= log.epochs.truncate(header.base_offset);
                }
                written?;
            }
            log.write_at_end(disk, batch)
        })?;
        let interval = self.config.index_interval_bytes;
        self.segments
            .active_mut()
            .appended(now, header, latest, interval);
        let noted = BatchView::first(batch).map(|batch| self.producers.note(&batch, now));
        if let Ok(Some(aborted)) = noted {
            self.segments.note_aborted(aborted);
        }
        self.last_append = now;
        Ok(())
    }

    /// Runs a step that writes, and notes its outcome.
    pub(super) fn attempt<T>(
        &mut self,
        disk: &mut dyn Disk,
        step: impl FnOnce(&mut Log, &mut dyn Disk) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let result = step(self, disk);
        self.note_outcome(&result);
        result
    }

    /// Notes when writing begins to fail and when it works again.
    pub(super) fn note_outcome<T>(&mut self, result: &Result<T, StorageError>) {
        let path = || self.dir.clone();
        match (result, &self.trouble) {
            (Err(error), None) => {
                let cause = error.to_string();
                self.notes.push(Note::WriteFailed {
                    path: path(),
                    cause: cause.clone(),
                });
                self.trouble = Some(cause);
            }
            (Ok(_), Some(_)) => {
                self.notes.push(Note::WriteHealed { path: path() });
                self.trouble = None;
            }
            _ => {}
        }
    }

    fn write_at_end(&mut self, disk: &mut dyn Disk, batch: &[u8]) -> Result<(), StorageError> {
        let active = self.segments.active();
        let path = active.path(&self.dir);
        let position = active.facts.bytes;
        if position == 0 {
            // The file is made by its first write, and then its name needs a sync, too.
            self.sync.paths.insert(self.dir.clone());
        }
        let Err(source) = disk.write_at(&path, position, batch) else {
            return Ok(());
        };
        self.torn = true;
        // Rolled back here if the disk lets us, else before the next append.
        let _ = self.roll_back_torn(disk);
        Err(StorageError::io("write", &path)(source))
    }

    /// Removes what a failed write left behind the last batch.
    pub(super) fn roll_back_torn(&mut self, disk: &mut dyn Disk) -> Result<(), StorageError> {
        if !self.torn {
            return Ok(());
        }
        if planted(Plant::KeepsTornWrite) {
            self.torn = false;
            return Ok(());
        }
        let active = self.segments.active();
        let path = active.path(&self.dir);
        match disk.truncate(&path, active.facts.bytes) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(StorageError::io("shorten", &path)(error));
            }
            _ => self.torn = false,
        }
        Ok(())
    }

    /// Brings the active segment's index into memory.
    pub(super) fn ready_active(&mut self, disk: &mut dyn Disk) -> Result<(), StorageError> {
        let last = self.segments.len() - 1;
        self.with_segment(last, |segment, around| {
            segment.prepare_to_grow(disk, around)
        })?;
        AbortedLoader { log: self, disk }.hold_aborted(last)
    }

    /// Seals the active segment and begins a new one at the log end.
    pub(super) fn roll(&mut self, disk: &mut dyn Disk, cause: String) -> Result<(), StorageError> {
        let base = self.log_end();
        self.ready_active(disk)?;
        let dir = self.dir.clone();
        self.write_producers(disk)?;
        self.segments.active_mut().write_indexes(disk, &dir, true)?;
        let sealed = self.segments.active().facts;
        if sealed.end > self.sync.recovery_point {
            self.sync.note_written(&dir, file(&dir, sealed.base, LOG));
        }
        self.segments.push(Segment::new(base));
        self.notes.push(Note::Rolled { base, cause });
        drop_old_snapshots(disk, &self.dir, &self.segments, &mut self.sync);
        Ok(())
    }
}

impl LogConfig {
    fn stamp(&self, timestamp_ms: i64) -> i64 {
        match self.timestamp_type {
            TimestampType::LogAppendTime => timestamp_ms,
            TimestampType::CreateTime => -1,
        }
    }

    /// The header of exactly one batch of acceptable size.
    fn inspect(&self, batch: &[u8]) -> Result<BatchHeader, AppendError> {
        let header = BatchHeader::parse(batch)?;
        if header.total_bytes() != batch.len() {
            return Err(AppendError::Malformed(BatchError::Cut {
                have: batch.len(),
                need: header.total_bytes(),
            }));
        }
        check_counts(&header, 1)?;
        let limit = self.max_message_bytes as usize;
        if batch.len() > limit {
            Err(AppendError::TooLarge {
                bytes: batch.len(),
                limit,
            })
        } else {
            Ok(header)
        }
    }
}

impl Segment {
    /// Why a batch must begin a new segment, if it must.
    fn roll_cause(
        &self,
        config: &LogConfig,
        now: Time,
        header: &BatchHeader,
        bytes: usize,
    ) -> Option<String> {
        let facts = &self.facts;
        if self.closed {
            return Some("the file ends in damage".to_owned());
        }
        if facts.bytes == 0 {
            return None;
        }
        let limit = u64::from(config.segment_bytes);
        if facts.bytes + bytes as u64 > limit {
            return Some(format!("segment.bytes = {limit} reached"));
        }
        let limit = u64::from(config.segment_index_bytes);
        if self.indexes_full(limit) {
            return Some(format!("segment.index.bytes = {limit} reached"));
        }
        if self.aborted.is_full() {
            let most = ABORTED_IN_SEGMENT;
            return Some(format!("{most} transactions were aborted in the segment"));
        }
        if header.next_offset() - facts.base > i64::from(i32::MAX) {
            return Some("a segment cannot span more offsets".to_owned());
        }
        let span_ms = match (facts.first_timestamp_ms, self.grows_since) {
            // Without a timestamp to count from, the broker's clock counts.
            (..0, since) => since.map_or(0, |since| now.as_ms().saturating_sub(since.as_ms())),
            (first_ms, _) => header.max_timestamp_ms.saturating_sub(first_ms),
        };
        let segment_ms = config.segment_ms;
        (span_ms > segment_ms).then(|| format!("segment.ms = {segment_ms} reached"))
    }
}

impl Tail {
    /// Keeps a follower's batch in memory if it is short, as a copy: many batches came in one answer. Nobody reads
    /// of a follower, but it may lead next.
    fn hold_followed(&mut self, base: Offset, batch: &[u8], limit: usize) {
        if batch.len() <= COPIED_BYTES {
            let copy = Bytes::copy_from_slice(batch);
            self.push(base, copy, limit, false);
        } else {
            self.clear()
        }
    }
}

fn check_counts(header: &BatchHeader, least: i32) -> Result<(), AppendError> {
    let counted = header.last_offset_delta >= 0 && header.record_count >= least;
    let ordered = header.base_offset.0 >= 0 && header.next_offset() > header.base_offset;
    if counted && (ordered || header.base_offset.0 < 0) {
        Ok(())
    } else {
        Err(AppendError::Miscounted)
    }
}

/// Bytes that may be changed: the very ones if nobody else holds them, else a copy.
fn writable(batch: Bytes) -> BytesMut {
    if batch.len() <= COPIED_BYTES {
        return BytesMut::from(&batch[..]);
    }
    batch
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}
