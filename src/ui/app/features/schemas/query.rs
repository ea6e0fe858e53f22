//! What the window derives from registered schemas: their lines, the differences between two, and whether a new one may
//! follow a subject's versions.
//!
//! These functions parse schemas, so their callers keep the results.

use std::time::Duration;

use klar_model::{
    CompatibilityLevel, RegistrySnapshot, SchemaSource, SubjectVersion, one_line, plain_text,
};
use klar_query::format;
use klar_schema::{
    CompatibilityPolicy, LabelledSchema, ParsedSchema, SchemaIncompatibility, check_reader,
    check_with_policy, pretty_text,
};
use similar::{ChangeTag, TextDiff};

/// A longer line is continued on the next one, so that no row takes long to lay out.
const MAX_LINE_CHARS: usize = 400;
/// A diff shows all of a schema with up to this many lines.
const MAX_UNFOLDED_LINES: usize = 40;
/// A diff of a longer schema shows only this many lines around each change.
const CONTEXT_LINES: usize = 8;
/// After this time, a diff settles for a result that is correct but not the shortest.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaLineKind {
    Unchanged,
    Added,
    Removed,
    /// A note in place of lines that are left out.
    Omitted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaLine {
    pub kind: SchemaLineKind,
    /// `None` for a removed line, a note, and the continuation of a long line.
    pub number: Option<usize>,
    pub text: String,
}

/// The result of a compatibility check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompatibilityVerdict {
    pub is_good: bool,
    pub sentence: String,
    pub problems: Vec<SchemaIncompatibility>,
}

impl CompatibilityVerdict {
    fn good(sentence: String) -> CompatibilityVerdict {
        CompatibilityVerdict {
            is_good: true,
            ..CompatibilityVerdict::bad(sentence, Vec::new())
        }
    }

    pub fn bad(sentence: String, problems: Vec<SchemaIncompatibility>) -> CompatibilityVerdict {
        CompatibilityVerdict {
            is_good: false,
            sentence,
            problems,
        }
    }
}

/// A version's text, or the changes between two versions with whether each can read the other's records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaListing {
    pub lines: Vec<SchemaLine>,
    pub verdicts: Vec<CompatibilityVerdict>,
}

/// What a compatibility level requires of a new version.
pub fn level_sentence(level: CompatibilityLevel) -> &'static str {
    match level {
        CompatibilityLevel::None => {
            "Any schema is accepted, even one that breaks existing consumers."
        }
        CompatibilityLevel::Backward => {
            "A new version must be able to read records of the latest one, so upgrade consumers first."
        }
        CompatibilityLevel::BackwardTransitive => {
            "A new version must be able to read records of all earlier ones, so upgrade consumers first."
        }
        CompatibilityLevel::Forward => {
            "The latest version must be able to read records of a new one, so upgrade producers first."
        }
        CompatibilityLevel::ForwardTransitive => {
            "All earlier versions must be able to read records of a new one, so upgrade producers first."
        }
        CompatibilityLevel::Full => {
            "A new version and the latest one must be able to read each other's records, so upgrade in any order."
        }
        CompatibilityLevel::FullTransitive => {
            "A new version and all earlier ones must be able to read each other's records, so upgrade in any order."
        }
    }
}

fn push_line(lines: &mut Vec<SchemaLine>, kind: SchemaLineKind, number: Option<usize>, text: &str) {
    let shown = plain_text(text.trim_end()).replace('\t', "    ");
    let (mut rest, mut number) = (shown.as_str(), number);
    loop {
        let end = rest.char_indices().nth(MAX_LINE_CHARS);
        let (text, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
        let (number, text) = (number.take(), text.to_owned());
        lines.push(SchemaLine { kind, number, text });
        if after.is_empty() {
            return;
        }
        rest = after;
    }
}

/// A text as numbered lines.
pub fn numbered_lines(text: &str) -> Vec<SchemaLine> {
    let mut lines = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        push_line(&mut lines, SchemaLineKind::Unchanged, Some(number), line);
    }
    lines
}

/// Lists a version, or its differences from another one. A diff always leads from the older version to the newer.
pub fn list_version(
    registry: &RegistrySnapshot,
    shown: &SubjectVersion,
    compared: Option<&SubjectVersion>,
) -> SchemaListing {
    let Some(compared) = compared else {
        return SchemaListing {
            lines: numbered_lines(&pretty_text(&shown.schema)),
            verdicts: Vec::new(),
        };
    };
    let mut both = [shown, compared];
    both.sort_by_key(|one| one.version);
    let [older, newer] = both;
    let verdicts = mutual_verdicts(registry, older, newer);
    SchemaListing {
        lines: diff_lines(
            &comparable_text(&older.schema),
            &comparable_text(&newer.schema),
        ),
        verdicts: verdicts.unwrap_or_else(|why| vec![CompatibilityVerdict::bad(why, Vec::new())]),
    }
}

/// The schema's text followed by its references, since two versions may differ only in those.
fn comparable_text(source: &SchemaSource) -> String {
    let references = source.references.iter().map(|one| {
        let (name, subject) = (one_line(&one.name), one_line(&one.subject));
        format!("// Reference: {name} is {subject} v{}\n", one.version)
    });
    let text = format!("{}\n", pretty_text(source).trim_end());
    std::iter::once(text).chain(references).collect()
}

