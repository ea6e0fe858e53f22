//! The transaction coordinator's state machine, without I/O: producer ids and epochs, the partitions of each
//! transaction, its outcome, and the records that store them.
//!
//! A transactional id is coordinated by the leader of one partition of `__transaction_state`; a [`TxnShard`] holds all
//! ids of one such partition. Its methods take a request and the time, return their result and fill a [`TxnOutput`]:
//! records to append to that partition, and the ids whose commit or abort they decide. Once those records are
//! committed, the decision takes effect: [`MarkerQueue`] says which partition leaders must write an end marker, until
//! every partition has one. Then the transaction is complete ([`TxnShard::complete`]). Another broker that replays the
//! same records ([`TxnShard::apply`]) becomes the coordinator and finishes what this one decided.
//!
//! With transaction version 2 (KIP-890) every end of a transaction gives its producer a new epoch, so that no late
//! request can affect the next one. Producers of earlier versions keep their epoch.
//!
//! Reading order: `transaction` (one id and its transitions), `record` (what is written), `shard`, `markers`.

mod error;
mod markers;
mod output;
mod record;
mod shard;
mod transaction;

pub use error::TxnError;
pub use markers::{MarkerDestination, MarkerQueue, MarkerTarget, TxnMarker};
pub use output::{TxnCaller, TxnNotice, TxnOutput};
pub use record::{TxnRecord, TxnRecordError};
pub use shard::{InitProducerParams, TransactionConfig, TxnEntry, TxnShard};
pub use transaction::{TransactionMetadata, TxnPartitions, TxnProducer, TxnState};

#[cfg(test)]
mod tests;

pub use klar_base::TRANSACTION_STATE_TOPIC;

/// First transaction version in which every end of a transaction bumps its producer's epoch.
pub const EPOCH_BUMP_VERSION: i16 = 2;
