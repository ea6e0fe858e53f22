//! Passwords, in a type that cannot be printed or serialized by accident.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// Text that must not be shown. Its memory is overwritten when it is dropped.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(Zeroizing::new(text.into()))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// For the field it is typed into.
    pub fn expose_mut(&mut self) -> &mut String {
        &mut self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// What a password opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Password {
    Sasl,
    Truststore,
    Keystore,
    Key,
}

impl Password {
    /// The label of its field or prompt.
    pub fn label(self) -> &'static str {
        match self {
            Password::Sasl => "Password",
            Password::Truststore => "Truststore password",
            Password::Keystore => "Keystore password",
            Password::Key => "Key password",
        }
    }

    pub(super) fn key(self) -> &'static str {
        match self {
            Password::Sasl => "sasl.password",
            Password::Truststore => "ssl.truststore.password",
            Password::Keystore => "ssl.keystore.password",
            Password::Key => "ssl.key.password",
        }
    }
}

/// Passwords that were typed or came from the keyring. They fill in what a configuration leaves out.
pub type Passwords = BTreeMap<Password, Secret>;
