//! Infers the role of a column from its name.

use klar_inspect::{Column, ColumnUse};

/// Ends the name of a column that holds bytes as base64.
pub const BASE64: &str = "_base64";

/// Names that people and other tools give to the parts of a record, the most telling first.
const KEYS: &[&str] = &["key", "recordkey", "messagekey", "kafkakey", "id", "uuid"];
const VALUES: &[&str] = &[
    "value",
    "recordvalue",
    "messagevalue",
    "payload",
    "message",
    "body",
];
const TIMES: &[&str] = &[
    "timestamp",
    "recordtimestamp",
    "messagetimestamp",
    "kafkatimestamp",
    "datetime",
    "eventtime",
    "time",
    "date",
    "ts",
    "createdat",
];
const PARTITIONS: &[&str] = &["partition", "recordpartition", "kafkapartition"];
const HEADERS: &[&str] = &["headers", "recordheaders", "messageheaders"];
/// Where a record of a dump was, which says nothing about where it goes.
const PLACES: &[&str] = &["offset", "recordoffset", "kafkaoffset", "topic"];

/// A name without what people write differently: capitals, spaces, `_` and `-`.
pub fn plain(name: &str) -> String {
    let name = name.trim().trim_end_matches(BASE64);
    let kept = name.chars().filter(|c| c.is_alphanumeric());
    kept.flat_map(char::to_lowercase).collect()
}

/// Whether a column is the key and nothing else. An `id` that is the key belongs to the value as well.
pub fn is_only_key(name: &str) -> bool {
    KEYS[..4].contains(&&*plain(name))
}

/// What a record's part with this name is, whatever the others are.
pub fn of_name(name: &str) -> Option<ColumnUse> {
    let plain = plain(name);
    let table = [
        (KEYS, ColumnUse::Key),
        (VALUES, ColumnUse::Value),
        (TIMES, ColumnUse::Timestamp),
        (PARTITIONS, ColumnUse::Partition),
        (HEADERS, ColumnUse::Header),
        (PLACES, ColumnUse::Ignored),
    ];
    let found = table.iter().find(|(names, _)| names.contains(&&*plain));
    found.map(|(_, is)| *is)
}

/// Whether a header column holds all headers of a record, as JSON.
pub fn has_all_headers(name: &str) -> bool {
    HEADERS.contains(&&*plain(name))
}

/// The column with the most telling of some names, and its base64 companion.
fn best(names: &[String], wanted: &[&str], may: impl Fn(usize) -> bool) -> Vec<usize> {
    let rank = |at: &usize| wanted.iter().position(|name| *name == plain(&names[*at]));
    let found = (0..names.len()).filter(|at| rank(at).is_some() && may(*at));
    let Some(best) = found.min_by_key(rank) else {
        return Vec::new();
    };
    let is_base64 = |at: usize| names[at].ends_with(BASE64);
    let is_same =
        |at: &usize| *at == best || (rank(at) == rank(&best) && is_base64(*at) != is_base64(best));
    (0..names.len()).filter(is_same).collect()
}

/// What the fields of a column are, if they are read as times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeFields {
    AllTimes,
    /// Some are numbers that would become times which nobody means.
    Implausible,
    /// Some would be reported as errors.
    Unreadable,
}

/// Whether these are the columns of records that were read from Kafka: they say where each record was.
fn is_dump(names: &[String]) -> bool {
    let is_offset = |name: &String| PLACES[..3].contains(&&*plain(name));
    names.iter().any(is_offset) && !best(names, PARTITIONS, |_| true).is_empty()
}

/// What each column is, by its name.
///
/// A column called `value` is the whole value beside one called `key`, or if all columns belong to a record. In a table of
/// readings it is one member of the value.
pub fn uses(names: &[String], times: impl Fn(usize) -> TimeFields) -> Vec<Column> {
    let has_key = names
        .iter()
        .any(|name| is_only_key(name) || name == "value_base64");
    let is_timestamp = |at: usize| match times(at) {
        TimeFields::AllTimes => true,
        TimeFields::Implausible => is_dump(names),
        TimeFields::Unreadable => has_key || is_dump(names),
    };
    let mut uses = of_record(names, is_timestamp);
    let has_value = uses.contains(&ColumnUse::Value);
    if has_value && has_key {
        // `key` and `value` are plain words: what else there is belongs beside the value, not into it.
        let others = uses.iter_mut().filter(|is| **is == ColumnUse::Member);
        others.for_each(|is| *is = ColumnUse::Header);
    } else if !has_value || uses.contains(&ColumnUse::Member) {
        uses.fill(ColumnUse::Member);
        set(&mut uses, &best(names, KEYS, |_| true), ColumnUse::Key);
        let time = best(names, TIMES, |at| times(at) == TimeFields::AllTimes);
        set(&mut uses, &time, ColumnUse::Timestamp);
    }
    let column = |(name, is): (&String, ColumnUse)| Column {
        name: name.clone(),
        is,
    };
    names.iter().zip(uses).map(column).collect()
}

/// The columns of records one by one. Those that are members do not belong to one.
fn of_record(names: &[String], is_timestamp: impl Fn(usize) -> bool) -> Vec<ColumnUse> {
    let mut uses = vec![ColumnUse::Member; names.len()];
    let parts = [
        (KEYS, ColumnUse::Key),
        (VALUES, ColumnUse::Value),
        (PARTITIONS, ColumnUse::Partition),
        (HEADERS, ColumnUse::Header),
    ];
    for (wanted, is) in parts {
        set(&mut uses, &best(names, wanted, |_| true), is);
    }
    set(
        &mut uses,
        &best(names, TIMES, is_timestamp),
        ColumnUse::Timestamp,
    );
    let is_dump = is_dump(names);
    let is_place = |at: &usize| is_dump && PLACES.contains(&&*plain(&names[*at]));
    let places: Vec<usize> = (0..names.len()).filter(is_place).collect();
    set(&mut uses, &places, ColumnUse::Ignored);
    uses
}

fn set(uses: &mut [ColumnUse], found: &[usize], is: ColumnUse) {
    for at in found {
        uses[*at] = is;
    }
}

/// Whether a member of a JSON object is the key or value of a record as klar writes it.
pub fn is_payload(name: &str) -> bool {
    matches!(name, "key" | "value" | "key_base64" | "value_base64")
}

/// Whether records as klar writes them have such a member.
pub fn is_exact(name: &str) -> bool {
    let others = [
        "headers",
        "headers_base64",
        "partition",
        "timestamp",
        "offset",
        "topic",
    ];
    is_payload(name) || others.contains(&name)
}

/// The last part of a file's name, in small letters. Windows hides it and adds another one: `orders.csv.txt` is `csv`.
pub fn ending(file_name: &str) -> String {
    let name = file_name.to_lowercase();
    let shorter = name.strip_suffix(".txt").filter(|name| name.contains('.'));
    let name = shorter.unwrap_or(&name);
    let ending = name.rsplit_once('.').map(|(_, ending)| ending);
    ending.unwrap_or_default().to_owned()
}
