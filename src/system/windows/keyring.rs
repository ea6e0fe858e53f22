//! The Credential Manager of Windows.

use std::io;

use windows_sys::Win32::Foundation::ERROR_NOT_FOUND;
use windows_sys::Win32::Security::Credentials::{
    CRED_PERSIST_LOCAL_MACHINE, CRED_TYPE_GENERIC, CREDENTIALW, CredDeleteW, CredFree, CredReadW,
    CredWriteW,
};

pub fn get(account: &str) -> io::Result<Option<Vec<u8>>> {
    let name = target(account);
    let mut found: *mut CREDENTIALW = std::ptr::null_mut();
    // SAFETY: the name ends with a zero, and `found` can be written.
    if unsafe { CredReadW(name.as_ptr(), CRED_TYPE_GENERIC, 0, &mut found) } == 0 {
        return unless_missing().map(|()| None);
    }
    // SAFETY: after a success, `found` points to a credential with a blob of that size, until it is freed.
    unsafe {
        let (blob, size) = ((*found).CredentialBlob, (*found).CredentialBlobSize);
        let secret = (size > 0).then(|| std::slice::from_raw_parts(blob, size as usize).to_vec());
        CredFree(found.cast_const().cast());
        Ok(secret)
    }
}

pub fn set(account: &str, secret: &[u8]) -> io::Result<()> {
    let mut name = target(account);
    let credential = CREDENTIALW {
        Type: CRED_TYPE_GENERIC,
        TargetName: name.as_mut_ptr(),
        CredentialBlobSize: u32::try_from(secret.len()).map_err(io::Error::other)?,
        CredentialBlob: secret.as_ptr().cast_mut(),
        Persist: CRED_PERSIST_LOCAL_MACHINE,
        ..CREDENTIALW::default()
    };
    // SAFETY: the name and the secret outlive the call, which only reads them.
    match unsafe { CredWriteW(&credential, 0) } {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

pub fn delete(account: &str) -> io::Result<()> {
    let name = target(account);
    // SAFETY: the name ends with a zero.
    match unsafe { CredDeleteW(name.as_ptr(), CRED_TYPE_GENERIC, 0) } {
        0 => unless_missing(),
        _ => Ok(()),
    }
}

fn target(account: &str) -> Vec<u16> {
    super::wide(format!("klar: {account}").as_ref())
}

/// The error of the last call, unless it only found nothing.
fn unless_missing() -> io::Result<()> {
    let error = io::Error::last_os_error();
    if error.raw_os_error() == Some(ERROR_NOT_FOUND.cast_signed()) {
        Ok(())
    } else {
        Err(error)
    }
}
