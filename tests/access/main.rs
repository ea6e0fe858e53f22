//! Client configurations as users write them, and connections to mock brokers in this process.
//! `tests/clients/logins.rs` asks Apache Kafka the same.

#![allow(clippy::unwrap_used)]

#[cfg(all(feature = "window", target_os = "linux"))]
mod command_line;
mod connections;
mod files;
mod mock;
mod registry;

use klar_connection::{ClientConfigError, ClusterAccess, ConnectionProfile, Passwords};

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/keys");

/// Reads a configuration file with this content. Every password of the tests ends in `-secret`, and none may show.
fn read_bytes(
    connect: &str,
    bytes: &[u8],
    passwords: &Passwords,
) -> Result<ClusterAccess, ClientConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("client.properties");
    std::fs::write(&file, bytes).unwrap();
    let profile = ConnectionProfile {
        connect: connect.into(),
        file: Some(file),
        ..ConnectionProfile::default()
    };
    let read = profile.access(passwords);
    assert!(!format!("{read:?} {passwords:?}").contains("-secret"));
    read
}

/// `KEYS/` in the text is the directory of the certificates.
fn read(connect: &str, text: &str) -> Result<ClusterAccess, ClientConfigError> {
    let text = text.replace("=KEYS/", &format!("={KEYS}/"));
    read_bytes(connect, text.as_bytes(), &Passwords::new())
}

/// Returns `in` on success, or the failure's name and message, with `(final)` if retrying is pointless.
fn outcome(access: &ClusterAccess) -> String {
    let Err(error) = access.check() else {
        return "in".into();
    };
    assert!(!format!("{error:?}").contains("-secret"), "{error}");
    let trouble = klar_connection::dial_error(&error).unwrap();
    assert!(!trouble.failure.what_to_do.is_empty());
    let end = if trouble.is_final { " (final)" } else { "" };
    format!("{}: {error}{end}", trouble.failure.name)
}

/// `…` in the pattern stands for any text.
#[track_caller]
fn assert_like(text: &str, pattern: &str) {
    let whole = format!("^{}$", regex::escape(pattern).replace('…', ".*"));
    let is_like = regex::Regex::new(&whole).unwrap().is_match(text);
    assert!(is_like, "\n   found: {text}\nexpected: {pattern}");
}
