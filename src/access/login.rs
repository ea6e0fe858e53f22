//! The SASL mechanism and credentials that klar logs in with, taken from the settings.

use std::path::{Path, PathBuf};

use super::jaas::Jaas;
use super::settings::{Settings, read_file, shown};
use super::{ConfigError, Password, Secret, properties};

/// The SASL mechanisms that klar speaks.
pub const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
/// The key whose `file:` URL names the token of OAUTHBEARER.
pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const JAAS: &str = "sasl.jaas.config";
const MAX_TOKEN_BYTES: usize = 64 * 1024;

/// Keys that name a class which takes part in the login.
const CLASS_KEYS: [&str; 4] = [
    "sasl.login.class",
    "sasl.login.callback.handler.class",
    "sasl.client.callback.handler.class",
    "sasl.oauthbearer.jwt.retriever.class",
];
/// Kafka's classes whose work klar does itself.
const BUILT_IN: [&str; 6] = [
    "PlainLoginModule",
    "ScramLoginModule",
    "OAuthBearerLoginModule",
    "OAuthBearerLoginCallbackHandler",
    "DefaultJwtRetriever",
    "FileJwtRetriever",
];

#[derive(Debug)]
pub struct Login {
    /// One of [`MECHANISMS`].
    pub mechanism: &'static str,
    pub credentials: Credentials,
}

#[derive(Debug)]
pub enum Credentials {
    User {
        name: String,
        password: Secret,
        /// Name and password are those of a delegation token (KIP-48).
        is_delegated: bool,
    },
    Token {
        file: PathBuf,
        /// Each is `name=value` (KIP-342).
        extensions: Vec<Secret>,
    },
}

impl Login {
    pub fn read(settings: &Settings) -> Result<Login, ConfigError> {
        let named = settings.any(&["sasl.mechanism", "sasl.mechanisms"]);
        let key = named.map_or("sasl.mechanism", |(key, _)| key);
        let all = MECHANISMS.join(", ");
        if named.is_some_and(|(_, name)| name.eq_ignore_ascii_case("GSSAPI")) {
            let why = format!("klar does not support Kerberos. Use one of {all}");
            return Err(settings.wrong(key, why));
        }
        let unset = || settings.wrong(key, format!("it is not set. Set it to one of {all}"));
        let mechanism = settings.choice(key, &MECHANISMS)?.ok_or_else(unset)?;
        let jaas = settings.get(JAAS).map(Jaas::parse).transpose();
        let jaas = jaas.map_err(|why| settings.wrong(JAAS, why))?;
        refuse_classes(settings, jaas.as_ref())?;
        let jaas = jaas.unwrap_or_default();
        let credentials = match mechanism {
            "OAUTHBEARER" => token(settings, &jaas)?,
            _ => user(settings, &jaas)?,
        };
        Ok(Login {
            mechanism,
            credentials,
        })
    }
}

fn refuse_classes(settings: &Settings, jaas: Option<&Jaas>) -> Result<(), ConfigError> {
    let named = CLASS_KEYS.map(|key| Some((key, settings.get(key)?)));
    let module = jaas.map(|jaas| (JAAS, jaas.module.as_str()));
    for (key, class) in named.into_iter().flatten().chain(module) {
        // Flink and Spark put a prefix before Kafka's packages.
        let (package, name) = class.rsplit_once('.').unwrap_or_default();
        if !package.contains("org.apache.kafka.") || !BUILT_IN.contains(&name) {
            let why = format!(
                "klar loads no classes, so it cannot log in with {}. Use a user and password, or a token from a file",
                shown(class)
            );
            return Err(settings.wrong(key, why));
        }
    }
    Ok(())
}

fn user(settings: &Settings, jaas: &Jaas) -> Result<Credentials, ConfigError> {
    let Some(name) = jaas.option("username").or(settings.get("sasl.username")) else {
        let why = "no user is named. Set username=\"…\" here, or set sasl.username";
        return Err(settings.wrong(JAAS, why));
    };
    let password = jaas.option("password");
    let Some(password) = password.or(settings.password(Password::Sasl)) else {
        let sentence = format!("The password of {} is needed", shown(name));
        return Err(ConfigError::wanting(Password::Sasl, sentence));
    };
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    Ok(Credentials::User {
        name: name.to_owned(),
        password: Secret::new(password),
        is_delegated: jaas.option("tokenauth").is_some_and(is_true),
    })
}

fn token(settings: &Settings, jaas: &Jaas) -> Result<Credentials, ConfigError> {
    let Some(path) = settings.get(TOKEN_URL).and_then(path_of_url) else {
        let why = "klar fetches no tokens. Write the token to a file and set this key to file:/path/to/token";
        return Err(settings.wrong(TOKEN_URL, why));
    };
    let file = settings.path(&path);
    read_token(&file).map_err(|why| settings.wrong(TOKEN_URL, why))?;
    let of_java = jaas.options.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix("extension_")?;
        Some(Secret::new(format!("{name}={}", value.expose())))
    });
    let of_kcat = settings.get("sasl.oauthbearer.extensions").into_iter();
    let of_kcat = of_kcat.flat_map(|list| list.split(',').map(|one| Secret::new(one.trim())));
    let extensions = of_java.chain(of_kcat).collect();
    Ok(Credentials::Token { file, extensions })
}

/// The path of a `file:` URL on this machine.
fn path_of_url(url: &str) -> Option<String> {
    let path = url.strip_prefix("file:")?;
    let path = match path.strip_prefix("//") {
        Some(rest) => Some(rest.trim_start_matches("localhost")).filter(|p| p.starts_with('/'))?,
        None => path,
    };
    // `/C:/token` names a drive.
    let on_drive = path.strip_prefix('/').filter(|p| p.get(1..2) == Some(":"));
    Some(on_drive.unwrap_or(path).replace("%20", " "))
}

/// Reads a bearer token (RFC 6750). Any other content stays on this machine.
pub fn read_token(file: &Path) -> Result<Secret, String> {
    let name = shown(&file.to_string_lossy());
    let bytes = read_file(file).map_err(|error| format!("cannot read {name}: {error}"))?;
    let token = Secret::new(properties::decode(&bytes).trim());
    let body = token.expose().trim_end_matches('=');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~+/".contains(c);
    if (1..=MAX_TOKEN_BYTES).contains(&body.len()) && body.chars().all(is_allowed) {
        Ok(token)
    } else {
        Err(format!("{name} must hold one token and nothing else"))
    }
}
