//! An example of a Protobuf message. It sets the first member of each `oneof`, and no message contains itself.

use klar_model::PathStep;
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::{ANY, WellKnownType};
use crate::example::{
    EXAMPLE_FRACTION, EXAMPLE_INSTANT, FULL_EXAMPLE_VALUES, FieldDomain, example_text,
};
use crate::sink::{ContainerKind, FieldOutput, FieldResult, FieldScalar};

/// Optional messages below this level are left out.
const FULL_EXAMPLE_DEPTH: usize = 8;

pub fn message_example(message: &MessageDescriptor, out: &mut FieldOutput<'_>) -> FieldResult {
    ProtobufExample::default().message(message, "", out)
}

pub fn message_field_domain(message: MessageDescriptor, path: &[PathStep]) -> Option<FieldDomain> {
    let mut kind = Kind::Message(message);
    for step in path {
        // A repeated field has the kind of its elements.
        let PathStep::Field(name) = step else {
            continue;
        };
        let message = kind.as_message()?;
        if message.full_name() == ANY {
            return Some(FieldDomain {
                is_fixed: true,
                ..FieldDomain::default()
            });
        }
        let field = if message.is_map_entry() {
            message.map_entry_value_field()
        } else {
            message
                .get_field_by_name(name)
                .or_else(|| message.get_field_by_json_name(name))?
        };
        kind = field.kind();
    }

    let names = kind
        .as_enum()?
        .values()
        .map(|symbol| symbol.name().to_owned());
    Some(FieldDomain::of_symbols(
        names.filter(|name| !name.ends_with("UNSPECIFIED")),
    ))
}

#[derive(Default)]
struct ProtobufExample {
    open_messages: Vec<MessageDescriptor>,
    values: usize,
}

impl ProtobufExample {
    fn is_worth_showing(&self, field: &FieldDescriptor) -> bool {
        let kind = match field.kind() {
            Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            kind => kind,
        };
        let is_too_deep = kind.as_message().is_some_and(|message| {
            self.open_messages.contains(message) || self.open_messages.len() >= FULL_EXAMPLE_DEPTH
        });
        // A consumer may not know any type that could be packed, so an `Any` is unset, or empty where it is required.
        let is_any = field.parent_message().full_name() == ANY
            || kind
                .as_message()
                .is_some_and(|message| message.full_name() == ANY);
        let first_member = field.containing_oneof().and_then(|one| one.fields().next());
        field.cardinality() == Cardinality::Required
            || (self.values < FULL_EXAMPLE_VALUES
                && !is_too_deep
                && !is_any
                && first_member.is_none_or(|first| first == *field))
    }

    fn message(
        &mut self,
        message: &MessageDescriptor,
        name: &str,
        out: &mut FieldOutput<'_>,
    ) -> FieldResult {
        let scalar = match WellKnownType::of(message) {
            Some(WellKnownType::Timestamp) => FieldScalar::Text(EXAMPLE_INSTANT),
            Some(WellKnownType::Duration) => FieldScalar::Text("1.500s"),
            Some(WellKnownType::Decimal | WellKnownType::VariableScaleDecimal) => {
                FieldScalar::Number(EXAMPLE_FRACTION)
            }
            Some(WellKnownType::JsonValue) => FieldScalar::Text(example_text(name)),
            Some(WellKnownType::Wrapper(only)) => {
                return out.nested(|out| self.field(&only, name, out));
            }
            None => {
                return out.container("", ContainerKind::Object, |out| {
                    self.open_messages.push(message.clone());
                    for field in message.fields() {
                        if self.is_worth_showing(&field) {
                            out.field(field.name(), |out| self.field(&field, field.name(), out))?;
                        }
                    }
                    self.open_messages.pop();
                    Ok(())
                });
            }
        };
        out.scalar("", scalar)
    }

    fn field(
        &mut self,
        field: &FieldDescriptor,
        name: &str,
        out: &mut FieldOutput<'_>,
    ) -> FieldResult {
        self.values += 1;
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let key = match entry.map_entry_key_field().kind() {
                    Kind::String => "key",
                    Kind::Bool => "true",
                    _ => "1",
                };
                let kind = entry.map_entry_value_field().kind();
                out.container("", ContainerKind::Object, |out| {
                    out.field(key, |out| self.value(&kind, name, out))
                })
            }
            kind if field.is_list() => {
                out.container("", ContainerKind::List, |out| self.value(&kind, name, out))
            }
            kind => self.value(&kind, name, out),
        }
    }

    fn value(&mut self, kind: &Kind, name: &str, out: &mut FieldOutput<'_>) -> FieldResult {
        let scalar = match kind {
            Kind::Message(message) => return self.message(message, name, out),
            Kind::Enum(symbols) => {
                // By convention the first symbol means "unspecified".
                let symbol = symbols.values().nth(1);
                let symbol = symbol.unwrap_or_else(|| symbols.default_value());
                return out.scalar("", FieldScalar::Symbol(symbol.name()));
            }
            Kind::Double | Kind::Float => FieldScalar::Number(EXAMPLE_FRACTION),
            Kind::Bool => FieldScalar::Bool(true),
            Kind::String => FieldScalar::Text(example_text(name)),
            Kind::Bytes => FieldScalar::Bytes(&[0; 3]),
            _ => FieldScalar::Number("1"),
        };
        out.scalar("", scalar)
    }
}
