//! Finds the value of a security setting for one listener.

use crate::exchange::SaslMechanism;

/// The broker's settings as one listener sees them: `listener.name.NAME.ssl.client.auth` wins over `ssl.client.auth`.
#[derive(Clone, Copy)]
pub struct ListenerSettingLookup<'a> {
    pub listener: &'a str,
    /// By Kafka's names, later ones winning.
    pub settings: &'a [(String, String)],
}

/// A security setting that stops the start. It never quotes the value, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {why}")]
pub struct SecuritySettingError {
    pub setting: String,
    pub why: String,
}

impl<'a> ListenerSettingLookup<'a> {
    /// The name of a setting that applies only to this listener.
    pub fn prefixed_name(&self, name: &str) -> String {
        format!("listener.name.{}.{name}", self.listener.to_lowercase())
    }

    /// The value that is set only for this listener.
    pub fn get_prefixed(&self, name: &str) -> Option<&'a str> {
        self.get_exact(&self.prefixed_name(name))
    }

    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.get_prefixed(name).or_else(|| self.get_exact(name))
    }

    /// An error about a setting, under the name by which the user set it.
    pub fn error(&self, name: &str, why: impl Into<String>) -> SecuritySettingError {
        let setting = match self.get_prefixed(name) {
            Some(_) => self.prefixed_name(name),
            None => name.to_owned(),
        };
        SecuritySettingError {
            setting,
            why: why.into(),
        }
    }

    fn get_exact(&self, name: &str) -> Option<&'a str> {
        let found = self.settings.iter().rfind(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// The settings as one mechanism of a listener sees them: `listener.name.NAME.MECHANISM.` is the strongest prefix.
#[derive(Clone, Copy)]
pub(crate) struct MechanismSettingLookup<'a> {
    pub listener: ListenerSettingLookup<'a>,
    pub mechanism: SaslMechanism,
}

impl<'a> MechanismSettingLookup<'a> {
    /// The name of a setting that applies only to this mechanism of this listener.
    pub fn prefixed_name(&self, name: &str) -> String {
        let mechanism = self.mechanism.name().to_lowercase();
        self.listener.prefixed_name(&format!("{mechanism}.{name}"))
    }

    pub fn get_prefixed(&self, name: &str) -> Option<&'a str> {
        self.listener.get_exact(&self.prefixed_name(name))
    }

    /// A value without surrounding spaces. An empty one counts as unset.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        let value = self.get_prefixed(name).or_else(|| self.listener.get(name));
        value.map(str::trim).filter(|value| !value.is_empty())
    }

    pub fn number(&self, name: &str, default: i64) -> Result<i64, SecuritySettingError> {
        let parsed = self.get(name).map_or(Ok(default), str::parse);
        parsed.map_err(|_| self.error(name, "it must be a whole number"))
    }

    pub fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub fn error(&self, name: &str, why: impl Into<String>) -> SecuritySettingError {
        match self.get_prefixed(name) {
            Some(_) => SecuritySettingError {
                setting: self.prefixed_name(name),
                why: why.into(),
            },
            None => self.listener.error(name, why),
        }
    }
}

/// Reads a file that a setting names.
pub(crate) type SettingFileReader<'a> = &'a dyn Fn(&str) -> Result<Vec<u8>, String>;

/// The elements of a comma-separated value.
pub(crate) fn comma_separated(value: &str) -> impl Iterator<Item = &str> {
    value
        .split(',')
        .map(str::trim)
        .filter(|one| !one.is_empty())
}

/// The path of a `file:` URL on this machine.
pub fn path_of_file_url(url: &str) -> Option<String> {
    let path = url.strip_prefix("file:")?;
    let path = match path.strip_prefix("//") {
        Some(rest) => Some(rest.trim_start_matches("localhost")).filter(|p| p.starts_with('/'))?,
        None => path,
    };
    // `/C:/token` names a drive.
    let on_drive = path.strip_prefix('/').filter(|p| p.get(1..2) == Some(":"));
    Some(on_drive.unwrap_or(path).replace("%20", " "))
}
