//! The test's Kafka client. It uses plain sockets, as an application does, and repeats a request until it succeeds.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{SystemTime, UNIX_EPOCH};

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::messages::add_partitions_to_txn::*;
use klar_protocol::messages::end_txn::*;
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::messages::find_coordinator::*;
use klar_protocol::messages::init_producer_id::*;
use klar_protocol::messages::list_offsets::*;
use klar_protocol::messages::metadata::*;
use klar_protocol::messages::produce::*;
use klar_protocol::records::{BatchBuilder, CompressionCodec, batches};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, ErrorCode, WireReader, WireWriter};
use klar_testing::eventually_ok;

use crate::connection::{Client, fetch_request};
use crate::model::ModelPartition;
use crate::steps::{FetchAmount, WrittenBatch};

/// The longest that brokers allow, so that no transaction times out.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

/// Sends a request to a [`Destination`] and decodes the response. It returns from the caller if that fails.
macro_rules! call {
    ($client:expr, $to:expr, $api:ident $version:literal, $request:expr, $response:ty) => {{
        let encode = |writer: &mut _| $request.encode(writer, $version).unwrap();
        let mut reader = $client.send($to, klar_protocol::ApiKey::$api, $version, encode)?;
        <$response>::decode(&mut reader, $version).unwrap()
    }};
}
pub(crate) use call;

