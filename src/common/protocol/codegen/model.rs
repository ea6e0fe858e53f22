//! The parsed and validated contents of a protocol definition file.
//!
//! A `VersionRange` is inclusive and always bounded: the parser limits every range to that of its message.

/// An inclusive range of versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionRange {
    pub from: i16,
    pub to: i16,
}

impl VersionRange {
    /// Whether every version of `inner` lies in this range.
    pub fn covers(self, inner: VersionRange) -> bool {
        self.from <= inner.from && inner.to <= self.to
    }

    /// The versions in both ranges.
    pub fn intersect(self, outer: VersionRange) -> Option<VersionRange> {
        let cut = VersionRange {
            from: self.from.max(outer.from),
            to: self.to.min(outer.to),
        };
        (cut.from <= cut.to).then_some(cut)
    }
}

/// What a field, or each element of an array field, holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldDefType {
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
    Struct(String),
}

/// One field of a struct.
#[derive(Debug, Clone)]
pub struct FieldDef {
    pub name: String,
    pub kind: FieldDefType,
    pub array: bool,
    /// The versions that have the field, cut to those of its struct.
    pub versions: VersionRange,
    /// The versions, among `versions`, in which it may be null.
    pub nullable: Option<VersionRange>,
    /// Its number, if it travels in the tagged section.
    pub tag: Option<u32>,
    /// The default as written; `None` is zero, empty or false.
    pub default: Option<String>,
    /// Whether a value may be dropped silently when the version lacks the field.
    pub ignorable: bool,
    /// What the number or text stands for (`topicName`, `brokerId`); empty if nothing.
    pub entity: String,
}

impl FieldDef {
    pub fn null_default(&self) -> bool {
        self.default.as_deref() == Some("null")
    }
}

/// A struct: a whole body or a part of one.
#[derive(Debug, Clone)]
pub struct StructDef {
    pub name: String,
    pub versions: VersionRange,
    pub fields: Vec<FieldDef>,
}

/// What a body is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyRole {
    Request,
    Response,
    /// Not a frame: a value inside a record or inside opaque bytes.
    Fields,
}

/// One body: its root struct's name; the structs themselves are the definition's.
#[derive(Debug, Clone)]
pub struct MessageBody {
    pub role: BodyRole,
    pub root: String,
}

/// The parts of a definition that only an API has.
#[derive(Debug, Clone)]
pub struct ApiDef {
    pub key: i16,
    pub on_broker: bool,
    pub on_controller: bool,
    /// Lowest version to advertise, when it is lower than the lowest accepted.
    pub advertised_from: i16,
    /// Highest version to advertise: the last stable one.
    pub advertised_to: i16,
}

/// One definition: an API with its request and response, or one kind of record value.
#[derive(Debug, Clone)]
pub struct MessageDef {
    pub name: String,
    pub doc: String,
    pub api: Option<ApiDef>,
    /// A number records of this kind carry; `None` for APIs and for kinds without one.
    pub id: Option<i16>,
    pub versions: VersionRange,
    /// First version with compact lengths and tagged fields.
    pub flexible_from: Option<i16>,
    pub bodies: Vec<MessageBody>,
    pub structs: Vec<StructDef>,
}

impl MessageDef {
    /// The struct of that name; the parser has checked that it is there.
    pub fn find_struct(&self, name: &str) -> &StructDef {
        self.structs
            .iter()
            .find(|s| s.name == name)
            .unwrap_or_else(|| panic!("{}: no struct {name}", self.name))
    }

    pub fn is_flexible(&self, version: i16) -> bool {
        self.flexible_from.is_some_and(|from| version >= from)
    }
}
