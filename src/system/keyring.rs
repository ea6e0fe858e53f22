//! The desktop's keyring: the Secret Service on Linux, the keychain on macOS, the Credential Manager on Windows.

use std::io;

use super::this::keyring;

/// Secrets by account name. Each call may wait for the user to unlock the keyring, so call none on the window's thread.
#[derive(Debug, Clone, Copy)]
pub struct Keyring {
    /// `None` if the account has no secret.
    pub get: fn(&str) -> io::Result<Option<Vec<u8>>>,
    /// Replaces the account's secret.
    pub set: fn(&str, &[u8]) -> io::Result<()>,
    /// Succeeds if there is none.
    pub delete: fn(&str) -> io::Result<()>,
}

impl Keyring {
    pub const DESKTOP: Keyring = Keyring {
        get: keyring::get,
        set: keyring::set,
        delete: keyring::delete,
    };
}