#[derive(Debug, Clone, Copy)]
pub enum RequestDestination<'a> {
    Address(&'a str),
    AnyBroker,
    Leader(ModelPartition),
    GroupCoordinator(&'a str),
    TransactionCoordinator(&'a str),
}

pub fn succeeded(error_code: i16) -> Result<(), String> {
    match error_code {
        0 => Ok(()),
        code => Err(ErrorCode::from_code_or_unknown(code).name().to_owned()),
    }
}

/// An idempotent producer for one batch or one transaction.
pub struct ProducerSession {
    transactional_id: Option<String>,
    id: i64,
    epoch: i16,
    /// The acknowledged offsets.
    pub written: BTreeMap<ModelPartition, Vec<i64>>,
}

pub struct FetchedRecords {
    /// The offsets of the records that an application gets.
    pub offsets: Vec<i64>,
    pub position: i64,
}

pub struct KafkaClient {
    id: String,
    bootstrap: Vec<String>,
    connections: BTreeMap<String, Client>,
}

impl KafkaClient {
    pub fn new(id: &str, bootstrap: &str) -> KafkaClient {
        KafkaClient {
            id: id.to_owned(),
            bootstrap: bootstrap.split(',').map(str::to_owned).collect(),
            connections: BTreeMap::new(),
        }
    }

    pub fn send(
        &mut self,
        to: RequestDestination<'_>,
        api: ApiKey,
        version: i16,
        encode: impl FnOnce(&mut WireWriter),
    ) -> Result<WireReader, String> {
        let header = RequestHeader {
            api_key: api,
            api_version: version,
            correlation_id: 7,
            client_id: Some(self.id.clone()),
        };
        let mut writer = WireWriter::new();
        header.encode(&mut writer).unwrap();
        encode(&mut writer);

        let address = self.address_of(to)?;
        let connection = match self.connections.entry(address.clone()) {
            Entry::Occupied(open) => Ok(open.into_mut()),
            Entry::Vacant(entry) => Client::connect(&address).map(|new| entry.insert(new)),
        };
        let frame = writer.finish_frame().concat();
        let response = connection.and_then(|open| open.exchange(api, version, &frame));
        response.map_err(|error| {
            self.connections.remove(&address);
            self.bootstrap.rotate_left(1);
            format!("{address}: {error}")
        })
    }

    fn address_of(&mut self, to: RequestDestination<'_>) -> Result<String, String> {
        match to {
            RequestDestination::Address(address) => Ok(address.to_owned()),
            RequestDestination::AnyBroker => Ok(self.bootstrap[0].clone()),
            RequestDestination::GroupCoordinator(group) => self.find_coordinator(group, 0),
            RequestDestination::TransactionCoordinator(id) => self.find_coordinator(id, 1),
            RequestDestination::Leader(partition) => {
                let metadata = self.metadata(RequestDestination::AnyBroker)?;
                let topics = metadata.topics.iter();
                let leader = topics
                    .filter(|topic| topic.name.as_deref() == Some(partition.topic.name()))
                    .flat_map(|topic| &topic.partitions)
                    .find(|listed| listed.partition_index == partition.index)
                    .map(|listed| listed.leader_id);
                let mut brokers = metadata.brokers.iter();
                let broker = brokers.find(|broker| Some(broker.node_id) == leader);
                let broker = broker.ok_or("there is no leader")?;
                Ok(format!("{}:{}", broker.host, broker.port))
            }
        }
    }

    fn find_coordinator(&mut self, key: &str, key_type: i8) -> Result<String, String> {
        let key = key.to_owned();
        let request = FindCoordinatorRequest {
            key,
            key_type,
            ..Default::default()
        };
        let found = call!(self, RequestDestination::AnyBroker, FindCoordinator 3, request, FindCoordinatorResponse);
        succeeded(found.error_code)?;
        Ok(format!("{}:{}", found.host, found.port))
    }

    pub fn metadata(&mut self, from: RequestDestination<'_>) -> Result<MetadataResponse, String> {
        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        Ok(call!(self, from, Metadata 12, request, MetadataResponse))
    }

    pub fn list_offset(&mut self, partition: ModelPartition, timestamp: i64) -> i64 {
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: partition.topic.name().to_owned(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: partition.index,
                    timestamp,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        eventually_ok("an offset is listed", || {
            let response = call!(self, RequestDestination::Leader(partition), ListOffsets 6, request, ListOffsetsResponse);
            let listed = &response.topics[0].partitions[0];
            succeeded(listed.error_code).map(|()| listed.offset)
        })
    }

    pub fn init_producer(&mut self, transactional_id: Option<&str>) -> ProducerSession {
        let to = transactional_id.map_or(
            RequestDestination::AnyBroker,
            RequestDestination::TransactionCoordinator,
        );
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(str::to_owned),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        eventually_ok("the producer gets an id", || {
            let response = call!(self, to, InitProducerId 4, request, InitProducerIdResponse);
            succeeded(response.error_code).map(|()| ProducerSession {
                transactional_id: request.transactional_id.clone(),
                id: response.producer_id,
                epoch: response.producer_epoch,
                written: BTreeMap::new(),
            })
        })
    }

    /// Returns the offset of the first record.
    pub fn produce(
        &mut self,
        session: &mut ProducerSession,
        partition: ModelPartition,
        keys: &[u8],
        kind: WrittenBatch,
    ) -> i64 {
        let sequence = session.written.get(&partition).map_or(0, Vec::len) as i32;
        let mut batch = BatchBuilder::new();
        batch.set_producer(
            ProducerId(session.id),
            ProducerEpoch(session.epoch),
            sequence,
        );
        match kind {
            WrittenBatch::Plain | WrittenBatch::Tombstones => {}
            WrittenBatch::Compressed => batch = batch.codec(CompressionCodec::Lz4),
            WrittenBatch::Transactional(..) => {
                self.add_to_transaction(session, partition);
                batch = batch.transactional();
            }
        }
        let now_ms = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis() as i64;
        let value = (kind != WrittenBatch::Tombstones).then_some(&b"{}"[..]);
        for key in keys {
            batch.push(now_ms, Some(&[*key]), value, &[]);
        }

        let request = ProduceRequest {
            transactional_id: session.transactional_id.clone(),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: partition.topic.name().to_owned(),
                partition_data: vec![PartitionProduceData {
                    index: partition.index,
                    records: Some(batch.build().unwrap().into()),
                }],
                ..Default::default()
            }],
        };
        let first = eventually_ok("a batch is acknowledged", || {
            let response = call!(self, RequestDestination::Leader(partition), Produce 9, request, ProduceResponse);
            let written = &response.responses[0].partition_responses[0];
            succeeded(written.error_code).map(|()| written.base_offset)
        });
        let written = session.written.entry(partition).or_default();
        written.extend(first..first + keys.len() as i64);
        first
    }

    fn add_to_transaction(&mut self, session: &ProducerSession, partition: ModelPartition) {
        let id = session.transactional_id.as_deref().unwrap();
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.to_owned(),
            v3_and_below_producer_id: session.id,
            v3_and_below_producer_epoch: session.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: partition.topic.name().to_owned(),
                partitions: vec![partition.index],
            }],
            ..Default::default()
        };
        let to = RequestDestination::TransactionCoordinator(id);
        eventually_ok("the partition is in the transaction", || {
            let response =
                call!(self, to, AddPartitionsToTxn 3, request, AddPartitionsToTxnResponse);
            let topic = &response.results_by_topic_v3_and_below[0];
            succeeded(topic.results_by_partition[0].partition_error_code)
        });
    }

    pub fn end_transaction(&mut self, session: &ProducerSession, committed: bool) {
        let request = EndTxnRequest {
            transactional_id: session.transactional_id.clone().unwrap(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            committed,
        };
        let to = RequestDestination::TransactionCoordinator(&request.transactional_id);
        eventually_ok("the transaction ends", || {
            succeeded(call!(self, to, EndTxn 3, request, EndTxnResponse).error_code)
        });
    }

    /// Fetches from an offset on. Returns `None` if that is out of range.
    pub fn fetch(
        &mut self,
        partition: ModelPartition,
        from: i64,
        is_read_committed: bool,
        amount: FetchAmount,
    ) -> Option<FetchedRecords> {
        let mut fetched = FetchedRecords {
            offsets: Vec::new(),
            position: from,
        };
        loop {
            let before = fetched.position;
            let mut request = fetch_request(partition.topic.name(), partition.index, before);
            request.isolation_level = i8::from(is_read_committed);
            if amount == FetchAmount::OneBatch {
                request.topics[0].partitions[0].partition_max_bytes = 1;
            }

            let response = eventually_ok("a fetch succeeds", || {
                let response = call!(self, RequestDestination::Leader(partition), Fetch 12, request, FetchResponse);
                match response.responses[0].partitions[0].error_code {
                    code if code == ErrorCode::OffsetOutOfRange.code() => Ok(None),
                    code => succeeded(code).map(|()| Some(response)),
                }
            })?;
            take_records(&response, &mut fetched);
            if amount == FetchAmount::OneBatch || fetched.position == before {
                return Some(fetched);
            }
        }
    }
}

/// Leaves out markers, and the transactions that the response lists as aborted (KIP-98).
fn take_records(response: &FetchResponse, fetched: &mut FetchedRecords) {
    let data = &response.responses[0].partitions[0];
    let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
    let bytes = data.records.clone().unwrap_or_default().joined();

    // A response may end within a batch.
    for batch in batches(&bytes).map_while(Result::ok) {
        let header = batch.header();
        let is_of_batch = |listed: &klar_protocol::messages::fetch::AbortedTransaction| {
            listed.producer_id == header.producer_id.0
                && listed.first_offset <= header.last_offset().0
        };
        if header.is_control() {
            aborted.retain(|listed| !is_of_batch(listed));
        } else if !aborted.iter().any(is_of_batch) {
            let mut records = batch.records(1 << 20).unwrap();
            while let Some(record) = records.next_record().unwrap() {
                if record.offset.0 >= fetched.position {
                    fetched.offsets.push(record.offset.0);
                }
            }
        }
        fetched.position = fetched.position.max(header.next_offset().0);
    }
}
