//! How one listener authenticates its clients, read from the broker's settings.
//!
//! A setting that asks for a protection that klar lacks is an error, so that no listener is more open than its user believes.

use std::fmt;

use klar_model::{LoginFailure, SecurityProtocol};
use ring::hmac;
use zeroize::Zeroizing;

use crate::exchange::{MAX_PRINCIPAL_BYTES, SaslMechanism, shown_text};
use crate::jaas::{JaasConfig, kafka_class_name, parse_jaas_file};
use crate::plain::PlainUsers;
use crate::principal_mapping::PrincipalMappingRules;
use crate::scram_keys::ScramHash;
use crate::settings::{
    ListenerSettingLookup, MechanismSettingLookup, SecuritySettingError, SettingFileReader,
    comma_separated, path_of_file_url,
};
use crate::token_validator::{SIGNED_TOKEN_SETTINGS, TokenValidator};

const ENABLED_MECHANISMS: &str = "sasl.enabled.mechanisms";
const JAAS_CONFIG: &str = "sasl.jaas.config";
const JAAS_FILE: &str = "java.security.auth.login.config";
const CALLBACK_HANDLER: &str = "sasl.server.callback.handler.class";
const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

const PLAIN_MODULE: &str = "PlainLoginModule";
const OAUTH_MODULE: &str = "OAuthBearerLoginModule";
const LOGIN_MODULES: [&str; 3] = [PLAIN_MODULE, "ScramLoginModule", OAUTH_MODULE];
const SIGNED_TOKEN_HANDLER: &str = "OAuthBearerValidatorCallbackHandler";

/// What a broker needs to authenticate the clients of one listener. The default is PLAINTEXT.
#[derive(Default)]
pub struct ListenerSecurity {
    pub protocol: SecurityProtocol,
    pub(crate) mechanisms: Vec<EnabledMechanism>,
    mapping_rules: PrincipalMappingRules,
}

/// One mechanism of a listener.
pub(crate) struct EnabledMechanism {
    pub mechanism: SaslMechanism,
    pub verifier: CredentialVerifier,
    /// The secret behind the hashes of passwords and the nonces.
    pub key: hmac::Key,
    /// `connections.max.reauth.ms`, if it is positive.
    pub max_session_ms: Option<i64>,
}

/// What a mechanism checks a client's credentials against.
pub(crate) enum CredentialVerifier {
    Plain(PlainUsers),
    /// The credentials are in the metadata log.
    Scram(ScramHash),
    OAuthBearer(TokenValidator),
}

impl ListenerSecurity {
    /// Reads a listener's `sasl.*` settings and its principal mapping rules. `read_file` reads a file that a setting
    /// names, and `secret` is random: the nonces of SCRAM are derived from it.
    ///
    /// # Errors
    /// A setting is invalid, or asks for something that klar does not provide.
    pub fn from_settings(
        protocol: SecurityProtocol,
        settings: ListenerSettingLookup<'_>,
        read_file: &dyn Fn(&str) -> Result<Vec<u8>, String>,
        secret: [u8; 32],
    ) -> Result<ListenerSecurity, SecuritySettingError> {
        let mut security = ListenerSecurity {
            protocol,
            ..ListenerSecurity::default()
        };
        if protocol.has_sasl() {
            for mechanism in enabled_mechanisms(settings)? {
                let settings = MechanismSettingLookup {
                    listener: settings,
                    mechanism,
                };
                security
                    .mechanisms
                    .push(read_mechanism(settings, read_file, &secret)?);
            }
        } else if protocol.has_tls()
            && let Some(rules) = settings.get(MAPPING_RULES)
        {
            security.mapping_rules = PrincipalMappingRules::parse(rules)
                .map_err(|why| settings.error(MAPPING_RULES, why))?;
        }
        Ok(security)
    }

    /// The names of the enabled SASL mechanisms.
    pub fn mechanism_names(&self) -> Vec<String> {
        let enabled = self.mechanisms.iter();
        enabled.map(|one| one.mechanism.name().to_owned()).collect()
    }

    /// Whether OAUTHBEARER takes tokens without a signature, which anybody can write.
    pub fn accepts_unsecured_tokens(&self) -> bool {
        self.mechanisms.iter().any(|one| {
            matches!(&one.verifier, CredentialVerifier::OAuthBearer(tokens) if tokens.is_unsecured())
        })
    }

