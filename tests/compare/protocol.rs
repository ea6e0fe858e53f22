//! Requests and responses as trees of named values, based on the definitions from which klar's own codec is generated.
//!
//! A request may hold anything that its fields can encode, including null where that is not allowed. Omitted fields get
//! the protocol's default, and fields that its version lacks are left out.

use std::fs;
use std::sync::OnceLock;

use bytes::Bytes;
use klar::ids::TopicId;
use klar_protocol::fields::{self, DecodedField, DecodedValue as Found, FrameDirection};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter};
use serde_json::{Map, Value, json};

use crate::batches;
use crate::model::{BodyRole, FieldDef, FieldDefType, MessageDef, StructDef};
use crate::parse;

/// Every API and every value in records, as `src/common/protocol/definitions` defines them.
pub fn definitions() -> &'static [MessageDef] {
    static ALL: OnceLock<Vec<MessageDef>> = OnceLock::new();
    ALL.get_or_init(|| {
        let folder = crate::root().join("src/common/protocol/definitions");
        let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap());
        files
            .filter(|file| {
                let name = file.file_name().into_string().unwrap();
                name.ends_with(".txt") && name != "errors.txt"
            })
            .flat_map(|file| parse::definitions(&fs::read_to_string(file.path()).unwrap()).unwrap())
            .collect()
    })
}

pub fn definition(name: &str) -> Option<&'static MessageDef> {
    definitions().iter().find(|known| known.name == name)
}

/// The struct a request of this API, or a value of this name, is.
pub fn root(definition: &MessageDef) -> &StructDef {
    let body = definition
        .bodies
        .iter()
        .find(|body| body.role != BodyRole::Response);
    definition.find_struct(&body.expect("each has one").root)
}

/// Field names that no version of the API has, which are typos in the sequence.
pub fn unknown_fields(
    definition: &MessageDef,
    structure: &StructDef,
    value: &Value,
) -> Vec<String> {
    let mut unknown = Vec::new();
    for (name, inner) in value.as_object().into_iter().flatten() {
        let Some(field) = structure.fields.iter().find(|field| field.name == *name) else {
            unknown.push(format!("{}.{name}", structure.name));
            continue;
        };
        if let FieldDefType::Struct(inside) = &field.kind {
            let items = inner
                .as_array()
                .map_or(std::slice::from_ref(inner), |all| all);
            for item in items {
                unknown.extend(unknown_fields(
                    definition,
                    definition.find_struct(inside),
                    item,
                ));
            }
        }
    }
    unknown
}

/// A whole request, preceded by its length.
pub fn request(
    api: &MessageDef,
    version: i16,
    correlation: i32,
    client: &str,
    body: &Value,
) -> Vec<u8> {
    let key = api.api.as_ref().expect("an API").key;
    let header = RequestHeader {
        api_key: ApiKey::from_code(key).expect("klar defines it"),
        api_version: version,
        correlation_id: correlation,
        client_id: Some(client.to_owned()),
    };
    let mut writer = WireWriter::new();
    header.encode(&mut writer).expect("a short client id");
    write_struct(&mut writer, api, root(api), version, body);
    writer.finish_frame().concat()
}

/// A value that stands in opaque bytes, behind its version: a member's subscription or assignment.
fn nested(name: &str, body: &Value) -> Bytes {
    let definition = definition(name).unwrap_or_else(|| panic!("no value called {name}"));
    let version = number(body.get("version").unwrap_or(&json!(0))) as i16;
    let mut writer = WireWriter::new();
    writer.i16(version);
    write_struct(&mut writer, definition, root(definition), version, body);
    writer.finish_value()
}

fn write_struct(
    writer: &mut WireWriter,
    of: &MessageDef,
    structure: &StructDef,
    version: i16,
    value: &Value,
) {
    let flexible = of.is_flexible(version);
    writer.set_flexible(flexible);
    let there = |field: &&FieldDef| field.versions.from <= version && version <= field.versions.to;
    for field in structure.fields.iter().filter(there) {
        if field.tag.is_none() {
            write_field(writer, of, field, version, value.get(&field.name));
        }
    }
    let tags = writer.open_tags();
    for field in structure.fields.iter().filter(there) {
        if let (Some(number), Some(value)) = (field.tag, value.get(&field.name)) {
            let start = writer.begin_tag(tags, number);
            write_field(writer, of, field, version, Some(value));
            writer.end_tag(start);
        }
    }
}

fn write_field(
    writer: &mut WireWriter,
    of: &MessageDef,
    field: &FieldDef,
    version: i16,
    value: Option<&Value>,
) {
    let default = default(field);
    let value = value.unwrap_or(&default);
    if !field.array {
        let nullable = field
            .nullable
            .is_some_and(|null| null.from <= version && version <= null.to);
        return write_one(writer, of, &field.kind, nullable, version, value);
    }
    let items = value.as_array();
    let count = items.map_or(-1, |items| items.len() as i32);
    if of.is_flexible(version) {
        writer.uvarint((count + 1) as u32)
    } else {
        writer.i32(count)
    }
    for item in items.into_iter().flatten() {
        write_one(writer, of, &field.kind, false, version, item);
    }
}

