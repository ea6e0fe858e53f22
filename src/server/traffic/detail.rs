//! Turns the stored frames of the selected request into readable field trees.

use std::ops::Range;

use bytes::Bytes;
use klar_model::amounts::{self, count, pluralize};
use klar_model::{FrameDetail, FrameField};
use klar_protocol::fields::{DecodedField, DecodedValue, FrameDirection, describe_value};
use klar_protocol::records::{BatchHeader, batches};
use klar_protocol::{ApiKey, apis};

use crate::entry::RequestContent;
use crate::frame::{MessageFormat, RequestStart};
use crate::meanings::number_meaning;
use crate::stored::{MAX_STORED_BATCH_HEADERS, RecordsField, StoredFrame};
use crate::text::shown_name;
use crate::tree::{self, FrameTree};

/// The most fields that one frame shows.
const MAX_FRAME_FIELDS: usize = 2_000;
/// The longest array of numbers that is shown on one line.
const MAX_INLINE_NUMBERS: usize = 16;
/// Every request header starts as this API's does, so it serves to read the header of an unknown API.
const PLAIN_HEADER: MessageFormat = MessageFormat {
    api: ApiKey::Metadata,
    version: 0,
};

/// The request and the response.
pub(crate) fn frame_details(content: &RequestContent) -> (FrameDetail, Option<FrameDetail>) {
    // Other kinds of groups, such as Kafka Connect's, put their own formats into the same fields.
    let request_tree = content.tree(FrameDirection::Request);
    let protocol = (request_tree.body()).and_then(|body| tree::text(body, "protocol_type"));
    let is_consumer_group = protocol.is_none_or(|protocol| protocol == "consumer");
    let detail = |stored, direction| {
        let builder = DetailBuilder {
            content,
            stored,
            frame: StoredFrame::restore(stored),
            direction,
            is_consumer_group,
            fields: Vec::new(),
            is_full: false,
        };
        builder.build()
    };
    let response = content.response.as_ref();
    (
        detail(&content.request, FrameDirection::Request),
        response.map(|stored| detail(stored, FrameDirection::Response)),
    )
}

struct DetailBuilder<'a> {
    content: &'a RequestContent,
    stored: &'a StoredFrame,
    frame: Bytes,
    direction: FrameDirection,
    is_consumer_group: bool,
    fields: Vec<FrameField>,
    is_full: bool,
}

/// Where the fields of a tree go: a value inside a bytes field has its own tree.
#[derive(Clone, Copy)]
struct FieldPlace {
    depth: u8,
    /// The position in the frame from which the tree's ranges count; 0 for the frame's own tree.
    base: usize,
}

impl FieldPlace {
    fn deeper(self) -> FieldPlace {
        FieldPlace {
            depth: self.depth.saturating_add(1),
            ..self
        }
    }
}

