//! Records that a group passed over without asking to, although it may work well now.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::amounts::pluralize;
use klar_model::{ClientSetting, GroupSnapshot, OffsetSpan, ReadHistory, SKIP_REPORTED_MS};

use super::SKIPPED_RECORDS;
use super::problem::{DiagnosedProblem, ProblemLink};
use super::search::{ProblemSearch, SETTLING_MS, subscribes_to};
use super::waiting::{MAX_START_DELAY_MS, start_at_end_problem};

/// Runs after `waiting`, whose problem about the same start at the end says more and is kept.
pub(super) fn find(search: &ProblemSearch<'_>, problems: &mut Vec<DiagnosedProblem>) {
    for client in &search.clients {
        let reads: Vec<&ReadHistory> = client
            .all_connections()
            .map(|connection| &connection.contact.reads)
            .collect();
        let spans = |list: fn(&ReadHistory) -> &[OffsetSpan]| {
            let mut topics: BTreeMap<&str, Vec<&OffsetSpan>> = BTreeMap::new();
            for span in reads.iter().flat_map(|history| list(history)) {
                topics.entry(&span.topic).or_default().push(span);
            }
            topics
        };
        // A fetch names no group, so it counts only if one group of the client fits.
        let group_of = |topic: &str| {
            let groups = client
                .groups
                .iter()
                .filter_map(|name| search.snapshot.group(name));
            let mut groups = groups.filter(|group| subscribes_to(group, topic));
            groups.next().filter(|_| groups.next().is_none())
        };

        for (topic, resets) in spans(|history| &history.resets) {
            problems.extend(group_of(topic).and_then(|group| out_of_range(search, group, resets)));
        }
        if client.open_connections().next().is_some() {
            for (topic, lookups) in spans(|history| &history.end_lookups) {
                problems.extend(
                    group_of(topic).and_then(|group| began_at_end(search, group, &reads, lookups)),
                );
            }
        }
    }
}

fn is_recent(search: &ProblemSearch<'_>, span: &OffsetSpan) -> bool {
    !search.has_reached(span.time.plus_ms(SKIP_REPORTED_MS))
}

/// The group had no offsets, asked for the end of the log, and began to fetch exactly there.
fn began_at_end(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
    reads: &[&ReadHistory],
    mut lookups: Vec<&OffsetSpan>,
) -> Option<DiagnosedProblem> {
    let topic = &*lookups.first()?.topic;
    let mut starts = reads.iter().flat_map(|history| &history.fresh_starts);
    let start = starts
        .find(|start| start.group == group.group && start.topic == topic)?
        .time;
    let fetches = reads
        .iter()
        .flat_map(|history| &history.partitions)
        .filter(|read| *read.topic == *topic);
    // A consumer that has gone back since has read them after all.
    let fetches = fetches.filter(|read| {
        read.repeated
            .is_none_or(|again| again.offset >= read.first_offset)
    });
    let mut first_offsets: BTreeSet<_> = fetches
        .map(|read| (read.partition, read.first_offset))
        .collect();

    lookups.retain(|lookup| {
        (start..=start.plus_ms(MAX_START_DELAY_MS)).contains(&lookup.time)
            && first_offsets.remove(&(lookup.partition, lookup.to))
            && is_recent(search, lookup)
    });
    let since = lookups.iter().map(|lookup| lookup.time).min()?;
    let skipped = lookups
        .iter()
        .map(|lookup| (lookup.to - lookup.from).unsigned_abs())
        .sum();
    let is_due = search.has_reached(since.plus_ms(SETTLING_MS));
    is_due.then(|| start_at_end_problem(search, group, topic, skipped, since))
}

fn out_of_range(
    search: &ProblemSearch<'_>,
    group: &GroupSnapshot,
    mut resets: Vec<&OffsetSpan>,
) -> Option<DiagnosedProblem> {
    let skips_existing = |reset: &OffsetSpan| {
        let partition = search.snapshot.partition(&reset.topic, reset.partition);
        partition.is_some_and(|partition| reset.to > partition.log_start)
    };
    resets.retain(|reset| {
        (reset.from < reset.to || skips_existing(reset)) && is_recent(search, reset)
    });
    let first = resets.iter().min_by_key(|reset| reset.time)?;
    let (name, topic) = (&group.group, &*first.topic);

    let (reason, mut fix) = if first.from < first.to {
        let skipped = resets
            .iter()
            .map(|reset| (reset.to - reset.from).max(0).unsigned_abs());
        (
            format!(
                "had been deleted, probably by retention. It skipped {}",
                pluralize(skipped.sum(), "offset")
            ),
            "Raise the topic's retention.ms or retention.bytes, or read the records sooner."
                .to_owned(),
        )
    } else {
        (
            "was beyond the end of the log. It did not go back to the records that are there"
                .to_owned(),
            "Reset the group's offsets to read them.".to_owned(),
        )
    };
    if skips_existing(first) {
        let advice = " Let it continue with the oldest record instead of the end";
        fix += &search
            .library_of(group)
            .remedy(advice, ClientSetting::ReadFromStart);
    }

    Some(DiagnosedProblem {
        title: format!("{name} skipped records"),
        label: "skipped records".to_owned(),
        text: format!(
            "Its offset {} in partition {} of {topic} was out of range: it {reason}, and went on at offset {}.",
            first.from, first.partition, first.to
        ),
        fix,
        subject: search.group_subject(group, Some(topic)),
        links: vec![
            ProblemLink::Topic(topic.to_owned()),
            ProblemLink::Group(name.clone()),
        ],
        ..search.problem(SKIPPED_RECORDS, &[name, topic], first.time)
    })
}
