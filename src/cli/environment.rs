//! The variables of the container images of Apache, Confluent, Bitnami and wurstmeister.
//!
//! `KAFKA_LOG_RETENTION_MS` and `KAFKA_CFG_LOG_RETENTION_MS` are `log.retention.ms`; `__` stands for `_`, and `___` for
//! `-`. Only names of Apache Kafka's broker configurations count. The log names every other `KAFKA_*` variable, but no
//! value. The images write each value into a properties file as it is, so Java's escapes apply to it.

mod bitnami_users;
mod other_brokers;
mod security;

use std::collections::BTreeMap;
use std::ffi::OsString;

use klar_broker::{ignored_with_reasons, is_broker_config};
use klar_cluster::LISTENER_SETTINGS;
use klar_connection::parse_property_value;
use klar_model::{UserPassword, one_line};

use self::security::EXTRA_JVM_OPTIONS;
use super::initial_topics::{self, CREATE_TOPICS, InitialTopic};
use super::unmet_settings::why_misnamed;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
/// Settings that identify a single node. An environment that sets one describes a cluster's only broker, or one of
/// several processes.
const SINGLE_NODE_SETTINGS: &[&str] = &["broker.id", "node.id", "process.roles"];
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// The first one that is set counts.
const CLUSTER_ID_VARIABLES: [&str; 3] =
    ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
const MAX_CLUSTER_ID_BYTES: usize = 255;
const TOPICS_SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";
/// The endings of settings that name a file. Their backslashes stay, for the paths of Windows.
const PATH_SETTINGS: [&str; 3] = [".location", ".dir", ".dirs"];
const ADVERTISED_HOST: &str = "KAFKA_ADVERTISED_HOST_NAME";

/// Why a variable has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum IgnoreReason {
    Unknown,
    UnknownProtection,
    Empty,
    OtherVariable,
    Overridden,
    NoClientCertificates,
}

/// The configuration read from environment variables.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EnvironmentConfig {
    /// Broker configs, by Kafka's names.
    pub settings: BTreeMap<String, String>,
    /// The variable that each setting comes from.
    pub origins: BTreeMap<String, String>,
    /// The variable and its value.
    pub cluster_id: Option<(String, String)>,
    pub topics: Vec<InitialTopic>,
    /// The users who get SCRAM credentials at the start.
    pub scram_users: Vec<(String, UserPassword)>,
    /// The variables that have not been consumed yet.
    unread: BTreeMap<String, OsString>,
    ignored: BTreeMap<IgnoreReason, Vec<String>>,
}

