//! Fails some entries of a request: takes them out, lets the broker handle the rest, and merges the two responses.
//!
//! An entry is an element of the request's innermost array that has a result of its own, such as a partition of a
//! Produce. The caller decides which entries fail and with which error.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klar_base::ids::{PartitionIndex, TopicId};
use klar_model::GroupState;
use klar_protocol::fields::{FieldSchema, WireType};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, ErrorCode, RecordRanges, WireReader, WireWriter, response};

use crate::message::{MessageStruct, MessageValue, RequestFrame};
use crate::resources::{EntryScope, FieldRole, MAX_TOPIC_BYTES};

/// The numbers that Kafka sets to −1 in a failed response or entry.
#[rustfmt::skip]
const UNKNOWN_NUMBERS: &[&str] = &[
    "base_offset", "broker_epoch", "committed_leader_epoch", "committed_offset", "controller_id", "end_offset",
    "generation_id", "high_watermark", "last_stable_offset", "leader_epoch", "log_append_time_ms", "log_start_offset", "low_watermark",
    "node_id", "num_partitions", "offset", "ongoing_txn_producer_epoch", "ongoing_txn_producer_id", "port",
    "preferred_read_replica", "producer_epoch", "producer_id", "replication_factor", "timestamp",
];
/// The nullable fields that Kafka leaves empty instead of null.
const EMPTY_NOT_NULL: &[&str] = &["records", "metadata", "configs"];
/// The fields without a [`FieldRole`] that identify an entry, as they are named in the response and in the request.
const ECHOED_FIELDS: &[(&str, &str)] = &[
    ("member_id", "member_id"),
    ("group_instance_id", "group_instance_id"),
    ("producer_id", "producer_id"),
    ("resource_type", "resource_type"),
    ("entity", "entity"),
    ("user", "name"),
];
const LENGTH_PREFIX_BYTES: usize = 4;

/// The nested arrays that lead to the entries of a request, and to their results in the response.
///
/// `a|b` stands for two arrays whose elements are treated alike. An empty name is a level that the response lacks.
#[derive(Debug, Clone, Default)]
pub(crate) struct EntryPath {
    pub request: Vec<&'static str>,
    pub response: Vec<&'static str>,
}

impl EntryPath {
    /// The arrays of the response, outermost first.
    pub fn response_arrays(&self) -> Vec<&'static str> {
        let names = self.response.iter().copied();
        names.filter(|name| !name.is_empty()).collect()
    }
}

pub(crate) fn is_array_of_level(row: &FieldSchema, level: &str) -> bool {
    row.array && level.split('|').any(|name| name == row.name)
}

pub struct MessageEntry<'a> {
    pub scope: EntryScope<'a>,
    /// The entry itself, or the struct around it if it is only a name or a number.
    pub fields: &'a MessageStruct,
}

/// The entries of a message in wire order. With an empty path, the message is its only entry.
pub(crate) fn message_entries<'a>(
    api: ApiKey,
    body: &'a MessageStruct,
    path: &[&str],
) -> Vec<MessageEntry<'a>> {
    let mut entries = vec![MessageEntry {
        scope: EntryScope::new(api).within_struct(body),
        fields: body,
    }];
    for level in path {
        for outer in std::mem::take(&mut entries) {
            for (row, value) in &outer.fields.fields {
                if let MessageValue::Array(elements) = value
                    && is_array_of_level(row, level)
                {
                    entries.extend(elements.iter().map(|element| MessageEntry {
                        scope: outer.scope.within_element(row, element),
                        fields: match element {
                            MessageValue::Struct(fields) => fields,
                            _ => outer.fields,
                        },
                    }));
                }
            }
        }
    }
    entries
}

/// Builds the response with an injected error.
#[derive(Debug)]
pub struct ErrorResponseBuilder {
    header: RequestHeader,
    arrays: Vec<&'static str>,
    source: ResponseSource,
}

#[derive(Debug)]
enum ResponseSource {
    /// The client expects no response, so it learns of the error by the end of its connection.
    CloseConnection,
    /// The broker does not see the request.
    Complete(MessageStruct),
    /// The broker's response gets the failed entries of this one.
    Merge {
        failed: MessageStruct,
        keeps_broker_entries: bool,
    },
    /// The broker handles everything, and those of these partitions that succeed get the error.
    Overwrite {
        error: ErrorCode,
        partitions: BTreeSet<SelectedPartition>,
    },
}

