//! The keychain of macOS.

use std::io;

use security_framework::passwords;

const SERVICE: &str = "klar";
/// errSecItemNotFound.
const NOT_FOUND: i32 = -25_300;

pub fn get(account: &str) -> io::Result<Option<Vec<u8>>> {
    match passwords::get_generic_password(SERVICE, account) {
        Err(error) if error.code() == NOT_FOUND => Ok(None),
        found => found.map(Some).map_err(io::Error::other),
    }
}

pub fn set(account: &str, secret: &[u8]) -> io::Result<()> {
    passwords::set_generic_password(SERVICE, account, secret).map_err(io::Error::other)
}

pub fn delete(account: &str) -> io::Result<()> {
    match passwords::delete_generic_password(SERVICE, account) {
        Err(error) if error.code() == NOT_FOUND => Ok(()),
        deleted => deleted.map_err(io::Error::other),
    }
}
