//! The share coordinator's state machine (KIP-932): for each share group and partition, the start offset and the states of
//! the records after it.
//!
//! A [`ShareStateShard`] holds one partition of `__share_group_state`. It decides a request, applies the resulting records
//! and returns them. Replaying the same records rebuilds it. Locks are not stored; they exist only at a partition's leader.
//!
//! The records have Kafka's format, but the topic is compacted, where Kafka prunes it. For that, an update holds all changes
//! since its snapshot, so that the newest snapshot and the newest update of a share partition are its whole state.
//!
//! Reading order: `state` (the values and how they merge), `record` (what is written), `shard` (the decisions).

mod record;
mod shard;
mod state;
#[cfg(test)]
mod tests;

pub use record::{ShareStateRecord, ShareStateRecordError};
pub use shard::{ShareStateEntry, ShareStateError, ShareStateRequest, ShareStateShard};
pub use state::{
    SharePartitionKey, ShareStateBatch, StoredDeliveryState, StoredShareState, optional_offset,
};
