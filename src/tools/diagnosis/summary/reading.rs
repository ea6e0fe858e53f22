//! The summary's lines about consumers and groups: what was fetched from where, and what was committed.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use klar_base::event_cause::MemberRemoval;
use klar_base::ids::{Offset, PartitionIndex};
use klar_base::word_lists::join_at_most;
use klar_model::amounts::pluralize;
use klar_model::{
    ClientLibrary, ClientSetting, ConnectionSnapshot, EventKind, GroupSnapshot, Isolation,
    TopicActivity, TopicSnapshot,
};

use super::{MAX_NAMED, SummaryEvidence, grouped, name_list, name_of};
use crate::problems::search::{place_text, subscriptions};

pub(super) fn consumer_lines(evidence: &SummaryEvidence<'_>) -> Vec<String> {
    let mut reads = Vec::new();
    for connection in &evidence.connections {
        // A fetch counts once it is answered, so a consumer that has just begun may only have asked for its offsets.
        let history = &connection.contact;
        let fetched = history.activity.fetched.iter().map(|read| &*read.topic);
        let begun = history.reads.fresh_starts.iter().map(|start| &*start.topic);
        reads.extend(
            fetched
                .chain(begun)
                .map(|topic| ((name_of(connection), topic), ())),
        );
    }

    let lines = grouped(reads)
        .into_iter()
        .filter_map(|((client, topic), _)| {
            let mut connections = evidence.connections.clone();
            connections.retain(|connection| name_of(connection) == client);
            let topic = evidence.snapshot.topic(topic)?;
            Some(ClientReads { topic, connections }.line(client))
        });
    lines.collect()
}

/// What the consumers with one client id have read of one topic. A fetch names no group.
struct ClientReads<'a> {
    topic: &'a TopicSnapshot,
    connections: Vec<&'a ConnectionSnapshot>,
}

impl ClientReads<'_> {
    fn fetches(&self) -> impl Iterator<Item = &TopicActivity> {
        let connections = self.connections.iter();
        let fetched = connections.flat_map(|connection| &connection.contact.activity.fetched);
        fetched.filter(|read| *read.topic == self.topic.name)
    }

    fn line(&self, client: &str) -> String {
        let (topic, logs) = (&self.topic.name, self.topic.partitions.iter());
        let records = self.fetches().map(|read| read.records).sum();
        let mut line = format!(
            "Consumer {client} fetched {} of {topic}",
            pluralize(records, "record")
        );

        let histories = self
            .connections
            .iter()
            .map(|connection| &connection.contact);
        if logs.clone().any(|log| log.last_stable < log.high_watermark)
            && histories
                .clone()
                .any(|history| history.isolation == Some(Isolation::ReadCommitted))
        {
            line += ", with read_committed";
        }
        line += ".";
        line.extend(self.start());

        let unread = logs.filter(|log| {
            log.high_watermark > log.log_start
                && self
                    .fetches()
                    .all(|read| read.sent_offsets(log.index).is_none())
        });
        let unread = Vec::from_iter(unread.map(|log| format!("{topic}-{}", log.index)));
        let is_known = self.fetches().next().is_some()
            && self.topic.partitions.len() <= klar_model::MAX_REPORTED_READS;
        if is_known && !unread.is_empty() {
            line += &format!(
                " It did not fetch from {}.",
                join_at_most(&unread, MAX_NAMED)
            );
        }

        let reads = histories.flat_map(|history| &history.reads.partitions);
        let repeats = reads
            .filter(|read| *read.topic == *topic)
            .filter_map(|read| Some((read.partition, read.repeated?)));
        if let Some((partition, repeated)) = repeats.max_by_key(|(_, repeated)| repeated.deliveries)
        {
            let place = place_text(partition, repeated.offset);
            line += &format!(
                " It went back to {place}, and got that record {} times.",
                repeated.deliveries
            );
        }
        line
    }

    /// A sentence about the records that lie before its first fetch.
    fn start(&self) -> Option<String> {
        let histories = self
            .connections
            .iter()
            .map(|connection| &connection.contact.reads);
        let has_nothing = self.fetches().all(|read| read.records == 0);

        let (mut before_end, mut later_starts) = (0, Vec::new());
        for log in &self.topic.partitions {
            let sent = self
                .fetches()
                .filter_map(|read| read.sent_offsets(log.index));
            let first = sent.map(|offsets| offsets.start).min();
            let mut lookups = histories.clone().flat_map(|history| &history.end_lookups);
            let end = lookups.find(|end| {
                *end.topic == self.topic.name
                    && end.partition == log.index
                    && first.map_or(has_nothing, |first| first == end.to)
            });

            before_end += end.map_or(0, |end| (end.to - end.from).unsigned_abs());
            let first = first.filter(|first| *first > log.log_start);
            later_starts
                .extend(first.map(|first| format!("offset {first} of partition {}", log.index)));
        }

        let mut fresh_starts = histories.flat_map(|history| &history.fresh_starts);
        if before_end > 0 && fresh_starts.any(|start| start.topic == self.topic.name) {
            let library = ClientLibrary::of_any(self.connections.iter().copied());
            return Some(format!(
                " It had no committed offsets, so it began at the end and skipped {}. {}",
                pluralize(before_end, "offset"),
                library.remedy("Let it begin at the start", ClientSetting::ReadFromStart)
            ));
        }
        (!later_starts.is_empty()).then(|| {
            format!(
                " It began at {}, not at the start.",
                join_at_most(&later_starts, MAX_NAMED)
            )
        })
    }
}

