//! The metadata log, `__cluster_metadata-0`: one record batch per metadata change.
//!
//! A change's records are one batch, so after a crash it has happened completely or not at all. Nothing else writes
//! this log. It reaches back only as far as its snapshots need (`metadata_snapshots`); retention does not apply to it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use klar_base::wall_clock::WallTime;
use klar_protocol::messages::leader_change_message::{LeaderChangeMessage, Voter};
use klar_protocol::records::{BatchBuilder, BatchError, ControlType, batches};
use klar_protocol::{EncodeError, WireWriter};
use klar_state::metadata::{MetadataImage, MetadataRecord, MetadataRecordError};
use klar_state::quorum::{LogView, SnapshotId};
use klar_storage::{AppendError, Disk, Log, LogConfig, LogOpenMode, ReadError, StorageError};

use super::metadata_snapshots::MetadataSnapshots;
use crate::config::BrokerOpenError;

/// The log's directory, next to those of the partitions.
pub(crate) const METADATA_LOG_DIR: &str = "__cluster_metadata-0";

/// The size limit of one change, enough for 100,000 partitions.
pub(super) const MAX_CHANGE_BYTES: u32 = 64 * 1024 * 1024;
/// The size of one read during replay.
const REPLAY_READ_BYTES: usize = 4 * 1024 * 1024;
/// None of the log is cached in memory, because it is read only at startup.
const TAIL_BYTES: usize = 0;

/// Why metadata was not written or not read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MetadataLogError {
    #[error(transparent)]
    Record(#[from] MetadataRecordError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("a record at offset {0} has no value")]
    NoValue(Offset),
}

/// The quorum's read-only view of the log.
pub(crate) struct MetadataLogView<'a> {
    log: &'a Log,
    snapshots: &'a MetadataSnapshots,
    /// Whether unsynced records count as durable (durability `memory`).
    unsynced_is_durable: bool,
}

impl LogView for MetadataLogView<'_> {
    fn start(&self) -> Offset {
        self.log.log_start()
    }

    fn end(&self) -> Offset {
        self.log.log_end()
    }

    fn last_epoch(&self) -> LeaderEpoch {
        let latest = self.log.epochs().latest();
        latest.max(self.snapshots.epoch_before_start)
    }

    fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let before = self.snapshots.epoch_before_start;
        let first = self.log.epochs().starts().first();
        match first.is_none_or(|(first, _)| epoch < *first) {
            // The log begins before the first epoch it knows, or it is empty.
            true if before == LeaderEpoch::NONE => self.log.end_of_epoch(epoch),
            true if first.is_none() && epoch > before => None,
            true => Some((epoch.min(before), self.log.log_start())),
            false => self.log.end_of_epoch(epoch),
        }
    }

    fn durable_end(&self) -> Offset {
        if self.unsynced_is_durable {
            self.log.log_end()
        } else {
            self.log.recovery_point()
        }
    }

    fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.newest()
    }

    fn epoch_before_start(&self) -> LeaderEpoch {
        self.snapshots.epoch_before_start
    }
}

/// The log of metadata changes.
#[derive(Debug)]
pub(crate) struct MetadataLog {
    log: Log,
    epoch: LeaderEpoch,
    pub(crate) snapshots: MetadataSnapshots,
    /// The records read at startup, cached until they are applied.
    startup_cache: Option<ReplayCache>,
}

/// Records that were read once and will be replayed again.
#[derive(Debug)]
struct ReplayCache {
    from: Offset,
    end: Offset,
    bytes: u64,
    records: Vec<(Offset, MetadataRecord)>,
}

impl MetadataLog {
    /// The log's configuration, independent of the topics'. A segment is about as long as the distance between two
    /// snapshots, because only whole segments are deleted.
    pub fn config(defaults: LogConfig, snapshot_every_bytes: u64) -> Arc<LogConfig> {
        let segment_bytes = u32::try_from(snapshot_every_bytes).unwrap_or(u32::MAX);
        Arc::new(LogConfig {
            segment_bytes: segment_bytes.min(defaults.segment_bytes),
            max_message_bytes: MAX_CHANGE_BYTES,
            retention_ms: -1,
            retention_bytes: -1,
            segment_ms: i64::MAX,
            tail_bytes: TAIL_BYTES,
            ..defaults
        })
    }

    /// Opens or creates the log in `dir`.
    pub fn open(
        disk: &mut dyn Disk,
        dir: &Path,
        config: Arc<LogConfig>,
        now: WallTime,
        opening: LogOpenMode,
    ) -> Result<(MetadataLog, klar_storage::RecoveryReport), StorageError> {
        let (mut log, recovered) = Log::open(disk, dir, config, now, opening)?;
        // A snapshot stands for the oldest records, and `load_snapshot` checks that there is one.
        log.accept_lost_start();
        let metadata_log = MetadataLog {
            log,
            epoch: LeaderEpoch(0),
            snapshots: MetadataSnapshots::default(),
            startup_cache: None,
        };
        Ok((metadata_log, recovered))
    }

    /// Passes every record in `from..end` to `apply`, in order, and returns their size in bytes. On failure it returns
    /// the offset and the error.
    pub fn replay(
        &mut self,
        disk: &mut dyn Disk,
        from: Offset,
        end: Offset,
        mut apply: impl FnMut(Offset, &MetadataRecord),
    ) -> Result<u64, (Offset, MetadataLogError)> {
        let (mut at, mut bytes) = (from, 0);
        let cache = self.startup_cache.as_ref();
        if let Some(read) = cache.filter(|read| read.from == from && read.end <= end) {
            for (offset, record) in &read.records {
                apply(*offset, record);
            }
            (at, bytes) = (read.end, read.bytes);
        }
        while at < end {
            let chunks = self
                .log
                .read(disk, at, end, REPLAY_READ_BYTES, true)
                .map_err(|error| (at, error.into()))?;
            let before = at;
            for chunk in &chunks {
                replay_chunk(chunk, &mut at, &mut apply).map_err(|error| (at, error))?;
                bytes += chunk.len() as u64;
            }
            if at == before {
                let truncated = BatchError::Cut { have: 0, need: 1 };
                return Err((at, truncated.into()));
            }
        }
        Ok(bytes)
    }