impl DetailBuilder<'_> {
    fn build(mut self) -> FrameDetail {
        let tree = match self.content.format {
            Some(format) if self.direction == FrameDirection::Response => {
                FrameTree::new(format.of_response(), self.direction, &self.frame)
            }
            format => FrameTree::new(format.unwrap_or(PLAIN_HEADER), self.direction, &self.frame),
        };
        for node in tree.nodes.iter().filter(|node| !node.children.is_empty()) {
            self.add(node, FieldPlace { depth: 0, base: 0 });
        }
        FrameDetail {
            omission: self.omission(&tree),
            fields: self.fields,
            bytes: self.stored.shown_bytes().to_vec(),
            length: self.stored.length as u64,
        }
    }

    fn omission(&self, tree: &FrameTree) -> Option<String> {
        let stored = self.stored;
        let read = tree.nodes.last().map_or(0, |node| node.range.end);
        let fields = match (stored.secrets.hidden_from, tree.problem) {
            (Some(0), _) => {
                "The frame is hidden: klar cannot read it, and it could hold a credential.".into()
            }
            (Some(from), _) => format!(
                "The bytes from {} on are hidden: klar cannot read them, and they could hold a credential.",
                count(from as u64)
            ),
            _ if self.is_full || tree.is_partial || stored.end < stored.length => {
                let shown = count(self.fields.len() as u64);
                format!("Only the first {shown} fields are shown.")
            }
            (None, Some(problem)) => format!("The frame is malformed: {problem}."),
            (None, None) if read < stored.length => {
                let rest = pluralize((stored.length - read) as u64, "byte");
                format!("The frame has {rest} after its last field.")
            }
            (None, None) => String::new(),
        };
        let mut sentences = vec![fields];
        if !stored.secrets.values.is_empty() {
            sentences.push("Credentials and secret settings are hidden.".to_owned());
        }
        let shown = stored.shown_bytes().len();
        if shown < stored.length {
            let (shown, all) = (size_text(shown), size_text(stored.length));
            sentences.push(format!("The bytes show the first {shown} of {all}."));
        }
        let text = sentences.join(" ");
        (!text.is_empty()).then(|| text.trim_start().to_owned())
    }

    fn push(&mut self, field: FrameField) {
        self.is_full = self.fields.len() >= MAX_FRAME_FIELDS;
        if !self.is_full {
            self.fields.push(field);
        }
    }

    fn add(&mut self, node: &DecodedField, place: FieldPlace) {
        if self.is_full {
            return;
        }
        let mut field = FrameField {
            depth: place.depth,
            name: (node.index).map_or_else(|| node.name.to_owned(), |index| format!("[{index}]")),
            is_error: tree::error_code(node).is_some(),
            range: place.base + node.range.start..place.base + node.range.end,
            ..FrameField::default()
        };
        if node.value == DecodedValue::Bytes {
            return self.add_bytes(node, field, place);
        }
        let inline = inline_numbers(node);
        let children = if inline.is_some() {
            &[][..]
        } else {
            &node.children
        };
        (field.value, field.meaning) = match &node.value {
            DecodedValue::Text(_) if self.is_secret(&field.range) => ("hidden".to_owned(), None),
            DecodedValue::Text(text) => (format!("\"{}\"", shown_name(text)), None),
            DecodedValue::Null if node.name == "topics" => {
                ("null".into(), Some("all topics".into()))
            }
            DecodedValue::Null | DecodedValue::Bytes => ("null".to_owned(), None),
            DecodedValue::Bool(value) => (value.to_string(), None),
            DecodedValue::Float(value) => (value.to_string(), None),
            DecodedValue::Int(number) => (number.to_string(), self.meaning(node.name, *number)),
            DecodedValue::Uuid(id) => (id.to_string(), self.content.topic_name(*id)),
            DecodedValue::Array(length) => {
                let meaning = inline.as_ref().and_then(|_| self.inline_meaning(node));
                let text = inline.unwrap_or_else(|| pluralize(*length as u64, "element"));
                (text, meaning)
            }
            DecodedValue::Struct => (String::new(), self.element_label(node)),
        };
        self.push(field);
        for child in children {
            self.add(child, place.deeper());
        }
    }

    fn meaning(&self, name: &str, number: i64) -> Option<String> {
        let api = self.content.format.map(|format| format.api);
        number_meaning(api, self.direction == FrameDirection::Request, name, number)
    }

    /// The meanings of the numbers in an array that is shown on one line, if each has one.
    fn inline_meaning(&self, node: &DecodedField) -> Option<String> {
        let meanings = node.children.iter().map(|child| match child.value {
            DecodedValue::Int(number) => self.meaning(node.name, number),
            _ => None,
        });
        let meanings: Vec<String> = meanings.collect::<Option<_>>()?;
        (!meanings.is_empty()).then(|| meanings.join(", "))
    }

    /// What an element of an array is about, so that it can be told from its neighbours without opening it.
    fn element_label(&self, node: &DecodedField) -> Option<String> {
        node.index?;
        let topic = tree::topic_of(node, &|id| self.content.topic_name(id));
        let name = topic.as_deref().or_else(|| tree::text(node, "name"));
        match (name.map(shown_name), tree::partition_of(node)) {
            (Some(topic), Some(partition)) => Some(format!("{topic}-{partition}")),
            (None, Some(partition)) => Some(format!("partition {partition}")),
            (None, None) => self.meaning("api_key", tree::int(node, "api_key")?),
            (name, None) => name,
        }
    }

    fn is_secret(&self, range: &Range<usize>) -> bool {
        let mut secrets = self.stored.secrets.values.iter();
        secrets.any(|secret| secret.start < range.end && range.start < secret.end)
    }

    fn add_bytes(&mut self, node: &DecodedField, mut field: FrameField, place: FieldPlace) {
        let is_own_tree = place.base == 0;
        let is_flexible =
            is_own_tree && self.content.format.is_some_and(MessageFormat::is_flexible);
        let in_tree = tree::content_range(node, &self.frame.slice(place.base..), is_flexible);
        let content = place.base + in_tree.start..place.base + in_tree.end;
        let bytes = self.frame.slice(content.clone());
        let stored = self.stored;
        let records = stored.records.iter().find(|field| field.range == content);
        let is_secret = self.is_secret(&content);
        field.value = records.map_or_else(|| size_text(content.len()), records_text);
        field.meaning = match node.name {
            "request_data" => RequestStart::read(&bytes)
                .and_then(|start| start.format())
                .map(|format| format!("{} v{}", format.api.name(), format.version)),
            _ => is_secret.then(|| "hidden".to_owned()),
        };
        self.push(field);
        let inside = FieldPlace {
            base: content.start,
            ..place.deeper()
        };
        match (node.name, records) {
            _ if is_secret || !is_own_tree => {}
            (_, Some(records)) => self.add_batches(records, inside.depth),
            ("metadata" | "member_metadata", _) => {
                self.add_consumer_protocol("ConsumerProtocolSubscription", &bytes, inside);
            }
            ("assignment" | "member_assignment", _) => {
                self.add_consumer_protocol("ConsumerProtocolAssignment", &bytes, inside);
            }
            _ => {}
        }
    }

    /// Adds the fields of a subscription or an assignment, if that is what the bytes are.
    fn add_consumer_protocol(&mut self, name: &str, bytes: &Bytes, place: FieldPlace) {
        let schema = apis::RECORD_VALUES
            .iter()
            .find(|schema| schema.name == name);
        let (Some(schema), Some(version)) = (schema, bytes.first_chunk::<2>()) else {
            return;
        };
        let (version_bytes, version) = (version.len(), i16::from_be_bytes(*version));
        // Newer versions only append fields.
        let body = bytes.slice(version_bytes..);
        let tree = describe_value(schema, version.min(schema.max), &body);
        if !self.is_consumer_group || tree.problem.is_some() {
            return;
        }
        let base = place.base + version_bytes;
        self.push(FrameField {
            depth: place.depth,
            name: "version".to_owned(),
            value: version.to_string(),
            range: place.base..base,
            ..FrameField::default()
        });
        for node in tree.nodes.iter().flat_map(|value| &value.children) {
            self.add(node, FieldPlace { base, ..place });
        }
    }

    fn add_batches(&mut self, records: &RecordsField, depth: u8) {
        let content = self.frame.slice(records.range.clone());
        let kept = batches(&content).map_while(Result::ok);
        let (mut at, mut shown) = (records.range.start, 0);
        for batch in kept.take(MAX_STORED_BATCH_HEADERS) {
            let (header, length) = (batch.header(), batch.bytes().len());
            let record_count = u64::try_from(header.record_count).unwrap_or(0);
            self.push(FrameField {
                depth,
                name: format!("[{shown}]"),
                value: format!(
                    "{} · {}",
                    pluralize(record_count, "record"),
                    size_text(length)
                ),
                range: at..at + length,
                ..FrameField::default()
            });
            for (name, value, range) in batch_header_fields(header) {
                self.push(FrameField {
                    depth: depth + 1,
                    name: name.to_owned(),
                    meaning: (value.parse().ok()).and_then(|number| self.meaning(name, number)),
                    value,
                    is_error: false,
                    range: at + range.start..at + range.end,
                });
            }
            (at, shown) = (at + length, shown + 1);
        }
        if at < records.range.end {
            let value = match records.batches.saturating_sub(shown) {
                0 => "not a valid batch".to_owned(),
                more => format!("{} more", count(more)),
            };
            self.push(FrameField {
                depth,
                name: format!("[{shown}…]"),
                value,
                range: at..records.range.end,
                ..FrameField::default()
            });
        }
    }
}

