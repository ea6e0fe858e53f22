//! The decimals of Kafka Connect and Debezium in JSON, where they are base64 and only a schema has their meaning.
//!
//! That schema is in the record, as `JsonConverter` writes it, or is a JSON Schema from the registry. JSON without
//! either says nothing about its decimals, and is left as it is.

use std::collections::BTreeMap;

use crate::arena::{ArenaNode, FieldArena};
use crate::input::{INT_RANGE, missing_field, unknown_field};
use crate::json::read_stored_json;
use crate::number::{report_decimal, unscaled_bytes};
use crate::sink::{ContainerKind, FieldOutput, FieldResult, FieldScalar, FieldSink, ValueNote};

const CONNECT_DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
pub const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// Where a JSON value has decimals.
#[derive(Debug)]
pub enum DecimalLayout {
    FixedScale(i64),
    VariableScale,
    /// The fields that have decimals.
    Fields(BTreeMap<String, DecimalLayout>),
    /// Every element of a list, or every value of a map.
    Members(Box<DecimalLayout>),
}

fn names_a_decimal(json: &[u8]) -> bool {
    let mut names = [CONNECT_DECIMAL, VARIABLE_SCALE_DECIMAL].into_iter();
    names.any(|name| memchr::memmem::find(json, name.as_bytes()).is_some())
}

/// Whether the JSON begins with a schema, as `JsonConverter` writes it, and may have decimals.
pub fn is_envelope_with_decimals(json: &[u8]) -> bool {
    let members = json.trim_ascii_start().strip_prefix(b"{");
    members.is_some_and(|members| members.trim_ascii_start().starts_with(b"\"schema\""))
        && names_a_decimal(json)
}

/// Reads JSON that has no schema in a registry.
pub fn read_plain_json(payload: &[u8], sink: &mut dyn FieldSink) -> FieldResult {
    if !is_envelope_with_decimals(payload) {
        return read_stored_json(payload, 0, sink);
    }
    let mut arena = FieldArena::default();
    read_stored_json(payload, 0, &mut arena.refill_with_everything())?;
    let inner = arena
        .root()
        .field("schema")
        .and_then(DecimalLayout::of_connect_schema);
    let layout = inner.map(|inner| DecimalLayout::Fields([("payload".into(), inner)].into()));
    report(
        arena.root(),
        layout.as_ref(),
        &mut FieldOutput::new(sink, payload.len()),
    )
}

impl DecimalLayout {
    pub fn from_json_schema(text: &str) -> Option<DecimalLayout> {
        let json = Some(text.as_bytes()).filter(|json| names_a_decimal(json))?;
        DecimalLayout::of_json_schema(FieldArena::from_json(json).ok()?.root())
    }

    /// Reads the JSON text that begins at `start` and ends with the payload.
    pub fn read(&self, payload: &[u8], start: usize, sink: &mut dyn FieldSink) -> FieldResult {
        let mut arena = FieldArena::default();
        read_stored_json(payload, start, &mut arena.refill_with_everything())?;
        report(
            arena.root(),
            Some(self),
            &mut FieldOutput::new(sink, payload.len()),
        )
    }

    fn of_logical_type(
        name: Option<ArenaNode<'_>>,
        parameters: Option<ArenaNode<'_>>,
    ) -> Option<DecimalLayout> {
        match name?.as_text()? {
            CONNECT_DECIMAL => {
                let scale = parameters?.field("scale")?.as_number()?;
                scale.parse().ok().map(DecimalLayout::FixedScale)
            }
            VARIABLE_SCALE_DECIMAL => Some(DecimalLayout::VariableScale),
            _ => None,
        }
    }

    fn of_fields(fields: impl Iterator<Item = (String, DecimalLayout)>) -> Option<DecimalLayout> {
        let fields: BTreeMap<_, _> = fields.collect();
        (!fields.is_empty()).then_some(DecimalLayout::Fields(fields))
    }

    fn of_connect_schema(schema: ArenaNode<'_>) -> Option<DecimalLayout> {
        if let Some(decimal) =
            Self::of_logical_type(schema.field("name"), schema.field("parameters"))
        {
            return Some(decimal);
        }
        let members = match schema.field("type")?.as_text()? {
            "struct" => {
                return Self::of_fields(schema.field("fields")?.children().filter_map(|field| {
                    Some((
                        field.field("field")?.as_text()?.into(),
                        Self::of_connect_schema(field)?,
                    ))
                }));
            }
            "array" => schema.field("items")?,
            // A map with other keys is a list of pairs.
            "map" if schema.field("keys")?.field("type")?.as_text()? == "string" => {
                schema.field("values")?
            }
            _ => return None,
        };
        Some(DecimalLayout::Members(
            Self::of_connect_schema(members)?.into(),
        ))
    }

