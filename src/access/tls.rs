//! TLS as the `ssl.*` settings of Java's clients and of librdkafka describe it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, SupportedProtocolVersion};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::identity::Identities;
use super::settings::{Settings, read_file, shown};
use super::stores::{Store, StoreError, Unlock};
use super::trust::{Checks, Trust};
use super::{ConfigError, Password};

/// A key that ends in `.location` names a file; the others hold PEM text.
const TRUST_KEYS: [&str; 4] = [
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.ca.location",
    "ssl.ca.pem",
];
const IDENTITY_KEYS: [&str; 7] = [
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.location",
    "ssl.key.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
];
/// Ignoring one of these would check less, or something else, than the file asks for.
const REFUSED: [(&str, &str); 3] = [
    ("ssl.engine.factory.class", "klar loads no classes"),
    ("ssl.engine.location", "klar loads no libraries"),
    ("ssl.crl.location", "klar does not check revocation lists"),
];
/// Files that are read in a directory of CA certificates.
const MAX_CA_FILES: usize = 2_000;

pub struct Tls {
    connector: TlsConnector,
    identities: Arc<Identities>,
    pub checks: Checks,
}

impl Tls {
    pub fn read(settings: &Settings) -> Result<Tls, ConfigError> {
        if let Some((key, why)) = REFUSED.iter().find(|(key, _)| settings.get(key).is_some()) {
            return Err(settings.wrong(key, format!("{why}. Remove this key to connect anyway")));
        }
        settings.choice("ssl.keystore.type", &["JKS", "PKCS12", "PEM"])?;
        let checks = checks(settings)?;
        let trust = Trust::new(trusted(settings)?, checks);
        let identities = Arc::new(identities(settings)?);
        let config = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_protocol_versions(&versions(settings))
            .map_err(|_| settings.wrong("ssl.enabled.protocols", "klar needs TLSv1.2 or TLSv1.3"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust))
            .with_client_cert_resolver(identities.clone());
        Ok(Tls {
            connector: Arc::new(config).into(),
            identities,
            checks,
        })
    }

    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|_| io::Error::other(rustls::Error::UnsupportedNameType))?;
        self.connector.connect(name, socket).await
    }

    /// The name in klar's client certificate, if it has one.
    pub fn identity(&self) -> Option<&str> {
        self.identities.name.as_deref()
    }

    pub fn was_asked_to_identify(&self) -> bool {
        self.identities.was_asked.load(Ordering::Relaxed)
    }
}

#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the other provider takes far longer to build"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn checks(settings: &Settings) -> Result<Checks, ConfigError> {
    let verifies = "enable.ssl.certificate.verification";
    if let Some("false" | "0") = settings.choice(verifies, &["true", "false", "1", "0"])? {
        return Ok(Checks::Nothing);
    }
    let key = "ssl.endpoint.identification.algorithm";
    let is_none = settings.choice(key, &["https", "none"])? == Some("none");
    Ok(if is_none || settings.raw(key) == Some("") {
        Checks::AllButHost
    } else {
        Checks::Everything
    })
}

fn versions(settings: &Settings) -> Vec<&'static SupportedProtocolVersion> {
    let enabled = settings.get("ssl.enabled.protocols");
    let is_enabled = |name: &str| enabled.is_none_or(|list| list.contains(name));
    let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    all.filter_map(|(name, version)| is_enabled(name).then_some(version))
        .collect()
}

fn trusted(settings: &Settings) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let mut all = Vec::new();
    for key in TRUST_KEYS {
        // `probe` is librdkafka's word for the system's certificates.
        let Some(value) = settings.get(key).filter(|value| *value != "probe") else {
            continue;
        };
        let found = if key.ends_with(".location") && settings.path(value).is_dir() {
            in_directory(&settings.path(value))
        } else {
            store(settings, key, value, Password::Truststore)?.certificates
        };
        if found.is_empty() {
            return Err(settings.wrong(key, "it holds no certificate"));
        }
        all.extend(found);
    }
    Ok(all)
}

/// Such a directory has other files, too.
fn in_directory(dir: &Path) -> Vec<CertificateDer<'static>> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries.take(MAX_CA_FILES);
    let files = files.filter_map(|entry| read_file(&entry.path()).ok());
    let stores = files.filter_map(|bytes| Store::read(&bytes, Unlock::default()).ok());
    stores.flat_map(|store| store.certificates).collect()
}

fn identities(settings: &Settings) -> Result<Identities, ConfigError> {
    let Some((first, _)) = settings.any(&IDENTITY_KEYS) else {
        return Ok(Identities::default());
    };
    let mut all = Store::default();
    for key in IDENTITY_KEYS {
        if let Some(value) = settings.get(key) {
            let found = store(settings, key, value, Password::Keystore)?;
            all.certificates.extend(found.certificates);
            all.keys.extend(found.keys);
        }
    }
    Identities::of(&all).map_err(|why| settings.wrong(first, why))
}

fn store(
    settings: &Settings,
    key: &str,
    value: &str,
    password: Password,
) -> Result<Store, ConfigError> {
    let (name, bytes) = if key.ends_with(".location") {
        (shown(value), read_file(&settings.path(value)))
    } else {
        ("the PEM text".to_owned(), Ok(value.as_bytes().to_vec()))
    };
    let bytes =
        bytes.map_err(|error| settings.wrong(key, format!("cannot read {name}: {error}")))?;
    let of_store = settings.password(password);
    let of_key = settings.password(Password::Key).or(of_store);
    let unlock = Unlock {
        store: of_store,
        keys: (password == Password::Keystore).then(|| of_key.unwrap_or_default()),
    };
    Store::read(&bytes, unlock).map_err(|error| match error {
        StoreError::StorePassword => locked(settings, password, &name),
        StoreError::KeyPassword => locked(settings, Password::Key, &format!("the key in {name}")),
        StoreError::Unsupported(what) => settings.wrong(
            key,
            format!("{name} uses {what}, which klar does not read. Convert it to PEM or PKCS12 with openssl or keytool"),
        ),
        StoreError::Malformed => settings.wrong(
            key,
            format!("{name} is incomplete, or is not in the format PEM, DER, PKCS12 or JKS"),
        ),
    })
}

fn locked(settings: &Settings, password: Password, what: &str) -> ConfigError {
    if settings.get(password.key()).is_some() {
        return settings.wrong(password.key(), format!("it does not open {what}"));
    }
    let sentence = match settings.password(password) {
        Some(_) => format!("This password does not open {what}"),
        None => format!("The password of {what} is needed"),
    };
    ConfigError::wanting(password, sentence)
}
