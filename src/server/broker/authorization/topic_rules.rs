//! The ACL rules of the APIs about topics and their records, where a list of operations is not enough.
//!
//! A denied topic gets the same error whether or not it exists. Produce and Fetch are taken apart only if something in
//! them is denied.

use std::collections::BTreeSet;

use bytes::Bytes;
use klar_base::ids::TopicId;
use klar_inject::{ErrorLevel, MessageStruct, MessageValue};
use klar_model::AclOperation::{
    ClusterAction, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use klar_model::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use klar_model::{AclOperation, CLUSTER_RESOURCE_NAME};
use klar_protocol::ErrorCode::TopicAuthorizationFailed;
use klar_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, TopicRequest,
};
use klar_protocol::messages::fetch::FetchRequest;
use klar_protocol::messages::produce::ProduceRequest;
use klar_protocol::records::BatchHeader;
use klar_protocol::{WireReader, WireWriter};
use klar_state::metadata::ClientAccess;
use klar_state::quorum::QuorumFetchRequest;

use super::check::{RequestCheck, mask_operations, retain_describable, topic_name};
use super::cluster_rules::mask_cluster_operations;
use super::{AclRule, CheckResult};
use crate::fetch_sessions::{FetchTopicRef, RequestedPartition};
use crate::partition_key::PartitionKey;
use crate::request::{RequestContext, check_entry_count};
use crate::state::Broker;

/// The tag of `topic_config_error_code` in a result of CreateTopics.
const TOPIC_CONFIG_ERROR_TAG: u32 = 0;

pub(crate) const PRODUCE: AclRule = AclRule::Custom(
    check_produce,
    "Write on the transactional id of a transactional batch, Write on the topic",
);
pub(crate) const FETCH: AclRule = AclRule::Custom(
    check_fetch,
    "Read on the topic; with a replica id, ClusterAction on the cluster instead",
);
/// The topics pass through [`denied_share_topics`].
pub(crate) const SHARE_RECORDS: AclRule = AclRule::Custom(
    |check, reader| check.require_all(reader, &[(Read, Group)]).map(Some),
    "Read on the group, Read on the topic",
);
pub(crate) const METADATA: AclRule = AclRule::Custom(
    check_metadata,
    "Describe on the topic; to create it automatically, Create on the topic or the cluster",
);
pub(crate) const OFFSET_FOR_LEADER_EPOCH: AclRule = AclRule::Custom(
    |check, reader| require_on_topic_or_cluster(check, reader, Describe, ClusterAction),
    "Describe on the topic, or ClusterAction on the cluster",
);
pub(crate) const CREATE_TOPICS: AclRule = AclRule::Custom(
    check_create_topics,
    "Create on the topic or the cluster; DescribeConfigs on the topic to see its configuration",
);
pub(crate) const DELETE_TOPICS: AclRule =
    AclRule::Custom(check_delete_topics, "Delete on the topic or the cluster");
pub(crate) const DESCRIBE_TOPIC_PARTITIONS: AclRule =
    AclRule::Custom(check_describe_topic_partitions, "Describe on the topic");

fn check_produce(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let request = ProduceRequest::decode(&mut reader.clone(), check.context.version)?;
    check_entry_count(request.topic_data.len())?;
    let is_transactional =
        |records: &Bytes| BatchHeader::parse(records).is_ok_and(|batch| batch.is_transactional());
    let partitions = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    let mut batches = partitions.filter_map(|partition| partition.records.as_ref());
    if let Some(id) = &request.transactional_id
        && batches.any(is_transactional)
        && !check.needs(Write, TransactionalId, id)
    {
        return check
            .require_all(reader, &[(Write, TransactionalId)])
            .map(Some);
    }
    let image = check.image;
    for topic in &request.topic_data {
        let name = match image.topic(topic.topic_id) {
            Some(known) => &known.name,
            // The handler rejects an unknown id and an empty name.
            None if topic.name.is_empty() => continue,
            None => &topic.name,
        };
        if !check.needs(Write, Topic, name) {
            return check.require_all(reader, &[(Write, Topic)]).map(Some);
        }
    }
    Ok(None)
}

