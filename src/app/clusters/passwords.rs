//! A cluster's passwords in the keyring: one entry for each cluster, holding a JSON object.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use klar_access::{Password, Passwords, Secret};
use klar_inspect::Failure;
use klar_system::Keyring;

use crate::desktop::ask::Ask;

const MAX_WAITING_CHANGES: usize = 32;

/// What happens to an account.
pub enum Change {
    Store(String, Passwords),
    Remove(String),
}

/// Changes run off the window's thread, one after the other: a slow one must not bring back a forgotten password.
#[derive(Default)]
pub struct Changes {
    waiting: VecDeque<Change>,
    running: Option<Ask<Result<(), Failure>>>,
}

impl Changes {
    pub fn add(&mut self, change: Option<Change>) -> Result<(), Failure> {
        if change.is_some() && self.waiting.len() >= MAX_WAITING_CHANGES {
            return Err(unchanged("It has not answered the earlier requests"));
        }
        self.waiting.extend(change);
        Ok(())
    }

    /// Call once a frame. An error is that of a change that has ended.
    pub fn advance(&mut self, ctx: &egui::Context, keyring: Keyring) -> Result<(), Failure> {
        if let Some(outcome) = self.running.as_ref().and_then(Ask::answer) {
            self.running = None;
            outcome?;
        }
        if self.running.is_none()
            && let Some(change) = self.waiting.pop_front()
        {
            let run = move || match change {
                Change::Store(account, passwords) => store(keyring, &account, passwords),
                Change::Remove(account) => remove(keyring, &account),
            };
            self.running = Some(Ask::begin(ctx, run).map_err(unchanged)?);
        }
        Ok(())
    }
}

fn unchanged(why: impl ToString) -> Failure {
    Failure {
        name: "The keyring was not changed".into(),
        what: why.to_string(),
        what_to_do: "Try again later".into(),
    }
}

/// A name that no earlier cluster had, so that none inherits another's passwords.
pub fn new_account(cluster: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    format!("{cluster} ({:x})", now.unwrap_or_default().as_micros())
}

pub fn load(keyring: Keyring, account: &str) -> io::Result<Passwords> {
    let bytes = (keyring.get)(account)?.unwrap_or_default();
    // A damaged entry counts as none: the parser's error would quote it.
    let found: BTreeMap<Password, String> = serde_json::from_slice(&bytes).unwrap_or_default();
    let secret = |(which, text)| (which, Secret::new(text));
    Ok(found.into_iter().map(secret).collect())
}

/// Adds these to the passwords that the account has.
fn store(keyring: Keyring, account: &str, passwords: Passwords) -> Result<(), Failure> {
    let stored = load(keyring, account).and_then(|before| {
        let all = before.iter().chain(&passwords);
        let all: BTreeMap<_, _> = all.map(|(which, one)| (which, one.expose())).collect();
        (keyring.set)(account, &serde_json::to_vec(&all)?)
    });
    stored.map_err(|error| Failure {
        name: "The password was not saved".into(),
        what: format!("klar could not write it to the keyring: {error}"),
        what_to_do: "Type it again the next time you open this cluster".into(),
    })
}

fn remove(keyring: Keyring, account: &str) -> Result<(), Failure> {
    (keyring.delete)(account).map_err(|error| Failure {
        name: "The password may still be in the keyring".into(),
        what: format!("klar could not remove it: {error}"),
        what_to_do: format!("Remove the entry \"{account}\" there"),
    })
}
