//! A consumer that does not get past one record: it keeps seeking back to it, or it crashes and starts there again.
//!
//! Both rules need a record that was sent several times. A slow or paused consumer gets each record once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::amounts::{count, pluralize};
use klar_model::{ConnectionSnapshot, GroupSnapshot, PartitionRead, RepeatedFetch};

use super::STUCK_CONSUMER;
use super::problem::{DiagnosedProblem, ProblemLink, ProblemSeverity};
use super::search::{
    DiagnosedClient, MAX_RECONNECT_US, ProblemSearch, client_subject, duration_text,
    is_closed_by_client, odd_record_text, place_text, subscribes_to,
};
use crate::AvailabilityCheck;

const MIN_DELIVERIES: u64 = 5;
/// Spring's default error handler gives up after ten attempts, which take about five seconds.
const MIN_RETRYING_US: u64 = 10_000_000;
const MIN_RESTARTS: usize = 3;
/// Retries have ended after this many times their usual pause, which allows for an exponential backoff.
const PAUSES_UNTIL_ENDED: u64 = 3;
const MIN_RETRY_SILENCE_US: u64 = 10_000_000;
/// The successor of a crashed member waits for the end of its session, by default 45 s.
const MIN_RESTART_SILENCE_US: u64 = 60_000_000;
const MAX_LINKED_RECORDS: usize = 3;
/// A seek into the middle of a batch is recognized one retry later than a seek to its start. This allows for jitter.
const PAUSES_UNTIL_RECOGNIZED: u64 = 2;
const SEVERAL_RETRIED: &str =
    " It also goes back in another partition, so the failing record may be there.";
pub(super) const RETRY_FIX: &str =
    "Limit the retries, and then skip the record or send it to a dead-letter topic.";

pub(super) fn find(search: &ProblemSearch<'_>, problems: &mut Vec<DiagnosedProblem>) {
    for client in &search.clients {
        find_retries(search, client, problems);
    }
    // A rule that drops connections or responses makes a healthy consumer start again too.
    if !search.snapshot.injections.iter().any(|rule| rule.is_armed) {
        for group in &search.snapshot.groups {
            find_restarts(search, group, problems);
        }
    }
}

fn find_retries(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    problems: &mut Vec<DiagnosedProblem>,
) {
    let mut records: BTreeMap<_, Vec<ConnectionRetries<'_>>> = BTreeMap::new();
    // kafkajs reconnects after a few retries, so the closed connections of a known process count too.
    let closed = client.connections.iter().copied().filter(|connection| {
        connection.contact.process.is_some() && is_closed_by_client(connection)
    });
    for connection in client.open_or_interrupted().chain(closed) {
        for read in &connection.contact.reads.partitions {
            if let Some(repeated) = read.repeated {
                let record = records.entry((&read.topic, read.partition, repeated.offset));
                record.or_default().push(ConnectionRetries {
                    connection,
                    read,
                    repeated,
                });
            }
        }
    }
    let mut retried: Vec<(&PartitionRead, RepeatedFetch)> = (records.into_values())
        .filter_map(|retries| ongoing_retries(search, client, retries))
        .collect();
    // A consumer that seeks in all its partitions repeats several offsets. The first problem for each topic is kept.
    retried.sort_by_key(|(read, repeated)| {
        (
            suspicion_time(search, client, read, repeated),
            read.partition,
        )
    });
    for (read, repeated) in &retried {
        let Some(mut problem) = retry_problem(search, client, read, repeated) else {
            continue;
        };
        match problems.iter_mut().find(|known| known.id == problem.id) {
            Some(known) if known.links.len() < MAX_LINKED_RECORDS => {
                if known.links.len() == 1 {
                    known.text += SEVERAL_RETRIED;
                }
                known.links.append(&mut problem.links);
            }
            Some(_) => {}
            None => problems.push(problem),
        }
    }
}

/// The record with the earliest of these times is the likeliest to fail.
///
/// Spring commits up to the failing record, and also seeks back in the partitions whose turn has not come. So among
/// retries that began together, one in a partition without a commit is less suspect.
fn suspicion_time(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    read: &PartitionRead,
    repeated: &RepeatedFetch,
) -> Time {
    let mut groups = client
        .groups
        .iter()
        .filter_map(|name| search.snapshot.group(name));
    if groups.any(|group| group.offset(&read.topic, read.partition).is_some()) {
        return repeated.first;
    }

    let delay_us = repeated
        .longest_pause_us
        .saturating_mul(PAUSES_UNTIL_RECOGNIZED);
    repeated.first.plus_us(delay_us)
}

/// One connection's retries of one record.
struct ConnectionRetries<'a> {
    connection: &'a ConnectionSnapshot,
    read: &'a PartitionRead,
    repeated: RepeatedFetch,
}

