//! Requests about topics, checked against the error codes, messages and full responses of Apache Kafka 4.4.

use klar_base::ids::TopicId;
use klar_protocol::messages::create_topics::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use klar_protocol::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use klar_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};

use crate::rig::{TestBroker, ask};

type Deleted = (Option<String>, TopicId, i16, Option<String>);

fn delete(rig: &mut TestBroker, topics: &[(Option<&str>, TopicId)]) -> Vec<Deleted> {
    let connection = rig.connect();
    let topics = topics.iter().map(|(name, topic_id)| DeleteTopicState {
        name: name.map(str::to_owned),
        topic_id: *topic_id,
    });
    let request = DeleteTopicsRequest {
        topics: topics.collect(),
        timeout_ms: 5_000,
        ..DeleteTopicsRequest::default()
    };
    let response = ask!(
        rig,
        connection,
        DeleteTopics,
        6,
        request,
        DeleteTopicsResponse
    );
    let told = response.responses.into_iter();
    told.map(|one| (one.name, one.topic_id, one.error_code, one.error_message))
        .collect()
}

#[test]
fn a_topic_named_twice_is_not_deleted() {
    let mut rig = TestBroker::new();
    let id = rig.create("t", 1, &[]);
    let other = rig.create("other", 1, &[]);
    let none = TopicId::ZERO;
    let named = |name: &str| Some(name.to_owned());
    let refused = |name, id, why: &str| (name, id, 42, Some(why.to_owned()));
    let by_name = (Some("t"), none);
    let name_twice = refused(named("t"), none, "Duplicate topic name.");
    let gone = (named("other"), other, 0, None);
    assert_eq!(
        delete(&mut rig, &[by_name, by_name, (None, other), by_name]),
        [name_twice, gone]
    );
    assert_eq!(
        delete(&mut rig, &[(None, id), (None, id)]),
        [refused(None, id, "Duplicate topic id.")]
    );
    let both = "The provided topic name maps to an ID that was already supplied.";
    for topics in [[by_name, (None, id)], [(None, id), by_name]] {
        assert_eq!(delete(&mut rig, &topics), [refused(named("t"), id, both)]);
    }
    let unknown = (Some("no"), none);
    assert_eq!(
        delete(&mut rig, &[unknown, unknown]),
        [refused(named("no"), none, "Duplicate topic name.")]
    );
    assert_eq!(delete(&mut rig, &[by_name]), [(named("t"), id, 0, None)]);
}

#[test]
fn described_partitions_come_with_their_topics_authorized_operations() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let connection = rig.connect();
    let topics = ["t", "unknown", "not a name", "__consumer_offsets"].map(|name| TopicRequest {
        name: name.to_owned(),
    });
    let request = DescribeTopicPartitionsRequest {
        topics: topics.into(),
        response_partition_limit: 10,
        ..DescribeTopicPartitionsRequest::default()
    };
    let response = ask!(
        rig,
        connection,
        DescribeTopicPartitions,
        0,
        request,
        DescribeTopicPartitionsResponse
    );
    let told = response.topics.iter();
    let told: Vec<_> = told
        .map(|t| (t.error_code, t.is_internal, t.topic_authorized_operations))
        .collect();
    let all = 3576;
    let want = [
        (3, true, all),
        (17, false, all),
        (0, false, all),
        (3, false, all),
    ];
    assert_eq!(told, want);
}

#[test]
fn a_created_topic_comes_without_an_error_message() {
    let mut rig = TestBroker::new();
    let connection = rig.connect();
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "t".to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        }],
        ..CreateTopicsRequest::default()
    };
    for (error, why) in [(0, None), (36, Some("Topic 't' already exists."))] {
        let response = ask!(
            rig,
            connection,
            CreateTopics,
            7,
            request,
            CreateTopicsResponse
        );
        let topic = &response.topics[0];
        assert_eq!(
            (topic.error_code, topic.error_message.as_deref()),
            (error, why)
        );
    }
}
