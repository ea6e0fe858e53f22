//! `klar --secure`: SASL_SSL listeners with a generated CA and user, and the files that clients need for them.
//!
//! The CA and the password are kept in `DATA_DIR/secure`, so clients keep working across starts. The brokers' certificate
//! is signed anew at each start, so it never lacks a host, and its key is never stored. The generated settings reach only
//! these listeners: brokers do not describe them, and the user's own `ssl.*` and `sasl.*` settings do not mix with them.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use klar_auth::ListenerSettingLookup;
use klar_broker::AdvertisedListener;
use klar_connection::{PemKeyPair, read_file};
use klar_model::{
    ClientLocation, Command, ListenerSnapshot, Route, STANDARD_AUTHORIZER, SecureClientFiles,
    SecurityCommand, SecurityProtocol, UserPassword,
};
use klar_os::{AtomicFile, make_private_dir, restrict_to_owner};
use klar_state::metadata::security_configs::{AUTHORIZER_CLASS_NAME, is_security_config};

use super::protection::ListenerProtection;
use super::{EXTERNAL, ListenerPlan, PlannedListener, PortPreference};
use crate::entropy;

/// How far a listener of `--secure` lies above its counterpart: 9192 for 9092.
pub const SECURE_PORT_DISTANCE: u16 = 100;
const SECURE: &str = "SECURE";
/// The secured counterpart of the listener that `--advertise` adds.
pub(super) const SECURE_EXTERNAL: &str = "SECURE_EXTERNAL";
const USER: &str = "app";
const MECHANISM: &str = "SCRAM-SHA-512";
const LOCAL_HOSTS: [&str; 4] = ["localhost", "127.0.0.1", "::1", "host.docker.internal"];
const PASSWORD_BYTES: usize = 16;

const CA_CERTIFICATE_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const PASSWORD_FILE: &str = "password";
const JAVA_FILE: &str = "client.properties";
const LIBRDKAFKA_FILE: &str = "librdkafka.properties";
const KCAT_FILE: &str = "kcat.conf";

const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Turns on an authorizer that denies nothing until the first ACL, unless the settings choose one.
pub fn add_default_authorizer(settings: &mut Vec<(String, String)>) {
    if settings
        .iter()
        .all(|(name, _)| name != AUTHORIZER_CLASS_NAME)
    {
        // Later settings win, so these go first.
        settings.insert(
            0,
            (AUTHORIZER_CLASS_NAME.into(), STANDARD_AUTHORIZER.into()),
        );
        settings.insert(0, ("allow.everyone.if.no.acl.found".into(), "true".into()));
    }
}

/// The contents of `DATA_DIR/secure`.
pub struct SecureDirectory {
    dir: PathBuf,
    ca: PemKeyPair,
    password: String,
}

impl SecureDirectory {
    /// Reads the CA and the password, and generates what is missing or has expired.
    pub fn open(data_dir: &Path) -> Result<SecureDirectory, String> {
        let dir = data_dir.join("secure");
        let created = make_private_dir(&dir).and_then(|()| restrict_to_owner(&dir));
        created.map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
        let stored = PemKeyPair {
            certificate: read_text(&dir.join(CA_CERTIFICATE_FILE))?,
            key: read_text(&dir.join(CA_KEY_FILE))?,
        };
        let ca = if stored.is_usable_ca() {
            stored
        } else {
            if !stored.certificate.is_empty() {
                tracing::warn!("renewing the CA of --secure; clients need the new files");
            }
            PemKeyPair::generate_ca().map_err(|error| format!("cannot generate a CA: {error}"))?
        };
        let password = read_password(&dir.join(PASSWORD_FILE))?;
        let opened = SecureDirectory { dir, ca, password };
        opened.write(CA_KEY_FILE, &opened.ca.key)?;
        opened.write(CA_CERTIFICATE_FILE, &opened.ca.certificate)?;
        opened.write(PASSWORD_FILE, &opened.password)?;
        Ok(opened)
    }

