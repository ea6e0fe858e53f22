//! The users who can log in with a password: those with a SCRAM credential, and the PLAIN users of the listeners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_auth::{SaslMechanism, ScramHash};
use klar_base::ids::Offset;
use klar_model::SaslUser;

use crate::node::BrokerNode;

/// The last list of users, and the end of the metadata that it was built from.
#[derive(Debug, Default)]
pub(crate) struct UserSnapshotCache {
    applied: Option<Offset>,
    users: Arc<Vec<SaslUser>>,
}

impl UserSnapshotCache {
    /// Returns the same `Arc` as long as the users stay the same.
    pub fn snapshot_users(&mut self, node: &BrokerNode, applied: Offset) -> Arc<Vec<SaslUser>> {
        if self.applied.replace(applied) != Some(applied) {
            let users = list_users(node);
            if users != *self.users {
                self.users = Arc::new(users);
            }
        }
        Arc::clone(&self.users)
    }
}

fn list_users(node: &BrokerNode) -> Vec<SaslUser> {
    let listeners = node.config.listeners.iter();
    let plain = listeners.flat_map(|listener| listener.security.plain_users());
    let plain = plain.map(|user| (user, SaslMechanism::Plain));
    let scram = node.image.clients().scram();
    let scram = scram.filter_map(|(user, code, _)| {
        Some((user, SaslMechanism::Scram(ScramHash::from_code(code)?)))
    });
    let mut users: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (user, mechanism) in plain.chain(scram) {
        users.entry(user).or_default().insert(mechanism.name());
    }
    let users = users.into_iter().map(|(name, mechanisms)| SaslUser {
        name: name.to_owned(),
        mechanisms: mechanisms.into_iter().map(str::to_owned).collect(),
    });
    users.collect()
}
