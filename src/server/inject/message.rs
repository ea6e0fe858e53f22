//! Any request or response as a tree that can be edited and encoded again, by the field tables of `klar-protocol`.
//!
//! Unlike the tree of `klar_protocol::fields`, which is for display, this one is complete or not there at all. Records stay
//! slices of their frame. Tagged fields are carried along without being decoded.

use bytes::Bytes;
use klar_base::ids::TopicId;
use klar_protocol::fields::{FieldSchema, MessageSchema, WireType};
use klar_protocol::request::{RequestHeader, decode_header};
use klar_protocol::{EncodeError, WireReader, WireWriter};

/// The most values in one message. It is enough for a Fetch of 200,000 partitions, which a broker refuses.
const MAX_MESSAGE_VALUES: usize = 2_000_000;
/// Kafka's limit on a string, also where the encoding would allow more.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

#[derive(Debug, Clone)]
pub enum MessageValue {
    Null,
    /// Any integer, a boolean, or the bits of a float.
    Int(i64),
    Uuid(TopicId),
    Text(String),
    Bytes(Bytes),
    Array(Vec<MessageValue>),
    Struct(Box<MessageStruct>),
}

impl MessageValue {
    /// The structs in an array.
    pub(crate) fn structs_mut(&mut self) -> impl Iterator<Item = &mut MessageStruct> {
        let elements = match self {
            MessageValue::Array(elements) => elements.as_mut_slice(),
            _ => &mut [],
        };
        elements.iter_mut().filter_map(|element| match element {
            MessageValue::Struct(inner) => Some(&mut **inner),
            _ => None,
        })
    }
}

