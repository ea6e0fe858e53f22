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
mod ages;
mod append;
mod beside;
mod broker_dir;
mod cleaner;
mod config;
mod consumer_read;
mod disk;
mod dump;
mod epochs;
mod error;
mod first_sequences;
mod format;
mod log;
mod offset_index;
mod owner;
mod ports;
mod producers;
mod read;
mod recovery;
mod retention;
mod roster;
mod scan;
mod segment;
mod segment_list;
mod segment_state;
mod snapshots;
mod stable;
mod survey;
mod sync;
mod tail;
mod time_index;
mod times;
mod transactions;

#[cfg(test)]
mod tests;

pub use aborted::AbortedTransaction;
pub use ages::LEARN_BYTES;
pub use append::{Appended, COPIED_BYTES};
pub use beside::{metadata_snapshot_id, metadata_snapshot_name};
pub use broker_dir::{BrokerDir, DirLock, Identity, LastRun, recovery_points};
pub use cleaner::{Cleanable, Cleaning, CleaningRules, CleaningTally};
pub use config::{Compaction, LogConfig, TimestampType};
pub use consumer_read::{ConsumerBatches, ConsumerRead};
pub use disk::{
    Disk, Entry, FailingDisk, Fault, FaultPlan, LostTail, MemoryDisk, MemoryFiles, Operation,
    RealDisk, Room, SyncMarks, Synced, Unsynced, WatchedDisk, sync_paths,
};
pub use dump::{DumpError, dump};
pub use epochs::Epochs;
pub use error::{AppendError, ReadError, StorageError};
pub use first_sequences::FirstSequence;
pub use log::{Log, LogState, Note, Opening, Recovered, Unsound};
pub use owner::owner_of;
pub use ports::Ports;
pub use producers::{Marker, ProducerEntry, Producers};
pub use read::{BatchPlace, IndexEntries};
pub use retention::{delete_dir, delete_replica, set_aside, set_damaged_aside};
pub use roster::Roster;
pub use scan::Damage;
pub use segment_state::SegmentState;
pub use survey::{Survey, survey};
pub use sync::{SyncTicket, all_synced};
pub use tail::TailBudget;
pub use times::{LookBudget, TimedOffset};
pub use transactions::OpenTransaction;
