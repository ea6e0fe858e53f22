//! The key by which the parts of a broker name a partition.

use klar_base::ids::TopicId;

/// Identifies a partition within a broker: topic id and index.
pub type PartitionKey = (TopicId, i32);
