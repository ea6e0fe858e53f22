//! Whether one Avro schema can read the records of another, by the specification's "Schema Resolution".
//!
//! As in Apache Avro's Java `SchemaCompatibility`, a logical type counts as the type that it is stored in. The check
//! of `apache-avro` is not used: it stops at the first reason, and compares references only by name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use apache_avro::Schema;
use apache_avro::schema::{EnumSchema, RecordSchema, UuidSchema};

use super::{AvroSchema, fixed_of};
use crate::error_type::{EnclosingTypes, ErrorType};
use crate::reasons::{ReasonList, field_path, listed, place};

struct AvroComparison<'a, 'r> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    reasons: &'a mut ReasonList<'r>,
    /// The types that are still to be compared: the reader's, the writer's, their path and the types around them.
    pending: VecDeque<(&'a Schema, &'a Schema, String, EnclosingTypes)>,
    /// The full names of the pairs of records that have been compared. This ends recursion.
    compared: BTreeSet<(&'a str, &'a str)>,
}

pub fn check(reader: &AvroSchema, writer: &AvroSchema, reasons: &mut ReasonList<'_>) {
    let mut comparison = AvroComparison {
        reader,
        writer,
        reasons,
        pending: VecDeque::new(),
        compared: BTreeSet::new(),
    };
    comparison.queue(&reader.root, &writer.root, String::new());
    while let Some((expected, written, path, enclosing)) = comparison.pending.pop_front() {
        if !comparison.reasons.spend(1) {
            break;
        }
        comparison.reasons.enclosing = enclosing;
        comparison.compare(
            reader.definition(expected),
            writer.definition(written),
            &path,
        );
    }
}

impl<'a> AvroComparison<'a, '_> {
    fn queue(&mut self, expected: &'a Schema, written: &'a Schema, path: String) {
        let enclosing = self.reasons.enclosing.clone();
        self.pending.push_back((expected, written, path, enclosing));
    }

    fn compare(&mut self, expected: &'a Schema, written: &'a Schema, path: &str) {
        // Of a reader's union, Java reports only that no branch fits, however deep the cause lies.
        let is_union = matches!(expected, Schema::Union(_));
        if is_union {
            self.reasons.enclosing = self
                .reasons
                .enclosing
                .replacing(ErrorType::MissingUnionBranch);
        }

        let (reader_schema, writer_schema) = (self.reader, self.writer);
        let readable: Vec<_> = branches(expected)
            .iter()
            .map(|one| reader_schema.definition(one))
            .collect();
        for branch in branches(written)
            .iter()
            .map(|one| writer_schema.definition(one))
        {
            let aliases = readable
                .iter()
                .filter_map(|one| one.aliases())
                .map(Vec::len);
            if !self.reasons.spend(readable.len() + aliases.sum::<usize>()) {
                return;
            }
            let mut matching = readable.iter().filter(|one| matches(one, branch));
            let same_name = matching.clone().find(|one| one.name() == branch.name());
            match same_name.or_else(|| matching.next()) {
                Some(found) => self.compare_contents(found, branch, path),
                None => {
                    self.report_mismatch(expected, written, branch, path);
                    // Java also compares the contents of a type that was renamed.
                    if !is_union {
                        self.compare_contents(expected, branch, path);
                    }
                }
            }
        }
    }

    /// Reports that nothing in `expected` reads `branch`, which is `written` or a part of that union.
    fn report_mismatch(
        &mut self,
        expected: &Schema,
        written: &Schema,
        branch: &Schema,
        path: &str,
    ) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (place, wanted, found) = (place(path), describe(expected), describe(branch));
        let is_union = matches!(written, Schema::Union(_));
        let verb = if is_union { "can be" } else { "is" };
        let reason =
            format!("{place} {verb} {found} in {writer}, but {reader} reads only {wanted}.");
        let is_renamed = stored_type(expected) == stored_type(branch);
        let error_type = if is_renamed {
            ErrorType::NameMismatch
        } else {
            ErrorType::TypeMismatch
        };

        let remedy = match branch.name() {
            Some(name) if is_renamed => {
                let alias = format!("Keep the name, or add \"aliases\": [\"{name}\"] to the type.");
                self.reasons.remedy(&alias, "Keep the name.").to_owned()
            }
            _ if is_union => {
                let (keep, remove) = (
                    format!("Keep {found} in a union."),
                    format!("Do not allow {found} here."),
                );
                self.reasons.remedy(&keep, &remove).to_owned()
            }
            _ => "Keep the type, or use a new field with a default value.".to_owned(),
        };
        self.reasons.add(error_type, path, reason, &remedy);
    }

    fn compare_contents(&mut self, expected: &'a Schema, written: &'a Schema, path: &str) {
        match (expected, written) {
            (Schema::Array(expected), Schema::Array(written)) => {
                self.queue(&expected.items, &written.items, field_path(path, "[]"));
            }
            (Schema::Map(expected), Schema::Map(written)) => {
                self.queue(&expected.types, &written.types, field_path(path, "*"));
            }
            (Schema::Record(expected), Schema::Record(written)) => {
                self.compare_records(expected, written, path)
            }
            (Schema::Enum(expected), Schema::Enum(written)) => {
                self.compare_enums(expected, written, path)
            }
            _ => {
                if let (Some(expected), Some(written)) = (fixed_of(expected), fixed_of(written))
                    && expected.size != written.size
                {
                    let ReasonList { reader, writer, .. } = *self.reasons;
                    let (place, wanted, found) = (place(path), expected.size, written.size);
                    let reason = format!(
                        "{place} has {found} bytes in {writer}, but {reader} reads {wanted}."
                    );
                    self.reasons
                        .add(ErrorType::FixedSizeMismatch, path, reason, "Keep the size.");
                }
            }
        }
    }

    fn compare_records(
        &mut self,
        expected: &'a RecordSchema,
        written: &'a RecordSchema,
        path: &str,
    ) {
        if !self
            .compared
            .insert((expected.name.as_ref(), written.name.as_ref()))
        {
            return;
        }
        self.reasons
            .spend(expected.lookup.len() + written.fields.len());
        let ReasonList { reader, writer, .. } = *self.reasons;
        // The library's `lookup` includes the writer's aliases, which do not count.
        let by_name: BTreeMap<_, _> = written
            .fields
            .iter()
            .map(|field| (&field.name, field))
            .collect();
        for field in &expected.fields {
            let path = field_path(path, &field.name);
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            match names.find_map(|name| by_name.get(name)) {
                Some(found) => self.queue(&field.schema, &found.schema, path),
                None if field.default.is_some() => {}
                None => {
                    let reason = format!(
                        "{reader} needs the field {path} and has no default for it, but records of {writer} lack it."
                    );
                    let remedy = self.reasons.remedy(
                        "Give it a default value.",
                        "Keep the field. Only a field with a default value can be removed.",
                    );
                    // Java compares an enum that has a default symbol with the writer's whole record.
                    let error_type = match self.reader.definition(&field.schema) {
                        Schema::Enum(EnumSchema {
                            default: Some(_), ..
                        }) => ErrorType::TypeMismatch,
                        _ => ErrorType::ReaderFieldMissingDefaultValue,
                    };
                    self.reasons.add(error_type, &path, reason, remedy);
                }
            }
        }
    }

    fn compare_enums(&mut self, expected: &EnumSchema, written: &EnumSchema, path: &str) {
        self.reasons
            .spend(expected.symbols.len() + written.symbols.len());
        let known: BTreeSet<_> = expected.symbols.iter().collect();
        let unknown: Vec<_> = written
            .symbols
            .iter()
            .filter(|one| !known.contains(one))
            .collect();
        if unknown.is_empty() || expected.default.is_some() {
            return;
        }
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (place, symbols) = (place(path), listed(&unknown));
        let reason = format!("{place} can be {symbols} in {writer}, which {reader} does not know.");
        let remedy = self.reasons.remedy(
            "Keep the symbols, or give the enum a default symbol.",
            "Give the enum a default symbol in one version, and add symbols in a later one.",
        );
        self.reasons
            .add(ErrorType::MissingEnumSymbols, path, reason, remedy);
    }
}

