//! The result of a command, together with the command's id, and the refusals of the event loop.

use klar_base::ids::BrokerId;
use klar_model::{CommandId, CommandSuccess, Failure};

#[derive(Debug, Clone, PartialEq)]
pub struct CommandResult {
    pub id: CommandId,
    pub result: Result<CommandSuccess, Failure>,
}

impl CommandResult {
    pub fn done(id: CommandId, sentence: impl Into<String>) -> CommandResult {
        let done = CommandSuccess {
            sentence: sentence.into(),
            ..CommandSuccess::default()
        };
        CommandResult {
            id,
            result: Ok(done),
        }
    }

    pub fn failed(id: CommandId, failure: Failure) -> CommandResult {
        CommandResult {
            id,
            result: Err(failure),
        }
    }
}

pub fn being_removed_failure(broker: BrokerId) -> Failure {
    Failure {
        name: "BROKER_IS_REMOVED".into(),
        what: format!("broker {broker} is being removed"),
        what_to_do: "Start a new one: `klar ctl add-broker`.".into(),
    }
}

pub fn not_locked_failure() -> Failure {
    Failure {
        name: "NOT_LOCKED".into(),
        what: "klar's own cluster is never locked".into(),
        what_to_do: "Only remote clusters can be locked.".into(),
    }
}

pub fn no_broker_failure() -> Failure {
    Failure {
        name: "BROKER_NOT_RUNNING".into(),
        what: "all brokers are down".into(),
        what_to_do:
            "Their records are still on disk. Start them with `klar ctl restart`, or restart klar."
                .into(),
    }
}