/// A partition as a request names it, or a whole topic.
type SelectedPartition = (Option<String>, Option<TopicId>, Option<PartitionIndex>);

/// The frame for the broker, if it has anything to do, and the builder of the client's response.
pub(crate) type SplitRequest = (Option<Bytes>, ErrorResponseBuilder);

/// Fails the entries that have an error in `errors`, which is in the order of [`message_entries`].
pub(crate) fn reject_entries(
    request: &RequestFrame<'_>,
    mut body: MessageStruct,
    path: &EntryPath,
    errors: &[Option<ErrorCode>],
) -> Option<SplitRequest> {
    let header = &request.header;
    let arrays = path.response_arrays();
    if arrays.is_empty() && errors.iter().all(Option::is_none) {
        return None;
    }
    let (failed, has_rest) =
        take_failed_entries(header.api_key, header.api_version, &mut body, path, errors);
    let is_partial_fetch = header.api_key == ApiKey::Fetch && !arrays.is_empty();
    if is_partial_fetch {
        // An error ends a long poll. The session ends, too, because the broker would not learn the offsets of the failed
        // partitions, and the client would not name them again.
        end_fetch_session(&mut body, true);
    }
    // The client counts this request in its share session, so the broker must count it too.
    let advances_session = header.api_key == ApiKey::ShareAcknowledge && !arrays.is_empty();
    // A Metadata response lists the brokers even if all its topics fail.
    let needs_broker =
        has_rest || is_partial_fetch || advances_session || header.api_key == ApiKey::Metadata;
    let remaining_request = if needs_broker {
        Some(request.with_body(&body)?)
    } else {
        None
    };
    let source = if body.int("acks") == Some(0) {
        ResponseSource::CloseConnection
    } else if needs_broker {
        ResponseSource::Merge {
            failed,
            // In version 0 of Metadata, a request without topics gets all of them.
            keeps_broker_entries: has_rest,
        }
    } else {
        ResponseSource::Complete(failed)
    };
    let response = ErrorResponseBuilder {
        header: header.clone(),
        arrays,
        source,
    };
    Some((remaining_request, response))
}

/// Takes the failed entries out of `body`. Returns a response that holds only them, and whether other entries remain.
pub(crate) fn take_failed_entries(
    api: ApiKey,
    version: i16,
    body: &mut MessageStruct,
    path: &EntryPath,
    errors: &[Option<ErrorCode>],
) -> (MessageStruct, bool) {
    let mut splitter = EntrySplitter {
        api,
        version,
        path,
        errors: errors.iter(),
    };
    let rows = klar_protocol::apis::api(api).response.fields;
    let mut failed = splitter.blank_struct(rows);
    let Some(outermost) = path.response_arrays().first().copied() else {
        if let Some(Some(error)) = errors.first() {
            set_error(api, &mut failed, *error);
        }
        return (failed, false);
    };
    let entries = splitter.take_failed(body, 0, rows);
    failed.set(outermost, MessageValue::Array(entries));
    (failed, has_elements(body, path.request[0]))
}

/// A response without entries or errors.
pub(crate) fn blank_response(api: ApiKey, version: i16) -> MessageStruct {
    take_failed_entries(
        api,
        version,
        &mut MessageStruct::default(),
        &EntryPath::default(),
        &[],
    )
    .0
}

/// Makes a Fetch close its session, or open none. Clients accept that, because a broker may decide it at any time
/// (KIP-227). The broker then reads only the partitions that the request names.
pub(crate) fn end_fetch_session(body: &mut MessageStruct, returns_at_once: bool) {
    body.set("session_epoch", MessageValue::Int(-1));
    if returns_at_once {
        body.set("max_wait_ms", MessageValue::Int(0));
    }
}

/// Lets the broker handle the whole request, and then reports `error` for the partitions of `scopes`.
pub(crate) fn overwrite_results<'a>(
    request: &RequestFrame<'_>,
    path: &EntryPath,
    error: ErrorCode,
    scopes: impl Iterator<Item = EntryScope<'a>>,
) -> SplitRequest {
    let partitions = scopes.map(|scope| match scope.topic_id {
        Some(id) => (None, Some(id), scope.partition),
        None => (valid_topic_name(&scope), None, scope.partition),
    });
    let response = ErrorResponseBuilder {
        header: request.header.clone(),
        arrays: path.response_arrays(),
        source: ResponseSource::Overwrite {
            error,
            partitions: partitions.collect(),
        },
    };
    (Some(request.bytes()), response)
}

