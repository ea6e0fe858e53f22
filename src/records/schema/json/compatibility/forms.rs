//! The form of a subschema: an object, a string, a list of values, a combination and so on. Confluent's registry compares
//! only subschemas of the same form. One with the keywords of several forms counts as the `allOf` of those parts.

use jsonschema::Draft;
use serde_json::Value;

use crate::json::JsonSchema;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaForm {
    Anything,
    Nothing,
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
    Const,
    Enum,
    Not,
    Conditional,
    Reference,
    AllOf,
    AnyOf,
    OneOf,
    /// A list in `type`, which counts as `anyOf`.
    TypeList,
    /// Several of the other forms, which count as `allOf`.
    Mixed,
}

use SchemaForm as Form;

const TYPE_NAMES: [(&str, Form); 7] = [
    ("null", Form::Null),
    ("boolean", Form::Boolean),
    ("integer", Form::Integer),
    ("number", Form::Number),
    ("string", Form::String),
    ("array", Form::Array),
    ("object", Form::Object),
];

/// The keywords that give a subschema a form, whatever its `type`.
#[rustfmt::skip]
const FORM_KEYWORDS: [(Form, &[&str]); 12] = [
    (Form::Reference, &["$ref"]),
    (Form::Enum, &["enum"]),
    (Form::Const, &["const"]),
    (Form::AllOf, &["allOf"]),
    (Form::AnyOf, &["anyOf"]),
    (Form::OneOf, &["oneOf"]),
    (Form::Not, &["not"]),
    (Form::Conditional, &["if", "then", "else"]),
    (Form::Number, &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    (Form::String, &["minLength", "maxLength", "pattern", "format"]),
    (Form::Array, &[
        "items", "additionalItems", "minItems", "maxItems", "uniqueItems", "contains", "prefixItems", "unevaluatedItems",
    ]),
    (Form::Object, &[
        "properties", "required", "minProperties", "maxProperties", "dependencies", "patternProperties",
        "additionalProperties", "propertyNames", "dependentRequired", "dependentSchemas", "unevaluatedProperties",
    ]),
];

impl SchemaForm {
    /// Forms with the same family can be compared.
    pub fn family(self) -> SchemaForm {
        match self {
            Form::Integer => Form::Number,
            Form::AnyOf | Form::OneOf | Form::TypeList | Form::Mixed => Form::AllOf,
            other => other,
        }
    }

    pub fn is_combination(self) -> bool {
        self.family() == Form::AllOf
    }

    /// The keyword that a combination counts as.
    pub fn combiner(self) -> SchemaForm {
        match self {
            Form::TypeList => Form::AnyOf,
            Form::Mixed => Form::AllOf,
            other => other,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Form::Anything => "any value",
            Form::Nothing => "no value",
            Form::Const => "a const",
            Form::Enum => "an enum",
            Form::Not => "a \"not\"",
            Form::Conditional => "an \"if\"",
            Form::Reference => "a $ref to a $ref",
            Form::AllOf => "an allOf",
            Form::AnyOf => "an anyOf",
            Form::OneOf => "a oneOf",
            _ => (TYPE_NAMES.iter().find(|(_, form)| *form == self))
                .map_or("a combination", |one| one.0),
        }
    }
}

/// A subschema, or the part of it that has one form.
#[derive(Clone, Copy)]
pub struct SchemaPart<'a> {
    pub document: &'a JsonSchema,
    pub value: &'a Value,
    pub form: SchemaForm,
}

pub type PartKey = (*const Value, SchemaForm);

