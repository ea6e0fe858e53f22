//! The records that a coordinator writes to `__transaction_state`, in Kafka's own format.

use bytes::Bytes;
use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::messages::transaction_log_key::TransactionLogKey;
use klar_protocol::messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use klar_protocol::{DecodeError, EncodeError, encode_versioned, split_version};

use super::transaction::{TransactionMetadata, TxnPartitions, TxnProducer, TxnState};

/// The only kind of key there is.
const KIND: i16 = 0;
/// The version values are written in; it has tagged fields.
const VERSION: i16 = 1;

/// The new state of a transactional id; `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnRecord {
    pub transactional_id: String,
    pub transaction: Option<TransactionMetadata>,
}

/// Why bytes are not a coordinator's record.
#[derive(Debug, thiserror::Error)]
pub enum TxnRecordError {
    #[error("the record is truncated")]
    Truncated,
    #[error("the value has version {0}, which is not known to this klar")]
    Version(i16),
    #[error("a transaction is in state {0}, which is never written")]
    State(i8),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

impl TxnRecord {
    /// Moves the record's timestamps to another clock.
    pub fn convert_timestamps(&mut self, convert: impl Fn(i64) -> i64) {
        if let Some(transaction) = &mut self.transaction {
            transaction.began_ms = convert(transaction.began_ms);
            transaction.updated_ms = convert(transaction.updated_ms);
        }
    }

    /// The record as key and value.
    ///
    /// # Errors
    /// A text longer than the wire can carry.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let key = TransactionLogKey {
            transactional_id: self.transactional_id.clone(),
        };
        let key = encode_versioned(KIND, |writer| key.encode(writer, KIND))?;
        let value = self.transaction.as_ref().map(|transaction| {
            let value = to_log_value(transaction);
            encode_versioned(VERSION, |writer| value.encode(writer, VERSION))
        });
        Ok((key, value.transpose()?))
    }

    /// Reads a record; `None` if it is of a kind this klar does not know.
    ///
    /// # Errors
    /// Bytes that are not what their kind says.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<TxnRecord>, TxnRecordError> {
        let (kind, mut key) = split_version(key).ok_or(TxnRecordError::Truncated)?;
        if kind != KIND {
            return Ok(None);
        }
        Ok(Some(TxnRecord {
            transactional_id: TransactionLogKey::decode(&mut key, kind)?.transactional_id,
            transaction: value.map(decode_transaction).transpose()?,
        }))
    }
}

fn to_log_value(transaction: &TransactionMetadata) -> TransactionLogValue {
    let partitions = transaction.partitions.iter();
    let partitions = partitions.map(|(topic, indexes)| PartitionsSchema {
        topic: topic.clone(),
        partition_ids: indexes.iter().copied().collect(),
    });
    let partitions = partitions.collect();
    TransactionLogValue {
        producer_id: transaction.producer.id.0,
        previous_producer_id: transaction.previous_id.0,
        next_producer_id: transaction.next_id.0,
        producer_epoch: transaction.producer.epoch.0,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state as i8,
        // Kafka writes null where there can be none.
        transaction_partitions: match transaction.state {
            TxnState::Empty => None,
            _ => Some(partitions),
        },
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.began_ms,
        client_transaction_version: transaction.version,
    }
}

fn decode_transaction(value: &[u8]) -> Result<TransactionMetadata, TxnRecordError> {
    let (version, mut reader) = split_version(value).ok_or(TxnRecordError::Truncated)?;
    if !(0..=VERSION).contains(&version) {
        return Err(TxnRecordError::Version(version));
    }
    let value = TransactionLogValue::decode(&mut reader, version)?;
    let number = value.transaction_status;
    let state = TxnState::from_number(number).ok_or(TxnRecordError::State(number))?;
    let mut partitions = TxnPartitions::new();
    for topic in value.transaction_partitions.unwrap_or_default() {
        if !topic.partition_ids.is_empty() {
            let own = partitions.entry(topic.topic).or_default();
            own.extend(topic.partition_ids);
        }
    }
    Ok(TransactionMetadata {
        state,
        producer: TxnProducer {
            id: ProducerId(value.producer_id),
            epoch: ProducerEpoch(value.producer_epoch),
        },
        last_epoch: ProducerEpoch::NONE,
        previous_id: ProducerId(value.previous_producer_id),
        next_id: ProducerId(value.next_producer_id),
        timeout_ms: value.transaction_timeout_ms,
        partitions,
        began_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        version: value.client_transaction_version,
    })
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Time;

    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn records_are_encoded_as_kafka_does_and_a_missing_value_is_a_tombstone() {
        let fresh = TransactionMetadata::new(Time::from_ms(5), ProducerId(7), 60_000);
        let partitions = TxnPartitions::from([("t".to_owned(), [3].into())]);
        let record = TxnRecord {
            transactional_id: "x".to_owned(),
            transaction: Some(fresh.prepare_add_partitions(Time::from_ms(6), &partitions, 2)),
        };
        let (key, value) = record.encode().expect("it is short");
        assert_eq!(hex(&key), "0000000178");
        let value = value.expect("it has one");
        let wanted = [
            "0001 0000000000000007 0000 0000ea60 01",
            "02 0274 02 00000003 00 0000000000000006 0000000000000006",
            "02 00 08 0000000000000007 02 02 0002",
        ];
        assert_eq!(hex(&value), wanted.concat().replace(' ', ""));
        let read = TxnRecord::decode(&key, Some(&value)).expect("it is ours");
        assert_eq!(read, Some(record));
        let gone = TxnRecord::decode(&key, None).expect("it is ours");
        assert_eq!(gone.map(|record| record.transaction), Some(None));
    }

    #[test]
    fn what_cannot_be_read_says_why() {
        let unknown = TxnRecord::decode(&[0, 9, 1], None);
        assert!(matches!(unknown, Ok(None)));
        assert!(matches!(
            TxnRecord::decode(&[0], None),
            Err(TxnRecordError::Truncated)
        ));
        let key = [0, 0, 0, 1, b'x'];
        let newer = TxnRecord::decode(&key, Some(&[0, 9]));
        assert!(matches!(newer, Err(TxnRecordError::Version(9))));
        let fresh = TransactionMetadata::new(Time::from_ms(5), ProducerId(7), 60_000);
        let record = TxnRecord {
            transactional_id: "x".to_owned(),
            transaction: Some(fresh),
        };
        let (_, value) = record.encode().expect("it is short");
        let mut value = value.expect("it has one").to_vec();
        value[2 + 8 + 2 + 4] = 6;
        let dead = TxnRecord::decode(&key, Some(&value));
        assert!(matches!(dead, Err(TxnRecordError::State(6))));
    }
}
