//! Selects the source records of a copy, and estimates their size.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_client::RawRequest;
use klar_client::admin_requests::describe_log_dirs;
use klar_cluster::clients::{PartitionSpans, RangeFilter, TopicRangeReader, span_length};
use klar_model::amounts::{count, pluralize};
use klar_model::{CopyState, Failure, Isolation, MAX_LAST_RECORDS, TopicForecast};
use klar_protocol::ApiKey;
use klar_protocol::messages::describe_log_dirs::DescribeLogDirsResponse;
use klar_protocol::messages::metadata::MetadataResponseTopic;

use super::session::CopySession;
use super::{CopyJob, failure};

/// Offsets that one step of the search for the newest records reads, all partitions together.
const MAX_STEP_OFFSETS: u64 = 1_000_000;

impl CopyJob<'_> {
    /// Reads the committed source records that the slice's filters find.
    pub fn read_slice(&self, topic: &str, spans: PartitionSpans) -> TopicRangeReader {
        let matcher = RangeFilter::new(self.source.decoder(topic), &self.filters);
        let records = self.source.read(topic, spans, Isolation::ReadCommitted);
        records.matching(matcher)
    }
}

pub fn count_offsets(spans: &PartitionSpans) -> u64 {
    spans
        .values()
        .map(|(from, end)| span_length(*from, *end))
        .sum()
}

/// The source offsets to copy. Fills in the forecast's amounts.
pub async fn select_spans(
    job: &mut CopyJob<'_>,
    topic: &MetadataResponseTopic,
    forecast: &mut TopicForecast,
) -> Result<PartitionSpans, Failure> {
    let (name, slice) = (&forecast.topic.from, &job.request.plan.slice);
    // High watermarks first: a last stable offset that is still below them proves an open transaction.
    let logs = job.source.log_ranges(name).await?;
    let times = [slice.from_ms, slice.until_ms];
    let mut spans = job
        .source
        .spans(name, times, Isolation::ReadCommitted)
        .await?;
    let ends = spans.values().zip(logs.values());
    let unstable: u64 = ends.map(|(span, log)| span_length(span.1, log.1)).sum();
    if unstable > 0 && slice.until_ms.is_none() {
        forecast.warnings.push(format!(
            "A transaction is open. The copy ends before it and leaves out up to {}.",
            pluralize(unstable, "record")
        ));
    }
    forecast.records = match slice.last {
        Some(limit) => keep_newest(job, name, &mut spans, limit).await?,
        None => count_offsets(&spans),
    };
    let share = forecast.records as f64 / count_offsets(&logs).max(1) as f64;
    let bytes = log_bytes(&mut job.source, topic).await;
    forecast.bytes = bytes.map(|bytes| (bytes as f64 * share) as u64);
    Ok(spans)
}

/// The size of the leaders' logs, if every leader reports it.
async fn log_bytes(source: &mut CopySession, topic: &MetadataResponseTopic) -> Option<u64> {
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
        let call = RawRequest::new(ApiKey::DescribeLogDirs, move |w, v| request.encode(w, v));
        let response = source
            .connection
            .call(call.to(leader), DescribeLogDirsResponse::decode)
            .await;
        let dirs = Some(response.ok()?.results).filter(|dirs| !dirs.is_empty())?;
        let topics = dirs.iter().flat_map(|dir| &dir.topics);
        for log in topics.flat_map(|topic| &topic.partitions) {
            bytes = bytes.saturating_add(u64::try_from(log.partition_size).ok()?);
        }
    }
    Some(bytes)
}

/// Shortens the spans to their `limit` newest records, and returns how many there are.
///
/// Offsets cannot simply be subtracted, because compaction, transactions and the filter leave gaps. So this reads
/// backwards in growing steps, and drops a partition once it has only older records left.
async fn keep_newest(
    job: &CopyJob<'_>,
    topic: &str,
    spans: &mut PartitionSpans,
    limit: u64,
) -> Result<u64, Failure> {
    if limit > MAX_LAST_RECORDS {
        let what = format!(
            "at most the last {} records can be chosen",
            count(MAX_LAST_RECORDS)
        );
        return Err(failure("CANNOT_COPY", what, "Choose a time range"));
    }
    let mut newest = BinaryHeap::new();
    let mut oldest_ms: BTreeMap<PartitionIndex, i64> = BTreeMap::new();
    let mut unread = spans.clone();
    let (mut width, mut looked_at) = (limit.div_ceil(spans.len().max(1) as u64), 0);
    while limit > 0 && !unread.is_empty() {
        width = width.min(MAX_STEP_OFFSETS.div_ceil(unread.len() as u64));
        let step = split_off_ends(&mut unread, width);
        let read = read_timestamps(job, topic, step, &mut looked_at).await?;
        for (timestamp_ms, offset, partition) in read.into_iter().rev() {
            // A record never counts as newer than its successor, so each partition keeps an unbroken tail.
            let oldest = oldest_ms.entry(partition).or_insert(timestamp_ms);
            *oldest = timestamp_ms.min(*oldest);
            newest.push(Reverse((*oldest, offset, partition)));
            if newest.len() as u64 > limit {
                newest.pop();
            }
        }
        let cutoff = newest.peek().filter(|_| newest.len() as u64 == limit);
        unread.retain(|partition, (from, end)| {
            let ms = oldest_ms.get(partition).copied().unwrap_or(i64::MAX);
            from < end && cutoff.is_none_or(|cutoff| (ms, *end, *partition) > cutoff.0)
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

pub fn split_off_ends(spans: &mut PartitionSpans, width: u64) -> PartitionSpans {
    let mut ends = PartitionSpans::new();
    for (partition, (from, end)) in spans {
        let cut = Offset(end.0 - width as i64).max(*from);
        ends.insert(*partition, (cut, std::mem::replace(end, cut)));
    }
    ends
}

async fn read_timestamps(
    job: &CopyJob<'_>,
    topic: &str,
    spans: PartitionSpans,
    looked_at: &mut u64,
) -> Result<Vec<(i64, Offset, PartitionIndex)>, Failure> {
    let before = *looked_at;
    *looked_at += count_offsets(&spans);
    let on_progress = |passed| {
        (job.report_state)(CopyState::Planning {
            looked_at: before + passed,
        })
    };
    let (mut records, mut found) = (job.read_slice(topic, spans), Vec::new());
    while job
        .source
        .wait_for_records(&mut records, on_progress)
        .await?
    {
        while let Some((offset, record)) = records.next() {
            let partition = record.partition.unwrap_or_default();
            found.push((record.timestamp_ms.unwrap_or(-1), offset, partition));
        }
    }
    Ok(found)
}
