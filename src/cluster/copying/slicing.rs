//! Which records of the source a copy takes, how large they are, and whether the rules fit them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_client::Call;
use klar_client::admin_requests::describe_log_dirs;
use klar_formats::{FieldRules, FileRecord};
use klar_inspect::amounts::{count, counted};
use klar_inspect::{CopyState, Failure, Isolation, MAX_LAST_RECORDS, TopicForecast, one_line};
use klar_wire::ApiKey;
use klar_wire::messages::describe_log_dirs::DescribeLogDirsResponse;
use klar_wire::messages::metadata::MetadataResponseTopic;

use super::journal::Journal;
use super::session::Session;
use super::{Job, failure};
use crate::transfers::reading::{Source, Spans, length};

/// Offsets that one step of the search for the newest records reads, all partitions together.
const MAX_STEP_OFFSETS: u64 = 1_000_000;
/// Records of each topic that the rules are tried on, at least.
const TRIED_RECORDS: u64 = 1_000;
/// Of the example's key, value and headers, each.
const EXAMPLE_CHARS: usize = 240;

impl Job<'_> {
    /// Reads the committed source records that the slice's filter finds.
    pub fn read_slice(&self, topic: &str, spans: Spans) -> Source {
        let find = &self.order.plan.slice.find;
        self.source
            .read(topic, spans, find, Isolation::ReadCommitted)
    }
}

pub fn offsets_in(spans: &Spans) -> u64 {
    spans.values().map(|(from, end)| length(*from, *end)).sum()
}

/// The source offsets to copy. Fills in the forecast's amounts.
pub async fn choose(
    job: &mut Job<'_>,
    topic: &MetadataResponseTopic,
    forecast: &mut TopicForecast,
) -> Result<Spans, Failure> {
    let (name, slice) = (&forecast.topic.from, &job.order.plan.slice);
    // High watermarks first: a last stable offset that is still below them proves an open transaction.
    let logs = job.source.logs(name).await?;
    let times = [slice.from_ms, slice.until_ms];
    let mut spans = job
        .source
        .spans(name, times, Isolation::ReadCommitted)
        .await?;
    let ends = spans.values().zip(logs.values());
    let unstable: u64 = ends.map(|(span, log)| length(span.1, log.1)).sum();
    if unstable > 0 && slice.until_ms.is_none() {
        forecast.warnings.push(format!(
            "A transaction is open. The copy ends before it and leaves out up to {}.",
            counted(unstable, "record")
        ));
    }
    forecast.records = match slice.last {
        Some(most) => keep_newest(job, name, &mut spans, most).await?,
        None => offsets_in(&spans),
    };
    let share = forecast.records as f64 / offsets_in(&logs).max(1) as f64;
    let bytes = log_bytes(&mut job.source, topic).await;
    forecast.bytes = bytes.map(|bytes| (bytes as f64 * share) as u64);
    Ok(spans)
}

/// The size of the leaders' logs, if every leader reports it.
async fn log_bytes(source: &mut Session, topic: &MetadataResponseTopic) -> Option<u64> {
    let mut by_leader: BTreeMap<BrokerId, Vec<i32>> = BTreeMap::new();
    for partition in &topic.partitions {
        let leader = Some(BrokerId(partition.leader_id)).filter(|leader| leader.0 >= 0)?;
        by_leader
            .entry(leader)
            .or_default()
            .push(partition.partition_index);
    }
    let mut bytes: u64 = 0;
    for (leader, partitions) in by_leader {
        let topic = topic.name.clone()?;
        let request = describe_log_dirs(Some(vec![(topic, partitions)]));
        let call = Call::new(ApiKey::DescribeLogDirs, move |w, v| request.encode(w, v));
        let answer = source
            .connection
            .call(call.to(leader), DescribeLogDirsResponse::decode)
            .await;
        let dirs = Some(answer.ok()?.results).filter(|dirs| !dirs.is_empty())?;
        let topics = dirs.iter().flat_map(|dir| &dir.topics);
        for log in topics.flat_map(|topic| &topic.partitions) {
            bytes = bytes.saturating_add(u64::try_from(log.partition_size).ok()?);
        }
    }
    Some(bytes)
}

