//! How klar connects to a cluster: addresses, TLS and login.
//!
//! Everything comes from files and values that the user chose. Nothing in them starts a program, loads a class or
//! fetches an address. Secrets are never written, logged or shown.
//!
//! A connection that [`ClusterAccess::dial`] returns is encrypted and authenticated as the user's file says; there is no
//! fallback. Until its first success, a dial also tests whether the security protocol fits, and `explain` names the one
//! that does. Requests after the login are up to `klar-client`.
//!
//! Reading order: `profile` (settings become a [`ClusterAccess`]), `dial` (a `ClusterAccess` opens a connection),
//! `explain`. `tls_server` is the other side: it serves TLS on klar's own listeners, with the same stores and checks.

mod adjusted_copy;
mod certificate;
mod der;
mod dial;
mod ecdsa;
mod error;
mod exchange;
mod explain;
mod identity;
mod local_ca;
mod login;
mod profile;
mod properties;
mod registry;
mod renewal;
mod sasl;
mod scram;
mod secret;
mod settings;
mod stores;
mod stream;
mod subject;
mod tls;
mod tls_server;
mod trust;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klar_client::BrokerAddress;
use klar_model::one_line;

pub use self::error::{DialError, dial_error};
pub use self::local_ca::PemKeyPair;
pub use self::login::{MECHANISMS, TOKEN_URL};
use self::login::{SaslCredentials, SaslLogin};
pub use self::profile::{ConnectionProfile, PROTOCOLS, parse_addresses};
pub use self::properties::parse_property_value;
pub use self::registry::{REGISTRY_URL_KEY, REGISTRY_USER_KEY, RegistryAccess};
pub use self::renewal::SessionRenewal;
pub use self::secret::{PasswordKind, Passwords, SecretString};
pub use self::settings::{ClientConfigError, read_file};
pub use self::stream::MaybeTlsStream;
pub use self::subject::certificate_subject;
use self::tls::TlsClient;
pub use self::tls_server::{TLS_HANDSHAKE_RECORD, TlsServer, explain_client_certificate};
use self::trust::CertificateChecks;

/// The parsers that the fuzz target `key_stores` calls.
pub mod parsers {
    pub use crate::certificate::{ParsedX509, common_name};
    pub use crate::identity::ClientIdentities;
    pub use crate::stores::{KeyStoreContents, StorePasswords};
}

/// How long a connection may take to open, unless `socket.connection.setup.timeout.ms` is set.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the terminal asks for the same password.
const MAX_PROMPTS: usize = 3;

/// The addresses, TLS settings and credentials for connecting to a cluster.
#[derive(Clone)]
pub struct ClusterAccess {
    /// The bootstrap servers; there is at least one.
    pub servers: Vec<BrokerAddress>,
    /// The cluster's schema registry, from `schema.registry.url`.
    pub registry: Option<RegistryAccess>,
    tls: Option<Arc<TlsClient>>,
    login: Option<Arc<SaslLogin>>,
    timeout: Duration,
    /// The security protocol is known to fit the cluster, so dialing does not test it again.
    is_protocol_verified: Arc<AtomicBool>,
    ignored: Arc<[String]>,
}

impl ClusterAccess {
    /// For brokers that are known to require neither TLS nor a login.
    pub fn plain(servers: Vec<BrokerAddress>) -> ClusterAccess {
        ClusterAccess {
            servers,
            registry: None,
            tls: None,
            login: None,
            timeout: SETUP_TIMEOUT,
            is_protocol_verified: Arc::new(AtomicBool::new(true)),
            ignored: Arc::default(),
        }
    }

    /// Builds the settings from command-line options. Prompts for missing passwords if there is a terminal, and logs
    /// ignored keys.
    ///
    /// # Errors
    /// Same as [`ConnectionProfile::access`].
    pub fn open(
        connect: Option<&str>,
        config: Option<&Path>,
    ) -> Result<ClusterAccess, ClientConfigError> {
        let profile = ConnectionProfile {
            connect: connect.unwrap_or_default().to_owned(),
            file: config.map(Path::to_owned),
            ..ConnectionProfile::default()
        };
        ClusterAccess::open_profile(&profile)
    }

