//! Builds a [`ClusterAccess`] from the user's settings: the addresses, the security protocol, and the keys that klar
//! ignores.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klar_client::BrokerAddress;
use serde::{Deserialize, Serialize};

use super::login::SaslLogin;
use super::settings::{ClientSettings, quote_safely};
use super::tls::TlsClient;
use super::{
    ClientConfigError, ClusterAccess, Passwords, REGISTRY_URL_KEY, RegistryAccess, SETUP_TIMEOUT,
};

/// The values of `security.protocol`.
pub const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const DEFAULT_PORT: u16 = 9092;

const NO_CODE: &str = "klar cannot load classes or libraries";
/// The suffixes of keys that klar can connect without, and why it ignores them.
const IGNORED: &[(&str, &str)] = &[
    ("interceptor.classes", NO_CODE),
    ("metric.reporters", NO_CODE),
    ("partitioner.class", NO_CODE),
    ("plugin.library.paths", NO_CODE),
    ("security.providers", NO_CODE),
    ("config.providers", NO_CODE),
    ("ssl.providers", NO_CODE),
    ("serializer", NO_CODE),
    (
        "sasl.kerberos.kinit.cmd",
        "klar does not run external programs",
    ),
    ("ssl.cipher.suites", "klar offers its own cipher suites"),
];

/// The user's description of how to connect to a cluster. It holds no secret, so it can be saved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectionProfile {
    /// `HOST:PORT,…`; if empty, the file's `bootstrap.servers`.
    pub connect: String,
    /// A Java or kcat configuration file.
    pub file: Option<PathBuf>,
    /// Settings by Kafka's names; they override the file's.
    pub settings: BTreeMap<String, String>,
}

impl ConnectionProfile {
    /// Reads the files that the profile names. Connects to nothing.
    ///
    /// # Errors
    /// A file or a setting cannot be used, or a password is missing.
    pub fn access(&self, passwords: &Passwords) -> Result<ClusterAccess, ClientConfigError> {
        let settings = ClientSettings::read(self, passwords)?;
        refuse_placeholders(&settings)?;
        let servers = self.servers(&settings)?;
        let protocol = settings.choice("security.protocol", &PROTOCOLS)?;
        let protocol = protocol.unwrap_or("PLAINTEXT");
        let timeout = setup_timeout(&settings)?;
        let tls = protocol
            .ends_with("SSL")
            .then(|| TlsClient::read(&settings));
        let tls = tls.transpose()?.map(Arc::new);
        let login = protocol
            .starts_with("SASL")
            .then(|| SaslLogin::read(&settings));
        let login = login.transpose()?.map(Arc::new);
        let mut ignored = ignored_key_warnings(&settings);
        // The brokers are usable without the registry, so a mistake in a file's registry settings is only a warning.
        let registry = match RegistryAccess::read(&settings) {
            Err(error) if !self.settings.contains_key(REGISTRY_URL_KEY) => {
                ignored.push(format!(
                    "{error} klar connects without the schema registry."
                ));
                None
            }
            result => result?,
        };
        Ok(ClusterAccess {
            servers,
            registry,
            tls,
            login,
            timeout,
            is_protocol_verified: Arc::default(),
            ignored: ignored.into(),
        })
    }

    /// The values of those of `keys` that the profile or its file sets.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn values_of(&self, keys: &[&str]) -> Result<BTreeMap<String, String>, ClientConfigError> {
        let passwords = Passwords::new();
        let settings = ClientSettings::read(self, &passwords)?;
        let entry = |key: &&str| Some(((*key).to_owned(), settings.get(key)?.to_owned()));
        Ok(keys.iter().filter_map(entry).collect())
    }

    fn servers(&self, settings: &ClientSettings) -> Result<Vec<BrokerAddress>, ClientConfigError> {
        if !self.connect.trim().is_empty() {
            return parse_addresses(&self.connect).map_err(ClientConfigError::new);
        }
        match settings.first_set(&["bootstrap.servers", "metadata.broker.list"]) {
            Some((key, list)) => parse_addresses(list).map_err(|why| settings.error(key, why)),
            None => Err(settings.error(
                "bootstrap.servers",
                "it is not set. Give a broker's address as HOST:PORT",
            )),
        }
    }
}