    /// The users who can log in with PLAIN.
    pub fn plain_users(&self) -> impl Iterator<Item = &str> {
        let users = self
            .mechanisms
            .iter()
            .filter_map(|one| match &one.verifier {
                CredentialVerifier::Plain(users) => Some(users),
                _ => None,
            });
        users.flat_map(PlainUsers::names)
    }

    /// The user name of a client whose certificate has this subject.
    ///
    /// # Errors
    /// No mapping rule matches the subject, or the name is too long.
    pub fn certificate_user(&self, subject: &str) -> Result<String, LoginFailure> {
        let why = match self.mapping_rules.user_name(subject) {
            Some(name) if name.len() <= MAX_PRINCIPAL_BYTES => return Ok(name),
            Some(_) => format!("its user name is longer than {MAX_PRINCIPAL_BYTES} bytes"),
            None => format!("no rule of {MAPPING_RULES} matches {}", shown_text(subject)),
        };
        Err(LoginFailure::ClientCertificateRejected { why })
    }
}

impl fmt::Debug for ListenerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerSecurity")
            .field("protocol", &self.protocol)
            .field("mechanisms", &self.mechanism_names())
            .finish_non_exhaustive()
    }
}

fn enabled_mechanisms(
    settings: ListenerSettingLookup<'_>,
) -> Result<Vec<SaslMechanism>, SecuritySettingError> {
    let refuse = |why: String| {
        let all = SaslMechanism::VALUES.map(SaslMechanism::name).join(", ");
        settings.error(ENABLED_MECHANISMS, format!("{why}. Choose from {all}"))
    };
    let listener = shown_text(settings.listener);
    let Some(names) = settings.get(ENABLED_MECHANISMS) else {
        return Err(refuse(format!(
            "listener {listener} uses SASL, but this is not set, and klar does not support Kafka's default, GSSAPI (Kerberos)"
        )));
    };
    let mut enabled = Vec::new();
    for name in comma_separated(names) {
        let mut known = SaslMechanism::VALUES.into_iter();
        match known.find(|known| known.name().eq_ignore_ascii_case(name)) {
            Some(mechanism) if enabled.contains(&mechanism) => {}
            Some(mechanism) => enabled.push(mechanism),
            None if name.eq_ignore_ascii_case("GSSAPI") => {
                return Err(refuse("klar does not support GSSAPI (Kerberos)".to_owned()));
            }
            None => {
                return Err(refuse(format!(
                    "klar has no mechanism {}",
                    shown_text(name)
                )));
            }
        }
    }
    if enabled.is_empty() {
        return Err(refuse(format!(
            "listener {listener} uses SASL, but no mechanism is enabled"
        )));
    }
    Ok(enabled)
}

