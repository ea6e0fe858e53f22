//! What the status topics of Kafka Connect say has failed.

use klar_base::ids::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

/// A connector or task whose latest status is FAILED.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectFailure {
    pub connector: String,
    /// `None` if the connector itself has failed.
    pub task: Option<u32>,
    /// The first line of the stack trace. It may be empty.
    pub exception: String,
    /// The trace's last `Caused by`, if it has one.
    pub root_cause: Option<String>,
    /// The status topic. This and the next two fields say where the status is.
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: i64,
}
