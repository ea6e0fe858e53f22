//! What moving a running group would repeat and skip, for the window and for `klar ctl groups reset --live`.
//!
//! A broker knows what it has sent, but not what the application has processed, so uncommitted work is an upper bound.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klar_base::ids::{Offset, PartitionIndex};
use klar_base::word_lists::join_at_most;
use klar_model::amounts::pluralize;
use klar_model::{
    ClusterSnapshot, ConnectionSnapshot, Failure, GroupLag, GroupSnapshot, NamedPartition, one_line,
};

const MAX_NAMED_PARTITIONS: usize = 3;
const STREAMS_WARNING: &str = "This is a Kafka Streams application. Its state stores and internal topics are not rewound, \
    so repeated records count twice in aggregations and joins, and skipped ones are missing.";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LiveResetPreview {
    pub members: usize,
    /// Records below the committed offsets that are delivered again.
    pub repeated: i64,
    pub skipped: i64,
    /// Records of the moved partitions that were sent but not committed, and are delivered again.
    pub uncommitted: i64,
    /// The same for the other partitions, which go back to their committed offsets when the members are removed.
    pub uncommitted_elsewhere: i64,
    pub warnings: Vec<String>,
    /// Why the coordinator would refuse the reset at this moment.
    pub refusal: Option<Failure>,
}

impl LiveResetPreview {
    pub fn of(
        snapshot: &ClusterSnapshot,
        group: &str,
        offsets: &[(String, PartitionIndex, Offset)],
    ) -> LiveResetPreview {
        let Some(group) = snapshot.group(group) else {
            return LiveResetPreview::default();
        };
        let mut preview = LiveResetPreview {
            members: group.members.len(),
            warnings: Vec::from_iter(is_streams(group).then(|| STREAMS_WARNING.to_owned())),
            refusal: refusal(group),
            ..LiveResetPreview::default()
        };
        let targets: BTreeMap<_, _> = (offsets.iter())
            .map(|(topic, partition, offset)| ((topic.as_str(), *partition), *offset))
            .collect();
        let readers = possible_readers(snapshot, &group.group);

        let mut without_offset = Vec::new();
        for lag in group.lags(snapshot) {
            let target = targets.get(&(lag.topic, lag.partition)).copied();
            let sent = sent_offsets(&readers, &lag);
            let committed = lag.committed.or_else(|| start_offset(&readers, &lag));
            let Some(start) = target.or(committed).filter(|start| *start != Offset::NONE) else {
                let has_records = lag.log_start < lag.end;
                without_offset
                    .extend(has_records.then(|| format!("{}-{}", lag.topic, lag.partition)));
                continue;
            };

            let start = start.max(lag.log_start);
            let committed = committed.unwrap_or(start).min(lag.end).max(lag.log_start);
            // A remote cluster's members stop by themselves, so their work is not cut short.
            let removed = lag.owner.filter(|_| snapshot.remote.is_none());
            let reached = sent.map_or(lag.end, |sent| sent.end);
            let uncommitted = removed.map_or(0, |_| (reached - start.max(committed)).max(0));
            if target.is_some() {
                preview.repeated += (committed - start).max(0);
                preview.skipped += (start.min(lag.end) - committed).max(0);
                preview.uncommitted += uncommitted;
            } else {
                preview.uncommitted_elsewhere += uncommitted;
            }
        }

        if !without_offset.is_empty() {
            preview.warnings.push(format!(
                "Without a committed offset, auto.offset.reset decides whether the records of {} are repeated or skipped.",
                join_at_most(&without_offset, MAX_NAMED_PARTITIONS)
            ));
        }
        preview
    }

    pub fn sentence(&self) -> String {
        let records = |count: i64| pluralize(count.unsigned_abs(), "record");
        let uncommitted = |count: i64| pluralize(count.unsigned_abs(), "uncommitted record");

        let mut sentences = Vec::new();
        if self.repeated > 0 {
            sentences.push(format!("Repeats {}.", records(self.repeated)));
        }
        if self.skipped > 0 {
            sentences.push(format!("Skips {}.", records(self.skipped)));
        }
        sentences.extend(match (self.uncommitted, self.uncommitted_elsewhere) {
            (0, 0) => sentences
                .is_empty()
                .then(|| "Repeats no records.".to_owned()),
            (here, 0) => Some(format!("Up to {} may be repeated.", uncommitted(here))),
            (0, other) => Some(format!(
                "Up to {} on other partitions may be repeated.",
                uncommitted(other)
            )),
            (here, other) => Some(format!(
                "Up to {} may be repeated, and {} on other partitions.",
                uncommitted(here),
                records(other)
            )),
        });
        sentences.join(" ")
    }
}

