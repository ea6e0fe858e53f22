//! What the preferences store for lessons.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use klar_lessons::LessonFacts;
use klar_model::AclBinding;
use serde::Deserialize;
use serde::Serialize;

/// The topics, groups and ACLs that lessons created in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LessonLeftovers {
    pub cluster_id: String,
    /// Topic names with their ids, so that a later topic of the same name is not mistaken for the lesson's.
    pub topics: BTreeMap<String, String>,
    pub groups: BTreeSet<String>,
    /// The names of the settings of each share group in `groups`. Deleting a group does not reset them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub group_settings: BTreeMap<String, BTreeSet<String>>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub acls: BTreeSet<AclBinding>,
}

impl LessonLeftovers {
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.groups.is_empty() && self.acls.is_empty()
    }
}

/// The latest result of one step. There is at most one for each step of the course.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedAnswer {
    /// The lesson's number.
    pub lesson: u32,
    pub step: usize,
    /// The result is ignored if a later release asks something else in this step.
    pub question: String,
    pub is_right: bool,
    pub facts: LessonFacts,
}