/// An over-long name is not copied for each of its partitions. The broker fails those anyway.
fn valid_topic_name(scope: &EntryScope<'_>) -> Option<String> {
    let is_valid = |name: &&str| name.len() <= MAX_TOPIC_BYTES;
    scope.topic_name.filter(is_valid).map(str::to_owned)
}

impl ErrorResponseBuilder {
    /// Adds the results in `failed` to the broker's response.
    pub(crate) fn merging(
        request: &RequestFrame<'_>,
        path: &EntryPath,
        failed: MessageStruct,
    ) -> ErrorResponseBuilder {
        ErrorResponseBuilder {
            header: request.header.clone(),
            arrays: path.response_arrays(),
            source: ResponseSource::Merge {
                failed,
                keeps_broker_entries: true,
            },
        }
    }

    /// Takes the broker's response to the remaining request, and returns the client's. Both are whole frames with their
    /// length prefix. `None` means that the connection must be closed, which is how Kafka fails a request with `acks=0`.
    pub fn build(self, broker_response: Option<Vec<Bytes>>) -> Option<Vec<Bytes>> {
        let (api, version) = (self.header.api_key, self.header.api_version);
        let body = match self.source {
            ResponseSource::CloseConnection => return None,
            ResponseSource::Complete(body) => body,
            ResponseSource::Merge {
                failed,
                keeps_broker_entries,
            } => {
                let mut body = decode_response(&self.header, broker_response?)?;
                if !keeps_broker_entries {
                    body.set(self.arrays.first()?, MessageValue::Array(Vec::new()));
                }
                merge_entries(api, &mut body, failed, &self.arrays);
                body
            }
            ResponseSource::Overwrite { error, partitions } => {
                let mut body = decode_response(&self.header, broker_response?)?;
                let mut is_selected = select_results(api, &body, &self.arrays, &partitions);
                overwrite_errors(api, &mut body, &self.arrays, error, &mut is_selected);
                body
            }
        };
        let mut writer = WireWriter::new();
        response::encode_header(&mut writer, api, version, self.header.correlation_id);
        let schema = self.header.api().response;
        body.encode(&mut writer, schema, version).ok()?;
        Some(writer.finish_frame())
    }
}

fn decode_response(header: &RequestHeader, parts: Vec<Bytes>) -> Option<MessageStruct> {
    let frame = RecordRanges::from(parts).joined();
    let frame = frame.slice(LENGTH_PREFIX_BYTES.min(frame.len())..);
    let mut reader = WireReader::new(frame);
    response::decode_header(&mut reader, header.api_key, header.api_version).ok()?;
    MessageStruct::decode(reader, header.api().response, header.api_version)
}

/// Moves failed entries out of a request, and builds their results.
struct EntrySplitter<'a> {
    api: ApiKey,
    version: i16,
    path: &'a EntryPath,
    errors: std::slice::Iter<'a, Option<ErrorCode>>,
}

