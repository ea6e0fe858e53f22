//! Three brokers that answer for any number of topics and store nothing. Every partition has a thousand records.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar::ids::{LeaderEpoch, Offset, TopicId};
use klar_protocol::messages::{
    describe_groups::*, fetch::*, list_groups::*, list_offsets::*, metadata::*, offset_fetch::*,
};
use klar_protocol::records::BatchBuilder;
use klar_protocol::{ApiKey, ErrorCode, WireReader, WireWriter, apis, request, response};

pub const PARTITIONS: i32 = 10;
pub const RECORDS: i64 = 1_000;
pub const COMMITTED: i64 = 900;
const BATCH_RECORDS: i64 = 10;

pub struct Mock {
    pub topics: usize,
    pub cluster_id: String,
    /// The port that each listed broker advertises.
    pub brokers: BTreeMap<i32, u16>,
    /// The APIs it has, with their highest versions.
    pub versions: BTreeMap<ApiKey, i16>,
    pub throttle_ms: i32,
    pub groups_error: ErrorCode,
    pub value_bytes: usize,
    /// Every partition's high watermark, and every group's offset.
    pub end: i64,
    pub committed: i64,
}

pub fn topic_name(number: usize) -> String {
    format!("topic-{number:05}")
}

impl Mock {
    pub fn new(topics: usize) -> Mock {
        use ApiKey::*;
        let keys = [
            ApiVersions,
            Metadata,
            ListOffsets,
            Fetch,
            ListGroups,
            DescribeGroups,
            OffsetFetch,
        ];
        Mock {
            topics,
            cluster_id: "mock".into(),
            brokers: [(1, 1), (2, 2), (3, 3)].into(),
            versions: keys.map(|key| (key, apis::api(key).max)).into(),
            throttle_ms: 0,
            groups_error: ErrorCode::None,
            value_bytes: 10,
            end: RECORDS,
            committed: COMMITTED,
        }
    }

    /// Returns the request's API and one broker's response. Neither frame has a length prefix.
    pub fn respond(&self, broker: i32, frame: Bytes) -> (ApiKey, Bytes) {
        let reader = &mut WireReader::new(frame);
        let header = request::decode_header(reader).unwrap();
        let (key, version) = (header.api_key, header.api_version);
        let mut writer = WireWriter::new();
        let out = &mut writer;
        response::encode_header(out, key, version, header.correlation_id);
        let written = match key {
            ApiKey::ApiVersions => {
                let mut answer =
                    apis::api_versions(version, |api| self.versions.contains_key(&api.key), 0);
                for api in &mut answer.api_keys {
                    api.max_version = self.versions[&ApiKey::from_code(api.api_key).unwrap()];
                }
                answer.encode(out, version)
            }
            ApiKey::Metadata => self
                .metadata(MetadataRequest::decode(reader, version).unwrap())
                .encode(out, version),
            ApiKey::ListOffsets => ends(
                ListOffsetsRequest::decode(reader, version).unwrap(),
                self.end,
            )
            .encode(out, version),
            ApiKey::Fetch => self
                .records(FetchRequest::decode(reader, version).unwrap())
                .encode(out, version),
            ApiKey::ListGroups => self.groups(broker).encode(out, version),
            ApiKey::DescribeGroups => {
                members(DescribeGroupsRequest::decode(reader, version).unwrap())
                    .encode(out, version)
            }
            ApiKey::OffsetFetch => committed(
                OffsetFetchRequest::decode(reader, version).unwrap(),
                self.committed,
            )
            .encode(out, version),
            // Only a garbled list of versions leads here.
            _ => Ok(()),
        };
        written.unwrap();
        (key, Bytes::from(writer.finish_frame().concat()).slice(4..))
    }

    fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        assert!(
            !request.allow_auto_topic_creation,
            "looking creates nothing"
        );
        let names: Vec<String> = match request.topics {
            Some(topics) => topics.into_iter().filter_map(|topic| topic.name).collect(),
            None => (0..self.topics).map(topic_name).collect(),
        };
        let partition = |partition_index| {
            let replicas = (0..3).map(|nth| (partition_index + nth) % 3 + 1);
            let isr_nodes: Vec<i32> = replicas
                .clone()
                .filter(|id| self.brokers.contains_key(id))
                .collect();
            MetadataResponsePartition {
                partition_index,
                leader_id: isr_nodes[0],
                leader_epoch: 0,
                replica_nodes: replicas.collect(),
                isr_nodes,
                ..Default::default()
            }
        };
        let partitions: Vec<_> = (0..PARTITIONS).map(partition).collect();
        let topic = |name| MetadataResponseTopic {
            name: Some(name),
            topic_id: TopicId([7; 16]),
            partitions: partitions.clone(),
            ..Default::default()
        };
        let broker = |(id, port): (&i32, &u16)| MetadataResponseBroker {
            node_id: *id,
            host: "127.0.0.1".into(),
            port: (*port).into(),
            rack: None,
        };
        MetadataResponse {
            throttle_time_ms: self.throttle_ms,
            cluster_id: Some(self.cluster_id.clone()),
            controller_id: 1,
            brokers: self.brokers.iter().map(broker).collect(),
            topics: names.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    /// One batch for each partition. As in Kafka, only the first one may exceed the limits.
    fn records(&self, request: FetchRequest) -> FetchResponse {
        let mut answer = FetchResponse::default();
        let value = vec![b'v'; self.value_bytes];
        for topic in request.topics {
            let wanted = &topic.partitions[0];
            let mut partition = PartitionData {
                partition_index: wanted.partition,
                ..Default::default()
            };
            if answer.responses.is_empty()
                || value.len() as i64 * BATCH_RECORDS < wanted.partition_max_bytes.into()
            {
                let first = wanted.fetch_offset / BATCH_RECORDS * BATCH_RECORDS;
                let mut batch = BatchBuilder::new().base(Offset(first), LeaderEpoch(0));
                for nth in 0..BATCH_RECORDS {
                    batch.push(0, Some(format!("key-{nth}").as_bytes()), Some(&value), &[]);
                }
                partition
                    .records
                    .get_or_insert_default()
                    .push(batch.build().unwrap().into());
            }
            answer.responses.push(FetchableTopicResponse {
                topic: topic.topic,
                partitions: vec![partition],
                ..Default::default()
            });
        }
        answer
    }

    fn groups(&self, broker: i32) -> ListGroupsResponse {
        let group = |letter| ListedGroup {
            group_id: format!("{letter}{broker}"),
            group_state: "Empty".into(),
            ..Default::default()
        };
        ListGroupsResponse {
            error_code: self.groups_error.code(),
            groups: ['a', 'b'].map(group).into(),
            ..Default::default()
        }
    }
}

fn ends(request: ListOffsetsRequest, end: i64) -> ListOffsetsResponse {
    let partition = |wanted: &ListOffsetsPartition| ListOffsetsPartitionResponse {
        partition_index: wanted.partition_index,
        offset: if wanted.timestamp == -2 { 0 } else { end },
        ..Default::default()
    };
    let topic = |topic: ListOffsetsTopic| ListOffsetsTopicResponse {
        partitions: topic.partitions.iter().map(partition).collect(),
        name: topic.name,
    };
    ListOffsetsResponse {
        topics: request.topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

fn members(request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let group = |group_id| DescribedGroup {
        group_id,
        group_state: "Empty".into(),
        ..Default::default()
    };
    DescribeGroupsResponse {
        groups: request.groups.into_iter().map(group).collect(),
        ..Default::default()
    }
}

/// Every group has committed the first partition of the first topic.
fn committed(request: OffsetFetchRequest, committed_offset: i64) -> OffsetFetchResponse {
    let mut answer = OffsetFetchResponse::default();
    if request.groups.is_empty() {
        let partitions = vec![OffsetFetchResponsePartition {
            committed_offset,
            ..Default::default()
        }];
        answer.topics.push(OffsetFetchResponseTopic {
            name: topic_name(0),
            partitions,
        });
    }
    for group in request.groups {
        let partitions = vec![OffsetFetchResponsePartitions {
            committed_offset,
            ..Default::default()
        }];
        let topics = vec![OffsetFetchResponseTopics {
            name: topic_name(0),
            partitions,
            ..Default::default()
        }];
        answer.groups.push(OffsetFetchResponseGroup {
            group_id: group.group_id,
            topics,
            error_code: 0,
        });
    }
    answer
}
