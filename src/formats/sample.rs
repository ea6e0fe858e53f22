//! Detects from a file's beginning its encoding, format, separator and header, and each column's role.

use std::collections::{BTreeMap, BTreeSet};

use encoding_rs::{Encoding, UTF_8, X_USER_DEFINED};
use klar_inspect::{Column, ColumnUse, FileFormat, FileReading};

use super::columns::Columns;
use super::dumps::{self, DumpFormat};
use super::encoding::{self, Decoding};
use super::json::{self, Values};
use super::lines::Lines;
use super::numbers::Numbers;
use super::reader::{Source, Table};
use super::rows::Row;
use super::table::{self, Kind};
use super::{COLUMNS, FileRecord, RecordReader, Wrong, names};

/// Records that a sample shows.
const RECORDS: usize = 50;
/// Fields of each column that a sample shows.
const EXAMPLES: usize = 10;
/// Fields from which the roles of columns are detected. Short rows below many names would otherwise take gigabytes.
const DETECTION_FIELDS: usize = 1024 * 1024;

/// What the beginning of a file shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// What was wished stays, everything else is found out. Only `date_order` may stay open: where no date needs it.
    pub reading: FileReading,
    /// The first fields of each column as text, from the same records for all columns.
    pub examples: Vec<Vec<String>>,
    /// The first ones.
    pub records: Vec<FileRecord>,
    /// Partitions that a topic needs for those that the sample names.
    pub partitions: i32,
    /// The first thing that cannot be read, if any.
    pub wrong: Option<Wrong>,
    /// What was found out and may surprise, as sentences.
    pub notes: Vec<String>,
    /// What [`RecordReader::left_out`] says at the end of the sample.
    pub left_out: Vec<String>,
}

impl Sample {
    /// Adds the caller's option for a table without column names to the note that a line was taken for them.
    pub fn name_header_option(&mut self, option: &str) {
        let mut notes = self.notes.iter_mut();
        if let Some(note) = notes.find(|note| note.ends_with(table::READ_AS_NAMES)) {
            *note += &format!(" If it is a record, use {option}.");
        }
    }
}

/// How to read a file that begins like this, ready to do it.
pub struct Found {
    pub reading: FileReading,
    pub encoding: &'static Encoding,
    pub source: Source,
    examples: Vec<Vec<String>>,
    notes: Vec<String>,
}

/// Finds out how a file is written. `beginning` has its first [`super::SAMPLE_BYTES`], or all of it if `is_whole`.
///
/// `Err`: nothing in it can be read, or something must be chosen first, such as its encoding.
pub fn sample(
    file_name: &str,
    beginning: &[u8],
    is_whole: bool,
    wished: &FileReading,
) -> Result<Sample, Wrong> {
    let mut found = find_out(file_name, beginning, is_whole, wished)?;
    let (reading, examples) = (found.reading.clone(), std::mem::take(&mut found.examples));
    let notes = std::mem::take(&mut found.notes);
    let mut reader = RecordReader::of_sample(found, beginning, is_whole);
    let (mut records, mut wrong) = (Vec::new(), None);
    let mut partitions = 0;
    while let Some(next) = reader.next() {
        let named = next.as_ref().ok().and_then(|record| record.partition);
        partitions = partitions.max(named.map_or(0, |named| named.0.saturating_add(1)));
        match next {
            Ok(record) if records.len() < RECORDS => records.push(record),
            Ok(_) => {}
            Err(error) => wrong = wrong.or(Some(error)),
        }
    }
    Ok(Sample {
        reading,
        examples,
        records,
        partitions,
        wrong,
        notes,
        left_out: reader.left_out().to_vec(),
    })
}

