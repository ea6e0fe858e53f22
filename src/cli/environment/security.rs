//! The images' variables for TLS and SASL that are not named after a broker configuration.
//!
//! They count only if the environment has a secured listener, because a developer's shell often has similar variables for
//! clients. Then one that an image understands and klar does not stops the start: ignoring it could leave a listener open.
//! One that Kafka ignores, too, gets a warning.

use std::path::Path;

use klar_broker::is_broker_config;
use klar_broker::security_configs::JAAS_FILE_CONFIG;
use klar_connection::read_file;

use super::{EnvironmentConfig, IgnoreReason, LISTENERS, config_name};

/// Where the images of Apache and Confluent expect the files that variables name.
const SECRETS_DIR: &str = "/etc/kafka/secrets";
/// A variable that names such a file, and the setting that gets its path or, for a password, its content.
const SECRET_FILES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        "ssl.truststore.password",
    ),
];
const MAIN_JVM_OPTIONS: &str = "KAFKA_OPTS";
pub(super) const EXTRA_JVM_OPTIONS: &str = "EXTRA_ARGS";
/// The variables that Kafka's scripts put on Java's command line, in that order. A later option wins.
const JVM_OPTIONS: [&str; 7] = [
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    MAIN_JVM_OPTIONS,
    EXTRA_JVM_OPTIONS,
];
/// Properties of the JVM that change whom its TLS trusts.
const JVM_PROTECTION: [&str; 3] = [
    "-Djavax.net.ssl.trustStore=",
    "-Djdk.tls.",
    "-Djava.security.properties",
];
/// The beginnings of names by which Bitnami's image protects a listener, with advice.
const BITNAMI_PROTECTION: [(&str, &str); 2] = [
    ("tls.", "use KAFKA_SSL_* instead"),
    (
        "certificate.password",
        "use KAFKA_SSL_KEYSTORE_PASSWORD instead",
    ),
];
const LISTENER_PREFIX: &str = "listener.name.";
/// The beginnings of the names of Kafka's own settings for secured listeners.
const KAFKA_PROTECTION: [&str; 3] = ["ssl.", "sasl.", LISTENER_PREFIX];
/// The beginnings of names that ask for authorization, whatever the listeners are.
const AUTHORIZATION: [&str; 3] = ["authorizer.", "confluent.authorizer.", "ldap."];

impl EnvironmentConfig {
    /// Whether a listener has TLS or SASL.
    pub fn has_secured_listener(&self) -> bool {
        let secured = self.listeners_with(&["SSL", "SASL_PLAINTEXT", "SASL_SSL"]);
        !secured.is_empty()
    }

    /// A setting in upper case, as names of listeners, protocols and mechanisms are compared. Empty if it is not set.
    pub(super) fn upper_case(&self, setting: &str) -> String {
        let value = self.settings.get(setting);
        value.map_or("", |value| value.trim()).to_uppercase()
    }

    /// The names of the listeners that have one of these security protocols.
    pub(super) fn listeners_with(&self, protocols: &[&str]) -> Vec<String> {
        let mut listeners = self.upper_case(LISTENERS);
        if listeners.is_empty() {
            // The map can give the default listener another protocol.
            listeners.push_str("PLAINTEXT://");
        }
        let map = self.upper_case("listener.security.protocol.map");
        let names = listeners.split(',').filter_map(|one| one.split_once("://"));
        let fitting = names.map(|(name, _)| name.trim()).filter(|name| {
            let mut mapped = map.split(',').filter_map(|entry| entry.split_once(':'));
            let found = mapped.find(|(listener, _)| listener.trim() == *name);
            protocols.contains(&found.map_or(*name, |(_, protocol)| protocol.trim()))
        });
        fitting.map(str::to_owned).collect()
    }