    /// Adds a secured counterpart for the inter-broker listener, and for that of `--advertise`.
    pub fn add_listeners(
        &self,
        plan: &mut ListenerPlan,
        settings: &[(String, String)],
    ) -> Result<(), String> {
        let is_secured =
            |one: &PlannedListener| one.protection.login.protocol != SecurityProtocol::Plaintext;
        let is_restriction = |name: &&String| {
            ["ssl.client.auth", "sasl.enabled.mechanisms"].contains(&name.as_str())
        };
        let restriction = settings.iter().map(|(name, _)| name).find(is_restriction);
        if let Some(name) = restriction.filter(|_| !plan.listeners.iter().any(is_secured)) {
            return Err(format!(
                "{name} would apply to no listener; set listener.name.secure.{name} instead"
            ));
        }
        let hosts = certificate_hosts(plan);
        let broker = self.ca.sign_broker(hosts);
        let broker = broker.map_err(|error| format!("cannot sign a certificate: {error}"))?;
        let is_external = |one: &PlannedListener| one.name == EXTERNAL && !one.is_inter_broker;
        let external = plan.listeners.iter().position(is_external);
        let external = external.map(|at| (SECURE_EXTERNAL, at));
        for (listener, at) in [(SECURE, plan.inter_broker_index())]
            .into_iter()
            .chain(external)
        {
            if plan.listeners.iter().any(|one| one.name == listener) {
                return Err(format!(
                    "it adds a listener named {listener}; give yours a different name"
                ));
            }
            let settings = &self.listener_settings(&broker, settings);
            let lookup = ListenerSettingLookup { listener, settings };
            let protection = ListenerProtection::from_settings(SecurityProtocol::SaslSsl, lookup);
            let mut protection = protection.map_err(|error| error.to_string())?;
            protection.requirements.client_files = Some(self.client_files());
            let original = &plan.listeners[at];
            let host = original.advertised.as_ref().map(|one| one.host.clone());
            plan.listeners.push(PlannedListener {
                name: listener.to_owned(),
                ip: original.ip,
                port: PortPreference::Above(at),
                advertised: host.map(|host| AdvertisedListener {
                    host,
                    first_port: None,
                }),
                is_inter_broker: false,
                protection,
            });
        }
        Ok(())
    }

    /// The generated settings, followed by those of the user that may override them: all with a listener's prefix, and
    /// those that restrict TLS.
    fn listener_settings(
        &self,
        broker: &PemKeyPair,
        settings: &[(String, String)],
    ) -> Vec<(String, String)> {
        let plain = format!("{PLAIN_MODULE} required user_{USER}=\"{}\";", self.password);
        let mut all = vec![
            ("ssl.keystore.key".to_owned(), broker.key.clone()),
            (
                "ssl.keystore.certificate.chain".to_owned(),
                broker.certificate.clone(),
            ),
            (
                "sasl.enabled.mechanisms".to_owned(),
                format!("PLAIN,SCRAM-SHA-256,{MECHANISM}"),
            ),
        ];
        for listener in [SECURE, SECURE_EXTERNAL].map(str::to_lowercase) {
            all.push((
                format!("listener.name.{listener}.plain.sasl.jaas.config"),
                plain.clone(),
            ));
        }
        let applies = |name: &str| {
            !is_security_config(name)
                || name.starts_with("listener.name.")
                || name.starts_with("connection")
                || ["ssl.enabled.protocols", "ssl.cipher.suites"].contains(&name)
        };
        all.extend(settings.iter().filter(|(name, _)| applies(name)).cloned());
        all
    }

    fn client_files(&self) -> SecureClientFiles {
        let path = |name: &str| self.dir.join(name).display().to_string();
        SecureClientFiles {
            user: USER.to_owned(),
            mechanism: MECHANISM.to_owned(),
            ca_certificate: path(CA_CERTIFICATE_FILE),
            password_file: path(PASSWORD_FILE),
            java_properties: path(JAVA_FILE),
            librdkafka_properties: path(LIBRDKAFKA_FILE),
            kcat_config: path(KCAT_FILE),
        }
    }