fn read_mechanism(
    settings: MechanismSettingLookup<'_>,
    read_file: SettingFileReader<'_>,
    secret: &[u8],
) -> Result<EnabledMechanism, SecuritySettingError> {
    let mechanism = settings.mechanism;
    let handlers: &[&str] = match mechanism {
        SaslMechanism::Plain => &["PlainServerCallbackHandler"],
        SaslMechanism::Scram(_) => &["ScramServerCallbackHandler"],
        SaslMechanism::OAuthBearer => &[
            SIGNED_TOKEN_HANDLER,
            "OAuthBearerUnsecuredValidatorCallbackHandler",
        ],
    };
    let handler = built_in_class(settings.get(CALLBACK_HANDLER), handlers)
        .map_err(|why| settings.error(CALLBACK_HANDLER, why))?;
    let (source, mut entries) = read_jaas_entries(settings, read_file)?;
    let jaas_error = |why: &str| SecuritySettingError {
        setting: source.clone(),
        why: why.to_owned(),
    };
    for entry in &entries {
        built_in_class(Some(&entry.module), &LOGIN_MODULES).map_err(|why| jaas_error(&why))?;
    }
    let is_module = |entry: &JaasConfig, name: &str| kafka_class_name(&entry.module) == Some(name);
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let verifier = match mechanism {
        SaslMechanism::Plain => {
            entries.retain(|entry| is_module(entry, PLAIN_MODULE));
            if entries.is_empty() {
                return Err(jaas_error(
                    "PLAIN needs its users here, such as: org.apache.kafka.common.security.plain.PlainLoginModule \
                     required user_alice=\"a-password\";",
                ));
            }
            CredentialVerifier::Plain(PlainUsers::new(&entries, &key))
        }
        SaslMechanism::Scram(hash) => CredentialVerifier::Scram(hash),
        SaslMechanism::OAuthBearer if handler == Some(SIGNED_TOKEN_HANDLER) => {
            let validator = "sasl.oauthbearer.jwt.validator.class";
            built_in_class(
                settings.get(validator),
                &["DefaultJwtValidator", "BrokerJwtValidator"],
            )
            .map_err(|why| settings.error(validator, why))?;
            CredentialVerifier::OAuthBearer(TokenValidator::signed(settings, read_file)?)
        }
        SaslMechanism::OAuthBearer
            if handler.is_none()
                && let Some(name) = SIGNED_TOKEN_SETTINGS
                    .iter()
                    .find(|name| settings.get(name).is_some()) =>
        {
            let why = format!(
                "the listener would ignore it and accept unsigned tokens. Set {} to \
                 org.apache.kafka.common.security.oauthbearer.{SIGNED_TOKEN_HANDLER}",
                settings.prefixed_name(CALLBACK_HANDLER)
            );
            return Err(settings.error(name, why));
        }
        SaslMechanism::OAuthBearer => {
            let entry = entries.iter().find(|entry| is_module(entry, OAUTH_MODULE));
            CredentialVerifier::OAuthBearer(TokenValidator::unsecured(entry).map_err(jaas_error)?)
        }
    };
    let max_session_ms = settings.number("connections.max.reauth.ms", 0)?;
    Ok(EnabledMechanism {
        mechanism,
        verifier,
        key,
        max_session_ms: (max_session_ms > 0).then_some(max_session_ms),
    })
}

/// A mechanism's login modules, with the name of the setting that they come from, or that would give it some.
fn read_jaas_entries(
    settings: MechanismSettingLookup<'_>,
    read_file: SettingFileReader<'_>,
) -> Result<(String, Vec<JaasConfig>), SecuritySettingError> {
    let setting = settings.prefixed_name(JAAS_CONFIG);
    if let Some(text) = settings.get_prefixed(JAAS_CONFIG) {
        let entry = JaasConfig::parse(text).map_err(|why| settings.error(JAAS_CONFIG, why))?;
        return Ok((setting, vec![entry]));
    }
    let Some(path) = settings.get(JAAS_FILE) else {
        return Ok((setting, Vec::new()));
    };
    // Java takes a path or a URL. A leading `=` tells it to read no other file.
    let path = path.trim_start_matches('=');
    let path = path_of_file_url(path).unwrap_or_else(|| path.to_owned());
    let bytes = Zeroizing::new(read_file(&path).map_err(|why| settings.error(JAAS_FILE, why))?);
    let refuse = |why: &str| settings.error(JAAS_FILE, format!("{}, {why}", shown_text(&path)));
    let mut sections =
        parse_jaas_file(&String::from_utf8_lossy(&bytes)).map_err(|why| refuse(&why))?;
    let own_section = format!("{}.KafkaServer", settings.listener.listener.to_lowercase());
    let entries = sections
        .remove(&own_section)
        .or_else(|| sections.remove("KafkaServer"));
    let entries = entries.unwrap_or_default();
    let unexpanded = entries
        .iter()
        .flat_map(|entry| entry.options_with_prefix("user_"))
        .find(|(_, password)| password.contains("${"));
    if let Some((user, _)) = unexpanded {
        let user = shown_text(user);
        return Err(refuse(&format!(
            "user {user}: klar does not expand ${{…}} in a password"
        )));
    }
    Ok((JAAS_FILE.to_owned(), entries))
}

/// Which of Kafka's classes in `built_in` a setting names, if it is set.
fn built_in_class<'a>(
    class: Option<&'a str>,
    built_in: &[&str],
) -> Result<Option<&'a str>, String> {
    let Some(class) = class.filter(|class| !class.trim().is_empty()) else {
        return Ok(None);
    };
    match kafka_class_name(class).filter(|name| built_in.contains(name)) {
        Some(name) => Ok(Some(name)),
        None => Err(format!(
            "klar cannot load Java classes such as {}. It has Kafka's {} built in",
            shown_text(class),
            built_in.join(", ")
        )),
    }
}