pub(super) fn group_lines(evidence: &SummaryEvidence<'_>) -> Vec<String> {
    let snapshot = evidence.snapshot;
    let mut users = Vec::new();
    for connection in &evidence.connections {
        let activity = &connection.contact.activity;
        let groups = activity.groups.iter().chain(&activity.looked_up_groups);
        users.extend(groups.map(|group| (group, Some(name_of(connection)))));
    }
    let mut groups = Vec::from_iter(&snapshot.groups);
    if let Some(test) = &evidence.test {
        groups.retain(|group| test.has_group(group));
    }
    groups.sort_by_key(|group| Reverse(group.since));
    users.extend(groups.iter().map(|group| (&group.group, None)));

    let lines = grouped(users).into_iter().map(|(name, clients)| {
        let state = match (snapshot.group(name), snapshot.share_group(name)) {
            (Some(group), _) => format!(
                "{}; {}",
                membership(evidence, group),
                commits(evidence, group)
            ),
            (None, Some(group)) => {
                let counts = group
                    .partitions
                    .iter()
                    .map(|partition| partition.counts.accepted);
                format!(
                    "{}; accepted {}",
                    pluralize(group.members.len() as u64, "member"),
                    pluralize(counts.sum(), "record")
                )
            }
            (None, None) => "no consumer has joined".to_owned(),
        };
        match &*name_list(clients.into_iter().flatten()) {
            "" => format!("Group {name}: {state}."),
            clients => format!("Group {name} (used by {clients}): {state}."),
        }
    });
    lines.collect()
}

fn membership(evidence: &SummaryEvidence<'_>, group: &GroupSnapshot) -> String {
    let (mut most_members, mut removal) = (0, None);
    let mut joined = None;
    let events = evidence.snapshot.events.iter();
    for event in events.filter(|event| evidence.covers(event.time)) {
        if let EventKind::GroupChanged {
            group: name,
            from,
            members,
            cause,
            ..
        } = &event.kind
            && *name == group.group
        {
            if from == "Empty" {
                joined = Some(event.time);
            }
            most_members = most_members.max(u64::from(*members));
            removal = MemberRemoval::parse(cause).or(removal);
        }
    }

    let mut text = match (group.members.len() as u64, most_members) {
        (0, 0) => "no members".to_owned(),
        // The event list is bounded, so the join may be missing.
        (0, 1) => joined.map_or("its member has left".to_owned(), |joined| {
            let stay_s = group.since.since_us(joined) as f64 / 1e6;
            format!("its member left {stay_s:.1} s after it had joined")
        }),
        (0, most) => format!("{most} members shared its partitions, and have left"),
        (members, _) => pluralize(members, "member"),
    };
    let topics = subscriptions(group);
    if !topics.is_empty() {
        text += &format!(", subscribed to {}", name_list(topics));
    }
    if !group.members.is_empty() && group.state != "Stable" {
        text += &format!(", still rebalancing ({})", group.cause);
    }

    text + match removal {
        Some(MemberRemoval::PollTimeout) => "; a member did not poll in time",
        Some(MemberRemoval::SessionTimeout(_)) => "; a member's session timed out",
        None => "",
    }
}

fn commits(evidence: &SummaryEvidence<'_>, group: &GroupSnapshot) -> String {
    let mut places = Vec::new();
    let mut names = Vec::from_iter(BTreeSet::from_iter(
        group.offsets.iter().map(|offset| &offset.topic),
    ));
    if let Some(test) = &evidence.test {
        names.sort_by_key(|name| !test.used_topics.contains(*name));
    }

    for topic in names
        .into_iter()
        .filter_map(|name| evidence.snapshot.topic(name))
    {
        let behind = topic.partitions.iter().filter_map(|log| {
            let (name, index, end) = (&topic.name, log.index, log.high_watermark);
            match group.offset(name, index).map(|offset| offset.committed) {
                Some(offset) => (offset != end
                    && after_markers(evidence, name, index, offset) != end)
                    .then(|| format!("offset {offset} of {name}-{index} (which ends at {end})")),
                None => (log.log_start < end).then(|| format!("nothing of {name}-{index}")),
            }
        });

        let behind = Vec::from_iter(behind);
        places.extend(
            behind
                .is_empty()
                .then(|| format!("the end of {}", topic.name)),
        );
        places.extend(behind);
    }

    if places.is_empty() {
        return "committed nothing".to_owned();
    }
    format!("committed {}", join_at_most(&places, MAX_NAMED))
}

/// Most clients never commit past the transaction markers and aborted records that end a log.
fn after_markers(
    evidence: &SummaryEvidence<'_>,
    topic: &str,
    partition: PartitionIndex,
    committed: Offset,
) -> Offset {
    let connections = evidence.connections.iter();
    let spans = connections.flat_map(|connection| &connection.contact.reads.marker_spans);
    let spans = spans.filter(|span| {
        *span.topic == *topic && span.partition == partition && span.from <= committed
    });
    spans.map(|span| span.to).fold(committed, Offset::max)
}
