//! The state machines that brokers replicate through logs: the cluster's metadata with its quorum, consumer groups and
//! transactions. `contents` turns record batches into what snapshots show. *Pure.*

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod contents;
pub mod group;
pub mod metadata;
pub mod quorum;
pub mod txn;
