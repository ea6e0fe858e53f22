//! The topics, partitions, groups and transactional ids that a request names, found by the field tables.
//!
//! Only what the frame itself names counts: a request for all topics names none, and an incremental Fetch names only the
//! partitions that changed. Opaque bytes, such as the subscription in a JoinGroup, are not read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klar_base::ids::{PartitionIndex, TopicId};
use klar_protocol::ApiKey;
use klar_protocol::fields::{FieldSchema, WireType};

use crate::message::{MessageStruct, MessageValue, RequestFrame};

/// Looks up the name of a topic, for the API versions that name topics by id.
pub type TopicNameLookup<'a> = &'a dyn Fn(TopicId) -> Option<String>;

/// Arrays that name something that the request is not about: partitions that leave a fetch session or do not exist yet.
const IGNORED_ARRAYS: &[&str] = &["forgotten_topics_data", "assignments"];
/// Kafka's limit on the name of a topic.
pub(crate) const MAX_TOPIC_BYTES: usize = 249;
/// The key types of FindCoordinator.
pub const KEY_TYPE_GROUP: i64 = 0;
pub const KEY_TYPE_TRANSACTION: i64 = 1;
const CONFIG_RESOURCE_TOPIC: i64 = 2;
const CONFIG_RESOURCE_GROUP: i64 = 32;

/// The topics, partitions, groups and transactional ids that a request names, in its order and each once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RequestResources {
    pub topics: Vec<String>,
    pub partitions: Vec<(String, PartitionIndex)>,
    pub groups: Vec<String>,
    pub transactional_ids: Vec<String>,
}

impl RequestResources {
    /// Reads a request frame without its length prefix. An unknown topic id is listed as its text. A malformed frame
    /// names nothing.
    pub fn of_request(frame: &Bytes, topic_names: TopicNameLookup<'_>) -> RequestResources {
        let mut found = RequestResources::default();
        let Some(request) = RequestFrame::parse(frame) else {
            return found;
        };
        let Some(body) = request.decode_body() else {
            return found;
        };
        let mut resolver = TopicResolver::new(topic_names);
        let (mut topics, mut partitions) = (BTreeMap::<String, usize>::new(), BTreeSet::new());
        let (mut groups, mut transactional_ids) = (BTreeSet::new(), BTreeSet::new());
        EntryScope::new(request.header.api_key).visit_all(&body, &mut |scope| {
            if let Some(group) = scope.group.filter(|id| groups.insert(*id)) {
                found.groups.push(group.to_owned());
            }
            let transactional_id = scope.transactional_id;
            if let Some(id) = transactional_id.filter(|id| transactional_ids.insert(*id)) {
                found.transactional_ids.push(id.to_owned());
            }
            let Some(topic) = resolver.name(&scope) else {
                return;
            };
            let number = topics.get(topic).copied().unwrap_or_else(|| {
                topics.insert(topic.to_owned(), found.topics.len());
                found.topics.push(topic.to_owned());
                found.topics.len() - 1
            });
            // A longer name is no topic's, and copying it for each partition would multiply the size of the frame.
            let index = scope.partition.filter(|_| topic.len() <= MAX_TOPIC_BYTES);
            if let Some(index) = index.filter(|index| partitions.insert((number, *index))) {
                found.partitions.push((topic.to_owned(), index));
            }
        });
        found
    }
}

/// What a field names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldRole {
    TopicName,
    TopicId,
    Partition,
    Group,
    TransactionalId,
    /// A group or a transactional id, by the request's `key_type`.
    CoordinatorKey,
    /// A topic, a group or something else, by the entry's `resource_type`.
    ConfigResource,
}

impl FieldRole {
    pub fn of(api: ApiKey, row: &FieldSchema) -> Option<FieldRole> {
        let is_about_configs = matches!(
            api,
            ApiKey::DescribeConfigs | ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs
        );
        Some(match (row.entity, row.name) {
            ("topicName", _) => FieldRole::TopicName,
            ("groupId", _) => FieldRole::Group,
            ("transactionalId", _) => FieldRole::TransactionalId,
            (_, "topic_id") => FieldRole::TopicId,
            (_, name) if row.kind == WireType::Int32 && is_partition_field(name) => {
                FieldRole::Partition
            }
            (_, "key" | "coordinator_keys") if api == ApiKey::FindCoordinator => {
                FieldRole::CoordinatorKey
            }
            (_, "resource_name") if is_about_configs => FieldRole::ConfigResource,
            _ => return None,
        })
    }
}

/// Whether the numbers in a field of this name are partition indexes.
pub fn is_partition_field(name: &str) -> bool {
    matches!(
        name,
        "index"
            | "partition"
            | "partition_id"
            | "partition_index"
            | "partition_indexes"
            | "partitions"
    )
}