/// Guards the metadata log. Every other fetch passes through [`mark_denied_partitions`].
fn check_fetch(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let request = FetchRequest::decode(&mut reader.clone(), check.context.version)?;
    match QuorumFetchRequest::from_request(&request) {
        Some(_) => check
            .require_all(reader, &[(ClusterAction, Cluster)])
            .map(Some),
        None => Ok(None),
    }
}

/// Marks the partitions that a fetch may not read. Call it before each read, with all partitions of the session, so
/// that a change of the ACLs also affects an established session and a waiting fetch.
pub(crate) fn mark_denied_partitions(
    broker: &mut Broker,
    context: &RequestContext,
    partitions: &mut [RequestedPartition],
    is_from_follower: bool,
) {
    let Some(access) = broker.authorizer.access_of(&broker.node.image, context) else {
        return;
    };
    let mut check = RequestCheck::new(broker, context, access);
    let image = check.image;
    for partition in partitions {
        let name = match &partition.topic {
            FetchTopicRef::Name(name) => Some(&**name),
            FetchTopicRef::Id(id) => match image.topic(*id) {
                Some(topic) => Some(topic.name.as_str()),
                // The error for a deleted topic reveals whether its name exists again.
                None => partition.name_of_id.as_deref(),
            },
        };
        partition.is_denied = if is_from_follower {
            !check.needs(ClusterAction, Cluster, CLUSTER_RESOURCE_NAME)
        } else {
            name.is_some_and(|name| !check.needs(Read, Topic, name))
        };
    }
    let (decisions, _) = check.finish();
    decisions.record(broker, context);
}

/// The topics whose records a member of a share group may neither fetch nor acknowledge. As with
/// [`mark_denied_partitions`], call it before each use.
pub(crate) fn denied_share_topics<'a>(
    broker: &mut Broker,
    context: &RequestContext,
    partitions: impl IntoIterator<Item = &'a PartitionKey>,
) -> BTreeSet<TopicId> {
    let Some(access) = broker.authorizer.access_of(&broker.node.image, context) else {
        return BTreeSet::new();
    };
    let mut check = RequestCheck::new(broker, context, access);
    let image = check.image;
    let topics = partitions.into_iter().filter_map(|key| image.topic(key.0));
    let denied = topics.filter(|topic| !check.needs(Read, Topic, &topic.name));
    let denied = denied.map(|topic| topic.id).collect();
    let (decisions, _) = check.finish();
    decisions.record(broker, context);
    denied
}

fn check_metadata(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let mut request = check.decode(reader)?;
    // Version 0 asks for all topics with an empty list, later ones with null.
    let is_version_0 = check.context.version == 0;
    let named = request.body.array_mut("topics");
    if named.is_none_or(|topics| is_version_0 && topics.is_empty()) {
        check.filter_response(|access, response| {
            retain_describable(access, response, ("topics", "name"), Topic)
        });
    }
    let may_create = request.body.int("allow_auto_topic_creation") != Some(0)
        && check.broker.node.config_flag("auto.create.topics.enable");
    check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
        let name = topic_name(check.image, scope)?;
        let creates = may_create && check.image.topic_by_name(name).is_none();
        let is_allowed = check.needs(Describe, Topic, name)
            && (!creates || check.needs_on_topic_or_cluster(Create, name, Create));
        (!is_allowed).then_some(TopicAuthorizationFailed)
    });
    if !request.has_rest {
        // The response still lists the brokers.
        request.has_rest = true;
        check.filter_response(|_, response| response.retain_structs("topics", |_| false));
    }
    let flags = [
        "include_cluster_authorized_operations",
        "include_topic_authorized_operations",
    ];
    if flags
        .iter()
        .any(|flag| request.body.int(flag).is_some_and(|on| on != 0))
    {
        check.filter_response(mask_cluster_operations);
        check.filter_response(mask_topic_operations);
    }
    Ok(Some(request))
}

fn mask_topic_operations(access: &ClientAccess, response: &mut MessageStruct) {
    for topic in response.structs_mut("topics") {
        let name = topic.text("name").unwrap_or_default().to_owned();
        mask_operations(access, topic, "topic_authorized_operations", (Topic, &name));
    }
}

