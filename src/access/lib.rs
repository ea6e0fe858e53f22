//! How klar connects to a cluster: addresses, TLS and login.
//!
//! Everything comes from files and values that the user chose. Nothing in them starts a program, loads a class or fetches
//! an address. Secrets are never written, logged or shown.
//!
//! Reading order: `profile` (settings become an [`Access`]), `dial` (an `Access` opens a connection), `explain`.

mod ca_flag;
mod certificate;
mod der;
mod dial;
mod ecdsa;
mod exchange;
mod explain;
mod identity;
mod jaas;
mod login;
mod profile;
mod properties;
mod sasl;
mod scram;
mod secret;
mod settings;
mod stores;
mod stream;
mod tls;
mod trouble;
mod trust;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klar_client::Address;
use klar_inspect::one_line;

use self::login::{Credentials, Login};
pub use self::login::{MECHANISMS, TOKEN_URL};
pub use self::profile::{PROTOCOLS, Profile, addresses};
pub use self::secret::{Password, Passwords, Secret};
pub use self::settings::ConfigError;
pub use self::stream::Stream;
use self::tls::Tls;
pub use self::trouble::{Trouble, failure};
use self::trust::Checks;

/// The parsers that the fuzz target `key_stores` calls.
#[doc(hidden)]
pub mod parsers {
    pub use crate::certificate::{Certificate, common_name};
    pub use crate::identity::Identities;
    pub use crate::stores::{Store, Unlock};
}

/// How long a connection may take to open, unless `socket.connection.setup.timeout.ms` is set.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the terminal asks for the same password.
const MAX_PROMPTS: usize = 3;

/// How to reach a cluster, and who to be there.
#[derive(Clone)]
pub struct Access {
    /// Addresses to begin with; at least one.
    pub servers: Vec<Address>,
    tls: Option<Arc<Tls>>,
    login: Option<Arc<Login>>,
    timeout: Duration,
    /// The security protocol is known to fit the cluster, so dialing does not test it again.
    is_proven: Arc<AtomicBool>,
    ignored: Arc<[String]>,
}

impl Access {
    /// For brokers that are known to want neither TLS nor a login.
    pub fn plain(servers: Vec<Address>) -> Access {
        Access {
            servers,
            tls: None,
            login: None,
            timeout: SETUP_TIMEOUT,
            is_proven: Arc::new(AtomicBool::new(true)),
            ignored: Arc::default(),
        }
    }

    /// Reads what a command line names. Asks for missing passwords if there is a terminal, and logs ignored keys.
    ///
    /// # Errors
    /// As [`Profile::access`].
    pub fn open(connect: Option<&str>, config: Option<&Path>) -> Result<Access, ConfigError> {
        let profile = Profile {
            connect: connect.unwrap_or_default().to_owned(),
            file: config.map(Path::to_owned),
            ..Profile::default()
        };
        let mut passwords = Passwords::new();
        let mut asked = Vec::new();
        let access = loop {
            let error = match profile.access(&passwords) {
                Ok(access) => break access,
                Err(error) => error,
            };
            let times = |which: &Password| asked.iter().filter(|one| *one == which).count();
            let Some(which) = error.wants.filter(|which| times(which) < MAX_PROMPTS) else {
                return Err(error);
            };
            asked.push(which);
            passwords.insert(which, prompt(which, &error)?);
        };
        for sentence in access.ignored() {
            tracing::warn!("{sentence}");
        }
        Ok(access)
    }

    /// Such as `SASL_SSL, SCRAM-SHA-512 as alice`. It has no secrets.
    pub fn security(&self) -> String {
        let mut parts = vec![protocol(self.tls.is_some(), self.login.is_some()).to_owned()];
        parts.extend(self.login.as_ref().map(|login| match &login.credentials {
            Credentials::User { name, .. } => format!("{} as {name}", login.mechanism),
            Credentials::Token { .. } => login.mechanism.to_owned(),
        }));
        if let Some(tls) = &self.tls {
            parts.extend(tls.identity().map(|name| format!("certificate of {name}")));
            match tls.checks {
                Checks::Everything => {}
                Checks::AllButHost => parts.push("host name not checked".into()),
                Checks::Nothing => parts.push("broker's certificate not checked".into()),
            }
        }
        one_line(&parts.join(", ")).into_owned()
    }

    /// A sentence for each key of the configuration that klar leaves aside on purpose.
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Opens a connection to one of the cluster's brokers that is ready for its first ordinary request.
    ///
    /// # Errors
    /// It cannot be reached in time, is not trusted, or does not let klar in. [`failure`] has the details.
    pub async fn dial(&self, to: &Address) -> io::Result<Stream> {
        Ok(dial::Dial::run(self, to).await?)
    }

    /// Tries the servers in turn until one lets klar in, and hangs up. Blocks the thread.
    ///
    /// # Errors
    /// The first final trouble, so that a wrong password is tried once; otherwise that of the first server.
    pub fn check(&self) -> io::Result<()> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        let checked = runtime.block_on(async {
            let mut first = None;
            for server in &self.servers {
                match dial::Dial::run(self, server).await {
                    Ok(_) => return Ok(()),
                    Err(trouble) if trouble.is_final => return Err(trouble),
                    Err(trouble) => first = first.or(Some(trouble)),
                }
            }
            first.map_or(Ok(()), Err)
        });
        // A name lookup that timed out cannot be cancelled.
        runtime.shutdown_background();
        Ok(checked?)
    }

    fn has_connected(&self) -> bool {
        self.is_proven.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access")
            .field("servers", &self.servers)
            .field("security", &self.security())
            .finish_non_exhaustive()
    }
}

fn protocol(tls: bool, sasl: bool) -> &'static str {
    PROTOCOLS[usize::from(tls) + 2 * usize::from(sasl)]
}

fn prompt(which: Password, why: &ConfigError) -> Result<Secret, ConfigError> {
    let ask = || rpassword::prompt_password(format!("{why}\n{}: ", which.label())).ok();
    let typed = io::stdin().is_terminal().then(ask).flatten();
    typed.map(Secret::new).ok_or_else(|| {
        let sentence = format!("{why} Run klar on a terminal, or set {}", which.key());
        ConfigError::wanting(which, sentence)
    })
}