    /// The registered brokers according to this log and its snapshot. If `is_only_voter` is set, `me` applies the same
    /// records next and nobody can change them before, so they are cached.
    pub fn known_brokers(
        &mut self,
        disk: &mut dyn Disk,
        (me, is_only_voter): (BrokerId, bool),
        snapshot: Option<&(SnapshotId, MetadataImage)>,
    ) -> Result<KnownBrokers, BrokerOpenError> {
        let mut known = KnownBrokers::default();
        for broker in snapshot.iter().flat_map(|(_, image)| image.brokers()) {
            known.apply(me, &MetadataRecord::RegisterBroker(broker.clone()));
        }
        let from = snapshot.map_or(Offset::ZERO, |(id, _)| id.end);
        let end = self.log.log_end();
        let mut records = Vec::new();
        let read = self.replay(disk, from, end, |offset, record| {
            known.apply(me, record);
            if is_only_voter {
                records.push((offset, record.clone()));
            }
        });
        match read {
            Ok(bytes) => {
                self.startup_cache = is_only_voter.then_some(ReplayCache {
                    from,
                    end,
                    bytes,
                    records,
                });
                Ok(known)
            }
            Err((Offset(offset), error)) => {
                let path = self.log.dir().to_owned();
                let why = error.to_string();
                Err(match self.log.fault() {
                    Some(_) => BrokerOpenError::DamagedMetadata { path, offset, why },
                    None => BrokerOpenError::Metadata { path, offset, why },
                })
            }
        }
    }

    /// Drops the records cached at startup, once they are applied.
    pub fn clear_startup_cache(&mut self) {
        self.startup_cache = None;
    }

    /// Appends the records of one change and returns their size in bytes.
    pub fn append(
        &mut self,
        disk: &mut dyn Disk,
        now: WallTime,
        records: &[MetadataRecord],
    ) -> Result<u64, MetadataLogError> {
        let mut batch = BatchBuilder::new();
        for record in records {
            let value = record.encode()?;
            batch.push(now.as_ms(), None, Some(&value), &[]);
        }
        let batch = Bytes::from(batch.build()?);
        let bytes = batch.len() as u64;
        self.log.append(disk, now, batch, self.epoch)?;
        Ok(bytes)
    }

    /// Starts this controller's epoch. Everything written from now on carries it.
    pub fn append_leader_change(
        &mut self,
        disk: &mut dyn Disk,
        now: WallTime,
        epoch: LeaderEpoch,
        leader: BrokerId,
        voters: &[BrokerId],
        granting: &BTreeSet<BrokerId>,
    ) -> Result<(), MetadataLogError> {
        let voter = |id: &BrokerId| Voter {
            voter_id: id.0,
            ..Voter::default()
        };
        let change = LeaderChangeMessage {
            version: 0,
            leader_id: leader.0,
            voters: voters.iter().map(voter).collect(),
            granting_voters: granting.iter().map(voter).collect(),
        };
        let mut value = WireWriter::new();
        change.encode(&mut value, 0)?;
        let key = ControlType::LeaderChange.key();
        let mut batch = BatchBuilder::new().control();
        batch.push(now.as_ms(), Some(&key), Some(&value.finish_value()), &[]);
        let batch = Bytes::from(batch.build()?);
        self.epoch = epoch;
        self.log.append(disk, now, batch, epoch)?;
        Ok(())
    }

    /// The quorum's view of the log. With `unsynced_is_durable`, unsynced records count as durable (durability
    /// `memory`).
    pub fn view(&self, unsynced_is_durable: bool) -> MetadataLogView<'_> {
        MetadataLogView {
            log: &self.log,
            snapshots: &self.snapshots,
            unsynced_is_durable,
        }
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }
}

fn replay_chunk(
    chunk: &[u8],
    at: &mut Offset,
    apply: &mut impl FnMut(Offset, &MetadataRecord),
) -> Result<(), MetadataLogError> {
    for batch in batches(chunk) {
        let batch = batch?;
        if batch.header().is_control() {
            *at = batch.header().next_offset();
            continue;
        }
        let mut records = batch.records(MAX_CHANGE_BYTES as usize)?;
        while let Some(record) = records.next_record()? {
            *at = record.offset;
            let value = record
                .value
                .ok_or(MetadataLogError::NoValue(record.offset))?;
            apply(record.offset, &MetadataRecord::decode(value)?);
        }
        *at = batch.header().next_offset();
    }
    Ok(())
}

/// Which brokers the metadata log names, committed or not.
#[derive(Debug, Default)]
pub(crate) struct KnownBrokers {
    /// This broker's last broker epoch.
    pub own_epoch: Option<BrokerEpoch>,
    pub others: BTreeSet<BrokerId>,
}

impl KnownBrokers {
    /// Applies the next record of the log.
    pub fn apply(&mut self, me: BrokerId, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker(broker) if broker.id == me => {
                self.own_epoch = Some(broker.epoch)
            }
            MetadataRecord::RegisterBroker(broker) => {
                self.others.insert(broker.id);
            }
            MetadataRecord::UnregisterBroker { id, .. } => {
                self.others.remove(id);
            }
            _ => {}
        }
    }
}
