//! Any frame as a tree: each field's name, where its bytes are, and what they say.
//!
//! Walks the static tables generated from the same definitions as the structs. Works on malformed frames
//! too: the tree then ends where the bytes stop making sense, and says why. Builds at most
//! [`MAX_NODES`] nodes, so that a hostile frame costs the window no more than an honest one.

use std::ops::Range;

use bytes::Bytes;
use klar_base::ids::TopicId;

use super::{ApiKey, DecodeError, WireReader, apis, response};

/// How many nodes one tree may have; further elements are left out.
pub const MAX_NODES: usize = 10_000;

/// What a field holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WireType {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    Records,
    Struct,
}

/// One field of a request, a response or a record value, in all its versions.
#[derive(Debug)]
pub struct FieldSchema {
    /// Kafka's name for it: `throttle_time_ms`.
    pub name: &'static str,
    pub kind: WireType,
    pub array: bool,
    /// First version that has it.
    pub from: i16,
    /// Last version that has it.
    pub to: i16,
    /// First version in which it may be null; above `null_to` if there is none.
    pub null_from: i16,
    pub null_to: i16,
    /// Its number in the tagged section, or −1.
    pub tag: i32,
    /// What it names (`topicName`, `brokerId`, `groupId` …); empty if nothing.
    pub entity: &'static str,
    /// A struct's fields.
    pub fields: &'static [FieldSchema],
}

impl FieldSchema {
    pub fn is_in(&self, version: i16) -> bool {
        self.from <= version && version <= self.to
    }

    pub fn may_be_null_in(&self, version: i16) -> bool {
        self.null_from <= version && version <= self.null_to
    }
}

/// A request, a response or a record value, in all its versions.
#[derive(Debug)]
pub struct MessageSchema {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// First version with compact lengths and tagged fields; `i16::MAX` if there is none.
    pub flexible_from: i16,
    pub fields: &'static [FieldSchema],
}

/// Which way a frame goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameDirection {
    Request,
    Response,
}

/// A field's decoded value.
#[derive(Debug, Clone, PartialEq)]
pub enum DecodedValue {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Uuid(TopicId),
    Text(String),
    /// Opaque bytes or records: the node's range holds them.
    Bytes,
    /// The number of elements. The node has fewer children if the tree is truncated.
    Array(usize),
    Struct,
}

/// One field of a frame.
#[derive(Debug, Clone, PartialEq)]
pub struct DecodedField {
    pub name: &'static str,
    /// Its place in the array it is an element of.
    pub index: Option<usize>,
    /// Its bytes, counted from the start of the frame, lengths included.
    pub range: Range<usize>,
    pub value: DecodedValue,
    pub entity: &'static str,
    pub children: Vec<DecodedField>,
}

/// A frame as a tree.
#[derive(Debug, Clone, PartialEq)]
pub struct DecodedFrame {
    /// `header` and `body`, as far as they could be read.
    pub nodes: Vec<DecodedField>,
    /// Why reading ended before the frame did.
    pub problem: Option<DecodeError>,
    /// Whether elements were left out because there were too many.
    pub truncated: bool,
}

/// Name of a tagged field no table knows.
const UNKNOWN_TAG: &str = "unknown tagged field";

/// Describes a whole frame without its length prefix: header and body of a request or response of `key`
/// in `version`.
pub fn describe(key: ApiKey, version: i16, side: FrameDirection, frame: &Bytes) -> DecodedFrame {
    let api = apis::api(key);
    let (header, schema, tags) = match side {
        FrameDirection::Request => (REQUEST_HEADER, api.request, api.is_flexible(version)),
        FrameDirection::Response => (
            RESPONSE_HEADER,
            api.response,
            response::has_tags(key, version),
        ),
    };
    let mut walker = FrameWalker {
        reader: WireReader::new(frame.clone()),
        nodes_left: MAX_NODES,
    };
    let mut nodes = Vec::new();
    let problem = walker
        .part("header", header, version, tags, &mut nodes)
        .and_then(|()| {
            walker
                .reader
                .begin(version, schema.min, schema.max, schema.flexible_from)?;
            let flexible = version >= schema.flexible_from;
            walker.part("body", schema.fields, version, flexible, &mut nodes)
        })
        .err();
    DecodedFrame {
        nodes,
        problem,
        truncated: walker.nodes_left == 0,
    }
}

