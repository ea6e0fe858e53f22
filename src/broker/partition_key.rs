//! The key by which the parts of a broker name a partition.

use klar_base::ids::TopicId;

/// A partition's name within a broker.
pub(crate) type PartitionKey = (TopicId, i32);
