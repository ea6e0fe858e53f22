//! How a command ended.

use klar_inspect::{CommandId, Done, Failure};

/// How a command ended.
#[derive(Debug, Clone, PartialEq)]
pub struct Concluded {
    pub id: CommandId,
    pub result: Result<Done, Failure>,
}

impl Concluded {
    pub fn done(id: CommandId, sentence: impl Into<String>) -> Concluded {
        let done = Done {
            sentence: sentence.into(),
            ..Done::default()
        };
        Concluded {
            id,
            result: Ok(done),
        }
    }

    pub fn failed(id: CommandId, failure: Failure) -> Concluded {
        Concluded {
            id,
            result: Err(failure),
        }
    }
}
