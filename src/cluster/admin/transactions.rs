//! Commands that abort other producers' transactions. Each has exactly one outcome.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_client::{
    AbortAnswer, AbortRequest, CallError, LinksConfig, OperationId, TransactionAdmin,
};
use klar_inspect::{CommandId, Failure, one_line};
use klar_wire::ErrorCode;

use crate::concluded::Concluded;

/// The client and what it was asked.
pub struct Transactions {
    pub admin: TransactionAdmin,
    asked: BTreeMap<OperationId, (CommandId, AbortRequest)>,
}

impl Transactions {
    pub fn new(links: LinksConfig) -> Transactions {
        Transactions {
            admin: TransactionAdmin::new(links),
            asked: BTreeMap::new(),
        }
    }

    pub fn run(&mut self, now: Time, id: CommandId, request: AbortRequest) {
        let operation = self.admin.request(now, request.clone());
        self.asked.insert(operation, (id, request));
    }

    /// The next command that ended.
    pub fn poll_concluded(&mut self) -> Option<Concluded> {
        let (operation, answer) = self.admin.poll_answer()?;
        let (id, request) = self.asked.remove(&operation)?;
        Some(match answer {
            Ok(answer) => Concluded::done(id, sentence(&request, &answer)),
            Err(error) => Concluded::failed(id, failure(&request, &error)),
        })
    }
}

fn sentence(request: &AbortRequest, answer: &AbortAnswer) -> String {
    match request {
        AbortRequest::OfId(id) => {
            let id = one_line(id);
            if answer.was_open {
                format!("The transaction of {id} is aborted, and its producer is fenced.")
            } else {
                format!("{id} had no open transaction; its producer is fenced.")
            }
        }
        AbortRequest::Hanging {
            topic,
            partition,
            first,
        } => format!(
            "The transaction of producer {} that began at offset {first} is aborted in {topic}-{partition}.",
            answer.producer_id
        ),
    }
}

fn failure(request: &AbortRequest, error: &CallError) -> Failure {
    let failure = error.to_failure();
    let CallError::Broker { code, .. } = error else {
        return failure;
    };
    match (request, ErrorCode::from_code(*code)) {
        (AbortRequest::OfId(id), Some(ErrorCode::TransactionalIdNotFound)) => Failure {
            what: format!("no coordinator knows {}", one_line(id)),
            what_to_do: "See which there are: `klar ctl transactions list`.".into(),
            ..failure
        },
        (AbortRequest::Hanging { .. }, Some(ErrorCode::InvalidTxnState)) => Failure {
            what_to_do: "See where transactions begin: `klar ctl transactions find-hanging`."
                .into(),
            ..failure
        },
        _ => failure,
    }
}