    fn of_json_schema(schema: ArenaNode<'_>) -> Option<DecimalLayout> {
        if let Some(decimal) =
            Self::of_logical_type(schema.field("title"), schema.field("connect.parameters"))
        {
            return Some(decimal);
        }
        // The converter writes an optional field as a choice between null and its type.
        if let Some(choices) = schema.field("oneOf") {
            let is_null = |one: &ArenaNode<'_>| {
                one.field("type").and_then(ArenaNode::as_text) == Some("null")
            };
            let mut types = choices.children().filter(|one| !is_null(one));
            return Self::of_json_schema(types.next().filter(|_| types.next().is_none())?);
        }
        if let Some(properties) = schema.field("properties") {
            let fields = properties.children();
            return Self::of_fields(
                fields.filter_map(|one| Some((one.name().into(), Self::of_json_schema(one)?))),
            );
        }
        let members = schema
            .field("items")
            .or(schema.field("additionalProperties"))?;
        Some(DecimalLayout::Members(
            Self::of_json_schema(members)?.into(),
        ))
    }

    fn inside(&self, name: &str) -> Option<&DecimalLayout> {
        match self {
            DecimalLayout::Fields(fields) => fields.get(name),
            DecimalLayout::Members(members) => Some(members),
            DecimalLayout::FixedScale(_) | DecimalLayout::VariableScale => None,
        }
    }

    /// `None` unless the value is a decimal in base64.
    fn digits(&self, node: ArenaNode<'_>) -> Option<String> {
        let (scale, unscaled) = match self {
            DecimalLayout::FixedScale(scale) => (*scale, node.bytes().ok()?),
            DecimalLayout::VariableScale if node.is_object() => {
                variable_scale_parts(node, ArenaNode::bytes).ok()?
            }
            _ => return None,
        };
        let mut arena = FieldArena::default();
        let mut sink = arena.refill_with_everything();
        report_decimal(&mut FieldOutput::new(&mut sink, 0), "", &unscaled, scale).ok()?;
        arena.root().as_number().map(str::to_owned)
    }
}

/// The scale and the unscaled value of Debezium's decimal, which is given as a number or as its two fields.
pub fn variable_scale_parts<'a>(
    node: ArenaNode<'a>,
    bytes: impl FnOnce(ArenaNode<'a>) -> FieldResult<Vec<u8>>,
) -> FieldResult<(i64, Vec<u8>)> {
    const FIELDS: [&str; 2] = ["scale", "value"];
    if !node.is_object() {
        let decimal = node.decimal()?;
        return Ok((decimal.fractional_digit_count(), unscaled_bytes(&decimal)));
    }
    if let Some(other) = node.children().find(|one| !FIELDS.contains(&one.name())) {
        return Err(unknown_field(other.name(), FIELDS.into_iter()));
    }
    let [scale, value] = FIELDS.map(|name| node.field(name).ok_or_else(|| missing_field(name)));
    Ok((scale?.integer("a scale", INT_RANGE)? as i64, bytes(value?)?))
}

/// Reports parsed JSON as [`read_stored_json`] would, with a note before each decimal.
fn report(
    node: ArenaNode<'_>,
    layout: Option<&DecimalLayout>,
    out: &mut FieldOutput<'_>,
) -> FieldResult {
    if out.is_muted() {
        return Ok(());
    }
    if let Some(digits) = layout.and_then(|layout| layout.digits(node))
        && !out.note(ValueNote::Decimal(&digits))
    {
        return out.number("decimal", digits);
    }
    let inside = |child: ArenaNode<'_>| layout?.inside(child.name());
    match node.scalar() {
        Ok(scalar @ FieldScalar::Null) => out.scalar("null", scalar),
        Ok(scalar @ FieldScalar::Bool(_)) => out.scalar("boolean", scalar),
        Ok(scalar @ FieldScalar::Number(_)) => out.scalar("number", scalar),
        Ok(scalar) => out.scalar("string", scalar),
        Err(kind @ ContainerKind::Object) => out.container("object", kind, |out| {
            let mut children = node.children();
            children.try_for_each(|one| out.field(one.name(), |out| report(one, inside(one), out)))
        }),
        Err(kind @ ContainerKind::List) => out.container("array", kind, |out| {
            node.children()
                .try_for_each(|one| report(one, inside(one), out))
        }),
    }
}
