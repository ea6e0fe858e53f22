//! A client's settings by key, and errors that say where a setting came from.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use klar_model::one_line;
use klar_os::read_regular;

use super::{ConnectionProfile, PasswordKind, Passwords, SecretString, properties};

/// The maximum size of a configuration, key store or token file.
const MAX_FILE_BYTES: usize = 4 * 1024 * 1024;
/// The maximum number of characters of a value that an error quotes.
const MAX_SHOWN_CHARS: usize = 200;

/// Why a configuration cannot be used. It holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct ClientConfigError {
    pub sentence: String,
    /// The password that the user should be prompted for, if that would help.
    pub missing_password: Option<PasswordKind>,
}

impl ClientConfigError {
    pub fn new(sentence: impl AsRef<str>) -> ClientConfigError {
        ClientConfigError {
            sentence: format!("{}.", one_line(sentence.as_ref()).trim_end_matches('.')),
            missing_password: None,
        }
    }

    pub(super) fn needs_password(password: PasswordKind, sentence: String) -> ClientConfigError {
        ClientConfigError {
            missing_password: Some(password),
            ..ClientConfigError::new(sentence)
        }
    }
}

/// The settings of a profile and its file.
pub struct ClientSettings<'a> {
    file: Option<&'a Path>,
    /// Each value with its line number, if it is from the file.
    values: BTreeMap<String, (SecretString, Option<usize>)>,
    passwords: &'a Passwords,
    /// What precedes every key in the configuration.
    prefix: &'static str,
}

impl<'a> ClientSettings<'a> {
    pub fn read(
        profile: &'a ConnectionProfile,
        passwords: &'a Passwords,
    ) -> Result<Self, ClientConfigError> {
        let mut values = BTreeMap::new();
        if let Some(file) = &profile.file {
            let name = file.display();
            let bytes = read_file(&expand_home(file))
                .map_err(|error| ClientConfigError::new(format!("Cannot read {name}: {error}")))?;
            let found = properties::parse(&bytes).map_err(|(line, why)| {
                ClientConfigError::new(format!("{name}, line {line}: {why}"))
            })?;
            for property in found {
                values.insert(property.key, (property.value, Some(property.line)));
            }
        }
        for (key, value) in &profile.settings {
            values.insert(key.clone(), (SecretString::new(value.trim()), None));
        }
        Ok(ClientSettings {
            file: profile.file.as_deref(),
            values,
            passwords,
            prefix: "",
        })
    }

    /// The settings whose keys begin with `prefix`, under the rest of their keys.
    pub fn with_prefix(&self, prefix: &'static str) -> ClientSettings<'a> {
        let values = self
            .values
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())));
        ClientSettings {
            values: values.collect(),
            prefix,
            ..*self
        }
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
    pub fn first_set(&self, keys: &[&'static str]) -> Option<(&'static str, &str)> {
        keys.iter().find_map(|key| Some((*key, self.get(key)?)))
    }

    /// Returns the choice that the key's value names, ignoring case.
    pub fn choice(
        &self,
        key: &str,
        choices: &[&'static str],
    ) -> Result<Option<&'static str>, ClientConfigError> {
        let Some(value) = self.get(key) else {
            return Ok(None);
        };
        match choices.iter().find(|one| one.eq_ignore_ascii_case(value)) {
            Some(choice) => Ok(Some(choice)),
            None => {
                let why = format!(
                    "{} is not one of {}",
                    quote_safely(value),
                    choices.join(", ")
                );
                Err(self.error(key, why))
            }
        }
    }

    /// The configuration's password, or else the one that the user gave.
    pub fn password(&self, which: PasswordKind) -> Option<&str> {
        let given = self.passwords.get(&which).map(SecretString::expose);
        self.get(which.config_key())
            .or(given.filter(|text| !text.is_empty()))
    }

    /// A relative path is looked up beside the configuration file, then in the working directory.
    pub fn path(&self, value: &str) -> PathBuf {
        let path = expand_home(Path::new(value));
        let beside = self.file.and_then(Path::parent);
        let beside = beside.map(|dir| expand_home(dir).join(&path));
        beside.filter(|beside| beside.exists()).unwrap_or(path)
    }

    /// Builds an error about this key's value.
    pub fn error(&self, key: &str, why: impl std::fmt::Display) -> ClientConfigError {
        let why = match self.raw(key).filter(|_| key != "sasl.jaas.config") {
            Some(value) if value.starts_with(['"', '\'']) => {
                format!("{why}. Quotation marks count as part of a value")
            }
            Some(value) if value.contains(" #") => format!("{why}. A comment needs its own line"),
            _ => why.to_string(),
        };
        let line = self.values.get(key).and_then(|(_, line)| *line);
        let key = format!("{}{key}", self.prefix);
        ClientConfigError::new(match (self.file, line) {
            (Some(file), Some(line)) => format!("{}, line {line}: {key}: {why}", file.display()),
            (Some(file), None) => format!("{}: {key}: {why}", file.display()),
            (None, _) => format!("{key}: {why}"),
        })
    }
}

/// Quotes a value for an error message. A stray backslash or a paste can put a secret behind any key, so the text ends
/// where another setting or a PEM block would begin.
pub fn quote_safely(value: &str) -> String {
    let ends = ["=", "\n", "-----"].map(|sign| value.find(sign));
    let end = ends.into_iter().flatten().min().unwrap_or(value.len());
    let kept: String = value[..end].chars().take(MAX_SHOWN_CHARS).collect();
    let more = if kept.len() < value.len() { "…" } else { "" };
    format!("\"{kept}{more}\"")
}

fn expand_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    read_regular(path, MAX_FILE_BYTES)
}
