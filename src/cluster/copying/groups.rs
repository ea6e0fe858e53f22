//! Reads groups' committed offsets on the source, and commits their translations on the target.
//!
//! Coordinators are found by ListGroups, because FindCoordinator would create `__consumer_offsets` on the source.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_client::{Call, GroupChange};
use klar_inspect::amounts::counted;
use klar_inspect::{CopyGroups, CopyReport, Failure, GroupForecast};
use klar_wire::ApiKey;
use klar_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use klar_wire::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};

use super::journal::Journal;
use super::session::{Session, accepted};
use super::{Job, at};
use crate::admin::groups::group_failure;
use crate::transfers::reading::length;

/// The last version of OffsetFetch that asks for one group.
const LAST_OF_ONE_GROUP: i16 = 7;

type Offsets = Vec<(String, PartitionIndex, Offset)>;

struct Listed {
    coordinator: BrokerId,
    has_members: bool,
}

async fn list(session: &mut Session) -> Result<BTreeMap<String, Listed>, Failure> {
    let mut groups = BTreeMap::new();
    for coordinator in session.brokers.clone() {
        let ask = async |session: &mut Session| {
            let call = Call::new(ApiKey::ListGroups, |w, v| {
                ListGroupsRequest::default().encode(w, v)
            });
            let answer = session
                .connection
                .call(call.to(coordinator), ListGroupsResponse::decode)
                .await?;
            accepted(answer.error_code).map(|()| answer.groups)
        };
        let listed = session.insist("groups", ask).await?;
        // Share groups commit no offsets (KIP-932).
        for group in listed
            .into_iter()
            .filter(|one| one.protocol_type != "share")
        {
            let has_members = !["", "Empty", "Dead"].contains(&group.group_state.as_str());
            groups.insert(
                group.group_id,
                Listed {
                    coordinator,
                    has_members,
                },
            );
        }
    }
    Ok(groups)
}

async fn fetch(session: &mut Session, group: &str, listed: &Listed) -> Result<Offsets, Failure> {
    let ask = async |session: &mut Session| {
        let request = OffsetFetchRequest {
            group_id: group.to_owned(),
            topics: None,
            ..OffsetFetchRequest::default()
        };
        let call = Call::new(ApiKey::OffsetFetch, move |w, v| request.encode(w, v));
        let call = call.to(listed.coordinator).up_to_version(LAST_OF_ONE_GROUP);
        let answer = session
            .connection
            .call(call, OffsetFetchResponse::decode)
            .await?;
        accepted(answer.error_code)?;
        let mut offsets = Offsets::new();
        for topic in answer.topics {
            for one in topic.partitions {
                accepted(one.error_code)?;
                let partition = PartitionIndex(one.partition_index);
                offsets.push((topic.name.clone(), partition, Offset(one.committed_offset)));
            }
        }
        offsets.retain(|(.., offset)| *offset >= Offset::ZERO);
        Ok(offsets)
    };
    session.insist(&format!("group {group}"), ask).await
}

/// Puts the offsets that the plan asks for into the journal.
pub async fn read_commits(
    job: &mut Job<'_>,
    journal: &mut Journal,
    obstacles: &mut Vec<String>,
) -> Result<(), Failure> {
    let named = match &job.order.plan.groups {
        CopyGroups::None => return Ok(()),
        CopyGroups::All => None,
        CopyGroups::Named(names) => Some(names),
    };
    let mut groups = list(&mut job.source).await?;
    groups.retain(|group, _| named.is_none_or(|names| names.contains(group)));
    for (group, listed) in groups {
        for (name, partition, offset) in fetch(&mut job.source, &group, &listed).await? {
            let topics = journal
                .topics
                .iter_mut()
                .filter(|topic| topic.from() == name);
            for lane in topics.filter_map(|topic| topic.lanes.get_mut(&partition)) {
                lane.commits.entry(group.clone()).or_default().source = offset;
            }
        }
    }
    let found = translated(journal);
    for group in named.into_iter().flatten() {
        if !found.contains_key(group) {
            obstacles.push(format!(
                "Group {group} has no committed offset in these topics."
            ));
        }
    }
    Ok(())
}

/// The target's offsets by group. A group that has read every copied record continues after the last one.
fn translated(journal: &Journal) -> BTreeMap<String, Offsets> {
    let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
    for topic in &journal.topics {
        for (partition, lane) in &topic.lanes {
            for (group, commit) in &lane.commits {
                let offset = commit.target.unwrap_or(lane.written.1);
                let offsets = groups.entry(group.clone()).or_default();
                offsets.push((topic.to().to_owned(), *partition, offset));
            }
        }
    }
    groups
}

