//! Plausible values for the example of a schema, chosen by the name of the field.

pub const EXAMPLE_UUID: &str = "3f2b8c1e-7a4d-4e9b-8c55-0d6f1a2b3c4d";
pub const EXAMPLE_DATE: &str = "2026-01-15";
pub const EXAMPLE_INSTANT: &str = "2026-01-15T09:30:00Z";
pub const EXAMPLE_FRACTION: &str = "19.99";
/// After this many values, an example leaves out whatever is optional.
pub const FULL_EXAMPLE_VALUES: usize = 300;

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
