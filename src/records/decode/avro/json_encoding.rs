//! Recognizes Avro's JSON encoding, which `avro-tools` and `kafka-avro-console-consumer` print, and converts it to klar's JSON.
//!
//! It has bytes and decimals as strings with a character for each byte, so `"abcd"` or `"12"` could be in either form. The
//! other values decide: those of the whole input, or else those of the record. If none does, such a decimal is refused.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::naming::UnionBranch;
use super::{AvroCodec, AvroKind, AvroType};
use crate::arena::{ArenaNode, FieldArena};
use crate::number::{MAX_DECIMAL_BYTES, from_unscaled_bytes, is_number};
use crate::sink::{ContainerKind, FieldError, FieldResult, FieldScalar};

/// Of longer strings of bytes, fewer than one in a million look like an integer.
const MAX_AMBIGUOUS_BYTES: usize = 4;

/// What an outline keeps. The keys of a map look like fields, so one object must not use up the room of the others.
const MAX_OUTLINE_BYTES: usize = 1024 * 1024;
const MAX_OUTLINE_MEMBERS: usize = 1024;
const MAX_OUTLINE_DEPTH: usize = 24;
/// About what a member takes besides its name.
const OUTLINE_MEMBER_BYTES: usize = 64;

/// What a value would say about its form in a field of bytes or a decimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ValueKind {
    Number,
    /// Nobody types a control character.
    RawText,
    /// Digits that bytes hardly ever spell.
    NumberText,
    /// Padded base64, or hex.
    EncodedText,
    OtherText,
    Boolean,
}

impl ValueKind {
    /// `None` for null and for containers.
    fn of(node: ArenaNode<'_>) -> Option<ValueKind> {
        match node.scalar().ok()? {
            FieldScalar::Text(text) => Some(ValueKind::of_text(text)),
            FieldScalar::Number(_) => Some(ValueKind::Number),
            FieldScalar::Bool(_) => Some(ValueKind::Boolean),
            _ => None,
        }
    }

    fn of_text(text: &str) -> ValueKind {
        let is_untyped = |character: char| character.is_control() && !character.is_whitespace();
        let is_hex = |digits: &str| digits.len() >= 2 && hex::decode(digits).is_ok();

        // In UTF-8, the control characters from U+0080 on begin with this byte.
        let may_have_control = text
            .bytes()
            .any(|byte| byte.is_ascii_control() || byte == 0xc2);
        if may_have_control && text.contains(is_untyped) {
            ValueKind::RawText
        } else if is_number(text) && (text.contains('.') || text.len() > MAX_AMBIGUOUS_BYTES) {
            ValueKind::NumberText
        } else if text.ends_with('=') && BASE64_STANDARD.decode(text).is_ok()
            || text.strip_prefix("\\x").is_some_and(is_hex)
        {
            ValueKind::EncodedText
        } else {
            ValueKind::OtherText
        }
    }

    fn example(self) -> &'static str {
        match self {
            ValueKind::Number => "0",
            ValueKind::RawText => r#""\u0000""#,
            ValueKind::NumberText => r#""0.0""#,
            ValueKind::EncodedText => r#""AA==""#,
            ValueKind::OtherText => r#""a""#,
            ValueKind::Boolean => "true",
        }
    }
}

/// Whether text is a number that the bytes of another number could spell.
fn is_short_number(text: &str) -> bool {
    is_number(text) && ValueKind::of_text(text) == ValueKind::OtherText
}

/// The kinds of values that the columns of a file have at each path. It is made without a schema.
#[derive(Debug, Default)]
pub struct JsonOutline {
    columns: Vec<Option<OutlineNode>>,
    kept_bytes: usize,
    /// Whether some schema could find a sign of Avro's JSON encoding, or a value that needs a sign.
    may_have_signs: bool,
}

/// The items of a list have the list's own node.
#[derive(Debug, Default)]
struct OutlineNode {
    kinds: BTreeSet<ValueKind>,
    members: BTreeMap<String, OutlineNode>,
}

impl JsonOutline {
    /// Adds a cell, which is a JSON object, a JSON list or text.
    pub fn add(&mut self, column: usize, cell: &str) {
        if cell.starts_with(['{', '['])
            && let Ok(json) = FieldArena::from_json(cell.as_bytes())
        {
            let mut outline = self.column(column).take().unwrap_or_default();
            self.add_value(&mut outline, json.root(), 0);
            self.columns[column] = Some(outline);
            return;
        }

        let kind = ValueKind::of_text(cell);
        self.may_have_signs |= kind == ValueKind::RawText;
        self.column(column)
            .get_or_insert_default()
            .kinds
            .insert(kind);
    }

