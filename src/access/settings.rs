//! A client's settings by key, and errors that say where a setting came from.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use klar_inspect::one_line;
use klar_system::open_regular;

use super::{Password, Passwords, Profile, Secret, properties};

/// Largest configuration, key store or token file.
const MAX_FILE_BYTES: u64 = 4 * 1024 * 1024;
/// Characters of a value that an error repeats.
const MAX_SHOWN_CHARS: usize = 200;

/// Why a configuration cannot be used. It holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct ConfigError {
    pub sentence: String,
    /// Asking the user for this password would help.
    pub wants: Option<Password>,
}

impl ConfigError {
    pub fn new(sentence: impl AsRef<str>) -> ConfigError {
        ConfigError {
            sentence: format!("{}.", one_line(sentence.as_ref()).trim_end_matches('.')),
            wants: None,
        }
    }

    pub(super) fn wanting(password: Password, sentence: String) -> ConfigError {
        ConfigError {
            wants: Some(password),
            ..ConfigError::new(sentence)
        }
    }
}

/// The settings of a profile and its file.
pub struct Settings<'a> {
    file: Option<&'a Path>,
    /// Each with its line, if it is from the file.
    values: BTreeMap<String, (Secret, Option<usize>)>,
    passwords: &'a Passwords,
}

impl<'a> Settings<'a> {
    pub fn read(profile: &'a Profile, passwords: &'a Passwords) -> Result<Self, ConfigError> {
        let mut values = BTreeMap::new();
        if let Some(file) = &profile.file {
            let name = file.display();
            let bytes = read_file(&below_home(file))
                .map_err(|error| ConfigError::new(format!("Cannot read {name}: {error}")))?;
            let found = properties::parse(&bytes)
                .map_err(|(line, why)| ConfigError::new(format!("{name}, line {line}: {why}")))?;
            for property in found {
                values.insert(property.key, (property.value, Some(property.line)));
            }
        }
        for (key, value) in &profile.settings {
            values.insert(key.clone(), (Secret::new(value.trim()), None));
        }
        Ok(Settings {
            file: profile.file.as_deref(),
            values,
            passwords,
        })
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// The value, even if it is empty.
    pub fn raw(&self, key: &str) -> Option<&str> {
        Some(self.values.get(key)?.0.expose())
    }

    /// The value, unless it is empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// The first of these keys that has a value, and the value.
    pub fn any(&self, keys: &[&'static str]) -> Option<(&'static str, &str)> {
        keys.iter().find_map(|key| Some((*key, self.get(key)?)))
    }

    /// Which of the choices the key names, in any case.
    pub fn choice(
        &self,
        key: &str,
        choices: &[&'static str],
    ) -> Result<Option<&'static str>, ConfigError> {
        let Some(value) = self.get(key) else {
            return Ok(None);
        };
        match choices.iter().find(|one| one.eq_ignore_ascii_case(value)) {
            Some(choice) => Ok(Some(choice)),
            None => {
                let why = format!("{} is not one of {}", shown(value), choices.join(", "));
                Err(self.wrong(key, why))
            }
        }
    }

    /// The configuration's password, or else the one that the user gave.
    pub fn password(&self, which: Password) -> Option<&str> {
        let given = self.passwords.get(&which).map(Secret::expose);
        self.get(which.key())
            .or(given.filter(|text| !text.is_empty()))
    }

    /// A relative path is looked up beside the configuration file, then in the working directory.
    pub fn path(&self, value: &str) -> PathBuf {
        let path = below_home(Path::new(value));
        let beside = self.file.and_then(Path::parent);
        let beside = beside.map(|dir| below_home(dir).join(&path));
        beside.filter(|beside| beside.exists()).unwrap_or(path)
    }

    /// An error in this key's value.
    pub fn wrong(&self, key: &str, why: impl std::fmt::Display) -> ConfigError {
        let why = match self.raw(key).filter(|_| key != "sasl.jaas.config") {
            Some(value) if value.starts_with(['"', '\'']) => {
                format!("{why}. Quotation marks count as part of a value")
            }
            Some(value) if value.contains(" #") => format!("{why}. A comment needs its own line"),
            _ => why.to_string(),
        };
        let line = self.values.get(key).and_then(|(_, line)| *line);
        ConfigError::new(match (self.file, line) {
            (Some(file), Some(line)) => format!("{}, line {line}: {key}: {why}", file.display()),
            (Some(file), None) => format!("{}: {key}: {why}", file.display()),
            (None, _) => format!("{key}: {why}"),
        })
    }
}

/// A value as an error may repeat it. A stray backslash or a paste can put a secret behind any key, so the text ends
/// where another setting or a PEM block would begin.
pub fn shown(value: &str) -> String {
    let ends = ["=", "\n", "-----"].map(|sign| value.find(sign));
    let end = ends.into_iter().flatten().min().unwrap_or(value.len());
    let kept: String = value[..end].chars().take(MAX_SHOWN_CHARS).collect();
    let more = if kept.len() < value.len() { "…" } else { "" };
    format!("\"{kept}{more}\"")
}

fn below_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = open_regular(path)?.take(MAX_FILE_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        let limit = MAX_FILE_BYTES >> 20;
        return Err(io::Error::other(format!("it is larger than {limit} MiB")));
    }
    Ok(bytes)
}
