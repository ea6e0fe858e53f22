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
pub type UnverifiedCommits = BTreeMap<TopicPartitionKey, (Time, GroupOffset)>;

/// Replaces the commits among `offsets` that have to wait with those that the group shows, or removes them if it shows none.
pub(super) fn set_unverified_commits_aside(
    model: &mut RemoteClusterModel,
    now: Time,
    name: &str,
    offsets: &mut Vec<GroupOffset>,
) {
    let Some(group) = model.groups.get(name) else {
        return;
    };

    let mut unverified = UnverifiedCommits::new();
    offsets.retain_mut(|offset| {
        let shown = group.snapshot.offset(&offset.topic, offset.partition);
        if !is_ahead(model, offset)
            || shown.is_some_and(|shown| shown.committed == offset.committed)
        {
            return true;
        }

        // The first one waits, because a busy group always has a newer commit than the high watermark.
        let key = (offset.topic.clone(), offset.partition);
        let earlier = group.unverified_commits.get(&key).cloned();
        unverified.insert(key, earlier.unwrap_or((now, offset.clone())));
        shown.inspect(|shown| offset.clone_from(shown)).is_some()
    });

    if !unverified.is_empty() {
        model.urgent.insert(ProbeSubject::HighWatermarks);
    }
    if let Some(group) = model.groups.get_mut(name) {
        group.unverified_commits = unverified;
    }
}

/// Shows the commits that the high watermark has reached, or has been read after.
pub(super) fn show_verified_commits(model: &mut RemoteClusterModel, now: Time) {
    let mut verified = Vec::new();
    for group in model.groups_in_view() {
        for (key, (received, offset)) in &group.unverified_commits {
            let details = model.details.get(&offset.topic);
            let ends = details.and_then(|details| details.ends.get(&offset.partition));
            if !is_ahead(model, offset) || ends.is_some_and(|ends| ends.is_newer_than(*received)) {
                verified.push((group.snapshot.group.clone(), key.clone()));
            }
        }
    }

    for of_group in verified.chunk_by(|one, next| one.0 == next.0) {
        let Some(group) = model.groups.get_mut(&of_group[0].0) else {
            continue;
        };
        let mut offsets = group.snapshot.offsets.clone();
        for (_, key) in of_group {
            let place = offsets.binary_search_by_key(&(&key.0, key.1), |o| (&o.topic, o.partition));
            match (group.unverified_commits.remove(key), place) {
                (Some((_, offset)), Ok(index)) => offsets[index] = offset,
                (Some((_, offset)), Err(index)) => offsets.insert(index, offset),
                (None, _) => {}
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