    fn column(&mut self, column: usize) -> &mut Option<OutlineNode> {
        if column >= self.columns.len() {
            self.columns.resize_with(column + 1, || None);
        }
        &mut self.columns[column]
    }

    /// Adds what a member's cell does not show: whether its digits had quotes.
    pub fn add_member(&mut self, column: usize, json: &str) {
        if is_number(json) {
            let outline = self.column(column).get_or_insert_default();
            outline.kinds.insert(ValueKind::Number);
        } else if let Some(text) = json.strip_prefix('"') {
            self.may_have_signs |= is_short_number(text.trim_end_matches('"'));
        }
    }

    fn add_value(&mut self, outline: &mut OutlineNode, node: ArenaNode<'_>, depth: usize) {
        if let Some(kind) = ValueKind::of(node) {
            self.may_have_signs |= node.as_text().is_some_and(is_short_number);
            self.may_have_signs |= kind == ValueKind::RawText;
            outline.kinds.insert(kind);
            return;
        }
        if !node.is_object() {
            for item in node.children() {
                self.add_value(outline, item, depth);
            }
            return;
        }

        self.may_have_signs |= node.children().count() == 1;
        for member in node.children() {
            let name = member.name();
            if let Some(inner) = outline.members.get_mut(name) {
                self.add_value(inner, member, depth + 1);
                continue;
            }

            let bytes = self.kept_bytes + name.len() + OUTLINE_MEMBER_BYTES;
            let has_room = bytes <= MAX_OUTLINE_BYTES
                && outline.members.len() < MAX_OUTLINE_MEMBERS
                && depth < MAX_OUTLINE_DEPTH;
            if has_room {
                self.kept_bytes = bytes;
                let inner = outline.members.entry(name.to_owned()).or_default();
                self.add_value(inner, member, depth + 1);
            }
        }
    }

    /// An object that has a list of examples for each column and member. `None` if it would decide nothing.
    pub fn to_json(&self, column_names: &[String]) -> Option<String> {
        if !self.may_have_signs {
            return None;
        }

        let columns = column_names.iter().zip(&self.columns);
        let named = columns.filter_map(|(name, outline)| Some((name, outline.as_ref()?)));
        Some(outline_object(named))
    }
}

