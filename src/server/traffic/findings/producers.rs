//! Findings about producers: tiny batches, a new producer for every record, and retries without idempotence.

use std::ops::Range;

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_inject::TopicNameLookup;
use klar_model::{InjectedFault, RequestEnding, TraceId};
use klar_protocol::messages::produce::ProduceRequest;
use klar_protocol::records::BatchView;

use super::SECOND_US;
use super::kinds::{PRODUCER_PER_RECORD, RETRY_WITHOUT_IDEMPOTENCE, TINY_BATCHES};
use super::list::{FindingList, FindingReport};
use super::observed::{MAX_TRACKED_CLIENTS, MAX_TRACKED_CONNECTIONS, ObservedRequest};
use super::recent_map::{RecentMap, hash_of};
use super::sample::{RequestSample, SampleSize};
use crate::records::{fingerprint_of, topic_name};
use crate::text::{duration_text, shown_name};

/// Further batches of a request are ignored.
const MAX_BATCHES_PER_REQUEST: usize = 16;
const MAX_REMEMBERED_BATCHES: usize = 8_192;

const TINY_BATCH_SAMPLE: SampleSize = SampleSize {
    requests: 200,
    within_us: 2 * SECOND_US,
};
const TINY_REQUEST_RECORDS: i64 = 2;
const TINY_REQUEST_BYTES: usize = 2_048;
/// With the default `linger.ms` of Java and librdkafka, a partition's batches are at least 5 ms apart. Closer ones prove
/// that the producer does not wait, and that waiting would have merged them.
const CLOSE_BATCHES_MS: u64 = 4;
const MIN_CLOSE_BATCHES: u64 = 20;

const NEW_PRODUCER_SAMPLE: SampleSize = SampleSize {
    requests: 20,
    within_us: 60 * SECOND_US,
};

/// One partition's batch in a Produce request.
pub(super) struct ObservedBatch<'a> {
    pub topic: String,
    pub partition: PartitionIndex,
    pub view: BatchView<'a>,
}

pub(super) fn produced_batches<'a>(
    body: &'a ProduceRequest,
    topic_names: TopicNameLookup<'_>,
) -> Vec<ObservedBatch<'a>> {
    let topics = body.topic_data.iter();
    let partitions = topics.flat_map(|topic| topic.partition_data.iter().map(move |p| (topic, p)));
    let batches = partitions
        .take(MAX_BATCHES_PER_REQUEST)
        .filter_map(|(topic, partition)| {
            Some(ObservedBatch {
                topic: shown_name(&topic_name(&topic.name, topic.topic_id, topic_names)),
                partition: PartitionIndex(partition.index),
                view: BatchView::first(partition.records.as_ref()?).ok()?,
            })
        });
    batches.collect()
}

#[derive(Debug, Default)]
struct BatchingStreak {
    sample: RequestSample,
    close_batches: u64,
    /// The partition's hash, the first timestamp and the arrival of the previous request, if it had one batch.
    previous: Option<(u64, i64, u64)>,
}

#[derive(Debug, Default)]
struct NewProducers {
    sample: RequestSample,
    last_write_us: u64,
}

/// A batch without a producer id.
#[derive(Debug, Clone)]
struct SendAttempt {
    id: TraceId,
    connection: u64,
    process_id: Option<u32>,
    arrived_us: u64,
    broker: BrokerId,
    written_at: Option<Range<Offset>>,
    retry_cause: Option<RetryCause>,
}

/// Why a producer may send a batch again.
#[derive(Debug, Clone)]
enum RetryCause {
    Error(String),
    /// The broker was not the leader, perhaps because the partition was new.
    NotLeader(String),
    NoResponse,
    /// The producer may have timed out and closed the connection without the broker noticing.
    Delay,
}

#[derive(Debug, Default)]
pub(super) struct ProducerDetector {
    batching: RecentMap<BatchingStreak, MAX_TRACKED_CONNECTIONS>,
    /// The connections that have written, and whether their only write was counted as a new producer's.
    producing_connections: RecentMap<bool, MAX_TRACKED_CONNECTIONS>,
    new_producers: RecentMap<NewProducers, MAX_TRACKED_CLIENTS>,
    attempts: RecentMap<SendAttempt, MAX_REMEMBERED_BATCHES>,
}

