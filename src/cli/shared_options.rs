//! The options that every project of a window gets, so that applications find the next one where they found the last.
//!
//! Others, such as a short retention, could harm a project's data. A klar that is kept running leaves these in its data
//! directory for its next window, as a JSON object with `version` (1).

use std::io;
use std::path::Path;

use klar_cluster::ExternalListener;
use klar_model::ClusterSnapshot;
use serde::{Deserialize, Serialize};

use super::options::GlobalOptions;

const FILE_NAME: &str = "kept-running.json";
const VERSION: u32 = 1;
const MAX_FILE_BYTES: usize = 4096;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedOptions {
    version: u32,
    port: Option<u16>,
    advertise: Option<(String, u16)>,
    // Either one means `--secure`. Earlier releases keep plaintext on loopback only with the second.
    secure: bool,
    secure_only: bool,
    /// Only together with `advertise`, because it was not given for another project's own listeners.
    #[serde(default)]
    no_login: bool,
    has_registry: bool,
    registry_port: Option<u16>,
    plain_registry: bool,
}

impl SharedOptions {
    pub fn of(options: &GlobalOptions) -> SharedOptions {
        let advertise = options.advertise.clone();
        SharedOptions {
            version: VERSION,
            port: options.port,
            advertise: advertise.map(|listener| (listener.host, listener.port)),
            secure: options.secure,
            secure_only: options.secure,
            no_login: options.no_login && options.advertise.is_some(),
            has_registry: options.registry.is_some(),
            registry_port: options.registry.flatten(),
            plain_registry: options.plain_registry,
        }
    }

    pub fn apply_to(&self, options: &mut GlobalOptions) {
        let advertise = self.advertise.clone();
        options.port = self.port;
        options.advertise = advertise.map(|(host, port)| ExternalListener { host, port });
        // Protection is never taken away, because the options may have their own `--listen`.
        options.secure |= self.secure || self.secure_only;
        options.no_login |= self.no_login;
        options.registry = self.has_registry.then_some(self.registry_port);
        options.plain_registry = self.plain_registry;
    }

    pub fn write(&self, dir: &Path) -> io::Result<()> {
        let path = dir.join(FILE_NAME);
        std::fs::write(&path, serde_json::to_vec(self)?).map_err(klar_os::with_path(&path))
    }

    /// The file is current only while the directory's cluster is kept running.
    pub fn read(dir: &Path) -> Option<SharedOptions> {
        let bytes = klar_os::read_regular(&dir.join(FILE_NAME), MAX_FILE_BYTES).ok()?;
        let stored: SharedOptions = serde_json::from_slice(&bytes).ok()?;
        (stored.version == VERSION).then_some(stored)
    }
}

/// The port of the cluster's schema registry, if that is on.
pub fn registry_port(snapshot: &ClusterSnapshot) -> Option<u16> {
    let (_, port) = snapshot.registry.as_ref()?.url.rsplit_once(':')?;
    port.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_sample_is_read_and_written_again() {
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/kept-running-1");
        let mut options = GlobalOptions::default();
        SharedOptions::read(&sample).unwrap().apply_to(&mut options);
        assert_eq!(
            options.advertise.as_ref().unwrap().host,
            "host.docker.internal"
        );
        assert_eq!((options.port, options.registry), (Some(9292), Some(None)));
        assert!(options.secure);

        let dir = tempfile::tempdir().unwrap();
        SharedOptions::of(&options).write(dir.path()).unwrap();
        let expected = SharedOptions {
            secure: true,
            ..SharedOptions::read(&sample).unwrap()
        };
        assert_eq!(SharedOptions::read(dir.path()), Some(expected));
    }

    #[test]
    fn no_login_is_shared_only_with_an_advertised_listener() {
        let sample =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/kept-running-1-no-login");
        let mut options = GlobalOptions::default();
        SharedOptions::read(&sample).unwrap().apply_to(&mut options);
        assert!(SharedOptions::of(&options).no_login);

        options.advertise = None;
        assert!(!SharedOptions::of(&options).no_login);
    }
}
