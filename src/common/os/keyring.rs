//! The desktop's keyring: the Secret Service on Linux, the keychain on macOS, the Credential Manager on Windows.
//!
//! The stores of the keyring project do the work. This file only names the entries, so that those which a released klar
//! saved are still found. Secrets are stored as bytes, because `set_password` would convert them to UTF-16 on Windows.

use std::io;

use keyring_core::api::CredentialStoreApi as _;
use keyring_core::{Entry, Error};

const SERVICE: &str = "klar";

/// Secrets by account name. Each call may wait for the user to unlock the keyring, so call none on the window's thread.
#[derive(Debug, Clone, Copy)]
pub struct DesktopKeyring {
    /// `None` if the account has no secret.
    pub get: fn(&str) -> io::Result<Option<Vec<u8>>>,
    /// Replaces the account's secret.
    pub set: fn(&str, &[u8]) -> io::Result<()>,
    /// Also succeeds if the account has no secret.
    pub delete: fn(&str) -> io::Result<()>,
}

impl DesktopKeyring {
    pub const DESKTOP: DesktopKeyring = DesktopKeyring { get, set, delete };
}

fn get(account: &str) -> io::Result<Option<Vec<u8>>> {
    unless_missing(entry(account)?.get_secret())
}

fn set(account: &str, secret: &[u8]) -> io::Result<()> {
    entry(account)?.set_secret(secret).map_err(io::Error::other)
}

fn delete(account: &str) -> io::Result<()> {
    // The Secret Service can hold an account more than once.
    for entry in entries(account)? {
        unless_missing(entry.delete_credential())?;
    }
    Ok(())
}

/// The entry that the account's secret is read from and written to.
fn entry(account: &str) -> io::Result<Entry> {
    Ok(entries(account)?.swap_remove(0))
}

fn unless_missing<T>(result: Result<T, Error>) -> io::Result<Option<T>> {
    match result {
        Err(Error::NoEntry) => Ok(None),
        other => other.map(Some).map_err(io::Error::other),
    }
}

/// Items that a released klar saved have the attribute `account` where the store writes `username`. They come first and
/// are updated in place. Each call connects anew, so that a service which starts after klar is found.
#[cfg(all(unix, not(target_os = "macos")))]
fn entries(account: &str) -> io::Result<Vec<Entry>> {
    let store = zbus_secret_service_keyring_store::Store::new()
        .map_err(|_| io::Error::other("this desktop has no keyring (Secret Service)"))?;
    let released = store.search(&[("service", SERVICE), ("account", account)].into());
    let mut entries = released.map_err(io::Error::other)?;
    let label = format!("{SERVICE}: {account}");
    let current = store.build(SERVICE, account, Some(&[("label", &*label)].into()));
    entries.push(current.map_err(io::Error::other)?);
    Ok(entries)
}

/// The entry is a generic password with this service and account in the user's default keychain.
#[cfg(target_os = "macos")]
fn entries(account: &str) -> io::Result<Vec<Entry>> {
    let store = apple_native_keyring_store::keychain::Store::new().map_err(io::Error::other)?;
    let entry = store.build(SERVICE, account, None);
    Ok(vec![entry.map_err(io::Error::other)?])
}

/// By default the store would choose another target name, and let the secret roam to the user's other machines.
#[cfg(windows)]
fn entries(account: &str) -> io::Result<Vec<Entry>> {
    let store = windows_native_keyring_store::Store::new().map_err(io::Error::other)?;
    let target = format!("{SERVICE}: {account}");
    let modifiers = [("target", &*target), ("persistence", "Local")].into();
    let entry = store.build(SERVICE, account, Some(&modifiers));
    Ok(vec![entry.map_err(io::Error::other)?])
}