fn require_on_topic_or_cluster(
    check: &mut RequestCheck,
    reader: &mut WireReader,
    on_topic: AclOperation,
    on_cluster: AclOperation,
) -> CheckResult {
    let mut request = check.decode(reader)?;
    check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
        let name = topic_name(check.image, scope)?;
        (!check.needs_on_topic_or_cluster(on_topic, name, on_cluster))
            .then_some(TopicAuthorizationFailed)
    });
    Ok(Some(request))
}

fn check_create_topics(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    check.filter_response(|access, response| {
        // Only the versions that return a topic's configuration have these fields.
        for topic in response.structs_mut("topics") {
            let has_configs = topic.int("num_partitions") > Some(0);
            if has_configs
                && !access.allows(
                    DescribeConfigs,
                    Topic,
                    topic.text("name").unwrap_or_default(),
                )
            {
                topic.set("num_partitions", MessageValue::Int(-1));
                topic.set("replication_factor", MessageValue::Int(-1));
                topic.set("configs", MessageValue::Array(Vec::new()));
                topic.set_tag(
                    TOPIC_CONFIG_ERROR_TAG,
                    &TopicAuthorizationFailed.code().to_be_bytes(),
                );
            }
        }
    });
    require_on_topic_or_cluster(check, reader, Create, Create)
}

fn check_delete_topics(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let mut request = check.decode(reader)?;
    let may_delete_all = check.allows_on_cluster(Delete);
    // A client that may describe a topic learns its name with the error.
    for topic in request.body.structs_mut("topics") {
        if let Some(MessageValue::Uuid(id)) = topic.get("topic_id")
            && let Some(known) = check.image.topic(*id)
            && !may_delete_all
            && !check.access.allows(Delete, Topic, &known.name)
            && check.access.allows(Describe, Topic, &known.name)
        {
            topic.set("name", MessageValue::Text(known.name.clone()));
        }
    }
    check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
        let name = topic_name(check.image, scope)?;
        let passes = if check.needs_on_topic_or_cluster(Delete, name, Delete) {
            may_delete_all || scope.topic_id.is_some() || check.needs(Describe, Topic, name)
        } else {
            // The handler reports a missing topic to a client that could find that out anyway.
            check.image.topic_by_name(name).is_none() && check.access.allows(Describe, Topic, name)
        };
        (!passes).then_some(TopicAuthorizationFailed)
    });
    Ok(Some(request))
}

/// Rewrites the request to name its topics, because the cursor of a page must not point at a hidden one.
fn check_describe_topic_partitions(
    check: &mut RequestCheck,
    reader: &mut WireReader,
) -> CheckResult {
    let mut request =
        DescribeTopicPartitionsRequest::decode(&mut reader.clone(), check.context.version)?;
    let from = request
        .cursor
        .as_ref()
        .map(|cursor| cursor.topic_name.clone());
    let from = from.unwrap_or_default();
    let names_cursor = |topics: &[TopicRequest]| topics.iter().any(|topic| topic.name == from);
    let wants_all = request.topics.is_empty();
    if let Some(cursor) = &request.cursor
        && (cursor.partition_index < 0 || !wants_all && !names_cursor(&request.topics))
    {
        // The handler rejects such a cursor without describing anything.
        return Ok(None);
    }
    let is_visible = |name: &str| check.access.allows(Describe, Topic, name);
    if wants_all {
        let names = check.image.topics_from(&from).map(|topic| &topic.name);
        let visible = names.filter(|name| is_visible(name));
        request.topics = visible
            .map(|name| TopicRequest { name: name.clone() })
            .collect();
    }
    request.topics.retain(|topic| topic.name >= from);
    if !names_cursor(&request.topics) || !is_visible(&from) {
        request.cursor = None;
    }
    let mut writer = WireWriter::new();
    request.encode(&mut writer, check.context.version)?;
    *reader = WireReader::new(writer.finish_value());
    check.filter_response(mask_topic_operations);
    let mut rest = check.decode(reader)?;
    // An empty list would ask for all topics.
    rest.has_rest = !request.topics.is_empty();
    if !wants_all {
        check.require(&mut rest, Describe, Topic);
    }
    Ok(Some(rest))
}