fn outline_object<'a>(members: impl Iterator<Item = (&'a String, &'a OutlineNode)>) -> String {
    let members = members.map(|(name, outline)| {
        let mut examples = Vec::from_iter(outline.kinds.iter().map(|kind| kind.example()));
        let object = outline_object(outline.members.iter());
        examples.push(&object);
        member_json(name, &format!("[{}]", examples.join(",")))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn member_json(name: &str, json: &str) -> String {
    format!("{}:{json}", serde_json::Value::from(name))
}

/// What shows the form of JSON. A later sign outranks an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FormSign {
    /// A decimal that is a different number in each form.
    Unsettled,
    /// A branch that klar would not name, or one around a decimal in a string.
    NamedBranch,
    /// Bytes or a decimal that look like klar's. People also write them inside named branches.
    SpelledValue,
    RawBytes,
    /// A union without its branch, or a decimal as a number. Avro's JSON encoding has neither.
    BareValue,
}

/// Converts the keys or values of one file or pipe.
#[derive(Debug)]
pub struct AvroJsonReader {
    codec: AvroCodec,
    /// `None` until the input has shown its form.
    sign: Option<FormSign>,
    /// In which form a pipe's first record was read that means something else in the other.
    was_read_as_avro: Option<bool>,
}

impl AvroJsonReader {
    /// `None` if both forms mean the same with this schema.
    pub(crate) fn new(codec: &AvroCodec) -> Option<AvroJsonReader> {
        codec.has_bytes().then(|| AvroJsonReader {
            codec: codec.clone(),
            sign: None,
            was_read_as_avro: None,
        })
    }

    /// Takes note of a record's JSON, or of [`JsonOutline::to_json`] or one of its columns.
    pub fn observe(&mut self, json: &[u8]) {
        if let Ok(json) = FieldArena::from_json(json) {
            let sign = self.codec.form_sign(json.root(), &[]);
            self.sign = self
                .sign
                .max(sign.filter(|sign| *sign != FormSign::Unsettled));
        }
    }

    /// The JSON in klar's form. `None` if the form is unknown, or if it does not fit the schema, which encoding reports.
    pub fn convert(&self, json: &[u8]) -> Option<Vec<u8>> {
        let observed = self.sign?;
        let typed = FieldArena::from_json(json).ok()?;
        let sign = self.codec.form_sign(typed.root(), &[]);
        let is_avro = sign.max(Some(observed))?.is_avro();
        let converted = self.codec.converted(0, typed.root(), is_avro)?;
        Some(converted.into_bytes())
    }

    /// Like [`AvroJsonReader::convert`], for an observed record that is written before the input has ended.
    pub fn convert_early(&mut self, json: &[u8]) -> Option<Vec<u8>> {
        if self.was_read_as_avro.is_none() {
            let typed = FieldArena::from_json(json).ok()?;
            let read = |is_avro| self.codec.converted(0, typed.root(), is_avro);
            if read(true) != read(false) {
                self.was_read_as_avro = Some(self.is_avro());
            }
        }
        self.convert(json)
    }

    /// Whether the input has turned out to be in another form than an earlier record was read in.
    pub fn has_misread(&self) -> bool {
        self.was_read_as_avro == Some(!self.is_avro())
    }

    fn is_avro(&self) -> bool {
        self.sign.is_some_and(FormSign::is_avro)
    }
}

impl FormSign {
    fn is_avro(self) -> bool {
        matches!(self, FormSign::NamedBranch | FormSign::RawBytes)
    }
}

impl AvroCodec {
    /// A record's JSON in klar's form, if its own values show that it is in Avro's JSON encoding. `stored` is the
    /// encoded value that it may be an edit of.
    pub fn convert_avro_json(
        &self,
        root: ArenaNode<'_>,
        stored: &[u8],
    ) -> FieldResult<Option<String>> {
        match self.form_sign(root, stored) {
            Some(FormSign::Unsettled) => Err(FieldError::new(
                "a decimal in quotes, such as \"12\", can be digits or the bytes of Avro's JSON encoding; write the number without quotes",
            )),
            Some(sign) if sign.is_avro() => Ok(self.converted(0, root, true)),
            _ => Ok(None),
        }
    }

    /// `None` also if both forms mean the same with this schema.
    fn form_sign(&self, root: ArenaNode<'_>, stored: &[u8]) -> Option<FormSign> {
        if !self.has_bytes() {
            return None;
        }
        self.sign_in(0, root, stored)
    }

    fn has_bytes(&self) -> bool {
        self.types.iter().any(|avro_type| {
            matches!(
                avro_type.kind,
                AvroKind::Bytes { .. } | AvroKind::Decimal { .. } | AvroKind::VariableScaleDecimal
            )
        })
    }

    /// Lists are looked through, so that an outline is judged like a record.
    fn sign_in(&self, type_index: usize, node: ArenaNode<'_>, stored: &[u8]) -> Option<FormSign> {
        let children = node.children();
        if node.scalar() == Err(ContainerKind::List) {
            return children
                .filter_map(|item| self.sign_in(type_index, item, stored))
                .max();
        }

        match (&self.types[type_index].kind, ValueKind::of(node)) {
            (AvroKind::Array(items), _) => self.sign_in(*items, node, stored),
            (AvroKind::Map(values), None) => children
                .filter_map(|value| self.sign_in(*values, value, stored))
                .max(),
            (AvroKind::Record { fields, positions }, None) => children
                .filter_map(|member| {
                    let field = &fields[*positions.get(member.name())?];
                    self.sign_in(field.type_index, member, stored)
                })
                .max(),
            (AvroKind::Union(branches), None) => children
                .filter_map(|member| self.sign_in_union(branches, member, stored))
                .max(),
            (AvroKind::Union(_), Some(_))
            | (
                AvroKind::Decimal { .. } | AvroKind::VariableScaleDecimal,
                Some(ValueKind::Number),
            ) => Some(FormSign::BareValue),
            (AvroKind::Bytes { .. } | AvroKind::Decimal { .. }, Some(ValueKind::RawText)) => {
                Some(FormSign::RawBytes)
            }
            (AvroKind::Bytes { .. }, Some(ValueKind::EncodedText))
            | (AvroKind::Decimal { .. }, Some(ValueKind::NumberText)) => {
                Some(FormSign::SpelledValue)
            }
            (AvroKind::Decimal { size, .. }, _)
                if let Some(text) = node.as_text()
                    && is_short_number(text)
                    && size.is_none_or(|size| size == text.len()) =>
            {
                Some(FormSign::Unsettled)
            }
            (AvroKind::Bytes { .. }, _) if is_base64_from(node, stored) => {
                Some(FormSign::SpelledValue)
            }
            _ => None,
        }
    }

    fn sign_in_union(
        &self,
        branches: &[UnionBranch],
        member: ArenaNode<'_>,
        stored: &[u8],
    ) -> Option<FormSign> {
        let Some(type_index) = self.branch_named(branches, member.name()) else {
            return Some(FormSign::BareValue);
        };

        let inner = self.sign_in(type_index, member, stored);
        let is_decimal = matches!(self.types[type_index].kind, AvroKind::Decimal { .. });
        if is_decimal || self.is_name_needless(branches, type_index, member.name()) {
            return inner.max(Some(FormSign::NamedBranch));
        }
        inner
    }

    fn branch_named(&self, branches: &[UnionBranch], name: &str) -> Option<usize> {
        let mut branches = branches.iter();
        let named = branches.find(|branch| {
            branch.name == name || self.types[branch.type_index].branch_name == name
        });
        Some(named?.type_index)
    }

    /// Whether this is the only branch besides null, and its name cannot be a member of its value.
    fn is_name_needless(&self, branches: &[UnionBranch], type_index: usize, name: &str) -> bool {
        let may_be_member = match &self.types[type_index].kind {
            AvroKind::Map(_) => true,
            AvroKind::Record { positions, .. } => positions.contains_key(name),
            _ => false,
        };
        let is_alone = branches.iter().all(|branch| {
            branch.type_index == type_index || self.types[branch.type_index].kind == AvroKind::Null
        });
        is_alone && !may_be_member
    }

    /// Removes the needless names of branches and the quotes of short decimals even unless `is_avro`, so that the result is not judged anew.
    fn converted(&self, type_index: usize, node: ArenaNode<'_>, is_avro: bool) -> Option<String> {
        let avro_type = &self.types[type_index];
        let object = |value_json: &dyn Fn(ArenaNode<'_>) -> Option<String>| {
            let members = node.children();
            let members =
                members.map(|member| Some(member_json(member.name(), &value_json(member)?)));
            Some(format!(
                "{{{}}}",
                members.collect::<Option<Vec<_>>>()?.join(",")
            ))
        };

        match (&avro_type.kind, node.scalar()) {
            (AvroKind::Array(items), Err(ContainerKind::List)) => {
                let items = node
                    .children()
                    .map(|item| self.converted(*items, item, is_avro));
                Some(format!(
                    "[{}]",
                    items.collect::<Option<Vec<_>>>()?.join(",")
                ))
            }
            (AvroKind::Map(values), Err(ContainerKind::Object)) => {
                object(&|value| self.converted(*values, value, is_avro))
            }
            (AvroKind::Record { fields, positions }, Err(ContainerKind::Object)) => {
                object(&|member| {
                    let field = &fields[*positions.get(member.name())?];
                    self.converted(field.type_index, member, is_avro)
                })
            }
            (AvroKind::Union(branches), Err(ContainerKind::Object))
                if node.children().count() == 1
                    && let Some(member) = node.children().find(|member| !member.is_null())
                    && let Some(branch) = self.branch_named(branches, member.name()) =>
            {
                if self.is_name_needless(branches, branch, member.name()) {
                    return self.converted(branch, member, is_avro);
                }
                object(&|value| self.converted(branch, value, is_avro))
            }
            (AvroKind::VariableScaleDecimal, Err(ContainerKind::Object)) if is_avro => {
                object(&|member| match member.name() {
                    "value" => base64_json(member),
                    _ => String::from_utf8(member.to_json()).ok(),
                })
            }
            (_, Ok(FieldScalar::Text(_))) if is_avro => converted_text(avro_type, node),
            (AvroKind::Decimal { .. }, Ok(FieldScalar::Text(text))) if is_short_number(text) => {
                Some(text.to_owned())
            }
            _ => String::from_utf8(node.to_json()).ok(),
        }
    }
}

/// Whether this is base64 of some of the stored bytes, as in a field that an edit has left alone.
fn is_base64_from(node: ArenaNode<'_>, stored: &[u8]) -> bool {
    let bytes = BASE64_STANDARD.decode(node.as_text().unwrap_or_default());
    bytes.is_ok_and(|bytes| !bytes.is_empty() && memchr::memmem::find(stored, &bytes).is_some())
}

fn converted_text(avro_type: &AvroType, node: ArenaNode<'_>) -> Option<String> {
    match avro_type.kind {
        AvroKind::Bytes { .. } => base64_json(node),
        AvroKind::Decimal { size, scale, .. } => {
            let bytes = node.code_points()?;
            let is_valid = (1..=MAX_DECIMAL_BYTES).contains(&bytes.len())
                && size.is_none_or(|size| size == bytes.len())
                && scale <= 3 * MAX_DECIMAL_BYTES;
            if !is_valid {
                return None;
            }
            Some(from_unscaled_bytes(&bytes, scale as i64).to_plain_string())
        }
        _ => String::from_utf8(node.to_json()).ok(),
    }
}

fn base64_json(node: ArenaNode<'_>) -> Option<String> {
    Some(format!(
        "\"{}\"",
        BASE64_STANDARD.encode(node.code_points()?)
    ))
}
