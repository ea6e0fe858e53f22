//! Requests that name nothing, name something twice, or have a timeout of 0, checked against the responses of Apache
//! Kafka 4.4.

use klar_base::ids::TopicId;
use klar_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use klar_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use klar_protocol::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use klar_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use klar_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, TopicPartitions,
};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use klar_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse, TopicProduceData};

use crate::rig::{TestBroker, ask};

const TIMED_OUT: i16 = 7;
const INVALID_REQUEST: i16 = 42;

fn new_topic(name: &str, configs: &[(&str, &str)]) -> CreatableTopic {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
    };
    CreatableTopic {
        name: name.to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    }
}

#[test]
fn a_change_with_a_zero_timeout_is_rejected_and_not_made() {
    let mut rig = TestBroker::new();
    let id = rig.create("t", 1, &[]);
    let to = rig.connect();
    for timeout_ms in [0, -1] {
        let request = CreateTopicsRequest {
            topics: vec![new_topic("late", &[])],
            timeout_ms,
            ..CreateTopicsRequest::default()
        };
        let made = ask!(rig, to, CreateTopics, 7, request, CreateTopicsResponse);
        let made = &made.topics[0];
        assert_eq!((made.error_code, made.topic_id), (TIMED_OUT, TopicId::ZERO));
        let request = DeleteTopicsRequest {
            topic_names: vec!["t".to_owned()],
            timeout_ms,
            ..DeleteTopicsRequest::default()
        };
        let deleted = ask!(rig, to, DeleteTopics, 5, request, DeleteTopicsResponse);
        assert_eq!(deleted.responses[0].error_code, TIMED_OUT);
        let request = ElectLeadersRequest {
            topic_partitions: Some(vec![TopicPartitions {
                topic: "t".to_owned(),
                partitions: vec![0],
            }]),
            timeout_ms,
            ..ElectLeadersRequest::default()
        };
        let elected = ask!(rig, to, ElectLeaders, 2, request, ElectLeadersResponse);
        let one = &elected.replica_election_results[0].partition_result[0];
        assert_eq!((elected.error_code, one.error_code), (TIMED_OUT, TIMED_OUT));
    }
    let request = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let all = ask!(rig, to, Metadata, 12, request, MetadataResponse);
    let ids: Vec<TopicId> = all.topics.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(ids, [id]);
}

#[test]
fn a_new_topics_own_configurations_are_answered_as_they_were_written() {
    let mut rig = TestBroker::new();
    let to = rig.connect();
    let own = [("preallocate", "TRUE"), ("retention.ms", " 7 ")];
    let request = CreateTopicsRequest {
        topics: vec![new_topic("t", &own)],
        ..CreateTopicsRequest::default()
    };
    let made = ask!(rig, to, CreateTopics, 7, request, CreateTopicsResponse);
    let configs = made.topics[0].configs.as_ref().unwrap();
    for (name, value) in own {
        let config = configs.iter().find(|config| config.name == name).unwrap();
        assert_eq!(config.value.as_deref(), Some(value), "{name}");
    }
}

#[test]
fn topics_without_partitions_are_left_out_of_responses() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let to = rig.connect();
    let topic = |name: &str| TopicProduceData {
        name: name.to_owned(),
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 5_000,
        topic_data: vec![topic("t"), topic("unknown")],
        ..ProduceRequest::default()
    };
    let produced = ask!(rig, to, Produce, 9, request, ProduceResponse);
    assert_eq!(produced.responses, []);
    let topic = |name: &str| DeleteRecordsTopic {
        name: name.to_owned(),
        partitions: Vec::new(),
    };
    let request = DeleteRecordsRequest {
        topics: vec![topic("t"), topic("unknown")],
        timeout_ms: 5_000,
    };
    let deleted = ask!(rig, to, DeleteRecords, 2, request, DeleteRecordsResponse);
    assert_eq!(deleted.topics, []);
    // A group's commit still names the unknown ones.
    let topic = |name: &str| OffsetCommitRequestTopic {
        name: name.to_owned(),
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".to_owned(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic("t"), topic("unknown")],
        ..OffsetCommitRequest::default()
    };
    let find = FindCoordinatorRequest {
        coordinator_keys: vec!["g".to_owned()],
        ..FindCoordinatorRequest::default()
    };
    let found = ask!(rig, to, FindCoordinator, 6, find, FindCoordinatorResponse);
    assert_eq!(found.coordinators[0].error_code, 0);
    let committed = ask!(rig, to, OffsetCommit, 9, request, OffsetCommitResponse);
    let named: Vec<&str> = committed.topics.iter().map(|t| t.name.as_str()).collect();
    assert_eq!(named, ["unknown"]);
}

#[test]
fn a_partition_whose_records_are_deleted_twice_is_answered_once() {
    let mut rig = TestBroker::new();
    rig.create("t", 2, &[]);
    rig.produce("t", 0, &["a", "b"]);
    let to = rig.connect();
    let one = |index, offset| DeleteRecordsPartition {
        partition_index: index,
        offset,
    };
    let topic = |partitions| DeleteRecordsTopic {
        name: "t".to_owned(),
        partitions,
    };
    let request = DeleteRecordsRequest {
        topics: vec![
            topic(vec![one(0, 2), one(9, 0), one(0, 1)]),
            topic(vec![one(1, 0), one(9, 0)]),
        ],
        timeout_ms: 5_000,
    };
    let deleted = ask!(rig, to, DeleteRecords, 2, request, DeleteRecordsResponse);
    assert_eq!(deleted.topics.len(), 1);
    let results = deleted.topics[0].partitions.iter();
    let results: Vec<_> = results
        .map(|one| (one.partition_index, one.error_code, one.low_watermark))
        .collect();
    assert_eq!(results, [(0, 0, 1), (1, 0, 0), (9, 3, -1)]);
}

#[test]
fn an_empty_reassignment_gets_the_default_response() {
    let mut rig = TestBroker::new();
    let to = rig.connect();
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: false,
        ..AlterPartitionReassignmentsRequest::default()
    };
    let answer = ask!(
        rig,
        to,
        AlterPartitionReassignments,
        1,
        request,
        AlterPartitionReassignmentsResponse
    );
    assert_eq!(answer, AlterPartitionReassignmentsResponse::default());
}

#[test]
fn a_cursor_with_a_negative_partition_refuses_every_topic() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let to = rig.connect();
    let request = DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest {
            name: "t".to_owned(),
        }],
        cursor: Some(Cursor {
            topic_name: "t".to_owned(),
            partition_index: -1,
        }),
        ..DescribeTopicPartitionsRequest::default()
    };
    let answer = ask!(
        rig,
        to,
        DescribeTopicPartitions,
        0,
        request,
        DescribeTopicPartitionsResponse
    );
    let topic = &answer.topics[0];
    assert_eq!(topic.error_code, INVALID_REQUEST);
    assert!(topic.partitions.is_empty());
}

#[test]
fn metadata_by_id_before_version_12_is_refused_without_brokers() {
    let mut rig = TestBroker::new();
    let topic_id = rig.create("t", 1, &[]);
    let to = rig.connect();
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            topic_id,
            name: Some("t".to_owned()),
        }]),
        ..MetadataRequest::default()
    };
    let answer = ask!(rig, to, Metadata, 11, request, MetadataResponse);
    assert_eq!(answer.topics[0].error_code, INVALID_REQUEST);
    assert_eq!((answer.brokers, answer.cluster_id), (Vec::new(), None));
}