/// Adds up the retries of one record at its successive leaders; `None` if they are too few or have ended.
fn ongoing_retries<'a>(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    mut retries: Vec<ConnectionRetries<'a>>,
) -> Option<(&'a PartitionRead, RepeatedFetch)> {
    retries.sort_by_key(|one| one.repeated.first);
    let is_proof = |repeated: &RepeatedFetch| {
        repeated.deliveries >= MIN_DELIVERIES
            && repeated.last.since_us(repeated.first) >= MIN_RETRYING_US
    };

    // Without a process, one connection must prove it, because short retries on several may be those of several programs.
    let proof = retries.iter().position(|retry| {
        retry.connection.contact.process.is_some() || is_proof(&retry.repeated)
    })?;
    let mut total = retries[proof].repeated;
    for later in &retries[proof + 1..] {
        total.deliveries = total.deliveries.saturating_add(later.repeated.deliveries);
        total.longest_pause_us = total.longest_pause_us.max(later.repeated.longest_pause_us);
        total.last = total.last.max(later.repeated.last);
    }
    let latest = retries.iter().max_by_key(|one| one.repeated.last)?;
    let silence_us = total.longest_pause_us.saturating_mul(PAUSES_UNTIL_ENDED);
    let expiry = total.last.plus_us(silence_us.max(MIN_RETRY_SILENCE_US));
    let interruption = latest
        .connection
        .contact
        .ended
        .as_ref()
        .filter(|end| !end.is_by_client());
    let is_ongoing = !search.has_reached(expiry)
        || interruption
            .is_some_and(|end| end.at < expiry && awaits_leader(search, client, latest, end.at));
    (is_ongoing && is_proof(&total)).then_some((latest.read, total))
}

/// Whether the consumer may have had no chance to retry since its broker went down.
fn awaits_leader(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    retries: &ConnectionRetries<'_>,
    interrupted: Time,
) -> bool {
    let (snapshot, read) = (search.snapshot, retries.read);
    let is_recent = |moment: Time| !search.has_reached(moment.plus_us(MAX_RECONNECT_US));
    // Later than that, only a group's offset shows that the consumer has not moved on.
    let mut groups = client.groups.iter().filter_map(|name| snapshot.group(name));
    let is_behind = groups.any(|group| {
        let offset = group.offset(&read.topic, read.partition);
        offset.is_none_or(|one| one.committed <= retries.repeated.offset)
    });
    let partition = snapshot.partition(&read.topic, read.partition);
    is_recent(interrupted)
        || is_behind
            && partition.is_some_and(|partition| {
                let leader = partition.leader.and_then(|id| snapshot.broker(id));
                AvailabilityCheck::new(snapshot).is_offline(partition)
                    || leader.is_some_and(|leader| is_recent(leader.started))
            })
}

fn retry_problem(
    search: &ProblemSearch<'_>,
    client: &DiagnosedClient<'_>,
    read: &PartitionRead,
    repeated: &RepeatedFetch,
) -> Option<DiagnosedProblem> {
    let (topic, index, offset) = (&*read.topic, read.partition, repeated.offset);
    let partition = search.snapshot.partition(topic, index)?;
    let committed = |group: &GroupSnapshot| Some(group.offset(topic, index)?.committed);
    let groups = client
        .groups
        .iter()
        .filter_map(|name| search.snapshot.group(name));
    let groups: Vec<_> = groups
        .filter(|group| subscribes_to(group, topic) || committed(group).is_some())
        .collect();
    // By default, librdkafka commits a record that it has handed over, even if the program then seeks back to it.
    let behind = groups
        .iter()
        .filter(|group| committed(group) <= Some(offset + 1));
    let (name, subject, severity) = match behind.max_by_key(|group| committed(group)) {
        Some(group) if search.forwards_failures(group, topic) => return None,
        Some(group) => {
            let subject = search.group_subject(group, Some(topic));
            (group.group.as_str(), subject, ProblemSeverity::Error)
        }
        // Without a group, a program that keeps going back to the start is reading the whole topic again.
        None if groups.is_empty() && offset > partition.log_start => {
            let subject = client_subject(&client.connections, Some(topic));
            (client.name(), subject, ProblemSeverity::Warning)
        }
        None => return None,
    };
    let place = place_text(index, offset);
    let mut text = format!(
        "It has fetched the record at {place} of {topic} {} times in {} without getting past it.",
        count(repeated.deliveries),
        duration_text(repeated.last.since_us(repeated.first))
    );
    if let Ok(waiting @ 1..) = u64::try_from(partition.high_watermark - offset - 1) {
        text += &format!(
            " The partition has {} after it.",
            pluralize(waiting, "offset")
        );
    }
    let memory = search.snapshot.health_memory.partition(name, topic, index);
    if let Some(odd) = memory.and_then(|memory| memory.odd_record.as_ref()) {
        text += &format!(" {}", odd_record_text(odd));
    }

    Some(DiagnosedProblem {
        severity,
        title: format!("{name} is stuck"),
        label: format!("stuck at {place}"),
        text,
        fix: RETRY_FIX.to_owned(),
        subject,
        links: vec![record_link(topic, index, offset)],
        ..search.problem(STUCK_CONSUMER, &[name, topic], repeated.first)
    })
}