impl EntrySplitter<'_> {
    /// Returns the response's elements for one level of the path. An element that loses all its entries is removed.
    fn take_failed(
        &mut self,
        outer: &mut MessageStruct,
        level: usize,
        outer_rows: &'static [FieldSchema],
    ) -> Vec<MessageValue> {
        let path = self.path;
        let is_result_array = |row: &&FieldSchema| row.name == path.response[level];
        let result_array = outer_rows.iter().find(is_result_array);
        let rows = result_array.map_or(outer_rows, |row| row.fields);
        let mut results = Vec::new();
        for (row, value) in &mut outer.fields {
            let MessageValue::Array(elements) = value else {
                continue;
            };
            if !is_array_of_level(row, path.request[level]) {
                continue;
            }
            elements.retain_mut(|element| {
                let Some(inner_level) = path.request.get(level + 1) else {
                    let Some(Some(error)) = self.errors.next().copied() else {
                        return true;
                    };
                    let mut result = self.result_for(rows, row, element);
                    set_error(self.api, &mut result, error);
                    results.push(MessageValue::Struct(Box::new(result)));
                    return false;
                };
                let MessageValue::Struct(inner) = element else {
                    return true;
                };
                let inner_results = self.take_failed(inner, level + 1, rows);
                let is_kept = inner_results.is_empty() || has_elements(inner, inner_level);
                if result_array.is_none() {
                    results.extend(inner_results);
                } else if !inner_results.is_empty() {
                    let mut result = self.result_for(rows, row, element);
                    result.set(path.response[level + 1], MessageValue::Array(inner_results));
                    results.push(MessageValue::Struct(Box::new(result)));
                }
                is_kept
            });
        }
        results
    }

    /// A blank result that repeats what identifies `element`, which belongs to the request's array `array_row`.
    fn result_for(
        &self,
        rows: &'static [FieldSchema],
        array_row: &FieldSchema,
        element: &MessageValue,
    ) -> MessageStruct {
        MessageStruct::from_fn(rows, self.version, |row| {
            let role = FieldRole::of(self.api, row).filter(|_| !row.array);
            let is_source = |source: &FieldSchema| {
                role.is_some() && role == FieldRole::of(self.api, source)
                    || ECHOED_FIELDS.contains(&(row.name, source.name))
            };
            let echoed = match element {
                MessageValue::Struct(entry) => {
                    let mut fields = entry.fields.iter();
                    let field = fields.find(|(source, _)| is_source(source));
                    field.map(|(_, value)| value)
                }
                _ => is_source(array_row).then_some(element),
            };
            match echoed {
                None | Some(MessageValue::Null) => self.blank_value(row),
                Some(value) => value.clone(),
            }
        })
    }

    fn blank_struct(&self, rows: &'static [FieldSchema]) -> MessageStruct {
        MessageStruct::from_fn(rows, self.version, |row| self.blank_value(row))
    }

    /// The value that Kafka gives a field when the request fails.
    fn blank_value(&self, row: &'static FieldSchema) -> MessageValue {
        if row.may_be_null_in(self.version) && !EMPTY_NOT_NULL.contains(&row.name) {
            return MessageValue::Null;
        }
        // These responses declare no defaults, so Kafka sends zeros.
        let has_defaults = !matches!(
            self.api,
            ApiKey::DescribeTransactions
                | ApiKey::DescribeQuorum
                | ApiKey::ShareFetch
                | ApiKey::ShareAcknowledge
                | ApiKey::DescribeShareGroupOffsets
                | ApiKey::ReadShareGroupStateSummary
        );
        match (row.kind, row.name) {
            _ if row.array => MessageValue::Array(Vec::new()),
            (WireType::Struct, _) => MessageValue::Struct(Box::new(self.blank_struct(row.fields))),
            (WireType::String, _) => MessageValue::Text(String::new()),
            (WireType::Bytes | WireType::Records, _) => MessageValue::Bytes(Bytes::new()),
            (WireType::Uuid, _) => MessageValue::Uuid(TopicId::ZERO),
            (_, "endpoint_type" | "allow_replication_factor_change" | "is_fenced") => {
                MessageValue::Int(1)
            }
            (_, name) if name.ends_with("authorized_operations") => {
                MessageValue::Int(i32::MIN.into())
            }
            (_, "lag" | "delivery_complete_count") => MessageValue::Int(-1),
            (_, "start_offset") if self.api == ApiKey::DescribeShareGroupOffsets => {
                MessageValue::Int(-1)
            }
            (_, name) if has_defaults && UNKNOWN_NUMBERS.contains(&name) => MessageValue::Int(-1),
            _ => MessageValue::Int(0),
        }
    }
}

fn has_elements(structure: &MessageStruct, level: &str) -> bool {
    structure.fields.iter().any(|(row, value)| {
        is_array_of_level(row, level)
            && matches!(value, MessageValue::Array(all) if !all.is_empty())
    })
}

/// Sets the error of a response or a result, and the fields that Kafka sets with it.
pub(crate) fn set_error(api: ApiKey, result: &mut MessageStruct, error: ErrorCode) {
    for name in ["error_code", "partition_error_code"] {
        result.set(name, MessageValue::Int(error.code().into()));
    }
    let text = |text: &str| MessageValue::Text(text.to_owned());
    match (api, error) {
        (ApiKey::FindCoordinator, _) => result.set("error_message", text(error.message())),
        (ApiKey::Metadata, ErrorCode::LeaderNotAvailable) => {
            result.set("leader_id", MessageValue::Int(-1));
        }
        (ApiKey::DescribeGroups, ErrorCode::GroupIdNotFound) => {
            result.set("group_state", text(GroupState::Dead.name()));
        }
        // A client would take the zeros for broker 0.
        (ApiKey::ShareFetch | ApiKey::ShareAcknowledge, _) => {
            if let Some(MessageValue::Struct(leader)) = result.get_mut("current_leader") {
                leader.set("leader_id", MessageValue::Int(-1));
                leader.set("leader_epoch", MessageValue::Int(-1));
            }
        }
        _ => {}
    }
}