impl ProducerDetector {
    pub fn on_produce(
        &mut self,
        request: &ObservedRequest<'_>,
        batches: &[ObservedBatch<'_>],
        list: &mut FindingList,
    ) {
        let headers = batches.iter().map(|batch| batch.view.header());
        let records = headers.map(|header| i64::from(header.record_count)).sum();
        self.check_new_producer(request, records, list);
        self.check_batch_size(request, batches, records, list);
        for batch in batches {
            if batch.view.header().has_producer() {
                list.on_correct(request, &RETRY_WITHOUT_IDEMPOTENCE, request.subject());
            } else {
                self.check_retry(request, batch, list);
            }
        }
    }

    fn check_batch_size(
        &mut self,
        request: &ObservedRequest<'_>,
        batches: &[ObservedBatch<'_>],
        records: i64,
        list: &mut FindingList,
    ) -> Option<()> {
        let first = batches.first()?;
        // A commit flushes the batches of its transaction, however long they may linger.
        if !request.has_succeeded() || first.view.header().is_transactional() {
            return None;
        }
        let streak = self.batching.entry(request.streak);
        let partition = hash_of((&first.topic, first.partition));
        let timestamp_ms = first.view.header().base_timestamp_ms;
        // The timestamps must agree, because requests also arrive close together after the broker has stalled.
        let is_close = streak.previous.is_some_and(|(other, other_ms, other_us)| {
            other == partition
                && timestamp_ms.abs_diff(other_ms) < CLOSE_BATCHES_MS
                && request.arrived_us().abs_diff(other_us) < CLOSE_BATCHES_MS * 1_000
        });
        // Java sends younger batches along with one that has lingered, so only a single batch has surely waited.
        streak.previous =
            (batches.len() == 1).then_some((partition, timestamp_ms, request.arrived_us()));
        let is_tiny =
            records <= TINY_REQUEST_RECORDS && request.captured.request.len() <= TINY_REQUEST_BYTES;
        if !is_tiny {
            list.on_correct(request, &TINY_BATCHES, request.subject());
        }

        let complete = streak.sample.add(&TINY_BATCH_SAMPLE, request, is_tiny);
        if streak.sample.requests == 1 {
            streak.close_batches = 0;
        }
        streak.close_batches += u64::from(is_close);
        let sample = complete.filter(|_| streak.close_batches >= MIN_CLOSE_BATCHES)?;
        let evidence = format!(
            "It sent {} Produce requests to one broker in {}, and {} of them held only one or two small records. Each \
             request has a fixed cost, and such batches hardly compress.",
            sample.requests,
            duration_text(sample.elapsed_us),
            sample.matches
        );
        let report = FindingReport {
            topic: Some(&first.topic),
            ..request.finding(&TINY_BATCHES, evidence, sample.examples)
        };
        list.report(request, report);
        Some(())
    }

    /// The trace does not show when a connection closes. A new producer is a connection that was opened after the previous
    /// one's write, and whose own write is a single record.
    fn check_new_producer(
        &mut self,
        request: &ObservedRequest<'_>,
        records: i64,
        list: &mut FindingList,
    ) -> Option<()> {
        // A fault makes a producer reconnect, so the count starts again after each.
        let key = hash_of((request.application, request.last_fault_us));
        if let Some(was_counted) = self.producing_connections.insert(request.connection, false) {
            if was_counted {
                self.new_producers.insert(key, NewProducers::default());
                list.withdraw(&PRODUCER_PER_RECORD, request.application);
            }
            return None;
        }
        let producers = self.new_producers.entry(key);
        if request.connected_us? < producers.last_write_us || !request.has_succeeded() {
            return None;
        }
        producers.last_write_us = request.arrived_us();
        self.producing_connections
            .insert(request.connection, records == 1);
        let sample = producers
            .sample
            .add(&NEW_PRODUCER_SAMPLE, request, records == 1)?;
        let evidence = format!(
            "It opened {} connections in {}, one after the other, and wrote a single record on each. A new producer must \
             connect and fetch metadata first, and cannot batch.",
            sample.matches,
            duration_text(sample.elapsed_us)
        );
        let report = FindingReport {
            subject: request.application,
            topic: request.summary.topics.first().map(String::as_str),
            ..request.finding(&PRODUCER_PER_RECORD, evidence, sample.examples)
        };
        list.report(request, report);
        Some(())
    }

    fn check_retry(
        &mut self,
        request: &ObservedRequest<'_>,
        batch: &ObservedBatch<'_>,
        list: &mut FindingList,
    ) -> Option<()> {
        // A retry often uses a new connection, and on a busy machine the process of either one may be unknown.
        let key = hash_of((
            &request.summary.client_id,
            request.captured.address.ip(),
            &batch.topic,
            batch.partition,
            fingerprint_of(&batch.view),
        ));
        let this = send_attempt(request, batch);
        let other = self.attempts.insert(key, this.clone())?;
        if let (Some(one), Some(another)) = (this.process_id, other.process_id)
            && one != another
        {
            // Two workers may send the same batch at once, and the one that failed is still going to retry.
            if other.retry_cause.is_some() && this.retry_cause.is_none() {
                self.attempts.insert(key, other);
            }
            return None;
        }

        // A delayed request may end after its retry.
        let (first, retry) = if other.arrived_us <= this.arrived_us {
            (other, this)
        } else {
            (this, other)
        };
        let cause = match first.retry_cause? {
            RetryCause::NotLeader(_) if retry.written_at.as_ref()?.start == Offset(0) => {
                return None;
            }
            RetryCause::Error(name) | RetryCause::NotLeader(name) => name,
            RetryCause::NoResponse => "it got no response".to_owned(),
            RetryCause::Delay if first.connection == retry.connection => return None,
            RetryCause::Delay => "the response was late".to_owned(),
        };
        let consequence = match (first.written_at, retry.written_at) {
            // Another leader may not have the first copy, and offsets that are used again show that it was truncated.
            (Some(one), Some(other))
                if first.broker == retry.broker
                    && (one.end <= other.start || other.end <= one.start) =>
            {
                format!(
                    "The broker wrote it twice, at offsets {} and {}.",
                    one.start, other.start
                )
            }
            _ => "Such a retry can duplicate or reorder records.".to_owned(),
        };
        let evidence = format!(
            "It sent a batch for {}-{} again after {cause}, without a producer id. {consequence}",
            batch.topic, batch.partition
        );
        let examples = vec![first.id, retry.id];
        let report = FindingReport {
            topic: Some(&batch.topic),
            ..request.finding(&RETRY_WITHOUT_IDEMPOTENCE, evidence, examples)
        };
        list.report(request, report);
        Some(())
    }
}

fn send_attempt(request: &ObservedRequest<'_>, batch: &ObservedBatch<'_>) -> SendAttempt {
    let mut partitions = request.summary.partitions.iter();
    let result = partitions.find(|p| p.partition == batch.partition && p.topic == batch.topic);
    let fault = request.captured.injection.as_ref().map(|hit| &hit.fault);
    let retry_cause = match (
        &request.captured.ending,
        result.and_then(|p| p.error.clone()),
    ) {
        (RequestEnding::NoResponseExpected, _) => None,
        (RequestEnding::Responded, Some(name)) => match (&*name, fault) {
            // A first write can reach the leader before the metadata of its new topic does.
            ("UNKNOWN_TOPIC_OR_PARTITION" | "UNKNOWN_TOPIC_ID", None) => None,
            ("NOT_LEADER_OR_FOLLOWER", None) => Some(RetryCause::NotLeader(name)),
            _ => Some(RetryCause::Error(name)),
        },
        (RequestEnding::Responded, None) => {
            matches!(fault, Some(InjectedFault::DelayMs(_))).then_some(RetryCause::Delay)
        }
        _ => Some(RetryCause::NoResponse),
    };
    SendAttempt {
        id: request.summary.id,
        connection: request.connection,
        process_id: request.captured.process.as_ref().map(|process| process.id),
        arrived_us: request.arrived_us(),
        broker: request.captured.broker,
        written_at: result.and_then(|p| p.offsets.clone()),
        retry_cause,
    }
}
