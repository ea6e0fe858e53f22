//! The server's side of TLS, as a broker's `ssl.*` settings describe it.
//!
//! Stores are read once, at the start. Client certificates are judged by the rules of `trust`, so the kinds that Java
//! accepts and the web does not are accepted here, too. No error quotes a password or a key.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_auth::{ListenerSettingLookup, SecuritySettingError};
use klar_model::SecurityProtocol;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerifier as _};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ConfigBuilder, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme,
    SupportedCipherSuite, WantsVerifier,
};

use crate::certificate::ParsedX509;
use crate::identity::ClientIdentities;
use crate::settings::read_file;
use crate::stores::{KeyStoreContents, KeyStoreError, StorePasswords};
use crate::tls::{enabled_versions, provider};
use crate::trust::{BrokerCertVerifier, CertificateChecks, CertificateRole, UntrustedCertificate};

/// The first byte of a TLS handshake.
pub const TLS_HANDSHAKE_RECORD: u8 = 0x16;

const CLIENT_AUTH: &str = "ssl.client.auth";
const KEY_PASSWORD: &str = "ssl.key.password";

/// The names of the settings that describe one store.
struct StoreSettingNames {
    location: &'static str,
    /// These hold PEM text.
    inline: &'static [&'static str],
    password: &'static str,
    kind: &'static str,
    has_keys: bool,
}

const KEYSTORE: StoreSettingNames = StoreSettingNames {
    location: "ssl.keystore.location",
    inline: &["ssl.keystore.key", "ssl.keystore.certificate.chain"],
    password: "ssl.keystore.password",
    kind: "ssl.keystore.type",
    has_keys: true,
};
const TRUSTSTORE: StoreSettingNames = StoreSettingNames {
    location: "ssl.truststore.location",
    inline: &["ssl.truststore.certificates"],
    password: "ssl.truststore.password",
    kind: "ssl.truststore.type",
    has_keys: false,
};

/// The certificate of a listener, and the CAs that it trusts for client certificates.
#[derive(Debug)]
pub struct TlsServer {
    config: Arc<ServerConfig>,
    /// The hosts that the certificate is valid for.
    pub certificate_names: Vec<String>,
    pub needs_client_certificate: bool,
    pub certificate_pem: String,
}

impl TlsServer {
    /// Reads the `ssl.*` settings of a listener, and the files that they name.
    ///
    /// # Errors
    /// A store is missing or cannot be opened, or the settings leave no protocol version or cipher suite.
    pub fn from_settings(
        protocol: SecurityProtocol,
        settings: ListenerSettingLookup<'_>,
    ) -> Result<TlsServer, SecuritySettingError> {
        let key = read_certified_key(settings)?;
        let leaf = ParsedX509::parse(&key.cert[0]);
        let certificate_names = leaf.map(|leaf| leaf.host_names()).unwrap_or_default();
        let certificate_pem = format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(&key.cert[0])
        );
        let verifier = ClientCertificateVerifier::from_settings(protocol, settings)?;
        let needs_client_certificate = verifier.as_ref().is_some_and(|one| one.is_required);
        let builder = choose_versions_and_suites(settings)?;
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier)),
            None => builder.with_no_client_auth(),
        };
        Ok(TlsServer {
            config: Arc::new(builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)))),
            certificate_names,
            needs_client_certificate,
            certificate_pem,
        })
    }

    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config)
    }
}

/// Why a handshake rejected the client's certificate, if that is what the error means.
pub fn explain_client_certificate(error: &rustls::Error) -> Option<String> {
    UntrustedCertificate::from_tls_error(error).map(|why| format!("it {why}"))
}

/// As in Kafka, an empty value counts as unset.
fn value<'a>(settings: ListenerSettingLookup<'a>, name: &str) -> Option<&'a str> {
    let value = settings.get(name).map(str::trim);
    value.filter(|value| !value.is_empty())
}

fn choose_versions_and_suites(
    settings: ListenerSettingLookup<'_>,
) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, SecuritySettingError> {
    const PROTOCOLS: &str = "ssl.enabled.protocols";
    const SUITES: &str = "ssl.cipher.suites";
    let mut versions = enabled_versions(value(settings, PROTOCOLS));
    if versions.is_empty() {
        return Err(settings.error(PROTOCOLS, "klar needs TLSv1.2 or TLSv1.3"));
    }
    let java_name = |suite: &SupportedCipherSuite| {
        let name = suite.suite().as_str().unwrap_or_default();
        name.replace("TLS13_", "TLS_")
    };
    let mut provider = provider();
    let suites = &mut provider.cipher_suites;
    suites.retain(|suite| versions.contains(&suite.version()));
    let available: Vec<String> = suites.iter().map(java_name).collect();
    if let Some(list) = value(settings, SUITES) {
        suites.retain(|suite| list.split(',').any(|name| name.trim() == java_name(suite)));
    }
    // Otherwise a handshake would choose a version for which no suite is left.
    versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
    let builder = ServerConfig::builder_with_provider(Arc::new(provider));
    builder.with_protocol_versions(&versions).map_err(|_| {
        let why = format!("klar needs one of {}", available.join(", "));
        settings.error(SUITES, why)
    })
}