/// Whether some version of an API's request has a field with one of these roles.
pub(crate) fn api_names_any(api: ApiKey, roles: &[FieldRole]) -> bool {
    fn contains(api: ApiKey, rows: &[FieldSchema], roles: &[FieldRole]) -> bool {
        rows.iter().any(|row| {
            let is_searched = row.array && !IGNORED_ARRAYS.contains(&row.name);
            FieldRole::of(api, row).is_some_and(|role| roles.contains(&role))
                || is_searched && contains(api, row.fields, roles)
        })
    }
    contains(api, klar_protocol::apis::api(api).request.fields, roles)
}

/// What a part of a message is about: what it names, and what the structs around it name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryScope<'a> {
    api: ApiKey,
    /// The `key_type` or `resource_type` that applies.
    type_code: i64,
    pub group: Option<&'a str>,
    pub transactional_id: Option<&'a str>,
    pub topic_name: Option<&'a str>,
    pub topic_id: Option<TopicId>,
    pub partition: Option<PartitionIndex>,
}

impl<'a> EntryScope<'a> {
    pub fn new(api: ApiKey) -> EntryScope<'a> {
        EntryScope {
            api,
            type_code: KEY_TYPE_GROUP,
            group: None,
            transactional_id: None,
            topic_name: None,
            topic_id: None,
            partition: None,
        }
    }

    /// Adds what the fields of a struct name, without its arrays.
    pub fn within_struct(mut self, structure: &'a MessageStruct) -> EntryScope<'a> {
        let type_code = structure.int("key_type");
        let type_code = type_code.or_else(|| structure.int("resource_type"));
        self.type_code = type_code.unwrap_or(self.type_code);
        let fields = structure.fields.iter();
        fields.fold(self, |scope, (row, value)| scope.with_name(row, value))
    }

    /// Adds what an element of the array `row` names.
    pub fn within_element(self, row: &FieldSchema, element: &'a MessageValue) -> EntryScope<'a> {
        match element {
            MessageValue::Struct(structure) => self.within_struct(structure),
            _ => self.with_name(row, element),
        }
    }

    fn with_name(mut self, row: &FieldSchema, value: &'a MessageValue) -> EntryScope<'a> {
        let role = match (FieldRole::of(self.api, row), self.type_code) {
            (Some(FieldRole::CoordinatorKey), KEY_TYPE_GROUP)
            | (Some(FieldRole::ConfigResource), CONFIG_RESOURCE_GROUP) => FieldRole::Group,
            (Some(FieldRole::CoordinatorKey), KEY_TYPE_TRANSACTION) => FieldRole::TransactionalId,
            (Some(FieldRole::ConfigResource), CONFIG_RESOURCE_TOPIC) => FieldRole::TopicName,
            (Some(role), _) => role,
            (None, _) => return self,
        };
        match (role, value) {
            (FieldRole::Group, MessageValue::Text(id)) => self.group = Some(id),
            (FieldRole::TransactionalId, MessageValue::Text(id)) => {
                self.transactional_id = Some(id)
            }
            // Clients that name a topic by id may send an empty name instead of null.
            (FieldRole::TopicName, MessageValue::Text(name)) if !name.is_empty() => {
                self.topic_name = Some(name);
            }
            (FieldRole::TopicId, MessageValue::Uuid(id)) if *id != TopicId::ZERO => {
                self.topic_id = Some(*id);
            }
            (FieldRole::Partition, MessageValue::Int(index)) => {
                self.partition = i32::try_from(*index).ok().map(PartitionIndex);
            }
            _ => {}
        }
        self
    }

    /// Visits the scope of a struct, and of every array element below it.
    pub fn visit_all(self, structure: &'a MessageStruct, visit: &mut dyn FnMut(EntryScope<'a>)) {
        let scope = self.within_struct(structure);
        visit(scope);
        for (row, value) in &structure.fields {
            let MessageValue::Array(elements) = value else {
                continue;
            };
            if IGNORED_ARRAYS.contains(&row.name) {
                continue;
            }
            for element in elements {
                match element {
                    MessageValue::Struct(inner) => scope.visit_all(inner, visit),
                    _ => visit(scope.with_name(row, element)),
                }
            }
        }
    }

    /// The group and the transaction that the entry belongs to.
    pub fn owner(&self) -> (Option<&'a str>, Option<&'a str>) {
        (self.group, self.transactional_id)
    }
}

/// Finds the name of a scope's topic. It remembers the last id, because a topic's partitions follow each other.
pub(crate) struct TopicResolver<'a> {
    lookup: TopicNameLookup<'a>,
    last: Option<(TopicId, String)>,
}

impl<'a> TopicResolver<'a> {
    pub fn new(lookup: TopicNameLookup<'a>) -> TopicResolver<'a> {
        TopicResolver { lookup, last: None }
    }

    pub fn name<'s>(&'s mut self, scope: &EntryScope<'s>) -> Option<&'s str> {
        if scope.topic_name.is_some() {
            return scope.topic_name;
        }
        let id = scope.topic_id?;
        if self.last.as_ref().is_none_or(|(last, _)| *last != id) {
            self.last = Some((id, (self.lookup)(id).unwrap_or_else(|| id.to_string())));
        }
        self.last.as_ref().map(|(_, name)| name.as_str())
    }
}
