//! The responses of a transaction coordinator. They may be delayed, and may turn into errors meanwhile.

use klar_protocol::ErrorCode;
use klar_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnResponse;
use klar_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnResponse, AddPartitionsToTxnTopicResult,
};
use klar_protocol::messages::describe_transactions::{
    DescribeTransactionsResponse, TransactionState,
};
use klar_protocol::messages::end_txn::EndTxnResponse;
use klar_protocol::messages::init_producer_id::InitProducerIdResponse;
use klar_state::group;
use klar_state::txn::TxnError;

use super::group_responses::group_error_code;
use crate::request::{Disposition, HandlerResult, RequestContext};

const NO_PRODUCER_ID: i64 = -1;

/// A transaction coordinator's response that has not been encoded yet.
#[derive(Debug)]
pub(crate) enum TxnResponse {
    Init(InitProducerIdResponse),
    AddPartitions(AddPartitionsToTxnResponse),
    AddOffsets(AddOffsetsToTxnResponse),
    End(EndTxnResponse),
    Describe(DescribeTransactionsResponse),
}

/// Kafka's error code for a transaction error.
pub(crate) fn txn_error_code(error: TxnError) -> ErrorCode {
    match error {
        TxnError::InvalidId | TxnError::TooManyPartitions => ErrorCode::InvalidRequest,
        TxnError::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
        TxnError::TwoPhaseDisabled => ErrorCode::TransactionalIdAuthorizationFailed,
        TxnError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
        TxnError::Fenced => ErrorCode::ProducerFenced,
        TxnError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
        TxnError::InvalidState => ErrorCode::InvalidTxnState,
        TxnError::UnknownId => ErrorCode::TransactionalIdNotFound,
        TxnError::NeedsProducerId | TxnError::Recovering => ErrorCode::CoordinatorLoadInProgress,
        TxnError::Full => ErrorCode::CoordinatorNotAvailable,
    }
}

/// The numeric error code for a result. Versions before `first_fenced_version` get INVALID_PRODUCER_EPOCH for a fenced
/// producer.
pub(crate) fn txn_result_code<T>(
    version: i16,
    first_fenced_version: i16,
    outcome: &Result<T, ErrorCode>,
) -> i16 {
    match outcome {
        Ok(_) => ErrorCode::None.code(),
        Err(ErrorCode::ProducerFenced) if version < first_fenced_version => {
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

impl TxnResponse {
    /// Turns one entry of the response into an error, because its change is not known to be committed.
    pub fn fail(&mut self, position: usize, error: group::GroupError) {
        let code = group_error_code(error).code();
        match self {
            TxnResponse::Init(response) => {
                *response = InitProducerIdResponse {
                    error_code: code,
                    producer_id: NO_PRODUCER_ID,
                    producer_epoch: -1,
                    ..InitProducerIdResponse::default()
                };
            }
            TxnResponse::AddPartitions(response) => {
                match response.results_by_transaction.get_mut(position) {
                    Some(result) => fail_topics(&mut result.topic_results, code),
                    None => fail_topics(&mut response.results_by_topic_v3_and_below, code),
                }
            }
            TxnResponse::AddOffsets(response) => response.error_code = code,
            TxnResponse::End(response) => {
                *response = EndTxnResponse {
                    error_code: code,
                    ..EndTxnResponse::default()
                };
            }
            TxnResponse::Describe(response) => {
                if let Some(state) = response.transaction_states.get_mut(position) {
                    *state = TransactionState {
                        error_code: code,
                        transactional_id: std::mem::take(&mut state.transactional_id),
                        ..TransactionState::default()
                    };
                }
            }
        }
    }

    /// Encodes the response.
    pub fn to_reply(&self, context: &RequestContext) -> HandlerResult {
        let version = context.version;
        let expected = [
            ErrorCode::None.code(),
            ErrorCode::ConcurrentTransactions.code(),
        ];
        if !expected.contains(&self.first_error_code()) {
            context.mark_failed();
        }
        let parts = context.encode_response(|writer| match self {
            TxnResponse::Init(response) => response.encode(writer, version),
            TxnResponse::AddPartitions(response) => response.encode(writer, version),
            TxnResponse::AddOffsets(response) => response.encode(writer, version),
            TxnResponse::End(response) => response.encode(writer, version),
            TxnResponse::Describe(response) => response.encode(writer, version),
        })?;
        // Wait for the sync: otherwise the producer id could be handed out again after a power loss or by another
        // controller.
        if self.may_assign_new_producer_id() {
            Ok(Disposition::AfterMetadataSync(parts))
        } else {
            Ok(Disposition::Reply(parts))
        }
    }

    /// Whether the response may carry a new producer id, whose epochs start at 0.
    fn may_assign_new_producer_id(&self) -> bool {
        match self {
            TxnResponse::Init(response) => response.error_code == 0 && response.producer_epoch == 0,
            TxnResponse::End(response) => response.error_code == 0 && response.producer_epoch == 0,
            _ => false,
        }
    }

    fn first_error_code(&self) -> i16 {
        match self {
            TxnResponse::Init(response) => response.error_code,
            TxnResponse::AddPartitions(response) => {
                let results = response.results_by_transaction.iter();
                let mut errors = results.map(|result| first_error(&result.topic_results));
                let error = errors.find(|code| *code != 0);
                error.unwrap_or_else(|| first_error(&response.results_by_topic_v3_and_below))
            }
            TxnResponse::AddOffsets(response) => response.error_code,
            TxnResponse::End(response) => response.error_code,
            TxnResponse::Describe(response) => {
                let failed = response.transaction_states.iter();
                let mut failed = failed.map(|state| state.error_code);
                failed.find(|code| *code != 0).unwrap_or(0)
            }
        }
    }
}