/// Describes a value found inside a record or inside opaque bytes, by its shape.
pub fn describe_value(schema: &'static MessageSchema, version: i16, bytes: &Bytes) -> DecodedFrame {
    let mut walker = FrameWalker {
        reader: WireReader::new(bytes.clone()),
        nodes_left: MAX_NODES,
    };
    let mut nodes = Vec::new();
    let problem = walker
        .reader
        .begin(version, schema.min, schema.max, schema.flexible_from)
        .and_then(|()| {
            let flexible = version >= schema.flexible_from;
            walker.part(schema.name, schema.fields, version, flexible, &mut nodes)
        })
        .err();
    DecodedFrame {
        nodes,
        problem,
        truncated: walker.nodes_left == 0,
    }
}

struct FrameWalker {
    reader: WireReader,
    nodes_left: usize,
}

impl FrameWalker {
    /// A header or body as one node, kept even if it could not be read to its end.
    fn part(
        &mut self,
        name: &'static str,
        rows: &'static [FieldSchema],
        version: i16,
        flexible: bool,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        let start = self.reader.position();
        let mut children = Vec::new();
        // A header's client id keeps its 16-bit length, so the format changes only before the tags.
        let body = name != "header";
        self.reader.set_flexible(flexible && body);
        let mut result = self.plain_fields(rows, version, &mut children);
        if result.is_ok() {
            self.reader.set_flexible(flexible);
            result = self.tagged_fields(rows, version, &mut children);
        }
        nodes.push(DecodedField {
            name,
            index: None,
            range: start..self.reader.position(),
            value: DecodedValue::Struct,
            entity: "",
            children,
        });
        result
    }

    fn plain_fields(
        &mut self,
        rows: &'static [FieldSchema],
        version: i16,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        for row in rows {
            if row.tag < 0 && row.is_in(version) {
                self.field(row, version, nodes)?;
            }
        }
        Ok(())
    }

    fn tagged_fields(
        &mut self,
        rows: &'static [FieldSchema],
        version: i16,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        let mut tags = self.reader.open_tags()?;
        while let Some(tag) = self.reader.next_tag(&mut tags)? {
            let known = rows
                .iter()
                .find(|row| u32::try_from(row.tag) == Ok(tag.number) && row.is_in(version));
            if let Some(row) = known {
                self.field(row, version, nodes)?;
            } else {
                let start = self.reader.position();
                self.reader.skip_tag(&tag);
                self.leaf(UNKNOWN_TAG, "", start, DecodedValue::Bytes, nodes);
            }
            self.reader.close_tag(tag)?;
        }
        Ok(())
    }

    fn field(
        &mut self,
        row: &'static FieldSchema,
        version: i16,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        let start = self.reader.position();
        if row.array {
            return self.array(row, version, nodes);
        }
        if row.kind == WireType::Struct {
            if row.may_be_null_in(version) && self.reader.i8()? < 0 {
                self.leaf(row.name, row.entity, start, DecodedValue::Null, nodes);
                return Ok(());
            }
            return self.element(row, None, version, start, nodes);
        }
        let value = self.value(row.kind, row.may_be_null_in(version))?;
        self.leaf(row.name, row.entity, start, value, nodes);
        Ok(())
    }

