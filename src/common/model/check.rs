//! What the window shows of a `klar check`.

use serde::{Deserialize, Serialize};

/// The scenario that is running, or the result of a check or of a recorded run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckStatus {
    pub phase: CheckPhase,
    pub headline: String,
    /// Full sentences.
    pub details: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckPhase {
    Running,
    Passed,
    /// The guarantee did not hold, or the check could not run.
    Failed,
}
