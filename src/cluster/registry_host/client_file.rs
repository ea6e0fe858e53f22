//! Keeps the registry's settings in the file that `--secure` wrote for Java clients, while the registry is on.
//!
//! The files for librdkafka and kcat stay as they are, because those programs refuse settings that they do not know.

use std::{fs, io};

use klar_model::SecureClientFiles;
use klar_os::with_path;

/// Everything from this line on belongs to the registry.
const MARKER: &str = "# The schema registry. klar adds these lines while it is on.\n";
const TRUSTSTORE: &str = "ssl.truststore.";

/// Dropping it removes the settings again.
pub struct RegistryClientSettings {
    file: String,
}

impl RegistryClientSettings {
    pub fn add(files: &SecureClientFiles, url: &str) -> io::Result<RegistryClientSettings> {
        let file = files.java_properties.clone();
        let for_brokers = read_without_registry(&file)?;
        let password = fs::read_to_string(&files.password_file)
            .map_err(with_path(files.password_file.as_ref()))?;
        // The truststore's settings end the file, and span several lines.
        let trust = &for_brokers[for_brokers.find(TRUSTSTORE).unwrap_or(for_brokers.len())..];
        let trust = trust.replace(TRUSTSTORE, &format!("schema.registry.{TRUSTSTORE}"));
        let (user, password) = (&files.user, password.trim());
        let mut text = format!("{for_brokers}{MARKER}schema.registry.url={url}\n");
        if url.starts_with("https:") {
            text += &format!(
                "basic.auth.credentials.source=USER_INFO\n\
                 basic.auth.user.info={user}:{password}\n\
                 {trust}"
            );
        }
        // The file exists, so it keeps its permissions.
        fs::write(&file, text).map_err(with_path(file.as_ref()))?;
        Ok(RegistryClientSettings { file })
    }
}

impl Drop for RegistryClientSettings {
    fn drop(&mut self) {
        // The directory of an ephemeral cluster may be gone already.
        let _ = read_without_registry(&self.file).and_then(|text| fs::write(&self.file, text));
    }
}

fn read_without_registry(file: &str) -> io::Result<String> {
    let text = fs::read_to_string(file).map_err(with_path(file.as_ref()))?;
    let for_brokers = text.split(MARKER).next().unwrap_or_default();
    Ok(format!("{}\n", for_brokers.trim_end()))
}