/// Everything about how a file is read, from its beginning.
pub fn find_out(
    file_name: &str,
    beginning: &[u8],
    is_whole: bool,
    wished: &FileReading,
) -> Result<Found, Wrong> {
    let label = wished.encoding.as_deref();
    let keeps_bytes = dumps::is_from_kcat(beginning, is_whole)
        && label.is_none_or(|label| Encoding::for_label(label.as_bytes()) == Some(UTF_8));
    let (named, note) = if keeps_bytes {
        (UTF_8, None)
    } else {
        encoding::find(label, beginning, is_whole)?
    };
    let encoding = if keeps_bytes { X_USER_DEFINED } else { named };
    let mut text = String::new();
    // What is wrong in it is reported once reading comes to it.
    let _ = Decoding::new(encoding).decode(beginning, is_whole, &mut text);
    let format = wished
        .format
        .unwrap_or_else(|| find_format(file_name, &text, is_whole));
    let reading = FileReading {
        format: Some(format),
        encoding: Some(named.name().to_lowercase()),
        time_zone: wished.time_zone.clone().or(Some("UTC".to_owned())),
        ..wished.clone()
    };
    let mut found = match format {
        FileFormat::Table => of_table(&text, is_whole, reading)?,
        FileFormat::JsonLines | FileFormat::JsonArray => of_json(&text, is_whole, reading)?,
        FileFormat::Lines => of_lines(&text, reading),
    };
    found.encoding = encoding;
    if keeps_bytes {
        for example in found.examples.iter_mut().flatten() {
            let bytes = dumps::original_bytes(example.as_bytes());
            *example = String::from_utf8_lossy(&bytes).into_owned();
        }
    }
    found.notes.extend(note);
    Ok(found)
}

pub fn find_format(file_name: &str, text: &str, is_whole: bool) -> FileFormat {
    let ending = names::ending(file_name);
    let first = text.lines().find(|line| !line.trim().is_empty());
    let first = first.unwrap_or_default().trim();
    let is_json = first.starts_with(['{', '[']);
    // A line that is a whole object stands for itself where the name does not speak of JSON.
    let is_cut = !is_whole && !text.trim_start().contains(['\n', '\r']);
    let is_value =
        is_json && (json::check(first, 1).is_ok() || (is_cut && json::begins_well(first)));
    match ending.as_str() {
        "json" | "jsonl" | "ndjson" | "geojson" => json_format(text),
        "csv" | "tsv" | "tab" if is_value && first.starts_with('{') => json_format(text),
        "csv" | "tsv" | "tab" => FileFormat::Table,
        "txt" | "log" if is_value => FileFormat::Lines,
        _ if is_json && has_json(text, is_whole) => json_format(text),
        "log" => FileFormat::Lines,
        _ if table::is_table(text, is_whole) => FileFormat::Table,
        _ => FileFormat::Lines,
    }
}

/// Whether text begins with a whole JSON value, or with one that the sample cuts.
fn has_json(text: &str, is_whole: bool) -> bool {
    match Values::new(text.trim_start().starts_with('[')).read(text).1 {
        Some(Ok((line, value))) => json::check(&value, line).is_ok(),
        Some(Err(_)) => false,
        None => !is_whole,
    }
}

/// One array, unless others follow it.
pub fn json_format(text: &str) -> FileFormat {
    let text = text.trim_start();
    if !text.starts_with('[') {
        return FileFormat::JsonLines;
    }
    let (used, first) = Values::new(false).read(text);
    if first.is_some() && !text[used..].trim().is_empty() {
        FileFormat::JsonLines
    } else {
        FileFormat::JsonArray
    }
}

/// The separator that was asked for, that the file names, or that its rows show; and a note about it.
fn separator_of(
    text: &str,
    is_whole: bool,
    wished: Option<char>,
) -> Result<(u8, Option<String>), Wrong> {
    let Some(wished) = wished else {
        let named = table::named_separator(text).map(|named| (named, None));
        return Ok(named.unwrap_or_else(|| table::find_separator(text, is_whole)));
    };
    let Some(separator) = u8::try_from(wished).ok().filter(|byte| can_separate(*byte)) else {
        let why = "cannot be the separator of a table";
        let remedy = "choose a comma, a semicolon, a tab or |";
        return Err(Wrong::new(&wished.to_string(), why, remedy));
    };
    Ok((separator, None))
}