fn diff_lines(older: &str, newer: &str) -> Vec<SchemaLine> {
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(older, newer);
    let (mut lines, mut next_index) = (Vec::new(), 0);
    let omit = |lines: &mut Vec<SchemaLine>, count: usize| {
        if count > 0 {
            let note = format::pluralize(count as u64, "unchanged line");
            push_line(lines, SchemaLineKind::Omitted, None, &note);
        }
    };
    let context = match diff.new_len() {
        0..=MAX_UNFOLDED_LINES => MAX_UNFOLDED_LINES,
        _ => CONTEXT_LINES,
    };
    for operation in diff.grouped_ops(context).iter().flatten() {
        for change in diff.iter_changes(operation) {
            if let Some(index) = change.new_index() {
                omit(&mut lines, index.saturating_sub(next_index));
                next_index = index + 1;
            }
            let kind = match change.tag() {
                ChangeTag::Equal => SchemaLineKind::Unchanged,
                ChangeTag::Delete => SchemaLineKind::Removed,
                ChangeTag::Insert => SchemaLineKind::Added,
            };
            let number = change.new_index().map(|index| index + 1);
            push_line(&mut lines, kind, number, change.value());
        }
    }
    omit(&mut lines, diff.new_len().saturating_sub(next_index));
    lines
}

fn parse(registry: &RegistrySnapshot, source: &SchemaSource) -> Result<ParsedSchema, String> {
    let bundle = registry.bundle(source.clone());
    let bundle = bundle.map_err(|why| why.to_string())?;
    ParsedSchema::parse(&bundle).map_err(|why| why.to_string())
}

/// A registered version, parsed, with what messages call it.
fn parse_version(
    registry: &RegistrySnapshot,
    version: &SubjectVersion,
) -> Result<(String, ParsedSchema), String> {
    let label = format!("version {}", version.version);
    match parse(registry, &version.schema) {
        Ok(schema) => Ok((label, schema)),
        Err(why) => Err(format!("klar cannot check {label}: {why}")),
    }
}

fn labelled((label, schema): &(String, ParsedSchema)) -> LabelledSchema<'_> {
    LabelledSchema { label, schema }
}

fn mutual_verdicts(
    registry: &RegistrySnapshot,
    older: &SubjectVersion,
    newer: &SubjectVersion,
) -> Result<Vec<CompatibilityVerdict>, String> {
    let (older, newer) = (
        parse_version(registry, older)?,
        parse_version(registry, newer)?,
    );
    let (older, newer) = (labelled(&older), labelled(&newer));
    let directions = [("Backward", newer, older), ("Forward", older, newer)];
    let verdicts = directions.map(|(direction, reader, writer)| {
        let problems = check_reader(reader, writer);
        let can = if problems.is_empty() { "can" } else { "cannot" };
        let (reader, writer) = (reader.label, writer.label);
        CompatibilityVerdict {
            is_good: problems.is_empty(),
            sentence: format!("{direction}: {reader} {can} read records of {writer}."),
            problems,
        }
    });
    Ok(verdicts.into())
}

/// Whether the registry would register `source` as a new version of the subject, and why not.
pub fn check_new_version(
    registry: &RegistrySnapshot,
    subject: &str,
    source: &SchemaSource,
) -> CompatibilityVerdict {
    let refuse = |sentence| CompatibilityVerdict::bad(sentence, Vec::new());
    let rules = (registry.subject(subject)).map_or(&registry.rules, |subject| &subject.rules);
    let checked = parse(registry, source).and_then(|schema| {
        schema
            .check_new(!rules.allows_invalid_defaults)
            .map_err(|why| why.to_string())?;
        Ok(schema)
    });
    let new = match checked {
        Ok(schema) => ("the new schema".to_owned(), schema),
        Err(why) => return refuse(format!("Invalid schema: {why}")),
    };
    let Some((subject, latest)) = registry
        .subject(subject)
        .and_then(|subject| Some((subject, subject.version(None)?)))
    else {
        return CompatibilityVerdict::good("The schema is valid.".into());
    };
    let level = subject.compatibility.unwrap_or(registry.compatibility);
    let mut compared: Vec<_> = subject.versions.iter().collect();
    compared.retain(|one| rules.ignored_versions.binary_search(&one.version).is_err());
    if !level.is_transitive() {
        compared = compared.pop().into_iter().collect();
    }
    let earlier = compared
        .iter()
        .map(|version| parse_version(registry, version));
    let earlier = match earlier.collect::<Result<Vec<_>, _>>() {
        Ok(earlier) => earlier,
        // A remote registry may accept schemas that klar does not, so it gets to decide.
        Err(why) => return CompatibilityVerdict::good(format!("The schema is valid, but {why}")),
    };
    let is_same = |(_, schema): &(String, ParsedSchema)| {
        source.references == latest.schema.references
            && schema.canonical_form(false) == new.1.canonical_form(false)
    };
    if compared.last() == Some(&latest) && earlier.last().is_some_and(is_same) {
        return refuse(format!("No changes from version {} yet.", latest.version));
    }
    let earlier: Vec<_> = earlier.iter().map(labelled).collect();
    let policy = if rules.is_lenient {
        CompatibilityPolicy::Lenient
    } else {
        CompatibilityPolicy::Strict
    };
    let problems = check_with_policy(level, policy, labelled(&new), &earlier);
    let name = level.name();
    if level == CompatibilityLevel::None {
        CompatibilityVerdict::good(format!("The schema is valid. {name} requires no more."))
    } else if problems.is_empty() {
        CompatibilityVerdict::good(format!("The new schema is {name} compatible."))
    } else {
        CompatibilityVerdict::bad(
            format!("The new schema is not {name} compatible."),
            problems,
        )
    }
}
