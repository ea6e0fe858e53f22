//! Builds the admin requests that more than one of klar's clients sends.
//!
//! The admin client, copies, the command-line tools and the survey of a remote cluster each read the responses in their
//! own way, but build the requests here.

use klar_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klar_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use klar_protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use klar_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};

/// Kafka's resource type for the configuration of a topic.
pub const TOPIC_RESOURCE: i8 = 2;
/// Kafka's resource type for the configuration of a broker.
pub const BROKER_RESOURCE: i8 = 4;
/// Kafka's resource type for the configuration of a group.
pub const GROUP_RESOURCE: i8 = 32;
/// Kafka's config source for a value that is set on the topic itself.
pub const SOURCE_TOPIC: i8 = 1;
/// Kafka's config source for a value that is set on the group itself.
pub const SOURCE_GROUP: i8 = 8;
/// Kafka's config source for a value that nobody has set.
pub const DEFAULT_CONFIG: i8 = 5;

/// Asks for these topics, or for all topics with `None`. It creates none.
pub fn metadata(topics: Option<&[&str]>) -> MetadataRequest {
    let topic = |name: &&str| MetadataRequestTopic {
        name: Some((*name).to_owned()),
        ..MetadataRequestTopic::default()
    };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Builds the request for one topic. With −1 partitions or replicas, the broker chooses.
pub fn create_topic(
    name: &str,
    partitions: i32,
    replication_factor: i16,
    configs: impl IntoIterator<Item = (String, String)>,
) -> CreateTopicsRequest {
    let config = |(name, value)| CreatableTopicConfig {
        name,
        value: Some(value),
    };
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor,
            configs: configs.into_iter().map(config).collect(),
            ..CreatableTopic::default()
        }],
        ..CreateTopicsRequest::default()
    }
}

/// Asks for every configuration of these resources.
pub fn describe_configs(
    resource_type: i8,
    names: impl IntoIterator<Item = String>,
) -> DescribeConfigsRequest {
    let resource = |resource_name| DescribeConfigsResource {
        resource_type,
        resource_name,
        configuration_keys: None,
    };
    DescribeConfigsRequest {
        resources: names.into_iter().map(resource).collect(),
        ..DescribeConfigsRequest::default()
    }
}

/// Asks for the sizes of these partitions by topic, or of all partitions with `None`.
pub fn describe_log_dirs(topics: Option<Vec<(String, Vec<i32>)>>) -> DescribeLogDirsRequest {
    let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions };
    DescribeLogDirsRequest {
        topics: topics.map(|topics| topics.into_iter().map(topic).collect()),
    }
}

/// Asks for the active producers of these partitions by topic.
pub fn describe_producers(topics: Vec<(String, Vec<i32>)>) -> DescribeProducersRequest {
    let topic = |(name, partition_indexes)| TopicRequest {
        name,
        partition_indexes,
    };
    DescribeProducersRequest {
        topics: topics.into_iter().map(topic).collect(),
    }
}
