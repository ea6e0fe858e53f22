//! What a client did after a failure, up to the retry that got through.
//!
//! Each kind of step is listed once, and of the retries the first and the last. Where requests are missing from the trace,
//! a step says so.

use klar_base::ids::PartitionIndex;
use klar_model::amounts::pluralize;
use klar_model::{ClientReaction, RequestEnding, TraceId, TracedRequest};
use klar_protocol::{ApiKey, ErrorCode};

use super::retry::BatchAttempt;
use crate::entry::LogEntry;
use crate::frame::MessageFormat;
use crate::ring::RequestRing;
use crate::text::{duration_text, error_name, result_text};

/// What a client does later than this is not taken for a reaction. It is longer than the usual request timeouts.
const MAX_REACTION_DELAY_US: u64 = 120_000_000;

pub(super) fn reactions(
    failed: &LogEntry,
    ring: &RequestRing,
    skipped: u64,
) -> Vec<ClientReaction> {
    let id = failed.row.id;
    if ring.complete_from.0 > id.0 + 1 {
        let sentence = "The requests that followed have left the buffer.".to_owned();
        return vec![ClientReaction {
            sentence,
            request: id,
        }];
    }
    let mut tracker = ReactionTracker::new(failed);
    for entry in later_requests(failed, ring) {
        if tracker.observe(entry) {
            return tracker.steps;
        }
    }
    tracker.finish(skipped > failed.skipped_before)
}

