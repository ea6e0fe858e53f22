//! Prints share groups and klar's own share consumers, as tab-separated lines or as JSON.

use klar_model::amounts::pluralize;
use klar_model::{
    ArchiveCause, ArchivedRecord, ClusterSnapshot, DeadLetterStatus, ShareConsumerSnapshot,
    ShareGroupSettings, ShareGroupSnapshot, ShareMemberSnapshot, SharePartitionSnapshot,
    ShareRecordRange, ShareRecordState, ShareReturnCause, one_line,
};
use serde::Serialize;
use serde_json::Value;

use crate::cli::control::CtlError;
use crate::cli::groups::or_dash;
use crate::cli::print::{print_as_json, print_line};

pub fn list(snapshot: &ClusterSnapshot, json: bool) -> Result<(), CtlError> {
    for group in &snapshot.share_groups {
        if json {
            print_group_json(snapshot, group)?;
            continue;
        }
        print_line(&format!(
            "{}\t{}\t{}\tlag {}\tbroker {}",
            one_line(&group.group),
            group.state,
            pluralize(group.members.len() as u64, "member"),
            or_dash(group.lag(snapshot)),
            or_dash(group.coordinator),
        ))?;
    }
    Ok(())
}

/// Prints the group's snapshot, with a `lag` added to the group and to each partition.
fn print_group_json(
    snapshot: &ClusterSnapshot,
    group: &ShareGroupSnapshot,
) -> Result<(), CtlError> {
    let mut json = serde_json::to_value(group).map_err(CtlError::InvalidResponse)?;
    json["lag"] = Value::from(group.lag(snapshot));
    for (index, partition) in group.partitions.iter().enumerate() {
        json["partitions"][index]["lag"] = Value::from(partition.lag(snapshot));
    }
    print_as_json(&json)
}

pub fn describe(
    snapshot: &ClusterSnapshot,
    group: &ShareGroupSnapshot,
    json: bool,
) -> Result<(), CtlError> {
    if json {
        return print_group_json(snapshot, group);
    }
    let mut lines = vec![format!(
        "{}\t{}\tepoch {}\tbroker {} (__consumer_offsets-{})",
        one_line(&group.group),
        group.state,
        group.epoch,
        or_dash(group.coordinator),
        or_dash(group.offsets_partition),
    )];
    lines.extend(group.settings.iter().flat_map(settings_lines));
    lines.extend(group.members.iter().map(|one| member_line(group, one)));
    for partition in &group.partitions {
        let name = format!("{}-{}", partition.topic, partition.partition);
        let log = snapshot.partition(&partition.topic, partition.partition);
        lines.push(format!(
            "{name}\tstart {}\tend {}\tlag {}\t{} locked",
            or_dash(partition.start_offset),
            or_dash(log.map(|log| log.high_watermark)),
            or_dash(partition.lag(snapshot)),
            partition.locked_count,
        ));
        let in_flight = in_flight_lines(snapshot, group, partition).into_iter();
        lines.extend(in_flight.map(|line| format!("records\t{name}\t{line}")));
        let archived = partition.archived.iter().map(archived_line);
        lines.extend(archived.map(|line| format!("archived\t{name}\t{line}")));
    }
    lines.iter().try_for_each(|line| print_line(line))
}

fn settings_lines(settings: &ShareGroupSettings) -> Vec<String> {
    let mut lines = vec![format!(
        "settings\tlock {} ms\tat most {} deliveries\tbegins at {}\t{}\tdead letters to {}",
        settings.lock_duration_ms,
        settings.delivery_count_limit,
        one_line(&settings.auto_offset_reset),
        settings.isolation.name(),
        one_line(settings.dead_letter_topic.as_deref().unwrap_or("-")),
    )];
    let overrides = settings.overrides.iter();
    lines.extend(overrides.map(|(name, value)| format!("config\t{name}={}", one_line(value))));
    lines
}

fn member_line(group: &ShareGroupSnapshot, member: &ShareMemberSnapshot) -> String {
    let assigned: usize = member.assigned.iter().map(|a| a.partitions.len()).sum();
    let activities = group.partitions.iter().flat_map(|one| &one.members);
    let own = activities.filter(|activity| activity.member == member.id);
    format!(
        "member\t{}\t{}\t{}\t{}\t{} locked",
        one_line(&member.client_id),
        one_line(&member.id),
        member.host,
        pluralize(assigned as u64, "partition"),
        own.map(|activity| u64::from(activity.locked_count))
            .sum::<u64>(),
    )
}