/// The fields of a batch's header, with their positions in it. The flags share the two bytes of the attributes.
fn batch_header_fields(header: &BatchHeader) -> [(&'static str, String, Range<usize>); 12] {
    let compression = header.codec().map_or("unknown", |codec| codec.name());
    [
        ("base_offset", header.base_offset.to_string(), 0..8),
        (
            "partition_leader_epoch",
            header.leader_epoch.to_string(),
            12..16,
        ),
        ("crc", format!("0x{:08x}", header.crc), 17..21),
        ("compression", compression.to_owned(), 21..23),
        (
            "transactional",
            header.is_transactional().to_string(),
            21..23,
        ),
        ("control", header.is_control().to_string(), 21..23),
        (
            "base_timestamp",
            header.base_timestamp_ms.to_string(),
            27..35,
        ),
        ("max_timestamp", header.max_timestamp_ms.to_string(), 35..43),
        ("producer_id", header.producer_id.to_string(), 43..51),
        ("producer_epoch", header.producer_epoch.to_string(), 51..53),
        ("base_sequence", header.base_sequence.to_string(), 53..57),
        ("records_count", header.record_count.to_string(), 57..61),
    ]
}

/// A short array of numbers, such as a partition's replicas, as `[1, 2, 3]`.
fn inline_numbers(node: &DecodedField) -> Option<String> {
    let length = node.children.len();
    if node.value != DecodedValue::Array(length) || length > MAX_INLINE_NUMBERS {
        return None;
    }
    let numbers = node.children.iter().map(|child| match child.value {
        DecodedValue::Int(number) => Some(number.to_string()),
        _ => None,
    });
    let numbers: Vec<String> = numbers.collect::<Option<_>>()?;
    Some(format!("[{}]", numbers.join(", ")))
}

fn records_text(field: &RecordsField) -> String {
    let batches = match field.batches {
        1 => "1 batch".to_owned(),
        batches => format!("{} batches", count(batches)),
    };
    let records = pluralize(field.records, "record");
    format!("{batches} · {records} · {}", size_text(field.range.len()))
}

fn size_text(bytes: usize) -> String {
    amounts::bytes(bytes as u64)
}
