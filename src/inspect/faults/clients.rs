//! How a fault affected klar's own producers and consumer groups: their counters before it and since.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};

use super::phrases::list;
use crate::amounts::pluralize;
use crate::{ClusterSnapshot, ConsumerSnapshot, NamedPartition};

/// The effect on klar's own clients, measured from the last snapshot before the fault.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ClientImpact {
    producers: Vec<ProducerImpact>,
    groups: Vec<GroupImpact>,
    /// Set when later changes in the counters can no longer be attributed to the fault.
    over: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ProducerImpact {
    id: u64,
    name: String,
    failed: u64,
    refused: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct GroupImpact {
    name: String,
    /// Records that each member had processed.
    records: BTreeMap<u64, u64>,
    /// The group's position in each partition before the fault.
    positions: BTreeMap<NamedPartition, Offset>,
    read: Option<GroupReadOutcome>,
}

/// Whether a group reprocessed records after the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupReadOutcome {
    /// Every record once.
    Once,
    /// This many records were read twice.
    Again(u64),
}

impl ClientImpact {
    pub fn before(snapshot: &ClusterSnapshot) -> ClientImpact {
        let running = snapshot.producers.iter().filter(|one| one.running);
        let producers = running.map(|one| ProducerImpact {
            id: one.id,
            name: one.plan.name.clone(),
            failed: one.failed,
            refused: 0,
        });
        let mut names: Vec<&str> = snapshot
            .consumers
            .iter()
            .filter(|one| one.state.is_alive())
            .filter_map(|one| one.plan.group())
            .collect();
        names.sort_unstable();
        names.dedup();
        ClientImpact {
            producers: producers.collect(),
            groups: names
                .into_iter()
                .filter_map(|name| GroupImpact::before(snapshot, name))
                .collect(),
            over: false,
        }
    }

    pub fn is_over(&self) -> bool {
        self.over
    }

    pub fn end(&mut self) {
        self.over = true;
    }

    pub fn update(&mut self, snapshot: &ClusterSnapshot) {
        for producer in &mut self.producers {
            if let Some(now) = snapshot.producer(producer.id) {
                producer.refused = now.failed.saturating_sub(producer.failed);
            }
        }
        for group in &mut self.groups {
            group.read = group.compare(snapshot);
        }
    }

    pub fn sentences(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        let (refused, unaffected): (Vec<&ProducerImpact>, Vec<&ProducerImpact>) =
            self.producers.iter().partition(|one| one.refused > 0);
        for one in &refused {
            let records = pluralize(one.refused, "record");
            let were = if one.refused == 1 { "was" } else { "were" };
            sentences.push(format!("{records} of {} {were} refused.", one.name));
        }
        if !unaffected.is_empty() {
            let names: Vec<&str> = unaffected.iter().map(|one| one.name.as_str()).collect();
            sentences.push(format!("No record of {} was refused.", list(&names)));
        }
        let once = self
            .groups
            .iter()
            .filter(|g| g.read == Some(GroupReadOutcome::Once));
        let once: Vec<&str> = once.map(|group| group.name.as_str()).collect();
        let noun = if once.len() == 1 { "Group" } else { "Groups" };
        if !once.is_empty() {
            let names = list(&once);
            sentences.push(format!(
                "{noun} {names} read on, with no record skipped or read twice."
            ));
        }
        for group in &self.groups {
            if let Some(GroupReadOutcome::Again(records)) = group.read {
                let records = pluralize(records, "record");
                sentences.push(format!("Group {} read {records} again.", group.name));
            }
        }
        sentences
    }
}

impl GroupImpact {
    /// Returns `None` if the snapshot does not list all of the group's partitions.
    fn before(snapshot: &ClusterSnapshot, name: &str) -> Option<GroupImpact> {
        let positions = positions(snapshot, name)?;
        let owned = positions.iter();
        let owned = owned.map(|((topic, index), at)| (((*topic).to_owned(), *index), *at));
        let records = members(snapshot, name).map(|member| (member.id, member.records));
        Some(GroupImpact {
            name: name.to_owned(),
            records: records.collect(),
            positions: owned.collect(),
            read: None,
        })
    }

    /// If a group processed more records than its positions advanced, it read some twice. If it advanced further, it
    /// skipped offsets without records, and nothing can be concluded.
    fn compare(&self, snapshot: &ClusterSnapshot) -> Option<GroupReadOutcome> {
        let mut known = self.records.keys();
        if !known.all(|id| snapshot.consumer(*id).is_some()) {
            return None;
        }
        let processed = members(snapshot, &self.name).map(|member| {
            let before = self.records.get(&member.id).copied().unwrap_or(0);
            member.records.saturating_sub(before)
        });
        let processed = i64::try_from(processed.sum::<u64>()).ok()?;
        let now = positions(snapshot, &self.name)?;
        if now.len() != self.positions.len() {
            return None;
        }
        let mut advanced = 0;
        for ((topic, index), before) in &self.positions {
            advanced += *now.get(&(topic.as_str(), *index))? - *before;
        }
        match processed - advanced {
            0 if processed > 0 => Some(GroupReadOutcome::Once),
            again if again > 0 => u64::try_from(again).ok().map(GroupReadOutcome::Again),
            _ => None,
        }
    }
}

fn members<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &'a str,
) -> impl Iterator<Item = &'a ConsumerSnapshot> {
    let consumers = snapshot.consumers.iter();
    consumers.filter(move |one| one.plan.group() == Some(group))
}

/// The group's position in each partition that its members own; `None` while any position is unknown.
fn positions<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &'a str,
) -> Option<BTreeMap<(&'a str, PartitionIndex), Offset>> {
    let mut positions = BTreeMap::new();
    for member in members(snapshot, group).filter(|one| one.state.is_alive()) {
        if member.partition_count as usize != member.partitions.len() {
            return None;
        }
        for owned in &member.partitions {
            let at = positions.entry((owned.topic.as_str(), owned.partition));
            let at = at.or_insert(Offset::ZERO);
            *at = owned.position?.max(*at);
        }
    }
    (!positions.is_empty()).then_some(positions)
}