fn branches(schema: &Schema) -> &[Schema] {
    match schema {
        Schema::Union(union) => union.variants(),
        _ => std::slice::from_ref(schema),
    }
}

/// Whether a reader's type is meant for a writer's, without regard to what they contain.
fn matches(expected: &Schema, written: &Schema) -> bool {
    let has_name = match (expected.name(), written.name()) {
        (Some(own), Some(name)) => {
            let mut aliases = expected.aliases().into_iter().flatten();
            own.name() == name.name()
                || aliases.any(|alias| {
                    (alias.namespace(), alias.name()) == (name.namespace(), name.name())
                })
        }
        _ => true,
    };
    match (stored_type(written), stored_type(expected)) {
        ("int", "long" | "float" | "double")
        | ("long", "float" | "double")
        | ("float", "double")
        | ("string", "bytes")
        | ("bytes", "string") => true,
        (written, expected) => written == expected && has_name,
    }
}

/// The type without its logical type.
pub fn stored_type(schema: &Schema) -> &'static str {
    match schema {
        _ if fixed_of(schema).is_some() => "fixed",
        Schema::Fixed(_) | Schema::Duration(_) => "fixed",
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Long
        | Schema::TimeMicros
        | Schema::TimestampMillis
        | Schema::TimestampMicros
        | Schema::TimestampNanos
        | Schema::LocalTimestampMillis
        | Schema::LocalTimestampMicros
        | Schema::LocalTimestampNanos => "long",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::String | Schema::Uuid(UuidSchema::String) => "string",
        Schema::Bytes | Schema::Decimal(_) | Schema::BigDecimal | Schema::Uuid(_) => "bytes",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        Schema::Union(_) => "union",
        Schema::Record(_) => "record",
        Schema::Enum(_) => "enum",
        Schema::Ref { .. } => "type",
    }
}

pub fn describe(schema: &Schema) -> String {
    match (schema, schema.name()) {
        (Schema::Union(union), _) if union.variants().is_empty() => "an empty union".to_owned(),
        (Schema::Union(union), _) => {
            listed(&union.variants().iter().map(describe).collect::<Vec<_>>())
        }
        (_, Some(name)) => format!("the {} {name}", stored_type(schema)),
        (_, None) => stored_type(schema).to_owned(),
    }
}