/// The partitions of one topic that several runs of a program began at the same offset, with the times of those runs.
type RepeatedStarts = BTreeMap<(PartitionIndex, Offset), Vec<Time>>;

fn find_restarts(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
    problems: &mut Vec<DiagnosedProblem>,
) {
    let mut topics: BTreeMap<&str, RepeatedStarts> = BTreeMap::new();
    let mut exits = 0;
    for client in search.clients_of(group) {
        for connection in client
            .all_connections()
            .filter(|one| is_closed_by_client(one))
        {
            exits += usize::from(connection.contact.activity.groups.contains(&group.group));
            for read in &connection.contact.reads.partitions {
                let is_uncommitted = match group.offset(&read.topic, read.partition) {
                    Some(offset) => offset.committed == read.first_offset,
                    None => client.groups.len() == 1,
                };
                if is_uncommitted && read.has_received {
                    let starts = topics.entry(&read.topic).or_default();
                    let times = starts.entry((read.partition, read.first_offset));
                    times.or_default().push(read.first_fetch);
                }
            }
        }
    }

    for (topic, mut starts) in topics {
        starts.retain(|(index, offset), times| {
            // Brokers keep few closed connections, so one run is enough to show that a known loop goes on.
            let is_proven = exits.min(times.len()) >= MIN_RESTARTS
                || search.snapshot.health_memory.lasting.iter().any(|known| {
                    known.problem.title == restart_title(group)
                        && known
                            .problem
                            .links
                            .contains(&record_link(topic, *index, *offset))
                });
            is_proven
                && search.snapshot.partition(topic, *index).is_some()
                && is_still_restarting(search, times)
        });
        problems.extend(restart_problem(search, group, topic, &starts));
    }
}

fn is_still_restarting(search: &ProblemSearch<'_>, times: &mut [Time]) -> bool {
    times.sort();
    let (first, last) = (times[0], times[times.len() - 1]);
    let pause_us = last.since_us(first) / (times.len() as u64 - 1).max(1);
    let silence_us = pause_us.saturating_mul(PAUSES_UNTIL_ENDED);
    !search.has_reached(last.plus_us(silence_us.max(MIN_RESTART_SILENCE_US)))
}

fn restart_title(group: &GroupSnapshot) -> String {
    format!("{} keeps restarting at one record", group.group)
}

fn restart_problem(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
    topic: &str,
    starts: &RepeatedStarts,
) -> Option<DiagnosedProblem> {
    // It probably fails where it committed last. The other partitions only wait for their turn.
    let mut starts = Vec::from_iter(starts);
    starts.sort_by_key(|((index, _), _)| {
        Reverse(group.offset(topic, *index).map(|commit| commit.at))
    });

    let (&(index, offset), times) = *starts.first()?;
    let (name, place) = (&group.group, place_text(index, offset));
    let suspect = match starts.len() as u64 - 1 {
        0 => "It probably fails on that record or on one soon after it.".to_owned(),
        others => format!(
            "The same goes for {}. It probably fails on one of those records or on one soon after them.",
            pluralize(others, "other partition")
        ),
    };
    let records = starts
        .iter()
        .map(|(start, _)| *start)
        .take(MAX_LINKED_RECORDS);
    Some(DiagnosedProblem {
        // A program that never commits may be meant to read everything in each run.
        severity: if group.offsets.is_empty() { ProblemSeverity::Warning } else { ProblemSeverity::Error },
        title: restart_title(group),
        label: format!("restarts at {place}"),
        text: format!(
            "It has started at least {} times at {place} of {topic}, received records and disconnected without committing them. {suspect}",
            times.len().max(MIN_RESTARTS)
        ),
        fix: "Catch the error, and skip the record or send it to a dead-letter topic. If the program ends normally, let it commit first, or keep one consumer open.".to_owned(),
        subject: search.group_subject(group, Some(topic)),
        links: records.map(|(index, offset)| record_link(topic, *index, *offset)).collect(),
        ..search.problem(STUCK_CONSUMER, &[name, topic], times[0])
    })
}

fn record_link(topic: &str, partition: PartitionIndex, offset: Offset) -> ProblemLink {
    ProblemLink::Record {
        topic: topic.to_owned(),
        partition,
        offset,
    }
}
