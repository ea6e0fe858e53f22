//! Encodes JSON for a JSON Schema, and writes an example of one. `klar-schema` does the validation.

use klar_model::PathStep;
use klar_schema::{JsonSchema, JsonViolation};
use serde_json::Value;

use crate::arena::ArenaNode;
use crate::example::{
    EXAMPLE_DATE, EXAMPLE_FRACTION, EXAMPLE_INSTANT, EXAMPLE_UUID, FULL_EXAMPLE_VALUES,
    FieldDomain, example_text, text_for_pattern,
};
use crate::input::unknown_field;
use crate::json::JsonWriter;
use crate::sink::{ContainerKind, FieldError, FieldOutput, FieldResult, FieldScalar, FieldSink};

/// The most subschemas that are considered for one value.
const MAX_SUBSCHEMAS: usize = 64;
/// The most characters or elements that an example has in order to reach a minimum.
const MAX_EXAMPLE_LEN: u64 = 1_000;
/// The multiples that are suggested for a number with `multipleOf`.
const SUGGESTED_MULTIPLES: u32 = 12;

/// A document and a subschema inside it.
type SchemaPlace<'a> = (&'a Value, &'a Value);

/// The subschemas that describe one value, with `$ref` and the combining keywords followed.
struct ValueSchemas<'a> {
    schema: &'a JsonSchema,
    places: Vec<SchemaPlace<'a>>,
    /// Whether all alternatives are followed, or only the first that is not null.
    all_alternatives: bool,
}

impl<'a> ValueSchemas<'a> {
    fn root(schema: &'a JsonSchema, all_alternatives: bool) -> ValueSchemas<'a> {
        let empty = ValueSchemas {
            schema,
            places: Vec::new(),
            all_alternatives,
        };
        empty.expand(vec![(&schema.root, &schema.root)])
    }

    fn expand(&self, mut places: Vec<SchemaPlace<'a>>) -> ValueSchemas<'a> {
        let mut done = 0;
        while let Some(&(document, one)) = places.get(done) {
            let reference = one["$ref"].as_str();
            // `resolve` returns the subschema first.
            let target = reference.and_then(|name| self.schema.resolve(document, name));
            places.extend(target.map(|(one, document)| (document, one)));
            for keyword in ["allOf", "anyOf", "oneOf"] {
                let takes_all = self.all_alternatives || keyword == "allOf";
                let parts = one[keyword].as_array().into_iter().flatten();
                let parts = parts.filter(|part| takes_all || part["type"] != "null");
                let count = if takes_all { MAX_SUBSCHEMAS } else { 1 };
                places.extend(parts.take(count).map(|part| (document, part)));
            }
            places.truncate(MAX_SUBSCHEMAS);
            done += 1;
        }
        ValueSchemas { places, ..*self }
    }

    fn inner(&self, select: impl Fn(&'a Value) -> Option<&'a Value>) -> ValueSchemas<'a> {
        let places = self.places.iter();
        let selected = places.filter_map(|(document, one)| Some((*document, select(one)?)));
        self.expand(selected.collect())
    }

    fn property(&self, name: &str) -> ValueSchemas<'a> {
        self.inner(|one| {
            one["properties"]
                .get(name)
                .or(one.get("additionalProperties"))
        })
    }

    fn element(&self, index: usize) -> ValueSchemas<'a> {
        self.inner(|one| {
            let positional = one["prefixItems"].get(index).or(one["items"].get(index));
            positional.or(one.get("items"))
        })
    }

    fn keywords(&self, keyword: &'static str) -> impl Iterator<Item = &'a Value> + '_ {
        self.places
            .iter()
            .filter_map(move |(_, one)| one.get(keyword))
    }

