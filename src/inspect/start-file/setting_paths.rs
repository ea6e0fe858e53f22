//! Finds the files that a start file's broker settings name, such as a keystore.
//!
//! Brokers open them relative to the working directory, so a path that is relative to the start file is made absolute.

use std::path::Path;

use klar_state::metadata::security_configs::{JAAS_FILE_CONFIG, listener_config_def};

use super::StartFile;

const STORE_LOCATIONS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];
const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// Fills in [`StartFile::resolved_paths`] for a start file in `dir`.
pub(super) fn resolve(file: &mut StartFile, dir: &Path) {
    // Applying the file again must give the same values, however its own path is spelled.
    let dir = klar_os::absolute(dir).unwrap_or_else(|_| dir.to_owned());

    for (name, value) in &file.settings {
        let Some((scheme, written)) = named_file(name, value) else {
            continue;
        };
        let (relative, beside) = (Path::new(&written), dir.join(&written));
        if written.is_empty() || relative.has_root() {
            continue;
        }

        // The manual promises this fallback to the working directory.
        if !beside.exists() && relative.exists() {
            file.notes.push(format!(
                "{name}: {} does not exist, so klar uses {written} in its working directory.",
                beside.display()
            ));
        } else {
            let resolved = format!("{scheme}{}", beside.display());
            file.resolved_paths.insert(name.clone(), resolved);
        }
    }
}

/// The path in a setting that names a file, and what must precede a path in that setting.
fn named_file(name: &str, value: &str) -> Option<(&'static str, String)> {
    let value = value.trim();
    let in_url = |url: &str| Some(url.strip_prefix("file:")?.replace("%20", " "));

    // This one is a property of the JVM in Kafka, and so has no definition. Java takes a path or a URL, after any `=`.
    if name.ends_with(JAAS_FILE_CONFIG) {
        let value = value.trim_start_matches('=');
        return Some(("", in_url(value).unwrap_or_else(|| value.to_owned())));
    }
    match listener_config_def(name).map_or(name, |(_, row)| row.name) {
        JWKS_URL => Some(("file:", in_url(value)?)),
        name if STORE_LOCATIONS.contains(&name) => Some(("", value.to_owned())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_path_in_any_setting_is_beside_the_start_file() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = klar_os::absolute(temporary.path()).unwrap();
        let beside = dir.join("a b").display().to_string();
        let url = format!("file:{beside}");
        let own_jwks = format!("listener.name.x.oauthbearer.{JWKS_URL}");

        for (name, value, expected) in [
            ("ssl.keystore.location", " a b", Some(&beside)),
            (
                "listener.name.x.ssl.truststore.location",
                "a b",
                Some(&beside),
            ),
            (JAAS_FILE_CONFIG, "a b", Some(&beside)),
            (JAAS_FILE_CONFIG, "=file:a%20b", Some(&beside)),
            (own_jwks.as_str(), "file:a%20b", Some(&url)),
            (JWKS_URL, "file:///a", None),
            (JWKS_URL, "https://example.com/a", None),
            ("ssl.keystore.location", "/a", None),
            ("ssl.keystore.location", "", None),
            ("ssl.keystore.type", "PEM", None),
        ] {
            let mut file = StartFile::default();
            file.settings.insert(name.into(), value.into());
            resolve(&mut file, &dir);
            assert_eq!(file.resolved_paths.get(name), expected, "{name}={value}");
        }
    }
}
