//! klar: a Kafka cluster you can see through.
//!
//! Its public modules are [`cluster`], [`inspect`], [`source`] and [`client`], and [`ids`] for the types in them. The
//! documentation of all other modules is hidden: they are klar's own and can change at any time.
#![doc = include_str!("../docs/library.md")]
// The modules in reading order. Those marked *pure* decide without threads, sockets, clocks or
// randomness of their own: time and bytes come in as arguments, effects go out as values.
// `clippy.toml` lists what they may not touch, `tests/tidy.rs` holds the table of who may import whom.

/// Names and numbers everything else speaks in. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod ids;

/// Bugs on purpose, which no build that serves anybody holds. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod plants;

/// What can be seen and asked: snapshots, events, commands, as plain data. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod inspect;

/// Bytes ⇄ messages: frames, headers, the API table, error codes, record batches. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod wire;

/// Record batches as pictures show them: cells, transactions, one record. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod contents;

/// The wires between brokers as data: cut, held, slow, lossy. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod links;

/// What operating systems do differently.
#[doc(hidden)]
pub mod system;

/// One replica's log on disk.
#[doc(hidden)]
pub mod storage;

/// What the controller knows and decides. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod metadata;

/// Who is controller, and which metadata records are committed. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod quorum;

/// One partition on one broker: leader, follower, in-sync replicas, truncation. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod replica;

/// Consumer groups: members, offsets, and what their coordinator writes. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod group;

/// Transactions: producer epochs, decisions, end markers, and what their coordinator writes. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod txn;

/// One whole broker without threads. *Pure but for the disk it is handed.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod broker;

/// Threads, sockets and the clock that drive a broker.
#[doc(hidden)]
pub mod runtime;

/// A small Kafka client as a state machine. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod client;

/// What Kafka's protocol reveals of any cluster, asked within a budget. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod survey;

/// Bytes of a file ⇄ records: tables, JSON, plain lines. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod formats;

/// Getting into a cluster: `client.properties`, TLS, SASL.
#[doc(hidden)]
pub mod access;

/// Brokers on threads: start, stop; runs commands; fuses pictures.
pub mod cluster;
#[doc(no_inline)]
pub use cluster::{Cluster, ClusterConfig, ClusterError};

/// The same brokers and clients in one thread on virtual time: the simulator. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod lab;

/// Where the window's pictures come from.
pub mod source;

/// Experiments that drive the cluster in sight. *Pure.*
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod lessons;

/// The window: the only module that knows egui.
#[cfg(feature = "window")]
#[doc(hidden)]
pub mod app;

/// The command line: starts everything and prints.
#[doc(hidden)]
pub mod cli;
