//! Who may access the objects that this user creates: the user, the system and administrators.

use std::io;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{CloseHandle, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, SDDL_REVISION_1,
};
use windows_sys::Win32::Security::{
    GetTokenInformation, PSECURITY_DESCRIPTOR, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER,
    TokenUser,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

/// The buffer size for a token's user information, in 8-byte words. A user's SID has at most 68 bytes.
const USER_WORDS: usize = 32;

/// A security descriptor that keeps other users out.
#[derive(Debug)]
pub struct OnlyThisUser {
    descriptor: PSECURITY_DESCRIPTOR,
}

// SAFETY: nobody changes the descriptor after it was made.
unsafe impl Send for OnlyThisUser {}
// SAFETY: as above.
unsafe impl Sync for OnlyThisUser {}

impl OnlyThisUser {
    pub fn new() -> io::Result<OnlyThisUser> {
        let user = this_user()?;
        // Full access for these three, including to objects created inside a directory, and nothing inherited from the
        // parent.
        let rule = format!("D:P(A;OICI;GA;;;{user})(A;OICI;GA;;;SY)(A;OICI;GA;;;BA)");
        let rule = super::wide(rule.as_ref());
        let mut descriptor = null_mut();
        // SAFETY: the rule ends with a zero; the descriptor is freed when this is dropped.
        let made = unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                rule.as_ptr(),
                SDDL_REVISION_1,
                &mut descriptor,
                null_mut(),
            )
        };
        match made {
            0 => Err(io::Error::last_os_error()),
            _ => Ok(OnlyThisUser { descriptor }),
        }
    }

    /// The attributes for a call that creates an object. They are valid as long as `self` lives.
    pub fn attributes(&self) -> SECURITY_ATTRIBUTES {
        SECURITY_ATTRIBUTES {
            nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
            lpSecurityDescriptor: self.descriptor,
            bInheritHandle: 0,
        }
    }
}

impl Drop for OnlyThisUser {
    fn drop(&mut self) {
        // SAFETY: the system allocated it, and nobody else frees it.
        unsafe { LocalFree(self.descriptor) };
    }
}

/// The SID of this process's user, as `S-1-5-…`.
fn this_user() -> io::Result<String> {
    let mut token = null_mut();
    // SAFETY: the token outlives the call, and is closed below.
    if unsafe { OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token) } == 0 {
        return Err(io::Error::last_os_error());
    }
    let mut user = [0_u64; USER_WORDS];
    let mut len = 0;
    // SAFETY: the buffer is as long as the length argument says, and aligned for what is written to it.
    let known = unsafe {
        let room = size_of_val(&user) as u32;
        GetTokenInformation(token, TokenUser, user.as_mut_ptr().cast(), room, &mut len)
    };
    let error = io::Error::last_os_error();
    // SAFETY: it was opened above.
    unsafe { CloseHandle(token) };
    if known == 0 {
        return Err(error);
    }
    let mut text = null_mut();
    // SAFETY: the call above wrote a `TOKEN_USER`, whose identifier lies in the same buffer.
    let written = unsafe {
        let user = &*user.as_ptr().cast::<TOKEN_USER>();
        ConvertSidToStringSidW(user.User.Sid, &mut text)
    };
    if written == 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the system wrote text that ends with a zero, and leaves it to us to free it.
    unsafe {
        let len = (0..).take_while(|n| *text.add(*n) != 0).count();
        let user = String::from_utf16_lossy(std::slice::from_raw_parts(text, len));
        LocalFree(text.cast());
        Ok(user)
    }
}