/// Shortens the spans to their `most` newest records, and returns how many there are.
///
/// Offsets cannot be counted off, because compaction, transactions and the filter leave gaps. So this reads backwards in
/// growing steps, and leaves a partition once it has only older records to offer.
async fn keep_newest(
    job: &Job<'_>,
    topic: &str,
    spans: &mut Spans,
    most: u64,
) -> Result<u64, Failure> {
    if most > MAX_LAST_RECORDS {
        let what = format!(
            "at most the last {} records can be chosen",
            count(MAX_LAST_RECORDS)
        );
        return Err(failure("CANNOT_COPY", what, "Choose a time range"));
    }
    let mut newest = BinaryHeap::new();
    let mut oldest_ms: BTreeMap<PartitionIndex, i64> = BTreeMap::new();
    let mut unread = spans.clone();
    let (mut width, mut looked_at) = (most.div_ceil(spans.len().max(1) as u64), 0);
    while most > 0 && !unread.is_empty() {
        width = width.min(MAX_STEP_OFFSETS.div_ceil(unread.len() as u64));
        let step = split_off_ends(&mut unread, width);
        let read = timestamps(job, topic, step, &mut looked_at).await?;
        for (timestamp_ms, offset, partition) in read.into_iter().rev() {
            // A record never counts as newer than its successor, so each partition keeps an unbroken tail.
            let oldest = oldest_ms.entry(partition).or_insert(timestamp_ms);
            *oldest = timestamp_ms.min(*oldest);
            newest.push(Reverse((*oldest, offset, partition)));
            if newest.len() as u64 > most {
                newest.pop();
            }
        }
        let bar = newest.peek().filter(|_| newest.len() as u64 == most);
        unread.retain(|partition, (from, end)| {
            let ms = oldest_ms.get(partition).copied().unwrap_or(i64::MAX);
            from < end && bar.is_none_or(|bar| (ms, *end, *partition) > bar.0)
        });
        width *= 4;
    }
    for (from, end) in spans.values_mut() {
        *from = *end;
    }
    for Reverse((_, offset, partition)) in &newest {
        spans
            .entry(*partition)
            .and_modify(|span| span.0 = span.0.min(*offset));
    }
    Ok(newest.len() as u64)
}

pub fn split_off_ends(spans: &mut Spans, width: u64) -> Spans {
    let mut ends = Spans::new();
    for (partition, (from, end)) in spans {
        let cut = Offset(end.0 - width as i64).max(*from);
        ends.insert(*partition, (cut, std::mem::replace(end, cut)));
    }
    ends
}

async fn timestamps(
    job: &Job<'_>,
    topic: &str,
    spans: Spans,
    looked_at: &mut u64,
) -> Result<Vec<(i64, Offset, PartitionIndex)>, Failure> {
    let before = *looked_at;
    *looked_at += offsets_in(&spans);
    let show = |passed| {
        (job.show)(CopyState::Planning {
            looked_at: before + passed,
        })
    };
    let (mut records, mut found) = (job.read_slice(topic, spans), Vec::new());
    while job.source.wait(&mut records, show).await? {
        while let Some((offset, record)) = records.next() {
            let partition = record.partition.unwrap_or_default();
            found.push((record.timestamp_ms.unwrap_or(-1), offset, partition));
        }
    }
    Ok(found)
}

/// Reads on until every rule has met its field. A misspelt field would let the real one through.
pub async fn try_rules(
    job: &Job<'_>,
    journal: &mut Journal,
    obstacles: &mut Vec<String>,
) -> Result<(), Failure> {
    let plan = &job.order.plan;
    if plan.rules.is_empty() {
        return Ok(());
    }
    let mut rules = FieldRules::new(&plan.rules, &journal.secret);
    let show = |looked_at| (job.show)(CopyState::Planning { looked_at });
    for topic in &mut journal.topics {
        let mut records = job.read_slice(topic.from(), topic.spans(|lane| Some(lane.span)));
        let mut tried = 0;
        'topic: while job.source.wait(&mut records, show).await? {
            while let Some((offset, record)) = records.next() {
                let partition = record.partition.unwrap_or_default();
                match rules.apply(record) {
                    Ok(record) => {
                        _ = topic
                            .forecast
                            .example
                            .get_or_insert_with(|| example(&record))
                    }
                    Err(_) if plan.skip_unreadable => {}
                    Err(why) => {
                        obstacles
                            .push(unreadable(topic.from(), partition, offset, &why).sentence());
                        break 'topic;
                    }
                }
                tried += 1;
                if tried >= TRIED_RECORDS && rules.unmatched().next().is_none() {
                    break 'topic;
                }
            }
        }
    }
    if obstacles.is_empty() {
        let missing =
            |field| format!("No record of the slice has {field}. Correct the rule or remove it.");
        obstacles.extend(rules.unmatched().map(missing));
    }
    // It may show the very field that a rule has missed.
    if !obstacles.is_empty() {
        for topic in &mut journal.topics {
            topic.forecast.example = None;
        }
    }
    Ok(())
}

/// A rule cannot be applied to this record.
pub fn unreadable(topic: &str, partition: PartitionIndex, offset: Offset, why: &str) -> Failure {
    failure(
        "RULE_NOT_APPLIED",
        format!("{topic}-{partition}, offset {offset}: {why}"),
        "Change the rule, or leave such records out (--skip-unreadable)",
    )
}

fn example(record: &FileRecord) -> String {
    let text =
        |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
    let short = |text: String| match text.char_indices().nth(EXAMPLE_CHARS) {
        Some((end, _)) => format!("{}…", one_line(&text[..end])),
        None => one_line(&text).into_owned(),
    };
    let headers = record.headers.iter();
    let headers = headers
        .map(|(key, value)| format!(", header {}={}", text(Some(key)), text(value.as_deref())));
    let [key, value] = [&record.key, &record.value].map(|part| short(text(part.as_deref())));
    format!("key {key}, value {value}{}", short(headers.collect()))
}