    pub(super) fn read_security(&mut self) -> Result<(), String> {
        let is_secured = self.has_secured_listener();
        if is_secured {
            self.read_secret_files()?;
            for variable in JVM_OPTIONS {
                self.read_jvm_options(variable)?;
            }
        }
        for variable in self.unread.keys().cloned().collect::<Vec<_>>() {
            let name = config_name(&variable).unwrap_or_default();
            if let Some(advice) = lost_protection(&name, is_secured) {
                return Err(format!(
                    "{variable}: it asks for protection, and klar does not understand it; {advice}"
                ));
            }
            if is_secured && KAFKA_PROTECTION.iter().any(|start| name.starts_with(start)) {
                self.unread.remove(&variable);
                self.ignore(IgnoreReason::UnknownProtection, variable);
            }
        }
        Ok(())
    }

    fn asks_for_certificates(&self) -> bool {
        let mut settings = self.settings.iter();
        settings.any(|(name, value)| name.ends_with("ssl.client.auth") && value.trim() != "none")
    }

    fn read_secret_files(&mut self) -> Result<(), String> {
        let asks_for_certificates = self.asks_for_certificates();
        for (variable, setting) in SECRET_FILES {
            let Some(file) = self.take(variable)? else {
                continue;
            };
            // The images do not open the truststore then, so it need not exist.
            if setting.starts_with("ssl.truststore.") && !asks_for_certificates {
                self.ignore(IgnoreReason::NoClientCertificates, variable.to_owned());
                continue;
            }
            let path = Path::new(SECRETS_DIR).join(file.trim());
            let value = if setting.ends_with(".password") {
                read_password(variable, &path)?
            } else {
                path.display().to_string()
            };
            if let Some(overridden) = self.origins.remove(setting) {
                self.ignore(IgnoreReason::OtherVariable, overridden);
            }
            self.set(setting, value, variable);
        }
        Ok(())
    }

    fn read_jvm_options(&mut self, variable: &str) -> Result<(), String> {
        let options = self
            .unread
            .get(variable)
            .map(|text| text.to_string_lossy().into_owned());
        // The other variables usually secure JMX. That matters only to a listener that relies on Java's own truststore.
        let has_truststore = self
            .settings
            .keys()
            .any(|name| name.contains("ssl.truststore."));
        let concerns_listeners =
            variable == MAIN_JVM_OPTIONS || (self.asks_for_certificates() && !has_truststore);
        for option in options.unwrap_or_default().split_whitespace() {
            let option = option.trim_matches(['"', '\'']);
            if concerns_listeners
                && let Some(start) = JVM_PROTECTION
                    .iter()
                    .find(|start| option.starts_with(**start))
            {
                return Err(format!(
                    "{variable}: klar has no JVM, so {start}… would protect nothing; use KAFKA_SSL_* instead"
                ));
            }
            if let Some(file) = option.strip_prefix(&format!("-D{JAAS_FILE_CONFIG}=")) {
                let earlier = self.origins.remove(JAAS_FILE_CONFIG);
                if let Some(overridden) = earlier.filter(|earlier| earlier != variable) {
                    self.ignore(IgnoreReason::OtherVariable, overridden);
                }
                // A second `=` tells Java to read only this file.
                let file = file.trim_start_matches(['=', '"', '\'']);
                self.set(JAAS_FILE_CONFIG, file.to_owned(), variable);
                self.unread.remove(variable);
            }
        }
        Ok(())
    }
}

/// Advice for a name that is no broker configuration, if ignoring it would lose a protection that its user expects.
fn lost_protection(name: &str, is_secured: bool) -> Option<&'static str> {
    let mut endings = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    if AUTHORIZATION.iter().any(|start| name.starts_with(start)) {
        Some("klar has only Kafka's StandardAuthorizer")
    } else if !is_secured {
        None
    } else if name.starts_with(LISTENER_PREFIX) && endings.any(is_broker_config) {
        // The setting exists, so the name of the listener or the mechanism is misspelled.
        Some("write `_` in a listener's name as `__`, and `-` in a mechanism as `___`")
    } else {
        let found = BITNAMI_PROTECTION
            .iter()
            .find(|(start, _)| name.starts_with(start));
        found.map(|(_, advice)| *advice)
    }
}

fn read_password(variable: &str, path: &Path) -> Result<String, String> {
    // The message leaves out the file's name, because people put the password itself into the variable.
    let unreadable = |error| format!("{variable}: cannot read that file in {SECRETS_DIR}: {error}");
    let bytes = read_file(path).map_err(unreadable)?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
