//! The problems that the user has marked as intended. The cluster keeps them, so every view and `klar ctl` agree.

use serde::{Deserialize, Serialize};

use crate::Command;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct IntendedProblem {
    pub id: String,
    /// It names the problem while that is absent.
    pub title: String,
    /// When it was marked, in microseconds since the Unix epoch.
    pub marked_us: i64,
}

/// Marks a problem as intended, or takes that back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SetIntendedRequest {
    pub id: String,
    pub title: String,
    pub is_intended: bool,
}

impl Command {
    pub fn set_intended(id: &str, title: &str, is_intended: bool) -> Command {
        Command::SetIntended(SetIntendedRequest {
            id: id.to_owned(),
            title: title.to_owned(),
            is_intended,
        })
    }
}