impl EnvironmentConfig {
    /// Reads the variables. An empty one counts as unset.
    ///
    /// # Errors
    /// A value that cannot be read, under its variable's name. The values of settings are checked when the cluster
    /// starts.
    pub fn read(
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<EnvironmentConfig, String> {
        let mut environment = EnvironmentConfig::default();
        for (variable, value) in variables {
            let variable = variable.to_string_lossy().into_owned();
            if variable == EXTRA_JVM_OPTIONS {
                environment.unread.insert(variable, value);
                continue;
            }
            if !variable.starts_with("KAFKA_") && !CLUSTER_ID_VARIABLES.contains(&&*variable) {
                continue;
            }
            if value.to_string_lossy().trim().is_empty() && variable != TOPICS_SEPARATOR {
                environment.ignore(IgnoreReason::Empty, variable);
            } else {
                environment.unread.insert(variable, value);
            }
        }
        environment.read_settings()?;
        environment.read_advertised_host()?;
        environment.add_default_listeners();
        environment.read_security()?;
        environment.read_bitnami_users()?;
        environment.read_cluster_id()?;
        let separators = environment.take(TOPICS_SEPARATOR)?;
        let separators = separators.filter(|text| !text.is_empty());
        if let Some(text) = environment.take(CREATE_TOPICS)? {
            let separators = separators.as_deref().unwrap_or(",");
            environment.topics = initial_topics::parse(&text, separators)?;
        }
        // Other programs use this name, too, so it gets no warning.
        environment.unread.remove(EXTRA_JVM_OPTIONS);
        for variable in std::mem::take(&mut environment.unread).into_keys() {
            if let Some(why) = config_name(&variable).and_then(|name| why_misnamed(&name)) {
                return Err(format!("{variable}: {why}"));
            }
            environment.ignore(IgnoreReason::Unknown, variable);
        }
        Ok(environment)
    }

    fn take(&mut self, variable: &str) -> Result<Option<String>, String> {
        let value = self.unread.remove(variable).map(OsString::into_string);
        let value = value.transpose();
        value.map_err(|_| format!("the variable {variable} is not UTF-8"))
    }

    fn ignore(&mut self, reason: IgnoreReason, variable: String) {
        self.ignored.entry(reason).or_default().push(variable);
    }

    fn set(&mut self, name: &str, value: String, variable: &str) {
        self.settings.insert(name.to_owned(), value);
        self.origins.insert(name.to_owned(), variable.to_owned());
    }

    fn read_settings(&mut self) -> Result<(), String> {
        let mut variables: Vec<String> = self.unread.keys().cloned().collect();
        // Bitnami's image, too, prefers the shorter name.
        variables.sort_by_key(|variable| variable.starts_with(BITNAMI_PREFIX));
        for variable in variables {
            let Some(name) = config_name(&variable).filter(|name| is_broker_config(name)) else {
                continue;
            };
            let value = self.take(&variable)?.unwrap_or_default();
            if self.settings.contains_key(&name) {
                self.ignore(IgnoreReason::OtherVariable, variable);
            } else if PATH_SETTINGS.iter().any(|end| name.ends_with(end)) {
                self.set(&name, value, &variable);
            } else {
                let value =
                    parse_property_value(&value).map_err(|why| format!("{variable}: {why}"))?;
                self.set(&name, value, &variable);
            }
        }
        Ok(())
    }

    /// Reads the host and the ports that the wurstmeister image takes in place of listeners.
    fn read_advertised_host(&mut self) -> Result<(), String> {
        let Some(host) = self.take(ADVERTISED_HOST)? else {
            return Ok(());
        };
        if self.settings.contains_key(ADVERTISED) {
            self.ignore(IgnoreReason::OtherVariable, ADVERTISED_HOST.into());
            return Ok(());
        }
        // Port 0 advertises the port that is open.
        let port = self.take_port("KAFKA_ADVERTISED_PORT")?.unwrap_or(0);
        let advertised = format!("PLAINTEXT://{}:{port}", host.trim());
        self.set(ADVERTISED, advertised, ADVERTISED_HOST);
        if !self.settings.contains_key(LISTENERS) {
            let port = self.take_port("KAFKA_PORT")?.unwrap_or(9092);
            self.set(LISTENERS, format!("PLAINTEXT://:{port}"), ADVERTISED_HOST);
        }
        Ok(())
    }

    fn take_port(&mut self, variable: &str) -> Result<Option<u16>, String> {
        match self.take(variable)? {
            // Kubernetes sets KAFKA_PORT=tcp://… where a service is called kafka.
            Some(text) if text.starts_with("tcp://") => {
                self.ignore(IgnoreReason::Unknown, variable.to_owned());
                Ok(None)
            }
            Some(text) => match text.trim().parse() {
                Ok(port) => Ok(Some(port)),
                Err(_) => Err(format!("{variable}: {text} is not a port number")),
            },
            None => Ok(None),
        }
    }

    /// Adds what the images assume where a compose file leaves it out.
    fn add_default_listeners(&mut self) {
        let is_bitnami = |variable: &str| variable.starts_with(BITNAMI_PREFIX);
        if !self.settings.contains_key(LISTENERS)
            && let Some(advertised) = self.settings.get(ADVERTISED)
        {
            let variable = self.origins[ADVERTISED].clone();
            let opened: Vec<String> = advertised.split(',').map(on_all_addresses).collect();
            let opened = match &opened[..] {
                // Bitnami's image listens there, whichever port is forwarded to it.
                [only] if is_bitnami(&variable) && only.starts_with("PLAINTEXT://") => {
                    "PLAINTEXT://:9092".to_owned()
                }
                _ => opened.join(","),
            };
            self.set(LISTENERS, opened, &variable);
        }
        let origin = self.origins.get(LISTENERS).filter(|one| is_bitnami(one));
        let Some(variable) = origin.cloned() else {
            return;
        };
        let listeners = self.settings[LISTENERS].clone();
        let names = listeners.split(',').filter_map(|one| one.split_once("://"));
        let has = |wanted: &str| names.clone().any(|(name, _)| name.trim() == wanted);
        let has_protocol = self.settings.contains_key("security.inter.broker.protocol");
        for (setting, name, applies) in [
            ("controller.listener.names", "CONTROLLER", true),
            ("inter.broker.listener.name", "INTERNAL", !has_protocol),
        ] {
            if applies && has(name) && !self.settings.contains_key(setting) {
                self.set(setting, name.to_owned(), &variable);
            }
        }
    }

    fn read_cluster_id(&mut self) -> Result<(), String> {
        for variable in CLUSTER_ID_VARIABLES {
            let Some(value) = self.take(variable)? else {
                continue;
            };
            let id = value.trim();
            if self.cluster_id.is_some() {
                self.ignore(IgnoreReason::OtherVariable, variable.to_owned());
            } else if id.len() > MAX_CLUSTER_ID_BYTES || id.contains(char::is_control) {
                return Err(format!(
                    "{variable}: a cluster id is one line of at most {MAX_CLUSTER_ID_BYTES} bytes"
                ));
            } else {
                self.cluster_id = Some((variable.to_owned(), id.to_owned()));
            }
        }
        Ok(())
    }

    /// Drops a setting that the command line or the start file overrides.
    pub fn drop_overridden(&mut self, name: &str) {
        self.settings.remove(name);
        if let Some(variable) = self.origins.remove(name)
            && !self.origins.values().any(|other| *other == variable)
        {
            self.ignore(IgnoreReason::Overridden, variable);
        }
    }

    /// Drops all listener settings, because the command line or the start file sets the listeners.
    pub fn drop_listener_settings(&mut self) {
        LISTENER_SETTINGS
            .iter()
            .for_each(|name| self.drop_overridden(name));
    }

    pub fn is_single_broker(&self) -> bool {
        SINGLE_NODE_SETTINGS
            .iter()
            .any(|name| self.settings.contains_key(*name))
    }

    /// Logs which variables are used and which are ignored. The cluster itself logs the settings that it accepts
    /// without effect.
    pub fn log(&self, is_strict: bool) {
        let origins = self.origins.iter();
        let effective =
            origins.filter(|(name, _)| ignored_with_reasons([name.as_str()], is_strict).is_empty());
        let mut used: Vec<&str> = effective.map(|(_, variable)| variable.as_str()).collect();
        used.sort_unstable();
        used.dedup();
        if !used.is_empty() {
            tracing::info!("settings from the environment: {}", used.join(", "));
        }
        for (reason, variables) in &self.ignored {
            let why = match reason {
                IgnoreReason::Unknown => "are not broker configurations of Apache Kafka 4.4",
                IgnoreReason::UnknownProtection => {
                    "look like settings of TLS or SASL, but protect nothing, because Apache Kafka 4.4 has none of that name"
                }
                IgnoreReason::NoClientCertificates => "matter only with ssl.client.auth",
                IgnoreReason::Empty => "are empty",
                IgnoreReason::OtherVariable => "another variable overrides",
                IgnoreReason::Overridden => "the command line or the start file overrides",
            };
            let variables = variables.join(", ");
            tracing::warn!("ignoring variables that {why}: {}", one_line(&variables));
        }
    }
}

fn config_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(BITNAMI_PREFIX);
    let name = name.or(variable.strip_prefix("KAFKA_"))?.to_lowercase();
    let name = name.replace('_', ".").replace("...", "-");
    Some(name.replace("..", "_"))
}

