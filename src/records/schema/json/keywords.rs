//! The keywords of JSON Schema, drafts 4 to 2020-12, whose values are schemas.

use serde_json::Value;

/// What the subschemas of a keyword describe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubschemaRole {
    /// The same value as the schema that has the keyword.
    InPlace,
    /// The members of an object or array.
    Members,
    /// Nothing, unless a `$ref` names them.
    Definition,
}

/// Dynamic references are resolved like `$ref`.
pub const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

/// The role of a keyword, and whether its value maps names to schemas.
pub fn role_of(keyword: &str) -> Option<(SubschemaRole, bool)> {
    Some(match keyword {
        "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => {
            (SubschemaRole::InPlace, false)
        }
        "dependencies" | "dependentSchemas" => (SubschemaRole::InPlace, true),
        "properties" | "patternProperties" => (SubschemaRole::Members, true),
        "additionalProperties"
        | "unevaluatedProperties"
        | "propertyNames"
        | "items"
        | "prefixItems"
        | "additionalItems"
        | "unevaluatedItems"
        | "contains" => (SubschemaRole::Members, false),
        "definitions" | "$defs" => (SubschemaRole::Definition, true),
        "contentSchema" => (SubschemaRole::Definition, false),
        _ => return None,
    })
}

/// The subschemas directly below a schema that have this role, or any role. `true` and `false` are left out.
pub fn subschemas(schema: &Value, role: Option<SubschemaRole>) -> Vec<&Value> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let kind = role_of(keyword).filter(|(own, _)| role.is_none_or(|role| role == *own));
        match (kind, value) {
            (Some((_, true)), Value::Object(map)) => found.extend(map.values()),
            (Some((_, false)), Value::Array(list)) => found.extend(list),
            (Some((_, false)), one) => found.push(one),
            _ => {}
        }
    }
    found.retain(|schema| schema.is_object());
    found
}

/// Like [`subschemas`], for changing them.
pub fn subschemas_mut(schema: &mut Value) -> Vec<&mut Value> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match (role_of(keyword), value) {
            (Some((_, true)), Value::Object(map)) => found.extend(map.values_mut()),
            (Some((_, false)), Value::Array(list)) => found.extend(list),
            (Some((_, false)), one) => found.push(one),
            _ => {}
        }
    }
    found.retain(|schema| schema.is_object());
    found
}
