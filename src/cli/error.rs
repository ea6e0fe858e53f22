//! The error of `klar ctl`, of the control socket's client and of printing, as text and as JSON.

use std::path::Path;

use klar_model::{FailedWrites, Failure, FailureKind, WriteCounts, shell_word};
use serde_json::json;

/// The last line of a command that follows the cluster until it stops.
pub const CLUSTER_STOPPED: &str = "klar: the cluster has stopped";

/// Why a `klar ctl` command failed.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    #[error(
        "no klar is running on {dir} ({cause}); start one, or name its directory with --data-dir"
    )]
    NotRunning { dir: String, cause: std::io::Error },
    #[error("no response from the running klar: {0}")]
    NoResponse(std::io::Error),
    #[error(
        "the running klar is another version than this program; restart klar (`klar ctl stop` stops any version)"
    )]
    OtherVersion,
    #[error("cannot print the response: {0}")]
    Output(std::io::Error),
    #[error("invalid response from the running klar: {0}")]
    InvalidResponse(serde_json::Error),
    #[error("the running klar sent an unexpected response")]
    UnexpectedResponse,
    #[error("{}: {}", .0.name, .0.sentence())]
    Failed(Failure),
    /// A command that writes records has failed, and got this far.
    #[error("{}: {}", .0.name, .0.sentence())]
    FailedWrite(Failure, Box<FailedWrites>),
    #[error("{0}")]
    Usage(String),
    /// Something does not exist. Only JSON output has Kafka's name for the error.
    #[error("{1}")]
    NotFound(&'static str, String),
    /// An error with the lines of `ctl summary`.
    #[error("{0}")]
    WithSummary(Box<CtlError>, Vec<String>),
}

impl CtlError {
    pub fn failed_write(failure: Failure, counts: WriteCounts) -> CtlError {
        CtlError::FailedWrite(failure, Box::new(FailedWrites::new(counts, 0)))
    }

    /// Whether klar still listens but has responded to nothing for long, as when it is suspended.
    pub fn is_unresponsive(&self) -> bool {
        matches!(self, CtlError::NoResponse(error) if error.kind() == std::io::ErrorKind::TimedOut)
    }

    /// Whether this is how a command that was following the cluster learns of its end.
    pub fn has_cluster_stopped(&self) -> bool {
        match self {
            CtlError::NotRunning { .. } => true,
            CtlError::NoResponse(_) => !self.is_unresponsive(),
            CtlError::Failed(failure) | CtlError::FailedWrite(failure, _) => {
                failure.is(FailureKind::Stopping)
            }
            // The process ended in the middle of a response.
            CtlError::InvalidResponse(error) => error.is_eof(),
            CtlError::WithSummary(error, _) => error.has_cluster_stopped(),
            CtlError::OtherVersion
            | CtlError::UnexpectedResponse
            | CtlError::Output(_)
            | CtlError::Usage(_)
            | CtlError::NotFound(..) => false,
        }
    }

    pub fn json(&self) -> serde_json::Value {
        let (name, message) = match self {
            CtlError::Failed(failure) => {
                // The name of a Kafka error ends with its code in parentheses.
                let name = failure.name.split(" (").next().unwrap_or_default();
                (name, failure.sentence())
            }
            CtlError::FailedWrite(failure, writes) => {
                let mut printed = CtlError::Failed(failure.clone()).json();
                printed["error"]["writes"] = json!(writes.counts);
                return printed;
            }
            CtlError::WithSummary(error, lines) => {
                let mut printed = error.json();
                printed["error"]["summary"] = json!(lines);
                return printed;
            }
            CtlError::NotRunning { .. } => ("NOT_RUNNING", self.to_string()),
            CtlError::NoResponse(_) => ("NO_RESPONSE", self.to_string()),
            CtlError::OtherVersion => (FailureKind::NotUnderstood.name(), self.to_string()),
            CtlError::Output(_) => ("OUTPUT_FAILED", self.to_string()),
            CtlError::InvalidResponse(_) | CtlError::UnexpectedResponse => {
                ("INVALID_RESPONSE", self.to_string())
            }
            CtlError::NotFound(name, _) => (*name, self.to_string()),
            CtlError::Usage(_) => ("USAGE", self.to_string()),
        };
        json!({"error": {"name": name, "message": message}})
    }
}

/// Adds the data directory to the commands that a message suggests, which would otherwise go to another cluster.
pub fn with_data_dir(message: &str, dir: Option<&Path>) -> String {
    const START: &str = "`klar ctl ";
    let Some(dir) = dir else {
        return message.to_owned();
    };

    let end = format!(" --data-dir {}`", shell_word(&dir.to_string_lossy()));
    let mut parts = message.split(START);
    let before = parts.next().unwrap_or_default().to_owned();
    parts.fold(before, |text, part| {
        text + START + &part.replacen('`', &end, 1)
    })
}

pub fn cancelled_failure(what: &str, what_to_do: &str) -> Failure {
    Failure::new(FailureKind::Cancelled.name(), what, what_to_do)
}
