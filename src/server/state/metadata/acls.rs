//! The cluster's ACLs, indexed by resource and principal, and their format in the metadata log.
//!
//! Finding the ACLs that apply to a request takes a few lookups, however many ACLs there are.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use klar_base::ids::TopicId;
use klar_model::{
    ACL_WILDCARD, AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType,
};
use klar_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klar_protocol::messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use klar_protocol::{EncodeError, WireWriter};

use super::record::MetadataRecord;

/// An ACL and the random UUID by which the metadata log refers to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredAcl {
    pub id: TopicId,
    pub acl: AclBinding,
}

/// The ACLs by the name in their resource pattern. Each list is sorted, and therefore ordered by principal.
type AclsByName = BTreeMap<Vec<u8>, Vec<Arc<StoredAcl>>>;

/// All ACLs of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclIndex {
    by_id: BTreeMap<TopicId, Arc<StoredAcl>>,
    by_pattern: BTreeMap<(AclResourceType, AclPatternType), AclsByName>,
}

/// Selects ACLs for DescribeAcls and DeleteAcls. `None` matches anything.
#[derive(Debug, Clone, Default)]
pub struct AclBindingFilter {
    pub resource_type: Option<AclResourceType>,
    pub resource_name: Option<String>,
    pub pattern_type: Option<AclPatternType>,
    /// The pattern type MATCH: the wildcard and the prefixes that cover `resource_name` are selected, too.
    pub includes_covering_patterns: bool,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<AclOperation>,
    pub permission: Option<AclPermission>,
}

impl AclIndex {
    /// Returns false, and changes nothing, if the id or the ACL exists already.
    pub(super) fn insert(&mut self, id: TopicId, acl: &AclBinding) -> bool {
        if self.by_id.contains_key(&id) || self.contains(acl) {
            return false;
        }
        let names = self.by_pattern.entry((acl.resource_type, acl.pattern_type));
        let acls = names.or_default().entry(acl.resource_name.clone().into());
        let acls = acls.or_default();
        let position = acls.partition_point(|other| other.acl < *acl);
        let acl = acl.clone();
        let stored = Arc::new(StoredAcl { id, acl });
        acls.insert(position, Arc::clone(&stored));
        self.by_id.insert(id, stored);
        true
    }

    /// Returns false if there is no such ACL.
    pub(super) fn remove(&mut self, id: TopicId) -> bool {
        let Some(stored) = self.by_id.remove(&id) else {
            return false;
        };
        let key = (stored.acl.resource_type, stored.acl.pattern_type);
        let name = stored.acl.resource_name.as_bytes();
        let names = self.by_pattern.entry(key).or_default();
        let acls = names.get_mut(name).expect("both maps hold the same ACLs");
        acls.retain(|other| other.id != id);
        if acls.is_empty() {
            names.remove(name);
        }
        if names.is_empty() {
            self.by_pattern.remove(&key);
        }
        true
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    pub fn get(&self, id: TopicId) -> Option<&AclBinding> {
        self.by_id.get(&id).map(|stored| &stored.acl)
    }

    pub fn contains(&self, acl: &AclBinding) -> bool {
        let acls = self.of_pattern(acl.resource_type, acl.pattern_type, &acl.resource_name);
        acls.is_some_and(|acls| acls.binary_search_by(|other| other.acl.cmp(acl)).is_ok())
    }

    fn of_pattern(
        &self,
        resource_type: AclResourceType,
        pattern_type: AclPatternType,
        name: &str,
    ) -> Option<&[Arc<StoredAcl>]> {
        let names = self.by_pattern.get(&(resource_type, pattern_type))?;
        names.get(name.as_bytes()).map(Vec::as_slice)
    }

    /// The ACLs of each pattern that covers a resource: its name, the wildcard, and its prefixes.
    pub(super) fn covering<'a>(
        &'a self,
        resource_type: AclResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = &'a [Arc<StoredAcl>]> {
        let literal = |name| self.of_pattern(resource_type, AclPatternType::Literal, name);
        let own = literal(name).filter(|_| name != ACL_WILDCARD);
        let prefixes = self
            .by_pattern
            .get(&(resource_type, AclPatternType::Prefixed));
        let mut rest = name.as_bytes();
        // The last pattern up to `rest` is either a prefix of it, or shows how long a prefix can be at most.
        let prefixed = std::iter::from_fn(move || {
            while !rest.is_empty() {
                let up_to_rest = (Bound::Unbounded, Bound::Included(rest));
                let (pattern, acls) = prefixes?.range::<[u8], _>(up_to_rest).next_back()?;
                let pairs = pattern.iter().zip(rest);
                let shared = pairs.take_while(|(a, b)| a == b).count();
                if shared == pattern.len() {
                    rest = &rest[..shared.saturating_sub(1)];
                    return Some(acls.as_slice());
                }
                rest = &rest[..shared];
            }
            None
        });
        own.into_iter().chain(literal(ACL_WILDCARD)).chain(prefixed)
    }

