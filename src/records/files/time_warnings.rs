//! Warnings about the times that klar writes: those that are implausible or cut, and those whose zone or unit it has assumed.
//! Each field gets one of each kind, with its first example.

use indexmap::IndexMap;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use klar_base::typed_time::ImplausibleTime;
use klar_decode::{TimeIssue, TimeIssueKind};
use klar_model::amounts::pluralize;
use klar_model::{FieldPath, PathStep, RecordPart};

use super::{FileRecord, excerpt};

/// Further fields get no warning. The keys of a map are fields, too.
const MAX_WARNINGS: usize = 16;

#[derive(Debug, Clone, Default)]
pub struct TimeWarnings {
    /// By field and aspect. `None` is the record's timestamp, and the elements of a list are one field.
    warnings: IndexMap<(Option<FieldPath>, TimeAspect), FieldTimeWarning>,
    /// The sentence about an implausible time, which stops a write.
    unlikely: Option<String>,
    /// Only its size limits a part of a file, because an earlier part may have a warning that comes late in this one.
    is_part: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum TimeAspect {
    Magnitude,
    Zone,
    Precision,
}

#[derive(Debug, Clone)]
struct FieldTimeWarning {
    text: String,
    repeats: u64,
}

/// Line 0 stands for a record that does not come from a file.
fn in_line(line: u64) -> String {
    match line {
        0 => String::new(),
        _ => format!(" in line {line}"),
    }
}

fn describe(field: &FieldPath, line: u64) -> String {
    format!("The field {}{}", excerpt(&field.to_string()), in_line(line))
}

impl TimeWarnings {
    /// For some records of a file, whose warnings go into [`TimeWarnings::merge`].
    pub(super) fn for_part_of_file() -> TimeWarnings {
        TimeWarnings {
            is_part: true,
            ..TimeWarnings::default()
        }
    }

    /// Adds the warnings of the next part of a file.
    pub(super) fn merge(&mut self, part: TimeWarnings) {
        for (subject, warning) in part.warnings {
            if let Some(known) = self.warnings.get_mut(&subject) {
                known.repeats += warning.repeats + 1;
            } else if self.warnings.len() < MAX_WARNINGS {
                self.warnings.insert(subject, warning);
            }
        }
    }

    pub fn add_timestamp(&mut self, record: &FileRecord) {
        if let Some(ms) = record.timestamp_ms
            && let Some(time) = ImplausibleTime::of_ms(ms)
        {
            self.add_unlikely(None, record.line, &format!("is {ms}, which means {time}"));
        }
    }

    fn add_unlikely(&mut self, field: Option<&FieldPath>, line: u64, predicate: &str) {
        let sentence = |line| match field {
            Some(field) => format!("{} {predicate}", describe(field, line)),
            None => format!("The timestamp{} {predicate}", in_line(line)),
        };
        self.add(field, TimeAspect::Magnitude, || sentence(line));
        // The failure of a write names the line itself.
        self.unlikely.get_or_insert_with(|| sentence(0));
    }

    /// The sentence about the first implausible time since the last call.
    pub(super) fn take_unlikely(&mut self) -> Option<String> {
        self.unlikely.take()
    }

    pub fn add_fields(
        &mut self,
        part: RecordPart,
        line: u64,
        zone: Option<&TimeZone>,
        issues: Vec<TimeIssue>,
    ) {
        for TimeIssue { path, given, kind } in issues {
            let field = FieldPath { part, steps: path };
            match kind {
                TimeIssueKind::NoZone => self.add_assumed_zone(&field, line, zone),
                TimeIssueKind::Implausible(time) => {
                    self.add_unlikely(
                        Some(&field),
                        line,
                        &format!("is {given}, which means {time}"),
                    );
                }
                TimeIssueKind::Cut(unit) => self.add(Some(&field), TimeAspect::Precision, || {
                    let field = describe(&field, line);
                    format!("{field} is {given}, and is cut to the schema's {unit}.")
                }),
            }
        }
    }

    pub(super) fn add_assumed_zone(
        &mut self,
        field: &FieldPath,
        line: u64,
        zone: Option<&TimeZone>,
    ) {
        self.add(Some(field), TimeAspect::Zone, || {
            let field = describe(field, line);
            let zone = zone.and_then(TimeZone::iana_name).unwrap_or("UTC");
            format!("{field} has no time zone, and is read as a time in {zone}.")
        });
    }

    pub(super) fn add_guessed_unit(
        &mut self,
        field: &FieldPath,
        line: u64,
        number: &str,
        time: Timestamp,
    ) {
        self.add(Some(field), TimeAspect::Magnitude, || {
            format!(
                "{} is {}, which is read by its size as {time}, and not in the field's unit.",
                describe(field, line),
                excerpt(number)
            )
        });
    }

    fn add(
        &mut self,
        field: Option<&FieldPath>,
        aspect: TimeAspect,
        text: impl FnOnce() -> String,
    ) {
        let mut field = field.cloned();
        if let Some(field) = &mut field {
            field
                .steps
                .retain(|step| matches!(step, PathStep::Field(_)));
        }

        let subject = (field, aspect);
        if let Some(known) = self.warnings.get_mut(&subject) {
            known.repeats += 1;
        } else if self.is_part || self.warnings.len() < MAX_WARNINGS {
            let text = text();
            let warning = FieldTimeWarning { text, repeats: 0 };
            self.warnings.insert(subject, warning);
        }
    }

    /// The warnings in the order in which they arose, each about its first time only.
    pub fn first_examples(&self) -> impl Iterator<Item = &str> {
        self.warnings.values().map(|warning| warning.text.as_str())
    }

    /// The warnings, with how often each applies.
    pub fn counted(&self) -> Vec<String> {
        let with_count = |FieldTimeWarning { text, repeats }: &FieldTimeWarning| match repeats {
            0 => text.clone(),
            _ => format!(
                "{text} The same goes for {}.",
                pluralize(*repeats, "later time")
            ),
        };
        self.warnings.values().map(with_count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_file_add_up_to_its_warnings() {
        let mut whole = TimeWarnings::default();
        let mut merged = TimeWarnings::default();

        // The second part has many other fields before it comes to those of the first.
        for numbers in [vec![0, 1, 0], Vec::from_iter((0..999).rev().chain(0..40))] {
            let mut part = TimeWarnings::for_part_of_file();
            for (line, number) in (1..).zip(numbers) {
                let field = FieldPath {
                    part: RecordPart::Value,
                    steps: vec![PathStep::Field(format!("at{number}"))],
                };
                whole.add_assumed_zone(&field, line, None);
                part.add_assumed_zone(&field, line, None);
            }
            merged.merge(part);
        }

        assert_eq!(merged.counted(), whole.counted());
        assert_eq!(merged.counted().len(), MAX_WARNINGS);
    }
}
