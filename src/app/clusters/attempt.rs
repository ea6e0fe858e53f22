//! One attempt to connect to a cluster. It waits for the keyring, the disk and the network, so it runs on its own thread.
//! It changes nothing, so cancelling it only discards its result.

use klar_access::{Access, Password, Passwords, Profile};
use klar_inspect::Failure;
use klar_system::Keyring;

use super::passwords;

pub struct Attempt {
    pub profile: Profile,
    pub passwords: Passwords,
    /// Where the passwords that were not typed are.
    pub stored: Option<(Keyring, String)>,
    /// Logs in once, so that a mistake shows while its field is still there.
    pub checks: bool,
}

pub struct Attempted {
    /// The typed ones and the keyring's.
    pub passwords: Passwords,
    pub access: Result<Access, Failure>,
    /// The password that is missing or wrong.
    pub wants: Option<Password>,
    /// The keyring did not answer, so it may still have passwords.
    pub has_unread: bool,
}

impl Attempt {
    pub fn run(self) -> Attempted {
        let stored = self.stored.as_ref();
        let stored = stored.map(|(keyring, account)| passwords::load(*keyring, account));
        let has_unread = matches!(stored, Some(Err(_)));
        let (mut passwords, keyring_note) = match stored.transpose() {
            Ok(found) => (found.unwrap_or_default(), String::new()),
            Err(error) => (
                Passwords::new(),
                format!("klar could not look it up: {error}"),
            ),
        };
        passwords.extend(self.passwords);
        let read = self.profile.access(&passwords);
        let wants = read.as_ref().err().and_then(|error| error.wants);
        let access = match read {
            Ok(access) if self.checks => check(access),
            Ok(access) => Ok(access),
            Err(error) if wants.is_some() => Err(Failure {
                name: "Password needed".into(),
                what: error.sentence,
                what_to_do: keyring_note,
            }),
            Err(error) => Err(not_opened(error)),
        };
        Attempted {
            passwords,
            access,
            wants,
            has_unread,
        }
    }
}

fn check(access: Access) -> Result<Access, Failure> {
    match access.check() {
        Ok(()) => Ok(access),
        Err(error) => Err(match klar_access::failure(&error) {
            Some(trouble) => trouble.failure.clone(),
            None => not_opened(error),
        }),
    }
}

pub fn not_opened(why: impl std::fmt::Display) -> Failure {
    Failure {
        name: "Cannot open the cluster".into(),
        what: why.to_string(),
        what_to_do: String::new(),
    }
}
