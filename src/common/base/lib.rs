//! The types that every other crate of klar uses. *Pure.*
//!
//! `ids` gives offsets, epochs, ids and times a type each, and `wall_clock` relates cluster time to the machine's clock.
//! `offset_gaps` lists the offsets of a log that hold no record.
//! `links` describes network faults between brokers as data. `typed_time` and `typed_amounts` parse the times and
//! durations that users type, and `word_lists` joins the lists in messages. `event_cause` has the causes that a log or the
//! cluster reports and the window tells apart. `plants` holds the planted bugs. They are enabled by a Cargo feature and never
//! by configuration, so a build that serves clients cannot contain one.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod event_cause;
pub mod ids;
pub mod links;
pub mod offset_gaps;
pub mod plants;
pub mod typed_amounts;
pub mod typed_time;
pub mod wall_clock;
pub mod word_lists;

/// The maximum number of brokers in a cluster.
pub const MAX_BROKERS: u32 = 10;

/// The topic that holds the cluster's metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The topic that group coordinators write.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic that transaction coordinators write.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
