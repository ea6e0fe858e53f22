//! Rules for the broker configurations that secure listeners: their prefixes, and what klar refuses to ignore.

use klar_model::configs::{BrokerConfigDef, ConfigType, broker_config_def};

/// The JAAS file. Kafka takes it as a property of the JVM, klar as a setting.
pub const JAAS_FILE_CONFIG: &str = "java.security.auth.login.config";
pub const AUTHORIZER_CLASS_NAME: &str = "authorizer.class.name";
const REMOVED_AUTHORIZERS: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

const CLASSES: &str = "klar cannot load Java classes";
/// Configurations that ask for protection which klar does not provide, with the harmless value and the reason. Any other
/// value stops the start, because ignoring it would let in clients or requests that Kafka keeps out.
#[rustfmt::skip]
const UNSUPPORTED: &[(&str, &str, &str)] = &[
    ("alter.config.policy.class.name", "", CLASSES),
    ("client.quota.callback.class", "", CLASSES),
    ("create.topic.policy.class.name", "", CLASSES),
    ("delegation.token.secret.key", "", "klar has no delegation tokens"),
    ("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", CLASSES),
    ("security.providers", "", CLASSES),
    ("ssl.engine.factory.class", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory", CLASSES),
    ("ssl.provider", "SunJSSE", CLASSES),
];

/// Whether this is an authorizer that Kafka 4.0 removed with ZooKeeper. StandardAuthorizer has the same settings and
/// rules, so it takes their place.
pub fn is_removed_authorizer(class: &str) -> bool {
    REMOVED_AUTHORIZERS.contains(&class.trim())
}

/// Splits `listener.name.LISTENER.[MECHANISM.]NAME` into the listener and the definition of the name.
pub fn listener_config_def(name: &str) -> Option<(&str, &'static BrokerConfigDef)> {
    let (listener, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let after_mechanism = || {
        let row = broker_config_def(rest.split_once('.')?.1)?;
        (is_security_config(row.name) && !row.name.starts_with("ssl.")).then_some(row)
    };
    Some((listener, broker_config_def(rest).or_else(after_mechanism)?))
}

/// The definition of a broker configuration, which may have a listener's prefix.
pub(super) fn prefixed_config_def(name: &str) -> Option<&'static BrokerConfigDef> {
    broker_config_def(name).or_else(|| Some(listener_config_def(name)?.1))
}

/// Whether a configuration says how listeners authenticate. klar reads those only when it starts.
pub fn is_security_config(name: &str) -> bool {
    let name = listener_config_def(name).map_or(name, |(_, row)| row.name);
    name.starts_with("ssl.")
        || name.starts_with("sasl.")
        || matches!(
            name,
            "connections.max.reauth.ms"
                | "connection.failed.authentication.delay.ms"
                | "principal.builder.class"
                | JAAS_FILE_CONFIG
        )
}

/// Whether a broker configuration's value must not be shown. That of an unknown one could be a secret.
pub fn is_secret_config(name: &str) -> bool {
    prefixed_config_def(name).is_none_or(|row| row.kind == ConfigType::Password)
}

/// Why klar refuses to start with this setting instead of ignoring it.
pub fn why_unsupported(name: &str, value: &str) -> Option<&'static str> {
    let (name, value) = (prefixed_config_def(name)?.name, value.trim());
    if name == "max.connections.per.ip" && value == "0" {
        // Together with overrides, this is a list of the hosts that may connect.
        return Some("klar does not limit connections by address");
    }
    let bans_host = |entry: &str| entry.trim().ends_with(":0");
    if name == "max.connections.per.ip.overrides" && value.split(',').any(bans_host) {
        return Some("klar does not limit connections by address");
    }
    let is_placeholder = |(_, rest): (&str, &str)| {
        let inside = rest.split_once('}');
        inside.is_some_and(|(inside, _)| inside.contains(':'))
    };
    if is_security_config(name) && value.split_once("${").is_some_and(is_placeholder) {
        // The placeholder itself would become the password.
        return Some("klar has no config providers to fill in `${…}`");
    }
    let (_, harmless, why) = UNSUPPORTED.iter().find(|(known, ..)| *known == name)?;
    (!value.is_empty() && value != *harmless).then_some(*why)
}