    fn keyword(&self, keyword: &'static str) -> Option<&'a Value> {
        self.keywords(keyword).next()
    }

    /// The strings of a keyword that has one string or a list of them.
    fn names(&self, keyword: &'static str) -> impl Iterator<Item = &'a str> + '_ {
        let lists = self.keywords(keyword).flat_map(|value| match value {
            Value::Array(list) => list.as_slice(),
            single => std::slice::from_ref(single),
        });
        lists.filter_map(Value::as_str)
    }

    fn property_names(&self) -> impl Iterator<Item = &'a str> + '_ {
        let declared = self.keywords("properties").filter_map(Value::as_object);
        declared.flat_map(|properties| properties.keys().map(String::as_str))
    }

    fn allows(&self, type_name: &str) -> bool {
        self.names("type").any(|name| name == type_name)
    }
}

/// Appends the JSON in compact form, with its numbers as they were given.
pub fn write_checked(schema: &JsonSchema, root: ArenaNode<'_>, out: &mut Vec<u8>) -> FieldResult {
    let start = out.len();
    let mut write_and_validate = |schemas: Option<&ValueSchemas<'_>>| {
        out.truncate(start);
        copy_value(root, schemas, &mut JsonWriter::new(out, false));
        let value = serde_json::from_slice(&out[start..]);
        let value = value.map_err(|_| FieldError::new("a number is out of range"))?;
        let valid = schema.validate(&value);
        valid.map_err(|violation| explain(schema, &value, violation))
    };
    write_and_validate(None)
        .or_else(|_| write_and_validate(Some(&ValueSchemas::root(schema, true))))
}

/// Checks the keyword `format` in JSON that [`write_checked`] has written.
pub fn check_formats(schema: &JsonSchema, json: &[u8]) -> FieldResult {
    let value = serde_json::from_slice(json).map_err(|error| FieldError::new(error.to_string()))?;
    let valid = schema.validate_formats(&value);
    valid.map_err(|violation| explain(schema, &value, violation))
}

/// Words a missing or unknown property as the other formats do, and keeps the validator's message otherwise.
fn explain(schema: &JsonSchema, mut value: &Value, violation: JsonViolation) -> FieldError {
    let mut schemas = ValueSchemas::root(schema, true);
    for step in &violation.path {
        (schemas, value) = match step {
            PathStep::Field(name) => (schemas.property(name), &value[name]),
            PathStep::Index(at) => (schemas.element(*at as usize), &value[*at as usize]),
        };
    }
    let is_named = |name: &str| {
        let mut forms = [format!("'{name}'"), format!("\"{name}\"")].into_iter();
        forms.any(|quoted| violation.message.contains(&quoted))
    };
    let mut required = schemas.names("required");
    let missing =
        required.find(|name| value.is_object() && value.get(name).is_none() && is_named(name));
    let mut given = value
        .as_object()
        .into_iter()
        .flat_map(|members| members.keys());
    let is_closed = violation.message.starts_with("Additional properties");
    let unknown = given.find(|name| is_closed && is_named(name));
    let error = match (unknown, missing) {
        (Some(name), _) => unknown_field(name, schemas.property_names()),
        (_, Some(name)) => FieldError::new("missing, and the schema requires it").in_field(name),
        _ => FieldError::new(&violation.message),
    };
    violation
        .path
        .into_iter()
        .rev()
        .fold(error, FieldError::inside)
}

/// Copies a value. With `schemas`, a string becomes the number, boolean or null that they need instead.
fn copy_value(node: ArenaNode<'_>, schemas: Option<&ValueSchemas<'_>>, out: &mut JsonWriter<'_>) {
    let kind = match (node.scalar(), schemas) {
        (Err(kind), _) => kind,
        (Ok(FieldScalar::Text(text)), Some(schemas)) if !schemas.allows("string") => {
            let takes_number = schemas.allows("number") || schemas.allows("integer");
            let converted = match (node.as_number(), node.boolean()) {
                (Some(digits), _) if takes_number => FieldScalar::Number(digits),
                (_, Ok(value)) if schemas.allows("boolean") => FieldScalar::Bool(value),
                _ if text.is_empty() && schemas.allows("null") => FieldScalar::Null,
                _ => FieldScalar::Text(text),
            };
            return out.scalar("", converted);
        }
        (Ok(scalar), _) => return out.scalar("", scalar),
    };
    out.open("", kind);
    for (index, child) in node.children().enumerate() {
        let inner = schemas.map(|schemas| match kind {
            ContainerKind::Object => schemas.property(child.name()),
            ContainerKind::List => schemas.element(index),
        });
        if kind == ContainerKind::Object {
            out.field(child.name());
        }
        copy_value(child, inner.as_ref(), out);
    }
    out.close();
}

