//! Commands that abort other producers' transactions. Each has exactly one outcome.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_client::{
    AbortRequest, AbortResponse, ClientConfig, ClientError, OperationId, TransactionAdmin,
};
use klar_model::{CommandId, Failure, one_line};
use klar_protocol::ErrorCode;

use crate::command_result::CommandResult;

/// The transaction admin client and its commands in progress.
pub struct TransactionCommands {
    pub admin: TransactionAdmin,
    pending: BTreeMap<OperationId, (CommandId, AbortRequest)>,
}

impl TransactionCommands {
    pub fn new(links: ClientConfig) -> TransactionCommands {
        TransactionCommands {
            admin: TransactionAdmin::new(links),
            pending: BTreeMap::new(),
        }
    }

    pub fn run(&mut self, now: Time, id: CommandId, request: AbortRequest) {
        let operation = self.admin.request(now, request.clone());
        self.pending.insert(operation, (id, request));
    }

    /// Returns the result of the next finished command.
    pub fn poll_result(&mut self) -> Option<CommandResult> {
        let (operation, response) = self.admin.poll_answer()?;
        let (id, request) = self.pending.remove(&operation)?;
        Some(match response {
            Ok(response) => CommandResult::done(id, success_message(&request, &response)),
            Err(error) => CommandResult::failed(id, failure(&request, &error)),
        })
    }
}

fn success_message(request: &AbortRequest, response: &AbortResponse) -> String {
    match request {
        AbortRequest::OfId(id) => {
            let id = one_line(id);
            if response.was_open {
                format!("Aborted the transaction of {id} and fenced its producer.")
            } else {
                format!("{id} had no open transaction; its producer is fenced.")
            }
        }
        AbortRequest::Hanging {
            topic,
            partition,
            first,
        } => format!(
            "Aborted the transaction of producer {} that began at offset {first} of {topic}-{partition}.",
            response.producer_id
        ),
    }
}

fn failure(request: &AbortRequest, error: &ClientError) -> Failure {
    let failure = error.to_failure();
    let ClientError::Broker { code, .. } = error else {
        return failure;
    };
    match (request, ErrorCode::from_code(*code)) {
        (AbortRequest::OfId(id), Some(ErrorCode::TransactionalIdNotFound)) => Failure {
            what: format!("unknown transactional id {}", one_line(id)),
            what_to_do: "List the ids with `klar ctl transactions list`.".into(),
            ..failure
        },
        (AbortRequest::Hanging { .. }, Some(ErrorCode::InvalidTxnState)) => Failure {
            what_to_do: "Find the start offset with `klar ctl transactions find-hanging`.".into(),
            ..failure
        },
        _ => failure,
    }
}
