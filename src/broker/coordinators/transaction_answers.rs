//! The answers of a transaction's coordinator. They may wait, and turn into errors meanwhile.

use super::answers::refusal_code;
use crate::request::{Answer, Answered, Asked};
use klar_state::group;
use klar_state::txn::Refusal;
use klar_wire::ErrorCode;
use klar_wire::messages::add_offsets_to_txn::AddOffsetsToTxnResponse;
use klar_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnResponse, AddPartitionsToTxnTopicResult,
};
use klar_wire::messages::describe_transactions::{DescribeTransactionsResponse, TransactionState};
use klar_wire::messages::end_txn::EndTxnResponse;
use klar_wire::messages::init_producer_id::InitProducerIdResponse;

const NONE: i64 = -1;

/// A response on its way.
#[derive(Debug)]
pub(crate) enum TransactionAnswer {
    Init(InitProducerIdResponse),
    AddPartitions(AddPartitionsToTxnResponse),
    AddOffsets(AddOffsetsToTxnResponse),
    End(EndTxnResponse),
    Describe(DescribeTransactionsResponse),
}

/// Kafka's code for a refusal.
pub(crate) fn transaction_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::InvalidId | Refusal::TooManyPartitions => ErrorCode::InvalidRequest,
        Refusal::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
        Refusal::TwoPhaseDisabled => ErrorCode::TransactionalIdAuthorizationFailed,
        Refusal::NotItsProducer => ErrorCode::InvalidProducerIdMapping,
        Refusal::Fenced => ErrorCode::ProducerFenced,
        Refusal::StillEnding => ErrorCode::ConcurrentTransactions,
        Refusal::InvalidState => ErrorCode::InvalidTxnState,
        Refusal::UnknownId => ErrorCode::TransactionalIdNotFound,
        Refusal::NeedsProducerId | Refusal::Recovering => ErrorCode::CoordinatorLoadInProgress,
        Refusal::Full => ErrorCode::CoordinatorNotAvailable,
    }
}

/// The code for an outcome. Versions before `knows_fenced` call a fenced producer INVALID_PRODUCER_EPOCH.
pub(crate) fn code_in<T>(version: i16, knows_fenced: i16, outcome: &Result<T, ErrorCode>) -> i16 {
    match outcome {
        Ok(_) => ErrorCode::None.code(),
        Err(ErrorCode::ProducerFenced) if version < knows_fenced => {
            ErrorCode::InvalidProducerEpoch.code()
        }
        Err(error) => error.code(),
    }
}

/// Gives every partition of these topics an error.
fn fail_topics(topics: &mut [AddPartitionsToTxnTopicResult], code: i16) {
    let partitions = topics.iter_mut();
    for partition in partitions.flat_map(|topic| &mut topic.results_by_partition) {
        partition.partition_error_code = code;
    }
}

fn first_error(topics: &[AddPartitionsToTxnTopicResult]) -> i16 {
    let partitions = topics.iter().flat_map(|topic| &topic.results_by_partition);
    let mut codes = partitions.map(|partition| partition.partition_error_code);
    codes.find(|code| *code != 0).unwrap_or(0)
}

impl TransactionAnswer {
    /// Turns a part of the answer into an error, because its change is not known to be committed.
    pub fn fail(&mut self, place: usize, refusal: group::Refusal) {
        let code = refusal_code(refusal).code();
        match self {
            TransactionAnswer::Init(response) => {
                *response = InitProducerIdResponse {
                    error_code: code,
                    producer_id: NONE,
                    producer_epoch: -1,
                    ..InitProducerIdResponse::default()
                };
            }
            TransactionAnswer::AddPartitions(response) => {
                match response.results_by_transaction.get_mut(place) {
                    Some(result) => fail_topics(&mut result.topic_results, code),
                    None => fail_topics(&mut response.results_by_topic_v3_and_below, code),
                }
            }
            TransactionAnswer::AddOffsets(response) => response.error_code = code,
            TransactionAnswer::End(response) => {
                *response = EndTxnResponse {
                    error_code: code,
                    ..EndTxnResponse::default()
                };
            }
            TransactionAnswer::Describe(response) => {
                if let Some(state) = response.transaction_states.get_mut(place) {
                    *state = TransactionState {
                        error_code: code,
                        transactional_id: std::mem::take(&mut state.transactional_id),
                        ..TransactionState::default()
                    };
                }
            }
        }
    }

    /// The answer as it leaves.
    pub fn send(&self, asked: &Asked) -> Answered {
        let version = asked.version;
        let expected = [
            ErrorCode::None.code(),
            ErrorCode::ConcurrentTransactions.code(),
        ];
        if !expected.contains(&self.error()) {
            asked.note_failed();
        }
        let parts = asked.reply(|writer| match self {
            TransactionAnswer::Init(response) => response.encode(writer, version),
            TransactionAnswer::AddPartitions(response) => response.encode(writer, version),
            TransactionAnswer::AddOffsets(response) => response.encode(writer, version),
            TransactionAnswer::End(response) => response.encode(writer, version),
            TransactionAnswer::Describe(response) => response.encode(writer, version),
        })?;
        // A power loss, or another controller, could give the producer id out again.
        if self.gives_new_id() {
            Ok(Answer::Synced(parts))
        } else {
            Ok(Answer::Reply(parts))
        }
    }

    /// Whether it may hold a producer id that nobody had before: its epochs begin with 0.
    fn gives_new_id(&self) -> bool {
        match self {
            TransactionAnswer::Init(response) => {
                response.error_code == 0 && response.producer_epoch == 0
            }
            TransactionAnswer::End(response) => {
                response.error_code == 0 && response.producer_epoch == 0
            }
            _ => false,
        }
    }

    fn error(&self) -> i16 {
        match self {
            TransactionAnswer::Init(response) => response.error_code,
            TransactionAnswer::AddPartitions(response) => {
                let results = response.results_by_transaction.iter();
                let mut errors = results.map(|result| first_error(&result.topic_results));
                let error = errors.find(|code| *code != 0);
                error.unwrap_or_else(|| first_error(&response.results_by_topic_v3_and_below))
            }
            TransactionAnswer::AddOffsets(response) => response.error_code,
            TransactionAnswer::End(response) => response.error_code,
            TransactionAnswer::Describe(response) => {
                let failed = response.transaction_states.iter();
                let mut failed = failed.map(|state| state.error_code);
                failed.find(|code| *code != 0).unwrap_or(0)
            }
        }
    }
}
