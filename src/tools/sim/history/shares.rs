//! What share consumers observed: each delivery with its acknowledgements, and the dead letters that were read.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_client::AcknowledgeOutcome;
use klar_model::AcknowledgeType;
use klar_protocol::ErrorCode;
use klar_protocol::records::RecordView;

use crate::clients::payload;
use crate::history::SimPartitionId;

/// Everything that the share groups of a run did. A group is its index in the schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareHistory {
    /// In the order of their arrival.
    pub deliveries: Vec<ObservedDelivery>,
    pub dead_letters: Vec<ObservedDeadLetter>,
    /// When a group lost a connection or a consumer. Each may hide a delivery that counted and that nobody saw.
    pub interruptions: Vec<(usize, Time)>,
    /// The offset up to which a group had to complete each partition before the run could end.
    pub required_ends: BTreeMap<(usize, SimPartitionId), Offset>,
    /// The highest offset before which the deletion of records was requested.
    pub deleted_before: BTreeMap<SimPartitionId, Offset>,
}

/// One delivery of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedDelivery {
    pub group: usize,
    pub partition: SimPartitionId,
    pub offset: Offset,
    pub value: u64,
    pub consumer: u32,
    pub leader: BrokerId,
    pub delivery_count: i16,
    /// The record was acquired between this time and `received_at`.
    pub requested_at: Time,
    pub received_at: Time,
    pub era: u32,
    /// Any renewals, and then at most one other acknowledgement.
    pub acknowledgements: Vec<ObservedAcknowledgement>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedAcknowledgement {
    pub how: AcknowledgeType,
    pub queued_at: Time,
    /// The outcome and its time; `None` if the consumer crashed before.
    pub outcome: Option<(Time, AcknowledgeOutcome)>,
}

/// A record of the dead-letter topic, by its headers (KIP-1191).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedDeadLetter {
    pub group: String,
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub delivery_count: i16,
    /// The copied value, if there is one.
    pub value: Option<u64>,
}

impl ObservedAcknowledgement {
    pub fn confirmed_at(&self) -> Option<Time> {
        match self.outcome {
            Some((at, AcknowledgeOutcome::Confirmed)) => Some(at),
            _ => None,
        }
    }

    pub fn may_have_taken_effect(&self) -> bool {
        !matches!(self.outcome, Some((_, AcknowledgeOutcome::Refused(_))))
    }

    /// Whether the leader judged it by the record's state, which proves that the share session still existed.
    pub fn reached_its_session(&self) -> bool {
        match &self.outcome {
            Some((_, AcknowledgeOutcome::Confirmed)) => true,
            Some((
                _,
                AcknowledgeOutcome::Refused(klar_client::ClientError::Broker { code, .. }),
            )) => *code == ErrorCode::InvalidRecordState.code(),
            _ => false,
        }
    }
}

impl ObservedDeadLetter {
    /// `None` if a header is missing or the copied value is damaged.
    pub fn parse(record: &RecordView<'_>) -> Option<ObservedDeadLetter> {
        let header = |name: &str| {
            let key = format!("__dlq.errors.{name}");
            let (_, value) = record
                .headers()
                .find(|(known, _)| *known == key.as_bytes())?;
            std::str::from_utf8(value?).ok()
        };
        let value = match record.value.map(payload::decode_value) {
            None => None,
            Some(Some((value, true))) => Some(value),
            Some(_) => return None,
        };
        Some(ObservedDeadLetter {
            group: header("group")?.to_owned(),
            topic: header("topic")?.to_owned(),
            partition: PartitionIndex(header("partition")?.parse().ok()?),
            offset: Offset(header("offset")?.parse().ok()?),
            delivery_count: header("delivery.count")?.parse().ok()?,
            value,
        })
    }
}
