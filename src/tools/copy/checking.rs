//! Reads the copied records back from the target, and compares each partition's count and digest with the journal.
//!
//! The journal's digest covers the records as they were read from the source, after the field rules were applied.
//! Records of other producers are ignored. The check reads to the end of the target's logs, so it would detect a
//! duplicated batch.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, ProducerId};
use klar_model::amounts::{count, pluralize};
use klar_model::{CopyProgress, CopyReport, CopyState, Failure, Isolation, PartitionReport};

use super::digest::RecordDigest;
use super::journal::{CopyJournal, JournalTopic};
use super::settings::is_compacted;
use super::{CopyJob, failure};

type PartitionDigests = BTreeMap<PartitionIndex, (u64, RecordDigest)>;

pub async fn check(job: &mut CopyJob<'_>, journal: &CopyJournal) -> Result<CopyReport, Failure> {
    let mut report = CopyReport::default();
    let mut progress = CopyProgress {
        of: journal.progress().records,
        ..CopyProgress::default()
    };
    (job.report_state)(CopyState::Checking(progress));
    for topic in &journal.topics {
        let found = read_back(job, topic, journal.producer.0, &mut progress).await?;
        let mut compacted = 0;
        for (partition, entry) in topic.targets() {
            let (records, digest) = found.get(partition).copied().unwrap_or_default();
            let verified = (records, digest) == (entry.done.records, entry.done.digest);
            if !verified {
                compacted += count_compacted(job, topic, *partition, records).await?;
            }
            report.partitions.push(PartitionReport {
                topic: topic.target_name().to_owned(),
                partition: partition.0,
                records: entry.done.records,
                digest: entry.done.digest.to_string(),
                verified,
            });
        }
        if compacted > 0 {
            report.warnings.push(format!(
                "{} is compacted and has already dropped {}, so it could not be checked completely.",
                topic.target_name(),
                pluralize(compacted, "record")
            ));
        }
    }
    Ok(report)
}

async fn read_back(
    job: &CopyJob<'_>,
    topic: &JournalTopic,
    producer: ProducerId,
    progress: &mut CopyProgress,
) -> Result<PartitionDigests, Failure> {
    let logs = job.target.log_ranges(topic.target_name()).await?;
    let entries = topic.targets().iter().zip(logs.values());
    let spans = entries.map(|((partition, entry), log)| (*partition, (entry.written.0, log.1)));
    // Another producer's open transaction must not hide the copied records.
    let records = job.target.read(
        topic.target_name(),
        spans.collect(),
        Isolation::ReadUncommitted,
    );
    let (mut records, mut found) = (records.only_producer(producer), PartitionDigests::new());
    while job.target.wait_for_records(&mut records, |_| {}).await? {
        while let Some((_, record)) = records.next() {
            let (count, digest) = found
                .entry(record.partition.unwrap_or_default())
                .or_default();
            *count += 1;
            digest.add(&record);
            progress.records += 1;
        }
        progress.done = progress.records;
        (job.report_state)(CopyState::Checking(*progress));
    }
    Ok(found)
}

/// How many records compaction has removed from a partition that differs. Any other difference is a failure.
async fn count_compacted(
    job: &mut CopyJob<'_>,
    topic: &JournalTopic,
    partition: PartitionIndex,
    found: u64,
) -> Result<u64, Failure> {
    let entry = &topic.targets()[&partition];
    let logs = job.target.log_ranges(topic.target_name()).await?;
    let (start, end) = logs.get(&partition).copied().unwrap_or_default();
    let sent = entry.done.records;
    let is_intact = start <= entry.written.0 && entry.written.1 <= end;
    if found < sent && is_intact && is_compacted(&job.target.settings(topic.target_name()).await?) {
        return Ok(sent - found);
    }
    let location = format!(
        "{}-{partition} on {}",
        topic.target_name(),
        job.request.to.name
    );
    let what = if found == sent {
        format!("the records of {location} differ from those that were sent")
    } else {
        format!(
            "{location} has {} of the copy's {}",
            count(found),
            pluralize(sent, "record")
        )
    };
    let what_to_do = if start > entry.written.0 {
        "The target has deleted the oldest ones. Delete the topic there, and copy it with a longer retention"
    } else {
        "Delete the topic there, and start over"
    };
    Err(failure("CHECK_FAILED", what, what_to_do))
}
