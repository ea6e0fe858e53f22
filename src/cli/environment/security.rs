//! The images' variables for TLS and SASL that are not named after a broker configuration.
//!
//! They count only if the environment has a secured listener, because a developer's shell often has similar variables for
//! clients. Then one that klar does not understand stops the start: ignoring it could leave a listener open.

use std::path::Path;

use klar_access::read_file;
use klar_broker::security_configs::JAAS_FILE_CONFIG;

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
const JVM_OPTIONS: &str = "KAFKA_OPTS";
/// Properties of the JVM that change whom its TLS trusts.
const JVM_PROTECTION: [&str; 3] = [
    "-Djavax.net.ssl.trustStore=",
    "-Djdk.tls.",
    "-Djava.security.properties",
];
/// The beginnings of names that ask for protection on a secured listener, with advice.
const LISTENER_PROTECTION: [(&str, &str); 7] = [
    (
        "listener.name.",
        "write `_` in a listener's name as `__`, and `-` in a mechanism as `___`",
    ),
    ("ssl.", "correct or remove it"),
    ("sasl.", "correct or remove it"),
    ("tls.", "use KAFKA_SSL_* instead"),
    (
        "certificate.password",
        "use KAFKA_SSL_KEYSTORE_PASSWORD instead",
    ),
    (
        "client.users",
        "list the users in KAFKA_LISTENER_NAME_…_PLAIN_SASL_JAAS_CONFIG instead",
    ),
    (
        "client.passwords",
        "list the users in KAFKA_LISTENER_NAME_…_PLAIN_SASL_JAAS_CONFIG instead",
    ),
];
/// The beginnings of names that ask for authorization, whatever the listeners are.
const AUTHORIZATION: [&str; 3] = ["authorizer.", "confluent.authorizer.", "ldap."];

impl EnvironmentConfig {
    /// Whether `listeners` names one with TLS or SASL.
    pub fn has_secured_listener(&self) -> bool {
        let list = |name: &str| {
            self.settings
                .get(name)
                .map_or("", String::as_str)
                .to_uppercase()
        };
        let (listeners, map) = (list(LISTENERS), list("listener.security.protocol.map"));
        let names = listeners.split(',').filter_map(|one| one.split_once("://"));
        names.map(|(name, _)| name.trim()).any(|name| {
            let mut mapped = map.split(',').filter_map(|entry| entry.split_once(':'));
            let found = mapped.find(|(listener, _)| listener.trim() == name);
            let protocol = found.map_or(name, |(_, protocol)| protocol.trim());
            matches!(protocol, "SSL" | "SASL_PLAINTEXT" | "SASL_SSL")
        })
    }

    pub(super) fn read_security(&mut self) -> Result<(), String> {
        let is_secured = self.has_secured_listener();
        if is_secured {
            self.read_secret_files()?;
            self.read_jvm_options()?;
        }
        for variable in self.unread.keys() {
            let name = config_name(variable).unwrap_or_default();
            let mut protection = LISTENER_PROTECTION.iter();
            let advice = match protection.find(|(start, _)| name.starts_with(start)) {
                // Many compose files have this setting of clients, and Kafka's brokers ignore it, too.
                _ if name == "sasl.mechanism" => continue,
                Some((_, advice)) if is_secured => *advice,
                _ if AUTHORIZATION.iter().any(|start| name.starts_with(start)) => {
                    "klar has only Kafka's StandardAuthorizer"
                }
                _ => continue,
            };
            return Err(format!(
                "{variable}: it asks for protection, and klar does not understand it; {advice}"
            ));
        }
        Ok(())
    }

    fn read_secret_files(&mut self) -> Result<(), String> {
        let asks_for_certificates = self
            .settings
            .iter()
            .any(|(name, value)| name.ends_with("ssl.client.auth") && value.trim() != "none");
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

    fn read_jvm_options(&mut self) -> Result<(), String> {
        let options = self
            .unread
            .get(JVM_OPTIONS)
            .map(|text| text.to_string_lossy().into_owned());
        for option in options.unwrap_or_default().split_whitespace() {
            let option = option.trim_matches(['"', '\'']);
            if let Some(start) = JVM_PROTECTION
                .iter()
                .find(|start| option.starts_with(**start))
            {
                return Err(format!(
                    "{JVM_OPTIONS}: klar has no JVM, so {start}… would protect nothing; use KAFKA_SSL_* instead"
                ));
            }
            if let Some(file) = option.strip_prefix(&format!("-D{JAAS_FILE_CONFIG}=")) {
                // A second `=` tells Java to read only this file.
                let file = file.trim_start_matches(['=', '"', '\'']);
                self.set(JAAS_FILE_CONFIG, file.to_owned(), JVM_OPTIONS);
                self.unread.remove(JVM_OPTIONS);
            }
        }
        Ok(())
    }
}

fn read_password(variable: &str, path: &Path) -> Result<String, String> {
    // The message leaves out the file's name, because people put the password itself into the variable.
    let unreadable = |error| format!("{variable}: cannot read that file in {SECRETS_DIR}: {error}");
    let bytes = read_file(path).map_err(unreadable)?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
