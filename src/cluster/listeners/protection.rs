//! Builds a listener's TLS and login from the settings, and refuses settings whose protection klar cannot provide.

use std::path::Path;
use std::sync::Arc;

use klar_auth::{ListenerSecurity, ListenerSettingLookup, SecuritySettingError};
use klar_connection::{TlsServer, read_file};
use klar_model::{ListenerRequirements, SecurityProtocol};
use klar_state::metadata::security_configs::{listener_config_def, why_unsupported};

use super::PlannedListener;
use crate::entropy;

/// How a listener encrypts and authenticates, on every broker. The default is PLAINTEXT.
#[derive(Debug, Clone, Default)]
pub struct ListenerProtection {
    pub login: Arc<ListenerSecurity>,
    pub tls: Option<Arc<TlsServer>>,
    /// The same for the snapshot.
    pub requirements: ListenerRequirements,
}

impl ListenerProtection {
    pub fn from_settings(
        protocol: SecurityProtocol,
        settings: ListenerSettingLookup<'_>,
    ) -> Result<ListenerProtection, SecuritySettingError> {
        let tls = protocol.has_tls();
        let tls = tls.then(|| TlsServer::from_settings(protocol, settings));
        let tls = tls.transpose()?;
        let read = |path: &str| {
            read_file(Path::new(path)).map_err(|error| format!("cannot read {path}: {error}"))
        };
        let secret = entropy::secret_bytes();
        let login = ListenerSecurity::from_settings(protocol, settings, &read, secret)?;
        let names = tls.as_ref().map(|tls| tls.certificate_names.clone());
        Ok(ListenerProtection {
            requirements: ListenerRequirements {
                protocol,
                mechanisms: login.mechanism_names(),
                needs_client_certificate: tls.iter().any(|tls| tls.needs_client_certificate),
                accepts_unsecured_tokens: login.accepts_unsecured_tokens(),
                certificate_names: names.unwrap_or_default(),
                client_files: None,
            },
            login: Arc::new(login),
            tls: tls.map(Arc::new),
        })
    }
}

pub fn refuse_unsupported(settings: &[(String, String)]) -> Result<(), SecuritySettingError> {
    for (at, (name, value)) in settings.iter().enumerate() {
        let is_overridden = || settings[at + 1..].iter().any(|(later, _)| later == name);
        if let Some(why) = why_unsupported(name, value)
            && !is_overridden()
        {
            return Err(SecuritySettingError {
                setting: name.clone(),
                why: format!(
                    "{why}, and does not start without the protection that this setting requires"
                ),
            });
        }
    }
    Ok(())
}

/// Why a setting that klar supports has no effect on these listeners.
pub fn why_unused(name: &str, listeners: &[PlannedListener]) -> Option<&'static str> {
    let prefixed = listener_config_def(name);
    let is_meant = |listener: &&PlannedListener| {
        prefixed.is_none_or(|(wanted, _)| listener.name.to_lowercase() == wanted)
    };
    let meant = listeners.iter().filter(is_meant);
    let protocols: Vec<_> = meant.map(|one| one.protection.login.protocol).collect();
    let name = prefixed.map_or(name, |(_, row)| row.name);
    if protocols.is_empty() {
        Some("no listener for clients has this name, in lower case.")
    } else if name.starts_with("ssl.") && !protocols.iter().any(|one| one.has_tls()) {
        Some("it applies to no listener with TLS.")
    } else if name.starts_with("sasl.") && !protocols.iter().any(|one| one.has_sasl()) {
        Some("it applies to no listener with SASL.")
    } else {
        None
    }
}
