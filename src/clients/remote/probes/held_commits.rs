//! Commits that lie beyond the high watermark as it was last read.
//!
//! Such a commit is either newer than that high watermark or really beyond the end. The group shows its previous commit
//! until a later response tells the two apart, so that a busy group is never beyond the end, and a lost one never has lag 0.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, Time};
use klar_model::GroupOffset;

use super::ProbeSubject;
use crate::model::{RemoteClusterModel, TopicPartitionKey};

/// Each commit with the time of its response.
pub type HeldCommits = BTreeMap<TopicPartitionKey, (Time, GroupOffset)>;

/// Replaces the commits among `offsets` that have to wait with those that the group shows.
pub(super) fn hold_commits(
    model: &mut RemoteClusterModel,
    now: Time,
    name: &str,
    offsets: &mut [GroupOffset],
) {
    let Some(group) = model.groups.get(name) else {
        return;
    };

    let mut held = HeldCommits::new();
    for offset in offsets.iter_mut().filter(|offset| is_ahead(model, offset)) {
        let shown = group.snapshot.offset(&offset.topic, offset.partition);
        if let Some(shown) = shown.filter(|shown| shown.committed != offset.committed) {
            // The first one waits, because a busy group always has a newer commit than the high watermark.
            let key = (offset.topic.clone(), offset.partition);
            let earlier = group.held_commits.get(&key).cloned();
            let latest = (now, std::mem::replace(offset, shown.clone()));
            held.insert(key, earlier.unwrap_or(latest));
        }
    }

    if !held.is_empty() {
        model.urgent.insert(ProbeSubject::HighWatermarks);
    }
    if let Some(group) = model.groups.get_mut(name) {
        group.held_commits = held;
    }
}

/// Shows the held commits that the high watermark has reached, or has been read after.
pub(super) fn release_held_commits(model: &mut RemoteClusterModel, now: Time) {
    let mut released = Vec::new();
    for group in model.groups_in_view() {
        for (key, (received, offset)) in &group.held_commits {
            let details = model.details.get(&offset.topic);
            let ends = details.and_then(|details| details.ends.get(&offset.partition));
            if !is_ahead(model, offset) || ends.is_some_and(|ends| ends.is_newer_than(*received)) {
                released.push((group.snapshot.group.clone(), key.clone()));
            }
        }
    }

    for of_group in released.chunk_by(|one, next| one.0 == next.0) {
        let Some(group) = model.groups.get_mut(&of_group[0].0) else {
            continue;
        };
        let mut offsets = group.snapshot.offsets.clone();
        for (_, key) in of_group {
            let place = offsets.binary_search_by_key(&(&key.0, key.1), |o| (&o.topic, o.partition));
            if let (Some((_, offset)), Ok(index)) = (group.held_commits.remove(key), place) {
                offsets[index] = offset;
            }
        }
        group.edit(now, &mut model.changes, |snapshot| {
            snapshot.offsets = offsets
        });
    }
}

fn is_ahead(model: &RemoteClusterModel, offset: &GroupOffset) -> bool {
    let partition = model.partition(&offset.topic, offset.partition);
    partition.is_some_and(|log| (Offset::ZERO..offset.committed).contains(&log.high_watermark))
}
