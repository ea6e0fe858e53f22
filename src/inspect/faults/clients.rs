//! How a fault affected klar's own producers and consumer groups: their counters before it and since.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};

use super::words::list;
use crate::amounts::counted;
use crate::{ClusterSnapshot, ConsumerSnapshot, Place};

/// klar's own clients, from the last picture before the fault on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Clients {
    producers: Vec<Producer>,
    groups: Vec<Group>,
    /// What they count now has other reasons.
    over: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    id: u64,
    name: String,
    failed: u64,
    refused: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Group {
    name: String,
    /// Records that each member had processed.
    records: BTreeMap<u64, u64>,
    /// How far the group was in each partition.
    positions: BTreeMap<Place, Offset>,
    read: Option<Read>,
}

/// How a group read on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Read {
    /// Every record once.
    Once,
    /// So many records a second time.
    Again(u64),
}

impl Clients {
    pub fn before(picture: &ClusterSnapshot) -> Clients {
        let running = picture.producers.iter().filter(|one| one.running);
        let producers = running.map(|one| Producer {
            id: one.id,
            name: one.plan.name.clone(),
            failed: one.failed,
            refused: 0,
        });
        let mut names: Vec<&str> = picture
            .consumers
            .iter()
            .filter(|one| one.state.is_alive())
            .filter_map(|one| one.plan.group())
            .collect();
        names.sort_unstable();
        names.dedup();
        Clients {
            producers: producers.collect(),
            groups: names
                .into_iter()
                .filter_map(|name| Group::before(picture, name))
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

    pub fn look(&mut self, picture: &ClusterSnapshot) {
        for producer in &mut self.producers {
            if let Some(now) = picture.producer(producer.id) {
                producer.refused = now.failed.saturating_sub(producer.failed);
            }
        }
        for group in &mut self.groups {
            group.read = group.compare(picture);
        }
    }

    pub fn sentences(&self) -> Vec<String> {
        let mut told = Vec::new();
        let (refused, whole): (Vec<&Producer>, Vec<&Producer>) =
            self.producers.iter().partition(|one| one.refused > 0);
        for one in &refused {
            let records = counted(one.refused, "record");
            let were = if one.refused == 1 { "was" } else { "were" };
            told.push(format!("{records} of {} {were} refused.", one.name));
        }
        if !whole.is_empty() {
            let names: Vec<&str> = whole.iter().map(|one| one.name.as_str()).collect();
            told.push(format!("No record of {} was refused.", list(&names)));
        }
        let once = self.groups.iter().filter(|g| g.read == Some(Read::Once));
        let once: Vec<&str> = once.map(|group| group.name.as_str()).collect();
        let noun = if once.len() == 1 { "Group" } else { "Groups" };
        if !once.is_empty() {
            let names = list(&once);
            told.push(format!(
                "{noun} {names} read on, with no record skipped or read twice."
            ));
        }
        for group in &self.groups {
            if let Some(Read::Again(records)) = group.read {
                let records = counted(records, "record");
                told.push(format!("Group {} read {records} again.", group.name));
            }
        }
        told
    }
}

impl Group {
    /// `None` where pictures do not show all of its partitions.
    fn before(picture: &ClusterSnapshot, name: &str) -> Option<Group> {
        let positions = positions(picture, name)?;
        let owned = positions.iter();
        let owned = owned.map(|((topic, index), at)| (((*topic).to_owned(), *index), *at));
        let records = members(picture, name).map(|member| (member.id, member.records));
        Some(Group {
            name: name.to_owned(),
            records: records.collect(),
            positions: owned.collect(),
            read: None,
        })
    }

    /// Whoever has processed more records than the group got on by has read some again. A group that got on by more
    /// than it processed has passed offsets without records, which says nothing.
    fn compare(&self, picture: &ClusterSnapshot) -> Option<Read> {
        let mut known = self.records.keys();
        if !known.all(|id| picture.consumer(*id).is_some()) {
            return None;
        }
        let processed = members(picture, &self.name).map(|member| {
            let before = self.records.get(&member.id).copied().unwrap_or(0);
            member.records.saturating_sub(before)
        });
        let processed = i64::try_from(processed.sum::<u64>()).ok()?;
        let now = positions(picture, &self.name)?;
        if now.len() != self.positions.len() {
            return None;
        }
        let mut went = 0;
        for ((topic, index), before) in &self.positions {
            went += *now.get(&(topic.as_str(), *index))? - *before;
        }
        match processed - went {
            0 if processed > 0 => Some(Read::Once),
            again if again > 0 => u64::try_from(again).ok().map(Read::Again),
            _ => None,
        }
    }
}

fn members<'a>(
    picture: &'a ClusterSnapshot,
    group: &'a str,
) -> impl Iterator<Item = &'a ConsumerSnapshot> {
    let consumers = picture.consumers.iter();
    consumers.filter(move |one| one.plan.group() == Some(group))
}

/// How far a group is in each partition that its members own; `None` while that is not known of one.
fn positions<'a>(
    picture: &'a ClusterSnapshot,
    group: &'a str,
) -> Option<BTreeMap<(&'a str, PartitionIndex), Offset>> {
    let mut positions = BTreeMap::new();
    for member in members(picture, group).filter(|one| one.state.is_alive()) {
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
