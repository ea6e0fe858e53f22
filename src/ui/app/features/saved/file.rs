//! The file of saved filters and records, which `docs/reference/saved.md` describes.
//!
//! Each change reads the file again and replaces it atomically. A file that klar does not understand completely is never
//! written, because that would lose the rest.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use klar_encoding::UnmarkedEncoding;
use klar_model::PathStep;
use klar_os::{AtomicFile, read_regular};
use klar_widgets::json_format;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::items::SavedItem;

const VERSION: u64 = 1;
const MAX_ITEMS: usize = 500;
const MAX_FILE_BYTES: usize = 32 << 20;

#[derive(Serialize, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `version` and `saved`"
)]
struct SavedFile {
    version: u64,
    saved: Vec<SavedItem>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with `version` and `saved`")]
struct FileVersion {
    version: u64,
}

#[derive(Debug, Clone)]
pub enum SavedChange {
    /// It fails if the name is taken.
    Add(SavedItem),
    Replace(SavedItem),
    Remove(String),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("Another entry has this name")]
    NameTaken,
    #[error("{0}")]
    Failed(String),
}

impl SavedChange {
    pub fn apply(self, mut items: Vec<SavedItem>) -> Result<Vec<SavedItem>, ChangeError> {
        match self {
            SavedChange::Remove(name) => items.retain(|item| item.name != name),
            SavedChange::Add(new) if items.iter().any(|item| item.name == new.name) => {
                return Err(ChangeError::NameTaken);
            }
            SavedChange::Add(new) | SavedChange::Replace(new) => {
                items.retain(|item| item.name != new.name);
                check_item(&new, &items).map_err(ChangeError::Failed)?;
                items.push(new);
            }
        }

        // Additions of two people then rarely touch the same lines.
        items.sort_by_cached_key(|item| item.name.to_lowercase());
        Ok(items)
    }

    /// Changes the file as it is now, and returns its new content.
    pub fn write_to(self, path: &Path) -> Result<Vec<SavedItem>, ChangeError> {
        let failed = |error: io::Error| ChangeError::Failed(format!("{}: {error}", path.display()));
        let dir = path.parent().unwrap_or(path);
        fs::create_dir_all(dir).map_err(failed)?;

        // Two windows take turns, on systems that can lock a directory.
        let _turn = File::open(dir).and_then(|dir| dir.lock().map(|()| dir));
        let items = self.apply(read(path).map_err(ChangeError::Failed)?)?;
        write(path, items).map_err(failed)
    }
}

fn check_item(item: &SavedItem, others: &[SavedItem]) -> Result<(), String> {
    if others.len() >= MAX_ITEMS {
        return Err(format!(
            "a file holds at most {MAX_ITEMS} filters and records"
        ));
    }
    if others.iter().any(|other| other.name == item.name) {
        return Err(format!("the name {:?} is used twice", item.name));
    }
    if item.filter.is_some() == item.record.is_some() {
        return Err("an entry needs either `filter` or `record`".into());
    }
    SavedItem::check_name(&item.name)
}

/// A missing or empty file has no entries. An error names the path, and the line if there is one.
pub fn read(path: &Path) -> Result<Vec<SavedItem>, String> {
    let items = match read_regular(path, MAX_FILE_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error.to_string()),
        Ok(bytes) => decode(&bytes).and_then(|text| parse(&text)),
    };
    items.map_err(|why| format!("{}: {why}", path.display()))
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = klar_encoding::decode(bytes, UnmarkedEncoding::Utf8OrUtf16)
        .map_err(|error| error.to_string())?;
    Ok(text.replace("\r\n", "\n"))
}

fn parse(text: &str) -> Result<Vec<SavedItem>, String> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }

    let at = |steps: &[PathStep], why: String| {
        let start = json_format::range_of_path(text, steps).map_or(0, |range| range.start);
        format!("{why} at line {}", text[..start].split('\n').count())
    };
    let FileVersion { version } = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if version != VERSION {
        let why = format!("this klar reads version {VERSION}, but the file has version {version}");
        return Err(at(&[PathStep::Field("version".into())], why));
    }

    // The line breaks stay, so that errors further down name the right line.
    let quoted = map_json_members(text, |json| {
        let compact = json_format::minify(json).map_err(|error| io::Error::other(error.message))?;
        Ok(serde_json::to_string(&compact)? + &"\n".repeat(json.matches('\n').count()))
    });
    let file = quoted.and_then(|quoted| Ok(serde_json::from_str::<SavedFile>(&quoted)?));
    let items = file.map_err(|error| error.to_string())?.saved;

    for (index, item) in items.iter().enumerate() {
        let steps = [
            PathStep::Field("saved".into()),
            PathStep::Index(index as u32),
            PathStep::Field("name".into()),
        ];
        check_item(item, &items[..index]).map_err(|why| at(&steps, why))?;
    }
    Ok(items)
}

fn write(path: &Path, saved: Vec<SavedItem>) -> io::Result<Vec<SavedItem>> {
    let content = SavedFile {
        version: VERSION,
        saved,
    };
    let compact = map_json_members(&serde_json::to_string(&content)?, |quoted| {
        Ok(serde_json::from_str(quoted)?)
    })?;
    let text =
        json_format::indent(&compact).map_err(|error| io::Error::other(error.message))? + "\n";
    if text.len() > MAX_FILE_BYTES {
        let why = format!("it would be larger than {} MiB", MAX_FILE_BYTES >> 20);
        return Err(io::Error::other(why));
    }

    let mut file = AtomicFile::create(path, true)?;
    file.write_all(text.as_bytes())?;
    file.finish().map(|()| content.saved)
}

/// Replaces the value of each outermost member named `json` in valid JSON.
///
/// The file holds a record's JSON unquoted. serde sees it as a string, because it would respell numbers and sort keys.
fn map_json_members(
    mut text: &str,
    replace: impl Fn(&str) -> io::Result<String>,
) -> io::Result<String> {
    const NAME: &str = "\"json\"";

    let mut mapped = String::new();
    while let Some((before, after)) = text.split_once(NAME) {
        mapped.extend([before, NAME]);
        text = after;

        if let Some(value) = after.trim_start().strip_prefix(':') {
            let mut values = serde_json::Deserializer::from_str(value).into_iter::<IgnoredAny>();
            values.next().transpose()?;
            let (json, rest) = value.split_at(values.byte_offset());
            mapped.extend([":", &replace(json)?]);
            text = rest;
        }
    }
    Ok(mapped + text)
}
