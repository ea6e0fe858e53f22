//! Turns the options of a reset into each partition's current and new offset.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use klar_base::ids::Offset;
use klar_diagnosis::deliveries::described_lags;
use klar_diagnosis::{ResetRow, ResetTo};
use klar_model::{
    ClusterSnapshot, Command, GroupLag, GroupOffset, NamedPartition, ShareGroupSnapshot,
};

use super::{ResetOffsetsArguments, ResetTargetArguments, find_group};
use crate::cli::control_client::execute;
use crate::cli::error::CtlError;

/// Computes the new offsets of a consumer group or a share group.
pub fn plan_reset(
    dir: &Path,
    snapshot: &ClusterSnapshot,
    arguments: &ResetOffsetsArguments,
) -> Result<Vec<ResetRow>, CtlError> {
    let rows = rows(snapshot, arguments)?;
    let to = reset_target(dir, snapshot, arguments, &rows)?;
    Ok(rows.into_iter().map(|row| row.to(&to)).collect())
}

/// The chosen partitions with their current offsets. For a group that does not exist yet, these are the partitions of
/// the named topic or of `--from-group`.
pub(super) fn rows(
    snapshot: &ClusterSnapshot,
    arguments: &ResetOffsetsArguments,
) -> Result<Vec<ResetRow>, CtlError> {
    let group = GroupPositions::of(snapshot, &arguments.group).unwrap_or_default();
    let mut places = group.partitions;
    if let Some(other) = &arguments.to.from_group {
        places.extend(GroupPositions::of(snapshot, other)?.partitions);
    }
    if let Some(name) = &arguments.topic {
        if let Some((topic, index)) = arguments.partitions.iter().find(|(topic, _)| topic != name) {
            let why = format!("--partition {topic}-{index} is not a partition of --topic {name}");
            return Err(CtlError::Usage(why));
        }
        let found = snapshot.topic(name);
        let found = found.ok_or_else(|| {
            CtlError::NotFound(
                "UNKNOWN_TOPIC_OR_PARTITION",
                format!("topic {name} does not exist"),
            )
        })?;
        let partitions = found.partitions.iter();
        places.extend(partitions.map(|partition| (name.clone(), partition.index)));
        places.retain(|(topic, _)| topic == name);
    }
    let chosen: BTreeSet<NamedPartition> = arguments.partitions.iter().cloned().collect();
    if let Some((topic, index)) = chosen
        .iter()
        .find(|(t, p)| snapshot.partition(t, *p).is_none())
    {
        return Err(CtlError::NotFound(
            "UNKNOWN_TOPIC_OR_PARTITION",
            format!("partition {topic}-{index} does not exist"),
        ));
    }
    if places.is_empty() && chosen.is_empty() {
        let name = &arguments.group;
        let what = format!("group {name} has no offsets to reset; name a topic with --topic");
        return Err(CtlError::Usage(what));
    }
    if !chosen.is_empty() {
        places.extend(chosen.iter().cloned());
        places.retain(|place| chosen.contains(place));
    }
    let row = |place: NamedPartition| {
        let partition = snapshot.partition(&place.0, place.1)?;
        let now = group.offsets.get(&place).copied();
        let end = GroupLag::new(&place.0, partition, now).end;
        Some(ResetRow::new(place, now, partition.log_start, end))
    };
    Ok(places.into_iter().filter_map(row).collect())
}

fn reset_target(
    dir: &Path,
    snapshot: &ClusterSnapshot,
    arguments: &ResetOffsetsArguments,
    rows: &[ResetRow],
) -> Result<ResetTo, CtlError> {
    let to = &arguments.to;
    Ok(match to {
        ResetTargetArguments {
            to_earliest: true, ..
        } => ResetTo::Earliest,
        ResetTargetArguments {
            to_latest: true, ..
        } => ResetTo::Latest,
        ResetTargetArguments {
            to_time_ms: Some(time_ms),
            ..
        } => {
            let place = |row: &ResetRow| (row.topic.clone(), row.partition);
            let command = Command::FindOffsets {
                time_ms: *time_ms,
                partitions: rows.iter().map(place).collect(),
            };
            let found = execute(dir, command)?.offsets.into_iter();
            ResetTo::Time(found.map(|(t, p, offset)| ((t, p), offset)).collect())
        }
        ResetTargetArguments {
            shift_by: Some(by), ..
        } => ResetTo::Shift(*by),
        ResetTargetArguments {
            to_offset: Some(offset),
            ..
        } => ResetTo::Exact(Offset(*offset)),
        ResetTargetArguments {
            from_group: Some(other),
            ..
        } => ResetTo::As(GroupPositions::of(snapshot, other)?.offsets),
        _ => return Err(CtlError::Usage("no reset target was given".into())),
    })
}

/// The partitions that a group reads, and its committed offsets or start offsets.
#[derive(Default)]
struct GroupPositions {
    partitions: BTreeSet<NamedPartition>,
    offsets: BTreeMap<NamedPartition, Offset>,
}

impl GroupPositions {
    fn of(snapshot: &ClusterSnapshot, name: &str) -> Result<GroupPositions, CtlError> {
        if let Some(group) = snapshot.share_group(name) {
            return Ok(GroupPositions::of_share_group(group));
        }
        let group = find_group(snapshot, name)?;
        let one =
            |offset: &GroupOffset| ((offset.topic.clone(), offset.partition), offset.committed);
        let lags = described_lags(snapshot, group).into_iter();
        Ok(GroupPositions {
            partitions: lags
                .map(|lag| (lag.topic.to_owned(), lag.partition))
                .collect(),
            offsets: group.offsets.iter().map(one).collect(),
        })
    }

    fn of_share_group(group: &ShareGroupSnapshot) -> GroupPositions {
        let mut positions = GroupPositions::default();
        for partition in &group.partitions {
            let place = (partition.topic.clone(), partition.partition);
            let start = partition.start_offset.map(|start| (place.clone(), start));
            positions.offsets.extend(start);
            positions.partitions.insert(place);
        }
        positions
    }
}