/// The body of a message, or a struct in it.
#[derive(Debug, Clone, Default)]
pub struct MessageStruct {
    /// The untagged fields of the message's version, in wire order.
    pub fields: Vec<(&'static FieldSchema, MessageValue)>,
    tags: Vec<(u32, Bytes)>,
}

impl MessageStruct {
    /// A struct with the untagged fields that `version` has.
    pub fn from_fn(
        rows: &'static [FieldSchema],
        version: i16,
        value: impl Fn(&'static FieldSchema) -> MessageValue,
    ) -> MessageStruct {
        let fields = untagged_rows(rows, version).map(|row| (row, value(row)));
        MessageStruct {
            fields: fields.collect(),
            tags: Vec::new(),
        }
    }

    pub fn get(&self, name: &str) -> Option<&MessageValue> {
        let field = self.fields.iter().find(|(row, _)| row.name == name);
        field.map(|(_, value)| value)
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut MessageValue> {
        let field = self.fields.iter_mut().find(|(row, _)| row.name == name);
        field.map(|(_, value)| value)
    }

    pub fn int(&self, name: &str) -> Option<i64> {
        match self.get(name)? {
            MessageValue::Int(number) => Some(*number),
            _ => None,
        }
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            MessageValue::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The structs in the array of this name, if there is one.
    pub fn structs_mut(&mut self, name: &str) -> impl Iterator<Item = &mut MessageStruct> {
        self.get_mut(name)
            .into_iter()
            .flat_map(MessageValue::structs_mut)
    }

    /// Keeps those structs in the array of this name for which `is_kept` holds.
    pub fn retain_structs(&mut self, name: &str, is_kept: impl Fn(&MessageStruct) -> bool) {
        if let Some(elements) = self.array_mut(name) {
            elements
                .retain(|element| matches!(element, MessageValue::Struct(inner) if is_kept(inner)));
        }
    }

    /// Sets a tagged field to its encoded value.
    pub fn set_tag(&mut self, number: u32, value: &[u8]) {
        self.tags.retain(|(known, _)| *known != number);
        let position = self.tags.partition_point(|(known, _)| *known < number);
        self.tags
            .insert(position, (number, Bytes::copy_from_slice(value)));
    }

    /// Returns `None` if the array is null, or if the version has none of this name.
    pub fn array_mut(&mut self, name: &str) -> Option<&mut Vec<MessageValue>> {
        match self.get_mut(name)? {
            MessageValue::Array(items) => Some(items),
            _ => None,
        }
    }

    /// Does nothing if the version has no such field.
    pub fn set(&mut self, name: &str, value: MessageValue) {
        if let Some(field) = self.get_mut(name) {
            *field = value;
        }
    }

    /// Decodes the body that begins at the reader's position. Returns `None` if it is malformed or too large.
    pub fn decode(
        reader: WireReader,
        schema: &'static MessageSchema,
        version: i16,
    ) -> Option<MessageStruct> {
        MessageStruct::decode_up_to(MAX_MESSAGE_VALUES, reader, schema, version)
    }

    /// Like [`MessageStruct::decode`], with another limit on the number of values.
    pub fn decode_up_to(
        max_values: usize,
        reader: WireReader,
        schema: &'static MessageSchema,
        version: i16,
    ) -> Option<MessageStruct> {
        let mut decoder = TreeDecoder::new(reader, schema, version)?;
        decoder.values_left = max_values;
        decoder.structure(schema.fields)
    }

    /// Appends the body to a header.
    pub fn encode(
        &self,
        writer: &mut WireWriter,
        schema: &MessageSchema,
        version: i16,
    ) -> Result<(), EncodeError> {
        writer.begin(version, schema.min, schema.max, schema.flexible_from)?;
        let mut encoder = TreeEncoder {
            writer,
            version,
            is_flexible: version >= schema.flexible_from,
        };
        encoder.structure(self)?;
        writer.check_size()
    }
}

/// The position in its frame of a top-level field of the body that begins at the reader's position.
pub(crate) fn field_position(
    reader: WireReader,
    schema: &'static MessageSchema,
    version: i16,
    name: &str,
) -> Option<usize> {
    let rows = || untagged_rows(schema.fields, version);
    let index = rows().position(|row| row.name == name)?;
    let mut decoder = TreeDecoder::new(reader, schema, version)?;
    for row in rows().take(index) {
        decoder.field(row)?;
    }
    Some(decoder.reader.position())
}

fn untagged_rows(
    rows: &'static [FieldSchema],
    version: i16,
) -> impl Iterator<Item = &'static FieldSchema> {
    rows.iter()
        .filter(move |row| row.tag < 0 && row.is_in(version))
}

/// A request whose header has been read.
pub(crate) struct RequestFrame<'a> {
    pub header: RequestHeader,
    frame: &'a Bytes,
    body_reader: WireReader,
}

impl<'a> RequestFrame<'a> {
    /// Reads the header of a frame without its length prefix.
    pub fn parse(frame: &'a Bytes) -> Option<RequestFrame<'a>> {
        let mut body_reader = WireReader::new(frame.clone());
        let header = decode_header(&mut body_reader).ok()?;
        Some(RequestFrame {
            header,
            frame,
            body_reader,
        })
    }

    pub fn decode_body(&self) -> Option<MessageStruct> {
        let (schema, version) = (self.header.api().request, self.header.api_version);
        MessageStruct::decode(self.body_reader.clone(), schema, version)
    }

    pub fn bytes(&self) -> Bytes {
        self.frame.clone()
    }

    /// The same header with another body, without a length prefix.
    pub fn with_body(&self, body: &MessageStruct) -> Option<Bytes> {
        let mut writer = WireWriter::new();
        writer.raw_bytes(&self.frame.slice(..self.body_reader.position()));
        let (schema, version) = (self.header.api().request, self.header.api_version);
        body.encode(&mut writer, schema, version).ok()?;
        Some(writer.finish_value())
    }
}

struct TreeDecoder {
    reader: WireReader,
    version: i16,
    is_flexible: bool,
    values_left: usize,
}

impl TreeDecoder {
    fn new(mut reader: WireReader, schema: &MessageSchema, version: i16) -> Option<TreeDecoder> {
        reader
            .begin(version, schema.min, schema.max, schema.flexible_from)
            .ok()?;
        Some(TreeDecoder {
            reader,
            version,
            is_flexible: version >= schema.flexible_from,
            values_left: MAX_MESSAGE_VALUES,
        })
    }

    fn field(&mut self, row: &'static FieldSchema) -> Option<MessageValue> {
        if row.array {
            self.array(row)
        } else {
            self.element(row, row.may_be_null_in(self.version))
        }
    }

    fn charge(&mut self, values: usize) -> Option<()> {
        self.values_left = self.values_left.checked_sub(values)?;
        Some(())
    }

    fn structure(&mut self, rows: &'static [FieldSchema]) -> Option<MessageStruct> {
        self.charge(rows.len())?;
        let mut fields = Vec::with_capacity(rows.len());
        for row in untagged_rows(rows, self.version) {
            fields.push((row, self.field(row)?));
        }
        let mut tags = Vec::new();
        let mut open_tags = self.reader.open_tags().ok()?;
        while let Some(tag) = self.reader.next_tag(&mut open_tags).ok()? {
            self.charge(1)?;
            let mut value = self.reader.clone();
            self.reader.skip_tag(&tag);
            let bytes = (value.position()..self.reader.position())
                .map(|_| value.i8().map(i8::cast_unsigned));
            tags.push((tag.number, bytes.collect::<Result<_, _>>().ok()?));
            self.reader.close_tag(tag).ok()?;
        }
        Some(MessageStruct { fields, tags })
    }

