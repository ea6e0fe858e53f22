//! The SASL mechanism and credentials that klar logs in with, taken from the settings.

use std::path::{Path, PathBuf};

use klar_auth::{JaasConfig, kafka_class_name, path_of_file_url};
use klar_encoding::UnmarkedEncoding;

use super::settings::{ClientSettings, quote_safely, read_file};
use super::{ClientConfigError, PasswordKind, SecretString};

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
/// Kafka's classes that klar implements itself.
const BUILT_IN_CLASSES: [&str; 6] = [
    "PlainLoginModule",
    "ScramLoginModule",
    "OAuthBearerLoginModule",
    "OAuthBearerLoginCallbackHandler",
    "DefaultJwtRetriever",
    "FileJwtRetriever",
];

#[derive(Debug)]
pub struct SaslLogin {
    /// One of [`MECHANISMS`].
    pub mechanism: &'static str,
    pub credentials: SaslCredentials,
}

#[derive(Debug)]
pub enum SaslCredentials {
    User {
        name: String,
        password: SecretString,
        /// Name and password are those of a delegation token (KIP-48).
        is_delegated: bool,
    },
    Token {
        file: PathBuf,
        /// Each is `name=value` (KIP-342).
        extensions: Vec<SecretString>,
    },
}

impl SaslLogin {
    pub fn read(settings: &ClientSettings) -> Result<SaslLogin, ClientConfigError> {
        let named = settings.first_set(&["sasl.mechanism", "sasl.mechanisms"]);
        let key = named.map_or("sasl.mechanism", |(key, _)| key);
        let all = MECHANISMS.join(", ");
        if named.is_some_and(|(_, name)| name.eq_ignore_ascii_case("GSSAPI")) {
            let why = format!("klar does not support Kerberos. Use one of {all}");
            return Err(settings.error(key, why));
        }
        let unset = || settings.error(key, format!("it is not set. Set it to one of {all}"));
        let mechanism = settings.choice(key, &MECHANISMS)?.ok_or_else(unset)?;
        let jaas = settings.get(JAAS).map(JaasConfig::parse).transpose();
        let jaas = jaas.map_err(|why| settings.error(JAAS, why))?;
        refuse_classes(settings, jaas.as_ref())?;
        let jaas = jaas.unwrap_or_default();
        let credentials = match mechanism {
            "OAUTHBEARER" => token_credentials(settings, &jaas)?,
            _ => user_credentials(settings, &jaas)?,
        };
        Ok(SaslLogin {
            mechanism,
            credentials,
        })
    }
}

fn refuse_classes(
    settings: &ClientSettings,
    jaas: Option<&JaasConfig>,
) -> Result<(), ClientConfigError> {
    let named = CLASS_KEYS.map(|key| Some((key, settings.get(key)?)));
    let module = jaas.map(|jaas| (JAAS, jaas.module.as_str()));
    for (key, class) in named.into_iter().flatten().chain(module) {
        if !kafka_class_name(class).is_some_and(|name| BUILT_IN_CLASSES.contains(&name)) {
            let why = format!(
                "klar cannot load Java classes, so it cannot log in with {}. Use a user and password, or a token \
                 from a file",
                quote_safely(class)
            );
            return Err(settings.error(key, why));
        }
    }
    Ok(())
}

fn user_credentials(
    settings: &ClientSettings,
    jaas: &JaasConfig,
) -> Result<SaslCredentials, ClientConfigError> {
    let Some(name) = jaas.option("username").or(settings.get("sasl.username")) else {
        let why = "no user is named. Set username=\"…\" here, or set sasl.username";
        return Err(settings.error(JAAS, why));
    };
    let password = jaas.option("password");
    let Some(password) = password.or(settings.password(PasswordKind::Sasl)) else {
        let sentence = format!("The password of {} is needed", quote_safely(name));
        return Err(ClientConfigError::needs_password(
            PasswordKind::Sasl,
            sentence,
        ));
    };
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    Ok(SaslCredentials::User {
        name: name.to_owned(),
        password: SecretString::new(password),
        is_delegated: jaas.option("tokenauth").is_some_and(is_true),
    })
}

fn token_credentials(
    settings: &ClientSettings,
    jaas: &JaasConfig,
) -> Result<SaslCredentials, ClientConfigError> {
    let Some(path) = settings.get(TOKEN_URL).and_then(path_of_file_url) else {
        let why = "klar does not fetch tokens. Write the token to a file and set this key to file:/path/to/token";
        return Err(settings.error(TOKEN_URL, why));
    };
    let file = settings.path(&path);
    read_token(&file).map_err(|why| settings.error(TOKEN_URL, why))?;
    let java_extensions = jaas
        .options_with_prefix("extension_")
        .map(|(name, value)| SecretString::new(format!("{name}={value}")));
    let kcat_extensions = settings.get("sasl.oauthbearer.extensions").into_iter();
    let kcat_extensions =
        kcat_extensions.flat_map(|list| list.split(',').map(|one| SecretString::new(one.trim())));
    let extensions = java_extensions.chain(kcat_extensions).collect();
    Ok(SaslCredentials::Token { file, extensions })
}

/// Reads a bearer token (RFC 6750). A file with any other content is rejected, so that it is never sent.
pub fn read_token(file: &Path) -> Result<SecretString, String> {
    let name = quote_safely(&file.to_string_lossy());
    let bytes = read_file(file).map_err(|error| format!("cannot read {name}: {error}"))?;
    let text = klar_encoding::decode(&bytes, UnmarkedEncoding::Utf8OrLatin1)
        .map_err(|error| format!("cannot read {name}: {error}"))?;
    let token = SecretString::new(text.trim());
    let body = token.expose().trim_end_matches('=');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~+/".contains(c);
    if (1..=MAX_TOKEN_BYTES).contains(&body.len()) && body.chars().all(is_allowed) {
        Ok(token)
    } else {
        Err(format!("{name} must hold one token and nothing else"))
    }
}
