//! Reads the copied records back from the target, and compares each partition's count and digest with the journal's.
//!
//! The journal's digest covers the records as they were read from the source, after the rules. Records of other writers do
//! not count. The check reads to the end of the target's logs, so it would see a doubled batch.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, ProducerId};
use klar_inspect::amounts::{count, counted};
use klar_inspect::{CopyProgress, CopyReport, CopyState, Failure, Isolation, PartitionReport};

use super::digest::Digest;
use super::journal::{Journal, Topic};
use super::settings::is_compacted;
use super::{Job, failure};

type Found = BTreeMap<PartitionIndex, (u64, Digest)>;

pub async fn check(job: &mut Job<'_>, journal: &Journal) -> Result<CopyReport, Failure> {
    let mut report = CopyReport::default();
    let mut progress = CopyProgress {
        of: journal.progress().records,
        ..CopyProgress::default()
    };
    (job.show)(CopyState::Checking(progress));
    for topic in &journal.topics {
        let found = read_back(job, topic, journal.producer.0, &mut progress).await?;
        let mut compacted = 0;
        for (partition, lane) in &topic.lanes {
            let (records, digest) = found.get(partition).copied().unwrap_or_default();
            let verified = (records, digest) == (lane.done.records, lane.done.digest);
            if !verified {
                compacted += explain(job, topic, *partition, records).await?;
            }
            report.partitions.push(PartitionReport {
                topic: topic.to().to_owned(),
                partition: partition.0,
                records: lane.done.records,
                digest: lane.done.digest.to_string(),
                verified,
            });
        }
        if compacted > 0 {
            report.warnings.push(format!(
                "{} is compacted and has already dropped {}, so it could not be checked completely.",
                topic.to(),
                counted(compacted, "record")
            ));
        }
    }
    Ok(report)
}

async fn read_back(
    job: &Job<'_>,
    topic: &Topic,
    producer: ProducerId,
    progress: &mut CopyProgress,
) -> Result<Found, Failure> {
    let logs = job.target.logs(topic.to()).await?;
    let lanes = topic.lanes.iter().zip(logs.values());
    let spans = lanes.map(|((partition, lane), log)| (*partition, (lane.written.0, log.1)));
    // Another writer's open transaction must not hide the copy.
    let records = job
        .target
        .read(topic.to(), spans.collect(), "", Isolation::ReadUncommitted);
    let (mut records, mut found) = (records.of_producer(producer), Found::new());
    while job.target.wait(&mut records, |_| {}).await? {
        while let Some((_, record)) = records.next() {
            let (count, digest) = found
                .entry(record.partition.unwrap_or_default())
                .or_default();
            *count += 1;
            digest.add(&record);
            progress.records += 1;
        }
        progress.done = progress.records;
        (job.show)(CopyState::Checking(*progress));
    }
    Ok(found)
}

/// How many records compaction has removed from a partition that differs. Any other difference is a failure.
async fn explain(
    job: &mut Job<'_>,
    topic: &Topic,
    partition: PartitionIndex,
    found: u64,
) -> Result<u64, Failure> {
    let lane = &topic.lanes[&partition];
    let logs = job.target.logs(topic.to()).await?;
    let (start, end) = logs.get(&partition).copied().unwrap_or_default();
    let sent = lane.done.records;
    let is_intact = start <= lane.written.0 && lane.written.1 <= end;
    if found < sent && is_intact && is_compacted(&job.target.settings(topic.to()).await?) {
        return Ok(sent - found);
    }
    let place = format!("{}-{partition} on {}", topic.to(), job.order.to.name);
    let what = if found == sent {
        format!("the records of {place} differ from those that were sent")
    } else {
        format!(
            "{place} has {} of the copy's {}",
            count(found),
            counted(sent, "record")
        )
    };
    let what_to_do = if start > lane.written.0 {
        "The target has deleted the oldest ones. Delete the topic there, and copy it with a longer retention"
    } else {
        "Delete the topic there, and start over"
    };
    Err(failure("CHECK_FAILED", what, what_to_do))
}
