//! The limits on a schema. They are checked before a library sees the schema, because the libraries recurse.

/// The most bytes of a schema and all schemas that it refers to.
pub const MAX_BUNDLE_BYTES: usize = 4 * 1024 * 1024;
/// The deepest nesting of objects and arrays in the text of an Avro or JSON schema.
pub const MAX_JSON_DEPTH: usize = 96;
/// The deepest nesting of brackets in a `.proto` file, and the most parts of a dotted name.
pub const MAX_PROTO_DEPTH: usize = 30;
/// The most bytes outside ASCII in one string of a `.proto` file. In a debug build, the lexer recurses for each.
pub const MAX_NON_ASCII_STRING_BYTES: usize = 2048;
/// The longest full name of a type. Every member repeats that name, so memory grows with their product.
pub const MAX_NAME_BYTES: usize = 512;
/// The most JSON values in an Avro schema and its references. A value counts once more for each named type around it,
/// because every definition is copied with those inside it.
pub const MAX_AVRO_VALUES: usize = 1_000_000;
/// The most reserved and extension ranges of one Protobuf message or enum.
pub const MAX_PROTO_RANGES: usize = 1000;
/// The most paths along `import public` from one file. The library follows each of them.
pub const MAX_PUBLIC_IMPORT_PATHS: usize = 1000;
/// The most subschemas of a JSON schema. One that is inside the target of a `$ref` counts once more.
pub const MAX_SUBSCHEMAS: usize = 100_000;
/// The longest chain of `$ref`, `allOf` and similar keywords that apply to one value.
pub const MAX_IN_PLACE_DEPTH: usize = 32;
/// The most subschemas that apply to one value through such keywords.
pub const MAX_IN_PLACE_SUBSCHEMAS: usize = 10_000;
/// The most different regular expressions in a JSON schema, and the compiled size of each.
pub const MAX_PATTERNS: usize = 256;
pub const MAX_PATTERN_BYTES: usize = 2 * 1024 * 1024;
/// How many subschemas the validation of one value may visit, and how deeply.
pub const MAX_VALIDATION_STEPS: usize = 1_000_000;
pub const MAX_VALIDATION_DEPTH: usize = 256;
/// The most reasons that one compatibility check reports.
pub const MAX_REASONS: usize = 50;
/// How many types, fields and subschemas the comparison of two schemas may visit.
pub const MAX_COMPARISON_STEPS: usize = 1_000_000;
/// How many choices among the alternatives of `oneOf` and `anyOf` may depend on each other.
pub const MAX_CHOICE_DEPTH: usize = 64;
/// The most characters of a message, which may quote a large part of a schema or a value.
pub const MAX_MESSAGE_CHARS: usize = 500;
