//! Stores a snapshot's health memory and its lists of shared items as their difference from those of the snapshot before.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_model::{GroupMemory, HealthMemory, RememberedProblem};
use serde::{Deserialize, Serialize};

use super::reader::resolve_all;

#[derive(Serialize, Deserialize)]
pub struct HealthMemoryDelta {
    pub groups: ListDelta<GroupMemory>,
    pub lasting: ListDelta<RememberedProblem>,
    pub ended: ListDelta<RememberedProblem>,
}

#[derive(Serialize, Deserialize)]
pub struct ListDelta<T> {
    pub added: Vec<Arc<T>>,
    /// The new list, as indexes into the old one followed by `added`.
    pub indexes: Vec<usize>,
}

impl HealthMemoryDelta {
    /// `None` if nothing has changed.
    pub fn between(old: &Arc<HealthMemory>, new: &Arc<HealthMemory>) -> Option<HealthMemoryDelta> {
        let is_same = Arc::ptr_eq(old, new) || old.is_empty() && new.is_empty();
        (!is_same).then(|| HealthMemoryDelta {
            groups: ListDelta::between(&old.groups, &new.groups),
            lasting: ListDelta::between(&old.lasting, &new.lasting),
            ended: ListDelta::between(&old.ended, &new.ended),
        })
    }
}

/// `None` if nothing has changed.
pub fn list_delta<T>(old: &[Arc<T>], new: &[Arc<T>]) -> Option<ListDelta<T>> {
    let is_same = old.iter().map(Arc::as_ptr).eq(new.iter().map(Arc::as_ptr));
    (!is_same).then(|| ListDelta::between(old, new))
}

impl<T> ListDelta<T> {
    pub fn between(old: &[Arc<T>], new: &[Arc<T>]) -> ListDelta<T> {
        let known = BTreeMap::from_iter(old.iter().map(Arc::as_ptr).zip(0..));
        let mut added = Vec::new();
        let indexes = Vec::from_iter(new.iter().map(|part| {
            known.get(&Arc::as_ptr(part)).copied().unwrap_or_else(|| {
                added.push(Arc::clone(part));
                old.len() + added.len() - 1
            })
        }));
        ListDelta { added, indexes }
    }

    pub fn apply(&self, old: &[Arc<T>], max: usize, what: &str) -> Result<Vec<Arc<T>>, String> {
        resolve_all(&[old, &self.added].concat(), &self.indexes, max, what)
    }
}
