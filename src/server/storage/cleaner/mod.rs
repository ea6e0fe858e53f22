//! Log compaction: keeps the newest record of each key, like Apache Kafka's log cleaner (KIP-58, KIP-354, KIP-534).
//!
//! [`Log::begin_cleaning`](super::Log::begin_cleaning) creates a [`CleanerRun`] on the log's thread.
//! [`CleanerRun::step`] reads sealed segments and writes new ones; it is slow, so it runs on another thread. After each
//! step [`Log::swap_in_cleaned`](super::Log::swap_in_cleaned) swaps in the finished segments.
//!
//! In reading order: `swap` (the log's side), `run` (the two passes), `offset_map`, `transactions`, `groups`, `output`,
//! and `merged` (recovery from a crash during a merge).

mod groups;
mod merged;
mod offset_map;
mod output;
mod run;
mod swap;
mod transactions;

pub(super) use merged::{MergeMarker, recover_merges};
pub use run::{CleanerRun, CleanerStats};
pub(super) use swap::CleanerState;
pub use swap::{CleanableRange, CleanerConfig};
