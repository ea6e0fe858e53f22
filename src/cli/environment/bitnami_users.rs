//! The users that Bitnami's image takes from variables of its own. They count only if a listener has SASL.
//!
//! They become the PLAIN users of each such listener that has no JAAS configuration, and SCRAM users if SCRAM is enabled.
//! Unlike the image, klar has no default user and no default password.

use klar_broker::security_configs::JAAS_FILE_CONFIG;
use klar_model::UserPassword;

use super::{EnvironmentConfig, IgnoreReason};

/// The variables with the names and with the passwords.
const CLIENT_VARIABLES: [&str; 2] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
const BROKER_VARIABLES: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const MAX_USERS: usize = 1_000;
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const DEFAULT_MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

type NamedPassword = (String, UserPassword);

impl EnvironmentConfig {
    pub(super) fn read_bitnami_users(&mut self) -> Result<(), String> {
        let controllers = self.upper_case("controller.listener.names");
        let mut listeners = self.listeners_with(&["SASL_PLAINTEXT", "SASL_SSL"]);
        listeners.retain(|name| controllers.split(',').all(|one| one.trim() != name));
        if listeners.is_empty() {
            return Ok(());
        }
        let clients = self.take_client_users()?;
        if clients.is_empty() {
            return Ok(());
        }
        let variable = CLIENT_VARIABLES[0];
        if !self.settings.contains_key(MECHANISMS) {
            self.set(MECHANISMS, DEFAULT_MECHANISMS.to_owned(), variable);
        }
        // klar's brokers do not log in, but administrators often do so as their user.
        let broker = self.take_broker_user()?;
        let inter_broker = self.upper_case("inter.broker.listener.name");
        for listener in listeners {
            let setting = format!(
                "listener.name.{}.plain.sasl.jaas.config",
                listener.to_lowercase()
            );
            if !self.settings.contains_key(&setting)
                && !self.settings.contains_key(JAAS_FILE_CONFIG)
            {
                let users = clients
                    .iter()
                    .chain(broker.iter().filter(|_| listener == inter_broker));
                self.set(&setting, plain_jaas_config(users), variable);
            }
        }
        let has_scram = |setting: &str| self.upper_case(setting).contains("SCRAM");
        let broker = broker.filter(|_| has_scram("sasl.mechanism.inter.broker.protocol"));
        if self
            .settings
            .keys()
            .any(|name| name.ends_with(MECHANISMS) && has_scram(name))
        {
            self.scram_users = clients.into_iter().chain(broker).collect();
        } else if self.origins.values().all(|origin| origin != variable) {
            self.ignore(IgnoreReason::OtherVariable, variable.to_owned());
        }
        Ok(())
    }

    fn take_client_users(&mut self) -> Result<Vec<NamedPassword>, String> {
        let [users, passwords] = CLIENT_VARIABLES;
        let (names, secrets) = (self.take_list(users)?, self.take_list(passwords)?);
        if names.len() != secrets.len() {
            return Err(format!(
                "{passwords}: it needs one password for each user in {users}, but has {} for {}",
                secrets.len(),
                names.len()
            ));
        }
        if names.len() > MAX_USERS {
            return Err(format!("{users}: it may name at most {MAX_USERS} users"));
        }
        Ok(names
            .into_iter()
            .zip(secrets.into_iter().map(UserPassword))
            .collect())
    }

    fn take_list(&mut self, variable: &str) -> Result<Vec<String>, String> {
        let text = self
            .take(variable)?
            .unwrap_or_default()
            .replace([',', ';'], " ");
        Ok(text.split_whitespace().map(str::to_owned).collect())
    }

    fn take_broker_user(&mut self) -> Result<Option<NamedPassword>, String> {
        if !BROKER_VARIABLES
            .iter()
            .all(|one| self.unread.contains_key(*one))
        {
            return Ok(None);
        }
        let [user, password] = BROKER_VARIABLES;
        Ok(self.take(user)?.zip(self.take(password)?.map(UserPassword)))
    }
}

fn plain_jaas_config<'a>(users: impl Iterator<Item = &'a NamedPassword>) -> String {
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    let options = users
        .map(|(name, password)| format!(r#" "user_{}"="{}""#, escaped(name), escaped(&password.0)));
    let options: String = options.collect();
    format!("org.apache.kafka.common.security.plain.PlainLoginModule required{options};")
}