/// One line for each range of records from the start offset on that have been delivered.
fn in_flight_lines(
    snapshot: &ClusterSnapshot,
    group: &ShareGroupSnapshot,
    partition: &SharePartitionSnapshot,
) -> Vec<String> {
    let line = |range: &ShareRecordRange| {
        let first = range.first.max(partition.start_offset?);
        let offsets = match range.last - first {
            ..0 => return None,
            0 => first.to_string(),
            _ => format!("{first}-{}", range.last),
        };
        let (state, details) = describe_state(snapshot, group, &range.state);
        let deliveries = range.delivery_count;
        let line = format!("{offsets}\t{state}\tdelivery {deliveries}\t{details}");
        Some(line)
    };
    let mut lines: Vec<String> = partition.ranges.iter().filter_map(line).collect();
    let truncated_from = partition.truncated_from;
    lines.extend(truncated_from.map(|first| format!("{first}-\tnot listed")));
    lines
}

/// The name of a state, and its owner and lock or its cause.
fn describe_state(
    snapshot: &ClusterSnapshot,
    group: &ShareGroupSnapshot,
    state: &ShareRecordState,
) -> (&'static str, String) {
    match state {
        ShareRecordState::Available { returned } => {
            let cause = match returned {
                None => "-",
                Some(ShareReturnCause::Released) => "released",
                Some(ShareReturnCause::LockExpired) => "lock expired",
                Some(ShareReturnCause::SessionClosed) => "session closed",
            };
            ("available", cause.to_owned())
        }
        ShareRecordState::Acquired {
            member, expires_at, ..
        } => {
            let known = group.members.iter().find(|one| one.id == *member);
            let owner = one_line(known.map_or(member, |known| &known.client_id));
            let left_ms = expires_at.since_us(snapshot.time) / 1_000;
            ("acquired", format!("{owner}\tlock ends in {left_ms} ms"))
        }
        ShareRecordState::Acknowledged => ("acknowledged", "-".to_owned()),
        ShareRecordState::Archiving { cause } => ("archiving", cause_text(*cause).to_owned()),
        ShareRecordState::Archived { cause } => ("archived", cause_text(*cause).to_owned()),
    }
}

fn cause_text(cause: Option<ArchiveCause>) -> &'static str {
    cause.map_or("-", ArchiveCause::description)
}

fn archived_line(record: &ArchivedRecord) -> String {
    let dead_letter = match &record.dead_letter {
        DeadLetterStatus::NotConfigured => "no dead-letter topic".to_owned(),
        DeadLetterStatus::Pending { topic } => format!("dead letter on its way to {topic}"),
        DeadLetterStatus::Written {
            topic,
            partition,
            offset,
        } => format!("dead letter at offset {offset} of {topic}-{partition}"),
        DeadLetterStatus::Failed { topic, cause } => format!("no dead letter in {topic}: {cause}"),
    };
    format!(
        "{}\t{}\tdelivery {}\t{}",
        record.offset,
        cause_text(record.cause),
        record.delivery_count,
        one_line(&dead_letter)
    )
}

pub fn consumers(snapshot: &ClusterSnapshot, json: bool) -> Result<(), CtlError> {
    for consumer in &snapshot.share_consumers {
        if json {
            print_as_json(consumer)?;
        } else {
            print_line(&consumer_line(consumer))?;
        }
    }
    Ok(())
}

fn consumer_line(consumer: &ShareConsumerSnapshot) -> String {
    let holds = match consumer.held.first().map(|held| &held.record) {
        None => "holds nothing".to_owned(),
        Some(first) => {
            let more = match consumer.held_count {
                0 | 1 => String::new(),
                count => format!(" and {} more", count - 1),
            };
            let (topic, partition) = (&first.topic, first.partition);
            format!("holds offset {} of {topic}-{partition}{more}", first.offset)
        }
    };
    let error = consumer.last_error.as_ref();
    let error = error.map(|error| format!("{}: {}", error.name, error.sentence()));
    let counts = consumer.counts;
    format!(
        "{}\t{}\t{}\t{}\t{} accepted\t{} released\t{} rejected\t{holds}\t{}",
        consumer.id,
        one_line(&consumer.plan.group),
        json_name(consumer.state),
        json_name(consumer.plan.behaviour),
        counts.accepted,
        counts.released,
        counts.rejected,
        one_line(&or_dash(error)),
    )
}

/// The name that a variant has in JSON.
fn json_name(variant: impl Serialize) -> String {
    let json = serde_json::to_value(variant).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}
