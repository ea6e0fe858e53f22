//! The program that runs a [`ServicePlan`]. It sends its requests itself, because klar's clients avoid its mistakes.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use klar_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use klar_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use klar_protocol::messages::{
    fetch::*, find_coordinator::*, heartbeat::*, join_group::*, list_offsets::*, metadata::*,
    offset_commit::*, produce::*, sync_group::*,
};
use klar_protocol::records::BatchBuilder;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, Item, WireReader, WireWriter, encode_versioned, response};

use super::{ReadPattern, ServicePlan, WritePattern};
use crate::tests::fixture::scatter;

pub const ENTRY: &str = "tests::services::program::run";
pub const TASK_VARIABLE: &str = "KLAR_TEST_SERVICE";
pub const READY: &str = "the service is ready";

const PAUSE: Duration = Duration::from_millis(250);
const BACKLOG_RECORDS: usize = 1_300;
const STUCK_OFFSET: i64 = 811;
const MAX_FETCH_BYTES: i32 = 1 << 20;
/// More than the default of `max.message.bytes`.
const TOO_LARGE_BYTES: usize = 1_100_000;

#[test]
#[ignore = "the program of a service: the scenarios that need one start it"]
fn run() {
    let Ok(task) = std::env::var(TASK_VARIABLE) else {
        return;
    };
    let (address, service): (String, ServicePlan) = serde_json::from_str(&task).unwrap();

    // The input ends with the test, however that ends.
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(0)
    });

    let mut client = ServiceClient::connect(&address, &service);
    if !service.reads.is_empty() {
        client.join_group();
    }
    client.work(true);
    println!("{READY}");
    if service.is_script {
        std::process::exit(0);
    }

    loop {
        std::thread::sleep(PAUSE);
        client.work(false);
        if !service.reads.is_empty() {
            client.send_heartbeat();
        }
    }
}

struct ServiceClient<'a> {
    service: &'a ServicePlan,
    stream: TcpStream,
    /// The partitions of its topics. A missing topic has none.
    partitions: BTreeMap<String, Vec<i32>>,
    positions: BTreeMap<(&'a str, i32), i64>,
    member_id: String,
    generation: i32,
    records_written: i64,
}

impl<'a> ServiceClient<'a> {
    fn connect(address: &str, service: &'a ServicePlan) -> ServiceClient<'a> {
        let mut client = ServiceClient {
            service,
            stream: TcpStream::connect(address).unwrap(),
            partitions: BTreeMap::new(),
            positions: BTreeMap::new(),
            member_id: String::new(),
            generation: 0,
            records_written: 0,
        };

        let read = service.reads.iter().map(|(topic, _)| topic);
        let written = service.writes.iter().map(|(topic, _)| topic);
        let topics = read.chain(written).chain(&service.lookups);
        let topics = topics.map(|topic| MetadataRequestTopic {
            name: Some(topic.clone()),
            ..Default::default()
        });
        let request = MetadataRequest {
            topics: Some(topics.collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let answer: MetadataResponse = client.call(ApiKey::Metadata, 12, &request);

        for topic in answer.topics {
            let indexes = (0..topic.partitions.len() as i32).collect();
            client.partitions.insert(topic.name.unwrap(), indexes);
        }
        client
    }

    fn call<R: Item>(&mut self, api_key: ApiKey, version: i16, request: &impl Item) -> R {
        let header = RequestHeader {
            api_key,
            api_version: version,
            correlation_id: 0,
            client_id: Some("rdkafka".into()),
        };
        let mut writer = WireWriter::new();
        header.encode(&mut writer).unwrap();
        request.encode(&mut writer, version).unwrap();
        let frame = writer.finish_frame().concat();
        self.stream.write_all(&frame).unwrap();

        let mut length = [0; 4];
        self.stream.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).unwrap();

        let mut reader = WireReader::new(frame.into());
        response::decode_header(&mut reader, api_key, version).unwrap();
        R::decode(&mut reader, version).unwrap()
    }

    /// It is the only member, so it assigns all partitions to itself.
    fn join_group(&mut self) {
        let group = &self.service.name;
        let topics = Vec::from_iter(self.service.reads.iter().map(|(topic, _)| topic.clone()));
        let assigned = topics.iter().map(|topic| TopicPartition {
            topic: topic.clone(),
            partitions: self.partitions[topic].clone(),
        });
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: assigned
                .filter(|topic| !topic.partitions.is_empty())
                .collect(),
            ..Default::default()
        };
        let subscription = ConsumerProtocolSubscription {
            topics,
            ..Default::default()
        };

        let find = FindCoordinatorRequest {
            key: group.clone(),
            ..Default::default()
        };
        let join = JoinGroupRequest {
            group_id: group.clone(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 300_000,
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: encode_versioned(0, |writer| subscription.encode(writer, 0)).unwrap(),
            }],
            ..Default::default()
        };
        let joined = klar_testing::eventually("the coordinator", || {
            let _: FindCoordinatorResponse = self.call(ApiKey::FindCoordinator, 2, &find);
            let joined: JoinGroupResponse = self.call(ApiKey::JoinGroup, 3, &join);
            (joined.error_code == 0).then_some(joined)
        });
        self.member_id = joined.member_id;
        self.generation = joined.generation_id;

        let sync = SyncGroupRequest {
            group_id: group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            assignments: vec![SyncGroupRequestAssignment {
                member_id: self.member_id.clone(),
                assignment: encode_versioned(0, |writer| assignment.encode(writer, 0)).unwrap(),
            }],
            ..Default::default()
        };
        let synced: SyncGroupResponse = self.call(ApiKey::SyncGroup, 2, &sync);
        assert_eq!(synced.error_code, 0);
    }

