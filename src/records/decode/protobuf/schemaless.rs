//! Decodes Protobuf without a schema. Fields are named by their numbers, and their types are guesses.

use super::read::sorted_fields;
use super::{WireField, WireValue, read_wire_field};
use crate::cursor::ByteCursor;
use crate::primitive::{as_plain_text, is_plausible_double};
use crate::sink::{ContainerKind, FieldOutput, FieldResult, FieldScalar};

/// Random bytes often begin with a larger field number, and real messages seldom have one.
const MAX_PLAUSIBLE_FIELD_NUMBER: u32 = 200;
/// Deeper messages are shown as bytes.
const MAX_GUESSED_DEPTH: usize = 16;

/// Whether the bytes are complete fields with small numbers in ascending order, as serializers write them.
pub fn looks_like_protobuf(mut input: ByteCursor<'_>) -> bool {
    let mut previous = 0;
    while !input.is_empty() {
        match read_wire_field(&mut input) {
            Ok(field)
                if (previous..=MAX_PLAUSIBLE_FIELD_NUMBER).contains(&field.number)
                    && !matches!(field.value, WireValue::Group(_)) =>
            {
                previous = field.number;
            }
            _ => return false,
        }
    }
    previous > 0
}

pub fn read_schemaless(
    input: ByteCursor<'_>,
    depth: usize,
    out: &mut FieldOutput<'_>,
) -> FieldResult {
    let found = sorted_fields(&[input], out)?;
    out.container("message", ContainerKind::Object, |out| {
        report_unknown_fields(&found, |_| true, depth, out)
    })
}

/// Reports fields of the open object. A number that occurs more than once becomes a list.
pub(super) fn report_unknown_fields(
    sorted: &[WireField<'_>],
    is_unknown: impl Fn(u32) -> bool,
    depth: usize,
    out: &mut FieldOutput<'_>,
) -> FieldResult {
    let groups = sorted.chunk_by(|left, right| left.number == right.number);
    for group in groups.filter(|group| is_unknown(group[0].number)) {
        out.field(&group[0].number.to_string(), |out| match group {
            [only] => report_guess(only.value, depth, out),
            _ => out.container("repeated", ContainerKind::List, |out| {
                let mut fields = group.iter();
                fields.try_for_each(|field| report_guess(field.value, depth, out))
            }),
        })?;
    }
    Ok(())
}

fn report_guess(value: WireValue<'_>, depth: usize, out: &mut FieldOutput<'_>) -> FieldResult {
    match value {
        WireValue::Varint(bits) => out.number("varint", bits as i64),
        WireValue::Fixed64(bytes) => match f64::from_le_bytes(bytes) {
            double if is_plausible_double(double) => out.float("double", double),
            _ => out.number("fixed64", i64::from_le_bytes(bytes)),
        },
        WireValue::Fixed32(bytes) => match f32::from_le_bytes(bytes) {
            float if is_plausible_double(float.into()) => out.float("float", float),
            _ => out.number("fixed32", i32::from_le_bytes(bytes)),
        },
        WireValue::Delimited(content) | WireValue::Group(content) => {
            let is_message = || depth < MAX_GUESSED_DEPTH && looks_like_protobuf(content);
            match as_plain_text(content.rest()) {
                // A message whose first field is a string begins with the byte of a line feed.
                Some(text) if !(text.starts_with('\n') && is_message()) => {
                    out.scalar("string", FieldScalar::Text(text))
                }
                _ if is_message() => read_schemaless(content, depth + 1, out),
                _ => out.scalar("bytes", FieldScalar::Bytes(content.rest())),
            }
        }
    }
}