pub fn json_schema_example(schema: &JsonSchema, out: &mut FieldOutput<'_>) -> FieldResult {
    JsonExample::default().value(&ValueSchemas::root(schema, false), "", out)
}

pub fn json_field_domain(schema: &JsonSchema, path: &[PathStep]) -> FieldDomain {
    let root = ValueSchemas::root(schema, false);
    let schemas = path.iter().fold(root, |schemas, step| match step {
        PathStep::Field(name) => schemas.property(name),
        PathStep::Index(index) => schemas.element(*index as usize),
    });

    let bound = |keyword| schemas.keyword(keyword).and_then(Value::as_f64);
    let (scale, units) = if schemas.allows("number") {
        (2, 100.0)
    } else {
        (0, 1.0)
    };
    let inside =
        |keyword, step: f64| bound(keyword).map(|limit| ((limit * units).round() + step) / units);
    let min = inside("exclusiveMinimum", 1.0).or(bound("minimum"));
    let max = inside("exclusiveMaximum", -1.0).or(bound("maximum"));

    let list = |keyword| schemas.keyword(keyword).and_then(Value::as_array);
    let listed = list("enum").or(list("examples").filter(|examples| examples.len() > 1));
    let choices = match (listed, bound("multipleOf")) {
        (Some(values), _) => values.iter().map(Value::to_string).collect(),
        (None, Some(step)) => multiples(step, min.unwrap_or(step), max),
        (None, None) => Vec::new(),
    };
    let is_number = schemas.allows("number") || schemas.allows("integer");
    FieldDomain {
        choices,
        min,
        max,
        scale: is_number.then_some(scale),
        // Connect's converter writes the name of a type as its title.
        connect_name: schemas.names("title").last().map(str::to_owned),
        is_fixed: false,
    }
}

/// Multiples that are also multiples in floating point. Python's validator takes 19.99 for no multiple of 0.01.
fn multiples(step: f64, min: f64, max: Option<f64>) -> Vec<String> {
    let places = step
        .to_string()
        .split_once('.')
        .map_or(0, |(_, places)| places.len());
    let (first, last) = (
        (min / step).ceil(),
        (max.unwrap_or(min + 100.0_f64.max(20.0 * step)) / step).floor(),
    );
    let factors = (0..SUGGESTED_MULTIPLES).map(|index| {
        (first + (last - first) * f64::from(index) / f64::from(SUGGESTED_MULTIPLES - 1)).round()
    });
    let mut texts: Vec<_> = factors
        .map(|factor| format!("{:.places$}", factor * step))
        .collect();
    texts.retain(|text| {
        text.parse()
            .is_ok_and(|number: f64| (number / step).fract() == 0.0)
    });
    texts.dedup();
    texts
}

#[derive(Default)]
struct JsonExample<'a> {
    /// The subschemas of the objects and arrays that are being written.
    open: Vec<&'a Value>,
    values: usize,
}

impl<'a> JsonExample<'a> {
    fn is_recursive(&self, schemas: &ValueSchemas<'a>) -> bool {
        let is_open = |one| self.open.iter().any(|open| std::ptr::eq(*open, one));
        let mut containers = schemas
            .places
            .iter()
            .filter(|(_, one)| one.get("properties").is_some() || one.get("items").is_some());
        containers.any(|(_, one)| is_open(*one))
    }