/// Adds the entries of `failed` to `target`, so that a topic or a group that both have appears once.
pub(crate) fn merge_entries(
    api: ApiKey,
    target: &mut MessageStruct,
    mut failed: MessageStruct,
    arrays: &[&str],
) {
    // A response or a group that the broker has failed as a whole has no entries.
    let has_failed = target.int("error_code").is_some_and(|code| code != 0);
    let Some((array, inner_arrays)) = arrays.split_first().filter(|_| !has_failed) else {
        return;
    };
    let (Some(existing), Some(added)) = (target.array_mut(array), failed.array_mut(array)) else {
        return;
    };
    // The broker has seen the failed partitions of a ShareFetch, and may have results for them.
    if inner_arrays.is_empty() && api != ApiKey::ShareFetch {
        existing.append(added);
        return;
    }
    let keys = existing.iter().map(|element| merge_key(api, element));
    let known: BTreeMap<_, usize> = keys.zip(0..).collect();
    let position_of = |element| known.get(&merge_key(api, element)).copied();
    let positions: Vec<Option<usize>> = added.iter().map(position_of).collect();
    for (element, position) in added.drain(..).zip(positions) {
        match (position.and_then(|at| existing.get_mut(at)), element) {
            (Some(MessageValue::Struct(result)), MessageValue::Struct(failure))
                if inner_arrays.is_empty() =>
            {
                for name in ["error_code", "acknowledge_error_code"] {
                    if let Some(code) = failure.int(name).filter(|code| *code != 0) {
                        result.set(name, MessageValue::Int(code));
                    }
                }
                if let Some(leader) = failure.get("current_leader")
                    && failure.int("error_code") != Some(0)
                {
                    result.set("current_leader", leader.clone());
                }
            }
            (Some(MessageValue::Struct(outer)), MessageValue::Struct(inner)) => {
                merge_entries(api, outer, *inner, inner_arrays);
            }
            (_, element) => existing.push(element),
        }
    }
}

/// What identifies a result. The markers of WriteTxnMarkers differ only in their producer.
fn merge_key(api: ApiKey, element: &MessageValue) -> Option<(EntryScope<'_>, Option<i64>)> {
    let MessageValue::Struct(result) = element else {
        return None;
    };
    let mut scope = EntryScope::new(api).within_struct(result);
    // A failure repeats only the name if that is all that the request has, while the broker adds the id.
    scope.topic_id = scope.topic_id.filter(|_| scope.topic_name.is_none());
    Some((scope, result.int("producer_id")))
}

/// Whether each result of a response is one of `partitions`, in wire order.
fn select_results(
    api: ApiKey,
    body: &MessageStruct,
    arrays: &[&str],
    partitions: &BTreeSet<SelectedPartition>,
) -> std::vec::IntoIter<bool> {
    let is_selected = |result: MessageEntry<'_>| {
        let scope = result.scope;
        [scope.partition, None].into_iter().any(|index| {
            partitions.contains(&(valid_topic_name(&scope), None, index))
                || partitions.contains(&(None, scope.topic_id, index))
        })
    };
    let results = message_entries(api, body, arrays).into_iter();
    results.map(is_selected).collect::<Vec<_>>().into_iter()
}

/// A result that has an error of its own keeps it, because its work was not done.
fn overwrite_errors(
    api: ApiKey,
    outer: &mut MessageStruct,
    arrays: &[&str],
    error: ErrorCode,
    is_selected: &mut std::vec::IntoIter<bool>,
) {
    let Some((array, inner_arrays)) = arrays.split_first() else {
        if is_selected.next() == Some(true) && outer.int("error_code") == Some(0) {
            set_error(api, outer, error);
        }
        return;
    };
    for element in outer.array_mut(array).into_iter().flatten() {
        if let MessageValue::Struct(inner) = element {
            overwrite_errors(api, inner, inner_arrays, error, is_selected);
        }
    }
}
