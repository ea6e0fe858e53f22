//! Checks the defaults of fields as Apache Avro's Java library does. A union's default may fit any branch, and that of an
//! enum or a `fixed` may be any string.

use apache_avro::Schema;
use serde_json::Value;

use super::AvroSchema;
use super::compatibility::{describe, stored_type};
use crate::limits::MAX_VALIDATION_STEPS;
use crate::{SchemaError, shortened};

pub fn check(avro: &AvroSchema) -> Result<(), SchemaError> {
    let records = avro.names.values().filter_map(|schema| match schema {
        Schema::Record(record) => Some(record),
        _ => None,
    });
    let mut records: Vec<_> = records.collect();
    records.sort_by_key(|record| -> &str { record.name.as_ref() });
    let mut steps = 0;
    for record in records {
        for field in &record.fields {
            let Some(default) = &field.default else {
                continue;
            };
            let is_float = matches!(field.schema, Schema::Float | Schema::Double);
            if (is_float && default.as_str().is_some_and(is_float_text))
                || fits(avro, &field.schema, default, &mut steps)
            {
                continue;
            }
            let place = format!("the field {}.{}", record.name, field.name);
            return Err(SchemaError::new(if steps > MAX_VALIDATION_STEPS {
                format!("the default of {place} is too complex to check")
            } else {
                let default = shortened(&default.to_string(), 60);
                let kind = describe(avro.definition(&field.schema));
                format!("the default {default} of {place} does not fit its type, {kind}")
            }));
        }
    }
    Ok(())
}

/// JSON has no literal for the numbers that are not finite, so a float's default may be a string.
fn is_float_text(text: &str) -> bool {
    matches!(text.trim_start_matches(['-', '+']), "NaN" | "Infinity")
        || text.trim().parse().is_ok_and(f64::is_finite)
}

fn fits(avro: &AvroSchema, schema: &Schema, value: &Value, steps: &mut usize) -> bool {
    *steps += 1;
    if *steps > MAX_VALIDATION_STEPS {
        return false;
    }
    let mut fits = |schema, value| fits(avro, schema, value, steps);
    match (avro.definition(schema), value) {
        (Schema::Union(union), _) => union.variants().iter().any(|one| fits(one, value)),
        (Schema::Array(array), Value::Array(items)) => {
            items.iter().all(|one| fits(&array.items, one))
        }
        (Schema::Map(map), Value::Object(entries)) => {
            entries.values().all(|one| fits(&map.types, one))
        }
        (Schema::Record(record), Value::Object(members)) => record.fields.iter().all(|field| {
            match members.get(&field.name) {
                Some(member) => fits(&field.schema, member),
                // The field's own default is checked with its record. The call counts the step.
                None => fits(&Schema::Null, &Value::Null) && field.default.is_some(),
            }
        }),
        (schema, _) => match stored_type(schema) {
            "null" => value.is_null(),
            "boolean" => value.is_boolean(),
            "int" => value.as_i64().is_some_and(|one| i32::try_from(one).is_ok()),
            "long" => value.is_i64(),
            "float" | "double" => value.is_number(),
            "string" | "bytes" | "enum" | "fixed" => value.is_string(),
            _ => false,
        },
    }
}
