//! Inspects Produce traffic to count resent batches and deduplicated responses.
//!
//! It changes and checks nothing, and skips what it cannot decode.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{ConnectionId, TopicId};
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::records::BatchHeader;
use klar_protocol::request::decode_header;
use klar_protocol::{ApiKey, WireReader, response};

use crate::report::SimCounters;

/// One batch of an idempotent producer: topic name, topic id, partition, producer id, epoch, first sequence.
type SniffedBatchId = (String, TopicId, i32, i64, i16, i32);

#[derive(Default)]
pub(crate) struct ProduceSniffer {
    /// The batches seen so far, each with the offset in its response.
    batches: BTreeMap<SniffedBatchId, Option<i64>>,
    /// The version and the batches of each Produce request that awaits a response, by connection and correlation id.
    in_flight: BTreeMap<(ConnectionId, i32), (i16, Vec<SniffedBatchId>)>,
}

impl ProduceSniffer {
    /// A short description of a request frame.
    pub fn describe(frame: &Bytes) -> String {
        match decode_header(&mut WireReader::new(frame.clone())) {
            Ok(header) => format!(
                "{} v{} of {} ({} bytes)",
                header.api_key.name(),
                header.api_version,
                header.client_id.unwrap_or_default(),
                frame.len()
            ),
            Err(error) => format!("not a request: {error}"),
        }
    }

    pub fn on_request(&mut self, id: ConnectionId, frame: &Bytes, counters: &mut SimCounters) {
        counters.count("requests");
        let mut reader = WireReader::new(frame.clone());
        let Ok(header) = decode_header(&mut reader) else {
            return;
        };
        if header.api_key != ApiKey::Produce {
            return;
        }
        let Ok(request) = ProduceRequest::decode(&mut reader, header.api_version) else {
            return;
        };
        let mut names = Vec::new();
        for topic in &request.topic_data {
            for partition in &topic.partition_data {
                let records = partition.records.as_deref().unwrap_or_default();
                let Ok(batch) = BatchHeader::parse(records) else {
                    continue;
                };
                let (producer, epoch) = (batch.producer_id.0, batch.producer_epoch.0);
                if producer < 0 {
                    continue;
                }
                let (topic, topic_id) = (topic.name.clone(), topic.topic_id);
                let sequence = batch.base_sequence;
                let name = (topic, topic_id, partition.index, producer, epoch, sequence);
                if self.batches.contains_key(&name) {
                    counters.count("produce sent again");
                } else {
                    self.batches.insert(name.clone(), None);
                }
                names.push(name);
            }
        }
        if request.acks != 0 {
            self.in_flight
                .insert((id, header.correlation_id), (header.api_version, names));
        }
    }

    /// Inspects a response, and returns it if it is a Produce response.
    pub fn on_response(
        &mut self,
        id: ConnectionId,
        frame: &Bytes,
        counters: &mut SimCounters,
    ) -> Option<ProduceResponse> {
        let correlation_id = i32::from_be_bytes(*frame.first_chunk()?);
        let (version, names) = self.in_flight.remove(&(id, correlation_id))?;
        let mut reader = WireReader::new(frame.clone());
        response::decode_header(&mut reader, ApiKey::Produce, version).ok()?;
        let decoded = ProduceResponse::decode(&mut reader, version).ok()?;
        for topic in &decoded.responses {
            for partition in &topic.partition_responses {
                let named = |name: &&SniffedBatchId| {
                    name.0 == topic.name && name.1 == topic.topic_id && name.2 == partition.index
                };
                let Some(name) = names.iter().find(named) else {
                    continue;
                };
                if partition.error_code != 0 {
                    continue;
                }
                let before = self
                    .batches
                    .insert(name.clone(), Some(partition.base_offset));
                if before.flatten() == Some(partition.base_offset) {
                    counters.count("duplicate answered");
                }
            }
        }
        Some(decoded)
    }

    /// Formats the result for each partition of a Produce response.
    pub fn describe_response(decoded: &ProduceResponse) -> String {
        let mut text = String::from("produced:");
        for topic in &decoded.responses {
            for partition in &topic.partition_responses {
                let (index, offset) = (partition.index, partition.base_offset);
                let name = format!("{}{}", topic.name, topic.topic_id);
                text += &match partition.error_code {
                    0 => format!(" {name}-{index} at {offset}"),
                    code => format!(" {name}-{index} error {code}"),
                };
            }
        }
        text
    }
}
