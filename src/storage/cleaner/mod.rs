//! Compaction: the newest record of each key stays, as with Apache Kafka's cleaner (KIP-58, KIP-354, KIP-534).
//!
//! A run is a [`Cleaning`]. [`Log::begin_cleaning`](super::Log::begin_cleaning) makes it on the log's thread.
//! [`Cleaning::step`] reads sealed segments and writes new ones beside them: elsewhere, because it takes time. After each
//! step [`Log::take_cleaned`](super::Log::take_cleaned) swaps in the finished segments.
//!
//! In reading order: `swap` (the log's side), `run` (the two walks), `keys`, `transactions`, `groups`, `output`, and
//! `merged` (what a kill leaves of several segments that became one).

mod groups;
mod keys;
mod merged;
mod output;
mod run;
mod swap;
mod transactions;

pub(super) use merged::{Merged, settle};
pub use run::{Cleaning, CleaningTally};
pub(super) use swap::Cleaned;
pub use swap::{Cleanable, CleaningRules};
