//! The result of a command, together with the command's id.

use klar_inspect::{CommandId, CommandSuccess, Failure};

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
