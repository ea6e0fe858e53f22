//! The server's side of PLAIN (RFC 4616), with the users of a JAAS configuration. It keeps only keyed hashes of passwords.

use std::collections::BTreeMap;

use klar_model::LoginFailure;
use ring::hmac;
use subtle::ConstantTimeEq as _;

use crate::exchange::{
    AuthenticatedUser, LoginRefusal, SaslMechanism, check_authorization_id, shown_text,
};
use crate::jaas::JaasConfig;

/// The users who can log in with PLAIN on one listener.
pub(crate) struct PlainUsers {
    password_hashes: BTreeMap<String, hmac::Tag>,
}

impl PlainUsers {
    /// Takes the options `user_NAME="password"`. As in Kafka, the first entry that names a user decides.
    pub fn new(entries: &[JaasConfig], key: &hmac::Key) -> PlainUsers {
        let entries = entries.iter().rev();
        let users = entries.flat_map(|entry| entry.options_with_prefix("user_"));
        let hashed =
            users.map(|(user, password)| (user.to_owned(), hash_password(key, user, password)));
        PlainUsers {
            password_hashes: hashed.collect(),
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.password_hashes.keys().map(String::as_str)
    }

    pub fn verify(
        &self,
        key: &hmac::Key,
        message: &str,
    ) -> Result<AuthenticatedUser, LoginRefusal> {
        let tokens: Vec<&str> = message.split('\0').take(4).collect();
        let [authorization_id, user, password] = tokens[..] else {
            let count = tokens.len();
            return Err(LoginRefusal::explained(format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {count}"
            )));
        };
        if user.is_empty() {
            return Err(LoginRefusal::explained(
                "Authentication failed: username not specified",
            ));
        }
        if password.is_empty() {
            return Err(LoginRefusal::explained(
                "Authentication failed: password not specified",
            ));
        }
        let given = hash_password(key, user, password);
        let known = self.password_hashes.get(user);
        if known.is_some_and(|known| known.as_ref().ct_eq(given.as_ref()).into()) {
            check_authorization_id(authorization_id, user)?;
            return Ok(AuthenticatedUser {
                name: user.to_owned(),
                expires_at: None,
                reply: Vec::new(),
            });
        }
        let (user, mechanism) = (shown_text(user), SaslMechanism::Plain.name().to_owned());
        Err(LoginRefusal {
            failure: match known {
                Some(_) => LoginFailure::WrongPassword { user, mechanism },
                None => LoginFailure::UnknownUser { user, mechanism },
            },
            message: Some("Authentication failed: Invalid username or password".to_owned()),
        })
    }
}

fn hash_password(key: &hmac::Key, user: &str, password: &str) -> hmac::Tag {
    let mut hash = hmac::Context::with_key(key);
    for part in ["password", "\0", user, "\0", password] {
        hash.update(part.as_bytes());
    }
    hash.sign()
}
