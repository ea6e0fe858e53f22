//! Writes bodies from the field tables: every field set, to values that are never the default.

use klar_protocol::fields::{FieldSchema, MessageSchema, WireType};

/// What to write where there is a choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyContent {
    /// Two elements in each array, text and bytes everywhere, nothing null.
    Full,
    /// Null wherever the version allows it.
    Null,
    /// Empty arrays, texts and bytes.
    Empty,
    /// As `Full`, with two tagged fields nobody knows in every struct.
    UnknownTags,
}

/// The kinds of content that are encoded again byte for byte.
pub const CONTENTS: [BodyContent; 3] = [BodyContent::Full, BodyContent::Null, BodyContent::Empty];

/// A false value for one of the lengths.
#[derive(Debug, Clone, Copy)]
pub struct FalseLength {
    /// Which of the lengths, counted from 0.
    pub at: usize,
    pub length: i64,
}

/// A body and how many lengths it holds.
pub struct GoldenBody {
    pub bytes: Vec<u8>,
    pub lengths: usize,
}

/// The body of `schema` in `version`.
pub fn body(
    schema: &MessageSchema,
    version: i16,
    content: BodyContent,
    false_length: Option<FalseLength>,
) -> GoldenBody {
    let mut write = GoldenWriter {
        bytes: Vec::new(),
        flexible: version >= schema.flexible_from,
        version,
        content,
        next: 2,
        lengths: 0,
        false_length,
    };
    write.structure(schema.fields);
    GoldenBody {
        bytes: write.bytes,
        lengths: write.lengths,
    }
}

struct GoldenWriter {
    bytes: Vec<u8>,
    flexible: bool,
    version: i16,
    content: BodyContent,
    /// Values count up from 2, so that none is a default and neighbours differ.
    next: u8,
    lengths: usize,
    false_length: Option<FalseLength>,
}

impl GoldenWriter {
    fn structure(&mut self, rows: &[FieldSchema]) {
        for row in rows.iter().filter(|row| row.tag < 0) {
            if row.is_in(self.version) {
                self.field(row);
            }
        }
        if self.flexible {
            self.tags(rows);
        }
    }

    fn tags(&mut self, rows: &[FieldSchema]) {
        let mut tagged: Vec<&FieldSchema> = rows
            .iter()
            .filter(|row| row.tag >= 0 && row.is_in(self.version) && self.differs(row))
            .collect();
        tagged.sort_by_key(|row| row.tag);
        let strange: &[u8] = match self.content {
            BodyContent::UnknownTags => &[99, 1, 7, 100, 0],
            _ => &[],
        };
        let unknown = if strange.is_empty() { 0 } else { 2 };
        self.uvarint(tagged.len() as u64 + unknown);
        for row in tagged {
            self.uvarint(row.tag as u64);
            let before = std::mem::take(&mut self.bytes);
            self.field(row);
            let content = std::mem::replace(&mut self.bytes, before);
            self.uvarint(content.len() as u64);
            self.bytes.extend(content);
        }
        self.bytes.extend(strange);
    }

    /// Whether a tagged field would get a value other than its default, and so is written.
    fn differs(&self, row: &FieldSchema) -> bool {
        let nullable = row.may_be_null_in(self.version);
        match self.content {
            BodyContent::Full | BodyContent::UnknownTags => true,
            BodyContent::Null => !nullable,
            BodyContent::Empty => !row.array,
        }
    }

    fn field(&mut self, row: &FieldSchema) {
        let null = self.content == BodyContent::Null && row.may_be_null_in(self.version);
        if row.array {
            let count = if self.content == BodyContent::Empty {
                0
            } else {
                2
            };
            self.length(if null { -1 } else { count }, false);
            for _ in 0..if null { 0 } else { count } {
                self.value(row, false);
            }
        } else {
            if row.kind == WireType::Struct && row.may_be_null_in(self.version) {
                self.bytes.push(if null { 0xff } else { 1 });
            }
            if !(null && row.kind == WireType::Struct) {
                self.value(row, null);
            }
        }
    }

    fn value(&mut self, row: &FieldSchema, null: bool) {
        match row.kind {
            WireType::Bool => self.bytes.push(1),
            WireType::Int8 => self.number(1),
            WireType::Int16 | WireType::Uint16 => self.number(2),
            WireType::Int32 => self.number(4),
            WireType::Int64 => self.number(8),
            WireType::Uuid => self.number(16),
            WireType::Float64 => {
                let value = f64::from(self.count()) + 0.5;
                self.bytes.extend(value.to_be_bytes());
            }
            WireType::String => {
                let text = format!("é{}", self.count());
                self.piece(text.as_bytes(), true, null);
            }
            WireType::Bytes | WireType::Records => {
                let bytes = [self.count(), 0xff, 0];
                self.piece(&bytes, false, null);
            }
            WireType::Struct => self.structure(row.fields),
        }
    }

    fn count(&mut self) -> u8 {
        self.next = if self.next >= 100 { 2 } else { self.next + 1 };
        self.next
    }

    fn number(&mut self, size: usize) {
        let low = self.count();
        self.bytes.extend(std::iter::repeat_n(0, size - 1));
        self.bytes.push(low);
    }

    fn piece(&mut self, bytes: &[u8], short: bool, null: bool) {
        let empty: &[u8] = &[];
        let bytes = if self.content == BodyContent::Empty {
            empty
        } else {
            bytes
        };
        self.length(if null { -1 } else { bytes.len() as i64 }, short);
        if !null {
            self.bytes.extend(bytes);
        }
    }

    fn length(&mut self, actual: i64, short: bool) {
        let false_length = self
            .false_length
            .filter(|false_length| false_length.at == self.lengths);
        self.lengths += 1;
        let length = false_length.map_or(actual, |false_length| false_length.length);
        if self.flexible {
            self.uvarint((length + 1) as u64);
        } else if short {
            self.bytes.extend((length as i16).to_be_bytes());
        } else {
            self.bytes.extend((length as i32).to_be_bytes());
        }
    }

    fn uvarint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }
}
