//! Whether one Protobuf schema can read the records of another. The rules are those of Confluent's registry: fields
//! are matched by number, and messages by their name without the package.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{
    FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::lenient::declared_syntax;
use super::printer::real_oneof;
use crate::error_type::{EnclosingTypes, ErrorType};
use crate::reasons::{ReasonList, field_path, listed};

struct ProtoComparison<'a, 'r> {
    reader: &'a FileDescriptor,
    writer: &'a FileDescriptor,
    reasons: &'a mut ReasonList<'r>,
    /// The messages that are still to be compared: the reader's and the writer's.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    /// The pairs that have been queued, by their full names.
    queued: BTreeSet<[String; 2]>,
}

pub fn check(reader: &FileDescriptor, writer: &FileDescriptor, reasons: &mut ReasonList<'_>) {
    let mut comparison = ProtoComparison {
        reader,
        writer,
        reasons,
        pending: VecDeque::new(),
        queued: BTreeSet::new(),
    };
    comparison.compare_files();
    while let Some((expected, written)) = comparison.pending.pop_front() {
        if !comparison
            .reasons
            .spend(expected.fields().len() + written.fields().len())
        {
            break;
        }

        // A change in an imported message also counts as a change of the field that leads to it.
        let mut enclosing = EnclosingTypes::default();
        if expected.parent_file() != *reader || written.parent_file() != *writer {
            enclosing = enclosing.adding(ErrorType::FieldNamedTypeChanged);
        }
        comparison.reasons.enclosing = enclosing;
        comparison.compare_messages(&expected, &written);
    }
}

/// A message's name without its package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// The label that a field has in the source. One in a `oneof` has none, and so has a plain field of proto3.
fn written_label(field: &FieldDescriptor) -> Option<&'static str> {
    if field.is_list() {
        Some("repeated")
    } else if field.is_required() {
        Some("required")
    } else {
        let is_optional = field.field_descriptor_proto().proto3_optional()
            || (field.containing_oneof().is_none()
                && declared_syntax(&field.parent_file()) == Syntax::Proto2);
        is_optional.then_some("optional")
    }
}

fn oneof_name(field: &FieldDescriptor) -> Option<String> {
    real_oneof(field).map(|oneof| oneof.name().to_owned())
}

impl ProtoComparison<'_, '_> {
    fn queue(&mut self, expected: MessageDescriptor, written: MessageDescriptor) {
        if self
            .queued
            .insert([&expected, &written].map(|one| one.full_name().to_owned()))
        {
            self.pending.push_back((expected, written));
        }
    }