    /// An optional value is left out if no text can be made up for its pattern.
    fn is_worth_showing(&self, schemas: &ValueSchemas<'a>) -> bool {
        self.values < FULL_EXAMPLE_VALUES
            && !self.is_recursive(schemas)
            && schemas.places.iter().all(|(_, one)| **one != false)
            && (stated_value(schemas).is_some()
                || fits_pattern(schemas, &example_string(schemas, "")))
    }

    fn value(
        &mut self,
        schemas: &ValueSchemas<'a>,
        name: &str,
        out: &mut FieldOutput<'_>,
    ) -> FieldResult {
        self.values += 1;
        if let Some(stated) = stated_value(schemas) {
            return report_value(stated, out);
        }
        let implied = schemas.keyword("properties").map(|_| "object");
        let mut types = schemas.names("type").filter(|name| *name != "null");
        let kind = match types.next().or(implied) {
            _ if self.is_recursive(schemas) => return out.scalar("", FieldScalar::Null),
            Some("object") => ContainerKind::Object,
            Some("array") => ContainerKind::List,
            Some("boolean") => return out.scalar("", FieldScalar::Bool(true)),
            Some("integer") => return out.number("", example_number(schemas, "1")),
            Some("number") => return out.number("", example_number(schemas, EXAMPLE_FRACTION)),
            None if schemas.allows("null") => return out.scalar("", FieldScalar::Null),
            _ => return out.scalar("", FieldScalar::Text(&example_string(schemas, name))),
        };
        let outer = self.open.len();
        self.open.extend(schemas.places.iter().map(|(_, one)| one));
        out.container("", kind, |out| match kind {
            ContainerKind::Object => self.properties(schemas, out),
            ContainerKind::List => {
                let wanted = u64::from(self.is_worth_showing(&schemas.element(0)));
                let len = clamp_len(schemas, wanted, "minItems", "maxItems");
                (0..len).try_for_each(|index| self.value(&schemas.element(index), name, out))
            }
        })?;
        self.open.truncate(outer);
        Ok(())
    }

    fn properties(&mut self, schemas: &ValueSchemas<'a>, out: &mut FieldOutput<'_>) -> FieldResult {
        let required: Vec<&str> = schemas.names("required").collect();
        // A property that only another branch of a `oneOf` requires could make that branch valid too.
        let branches = schemas.places.iter().flat_map(|&(document, one)| {
            let listed = one["oneOf"].as_array().into_iter().flatten();
            listed.map(move |branch| (document, branch))
        });
        let branches = schemas.expand(branches.collect());
        let left_out: Vec<&str> = branches.names("required").collect();

        let mut written = std::collections::BTreeSet::new();
        let names = required.iter().copied().chain(schemas.property_names());
        for (position, name) in names.enumerate() {
            let property = schemas.property(name);
            let is_required = position < required.len();
            let is_shown =
                is_required || (!left_out.contains(&name) && self.is_worth_showing(&property));
            if is_shown && written.insert(name) {
                out.field(name, |out| self.value(&property, name, out))?;
            }
        }
        Ok(())
    }
}

fn stated_value<'a>(schemas: &ValueSchemas<'a>) -> Option<&'a Value> {
    let first_of = |keyword| schemas.keyword(keyword)?.get(0);
    let default = schemas.keyword("default").filter(|value| !value.is_null());
    let given = schemas.keyword("const").or(first_of("examples"));
    given.or(default).or(first_of("enum"))
}

fn report_value(value: &Value, out: &mut FieldOutput<'_>) -> FieldResult {
    match value {
        Value::Null => out.scalar("", FieldScalar::Null),
        Value::Bool(value) => out.scalar("", FieldScalar::Bool(*value)),
        Value::Number(number) => out.number("", number),
        Value::String(text) => out.scalar("", FieldScalar::Text(text)),
        Value::Array(items) => out.container("", ContainerKind::List, |out| {
            items.iter().try_for_each(|item| report_value(item, out))
        }),
        Value::Object(members) => out.container("", ContainerKind::Object, |out| {
            let mut members = members.iter();
            members.try_for_each(|(name, value)| out.field(name, |out| report_value(value, out)))
        }),
    }
}

