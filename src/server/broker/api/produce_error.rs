//! The error for one partition's batch in a Produce request, and its form in the response.
//!
//! `record_errors` names individual records (KIP-467).
//!
//! Differs from Apache Kafka: `record_errors` names at most 100 records of a request.

use klar_base::ids::Offset;
use klar_protocol::ErrorCode;
use klar_protocol::messages::produce::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use klar_protocol::records::{BatchValidationError, RecordFault};

use crate::request::RequestContext;

/// Why a batch was not appended.
#[derive(Debug, Clone)]
pub(super) struct ProduceError {
    pub error: ErrorCode,
    pub message: Option<String>,
    record_errors: Vec<(i32, RecordFault)>,
    log_start: i64,
}

impl From<ErrorCode> for ProduceError {
    fn from(error: ErrorCode) -> ProduceError {
        ProduceError {
            error,
            message: None,
            record_errors: Vec::new(),
            log_start: -1,
        }
    }
}

impl From<BatchValidationError> for ProduceError {
    fn from(error: BatchValidationError) -> ProduceError {
        let base = ProduceError::with_message(error.code(), error.to_string());
        match error {
            BatchValidationError::Records(faults) => ProduceError {
                record_errors: faults.reported,
                ..base
            },
            _ => base,
        }
    }
}

impl ProduceError {
    pub fn with_message(error: ErrorCode, why: impl Into<String>) -> ProduceError {
        ProduceError {
            message: Some(why.into()),
            ..error.into()
        }
    }

    /// Adds the log start offset to an error from the partition's leader, unless the batch was corrupt, too large, or
    /// failed to be written.
    pub fn with_log_start(self, log_start: Offset) -> ProduceError {
        match self.error {
            ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::KafkaStorageError => self,
            _ => ProduceError {
                log_start: log_start.0,
                ..self
            },
        }
    }

    pub fn into_response(self, context: &RequestContext, index: i32) -> PartitionProduceResponse {
        let record_errors = self.record_errors.iter().map(|(index, fault)| {
            let message = Some(fault.to_string());
            BatchIndexAndErrorMessage {
                batch_index: *index,
                batch_index_error_message: message,
            }
        });
        PartitionProduceResponse {
            index,
            error_code: context.error_code(self.error),
            base_offset: -1,
            log_start_offset: self.log_start,
            record_errors: record_errors.collect(),
            error_message: self.message,
            ..PartitionProduceResponse::default()
        }
    }
}
