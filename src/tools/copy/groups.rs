//! Reads groups' committed offsets on the source, and commits their translations on the target.
//!
//! Coordinators are found by ListGroups, because FindCoordinator would create `__consumer_offsets` on the source.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_client::{GroupChange, RawRequest};
use klar_cluster::clients::{group_failure, span_length};
use klar_model::amounts::pluralize;
use klar_model::{CopyGroups, CopyReport, Failure, GroupForecast, GroupState};
use klar_protocol::ApiKey;
use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};

use super::journal::CopyJournal;
use super::session::{CopySession, check_error_code};
use super::{CopyJob, with_location};

type GroupOffsetList = Vec<(String, PartitionIndex, Offset)>;

struct ListedGroupInfo {
    coordinator: BrokerId,
    has_members: bool,
    /// Share groups commit no offsets (KIP-932), and a copy leaves them out.
    is_share_group: bool,
}

async fn list_groups(
    session: &mut CopySession,
) -> Result<BTreeMap<String, ListedGroupInfo>, Failure> {
    let mut groups = BTreeMap::new();
    for coordinator in session.brokers.clone() {
        let send = async |session: &mut CopySession| {
            let call = RawRequest::new(ApiKey::ListGroups, |w, v| {
                ListGroupsRequest::default().encode(w, v)
            });
            let response = session
                .connection
                .call(call.to(coordinator), ListGroupsResponse::decode)
                .await?;
            check_error_code(response.error_code).map(|()| response.groups)
        };
        let listed = session.with_retries("groups", send).await?;
        for group in listed {
            let is_share_group = group.protocol_type == "share";
            let has_members = !matches!(
                GroupState::from_name(&group.group_state),
                GroupState::Unreported | GroupState::Empty | GroupState::Dead
            );
            groups.insert(
                group.group_id,
                ListedGroupInfo {
                    coordinator,
                    has_members,
                    is_share_group,
                },
            );
        }
    }
    Ok(groups)
}

async fn fetch_offsets(
    session: &mut CopySession,
    group: &str,
    listed: &ListedGroupInfo,
) -> Result<GroupOffsetList, Failure> {
    let send = async |session: &mut CopySession| {
        let connection = &mut session.connection;
        connection
            .committed_offsets(listed.coordinator, group)
            .await
    };
    session.with_retries(&format!("group {group}"), send).await
}

/// Stores the source offsets of the plan's groups in the journal.
pub async fn read_commits(
    job: &mut CopyJob<'_>,
    journal: &mut CopyJournal,
    obstacles: &mut Vec<String>,
) -> Result<(), Failure> {
    let named = match &job.request.plan.groups {
        CopyGroups::None => return Ok(()),
        CopyGroups::All => None,
        CopyGroups::Named(names) => Some(names),
    };
    let mut groups = list_groups(&mut job.source).await?;
    groups.retain(|group, _| named.is_none_or(|names| names.contains(group)));
    for (group, listed) in groups.iter().filter(|(_, one)| !one.is_share_group) {
        for (name, partition, offset) in fetch_offsets(&mut job.source, group, listed).await? {
            let topics = journal
                .topics
                .iter_mut()
                .filter(|topic| topic.source_name() == name);
            for entry in topics.filter_map(|topic| topic.lanes.get_mut(&partition)) {
                entry.commits.entry(group.clone()).or_default().source = offset;
            }
        }
    }
    let found = translated_offsets(journal);
    for group in named.into_iter().flatten() {
        if groups.get(group).is_some_and(|one| one.is_share_group) {
            obstacles.push(format!(
                "Group {group} is a share group, and klar does not copy those. Leave it out."
            ));
        } else if !found.contains_key(group) {
            obstacles.push(format!(
                "Group {group} has no committed offset in these topics."
            ));
        }
    }
    Ok(())
}

/// The target's offsets by group. A group that has read every copied record continues after the last one.
fn translated_offsets(journal: &CopyJournal) -> BTreeMap<String, GroupOffsetList> {
    let mut groups: BTreeMap<String, GroupOffsetList> = BTreeMap::new();
    for topic in &journal.topics {
        for (partition, entry) in &topic.lanes {
            for (group, commit) in &entry.commits {
                let offset = commit.target.unwrap_or(entry.written.1);
                let offsets = groups.entry(group.clone()).or_default();
                offsets.push((topic.target_name().to_owned(), *partition, offset));
            }
        }
    }
    groups
}

