//! Plausible values for the example of a schema, chosen by the name of the field.

use regex_syntax::hir::{Class, Hir, HirKind};

pub const EXAMPLE_UUID: &str = "3f2b8c1e-7a4d-4e9b-8c55-0d6f1a2b3c4d";
pub const EXAMPLE_DATE: &str = "2026-01-15";
pub const EXAMPLE_INSTANT: &str = "2026-01-15T09:30:00Z";
pub const EXAMPLE_FRACTION: &str = "19.99";
/// After this many values, an example leaves out whatever is optional.
pub const FULL_EXAMPLE_VALUES: usize = 300;
/// The longest text that is made up for a pattern.
const MAX_PATTERN_TEXT_BYTES: usize = 1_000;

/// What a schema says about the values of one field. It only suggests values; encoding decides whether one fits.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct FieldDomain {
    /// The values that the schema lists, each as JSON.
    pub choices: Vec<String>,
    pub min: Option<f64>,
    pub max: Option<f64>,
    /// The decimal places of a number.
    pub scale: Option<usize>,
    /// Kafka Connect's name for the type of an integer, such as `io.debezium.time.MicroTimestamp`.
    pub connect_name: Option<String>,
    /// Whether another value would be wrong although it can be encoded, as inside a `google.protobuf.Any`.
    pub is_fixed: bool,
}

impl FieldDomain {
    pub(crate) fn of_symbols(symbols: impl Iterator<Item = impl AsRef<str>>) -> FieldDomain {
        FieldDomain {
            choices: symbols
                .map(|symbol| format!("\"{}\"", symbol.as_ref()))
                .collect(),
            ..FieldDomain::default()
        }
    }

    pub(crate) fn of_scale(scale: usize) -> FieldDomain {
        FieldDomain {
            scale: Some(scale),
            ..FieldDomain::default()
        }
    }
}

/// The first row whose word ends the field's name applies.
const TEXTS: &[(&str, &str)] = &[
    ("uuid", EXAMPLE_UUID),
    ("email", "ada@example.com"),
    ("url", "https://example.com"),
    ("uri", "https://example.com"),
    ("phone", "+47 555 01 234"),
    ("firstname", "Ada"),
    ("lastname", "Berg"),
    ("name", "Ada Berg"),
    ("street", "Storgata 1"),
    ("city", "Oslo"),
    ("country", "NO"),
    ("currency", "EUR"),
    ("date", EXAMPLE_DATE),
    ("id", "a-1001"),
    ("sku", "sku-42"),
];

pub fn example_text(field: &str) -> &'static str {
    let field = field.to_lowercase().replace(['_', '-'], "");
    let row = TEXTS.iter().find(|(word, _)| field.ends_with(word));
    row.map_or("text", |(_, text)| text)
}

/// A text for a regular expression, which repeats its parts `repeats` times where it leaves a choice.
pub fn text_for_pattern(pattern: &str, repeats: u32) -> Option<String> {
    part_text(&regex_syntax::parse(pattern).ok()?, repeats)
}

fn part_text(part: &Hir, repeats: u32) -> Option<String> {
    let text = match part.kind() {
        HirKind::Empty | HirKind::Look(_) => String::new(),
        HirKind::Literal(literal) => String::from_utf8(literal.0.to_vec()).ok()?,
        HirKind::Class(Class::Bytes(_)) => return None,
        HirKind::Class(Class::Unicode(class)) => {
            let has = |letter: &char| {
                class
                    .iter()
                    .any(|range| (range.start()..=range.end()).contains(letter))
            };
            // Digits come first, because a template can vary them.
            let usual = ['1', 'A', 'a'].into_iter().find(has);
            usual.unwrap_or(class.ranges().first()?.end()).to_string()
        }
        HirKind::Repetition(repetition) => {
            let count = repeats
                .min(repetition.max.unwrap_or(repeats))
                .max(repetition.min);
            part_text(&repetition.sub, repeats)?
                .repeat((count as usize).min(MAX_PATTERN_TEXT_BYTES))
        }
        HirKind::Capture(group) => part_text(&group.sub, repeats)?,
        HirKind::Concat(parts) => parts
            .iter()
            .map(|part| part_text(part, repeats))
            .collect::<Option<String>>()?,
        HirKind::Alternation(parts) => part_text(parts.first()?, repeats)?,
    };
    (text.len() <= MAX_PATTERN_TEXT_BYTES).then_some(text)
}