    fn array(
        &mut self,
        row: &'static FieldSchema,
        version: i16,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        let start = self.reader.position();
        let Some(count) = self.reader.length(false)? else {
            self.leaf(row.name, row.entity, start, DecodedValue::Null, nodes);
            return if row.may_be_null_in(version) {
                Ok(())
            } else {
                Err(DecodeError::Null { at: start })
            };
        };
        let remaining = self.reader.remaining();
        if count > remaining {
            return Err(DecodeError::BadCount {
                at: start,
                count,
                remaining,
            });
        }
        let mut children = Vec::new();
        let mut result = Ok(());
        for index in 0..count {
            let at = self.reader.position();
            result = if row.kind == WireType::Struct {
                self.element(row, Some(index), version, at, &mut children)
            } else {
                self.value(row.kind, false).map(|value| {
                    self.leaf(row.name, row.entity, at, value, &mut children);
                    if let Some(last) = children.last_mut() {
                        last.index = Some(index);
                    }
                })
            };
            if result.is_err() {
                break;
            }
        }
        self.leaf(
            row.name,
            row.entity,
            start,
            DecodedValue::Array(count),
            nodes,
        );
        set_children(nodes, start, children);
        result
    }

    /// A struct, alone or as an element; kept even if it could not be read to its end.
    fn element(
        &mut self,
        row: &'static FieldSchema,
        index: Option<usize>,
        version: i16,
        start: usize,
        nodes: &mut Vec<DecodedField>,
    ) -> Result<(), DecodeError> {
        let mut children = Vec::new();
        let result = self
            .plain_fields(row.fields, version, &mut children)
            .and_then(|()| self.tagged_fields(row.fields, version, &mut children));
        if self.leaf(row.name, row.entity, start, DecodedValue::Struct, nodes) {
            let node = nodes.last_mut().expect("a node was just added");
            node.index = index;
            node.children = children;
        }
        result
    }

    fn value(&mut self, kind: WireType, null: bool) -> Result<DecodedValue, DecodeError> {
        let reader = &mut self.reader;
        Ok(match kind {
            WireType::Bool => DecodedValue::Bool(reader.bool()?),
            WireType::Int8 => DecodedValue::Int(reader.i8()?.into()),
            WireType::Int16 => DecodedValue::Int(reader.i16()?.into()),
            WireType::Uint16 => DecodedValue::Int(reader.u16()?.into()),
            WireType::Int32 => DecodedValue::Int(reader.i32()?.into()),
            WireType::Int64 => DecodedValue::Int(reader.i64()?),
            WireType::Float64 => DecodedValue::Float(reader.f64()?),
            WireType::Uuid => DecodedValue::Uuid(reader.uuid()?),
            WireType::String => reader
                .nullable_string(null)?
                .map_or(DecodedValue::Null, DecodedValue::Text),
            WireType::Bytes | WireType::Records => reader
                .nullable_bytes(null)?
                .map_or(DecodedValue::Null, |_| DecodedValue::Bytes),
            WireType::Struct => DecodedValue::Struct,
        })
    }

    /// Adds a node from `start` to here; whether there was room for it.
    fn leaf(
        &mut self,
        name: &'static str,
        entity: &'static str,
        start: usize,
        value: DecodedValue,
        nodes: &mut Vec<DecodedField>,
    ) -> bool {
        if self.nodes_left == 0 {
            return false;
        }
        self.nodes_left -= 1;
        nodes.push(DecodedField {
            name,
            index: None,
            range: start..self.reader.position(),
            value,
            entity,
            children: Vec::new(),
        });
        true
    }
}

/// Sets the children of the node that starts at `start`, unless it was left out.
fn set_children(nodes: &mut [DecodedField], start: usize, children: Vec<DecodedField>) {
    if let Some(last) = nodes.last_mut().filter(|node| node.range.start == start) {
        last.children = children;
    }
}

const fn header_row(name: &'static str, kind: WireType, null_from: i16) -> FieldSchema {
    FieldSchema {
        name,
        kind,
        array: false,
        from: 0,
        to: i16::MAX,
        null_from,
        null_to: i16::MAX - 1,
        tag: -1,
        entity: "",
        fields: &[],
    }
}

static REQUEST_HEADER: &[FieldSchema] = &[
    header_row("request_api_key", WireType::Int16, i16::MAX),
    header_row("request_api_version", WireType::Int16, i16::MAX),
    header_row("correlation_id", WireType::Int32, i16::MAX),
    header_row("client_id", WireType::String, 0),
];

static RESPONSE_HEADER: &[FieldSchema] = &[header_row("correlation_id", WireType::Int32, i16::MAX)];