    /// Like [`ClusterAccess::open`], for a profile that also has settings of its own.
    ///
    /// # Errors
    /// Same as [`ConnectionProfile::access`].
    pub fn open_profile(profile: &ConnectionProfile) -> Result<ClusterAccess, ClientConfigError> {
        let mut passwords = Passwords::new();
        let mut prompted = Vec::new();
        let access = loop {
            let error = match profile.access(&passwords) {
                Ok(access) => break access,
                Err(error) => error,
            };
            let times = |which: &PasswordKind| prompted.iter().filter(|one| *one == which).count();
            let Some(which) = error
                .missing_password
                .filter(|which| times(which) < MAX_PROMPTS)
            else {
                return Err(error);
            };
            prompted.push(which);
            passwords.insert(which, prompt(which, &error)?);
        };
        for sentence in access.ignored() {
            tracing::warn!("{sentence}");
        }
        Ok(access)
    }

    /// Summarises the security settings without secrets, such as `SASL_SSL, SCRAM-SHA-512 as alice`.
    pub fn security(&self) -> String {
        let mut parts = vec![protocol_name(self.tls.is_some(), self.login.is_some()).to_owned()];
        parts.extend(self.login.as_ref().map(|login| match &login.credentials {
            SaslCredentials::User { name, .. } => format!("{} as {name}", login.mechanism),
            SaslCredentials::Token { .. } => login.mechanism.to_owned(),
        }));
        if let Some(tls) = &self.tls {
            parts.extend(tls.identity().map(|name| format!("certificate of {name}")));
            match tls.checks {
                CertificateChecks::Everything => {}
                CertificateChecks::AllButHost => parts.push("host name not checked".into()),
                CertificateChecks::Nothing => parts.push("broker's certificate not checked".into()),
            }
        }
        one_line(&parts.join(", ")).into_owned()
    }

    /// One message for each config key that klar deliberately ignores.
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Opens a connection to one of the cluster's brokers, ready for its first ordinary request.
    ///
    /// # Errors
    /// The broker is unreachable, is not trusted, or rejects the login. [`dial_error`] extracts the details.
    pub async fn dial(&self, to: &BrokerAddress) -> io::Result<MaybeTlsStream> {
        Ok(self.dial_with_renewal(to).await?.0)
    }

    /// Like [`ClusterAccess::dial`], for a connection that may outlive its SASL session.
    ///
    /// # Errors
    /// Same as [`ClusterAccess::dial`].
    pub async fn dial_with_renewal(
        &self,
        to: &BrokerAddress,
    ) -> io::Result<(MaybeTlsStream, Option<SessionRenewal>)> {
        Ok(dial::DialAttempt::run(self, to).await?)
    }

    /// Tries the servers in turn until one accepts a connection, then closes it. It blocks the thread.
    ///
    /// # Errors
    /// The first permanent error, so that a wrong password is tried only once; otherwise the first server's error.
    pub fn check(&self) -> io::Result<()> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        let checked = runtime.block_on(async {
            let mut first = None;
            for server in &self.servers {
                match dial::DialAttempt::run(self, server).await {
                    Ok(_) => return Ok(()),
                    Err(dial_failure) if dial_failure.is_final => return Err(dial_failure),
                    Err(dial_failure) => first = first.or(Some(dial_failure)),
                }
            }
            first.map_or(Ok(()), Err)
        });
        // A name lookup that timed out cannot be cancelled.
        runtime.shutdown_background();
        Ok(checked?)
    }

    fn has_connected(&self) -> bool {
        self.is_protocol_verified.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for ClusterAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access")
            .field("servers", &self.servers)
            .field("security", &self.security())
            .finish_non_exhaustive()
    }
}

fn protocol_name(tls: bool, sasl: bool) -> &'static str {
    PROTOCOLS[usize::from(tls) + 2 * usize::from(sasl)]
}

fn prompt(which: PasswordKind, why: &ClientConfigError) -> Result<SecretString, ClientConfigError> {
    let ask = || rpassword::prompt_password(format!("{why}\n{}: ", which.label())).ok();
    let typed = io::stdin().is_terminal().then(ask).flatten();
    typed.map(SecretString::new).ok_or_else(|| {
        let sentence = format!(
            "{why} Run klar in a terminal, or set {}",
            which.config_key()
        );
        ClientConfigError::needs_password(which, sentence)
    })
}