/// `NAME://HOST:PORT` without its host.
fn on_all_addresses(endpoint: &str) -> String {
    let parts = endpoint.split_once("://");
    let parts = parts.and_then(|(name, address)| Some((name, address.rsplit_once(':')?.1)));
    match parts {
        Some((name, port)) => format!("{name}://0.0.0.0:{port}"),
        None => endpoint.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> EnvironmentConfig {
        let variables = variables.iter().map(|(n, v)| (n.into(), v.into()));
        EnvironmentConfig::read(variables).unwrap()
    }

    fn settings(variables: &[(&str, &str)]) -> Vec<String> {
        let read = read(variables).settings.into_iter();
        read.map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    #[test]
    fn only_names_that_kafka_has_count() {
        let shell = [
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_HOME", "/opt/kafka"),
            ("KAFKA_OPTS", "-Da=b"),
            ("KAFKA_VERSION", "4.4.0"),
            ("KAFKA_LOG4J_OPTS", "x"),
            ("KAFKA_JMX_PORT", "9999"),
            ("KAFKA_CFG_ZOOKEEPER_CONNECT", "zookeeper:2181"),
            ("KAFKA_NUM_PARTITIONS", " "),
            ("LOG_RETENTION_MS", "1"),
            ("KAFKA_LOG_RETENTION_MS", "7"),
        ];
        assert_eq!(settings(&shell), ["log.retention.ms=7"]);
        let ignored = read(&shell).ignored;
        assert_eq!(ignored[&IgnoreReason::Unknown].len(), 7);
        assert_eq!(ignored[&IgnoreReason::Empty], ["KAFKA_NUM_PARTITIONS"]);
    }

    #[test]
    fn a_value_has_the_escapes_of_a_properties_file_unless_it_is_a_path() {
        for (variable, value, expected) in [
            (
                "KAFKA_SUPER_USERS",
                "User:a;\\\r\n  User:b",
                "User:a;User:b",
            ),
            (
                "KAFKA_SSL_KEYSTORE_KEY",
                "a\\nb \\\n\tc\n d\\",
                "a\nb c\n d",
            ),
            ("KAFKA_SSL_KEY_PASSWORD", "a\\\\\nb\\u00e9", "a\\\nbé"),
            (
                "KAFKA_SSL_PRINCIPAL_MAPPING_RULES",
                r"RULE:(\\w+)/$1/",
                r"RULE:(\w+)/$1/",
            ),
            (
                "KAFKA_SSL_KEYSTORE_LOCATION",
                r"C:\users\new.jks",
                r"C:\users\new.jks",
            ),
        ] {
            assert!(
                read(&[(variable, value)]).settings.values().eq([expected]),
                "{variable}"
            );
        }
        let malformed = [("KAFKA_SSL_KEY_PASSWORD".into(), r"a\user".into())];
        let error = EnvironmentConfig::read(malformed).unwrap_err();
        assert!(
            error.starts_with(r"KAFKA_SSL_KEY_PASSWORD: \u needs four"),
            "{error}"
        );
    }

    #[test]
    fn the_last_jaas_file_on_javas_command_line_counts() {
        let mut variables = vec![("KAFKA_LISTENERS", "SASL_PLAINTEXT://:1")];
        for (variable, options) in [
            ("KAFKA_JMX_OPTS", "-Djava.security.auth.login.config=jmx"),
            ("KAFKA_OPTS", "-Djava.security.auth.login.config=opts"),
            ("EXTRA_ARGS", "-Djava.security.auth.login.config=extra"),
        ] {
            variables.push((variable, options));
            let (name, file) = options[2..].split_once('=').unwrap();
            let environment = read(&variables);
            assert_eq!(environment.settings[name], file);
            assert_eq!(environment.origins[name], variable);
        }
        assert_eq!(read(&variables[3..]), EnvironmentConfig::default());
    }

    #[test]
    fn bitnamis_prefix_counts_unless_the_shorter_name_is_set() {
        let variables = [
            ("KAFKA_CFG_NUM_PARTITIONS", "2"),
            ("KAFKA_CFG_LOG_RETENTION_MS", "1"),
            ("KAFKA_LOG_RETENTION_MS", "7"),
        ];
        assert_eq!(
            settings(&variables),
            ["log.retention.ms=7", "num.partitions=2"]
        );
        let ignored = &read(&variables).ignored[&IgnoreReason::OtherVariable];
        assert_eq!(ignored, &["KAFKA_CFG_LOG_RETENTION_MS"]);
    }

    #[test]
    fn bitnamis_listeners_have_its_defaults() {
        let advertised = (
            "KAFKA_CFG_ADVERTISED_LISTENERS",
            "PLAINTEXT://localhost:29092",
        );
        assert_eq!(settings(&[advertised])[1], "listeners=PLAINTEXT://:9092");
        let listeners = "INTERNAL://:1,CONTROLLER://:2";
        assert_eq!(
            settings(&[("KAFKA_CFG_LISTENERS", listeners)])[..2],
            [
                "controller.listener.names=CONTROLLER",
                "inter.broker.listener.name=INTERNAL"
            ]
        );
        assert_eq!(settings(&[("KAFKA_LISTENERS", listeners)]).len(), 1);
    }

    #[test]
    fn an_advertised_host_name_stands_for_listeners() {
        let host = ("KAFKA_ADVERTISED_HOST_NAME", "kafka");
        assert_eq!(
            settings(&[host, ("KAFKA_PORT", "tcp://10.0.0.1:1")]),
            [
                "advertised.listeners=PLAINTEXT://kafka:0",
                "listeners=PLAINTEXT://:9092"
            ]
        );
        assert_eq!(
            settings(&[host, ("KAFKA_ADVERTISED_PORT", "1"), ("KAFKA_PORT", "2")]),
            [
                "advertised.listeners=PLAINTEXT://kafka:1",
                "listeners=PLAINTEXT://:2"
            ]
        );
        let named = [host, ("KAFKA_ADVERTISED_LISTENERS", "A://a:1")];
        assert_eq!(settings(&named)[0], "advertised.listeners=A://a:1");
    }

    #[test]
    fn underscores_stand_for_dots_underscores_and_dashes() {
        let name = config_name("KAFKA_A_B__C___D");
        assert_eq!(name.as_deref(), Some("a.b_c-d"));
        assert_eq!(config_name("LOG_DIRS"), None);
    }

    #[test]
    fn what_is_advertised_is_opened_on_all_addresses_unless_listeners_are_named() {
        let advertised = (
            "KAFKA_ADVERTISED_LISTENERS",
            "A://kafka:9092,B://[::1]:9093",
        );
        assert_eq!(
            settings(&[advertised])[1],
            "listeners=A://0.0.0.0:9092,B://0.0.0.0:9093"
        );
        let named = [advertised, ("KAFKA_LISTENERS", "A://:1,B://:2")];
        assert_eq!(settings(&named)[1], "listeners=A://:1,B://:2");
    }

    #[test]
    fn listener_settings_are_dropped_together() {
        let mut environment = read(&[
            ("KAFKA_ADVERTISED_LISTENERS", "A://kafka:9092"),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "A"),
            ("KAFKA_NODE_ID", "1"),
        ]);
        assert!(environment.is_single_broker());
        environment.drop_listener_settings();
        assert!(environment.settings.keys().eq(["node.id"]));
        assert!(environment.origins.values().eq(["KAFKA_NODE_ID"]));
        assert_eq!(environment.ignored[&IgnoreReason::Overridden].len(), 2);
    }
}
