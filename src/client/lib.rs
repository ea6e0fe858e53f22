//! A small Kafka client as state machines: a producer, a consumer, a member of a consumer group, an admin. *Pure.*
//!
//! Each is a [`Machine`]: frames and the time go in, [`Action`]s come out, and a driver with sockets and a clock carries
//! them out (or the lab does, on virtual time). They speak Kafka's protocol to any broker, find leaders by Metadata, and
//! work unchanged with several brokers. They have no threads, sockets, clocks or source of randomness.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod admin;
#[doc(hidden)]
pub mod admin_requests;
mod cluster_view;
mod consumer;
mod failure;
mod finding;
mod group;
mod links;
mod machine;
mod partitioner;
mod producer;
mod reach;
mod template;
mod throttle;

pub use admin::{
    AbortAnswer, AbortRequest, Admin, AdminAnswer, AdminRequest, ConfigEntry, OperationId, Placed,
    Placement, TransactionAdmin,
};
#[doc(hidden)]
pub use admin::{Call, Caller, GroupChange};
pub use cluster_view::{ClusterView, PartitionView, TopicView};
#[doc(hidden)]
pub use consumer::aborted;
pub use consumer::{
    Consumer, ConsumerConfig, ConsumerEvent, Fetched, OffsetQuery, Progress, Start, Visited,
};
pub use failure::CallError;
#[doc(hidden)]
pub use failure::failure_name;
pub use group::{
    Assignor, CommitPolicy, GroupConfig, GroupConsumer, GroupEvent, GroupProtocol, MemberState,
    OffsetReset, OwnedView, PartitionOffset, Subscription,
};
/// What records are packed with, and what they are read as.
#[doc(inline)]
pub use klar_wire::records::{BatchError, Codec, Record};
pub use links::{Action, LinkId};
pub use machine::Machine;
pub use partitioner::Partitioner;
pub use producer::{
    Delivery, GroupMetadata, OutOfTurn, Producer, ProducerConfig, ProducerRecord, SendError,
    SendId, TransactionEvent, TransactionPhase,
};
#[doc(hidden)]
pub use producer::{Stamp, codec_of, record_bytes};
pub use reach::{Address, LinksConfig};
pub use template::{Template, TemplateError};

#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transaction_tests;