    fn send_heartbeat(&mut self) {
        let request = HeartbeatRequest {
            group_id: self.service.name.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: None,
        };
        let answer: HeartbeatResponse = self.call(ApiKey::Heartbeat, 2, &request);
        assert_eq!(answer.error_code, 0);
    }

    fn work(&mut self, is_first_time: bool) {
        let service = self.service;
        for (topic, how) in &service.writes {
            let count = match (*how, is_first_time) {
                (WritePattern::Steadily, true) => BACKLOG_RECORDS,
                (WritePattern::Once(count), true) => count,
                (WritePattern::Once(_), false) => continue,
                (WritePattern::Steadily, false) | (WritePattern::TooLarge, _) => 1,
            };
            for partition in self.partitions[topic].clone() {
                self.produce(topic, partition, count, *how == WritePattern::TooLarge);
            }
        }

        for (topic, how) in &service.reads {
            for partition in self.partitions[topic].clone() {
                self.consume(topic, partition, *how);
            }
        }
    }

    /// Each record has a UUID as its key.
    fn produce(&mut self, topic: &str, index: i32, count: usize, is_too_large: bool) {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let mut batch = BatchBuilder::new();
        for _ in 0..count {
            self.records_written += 1;
            let number = self.records_written;
            let first = scatter(number);
            let second = scatter(!number) >> 16;
            let key = format!("{first:08x}-{second:04x}-4172-9944-{number:012x}");
            let mut value = format!(r#"{{"order":{number},"sku":"{key}"}}"#).into_bytes();
            if is_too_large {
                value.resize(TOO_LARGE_BYTES, b' ');
            }
            batch.push(now_ms, Some(key.as_bytes()), Some(&value), &[]);
        }

        let records = Some(batch.build().unwrap().into());
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: topic.into(),
                partition_data: vec![PartitionProduceData { index, records }],
                ..Default::default()
            }],
        };
        let answer: ProduceResponse = self.call(ApiKey::Produce, 9, &request);
        let error = answer.responses[0].partition_responses[0].error_code;
        assert_eq!(error != 0, is_too_large, "error {error}");
    }

    fn consume(&mut self, topic: &'a str, partition: i32, how: ReadPattern) {
        let from = match self.positions.get(&(topic, partition)) {
            Some(position) => *position,
            None if how == ReadPattern::FromEnd => self.end_offset(topic, partition),
            None => 0,
        };
        let end = self.fetch(topic, partition, from);

        let (position, committed) = match how {
            ReadPattern::Stuck if partition == 2 => (STUCK_OFFSET, STUCK_OFFSET),
            ReadPattern::Behind(lag) => (end, end - lag),
            ReadPattern::Stuck | ReadPattern::FromEnd => (end, end),
        };
        self.positions.insert((topic, partition), position);
        self.commit(topic, partition, committed);
    }

    fn end_offset(&mut self, topic: &str, partition_index: i32) -> i64 {
        const LATEST: i64 = -1;

        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: topic.into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index,
                    timestamp: LATEST,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        let answer: ListOffsetsResponse = self.call(ApiKey::ListOffsets, 5, &request);
        answer.topics[0].partitions[0].offset
    }

    /// Returns the high watermark. One response has room for a whole partition.
    fn fetch(&mut self, topic: &str, partition: i32, fetch_offset: i64) -> i64 {
        let request = FetchRequest {
            max_bytes: MAX_FETCH_BYTES,
            topics: vec![FetchTopic {
                topic: topic.into(),
                partitions: vec![FetchPartition {
                    partition,
                    fetch_offset,
                    partition_max_bytes: MAX_FETCH_BYTES,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer: FetchResponse = self.call(ApiKey::Fetch, 12, &request);
        let fetched = &answer.responses[0].partitions[0];
        assert_eq!(fetched.error_code, 0);
        fetched.high_watermark
    }

    fn commit(&mut self, topic: &str, partition_index: i32, committed_offset: i64) {
        let request = OffsetCommitRequest {
            group_id: self.service.name.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.member_id.clone(),
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index,
                    committed_offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer: OffsetCommitResponse = self.call(ApiKey::OffsetCommit, 7, &request);
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
}
