//! Passwords, in a type that cannot be printed or serialized by accident.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// Text that must not be shown. Its memory is overwritten when it is dropped.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretString(Zeroizing<String>);

impl SecretString {
    pub fn new(text: impl Into<String>) -> SecretString {
        SecretString(Zeroizing::new(text.into()))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Gives mutable access, for the text field in which the secret is typed.
    pub fn expose_mut(&mut self) -> &mut String {
        &mut self.0
    }
}

impl fmt::Debug for SecretString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// What a password is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PasswordKind {
    Sasl,
    Truststore,
    Keystore,
    Key,
    Registry,
}

impl PasswordKind {
    /// The label of its field or prompt.
    pub fn label(self) -> &'static str {
        match self {
            PasswordKind::Sasl => "Password",
            PasswordKind::Truststore => "Truststore password",
            PasswordKind::Keystore => "Keystore password",
            PasswordKind::Key => "Key password",
            PasswordKind::Registry => "Registry password",
        }
    }

    pub(super) fn config_key(self) -> &'static str {
        match self {
            PasswordKind::Sasl => "sasl.password",
            PasswordKind::Truststore => "ssl.truststore.password",
            PasswordKind::Keystore => "ssl.keystore.password",
            PasswordKind::Key => "ssl.key.password",
            PasswordKind::Registry => "basic.auth.password",
        }
    }
}

/// Passwords that were typed or came from the keyring. They fill in what a configuration leaves out.
pub type Passwords = BTreeMap<PasswordKind, SecretString>;
