//! The implementation for Windows 10 and later.

pub mod files;
pub mod local;
#[cfg(feature = "window")]
pub mod pointer;
pub mod process;
pub mod process_tree;
mod this_user;

/// Converts text to the null-terminated UTF-16 that Windows calls take.
fn wide(text: &std::ffi::OsStr) -> Vec<u16> {
    use std::os::windows::ffi::OsStrExt as _;
    text.encode_wide().chain([0]).collect()
}