    fn array(&mut self, row: &'static FieldSchema) -> Option<MessageValue> {
        let count = if self.is_flexible {
            i64::from(self.reader.uvarint().ok()?) - 1
        } else {
            i64::from(self.reader.i32().ok()?)
        };
        if count == -1 && row.may_be_null_in(self.version) {
            return Some(MessageValue::Null);
        }
        let count = usize::try_from(count).ok()?;
        if count > self.reader.remaining() {
            return None;
        }
        self.charge(count)?;
        let items = (0..count).map(|_| self.element(row, false));
        items.collect::<Option<_>>().map(MessageValue::Array)
    }

    fn element(&mut self, row: &'static FieldSchema, is_nullable: bool) -> Option<MessageValue> {
        let reader = &mut self.reader;
        Some(match row.kind {
            WireType::Bool | WireType::Int8 => MessageValue::Int(reader.i8().ok()?.into()),
            WireType::Int16 | WireType::Uint16 => MessageValue::Int(reader.i16().ok()?.into()),
            WireType::Int32 => MessageValue::Int(reader.i32().ok()?.into()),
            WireType::Int64 | WireType::Float64 => MessageValue::Int(reader.i64().ok()?),
            WireType::Uuid => MessageValue::Uuid(reader.uuid().ok()?),
            WireType::String => {
                let text = reader.nullable_string(is_nullable).ok()?;
                if text
                    .as_ref()
                    .is_some_and(|text| text.len() > MAX_STRING_BYTES)
                {
                    return None;
                }
                text.map_or(MessageValue::Null, MessageValue::Text)
            }
            WireType::Bytes | WireType::Records => {
                let bytes = reader.nullable_bytes(is_nullable).ok()?;
                bytes.map_or(MessageValue::Null, MessageValue::Bytes)
            }
            WireType::Struct => {
                if is_nullable && reader.i8().ok()? < 0 {
                    return Some(MessageValue::Null);
                }
                MessageValue::Struct(Box::new(self.structure(row.fields)?))
            }
        })
    }
}

struct TreeEncoder<'a> {
    writer: &'a mut WireWriter,
    version: i16,
    is_flexible: bool,
}

impl TreeEncoder<'_> {
    fn structure(&mut self, structure: &MessageStruct) -> Result<(), EncodeError> {
        for (row, value) in &structure.fields {
            let has_presence_byte = !row.array && row.may_be_null_in(self.version);
            if has_presence_byte && matches!(value, MessageValue::Struct(_)) {
                self.writer.i8(1);
            }
            self.value(row, value)?;
        }
        let open_tags = self.writer.open_tags();
        for (number, bytes) in &structure.tags {
            let start = self.writer.begin_tag(open_tags, *number);
            self.writer.raw_bytes(bytes);
            self.writer.end_tag(start);
        }
        Ok(())
    }

    fn value(&mut self, row: &FieldSchema, value: &MessageValue) -> Result<(), EncodeError> {
        match value {
            MessageValue::Null => self.null(row)?,
            MessageValue::Int(number) => match row.kind {
                WireType::Bool | WireType::Int8 => self.writer.i8(*number as i8),
                WireType::Int16 | WireType::Uint16 => self.writer.i16(*number as i16),
                WireType::Int32 => self.writer.i32(*number as i32),
                _ => self.writer.i64(*number),
            },
            MessageValue::Uuid(id) => self.writer.uuid(*id),
            MessageValue::Text(text) => self.writer.string(text)?,
            MessageValue::Bytes(bytes) => self.writer.bytes(bytes)?,
            MessageValue::Array(items) => {
                let length = items.len();
                self.count(i32::try_from(length).map_err(|_| EncodeError::TooLong { length })?);
                for item in items {
                    self.value(row, item)?;
                }
            }
            MessageValue::Struct(structure) => self.structure(structure)?,
        }
        Ok(())
    }

    fn null(&mut self, row: &FieldSchema) -> Result<(), EncodeError> {
        if !row.may_be_null_in(self.version) {
            return Err(EncodeError::Null { field: row.name });
        }
        match row.kind {
            WireType::String if !row.array => self.writer.nullable_string(None, true, row.name)?,
            WireType::Struct if !row.array => self.writer.i8(-1),
            _ => self.count(-1),
        }
        Ok(())
    }

    fn count(&mut self, count: i32) {
        if self.is_flexible {
            self.writer.uvarint(count.wrapping_add(1).cast_unsigned());
        } else {
            self.writer.i32(count);
        }
    }
}
