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

use super::identity::ClientIdentities;
use super::settings::{ClientSettings, quote_safely, read_file};
use super::stores::{KeyStoreContents, KeyStoreError, StorePasswords};
use super::trust::{BrokerCertVerifier, CertificateChecks};
use super::{ClientConfigError, PasswordKind};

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
/// These keys are rejected, because ignoring them would verify less, or something else, than the file asks for.
const UNSUPPORTED_KEYS: [(&str, &str); 3] = [
    ("ssl.engine.factory.class", "klar cannot load Java classes"),
    ("ssl.engine.location", "klar cannot load libraries"),
    ("ssl.crl.location", "klar does not check revocation lists"),
];
/// The maximum number of files read from a directory of CA certificates.
const MAX_CA_FILES: usize = 2_000;

pub struct TlsClient {
    connector: TlsConnector,
    identities: Arc<ClientIdentities>,
    pub checks: CertificateChecks,
}

impl TlsClient {
    pub fn read(settings: &ClientSettings) -> Result<TlsClient, ClientConfigError> {
        if let Some((key, why)) = UNSUPPORTED_KEYS
            .iter()
            .find(|(key, _)| settings.get(key).is_some())
        {
            return Err(settings.error(key, format!("{why}. Remove this key to connect anyway")));
        }
        settings.choice("ssl.keystore.type", &["JKS", "PKCS12", "PEM"])?;
        let checks = read_checks(settings)?;
        let trust = BrokerCertVerifier::new(read_truststore(settings)?, checks);
        let identities = Arc::new(read_identities(settings)?);
        let config = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_protocol_versions(&enabled_versions(settings.get("ssl.enabled.protocols")))
            .map_err(|_| settings.error("ssl.enabled.protocols", "klar needs TLSv1.2 or TLSv1.3"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust))
            .with_client_cert_resolver(identities.clone());
        Ok(TlsClient {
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

    pub fn was_certificate_requested(&self) -> bool {
        self.identities.was_requested.load(Ordering::Relaxed)
    }
}

#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the other provider takes far longer to build"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn read_checks(settings: &ClientSettings) -> Result<CertificateChecks, ClientConfigError> {
    let verifies = "enable.ssl.certificate.verification";
    if let Some("false" | "0") = settings.choice(verifies, &["true", "false", "1", "0"])? {
        return Ok(CertificateChecks::Nothing);
    }
    let key = "ssl.endpoint.identification.algorithm";
    let is_none = settings.choice(key, &["https", "none"])? == Some("none");
    Ok(if is_none || settings.raw(key) == Some("") {
        CertificateChecks::AllButHost
    } else {
        CertificateChecks::Everything
    })
}

/// The versions that a value of `ssl.enabled.protocols` allows.
pub fn enabled_versions(enabled: Option<&str>) -> Vec<&'static SupportedProtocolVersion> {
    let is_enabled = |name: &str| enabled.is_none_or(|list| list.contains(name));
    let all = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    all.filter_map(|(name, version)| is_enabled(name).then_some(version))
        .collect()
}

fn read_truststore(
    settings: &ClientSettings,
) -> Result<Vec<CertificateDer<'static>>, ClientConfigError> {
    let mut all = Vec::new();
    for key in TRUST_KEYS {
        // `probe` is librdkafka's word for the system's certificates.
        let Some(value) = settings.get(key).filter(|value| *value != "probe") else {
            continue;
        };
        let found = if key.ends_with(".location") && settings.path(value).is_dir() {
            read_ca_directory(&settings.path(value))
        } else {
            read_store(settings, key, value, PasswordKind::Truststore)?.certificates
        };
        if found.is_empty() {
            return Err(settings.error(key, "it holds no certificate"));
        }
        all.extend(found);
    }
    Ok(all)
}

/// Reads the certificates in a directory, skipping all other files.
fn read_ca_directory(dir: &Path) -> Vec<CertificateDer<'static>> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries.take(MAX_CA_FILES);
    let files = files.filter_map(|entry| read_file(&entry.path()).ok());
    let stores =
        files.filter_map(|bytes| KeyStoreContents::read(&bytes, StorePasswords::default()).ok());
    stores.flat_map(|store| store.certificates).collect()
}

fn read_identities(settings: &ClientSettings) -> Result<ClientIdentities, ClientConfigError> {
    let Some((first, _)) = settings.first_set(&IDENTITY_KEYS) else {
        return Ok(ClientIdentities::default());
    };
    let mut all = KeyStoreContents::default();
    for key in IDENTITY_KEYS {
        if let Some(value) = settings.get(key) {
            let found = read_store(settings, key, value, PasswordKind::Keystore)?;
            all.certificates.extend(found.certificates);
            all.keys.extend(found.keys);
        }
    }
    ClientIdentities::from_store(&all).map_err(|why| settings.error(first, why))
}

fn read_store(
    settings: &ClientSettings,
    key: &str,
    value: &str,
    password: PasswordKind,
) -> Result<KeyStoreContents, ClientConfigError> {
    let (name, bytes) = if key.ends_with(".location") {
        (quote_safely(value), read_file(&settings.path(value)))
    } else {
        ("the PEM text".to_owned(), Ok(value.as_bytes().to_vec()))
    };
    let bytes =
        bytes.map_err(|error| settings.error(key, format!("cannot read {name}: {error}")))?;
    let store_password = settings.password(password);
    let key_password = settings.password(PasswordKind::Key).or(store_password);
    let passwords = StorePasswords {
        store: store_password,
        keys: (password == PasswordKind::Keystore).then(|| key_password.unwrap_or_default()),
    };
    KeyStoreContents::read(&bytes, passwords).map_err(|error| match error {
        KeyStoreError::StorePassword => password_error(settings, password, &name),
        KeyStoreError::KeyPassword => password_error(settings, PasswordKind::Key, &format!("the key in {name}")),
        KeyStoreError::Unsupported(what) => settings.error(
            key,
            format!("{name} uses {what}, which klar does not read. Convert it to PEM or PKCS12 with openssl or keytool"),
        ),
        KeyStoreError::Malformed => settings.error(
            key,
            format!("{name} is incomplete, or is not in the format PEM, DER, PKCS12 or JKS"),
        ),
    })
}

fn password_error(
    settings: &ClientSettings,
    password: PasswordKind,
    what: &str,
) -> ClientConfigError {
    if settings.get(password.config_key()).is_some() {
        return settings.error(password.config_key(), format!("it does not open {what}"));
    }
    let sentence = match settings.password(password) {
        Some(_) => format!("This password does not open {what}"),
        None => format!("The password of {what} is needed"),
    };
    ClientConfigError::needs_password(password, sentence)
}