fn is_streams(group: &GroupSnapshot) -> bool {
    let mut members = group.members.iter();
    group.assignor == "stream"
        || group.protocol_type == "streams"
        || members.any(|member| member.client_id.contains("-StreamThread-"))
}

fn refusal(group: &GroupSnapshot) -> Option<Failure> {
    (!group.pending.is_empty()).then(|| open_transaction_failure(&group.group))
}

pub fn open_transaction_failure(group: &str) -> Failure {
    Failure::new(
        "OPEN_TRANSACTION",
        format!(
            "group {} has offsets in an open transaction, whose commit would overwrite the reset",
            one_line(group)
        ),
        "Wait for the transaction to end, or abort it.",
    )
}

/// The connections that may fetch for a group. A fetch names no group, and applications share default client ids, so this
/// leaves out those that are known to belong to another group or process.
pub fn possible_readers<'a>(
    snapshot: &'a ClusterSnapshot,
    group: &str,
) -> Vec<&'a ConnectionSnapshot> {
    let process = |connection: &ConnectionSnapshot| Some(connection.contact.process.as_ref()?.id);
    let uses_group = |connection: &&ConnectionSnapshot| {
        connection
            .contact
            .activity
            .groups
            .iter()
            .any(|used| used == group)
    };
    let connections = snapshot.connections.iter().chain(&snapshot.gone);
    let processes: BTreeSet<_> = (connections.clone().filter(uses_group))
        .filter(|connection| connection.contact.ended.is_none() || process(connection).is_some())
        .map(|connection| (connection.client_id.as_str(), process(connection)))
        .collect();

    let readers = connections.filter(|connection| {
        let has_process = |process| processes.contains(&(connection.client_id.as_str(), process));
        let may_share_process =
            process(connection).is_none() || has_process(process(connection)) || has_process(None);
        uses_group(connection) || connection.contact.activity.groups.is_empty() && may_share_process
    });
    readers.collect()
}

/// Where the members began to read the partitions that have no committed offset. A live reset commits these offsets.
pub fn uncommitted_starts(
    snapshot: &ClusterSnapshot,
    group: &str,
) -> BTreeMap<NamedPartition, Offset> {
    let readers = possible_readers(snapshot, group);
    let lags = snapshot
        .group(group)
        .into_iter()
        .flat_map(|group| group.lags(snapshot));
    let start = |lag: GroupLag<'_>| {
        Some((
            (lag.topic.to_owned(), lag.partition),
            start_offset(&readers, &lag)?,
        ))
    };
    lags.filter(|lag| lag.committed.is_none())
        .filter_map(start)
        .collect()
}

/// Where `auto.offset.reset` put the partition's owner. A connection that began anywhere else may continue an earlier one,
/// whose records are not processed yet.
fn start_offset(readers: &[&ConnectionSnapshot], lag: &GroupLag<'_>) -> Option<Offset> {
    let (owner, start) = (lag.owner?, sent_offsets(readers, lag)?.start);
    let began_at_end = (readers.iter())
        .filter(|reader| reader.client_id == owner.client_id)
        .flat_map(|reader| &reader.contact.reads.end_lookups)
        .any(|log| (&*log.topic, log.partition, log.to) == (lag.topic, lag.partition, start));

    (start == lag.log_start || began_at_end).then_some(start)
}

/// The part of the log that the partition's owner has been sent, if that is known.
fn sent_offsets(readers: &[&ConnectionSnapshot], lag: &GroupLag<'_>) -> Option<Range<Offset>> {
    let owner = lag.owner?;
    let sent = (readers.iter())
        .filter(|reader| reader.client_id == owner.client_id && reader.contact.ended.is_none())
        .flat_map(|reader| &reader.contact.activity.fetched)
        .filter(|activity| *activity.topic == *lag.topic)
        .filter_map(|activity| activity.sent_offsets(lag.partition))
        .reduce(|all, next| all.start.min(next.start)..all.end.max(next.end))?;
    Some(sent.start.min(lag.end).max(lag.log_start)..sent.end.min(lag.end))
}
