//! One replica's log on disk, and the files a data directory holds around it.
//!
//! In reading order: `disk` (files, memory, failures), `format` (the checksummed envelope of klar's own files),
//! `offset_index` and `time_index`, `scan` (which bytes of a segment are valid), `segment`, `segment_list`, `tail` (the newest batches,
//! still in memory), `epochs`, `producers`, `snapshots`, `transactions` and `aborted` (what a log knows besides records), `log` with
//! `append`, `read`, `consumer_read`, `times`, `ages`, `recovery`, `retention` and `sync`, `cleaner` (compaction), then `broker_dir` (lock,
//! identity, checkpoints) and `dump`. docs/storage.md draws every file.
//!
//! A log belongs to one thread and blocks only in short calls; it never calls `fsync` on the append path.

mod aborted;
mod append;
mod aux_files;
mod broker_dir;
mod cleaner;
mod config;
mod consumer_read;
mod disk;
mod dump;
mod epochs;
mod error;
mod extent;
mod first_sequences;
mod format;
mod log;
mod offset_index;
mod partition_metadata;
mod ports;
mod producers;
mod read;
mod recovery;
mod retention;
mod roster;
mod scan;
mod segment;
mod segment_age;
mod segment_list;
mod segment_state;
mod snapshots;
mod stable;
mod sync;
mod tail;
mod time_index;
mod times;
mod transactions;

#[cfg(test)]
mod tests;

pub use aborted::AbortedTransaction;
pub use append::{AppendInfo, MAX_COPIED_BATCH_BYTES};
pub use aux_files::{metadata_snapshot_id, metadata_snapshot_name};
pub use broker_dir::{BrokerDir, ClusterIdentity, DirLock, LastRun, recovery_points};
pub use cleaner::{CleanableRange, CleanerConfig, CleanerRun, CleanerStats};
pub use config::{CompactionConfig, LogConfig, TimestampType};
pub use consumer_read::{ConsumerBatches, ConsumerRead};
pub use disk::{
    DirEntryInfo, Disk, DiskFault, DiskOperation, FailingDisk, FaultPlan, LostTail, MemoryDisk,
    MemoryFiles, RealDisk, SyncMarks, SyncMode, SyncTrackingDisk, UnsyncedFiles, VolumeSpace,
    sync_paths,
};
pub use dump::{DumpError, dump};
pub use epochs::LeaderEpochCache;
pub use error::{AppendError, ReadError, StorageError};
pub use extent::{LogExtent, read_log_extent};
pub use first_sequences::FirstSequence;
pub use log::{Log, LogFault, LogNotice, LogOpenMode, LogState, RecoveryReport};
pub use partition_metadata::read_topic_id;
pub use ports::SavedPorts;
pub use producers::{MarkerAppend, ProducerStateEntry, ProducerStateTable};
pub use read::{IndexEntries, LocatedBatch};
pub use retention::{delete_dir, delete_replica, set_aside, set_damaged_aside};
pub use roster::BrokerRoster;
pub use scan::DamagedRange;
pub use segment_age::MAX_TIMESTAMP_SCAN_BYTES;
pub use segment_state::SegmentState;
pub use sync::{SyncTicket, combine_sync_results};
pub use tail::TailBudget;
pub use times::{TimestampAndOffset, TimestampSearchBudget};
pub use transactions::OpenLogTransaction;
