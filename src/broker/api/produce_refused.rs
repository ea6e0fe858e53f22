//! Why a Produce refuses one partition's batch, and what the answer says of it.
//!
//! `record_errors` names single records (KIP-467).
//!
//! Differs from Apache Kafka: `record_errors` names at most 100 records of a request.

use crate::request::Asked;
use klar_base::ids::Offset;
use klar_wire::ErrorCode;
use klar_wire::messages::produce::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use klar_wire::records::{RecordFault, Refusal};

/// A batch that is not appended.
#[derive(Debug, Clone)]
pub(super) struct Refused {
    pub error: ErrorCode,
    pub why: Option<String>,
    records: Vec<(i32, RecordFault)>,
    log_start: i64,
}

impl From<ErrorCode> for Refused {
    fn from(error: ErrorCode) -> Refused {
        Refused {
            error,
            why: None,
            records: Vec::new(),
            log_start: -1,
        }
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Refused {
        let because = Refused::because(refusal.code(), refusal.to_string());
        match refusal {
            Refusal::Records(faults) => Refused {
                records: faults.named,
                ..because
            },
            _ => because,
        }
    }
}

impl Refused {
    pub fn because(error: ErrorCode, why: impl Into<String>) -> Refused {
        Refused {
            why: Some(why.into()),
            ..error.into()
        }
    }

    /// The partition's leader refused it. The answer says where its log begins, unless the batch was damaged, too large
    /// or not written.
    pub fn by_leader(self, log_start: Offset) -> Refused {
        match self.error {
            ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::KafkaStorageError => self,
            _ => Refused {
                log_start: log_start.0,
                ..self
            },
        }
    }

    pub fn response(self, asked: &Asked, index: i32) -> PartitionProduceResponse {
        let record_errors = self.records.iter().map(|(index, fault)| {
            let message = Some(fault.to_string());
            BatchIndexAndErrorMessage {
                batch_index: *index,
                batch_index_error_message: message,
            }
        });
        PartitionProduceResponse {
            index,
            error_code: asked.code(self.error),
            base_offset: -1,
            log_start_offset: self.log_start,
            record_errors: record_errors.collect(),
            error_message: self.why,
            ..PartitionProduceResponse::default()
        }
    }
}
