//! Collects the reasons why one schema cannot read the records of another, and bounds the comparison's work.

use std::collections::BTreeSet;

use crate::error_type::{EnclosingTypes, ErrorType};
use crate::limits::{MAX_COMPARISON_STEPS, MAX_MESSAGE_CHARS, MAX_REASONS};
use crate::shortened;

/// One reason why a consumer with one schema cannot read records written with another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaIncompatibility {
    /// The field, such as `customer.city`; empty for the whole schema.
    pub field: String,
    /// A sentence that names both schemas by their labels.
    pub reason: String,
    /// A sentence on what would make them compatible; it may be empty.
    pub remedy: String,
    error_types: BTreeSet<ErrorType>,
}

impl SchemaIncompatibility {
    /// What Confluent's registry calls this incompatibility. There is at least one name.
    pub fn error_types(&self) -> impl Iterator<Item = ErrorType> {
        self.error_types.iter().copied()
    }
}

/// Which of two schemas is new. A remedy can change only that one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewSchema {
    Reader,
    Writer,
}

pub struct ReasonList<'a> {
    /// The labels of the two schemas.
    pub reader: &'a str,
    pub writer: &'a str,
    /// The types around those that are being compared.
    pub enclosing: EnclosingTypes,
    new: NewSchema,
    found: Vec<SchemaIncompatibility>,
    steps: usize,
}

impl<'a> ReasonList<'a> {
    pub fn new(reader: &'a str, writer: &'a str, new: NewSchema) -> ReasonList<'a> {
        ReasonList {
            reader,
            writer,
            enclosing: EnclosingTypes::default(),
            new,
            found: Vec::new(),
            steps: 0,
        }
    }

    /// Picks the remedy for the schema that is new.
    pub fn remedy<'r>(&self, if_reader_is_new: &'r str, if_writer_is_new: &'r str) -> &'r str {
        match self.new {
            NewSchema::Reader => if_reader_is_new,
            NewSchema::Writer => if_writer_is_new,
        }
    }

    pub fn add(&mut self, error_type: ErrorType, field: &str, mut reason: String, remedy: &str) {
        if let Some(first) = reason.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        let added = SchemaIncompatibility {
            field: field.to_owned(),
            reason: shortened(&reason, MAX_MESSAGE_CHARS),
            remedy: shortened(remedy, MAX_MESSAGE_CHARS),
            error_types: self.enclosing.around(error_type),
        };

        let same = (self.found.iter_mut())
            .find(|known| known.field == added.field && known.reason == added.reason);
        if let Some(same) = same {
            same.error_types.extend(added.error_types);
        } else if self.found.len() < MAX_REASONS {
            self.found.push(added);
        }
    }

    /// Counts work, and returns whether the comparison may go on.
    pub fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= MAX_COMPARISON_STEPS && self.found.len() < MAX_REASONS
    }

    /// A comparison that was cut short counts as incompatible, because nothing has shown that it is safe.
    pub fn finish(mut self) -> Vec<SchemaIncompatibility> {
        if self.steps > MAX_COMPARISON_STEPS {
            let reason = format!(
                "{} and {} are too complex to compare.",
                self.reader, self.writer
            );
            self.enclosing = EnclosingTypes::default();
            self.add(
                ErrorType::ComparisonTooComplex,
                "",
                reason,
                "Simplify the schema, or set the subject's level to NONE.",
            );
        }
        self.found
    }
}

/// The path of a field below `parent`. A long path keeps only its end, because types can form very long chains.
pub fn field_path(parent: &str, name: &str) -> String {
    const MAX_PATH_BYTES: usize = 200;
    let name = &name[..name.floor_char_boundary(MAX_PATH_BYTES)];
    let dot = if parent.is_empty() || name.starts_with('[') {
        ""
    } else {
        "."
    };
    let path = format!("{parent}{dot}{name}");
    match path.len().saturating_sub(MAX_PATH_BYTES) {
        0 => path,
        excess => format!("…{}", &path[path.ceil_char_boundary(excess)..]),
    }
}

/// What a sentence calls the value at a path.
pub fn place(path: &str) -> String {
    match path {
        "" => "the value".to_owned(),
        _ => format!("the field {path}"),
    }
}

/// A few of the items, as in `A, B and 7 more`.
pub fn listed(items: &[impl std::fmt::Display]) -> String {
    const MAX_LISTED: usize = 5;
    klar_base::word_lists::join_at_most(items, MAX_LISTED)
}