/// Parses a list of `HOST:PORT`.
///
/// # Errors
/// The list is empty, or an entry is not an address.
pub fn parse_addresses(list: &str) -> Result<Vec<BrokerAddress>, String> {
    if list.contains('@') {
        return Err("An address is HOST:PORT, without a user or a password".into());
    }
    let wrong = |text| {
        format!(
            "{} is not HOST:PORT, such as localhost:9092",
            quote_safely(text)
        )
    };
    let entries = list.split(|c: char| c == ',' || c.is_whitespace());
    let entries = entries.filter(|entry| !entry.is_empty());
    let found = entries.map(|entry| parse_address(entry).ok_or_else(|| wrong(entry)));
    let found = found.collect::<Result<Vec<_>, _>>()?;
    if found.is_empty() {
        Err(wrong(list))
    } else {
        Ok(found)
    }
}

fn parse_address(entry: &str) -> Option<BrokerAddress> {
    // Java's clients skip a listener's name, too.
    let entry = entry.split_once("://").map_or(entry, |(_, rest)| rest);
    let (host, port) = match entry.rsplit_once(':') {
        Some((host, port)) if !entry.ends_with(']') => (host, port.parse().ok()?),
        _ => (entry, DEFAULT_PORT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_host = host.chars().all(is_name) || host.parse::<Ipv6Addr>().is_ok();
    // A number alone is a port whose host was forgotten.
    let is_number = host.chars().all(|c| c.is_ascii_digit());
    (is_host && !is_number && port != 0).then(|| BrokerAddress {
        host: host.to_owned(),
        port,
    })
}

fn setup_timeout(settings: &ClientSettings) -> Result<Duration, ClientConfigError> {
    let key = "socket.connection.setup.timeout.ms";
    match settings.get(key).map(str::parse::<u32>) {
        None => Ok(SETUP_TIMEOUT),
        Some(Ok(ms)) if ms > 0 => Ok(Duration::from_millis(ms.into())),
        Some(_) => Err(settings.error(key, "it must be a number of milliseconds above 0")),
    }
}

fn is_about_security(key: &str) -> bool {
    key.starts_with("ssl.") || key.starts_with("sasl.")
}

/// A config provider is a class. Without it, its placeholder would be sent as the password.
fn refuse_placeholders(settings: &ClientSettings) -> Result<(), ClientConfigError> {
    let has_one = |key: &&str| settings.get(key).is_some_and(|value| value.contains("${"));
    let mut keys = settings.keys().filter(|key| is_about_security(key));
    match keys.find(has_one) {
        Some(key) if settings.get("config.providers").is_some() => Err(settings.error(
            key,
            "${…} needs a config provider, and klar cannot load Java classes. Use the value itself, or omit a password to be prompted for it",
        )),
        _ => Ok(()),
    }
}

fn ignored_key_warnings(settings: &ClientSettings) -> Vec<String> {
    let set = || settings.keys().filter(|key| settings.get(key).is_some());
    let mut sentences = Vec::new();
    for (ending, why) in IGNORED {
        let key = set().find(|key| key.ends_with(ending));
        sentences.extend(key.map(|key| settings.error(key, format!("ignored, because {why}"))));
    }
    if settings.get("security.protocol").is_none() {
        let key = set().find(|key| is_about_security(key));
        let why = "ignored, because security.protocol is not set and defaults to PLAINTEXT";
        sentences.extend(key.map(|key| settings.error(key, why)));
    }
    sentences.into_iter().map(|one| one.sentence).collect()
}
