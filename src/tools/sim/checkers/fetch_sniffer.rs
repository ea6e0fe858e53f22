//! Inspects the Fetch traffic of group members, to know what each group was sent and what reached it.
//!
//! It reads only the frames, so it does not depend on what the brokers report.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};
use klar_protocol::records::batches;
use klar_protocol::request::decode_header;
use klar_protocol::{ApiKey, WireReader, response};

use crate::schedule::SimSchedule;
use crate::world::connections::ConnectionOwner;

/// A group, a topic and a partition. klar's consumers name topics by id.
pub(crate) type GroupPartitionId = (String, TopicId, PartitionIndex);
/// An offset and its batch's leader epoch, which tells apart the records that it had before and after a truncation.
pub(crate) type LogRecordId = (Offset, LeaderEpoch);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SniffedDelivery {
    pub times_sent: u32,
    pub is_received: bool,
}

pub(crate) struct FetchSniffer {
    /// The group of each client that is a member of one, by the client's number. A replacement keeps both.
    pub groups: BTreeMap<usize, String>,
    /// By connection and correlation id.
    in_flight: BTreeMap<(ConnectionId, i32), SniffedFetch>,
    pub deliveries: BTreeMap<GroupPartitionId, BTreeMap<LogRecordId, SniffedDelivery>>,
}

struct SniffedFetch {
    group: String,
    version: i16,
    request: FetchRequest,
}

impl FetchSniffer {
    pub fn new(schedule: &SimSchedule) -> FetchSniffer {
        let members = schedule.members.iter();
        let members = members.map(|member| Some(format!("group-{}", member.group)));
        let transformers = schedule.transactors.iter();
        let transformers =
            transformers.map(|plan| Some(format!("transformers-{}", plan.transforms?)));

        // The administrator, the producers and the consumers without a group come first.
        let first = 1 + schedule.writers.len() + schedule.readers.len();
        let groups = members.chain(transformers).zip(first..);
        let groups = groups.filter_map(|(group, number)| Some((number, group?)));
        FetchSniffer {
            groups: groups.collect(),
            in_flight: BTreeMap::new(),
            deliveries: BTreeMap::new(),
        }
    }

    pub fn on_request(&mut self, id: ConnectionId, caller: ConnectionOwner, frame: &Bytes) {
        let mut reader = WireReader::new(frame.clone());
        if let ConnectionOwner::Client { number, .. } = caller
            && let Some(group) = self.groups.get(&number)
            && let Ok(header) = decode_header(&mut reader)
            && header.api_key == ApiKey::Fetch
        {
            let request = FetchRequest::decode(&mut reader, header.api_version);
            let fetch = SniffedFetch {
                group: group.clone(),
                version: header.api_version,
                request: request.expect("a client encoded it"),
            };
            self.in_flight.insert((id, header.correlation_id), fetch);
        }
    }

    /// Call this when a broker writes a response to a connection.
    pub fn on_sent(&mut self, id: ConnectionId, frame: &Bytes) {
        self.update_records(id, frame, |delivery| delivery.times_sent += 1);
    }

    /// Call this when a response reaches its client.
    pub fn on_received(&mut self, id: ConnectionId, frame: &Bytes) {
        if let Some(key) = self.update_records(id, frame, |delivery| delivery.is_received = true) {
            self.in_flight.remove(&key);
        }
    }

    /// If the frame responds to a member's Fetch, updates each record in it and returns the request's key.
    fn update_records(
        &mut self,
        id: ConnectionId,
        frame: &Bytes,
        update: fn(&mut SniffedDelivery),
    ) -> Option<(ConnectionId, i32)> {
        let key = (id, i32::from_be_bytes(*frame.first_chunk()?));
        let fetch = self.in_flight.get(&key)?;
        let mut reader = WireReader::new(frame.clone());
        let decoded = response::decode_header(&mut reader, ApiKey::Fetch, fetch.version)
            .and_then(|_| FetchResponse::decode(&mut reader, fetch.version));

        for topic in decoded.expect("a broker encoded it").responses {
            for partition in topic.partitions {
                let index = partition.partition_index;
                let records = partition.records.map(|ranges| ranges.joined());
                let Some(records) = records.filter(|records| !records.is_empty()) else {
                    continue;
                };
                let from = fetch.offset(topic.topic_id, index);
                let name = (fetch.group.clone(), topic.topic_id, PartitionIndex(index));
                let deliveries = self.deliveries.entry(name).or_default();

                // A consumer drops what precedes its offset in the first batch, and a last batch that is cut off.
                for batch in batches(&records).map_while(Result::ok) {
                    let header = batch.header();
                    for offset in header.base_offset.0.max(from)..header.next_offset().0 {
                        let record = (Offset(offset), header.leader_epoch);
                        update(deliveries.entry(record).or_default());
                    }
                }
            }
        }
        Some(key)
    }
}

impl SniffedFetch {
    fn offset(&self, topic_id: TopicId, index: i32) -> i64 {
        let topics = self.request.topics.iter();
        let topics = topics.filter(|topic| topic.topic_id == topic_id);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let requested = partitions.find(|partition| partition.partition == index);
        requested.expect("no client has a session").fetch_offset
    }
}