impl<'a> SchemaPart<'a> {
    pub fn root(document: &'a JsonSchema) -> SchemaPart<'a> {
        let value = &document.linked.targets()[0];
        let form = Form::Anything;
        SchemaPart {
            document,
            value,
            form,
        }
        .subschema(value)
    }

    pub fn subschema(self, value: &'a Value) -> SchemaPart<'a> {
        let whole = SchemaPart { value, ..self };
        whole.with_form(match whole.forms()[..] {
            [] if *value == false => Form::Nothing,
            [] => Form::Anything,
            [only] => only,
            _ => Form::Mixed,
        })
    }

    fn with_form(self, form: SchemaForm) -> SchemaPart<'a> {
        SchemaPart { form, ..self }
    }

    pub fn key(self) -> PartKey {
        (self.value, self.form)
    }

    pub fn is_modern(self) -> bool {
        super::super::is_modern(self.document.draft)
    }

    /// The value of a keyword, unless Confluent's registry ignores it in this draft.
    pub fn keyword(self, keyword: &str) -> Option<&'a Value> {
        let draft = self.document.draft;
        let counts = match keyword {
            "prefixItems"
            | "unevaluatedItems"
            | "unevaluatedProperties"
            | "dependentRequired"
            | "dependentSchemas"
            | "minContains"
            | "maxContains" => self.is_modern(),
            "format" | "dependencies" => !self.is_modern(),
            // In the newer drafts, only its members make a schema an object.
            "properties" => {
                let members = self.value.get(keyword).and_then(Value::as_object);
                !(self.is_modern() && members.is_some_and(|members| members.is_empty()))
            }
            "const" | "contains" | "propertyNames" => draft != Draft::Draft4,
            "if" | "then" | "else" => !matches!(draft, Draft::Draft4 | Draft::Draft6),
            _ => true,
        };
        self.value.get(keyword).filter(|_| counts)
    }

    pub fn child(self, keyword: &str) -> Option<SchemaPart<'a>> {
        self.keyword(keyword).map(|value| self.subschema(value))
    }

    pub fn list(self, keyword: &str) -> &'a [Value] {
        let list = self.keyword(keyword).and_then(Value::as_array);
        list.map_or(&[], Vec::as_slice)
    }

    fn types(self) -> impl Iterator<Item = SchemaForm> {
        let names = self.list("type").iter().chain(self.keyword("type"));
        names.filter_map(|name| Some(TYPE_NAMES.iter().find(|(known, _)| name == known)?.1))
    }

    fn forms(self) -> Vec<SchemaForm> {
        // Up to draft 7, the keywords beside a `$ref` mean nothing.
        if !self.is_modern() && self.keyword("$ref").is_some() {
            return vec![Form::Reference];
        }
        let mut forms = match self.keyword("type") {
            Some(Value::Array(_)) => vec![Form::TypeList],
            _ => self.types().collect(),
        };
        for (form, keywords) in FORM_KEYWORDS {
            if keywords.iter().any(|one| self.keyword(one).is_some())
                && self.types().all(|own| own.family() != form)
            {
                forms.push(form);
            }
        }
        forms
    }

    /// The target of a `$ref`. Confluent's registry follows only one step.
    pub fn resolved(self) -> SchemaPart<'a> {
        match self.document.linked.target_of(self.value) {
            Some(target) if self.form == Form::Reference => self.subschema(target),
            _ => self,
        }
    }

    /// What a combination consists of.
    pub fn members(self) -> Vec<SchemaPart<'a>> {
        let keyword = match self.form {
            Form::AllOf => "allOf",
            Form::AnyOf => "anyOf",
            Form::OneOf => "oneOf",
            Form::TypeList => return self.types().map(|one| self.with_form(one)).collect(),
            Form::Mixed => {
                return self
                    .forms()
                    .into_iter()
                    .map(|one| self.with_form(one))
                    .collect();
            }
            _ => return Vec::new(),
        };
        let listed = self.list(keyword).iter().map(|one| self.subschema(one));
        // In the newer drafts, the parts of a member count as members.
        let members = listed.flat_map(|one| match one.form {
            Form::Mixed if self.is_modern() => one.members(),
            _ => vec![one],
        });
        members.collect()
    }

    pub fn has_default(self) -> bool {
        let default = self.keyword("default");
        default.is_some_and(|value| !value.is_null() || !self.is_modern())
    }

    pub fn describe(self) -> String {
        let separator = match self.form {
            Form::TypeList => " or ",
            Form::Mixed => " with ",
            form => return form.name().to_owned(),
        };
        let members = self.members().into_iter().map(SchemaPart::describe);
        members.collect::<Vec<_>>().join(separator)
    }
}
