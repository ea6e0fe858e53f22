//! The ACL rules of the APIs about groups and transactions, where a list of operations is not enough.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::TopicId;
use klar_inject::{
    EntryScope, ErrorLevel, KEY_TYPE_GROUP, KEY_TYPE_TRANSACTION, MessageStruct, MessageValue,
};
use klar_model::AclOperation::{
    ClusterAction, Describe, IdempotentWrite, Read, TwoPhaseCommit, Write,
};
use klar_model::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use klar_protocol::ErrorCode::{
    OperationNotAttempted, TopicAuthorizationFailed, UnknownTopicOrPartition,
};
use klar_protocol::WireReader;
use klar_state::group::{GroupKind, PartitionSet};
use klar_state::metadata::ClientAccess;

use super::check::{RequestCheck, mask_operations, retain_describable};
use super::{AclRule, CheckResult};
use crate::state::Broker;

/// The first version of AddPartitionsToTxn that only brokers send (KIP-890).
const FIRST_VERSION_FOR_BROKERS: i16 = 4;
/// The first version of OffsetFetch whose response names topics by id.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 10;

pub(crate) const FIND_COORDINATOR: AclRule = AclRule::Custom(
    check_find_coordinator,
    "Describe on the group or the transactional id; ClusterAction on the cluster for a share partition",
);
pub(crate) const CONSUMER_GROUP_HEARTBEAT: AclRule = AclRule::Custom(
    check_consumer_group_heartbeat,
    "Read on the group, Describe on every subscribed topic; a regular expression matches only such topics",
);
pub(crate) const SHARE_GROUP_HEARTBEAT: AclRule = AclRule::Custom(
    check_consumer_group_heartbeat,
    "Read on the group, Describe on every subscribed topic",
);
pub(crate) const SHARE_GROUP_DESCRIBE: AclRule = CONSUMER_GROUP_DESCRIBE;
pub(crate) const DESCRIBE_SHARE_GROUP_OFFSETS: AclRule = AclRule::Custom(
    check_describe_share_group_offsets,
    "Describe on the group, Describe on the topic",
);
pub(crate) const OFFSET_FETCH: AclRule = AclRule::Custom(
    check_offset_fetch,
    "Describe on the group, Describe on the topic",
);
pub(crate) const DESCRIBE_GROUPS: AclRule =
    AclRule::Custom(check_describe_groups, "Describe on the group");
pub(crate) const CONSUMER_GROUP_DESCRIBE: AclRule = AclRule::Custom(
    check_consumer_group_describe,
    "Describe on the group, Describe on every topic that is assigned to its members",
);
pub(crate) const LIST_GROUPS: AclRule = AclRule::Custom(
    check_list_groups,
    "Describe on the cluster to see every group, or on a group to see that one",
);
pub(crate) const INIT_PRODUCER_ID: AclRule = AclRule::Custom(
    check_init_producer_id,
    "Write on the transactional id, and TwoPhaseCommit if it asks for that; without one, Write on any topic or \
     IdempotentWrite on the cluster",
);
pub(crate) const ADD_PARTITIONS_TO_TXN: AclRule = AclRule::Custom(
    check_add_partitions_to_txn,
    "Write on the transactional id, Write on every topic; from version 4 on, ClusterAction on the cluster instead",
);
pub(crate) const DESCRIBE_TRANSACTIONS: AclRule = AclRule::Custom(
    check_describe_transactions,
    "Describe on the transactional id; Describe on a topic to see it in the transaction",
);
pub(crate) const LIST_TRANSACTIONS: AclRule = AclRule::Custom(
    check_list_transactions,
    "Describe on a transactional id to see it",
);

fn check_find_coordinator(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let mut request = check.decode(reader)?;
    match request.body.int("key_type").unwrap_or(KEY_TYPE_GROUP) {
        KEY_TYPE_GROUP => check.require(&mut request, Describe, Group),
        KEY_TYPE_TRANSACTION => check.require(&mut request, Describe, TransactionalId),
        // Only brokers look for the coordinator of a share group's state.
        _ => check.require(&mut request, ClusterAction, Cluster),
    }
    Ok(Some(request))
}

fn check_consumer_group_heartbeat(
    check: &mut RequestCheck,
    reader: &mut WireReader,
) -> CheckResult {
    let mut request = check.require_all(reader, &[(Read, Group)])?;
    let mut is_allowed = true;
    if request.has_rest {
        for topic in request
            .body
            .array_mut("subscribed_topic_names")
            .into_iter()
            .flatten()
        {
            is_allowed &=
                matches!(topic, MessageValue::Text(name) if check.needs(Describe, Topic, name));
        }
    }
    if !is_allowed {
        check.fail_whole(&mut request, TopicAuthorizationFailed);
    }
    Ok(Some(request))
}

fn check_offset_fetch(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let request = check.require_all(reader, &[(Describe, Group), (Describe, Topic)])?;
    let wants_all = |group: &MessageStruct| matches!(group.get("topics"), Some(MessageValue::Null));
    let groups = request.entries(ErrorLevel::Group);
    if !groups.iter().any(|group| wants_all(group.fields)) {
        return Ok(Some(request));
    }
    let by_id = check.context.version >= FIRST_VERSION_WITH_TOPIC_IDS;
    let topics = check.image.topics_by_name().filter(|_| by_id);
    let hidden = topics.filter(|topic| !check.access.allows(Describe, Topic, &topic.name));
    let hidden: BTreeSet<TopicId> = hidden.map(|topic| topic.id).collect();
    check.filter_response(move |access, response| {
        let is_visible = |topic: &MessageStruct| match topic.get("topic_id") {
            Some(MessageValue::Uuid(id)) => !hidden.contains(id),
            _ => access.allows(Describe, Topic, topic.text("name").unwrap_or_default()),
        };
        response.retain_structs("topics", is_visible);
        for group in response.structs_mut("groups") {
            group.retain_structs("topics", is_visible);
        }
    });
    Ok(Some(request))
}

