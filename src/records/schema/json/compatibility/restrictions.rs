//! Compares the keywords that restrict a value without a subschema: ranges, lengths, patterns and lists of values. Each
//! is compared only with itself, so `minimum` does not make up for `exclusiveMinimum`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::forms::{SchemaForm, SchemaPart};
use super::{JsonComparison, SchemaPair};
use crate::error_type::ErrorType::{self, *};
use crate::reasons::{ReasonList, listed, place};

/// Whether the reader's value of a keyword is compatible with another value of the writer.
type KeywordRule = fn(expected: f64, written: f64) -> bool;

const LOWER: KeywordRule = |expected, written| expected <= written;
const UPPER: KeywordRule = |expected, written| expected >= written;
const EQUAL: KeywordRule = |_, _| false;
/// Confluent's registry divides only the whole parts.
const DIVISOR: KeywordRule = |expected, written| {
    expected == written
        || (expected.trunc() < written.trunc() && written.trunc() % expected.trunc() == 0.0)
};

/// The last two columns are for a writer without the keyword, and for one whose value breaks the rule.
#[rustfmt::skip]
const RULES: [(SchemaForm, &str, KeywordRule, ErrorType, ErrorType); 16] = [
    (SchemaForm::Number, "minimum", LOWER, MinimumAdded, MinimumIncreased),
    (SchemaForm::Number, "maximum", UPPER, MaximumAdded, MaximumDecreased),
    (SchemaForm::Number, "exclusiveMinimum", LOWER, ExclusiveMinimumAdded, ExclusiveMinimumIncreased),
    (SchemaForm::Number, "exclusiveMaximum", UPPER, ExclusiveMaximumAdded, ExclusiveMaximumDecreased),
    (SchemaForm::Number, "multipleOf", DIVISOR, MultipleOfAdded, MultipleOfChanged),
    (SchemaForm::String, "minLength", LOWER, MinLengthAdded, MinLengthIncreased),
    (SchemaForm::String, "maxLength", UPPER, MaxLengthAdded, MaxLengthDecreased),
    (SchemaForm::String, "pattern", EQUAL, PatternAdded, PatternChanged),
    (SchemaForm::Array, "minItems", LOWER, MinItemsAdded, MinItemsIncreased),
    (SchemaForm::Array, "maxItems", UPPER, MaxItemsAdded, MaxItemsDecreased),
    (SchemaForm::Array, "minContains", LOWER, MinContainsAdded, MinContainsIncreased),
    (SchemaForm::Array, "maxContains", UPPER, MaxContainsAdded, MaxContainsDecreased),
    (SchemaForm::Array, "uniqueItems", EQUAL, UniqueItemsAdded, UniqueItemsAdded),
    (SchemaForm::Object, "minProperties", LOWER, MinPropertiesAdded, MinPropertiesIncreased),
    (SchemaForm::Object, "maxProperties", UPPER, MaxPropertiesAdded, MaxPropertiesDecreased),
    (SchemaForm::Const, "const", EQUAL, EnumArrayChanged, EnumArrayChanged),
];

fn restriction(part: SchemaPart<'_>, keyword: &str) -> Option<Value> {
    let value = part.keyword(keyword).cloned();
    match keyword {
        "minContains" | "maxContains" if part.keyword("contains").is_none() => None,
        "minContains" if part.is_modern() => value.or(Some(1.into())),
        "uniqueItems" => value.filter(|value| *value == true),
        // The flags of draft 4 are not compared.
        "exclusiveMinimum" | "exclusiveMaximum" => value.filter(Value::is_number),
        _ => value,
    }
}

impl<'a> JsonComparison<'a, '_> {
    pub(super) fn compare_restrictions(&mut self, pair: &SchemaPair<'a>) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (place, form) = (place(&pair.path), pair.expected.form.family());
        for (_, keyword, rule, added, changed) in RULES.into_iter().filter(|rule| rule.0 == form) {
            let Some(expected) = restriction(pair.expected, keyword) else {
                continue;
            };
            let written = restriction(pair.written, keyword);
            let numbers = expected
                .as_f64()
                .zip(written.as_ref().and_then(Value::as_f64));
            if written.as_ref() == Some(&expected) || numbers.is_some_and(|(a, b)| rule(a, b)) {
                continue;
            }

            let is_multiple = numbers.is_some_and(|(a, b)| a.trunc() % b.trunc() == 0.0);
            let error_type = match written {
                None => added,
                Some(_) if changed == MultipleOfChanged && is_multiple => MultipleOfExpanded,
                Some(_) => changed,
            };
            let found = written.map_or(format!("no {keyword}"), |one| format!("{keyword} {one}"));
            let reason =
                format!("{place} has {keyword} {expected} in {reader}, but {found} in {writer}.");
            let remedies = [
                "Do not add or tighten the restriction.",
                "Keep the restriction.",
            ];
            self.report(error_type, &pair.path, reason, remedies);
        }
        if form == SchemaForm::Enum {
            let texts = |part: SchemaPart<'a>| part.list("enum").iter().map(Value::to_string);
            let allowed: BTreeSet<String> = texts(pair.expected).collect();
            let unknown: Vec<_> = texts(pair.written)
                .filter(|one| !allowed.contains(one))
                .collect();
            if !unknown.is_empty() {
                let possible: BTreeSet<String> = texts(pair.written).collect();
                let error_type = if allowed.is_subset(&possible) {
                    EnumArrayNarrowed
                } else {
                    EnumArrayChanged
                };
                let unknown = listed(&unknown);
                let reason =
                    format!("{place} can be {unknown} in {writer}, which {reader} does not allow.");
                self.report(
                    error_type,
                    &pair.path,
                    reason,
                    ["Keep allowing these values.", "Do not allow more values."],
                );
            }
        }
    }
}