    /// Writes the clients' configurations, with the ports that the listeners have got.
    pub fn write_client_files(&self, listeners: &[ListenerSnapshot]) -> Result<(), String> {
        let secure = listeners.iter().find(|listener| listener.name == SECURE);
        let routes = secure
            .into_iter()
            .flat_map(|one| ClientLocation::ALL.map(|from| one.route_from(from)));
        let mut servers = routes.filter_map(|route| match route {
            Route::Bootstrap(servers) => Some(servers),
            Route::OwnAddress(_) | Route::None(_) => None,
        });
        let servers = servers.next().ok_or("no client can reach the listener")?;
        let password = &self.password;
        let shared = format!(
            "# klar --secure rewrites this file at each start.\n\
             bootstrap.servers={servers}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism={MECHANISM}\n"
        );
        // The CA is inside the file, so that a copy of it works in a container, too.
        let ca = self
            .ca
            .certificate
            .lines()
            .collect::<Vec<_>>()
            .join(" \\\n  ");
        let java = format!(
            "{shared}sasl.jaas.config={SCRAM_MODULE} required username=\"{USER}\" password=\"{password}\";\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.certificates={ca}\n"
        );
        let ca = self.client_files().ca_certificate;
        if ca.contains(['\n', '\r']) {
            return Err(
                "librdkafka cannot read a path with a line break; use another --data-dir".into(),
            );
        }
        let librdkafka = format!(
            "{shared}sasl.username={USER}\nsasl.password={password}\nssl.ca.location={ca}\n"
        );
        self.write(JAVA_FILE, &java)?;
        self.write(LIBRDKAFKA_FILE, &librdkafka)?;
        self.write(KCAT_FILE, &librdkafka)
    }

    /// The command that gives the user SCRAM credentials. PLAIN has the password from the listener's settings.
    pub fn set_user_command(&self) -> Command {
        Command::Security(Box::new(SecurityCommand::SetUser {
            name: USER.to_owned(),
            password: UserPassword(self.password.clone()),
        }))
    }

    /// Nobody else can open the file before its mode is set, because the directory is private.
    fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.dir.join(name);
        let write = || {
            if !read_file(&path).is_ok_and(|stored| stored == text.as_bytes()) {
                let mut file = AtomicFile::create(&path, true)?;
                file.write_all(text.as_bytes())?;
                file.finish()?;
            }
            restrict_to_owner(&path)
        };
        write().map_err(|error: io::Error| format!("cannot write {}: {error}", path.display()))
    }
}

/// A file that does not exist counts as empty.
fn read_text(path: &Path) -> Result<String, String> {
    match read_file(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Returns the stored password, or a new one.
fn read_password(path: &Path) -> Result<String, String> {
    // Other characters would need a different escape in each client's file.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match read_text(path)?.trim() {
        "" => {
            let random = entropy::secret_bytes().into_iter().take(PASSWORD_BYTES);
            Ok(random.map(|byte| format!("{byte:02x}")).collect())
        }
        stored if stored.chars().all(is_plain) => Ok(stored.to_owned()),
        _ => Err(format!(
            "{} may hold only letters, digits, `-`, `_` and `.`; delete it to get a new password",
            path.display()
        )),
    }
}

/// Every host that a client may use for a broker, as far as klar knows.
fn certificate_hosts(plan: &ListenerPlan) -> Vec<String> {
    let mut hosts = BTreeSet::from(LOCAL_HOSTS.map(str::to_owned));
    for listener in &plan.listeners {
        hosts.extend(
            listener
                .advertised
                .as_ref()
                .and_then(|one| one.host.clone()),
        );
        if !listener.ip.is_unspecified() {
            hosts.insert(listener.ip.to_string());
        }
    }
    hosts.into_iter().collect()
}
