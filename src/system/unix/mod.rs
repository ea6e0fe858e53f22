//! Linux and macOS.

pub mod files;
#[cfg(feature = "window")]
#[cfg_attr(target_os = "macos", path = "keychain.rs")]
pub mod keyring;
pub mod local;
#[cfg(feature = "window")]
pub mod pointer;
pub mod process;