fn check_describe_share_group_offsets(
    check: &mut RequestCheck,
    reader: &mut WireReader,
) -> CheckResult {
    // A request for all topics gets only those that the client may describe.
    check.filter_response(|access, response| {
        for group in response.structs_mut("groups") {
            retain_describable(access, group, ("topics", "topic_name"), Topic);
        }
    });
    check
        .require_all(reader, &[(Describe, Group), (Describe, Topic)])
        .map(Some)
}

fn check_describe_groups(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    check.filter_response(mask_group_operations);
    check.require_all(reader, &[(Describe, Group)]).map(Some)
}

fn mask_group_operations(access: &ClientAccess, response: &mut MessageStruct) {
    for group in response.structs_mut("groups") {
        let name = group.text("group_id").unwrap_or_default().to_owned();
        mask_operations(access, group, "authorized_operations", (Group, &name));
    }
}

fn check_consumer_group_describe(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    check.filter_response(mask_group_operations);
    let mut request = check.require_all(reader, &[(Describe, Group)])?;
    let mut errors = BTreeMap::new();
    check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
        let group = scope.group.unwrap_or_default();
        *errors.entry(group.to_owned()).or_insert_with(|| {
            let (image, assigned) = (check.image, assigned_topics(check.broker, group));
            let topics = assigned.into_iter().filter_map(|id| image.topic(id));
            let denied = topics.filter(|topic| !check.needs(Describe, Topic, &topic.name));
            (denied.count() > 0).then_some(TopicAuthorizationFailed)
        })
    });
    Ok(Some(request))
}

/// The topics in the current and target assignments of a consumer or share group that this broker coordinates.
fn assigned_topics(broker: &Broker, name: &str) -> BTreeSet<TopicId> {
    let mut topics = BTreeSet::new();
    for (_, shard) in broker.groups.group_shards() {
        if let Ok(group) = shard.share_group(name) {
            let assigned = group
                .members
                .values()
                .flat_map(|m| m.current.partitions.topics());
            topics.extend(assigned.map(|(topic, _)| topic));
        }
        let Some(GroupKind::Consumer(group)) = shard.groups().get(name).map(|group| group.kind())
        else {
            continue;
        };
        for (id, member) in group.members() {
            let target = group.target(id).into_iter().flat_map(PartitionSet::iter);
            topics.extend(member.current.owned().chain(target).map(|(topic, _)| topic));
        }
    }
    topics
}

fn check_list_groups(check: &mut RequestCheck, _: &mut WireReader) -> CheckResult {
    if !check.allows_on_cluster(Describe) {
        check.filter_response(|access, response| {
            retain_describable(access, response, ("groups", "group_id"), Group)
        });
    }
    Ok(None)
}

fn check_init_producer_id(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    let mut request = check.decode(reader)?;
    if request.scope().transactional_id.is_some() {
        check.require(&mut request, Write, TransactionalId);
        if request.body.int("enable2_pc").is_some_and(|on| on != 0) {
            check.require(&mut request, TwoPhaseCommit, TransactionalId);
        }
    } else if !check.allows_on_cluster(IdempotentWrite) && !check.access.allows_on_any(Write, Topic)
    {
        // Kafka does not log this denial, but it is the first that a producer without ACLs gets.
        check.require(&mut request, IdempotentWrite, Cluster);
    }
    Ok(Some(request))
}

fn check_add_partitions_to_txn(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    if check.context.version >= FIRST_VERSION_FOR_BROKERS {
        return check
            .require_all(reader, &[(ClusterAction, Cluster)])
            .map(Some);
    }
    let mut request = check.require_all(reader, &[(Write, TransactionalId)])?;
    let is_denied = |check: &mut RequestCheck, scope: &EntryScope<'_>| {
        !check.needs(Write, Topic, scope.topic_name.unwrap_or_default())
    };
    let entries = request.entries(ErrorLevel::Entry);
    if entries.iter().any(|entry| is_denied(check, &entry.scope)) {
        // Partitions are added together or not at all.
        check.fail_entries(&mut request, ErrorLevel::Entry, |check, scope| {
            let topic = scope
                .topic_name
                .and_then(|name| check.image.topic_by_name(name));
            let exists = topic
                .zip(scope.partition)
                .is_some_and(|(topic, index)| topic.partition(index).is_some());
            Some(match (is_denied(check, scope), exists) {
                (true, _) => TopicAuthorizationFailed,
                (false, false) => UnknownTopicOrPartition,
                (false, true) => OperationNotAttempted,
            })
        });
    }
    Ok(Some(request))
}

fn check_describe_transactions(check: &mut RequestCheck, reader: &mut WireReader) -> CheckResult {
    check.filter_response(|access, response| {
        for transaction in response.structs_mut("transaction_states") {
            retain_describable(access, transaction, ("topics", "topic"), Topic);
        }
    });
    check
        .require_all(reader, &[(Describe, TransactionalId)])
        .map(Some)
}

fn check_list_transactions(check: &mut RequestCheck, _: &mut WireReader) -> CheckResult {
    check.filter_response(|access, response| {
        retain_describable(
            access,
            response,
            ("transaction_states", "transactional_id"),
            TransactionalId,
        );
    });
    Ok(None)
}