/// The client's requests that arrived after the failed one, in the order in which they ended.
///
/// A reaction can have a lower id: it may reach the tracer first from another broker, or overtake a delayed request.
fn later_requests<'a>(
    failed: &'a LogEntry,
    ring: &'a RequestRing,
) -> impl Iterator<Item = &'a LogEntry> {
    let (id, stages) = (failed.row.id, failed.row.stages);
    let arrival_us = failed.content.real_time_us;
    let earliest_us = match stages.delay_us {
        0 => failed.responded_at_us(),
        _ => arrival_us,
    };
    let overlapping = ring.before(id).rev();
    let overlapping = overlapping.take_while(|entry| entry.responded_at_us() > arrival_us);
    let from = overlapping.last().map_or(id, |entry| entry.row.id);
    let latest_us = failed
        .responded_at_us()
        .saturating_add(MAX_REACTION_DELAY_US);
    ring.after(TraceId(from.0 - 1)).filter(move |entry| {
        let at_us = entry.content.real_time_us;
        let is_later = at_us > earliest_us || (at_us == earliest_us && entry.row.id > id);
        is_later && at_us <= latest_us && entry.is_of_same_client(failed)
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StepKind {
    Gap,
    Reconnect,
    Recovery(ApiKey),
    Retry,
}

struct ReactionTracker<'a> {
    failed: &'a LogEntry,
    /// The partition whose fate is followed.
    partition: Option<(&'a str, PartitionIndex)>,
    first_attempt: Option<BatchAttempt<'a>>,
    /// The last attempt that was or may have been appended.
    last_appended: Option<BatchAttempt<'a>>,
    steps: Vec<ClientReaction>,
    listed: Vec<StepKind>,
    /// The failed retries after the first: their number, and the last of them with its place among the steps.
    more_failures: u64,
    last_failure: Option<(usize, &'a LogEntry)>,
    first_request: Option<&'a LogEntry>,
    /// The first Produce request with other records for the partition.
    other_batch: Option<&'a LogEntry>,
}

impl<'a> ReactionTracker<'a> {
    fn new(failed: &'a LogEntry) -> ReactionTracker<'a> {
        let batch = failed.affected_batch();
        let first_attempt = batch.map(|batch| BatchAttempt {
            entry: failed,
            batch,
        });
        let listed = (failed.row.partitions.first()).filter(|listed| listed.error.is_some());
        let partition = (batch.map(|batch| (batch.topic.as_str(), batch.partition)))
            .or(listed.map(|listed| (listed.topic.as_str(), listed.partition)));
        ReactionTracker {
            failed,
            partition,
            first_attempt,
            last_appended: first_attempt.filter(|attempt| attempt.was_appended() != Some(false)),
            steps: Vec::new(),
            listed: Vec::new(),
            more_failures: 0,
            last_failure: None,
            first_request: None,
            other_batch: None,
        }
    }

    /// Returns whether the client has recovered with this request.
    fn observe(&mut self, entry: &'a LogEntry) -> bool {
        let (failed, row) = (&self.failed.row, &entry.row);
        self.first_request.get_or_insert(entry);
        if entry.follows_gap {
            self.add_once(StepKind::Gap, entry, |_| {
                "Sent requests that were not traced.".into()
            });
        }
        let is_stalled = failed.ending != RequestEnding::Responded || failed.stages.delay_us > 0;
        if is_stalled && entry.content.position == 1 && row.broker == failed.broker {
            self.add_once(StepKind::Reconnect, entry, |when| {
                format!("Reconnected to broker {} {when}.", row.broker)
            });
        }
        if row.api == failed.api {
            return self.observe_same_api(entry);
        }
        let Some((api, action)) = entry
            .api()
            .and_then(|api| Some((api, self.recovery(api, row)?)))
        else {
            return false;
        };
        self.add_once(StepKind::Recovery(api), entry, |when| {
            if row.errors.is_empty() && row.ending == RequestEnding::Responded {
                format!("{action} {when}.")
            } else {
                format!("Sent {} {when}: {}.", row.api, result_text(row))
            }
        });
        // The heartbeats of a new generation are no retries.
        api == ApiKey::JoinGroup
            && self.failed.api() == Some(ApiKey::Heartbeat)
            && !row.has_failed()
    }

    /// What a request of another API does about the failure, if anything.
    fn recovery(&self, api: ApiKey, row: &TracedRequest) -> Option<&'static str> {
        let failed = &self.failed.row;
        let has_error = |row: &TracedRequest, error: ErrorCode| {
            row.errors.iter().any(|found| found.code == error.code())
        };
        let is_same_group = failed.group.is_some() && row.group == failed.group;
        let is_same_producer = row.transactional_id == failed.transactional_id
            && (failed.transactional_id.is_some() || self.first_attempt.is_some());
        let (action, is_related) = match api {
            ApiKey::Metadata => ("Refreshed its metadata", has_shared_topic(failed, row)),
            ApiKey::FindCoordinator => (
                "Looked up the coordinator",
                is_same_group || (is_same_producer && failed.transactional_id.is_some()),
            ),
            ApiKey::JoinGroup => (
                "Joined the group",
                is_same_group && !has_error(row, ErrorCode::MemberIdRequired),
            ),
            ApiKey::LeaveGroup => ("Left the group", is_same_group),
            ApiKey::InitProducerId => ("Got a new producer id or epoch", is_same_producer),
            ApiKey::EndTxn => ("Ended the transaction", is_same_producer),
            ApiKey::ListOffsets => (
                "Looked up a new offset",
                has_error(failed, ErrorCode::OffsetOutOfRange) && self.names_partition(row),
            ),
            _ => return None,
        };
        is_related.then_some(action)
    }

    fn names_partition(&self, row: &TracedRequest) -> bool {
        let mut listed = row.partitions.iter();
        listed.any(|listed| self.partition == Some((listed.topic.as_str(), listed.partition)))
    }

    fn observe_same_api(&mut self, entry: &'a LogEntry) -> bool {
        let (failed, row) = (&self.failed.row, &entry.row);
        if let Some(first) = self.first_attempt {
            let Some(retry) = first.retry_in(entry) else {
                if self.names_partition(row) {
                    self.other_batch.get_or_insert(entry);
                }
                return false;
            };
            let error = Some(retry.batch.error_code).filter(|&code| code != 0);
            let action = format!("Retried {}", retry.comparison(&first));
            let outcome = retry.outcome(&first, self.last_appended.as_ref());
            if retry.was_appended() != Some(false) {
                self.last_appended = Some(retry);
            }
            return self.add_retry(entry, &action, error.map(error_name), outcome);
        }
        let is_metadata = entry.api() == Some(ApiKey::Metadata);
        let is_again = match self.partition {
            // An acknowledgement of other records is no retry.
            _ if entry.api() == Some(ApiKey::ShareAcknowledge) => {
                row.partitions.iter().any(|listed| {
                    let mut earlier = failed.partitions.iter();
                    earlier.any(|one| {
                        (&one.topic, one.partition, &one.offsets)
                            == (&listed.topic, listed.partition, &listed.offsets)
                    })
                })
            }
            Some(_) if !is_metadata => self.names_partition(row),
            // A consumer fetches from each leader on its own.
            _ if entry.content.format.is_some_and(MessageFormat::is_fetch) => {
                row.broker == failed.broker
            }
            _ => has_shared_topic(failed, row),
        };
        if !is_again || row.group != failed.group || row.transactional_id != failed.transactional_id
        {
            return false;
        }
        let error = row.errors.iter().min_by_key(|error| error.is_expected);
        let action = format!("Sent {} again", row.api);
        self.add_retry(entry, &action, error.map(|error| error.name.clone()), None)
    }

    /// Returns whether the retry got through.
    fn add_retry(
        &mut self,
        entry: &'a LogEntry,
        action: &str,
        error: Option<String>,
        outcome: Option<String>,
    ) -> bool {
        let row = &entry.row;
        let has_response = matches!(
            row.ending,
            RequestEnding::Responded | RequestEnding::NoResponseExpected
        );
        let is_success = has_response && error.is_none();
        if !is_success && self.listed.contains(&StepKind::Retry) {
            self.more_failures += 1;
            self.last_failure = Some((self.steps.len(), entry));
            return false;
        }
        self.add_more_failures();
        let result = match error {
            _ if !has_response => result_text(row),
            error => error.unwrap_or_else(|| "ok".to_owned()),
        };
        let place =
            (row.broker != self.failed.row.broker).then(|| format!(", on broker {}", row.broker));
        let (when, place) = (self.when(entry), place.unwrap_or_default());
        let outcome = outcome
            .map(|outcome| format!(" {outcome}"))
            .unwrap_or_default();
        self.listed.push(StepKind::Retry);
        self.add(entry, format!("{action} {when}{place}: {result}.{outcome}"));
        is_success
    }

    fn add_more_failures(&mut self) {
        if let Some((place, last)) = self.last_failure.take() {
            let (times, when) = (pluralize(self.more_failures, "more time"), self.when(last));
            let result = result_text(&last.row);
            self.add(
                last,
                format!("Tried {times} without success, last {when}: {result}."),
            );
            self.steps[place..].rotate_right(1);
        }
    }

    /// Adds the last steps if no retry got through.
    fn finish(mut self, has_skipped_requests: bool) -> Vec<ClientReaction> {
        self.add_more_failures();
        let has_retried = self.listed.contains(&StepKind::Retry);
        if let (Some(entry), Some((topic, partition)), false) =
            (self.other_batch, self.partition, has_retried)
        {
            let (when, result) = (self.when(entry), result_text(&entry.row));
            let sentence = format!(
                "Sent a different batch to {topic}-{partition} {when}: {result}. The trace shows no retry of this batch."
            );
            self.add(entry, sentence);
        }
        if let Some(entry) = self.first_request.filter(|_| self.steps.is_empty()) {
            self.add(
                entry,
                "Went on with other requests. The trace shows no retry.".into(),
            );
        }
        if has_skipped_requests && !self.listed.contains(&StepKind::Gap) {
            let sentence = "Some requests since then were not traced, so steps may be missing.";
            self.add(self.failed, sentence.to_owned());
        }
        self.steps
    }

    fn add_once(
        &mut self,
        kind: StepKind,
        entry: &LogEntry,
        sentence: impl FnOnce(String) -> String,
    ) {
        if !self.listed.contains(&kind) {
            self.listed.push(kind);
            self.add(entry, sentence(self.when(entry)));
        }
    }

    fn add(&mut self, entry: &LogEntry, sentence: String) {
        let request = entry.row.id;
        self.steps.push(ClientReaction { sentence, request });
    }

    fn when(&self, entry: &LogEntry) -> String {
        match (entry.content.real_time_us).checked_sub(self.failed.responded_at_us()) {
            Some(us) => format!("after {}", duration_text(us)),
            None => "during the delay".to_owned(),
        }
    }
}

/// A request without topics is about all of them, or about none in particular.
fn has_shared_topic(failed: &TracedRequest, row: &TracedRequest) -> bool {
    failed.topics.is_empty()
        || row.topics.is_empty()
        || row.topics.iter().any(|topic| failed.topics.contains(topic))
}
