//! The tables of docs/reference/injectable-errors.md, generated from the error table.

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use klar_inject::{API_ERRORS, ApiErrors, ErrorGroup, ErrorLevel};
use klar_protocol::ApiKey;
use klar_protocol::apis::api;

/// Set by `make manual`: the tables are written instead of compared.
const UPDATE_ENV_VAR: &str = "KLAR_WRITE_MANUAL";
const BEGIN: &str = "<!-- errors: begin -->\n";
const END: &str = "<!-- errors: end -->";

fn versions_text(versions: RangeInclusive<i16>) -> String {
    match versions.into_inner() {
        (first, last) if first == last => format!("v{first}"),
        (first, last) => format!("v{first}–{last}"),
    }
}

/// The place of the error, with the versions if it changes between them.
fn location_text(row: &ApiErrors, group: &ErrorGroup, versions: RangeInclusive<i16>) -> String {
    let location = |version| {
        let arrays = row.error_location(group.level, version);
        let Some(array) = arrays.last() else {
            return "top level".to_owned();
        };
        match group.level {
            ErrorLevel::Group if arrays.len() == 1 => format!("selected `{array}`"),
            ErrorLevel::Top | ErrorLevel::Group | ErrorLevel::EveryEntry => {
                format!("all `{array}`")
            }
            ErrorLevel::Entry if row.api == ApiKey::ShareFetch => {
                format!("selected `{array}`, and their acknowledgements")
            }
            ErrorLevel::Acknowledgements => format!("acknowledgements of the selected `{array}`"),
            ErrorLevel::Acquisition => {
                format!("selected `{array}`, but not their acknowledgements")
            }
            ErrorLevel::Entry => format!("selected `{array}`"),
            ErrorLevel::AtomicEntry => {
                format!("selected `{array}`; the others get OPERATION_NOT_ATTEMPTED")
            }
            ErrorLevel::ListedPartitions => format!("`{array}` of the selected topics"),
        }
    };
    let all: Vec<(i16, String)> = versions.map(|v| (v, location(v))).collect();
    let runs: Vec<_> = all.chunk_by(|left, right| left.1 == right.1).collect();
    let texts = runs.iter().map(|run| match runs.len() {
        1 => run[0].1.clone(),
        _ => {
            let versions = versions_text(run[0].0..=run[run.len() - 1].0);
            format!("{versions}: {}", run[0].1)
        }
    });
    texts.collect::<Vec<_>>().join("; ")
}

fn api_section(row: &ApiErrors) -> String {
    let spec = api(row.api);
    // Groups with the same columns share a line.
    let mut lines: Vec<(Vec<&str>, String)> = Vec::new();
    for group in row.groups {
        let versions = group.first_version.max(spec.min)..=group.last_version.min(spec.max);
        let mut version_text = versions_text(versions.clone());
        if let Some(error) = group.legacy_error {
            version_text += &format!("; earlier {}", error.name());
        }
        let location = location_text(row, group, versions);
        let needs = group.condition.description();
        let work = if group.is_work_done { "yes" } else { "no" };
        let columns = format!("{version_text} | {location} | {needs} | {work}");
        let names = group.errors.iter().map(|error| error.name());
        match lines.iter_mut().find(|(_, known)| *known == columns) {
            Some((known_names, _)) => known_names.extend(names),
            None => lines.push((names.collect(), columns)),
        }
    }
    let mut text = format!("\n### {}\n\n", spec.name);
    text += "| errors | versions | place | request needs | work done |\n|---|---|---|---|---|\n";
    for (names, columns) in lines {
        text += &format!("| {} | {columns} |\n", names.join(", "));
    }
    text
}

#[test]
fn the_manual_has_every_error() {
    let (with_errors, without): (Vec<_>, Vec<_>) =
        API_ERRORS.iter().partition(|row| !row.groups.is_empty());
    let without: Vec<&str> = without.iter().map(|row| row.api.name()).collect();
    let sections: String = with_errors.into_iter().map(api_section).collect();
    let tables = format!(
        "{sections}\n### Between brokers\n\nThese can only be delayed or cut off: {}.\n\n",
        without.join(", ")
    );
    let folder = std::env::var_os("CARGO_MANIFEST_DIR");
    let folder = folder.map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    let path = folder.join("../../../docs/reference/injectable-errors.md");
    let page = fs::read_to_string(&path).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (there, after) = rest.split_once(END).unwrap();
    if std::env::var_os(UPDATE_ENV_VAR).is_some() {
        fs::write(&path, format!("{before}{BEGIN}{tables}{END}{after}")).unwrap();
        return;
    }
    assert!(
        there == tables,
        "docs/reference/injectable-errors.md differs from the program. Run `make manual`, or {UPDATE_ENV_VAR}=1 on this test."
    );
}
