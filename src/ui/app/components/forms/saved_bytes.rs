//! How the window's JSON files spell bytes.

use klar_widgets::json_format;
use serde::{Deserialize, Serialize};

use super::hex::{from_hex, to_hex};

/// Bytes, which are written in the most readable spelling that keeps all of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "BytesSpelling", into = "BytesSpelling")]
pub struct SavedBytes(pub Vec<u8>);

#[derive(Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "expected a string, or an object with one of `json`, `lines` and `hex`")]
enum BytesSpelling {
    Text(String),
    Json { json: String },
    Lines { lines: Vec<String> },
    Hex { hex: Vec<String> },
}

impl From<SavedBytes> for BytesSpelling {
    fn from(SavedBytes(bytes): SavedBytes) -> BytesSpelling {
        let lines = |text: &str| text.split('\n').map(str::to_owned).collect();
        let is_binary = |character: char| character.is_control() && !character.is_whitespace();
        let is_compact_json = |text: &str| {
            text.starts_with(['{', '['])
                && json_format::minify(text).is_ok_and(|compact| compact == text)
        };

        match str::from_utf8(&bytes)
            .ok()
            .filter(|text| !text.contains(is_binary))
        {
            None => Self::Hex {
                hex: lines(&to_hex(&bytes)),
            },
            Some(text) if is_compact_json(text) => Self::Json { json: text.into() },
            Some(text) if text.contains('\n') => Self::Lines { lines: lines(text) },
            Some(text) => Self::Text(text.into()),
        }
    }
}

impl TryFrom<BytesSpelling> for SavedBytes {
    type Error = String;

    fn try_from(spelling: BytesSpelling) -> Result<SavedBytes, String> {
        Ok(SavedBytes(match spelling {
            BytesSpelling::Text(text) | BytesSpelling::Json { json: text } => text.into(),
            BytesSpelling::Lines { lines } => lines.join("\n").into(),
            BytesSpelling::Hex { hex } => from_hex(&hex.concat())?,
        }))
    }
}
