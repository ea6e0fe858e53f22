//! What a share consumer reports to its caller: records, the outcomes of acknowledgements, and errors.

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time, TopicId};
use klar_model::AcknowledgeType;
use klar_protocol::records::OwnedRecord;

use crate::ClientError;

/// One delivery of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareDelivery {
    /// Unique within a consumer. A record that is delivered again has a new id.
    pub id: u64,
    pub topic: String,
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub delivery_count: i16,
    /// The broker that holds the lock.
    pub leader: BrokerId,
}

/// A record that is locked to this consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareRecord {
    pub delivery: ShareDelivery,
    pub record: OwnedRecord,
    /// When the fetch was sent. The lock began between this time and the response.
    pub requested_at: Time,
    /// The duration of the lock, as the broker reported it.
    pub lock_timeout_ms: i32,
}

/// What happened to a share consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareEvent {
    /// The records of one response; never empty.
    Records(Vec<ShareRecord>),
    Acknowledged {
        delivery: ShareDelivery,
        how: AcknowledgeType,
        outcome: AcknowledgeOutcome,
    },
    /// These records can no longer be acknowledged, because their session is lost or they were delivered again.
    Lost {
        deliveries: Vec<ShareDelivery>,
        why: String,
    },
    /// Something is wrong that a user may have to fix. The consumer keeps trying.
    Retrying { error: ClientError },
    /// The consumer has failed permanently.
    Failed { error: ClientError },
    /// The consumer has left after [`close`](super::ShareConsumer::close).
    Closed,
}

/// What became of an acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcknowledgeOutcome {
    Confirmed,
    /// It had no effect.
    Refused(ClientError),
    /// It may or may not have taken effect.
    Unknown(ClientError),
}