fn read_certified_key(
    settings: ListenerSettingLookup<'_>,
) -> Result<Arc<CertifiedKey>, SecuritySettingError> {
    let Some((name, store)) = read_store(settings, &KEYSTORE)? else {
        let why = format!(
            "the listener {} uses TLS, so it needs a keystore; set this, or let `klar --secure` generate one",
            settings.listener
        );
        return Err(settings.error(KEYSTORE.location, why));
    };
    if store.keys.is_empty() {
        return Err(settings.error(name, "the keystore holds no private key"));
    }
    let identities = ClientIdentities::from_store(&store);
    let mut keys = identities.map_err(|why| settings.error(name, why))?.keys;
    Ok(keys.swap_remove(0))
}

/// Returns the contents of a store with the name of the setting that it came from, or `None` if it is not set.
fn read_store(
    settings: ListenerSettingLookup<'_>,
    names: &StoreSettingNames,
) -> Result<Option<(&'static str, KeyStoreContents)>, SecuritySettingError> {
    let kind = value(settings, names.kind).map(str::to_uppercase);
    if !matches!(kind.as_deref(), None | Some("JKS" | "PKCS12" | "PEM")) {
        return Err(settings.error(names.kind, "klar reads JKS, PKCS12 and PEM"));
    }
    let inline = names.inline.iter().filter_map(|name| value(settings, name));
    let inline = inline.collect::<Vec<_>>().join("\n");
    let (name, bytes) = match value(settings, names.location) {
        None if inline.is_empty() => return Ok(None),
        None => (names.inline[0], inline.into_bytes()),
        Some(_) if !inline.is_empty() => {
            let why = format!("{} is also set; remove one of them", names.inline[0]);
            return Err(settings.error(names.location, why));
        }
        Some(path) if path.contains("-----BEGIN") => {
            let why = format!(
                "this is a file name; PEM text goes into {}",
                names.inline[0]
            );
            return Err(settings.error(names.location, why));
        }
        Some(path) => {
            let unreadable =
                |error| settings.error(names.location, format!("cannot read {path}: {error}"));
            (
                names.location,
                read_file(Path::new(path)).map_err(unreadable)?,
            )
        }
    };
    let store = value(settings, names.password);
    let keys = value(settings, KEY_PASSWORD).or(store).unwrap_or_default();
    let keys = names.has_keys.then_some(keys);
    let password_error = |password: &str| match value(settings, password) {
        Some(_) => settings.error(password, format!("it does not open {name}")),
        None => settings.error(password, format!("it is needed to open {name}")),
    };
    match KeyStoreContents::read(&bytes, StorePasswords { store, keys }) {
        Ok(contents) => Ok(Some((name, contents))),
        Err(KeyStoreError::StorePassword) => Err(password_error(names.password)),
        Err(KeyStoreError::KeyPassword) => Err(password_error(KEY_PASSWORD)),
        Err(KeyStoreError::Unsupported(what)) => Err(settings.error(
            name,
            format!("it uses {what}, which klar does not read; convert it to PEM or PKCS12"),
        )),
        Err(KeyStoreError::Malformed) => Err(settings.error(
            name,
            "it is incomplete, or is not in the format PEM, PKCS12 or JKS",
        )),
    }
}

#[derive(Debug)]
struct ClientCertificateVerifier {
    trust: BrokerCertVerifier,
    /// The subjects of the trusted certificates, by which a client chooses among its own.
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientCertificateVerifier {
    /// Returns `None` if the listener does not ask for client certificates.
    fn from_settings(
        protocol: SecurityProtocol,
        settings: ListenerSettingLookup<'_>,
    ) -> Result<Option<ClientCertificateVerifier>, SecuritySettingError> {
        // As in Kafka, a truststore that cannot be read is an error even if no client needs it.
        let truststore = match read_store(settings, &TRUSTSTORE)? {
            Some((name, store)) if store.certificates.is_empty() => {
                return Err(settings.error(name, "the truststore holds no certificate"));
            }
            Some((_, store)) => store.certificates,
            None => Vec::new(),
        };
        let is_required = match value(settings, CLIENT_AUTH) {
            None | Some("none") => return Ok(None),
            // KIP-684.
            Some(_) if protocol.has_sasl() && settings.get_prefixed(CLIENT_AUTH).is_none() => {
                let prefixed = settings.prefixed_name(CLIENT_AUTH);
                tracing::warn!("{CLIENT_AUTH} does not apply to SASL_SSL; set {prefixed} for that");
                return Ok(None);
            }
            Some("requested") => false,
            Some("required") => true,
            Some(_) => {
                return Err(settings.error(CLIENT_AUTH, "it must be required, requested or none"));
            }
        };
        let parsed = truststore
            .iter()
            .filter_map(|der| ParsedX509::parse(der).ok());
        let subjects = parsed.map(|one| DistinguishedName::in_sequence(one.subject));
        let subjects = subjects.collect();
        Ok(Some(ClientCertificateVerifier {
            trust: BrokerCertVerifier::new(truststore, CertificateChecks::AllButHost),
            subjects,
            is_required,
        }))
    }
}

impl ClientCertVerifier for ClientCertificateVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.trust
            .check_issuer(CertificateRole::Client, leaf, chain, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.trust.verify_tls12_signature(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.trust.verify_tls13_signature(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.supported_verify_schemes()
    }
}