pub async fn forecast(
    job: &mut CopyJob<'_>,
    journal: &CopyJournal,
    obstacles: &mut Vec<String>,
) -> Result<Vec<GroupForecast>, Failure> {
    let (groups, mut forecasts) = (translated_offsets(journal), Vec::new());
    let copies_all = matches!(job.request.plan.groups, CopyGroups::All);
    if groups.is_empty() && !copies_all {
        return Ok(forecasts);
    }
    // A copy that has already begun must be able to finish, so it skips conflicting groups instead.
    if journal.topics.iter().all(|topic| topic.target_id.is_none()) {
        let conflicts = find_conflicts(&mut job.target, journal)
            .await?
            .into_values();
        obstacles.extend(conflicts.map(|conflict| {
            format!("{conflict}. Leave the group out, or copy records and offsets together into an empty topic.")
        }));
    }
    let on_source = list_groups(&mut job.source).await?;
    let on_target = list_groups(&mut job.target).await?;
    for (group, offsets) in groups {
        let (mut warnings, mut replaced) = (Vec::new(), 0);
        if on_source.get(&group).is_some_and(|one| one.has_members) {
            warnings.push("It is active on the source. Later commits will not be copied.".into());
        }
        let target = &job.request.to.name;
        if on_target.get(&group).is_some_and(|one| one.is_share_group) {
            obstacles.push(format!(
                "Group {group} is a share group on {target}. Delete it there, or leave the group out."
            ));
        } else if let Some(listed) = on_target.get(&group) {
            if listed.has_members {
                obstacles.push(format!(
                    "Group {group} has members on {target}. Stop them, or leave the group out."
                ));
            }
            let partitions: BTreeSet<_> = offsets.iter().map(|one| (&one.0, one.1)).collect();
            let old = fetch_offsets(&mut job.target, &group, listed).await?;
            replaced = old
                .iter()
                .filter(|one| partitions.contains(&(&one.0, one.1)))
                .count() as u64;
            if replaced > 0 {
                let old = pluralize(replaced, "offset");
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
    let left_out = on_source
        .into_iter()
        .filter(|(_, one)| copies_all && one.is_share_group);
    forecasts.extend(left_out.map(|(group, _)| share_group_forecast(group)));
    Ok(forecasts)
}

fn share_group_forecast(group: String) -> GroupForecast {
    let warning = "It is a share group. Its start offsets and record states are not copied.";
    GroupForecast {
        group,
        offsets: 0,
        replaced: 0,
        warnings: vec![warning.to_owned()],
    }
}

/// Commits the translated offsets of every group without a conflict, and reports the other groups.
pub async fn commit(
    target: &mut CopySession,
    journal: &CopyJournal,
    report: &mut CopyReport,
) -> Result<(), Failure> {
    let mut conflicts = find_conflicts(target, journal).await?;
    for (group, offsets) in translated_offsets(journal) {
        if let Some(conflict) = conflicts.remove(&group) {
            report
                .warnings
                .push(format!("{conflict}, so its offsets there are unchanged."));
            continue;
        }
        report.offsets += offsets.len() as u64;
        let location = format!("group {group} on {}", target.endpoint.name);
        let committed = target
            .connection
            .change_group(group, GroupChange::CommitOffsets(offsets))
            .await;
        committed.map_err(|error| with_location(&location, group_failure(&error)))?;
    }
    Ok(())
}

/// Finds the groups that a translated offset would move past unread records of the target, or away from their current
/// position in the copied records.
async fn find_conflicts(
    target: &mut CopySession,
    journal: &CopyJournal,
) -> Result<BTreeMap<String, String>, Failure> {
    let (groups, mut conflicts) = (translated_offsets(journal), BTreeMap::new());
    if groups.is_empty() {
        return Ok(conflicts);
    }
    let mut committed = BTreeMap::new();
    for (group, listed) in list_groups(target).await? {
        if groups.contains_key(&group) && !listed.is_share_group {
            for (topic, partition, offset) in fetch_offsets(target, &group, &listed).await? {
                committed.insert((group.clone(), topic, partition), offset);
            }
        }
    }
    for topic in journal
        .topics
        .iter()
        .filter(|topic| topic.forecast.exists || topic.target_id.is_some())
    {
        let (name, cluster) = (topic.target_name(), &target.endpoint.name);
        let logs = target.log_ranges(name).await?;
        for ((partition, entry), (start, end)) in topic.lanes.iter().zip(logs.into_values()) {
            let first_copied = topic.target_id.map_or(end, |_| entry.written.0);
            for (group, commit) in &entry.commits {
                let old = committed
                    .get(&(group.clone(), name.to_owned(), *partition))
                    .copied();
                let unread = span_length(old.unwrap_or(start).max(start), first_copied);
                let what = if unread > 0 {
                    format!("has not read {} of", pluralize(unread, "earlier record"))
                } else if old.is_some_and(|old| {
                    old > first_copied && old != commit.target.unwrap_or(entry.written.1)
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
