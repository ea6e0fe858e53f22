//! Transactions as their coordinator knows them: producer ids and epochs, what a transaction writes to, how it ends, and
//! what the coordinator writes down. *Pure.*
//!
//! A transactional id is coordinated by the leader of one partition of `__transaction_state`; a [`Shard`] is all ids of one
//! such partition. Requests and the time go in; each verb returns its result and a [`Turn`]: records to be appended to that
//! partition, and ids whose decision to commit or abort they hold. Once those records are committed, the decision takes
//! effect: [`Markers`] says which partitions' leaders have to write an end marker, until every partition has one. Then the
//! transaction is complete ([`Shard::complete`]). Another broker that reads the same records ([`Shard::apply`]) becomes the
//! coordinator and finishes what this one decided.
//!
//! With transaction version 2 (KIP-890) every end of a transaction gives its producer a new epoch, so that nothing late can
//! touch the next one. Producers of earlier versions keep their epoch.
//!
//! Reading order: `transaction` (one id and its changes), `record` (what is written), `shard`, `markers`.

mod markers;
mod record;
mod refusal;
mod shard;
mod transaction;
mod turn;

pub use markers::{Led, Marker, Markers, Target};
pub use record::{Record, RecordError};
pub use refusal::Refusal;
pub use shard::{Init, Known, Shard, TransactionConfig};
pub use transaction::{Partitions, Producer, Transaction, TransactionState};
pub use turn::{Caller, News, Turn};

#[cfg(test)]
mod tests;

/// Kafka's name for the topic coordinators write.
pub const STATE_TOPIC: &str = "__transaction_state";

/// First transaction version in which every end of a transaction bumps its producer's epoch.
pub const BUMPS_EPOCHS: i16 = 2;