pub async fn forecast(
    job: &mut Job<'_>,
    journal: &Journal,
    obstacles: &mut Vec<String>,
) -> Result<Vec<GroupForecast>, Failure> {
    let (groups, mut forecasts) = (translated(journal), Vec::new());
    if groups.is_empty() {
        return Ok(forecasts);
    }
    // A copy that has begun must be able to finish; it leaves such groups alone.
    if journal.topics.iter().all(|topic| topic.target_id.is_none()) {
        let conflicts = conflicts(&mut job.target, journal).await?.into_values();
        obstacles.extend(conflicts.map(|conflict| {
            format!("{conflict}. Leave the group out, or copy records and offsets together into an empty topic.")
        }));
    }
    let on_source = list(&mut job.source).await?;
    let on_target = list(&mut job.target).await?;
    for (group, offsets) in groups {
        let (mut warnings, mut replaced) = (Vec::new(), 0);
        if on_source.get(&group).is_some_and(|one| one.has_members) {
            warnings.push("It is running on the source. Its later commits are not copied.".into());
        }
        if let Some(listed) = on_target.get(&group) {
            if listed.has_members {
                let target = &job.order.to.name;
                obstacles.push(format!(
                    "Group {group} has members on {target}. Stop them, or leave the group out."
                ));
            }
            let places: BTreeSet<_> = offsets.iter().map(|one| (&one.0, one.1)).collect();
            let old = fetch(&mut job.target, &group, listed).await?;
            replaced = old
                .iter()
                .filter(|one| places.contains(&(&one.0, one.1)))
                .count() as u64;
            if replaced > 0 {
                let old = counted(replaced, "offset");
                warnings.push(format!(
                    "This replaces {old} that it has committed on the target."
                ));
            }
        }
        let offsets = offsets.len() as u64;
        forecasts.push(GroupForecast {
            group,
            offsets,
            replaced,
            warnings,
        });
    }
    Ok(forecasts)
}

/// Commits the translated offsets of every group that loses nothing by it, and reports the others.
pub async fn commit(
    target: &mut Session,
    journal: &Journal,
    report: &mut CopyReport,
) -> Result<(), Failure> {
    let mut conflicts = conflicts(target, journal).await?;
    for (group, offsets) in translated(journal) {
        if let Some(conflict) = conflicts.remove(&group) {
            report
                .warnings
                .push(format!("{conflict}, so its offsets there are unchanged."));
            continue;
        }
        report.offsets += offsets.len() as u64;
        let place = format!("group {group} on {}", target.end.name);
        let committed = target
            .connection
            .change_group(group, GroupChange::CommitOffsets(offsets))
            .await;
        committed.map_err(|error| at(&place, group_failure(&error)))?;
    }
    Ok(())
}

/// The groups that a translated offset would move past the target's own records, or away from where they are reading.
async fn conflicts(
    target: &mut Session,
    journal: &Journal,
) -> Result<BTreeMap<String, String>, Failure> {
    let (groups, mut conflicts) = (translated(journal), BTreeMap::new());
    if groups.is_empty() {
        return Ok(conflicts);
    }
    let mut committed = BTreeMap::new();
    for (group, listed) in list(target).await? {
        if groups.contains_key(&group) {
            for (topic, partition, offset) in fetch(target, &group, &listed).await? {
                committed.insert((group.clone(), topic, partition), offset);
            }
        }
    }
    for topic in journal
        .topics
        .iter()
        .filter(|topic| topic.forecast.exists || topic.target_id.is_some())
    {
        let (name, cluster) = (topic.to(), &target.end.name);
        let logs = target.logs(name).await?;
        for ((partition, lane), (start, end)) in topic.lanes.iter().zip(logs.into_values()) {
            let first_copied = topic.target_id.map_or(end, |_| lane.written.0);
            for (group, commit) in &lane.commits {
                let old = committed
                    .get(&(group.clone(), name.to_owned(), *partition))
                    .copied();
                let unread = length(old.unwrap_or(start).max(start), first_copied);
                let what = if unread > 0 {
                    format!("has not read {} of", counted(unread, "earlier record"))
                } else if old.is_some_and(|old| {
                    old > first_copied && old != commit.target.unwrap_or(lane.written.1)
                }) {
                    "is already reading the copied part of".to_owned()
                } else {
                    continue;
                };
                conflicts.insert(
                    group.clone(),
                    format!("Group {group} {what} {name}-{partition} on {cluster}"),
                );
            }
        }
    }
    Ok(conflicts)
}
