//! Keeps a recording from repeating the users, ACLs and quotas that have not changed since the snapshot before.

use std::sync::Arc;

use klar_model::SecuritySnapshot;
use serde::{Deserialize, Serialize};

/// Which lists of a snapshot are those of the snapshot before it. The file stores them as empty.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RepeatedSecurityLists {
    acls: bool,
    users: bool,
    quotas: bool,
    denials: bool,
    throttled: bool,
    usage: bool,
}

impl RepeatedSecurityLists {
    pub fn between(own: &SecuritySnapshot, other: &SecuritySnapshot) -> RepeatedSecurityLists {
        RepeatedSecurityLists {
            acls: Arc::ptr_eq(&own.acls, &other.acls),
            users: Arc::ptr_eq(&own.users, &other.users),
            quotas: Arc::ptr_eq(&own.quotas, &other.quotas),
            denials: Arc::ptr_eq(&own.denials, &other.denials),
            throttled: Arc::ptr_eq(&own.throttled, &other.throttled),
            usage: Arc::ptr_eq(&own.usage, &other.usage),
        }
    }

    /// Returns `own` with the repeated lists left empty.
    pub fn leave_out(self, own: &SecuritySnapshot) -> Arc<SecuritySnapshot> {
        self.take_from(&SecuritySnapshot::default(), own)
    }

    /// Returns `own` with the repeated lists of `other`.
    pub fn take_from(
        self,
        other: &SecuritySnapshot,
        own: &SecuritySnapshot,
    ) -> Arc<SecuritySnapshot> {
        let source = |is_repeated: bool| if is_repeated { other } else { own };
        Arc::new(SecuritySnapshot {
            acls: Arc::clone(&source(self.acls).acls),
            users: Arc::clone(&source(self.users).users),
            quotas: Arc::clone(&source(self.quotas).quotas),
            denials: Arc::clone(&source(self.denials).denials),
            throttled: Arc::clone(&source(self.throttled).throttled),
            usage: Arc::clone(&source(self.usage).usage),
            ..own.clone()
        })
    }
}