fn of_table(text: &str, is_whole: bool, mut reading: FileReading) -> Result<Found, Wrong> {
    let (separator, note) = separator_of(text, is_whole, reading.separator)?;
    let rows = table::rows_of(text, separator, is_whole);
    let mut layout = table::find_layout(text, &rows, reading.has_header);
    let mut seen = layout.clone();
    let mut records: Vec<&Row> = rows
        .iter()
        .filter(|row| seen.take(row) == Kind::Record)
        .collect();
    let extent = |row: &Row| (0..row.width()).rfind(|at| !row.field(*at).is_empty());
    let widest = match &layout.header {
        // A separator at the end of each row makes no column.
        Some(header) => {
            let used = records.iter().copied().filter_map(extent).max();
            let used = used.map(|at| at.min(header.width().saturating_sub(1)));
            used.max(extent(header))
        }
        None => records.iter().copied().filter_map(extent).max(),
    };
    let names = column_names(layout.header.as_ref(), widest.map_or(0, |at| at + 1));
    records.truncate(DETECTION_FIELDS / names.len().max(1));
    let fields = |at: usize| records.iter().map(move |row| row.field(at));
    let examples = |at: usize| fields(at).take(EXAMPLES).map(str::to_owned).collect();
    let lines: Vec<u64> = records.iter().map(|row| row.line).collect();
    let texts = Columns {
        fields: (0..names.len()).map(|at| fields(at).collect()).collect(),
        lines,
        dump: DumpFormat::of_table(&names),
        is_json: false,
        names,
    };
    let numbers = Numbers {
        mark: None,
        has_points: separator == b',',
    };
    let mut notes = std::mem::take(&mut layout.notes);
    notes.extend(note);
    let mut meaning = texts.meaning(&mut reading, numbers, &mut notes)?;
    if let Some(header) = &layout.header {
        let unnamed = (0..texts.names.len()).filter(|at| header.field(*at).is_empty());
        unnamed.for_each(|at| meaning.set_unnamed(at));
    }
    reading.separator = Some(char::from(separator));
    reading.has_header = Some(layout.header.is_some());
    Ok(Found {
        reading,
        encoding: UTF_8,
        examples: (0..texts.names.len()).map(examples).collect(),
        source: Source::Table(Box::new(Table::new(separator, layout, meaning))),
        notes,
    })
}

fn can_separate(byte: u8) -> bool {
    byte == b'\t' || (byte.is_ascii_punctuation() && byte != b'"') || byte == b' '
}

/// No two columns get the same name.
fn column_names(header: Option<&Row>, width: usize) -> Vec<String> {
    let (mut names, mut taken, mut counts) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for at in 0..width {
        let written = header.map_or("", |header| header.field(at).trim());
        let name = match written {
            "" => format!("column_{}", at + 1),
            written => written.split_whitespace().collect::<Vec<_>>().join(" "),
        };
        let mut own = name.clone();
        let count = counts.entry(name.clone()).or_insert(1);
        while !taken.insert(own.clone()) {
            *count += 1;
            own = format!("{name}_{count}");
        }
        names.push(own);
    }
    names
}

/// Whether the first line is a whole value, or is broken and followed by a line that is a whole object.
fn is_one_value_per_line(text: &str) -> bool {
    let is_value = |line: &str| json::check(line, 1).is_ok();
    let mut lines = json_lines(text)
        .map(|(_, line)| line)
        .filter(|line| !line.is_empty());
    let is_object = |line: &str| line.starts_with('{') && is_value(line);
    lines.next().is_some_and(is_value)
        || !json::begins_well(text) && lines.next().is_some_and(is_object)
}

/// Lines with their numbers, without the commas that they keep when they are cut out of an array.
fn json_lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    (1..).zip(
        text.lines()
            .map(|line| line.trim_end().trim_end_matches(',')),
    )
}

/// The JSON values of a text, each with the line that it begins on.
fn values_of(text: &str, is_array: bool) -> Vec<(u64, String)> {
    let (mut values, mut at, mut found) = (Values::new(is_array), 0, Vec::new());
    while at < text.len() {
        let (used, value) = values.read(&text[at..]);
        at += used;
        found.extend(value.and_then(Result::ok));
    }
    found
}

/// The values of a sample that are JSON, each with its line; and whether the only one is cut.
fn valid_values(
    text: &str,
    is_whole: bool,
    is_array: bool,
    is_per_line: bool,
) -> (Vec<(u64, String)>, bool) {
    let mut found = if is_per_line {
        // Line by line, because a broken value would swallow those after it.
        json_lines(text)
            .map(|(number, line)| (number, line.trim_start().to_owned()))
            .collect()
    } else {
        values_of(text, is_array)
    };
    found.retain(|(line, value)| json::check(value, *line).is_ok());
    // The first object is longer than the sample. The names at its beginning say what it is.
    let cut = text.find('{').filter(|_| found.is_empty() && !is_whole);
    found.extend(cut.map(|start| (1, text[start..].to_owned())));
    (found, cut.is_some())
}

