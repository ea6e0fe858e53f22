//! The ACLs, denials and usage in a broker's snapshot. A part that has not changed keeps its allocation.

use std::sync::{Arc, Weak};

use klar_model::{AclBinding, SecuritySnapshot};
use klar_state::metadata::{AclBindingFilter, AclIndex, MetadataImage};

use crate::authorizer::BrokerAuthorizer;

#[derive(Debug, Default)]
pub(crate) struct SecuritySnapshotCache {
    /// The index from which `acls` was built. While this refers to it, any change moves the index to a new address.
    source: Weak<AclIndex>,
    acls: Arc<Vec<AclBinding>>,
    last: Arc<SecuritySnapshot>,
}

impl SecuritySnapshotCache {
    /// Completes a snapshot whose users and quotas are in `others`.
    pub fn snapshot_security(
        &mut self,
        image: &MetadataImage,
        authorizer: &BrokerAuthorizer,
        others: SecuritySnapshot,
    ) -> Arc<SecuritySnapshot> {
        if self.source.as_ptr() != Arc::as_ptr(image.acls()) {
            self.source = Arc::downgrade(image.acls());
            let everything = AclBindingFilter::default();
            let all = image.acls().select(&everything).into_iter();
            self.acls = Arc::new(all.map(|stored| stored.acl.clone()).collect());
        }
        let next = SecuritySnapshot {
            authorizer: authorizer.settings.clone(),
            acls: Arc::clone(&self.acls),
            denials: Arc::clone(&authorizer.denials),
            usage: Arc::clone(&authorizer.usage),
            ..others
        };
        if next != *self.last {
            self.last = Arc::new(next);
        }
        Arc::clone(&self.last)
    }
}