fn clamp_len(schemas: &ValueSchemas<'_>, len: u64, min: &'static str, max: &'static str) -> usize {
    let bound = |keyword| schemas.keyword(keyword).and_then(Value::as_u64);
    let len = len
        .min(bound(max).unwrap_or(len))
        .max(bound(min).unwrap_or(0));
    len.min(MAX_EXAMPLE_LEN) as usize
}

fn example_string(schemas: &ValueSchemas<'_>, name: &str) -> String {
    let text = match schemas.keyword("format").and_then(Value::as_str) {
        Some("date-time") => EXAMPLE_INSTANT,
        Some("date") => EXAMPLE_DATE,
        Some("time") => &EXAMPLE_INSTANT[11..],
        Some("uuid") => EXAMPLE_UUID,
        Some("ipv4") => "192.0.2.1",
        Some("ipv6") => "2001:db8::1",
        Some("email" | "idn-email") => example_text("email"),
        Some("uri" | "iri" | "uri-reference" | "iri-reference") => example_text("uri"),
        Some("hostname" | "idn-hostname") => "host-1.example.com",
        Some("duration") => "PT15M",
        Some("json-pointer") => "/text",
        _ => example_text(name),
    };
    let allowed_len = |len: usize| clamp_len(schemas, len as u64, "minLength", "maxLength");
    let padded = text.chars().chain(std::iter::repeat('x'));
    let usual: String = padded.take(allowed_len(text.len())).collect();

    let pattern = schemas.keyword("pattern").and_then(Value::as_str);
    let Some(pattern) = pattern.filter(|_| !fits_pattern(schemas, &usual)) else {
        return usual;
    };
    let repeats = [4, 1, allowed_len(1) as u32].into_iter();
    let mut texts = repeats.filter_map(|repeats| text_for_pattern(pattern, repeats));
    let fitting = texts.find(|text| allowed_len(text.chars().count()) == text.chars().count());
    fitting.unwrap_or(usual)
}

fn fits_pattern(schemas: &ValueSchemas<'_>, text: &str) -> bool {
    let mut patterns = schemas.names("pattern");
    patterns.all(|pattern| regex::Regex::new(pattern).is_ok_and(|regex| regex.is_match(text)))
}

/// The usual number if the schema's bounds allow it, and otherwise one next to a bound.
fn example_number(schemas: &ValueSchemas<'_>, usual: &str) -> f64 {
    let bound = |keyword| schemas.keyword(keyword).and_then(Value::as_f64);
    let (above, below) = (bound("exclusiveMinimum"), bound("exclusiveMaximum"));
    let (min, max) = (bound("minimum"), bound("maximum"));
    let is_integer = !usual.contains('.');
    let step = bound("multipleOf").or(is_integer.then_some(1.0));
    let middle = above.or(min).zip(below.or(max));
    let candidates = [
        bound("multipleOf").or(usual.parse().ok()),
        min,
        max,
        above.map(|above| above + step.unwrap_or(1.0)),
        below.map(|below| below - step.unwrap_or(1.0)),
        middle.map(|(low, high)| low.midpoint(high)),
    ];
    let rounded = candidates.into_iter().flatten().map(|number| match step {
        Some(step) => (number / step).ceil() * step,
        None => number,
    });
    let mut allowed = rounded.filter(|number| {
        number.is_finite()
            && min.is_none_or(|min| *number >= min)
            && max.is_none_or(|max| *number <= max)
            && above.is_none_or(|above| *number > above)
            && below.is_none_or(|below| *number < below)
    });
    allowed.next().unwrap_or(0.0)
}