    fn compare_files(&mut self) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let package = self.reader.package_name();
        if package != self.writer.package_name() {
            let [wanted, found] =
                [self.reader, self.writer].map(|file| match file.package_name() {
                    "" => "no package".to_owned(),
                    name => format!("the package {name}"),
                });
            let reason = format!("{reader} has {wanted}, but {writer} has {found}.");
            self.reasons.add(
                ErrorType::PackageChanged,
                "",
                reason,
                "Keep the package: it is part of every message's name.",
            );
        }
        self.match_messages(self.reader.messages(), self.writer.messages());
    }

    /// Pairs the messages of two files, or those nested in two messages.
    fn match_messages(
        &mut self,
        expected: impl Iterator<Item = MessageDescriptor>,
        written: impl Iterator<Item = MessageDescriptor>,
    ) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let mut expected: BTreeMap<_, _> =
            expected.map(|one| (one.name().to_owned(), one)).collect();
        self.reasons.spend(expected.len());
        for written in written.filter(|one| !one.is_map_entry()) {
            let name = local_name(&written);
            match expected.remove(written.name()) {
                Some(expected) => self.queue(expected, written),
                None => {
                    let reason =
                        format!("{writer} has the message {name}, which {reader} does not know.");
                    let remedy = self.reasons.remedy(
                        "Keep the message.",
                        "Use a BACKWARD level, which allows new messages.",
                    );
                    self.reasons
                        .add(ErrorType::MessageRemoved, name, reason, remedy);
                }
            }
        }
    }

    fn compare_messages(&mut self, expected: &MessageDescriptor, written: &MessageDescriptor) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let name = local_name(expected);
        self.match_messages(expected.child_messages(), written.child_messages());
        for field in expected.fields() {
            let path = field_path(name, field.name());
            // A field that moves into or out of a `oneof` counts as another field.
            let found = written.get_field(field.number());
            let found = found.filter(|found| oneof_name(found) == oneof_name(&field));
            if field.is_required() && found.is_none() {
                let reason = format!(
                    "{reader} requires the field {path}, but records of {writer} may lack it."
                );
                let remedy = self
                    .reasons
                    .remedy("Make it optional.", "Keep the field required.");
                self.reasons
                    .add(ErrorType::RequiredFieldAdded, &path, reason, remedy);
            }
            if let Some(found) = found {
                self.compare_fields(&field, &found, &path);
            }
        }
        for field in written.fields() {
            let path = field_path(name, field.name());
            if field.is_required() && expected.get_field(field.number()).is_none() {
                let reason =
                    format!("{writer} requires the field {path}, but {reader} does not have it.");
                let remedy = self.reasons.remedy("Keep the field.", "Make it optional.");
                self.reasons
                    .add(ErrorType::RequiredFieldRemoved, &path, reason, remedy);
            }
        }
        for oneof in expected.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            self.compare_oneof(&oneof, written, name);
        }
    }

    fn compare_fields(
        &mut self,
        expected: &FieldDescriptor,
        written: &FieldDescriptor,
        path: &str,
    ) {
        let is_number = !matches!(
            written.kind(),
            Kind::String | Kind::Bytes | Kind::Message(_)
        );
        let labels =
            (is_number.then(|| written_label(expected).zip(written_label(written)))).flatten();
        let mismatches = self.compare_types(expected, written);
        if !mismatches.is_empty() {
            let ReasonList { reader, writer, .. } = *self.reasons;
            let (number, wanted, found) =
                (expected.number(), describe(expected), describe(written));
            let reason = format!(
                "the field {path} (number {number}) is {found} in {writer}, but {reader} reads it as {wanted}."
            );
            let remedy = "Keep the type, or give the field a new number.";
            for error_type in mismatches {
                self.reasons.add(error_type, path, reason.clone(), remedy);
            }
        } else if let Some((wanted, found)) = labels.filter(|(wanted, found)| wanted != found) {
            let ReasonList { reader, writer, .. } = *self.reasons;
            let reason =
                format!("the field {path} is {found} in {writer}, but {wanted} in {reader}.");
            self.reasons.add(
                ErrorType::FieldNumericLabelChanged,
                path,
                reason,
                "Keep the label, or give the field a new number.",
            );
        }
    }

    /// How the types differ; those of a map can in both key and value. The contents of messages are compared later.
    fn compare_types(
        &mut self,
        expected: &FieldDescriptor,
        written: &FieldDescriptor,
    ) -> Vec<ErrorType> {
        let (wanted, found) = match (expected.kind(), written.kind()) {
            (Kind::Message(wanted), Kind::Message(found))
                if expected.is_map() == written.is_map() =>
            {
                (wanted, found)
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => {
                return vec![ErrorType::FieldKindChanged];
            }
            (wanted, found) if encoding(&wanted) == encoding(&found) => return Vec::new(),
            _ => return vec![ErrorType::FieldScalarKindChanged],
        };

        if expected.is_map() {
            let parts = |entry: &MessageDescriptor| {
                [entry.map_entry_key_field(), entry.map_entry_value_field()]
            };
            let pairs = parts(&wanted).into_iter().zip(parts(&found));
            return pairs
                .flat_map(|(expected, written)| self.compare_types(&expected, &written))
                .collect();
        }

        if local_name(&wanted) != local_name(&found) {
            return vec![ErrorType::FieldNamedTypeChanged];
        }
        self.queue(wanted, found);
        Vec::from_iter(
            (expected.is_group() != written.is_group()).then_some(ErrorType::FieldKindChanged),
        )
    }

    fn compare_oneof(
        &mut self,
        oneof: &OneofDescriptor,
        written: &MessageDescriptor,
        message: &str,
    ) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (name, path) = (oneof.name(), field_path(message, oneof.name()));
        let existing = oneof
            .fields()
            .filter_map(|field| written.get_field(field.number()));
        let (grouped, moved): (Vec<_>, Vec<_>) =
            existing.partition(|field| real_oneof(field).is_some());
        let independent = moved.iter().chain(grouped.first());
        let independent: Vec<&str> = independent.map(FieldDescriptor::name).collect();
        if independent.len() > 1 {
            let fields = listed(&independent);
            let reason = format!(
                "records of {writer} can have {fields} together, but the oneof {name} of {reader} keeps only one of them."
            );
            let remedy = self.reasons.remedy(
                "Move at most one existing field, and only into a new oneof.",
                "Keep the fields in the oneof.",
            );
            let error_type = match moved.len() {
                1 => ErrorType::FieldMovedToExistingOneof,
                _ => ErrorType::MultipleFieldsMovedToOneof,
            };
            self.reasons.add(error_type, &path, reason, remedy);
        }
        self.reasons.spend(written.oneofs().len());
        let numbers: BTreeSet<u32> = oneof.fields().map(|field| field.number()).collect();
        for earlier in written.oneofs().filter(|one| one.name() == name) {
            for field in earlier
                .fields()
                .filter(|field| !numbers.contains(&field.number()))
            {
                let field = field.name();
                let reason = format!(
                    "the oneof {name} has the field {field} in {writer}, but not in {reader}, which would see it as not set."
                );
                let remedy = self.reasons.remedy(
                    "Keep the field in the oneof.",
                    "Add the field outside the oneof, or use a BACKWARD level.",
                );
                self.reasons.add(
                    ErrorType::OneofFieldRemoved,
                    &field_path(message, field),
                    reason,
                    remedy,
                );
            }
        }
    }
}

/// Types with the same encoding can read each other's values.
fn encoding(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "varint"
        }
        Kind::Sint32 | Kind::Sint64 => "zigzag",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Message(_) => "message",
    }
}

fn describe(field: &FieldDescriptor) -> String {
    // The debug form of a kind is its name in a `.proto` file.
    match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let (key, value) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            format!("map<{:?}, {:?}>", key.kind(), value.kind())
        }
        kind if field.is_group() => format!("group {kind:?}"),
        kind if field.is_list() => format!("repeated {kind:?}"),
        kind => format!("{kind:?}"),
    }
}
