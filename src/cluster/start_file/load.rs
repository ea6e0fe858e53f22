//! Writes a start file's records to the log: each once, in order, and acknowledged by all in-sync replicas.

use std::collections::BTreeMap;

use klar_client::{CallError, Producer, ProducerConfig, ProducerRecord, SendError};
use klar_formats::FileRecord;
use klar_inspect::{Acks, Compression, Failure, ProducerSettings};

use super::CLIENT_ID;
use crate::transfers::{MAX_RECORD_BYTES, TopicLimits};
use crate::way::{Driver, Turn};

/// A batch this large is sent without waiting, bytes.
const BATCH_BYTES: usize = 256 * 1024;

/// How many records of a topic were written, and why others failed.
#[derive(Debug, Default)]
pub struct Loaded {
    pub written: usize,
    pub failed: Option<Failure>,
}

/// The records that a topic lacks, and what the topic demands of them.
pub struct MissingRecords<'a> {
    pub topic: &'a str,
    pub records: Vec<&'a FileRecord>,
    pub limits: TopicLimits,
}

/// Writes records, each to its partition, and returns the results by topic.
pub async fn load(
    driver: Driver,
    compression: Compression,
    topics: &[MissingRecords<'_>],
) -> Result<BTreeMap<String, Loaded>, Failure> {
    let settings = ProducerSettings {
        acks: Acks::All,
        idempotence: true,
        compression,
        ..ProducerSettings::default()
    };
    let config = ProducerConfig::new(driver.links(CLIENT_ID), &settings);
    let config = config.map_err(|error| error.to_failure())?;
    let mut producer = Producer::new(ProducerConfig {
        batch_bytes: topics
            .iter()
            .fold(BATCH_BYTES, |bytes, topic| topic.limits.batch_bytes(bytes)),
        max_request_bytes: MAX_RECORD_BYTES,
        ..config
    });
    let records = topics.iter().flat_map(|missing| {
        missing
            .records
            .iter()
            .map(|record| (missing.topic, *record))
    });
    let mut left = records.peekable();
    let mut loaded: BTreeMap<String, Loaded> = BTreeMap::new();
    let turn = |producer: &mut Producer, now| {
        let mut busy = false;
        while let Some(delivery) = producer.poll_delivery() {
            busy = true;
            let of_topic = loaded.entry(delivery.topic).or_default();
            match delivery.outcome {
                Ok(_) => of_topic.written += delivery.records.len(),
                Err(error) => of_topic.fail(&error),
            }
        }
        while let Some((topic, record)) = left.peek() {
            match producer.send(now, producer_record(topic, record)) {
                Ok(_) => {}
                Err(SendError::BufferFull) => break,
                Err(error) => {
                    let error = CallError::Malformed(error.to_string());
                    loaded.entry((*topic).to_owned()).or_default().fail(&error);
                }
            }
            busy = true;
            left.next();
        }
        if left.peek().is_none() {
            producer.flush();
        }
        match busy {
            true => Turn::Busy,
            false if left.peek().is_none() && producer.is_idle() => Turn::Over(()),
            false => Turn::Waits,
        }
    };
    driver.drive(&mut producer, turn).await;
    Ok(loaded)
}

impl Loaded {
    /// The first failure explains those that follow from it.
    fn fail(&mut self, error: &CallError) {
        self.failed.get_or_insert_with(|| error.to_failure());
    }
}

fn producer_record(topic: &str, record: &FileRecord) -> ProducerRecord {
    ProducerRecord {
        topic: topic.to_owned(),
        partition: record.partition,
        key: record.key.clone(),
        value: record.value.clone(),
        headers: record.headers.clone(),
        timestamp_ms: record.timestamp_ms,
    }
}
