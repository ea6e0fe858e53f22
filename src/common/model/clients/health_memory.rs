//! What one snapshot cannot tell about the health of applications. The `HealthMonitor` of `klar-diagnosis` writes it.
//!
//! It is sampled, so it is a little older than its snapshot. A missing entry is no evidence of anything.

use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use crate::{DiagnosedProblem, LabelFacts};

/// The most partitions that are followed, over all groups.
pub const MAX_MONITORED_PARTITIONS: usize = 20_000;
pub const MAX_LASTING_PROBLEMS: usize = 100;
pub const MAX_ENDED_PROBLEMS: usize = 50;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthMemory {
    /// By name.
    pub groups: Vec<Arc<GroupMemory>>,
    /// By id.
    pub lasting: Vec<Arc<RememberedProblem>>,
    /// The latest first.
    pub ended: Vec<Arc<RememberedProblem>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupMemory {
    pub group: String,
    /// Since when it has had members, apart from short gaps such as a restart; `None` while it has none. A consumer
    /// that runs outside the group counts as one, whether it has left or assigns its partitions itself.
    pub members_since: Option<Time>,
    /// By topic and index.
    pub partitions: Vec<PartitionMemory>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionMemory {
    pub topic: String,
    pub partition: PartitionIndex,
    pub committed: Option<Offset>,
    /// When the committed offset was last seen to grow.
    pub advanced_at: Option<Time>,
    /// The longest recent pause between two advances.
    pub usual_pause_us: Option<u64>,
    /// Since when records have waited while the committed offset stood still.
    pub waiting_since: Option<Time>,
    pub lag_growth: Option<LagGrowth>,
    pub odd_record: Option<OddRecord>,
}

/// A lag that keeps rising although the group commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LagGrowth {
    pub since: Time,
    /// The lag at that time.
    pub from: i64,
}

/// A record at or shortly after a group's position, whose value has another format than its neighbours.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OddRecord {
    pub offset: Offset,
    /// Words that follow "is", such as `JSON` or `a tombstone`.
    pub format: String,
    pub usual_format: String,
    #[serde(default)]
    pub is_tombstone: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RememberedProblem {
    /// It has no label facts. [`Self::restored`] adds them.
    pub problem: DiagnosedProblem,
    /// `None` in older recordings.
    #[serde(default)]
    pub label_facts: Option<LabelFacts>,
    pub steps: Vec<RememberedStep>,
    /// The settings and offsets that a repair would change. It is only ever compared.
    pub fingerprint: String,
    /// Since when snapshots have not shown it.
    pub missing_since: Option<Time>,
}

/// A blocked or slow step of an application.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RememberedStep {
    pub application: String,
    pub topic: Option<String>,
    pub group: Option<String>,
    pub is_write: bool,
    /// Such as `move_on`.
    pub step: String,
    pub is_blocked: bool,
    pub label: String,
    /// `None` in older recordings.
    pub label_says_blocked: Option<bool>,
    pub title: String,
    pub since: Option<Time>,
}

impl RememberedProblem {
    /// The problem as it was listed.
    pub fn restored(&self) -> DiagnosedProblem {
        let older = || LabelFacts::of_older_label(&self.problem.label);
        DiagnosedProblem {
            label_facts: self.label_facts.clone().unwrap_or_else(older),
            ..self.problem.clone()
        }
    }
}

impl RememberedStep {
    /// Whether its label names the state `blocked` instead of a symptom.
    pub fn says_blocked(&self) -> bool {
        let older = || LabelFacts::of_older_label(&self.label).says_blocked;
        self.label_says_blocked.unwrap_or_else(older)
    }
}

impl HealthMemory {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.lasting.is_empty() && self.ended.is_empty()
    }

    pub fn group(&self, group: &str) -> Option<&GroupMemory> {
        let by_name = |known: &Arc<GroupMemory>| known.group.as_str().cmp(group);
        Some(&self.groups[self.groups.binary_search_by(by_name).ok()?])
    }

    pub fn partition(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&PartitionMemory> {
        self.group(group)?.partition(topic, partition)
    }
}

impl GroupMemory {
    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<&PartitionMemory> {
        let order =
            |known: &PartitionMemory| (&*known.topic, known.partition).cmp(&(topic, partition));
        Some(&self.partitions[self.partitions.binary_search_by(order).ok()?])
    }
}