fn of_json(text: &str, is_whole: bool, mut reading: FileReading) -> Result<Found, Wrong> {
    let is_array = reading.format == Some(FileFormat::JsonArray);
    let is_per_line = !is_array && is_one_value_per_line(text);
    let (found, is_cut) = valid_values(text, is_whole, is_array, is_per_line);
    let objects = found.iter().filter(|(_, value)| value.starts_with('{'));
    let objects = objects.map(|(line, object)| (*line, json::members(object)));
    let mut objects: Vec<(u64, Vec<(String, &str)>)> = objects.collect();
    let (names, dump) = member_names(&objects, is_cut);
    objects.truncate(DETECTION_FIELDS / names.len().max(1));
    let field = |members: &[(String, &str)], name: &String| {
        let member = members.iter().find(|(found, _)| found == name);
        let bytes = member.and_then(|(_, json)| json::payload(json));
        String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
    };
    let fields = names.iter().map(|name| {
        let fields = objects.iter().map(|(_, members)| field(members, name));
        fields.collect::<Vec<String>>()
    });
    let fields: Vec<Vec<String>> = fields.collect();
    let columns = Columns {
        names,
        fields: fields
            .iter()
            .map(|fields| fields.iter().map(String::as_str).collect())
            .collect(),
        lines: objects.iter().map(|(line, _)| *line).collect(),
        dump,
        is_json: true,
    };
    let numbers = Numbers {
        mark: None,
        has_points: true,
    };
    let mut notes = Vec::new();
    let is_of_record = |name: &str| names::has_all_headers(name) || names::is_payload(name);
    if let ([(_, members)], None) = (&objects[..], dump)
        && let Some((name, _)) = members
            .iter()
            .find(|(name, json)| !is_of_record(name) && is_list_of_objects(json))
    {
        notes.push(format!(
            "The file is one object, so it is one record. To import what its member `{name}` lists, save that list alone."
        ));
    }
    let meaning = columns.meaning(&mut reading, numbers, &mut notes)?;
    reading.has_header = Some(false);
    reading.separator = reading.separator.or(Some(','));
    let source = if is_per_line {
        Source::JsonLines(Lines::new(text), meaning)
    } else {
        Source::Json(Values::new(is_array), meaning)
    };
    let first = |fields: &Vec<String>| fields.iter().take(EXAMPLES).cloned().collect();
    Ok(Found {
        reading,
        encoding: UTF_8,
        source,
        examples: fields.iter().map(first).collect(),
        notes,
    })
}

fn is_list_of_objects(json: &str) -> bool {
    json.starts_with('[')
        && json::parts(json)
            .first()
            .is_some_and(|first| first.starts_with('{'))
}

/// The names of all members, each once, in their order; and the tool that writes such objects.
fn member_names(
    objects: &[(u64, Vec<(String, &str)>)],
    is_cut: bool,
) -> (Vec<String>, Option<DumpFormat>) {
    let mut names: Vec<String> = Vec::new();
    for (name, _) in objects.iter().flat_map(|(_, members)| members) {
        if names.len() < COLUMNS && !names.contains(name) {
            names.push(name.clone());
        }
    }
    let first = objects.first().map_or(&[][..], |(_, members)| members);
    let first_names: Vec<String> = first.iter().map(|(name, _)| name.clone()).collect();
    let detect = if is_cut {
        DumpFormat::of_cut_object
    } else {
        DumpFormat::of_object
    };
    if let Some(dump) = detect(&first_names) {
        // rpk leaves out the value of a tombstone.
        if !names
            .iter()
            .any(|name| name == "value" || name == "payload")
        {
            names.push("value".to_owned());
        }
        return (names, Some(dump));
    }
    // Records as klar writes them can have no other members: what is misspelled must not become part of the value.
    if first.iter().any(|(name, _)| names::is_payload(name))
        && first.iter().all(|(name, _)| names::is_exact(name))
    {
        names.retain(|name| names::is_exact(name));
        if !names.iter().any(|name| name.starts_with("value")) {
            names.push("value".to_owned());
        }
    }
    (names, None)
}

fn of_lines(text: &str, mut reading: FileReading) -> Found {
    reading.columns = Some(vec![Column {
        name: "value".to_owned(),
        is: ColumnUse::Value,
    }]);
    reading.has_header = Some(false);
    reading.separator = reading.separator.or(Some(','));
    let lines = text.lines().filter(|line| !line.is_empty());
    Found {
        reading,
        encoding: UTF_8,
        source: Source::Lines(Lines::new(text)),
        examples: vec![lines.take(EXAMPLES).map(str::to_owned).collect()],
        notes: Vec::new(),
    }
}