fn write_one(
    writer: &mut WireWriter,
    of: &MessageDef,
    kind: &FieldDefType,
    nullable: bool,
    version: i16,
    value: &Value,
) {
    const FITS: &str = "what a sequence holds is short";
    match kind {
        FieldDefType::Bool => writer.bool(value.as_bool().unwrap_or(false)),
        FieldDefType::Int8 => writer.i8(number(value) as i8),
        FieldDefType::Int16 => writer.i16(number(value) as i16),
        FieldDefType::Uint16 => writer.u16(number(value) as u16),
        FieldDefType::Int32 => writer.i32(number(value) as i32),
        FieldDefType::Int64 => writer.i64(number(value)),
        FieldDefType::Float64 => writer.f64(value.as_f64().unwrap_or_default()),
        FieldDefType::Uuid => {
            writer.uuid(value.as_str().and_then(TopicId::parse).unwrap_or_default())
        }
        FieldDefType::String => {
            let text = text(value);
            writer
                .nullable_string(text.as_deref(), true, "")
                .expect(FITS);
        }
        FieldDefType::Bytes => {
            let bytes = opaque(value);
            writer.nullable_bytes(bytes.as_ref(), true, "").expect(FITS);
        }
        FieldDefType::Records => {
            let bytes = (!value.is_null()).then(|| Bytes::from(batches::encode(value)));
            writer.nullable_bytes(bytes.as_ref(), true, "").expect(FITS);
        }
        FieldDefType::Struct(name) => {
            if nullable {
                writer.i8(if value.is_null() { -1 } else { 1 });
            }
            if !nullable || !value.is_null() {
                write_struct(writer, of, of.find_struct(name), version, value);
            }
        }
    }
}

/// A text is written as it is; `{repeat: 5}` is `xxxxx`.
fn text(value: &Value) -> Option<String> {
    match (value, value.get("repeat").and_then(Value::as_u64)) {
        (Value::Null, _) => None,
        (Value::String(text), _) => Some(text.clone()),
        (_, Some(times)) => Some("x".repeat(times as usize)),
        (other, _) => Some(other.to_string()),
    }
}

/// Bytes are text, or `{ConsumerProtocolSubscription: {…}}`.
fn opaque(value: &Value) -> Option<Bytes> {
    match value {
        Value::Null => None,
        Value::Object(named) => named.iter().next().map(|(name, body)| nested(name, body)),
        Value::String(text) => Some(Bytes::from(text.clone().into_bytes())),
        other => Some(Bytes::from(other.to_string().into_bytes())),
    }
}

/// A placeholder such as `producer#2` that no response has defined becomes a number that no server gives out.
fn number(value: &Value) -> i64 {
    let unknown = if value.is_string() { 1_999_999_999 } else { 0 };
    value.as_i64().unwrap_or(unknown)
}

/// The protocol's default value of a field.
pub fn default(field: &FieldDef) -> Value {
    match (field.default.as_deref(), &field.kind) {
        (Some("null"), _) => Value::Null,
        _ if field.array => json!([]),
        (Some(text), _) => match text
            .strip_prefix("0x")
            .map(|hex| i64::from_str_radix(hex, 16))
        {
            Some(number) => json!(number.unwrap_or_default()),
            None => crate::notation::parse(text).unwrap_or_default(),
        },
        (None, FieldDefType::String | FieldDefType::Bytes) => json!(""),
        (None, FieldDefType::Struct(_)) => json!({}),
        (None, _) => Value::Null,
    }
}

/// Decodes a response's body. Whatever could not be read becomes its last field.
pub fn decode_response(api: &MessageDef, version: i16, frame: Vec<u8>) -> Value {
    let key = api.api.as_ref().expect("an API").key;
    let key = ApiKey::from_code(key).expect("klar defines it");
    let frame = Bytes::from(frame);
    let tree = fields::describe(key, version, FrameDirection::Response, &frame);
    let flexible = api.is_flexible(version);
    let end = tree.nodes.last().map_or(0, |node| node.range.end);
    let mut body = match tree.nodes.get(1) {
        Some(body) => to_value(body, &frame, flexible),
        None => json!({}),
    };
    if let Some(problem) = tree.problem {
        body["unreadable"] = json!(problem.to_string());
    } else if end < frame.len() {
        body["unreadable"] = json!(format!("{} bytes too many", frame.len() - end));
    }
    body
}

fn to_value(node: &DecodedField, frame: &Bytes, flexible: bool) -> Value {
    match &node.value {
        Found::Null => Value::Null,
        Found::Bool(value) => json!(value),
        Found::Int(value) => json!(value),
        Found::Float(value) => json!(value),
        Found::Uuid(value) => json!(value.to_string()),
        Found::Text(value) => json!(value),
        Found::Bytes => bytes(node, &frame[node.range.clone()], flexible),
        Found::Array(_) => node
            .children
            .iter()
            .map(|child| to_value(child, frame, flexible))
            .collect(),
        Found::Struct => {
            let fields = node.children.iter();
            let fields =
                fields.map(|child| (child.name.to_owned(), to_value(child, frame, flexible)));
            Value::Object(fields.collect::<Map<_, _>>())
        }
    }
}

fn bytes(node: &DecodedField, with_length: &[u8], flexible: bool) -> Value {
    let length = if flexible {
        1 + with_length.iter().take_while(|byte| **byte >= 0x80).count()
    } else {
        4
    };
    let bytes = with_length.get(length..).unwrap_or_default();
    match node.name {
        "records" => batches::read(bytes),
        _ => json!(bytes.escape_ascii().to_string()),
    }
}