    /// The ACLs of each pattern of one resource type.
    pub(super) fn of_type(
        &self,
        resource_type: AclResourceType,
    ) -> impl Iterator<Item = &[Arc<StoredAcl>]> {
        let patterns = self.by_pattern.iter();
        let patterns = patterns.filter(move |((of, _), _)| *of == resource_type);
        patterns.flat_map(|(_, names)| names.values().map(Vec::as_slice))
    }

    /// The ACLs that a filter selects, sorted.
    pub fn select<'a>(&'a self, filter: &'a AclBindingFilter) -> Vec<&'a StoredAcl> {
        fn fits<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == value)
        }
        let mut patterns = Vec::new();
        let types = AclResourceType::VALUES.iter().copied();
        for resource_type in types.filter(|of| fits(&filter.resource_type, of)) {
            match &filter.resource_name {
                None => patterns.extend(self.of_type(resource_type)),
                Some(name) if filter.includes_covering_patterns => {
                    patterns.extend(self.covering(resource_type, name));
                }
                Some(name) => {
                    let types = AclPatternType::VALUES.iter();
                    patterns
                        .extend(types.filter_map(|of| self.of_pattern(resource_type, *of, name)));
                }
            }
        }
        let is_selected = |StoredAcl { acl, .. }: &&StoredAcl| {
            fits(&filter.pattern_type, &acl.pattern_type)
                && fits(&filter.principal, &acl.principal)
                && fits(&filter.host, &acl.host)
                && fits(&filter.operation, &acl.operation)
                && fits(&filter.permission, &acl.permission)
        };
        let all = patterns.into_iter().flatten().map(Arc::as_ref);
        let mut selected: Vec<&StoredAcl> = all.filter(is_selected).collect();
        selected.sort_by(|a, b| a.acl.cmp(&b.acl));
        selected
    }

    /// The records that build this index again.
    pub(super) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.by_id.values().map(|stored| MetadataRecord::Acl {
            id: stored.id,
            acl: Some(stored.acl.clone()),
        })
    }
}

pub(super) fn encode_acl_record(
    writer: &mut WireWriter,
    version: i16,
    id: TopicId,
    acl: &Option<AclBinding>,
) -> Result<(), EncodeError> {
    let Some(acl) = acl else {
        return RemoveAccessControlEntryRecord { id }.encode(writer, version);
    };
    let message = AccessControlEntryRecord {
        id,
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };
    message.encode(writer, version)
}

/// Returns `None` if the message has a code that this klar does not know.
pub(super) fn acl_from_record(message: AccessControlEntryRecord) -> Option<MetadataRecord> {
    let acl = AclBinding {
        resource_type: AclResourceType::from_code(message.resource_type)?,
        resource_name: message.resource_name,
        pattern_type: AclPatternType::from_code(message.pattern_type)?,
        principal: message.principal,
        host: message.host,
        operation: AclOperation::from_code(message.operation)?,
        permission: AclPermission::from_code(message.permission_type)?,
    };
    let (id, acl) = (message.id, Some(acl));
    Some(MetadataRecord::Acl { id, acl })
}
