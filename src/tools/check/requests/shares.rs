//! Reads the requests of a share consumer (KIP-932) into the history: what it acquires, and what it acknowledges.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use klar_base::ids::{Offset, TopicId};
use klar_model::{AcknowledgeType, RequestEnding};
use klar_protocol::ApiKey;
use klar_protocol::messages::share_acknowledge::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use klar_protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use klar_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::{MAX_HISTORY_BYTES, ProgramRequest, RequestTracker, insert_name};
use crate::history::{HistoryEvent, InputAcknowledgement, RequestOutcome};
use crate::partitions::NamedPartition;

/// What the program has done as a share consumer in one run.
#[derive(Debug, Default)]
pub struct ShareProgress {
    pub has_joined: bool,
    /// The share groups for which it has fetched the input.
    pub groups: BTreeSet<String>,
    /// How many input records it has tried to accept or reject.
    pub completed_count: usize,
    /// Whether it has tried that, for each input record that it has acquired.
    is_completed: BTreeMap<(NamedPartition, Offset), bool>,
}

/// The first offset, the last offset and the types of an acknowledgement batch.
type RawBatch = (i64, i64, Vec<i8>);
/// A request's group, and the partitions of the input that it names.
type NamedInput = (String, Vec<(NamedPartition, Vec<RawBatch>)>);

impl ProgramRequest<'_> {
    /// The share group that a member joins with this request.
    pub fn joined_share_group(&self) -> Option<String> {
        if self.format.api != ApiKey::ShareGroupHeartbeat {
            return None;
        }
        let heartbeat: ShareGroupHeartbeatRequest = self.body()?;
        (heartbeat.member_epoch == 0).then_some(heartbeat.group_id)
    }

    fn named_input(&self, inputs: &[String]) -> Option<NamedInput> {
        // The two requests have the same fields in different types.
        macro_rules! named_input {
            ($request:ty) => {{
                let request: $request = self.body()?;
                let mut partitions = Vec::new();
                for topic in request.topics {
                    let Some(name) = self.topic_among(inputs, "", topic.topic_id) else {
                        continue;
                    };
                    for data in topic.partitions {
                        let batches = data.acknowledgement_batches.into_iter();
                        let batches = batches
                            .map(|one| (one.first_offset, one.last_offset, one.acknowledge_types));
                        let partition = NamedPartition::new(&name, data.partition_index);
                        partitions.push((partition, batches.collect()));
                    }
                }
                Some((request.group_id?, partitions))
            }};
        }
        match self.format.api {
            ApiKey::ShareFetch => named_input!(ShareFetchRequest),
            ApiKey::ShareAcknowledge => named_input!(ShareAcknowledgeRequest),
            _ => None,
        }
    }
}

impl RequestTracker {
    /// Follows the program through its joins and fetches, and returns the request's acknowledgements of the input.
    pub(super) fn on_share_request(
        &mut self,
        at: Duration,
        process: u32,
        request: &ProgramRequest<'_>,
    ) -> Option<Vec<HistoryEvent>> {
        if request.joined_share_group().is_some() {
            (self.shares.has_joined, self.last_activity) = (true, at);
        }
        let (group, partitions) = request.named_input(&self.inputs)?;
        let mut events = Vec::new();
        for (partition, batches) in partitions {
            self.bytes += insert_name(&mut self.shares.groups, &group);
            let shared = (group.clone(), partition.topic.clone());
            if process == self.process.number && self.process.shared_topics.insert(shared) {
                self.last_activity = at;
            }
            let acknowledgement = InputAcknowledgement {
                api: request.format.api,
                group: group.clone(),
                partition,
                ranges: acknowledged_ranges(&batches),
            };
            if self.bytes > MAX_HISTORY_BYTES || acknowledgement.ranges.is_empty() {
                continue;
            }
            self.bytes += group.len() + size_of_val(acknowledgement.ranges.as_slice());
            self.shares.count_completed(&acknowledgement);
            events.push(HistoryEvent::Acknowledge(acknowledgement));
        }
        Some(events)
    }

    pub(super) fn add_acquired(
        &mut self,
        at: Duration,
        request: &ProgramRequest<'_>,
    ) -> Option<()> {
        let is_delivered = request.captured.ending == RequestEnding::Responded;
        let response: ShareFetchResponse = request.response().filter(|_| is_delivered)?;
        let process = self.process_of(request.captured);
        let process = process.filter(|process| *process == self.process.number)?;
        for topic in &response.responses {
            let Some(name) = request.topic("", topic.topic_id) else {
                continue;
            };
            let ranges = topic.partitions.iter().flat_map(|data| {
                (data.acquired_records.iter()).map(|acquired| (data.partition_index, acquired))
            });
            for (index, acquired) in ranges {
                self.last_other_activity = at;
                if !self.inputs.contains(&name) {
                    self.bytes += insert_name(&mut self.other_inputs, &name);
                    continue;
                }
                let partition = NamedPartition::new(&name, index);
                for offset in acquired.first_offset..=acquired.last_offset {
                    self.bytes += size_of::<((NamedPartition, Offset), bool)>() + name.len();
                    if self.bytes > MAX_HISTORY_BYTES {
                        return None;
                    }
                    let key = (partition.clone(), Offset(offset));
                    self.shares.is_completed.entry(key).or_insert(false);
                }
                let read = HistoryEvent::Read {
                    partition,
                    offsets: Offset(acquired.first_offset)..Offset(acquired.last_offset + 1),
                    delivery_count: Some(acquired.delivery_count),
                };
                self.push(at, process, read, RequestOutcome::Succeeded);
                (self.process.has_read, self.process.has_worked_since_commit) = (true, true);
                self.last_activity = at;
            }
        }
        Some(())
    }
}

impl ShareProgress {
    fn count_completed(&mut self, acknowledgement: &InputAcknowledgement) {
        let partition = &acknowledgement.partition;
        for range in acknowledgement.completed_ranges() {
            let keys = (partition.clone(), range.start)..(partition.clone(), range.end);
            for (_, is_completed) in self.is_completed.range_mut(keys) {
                self.completed_count += usize::from(!std::mem::replace(is_completed, true));
            }
        }
    }
}

/// Joins neighbours of the same type. A batch has one type for all its offsets, or one for each. Malformed batches are left
/// out, and the broker refuses them.
fn acknowledged_ranges(batches: &[RawBatch]) -> Vec<(Range<Offset>, AcknowledgeType)> {
    let mut ranges: Vec<(Range<Offset>, AcknowledgeType)> = Vec::new();
    for (first, last, types) in batches {
        if *first < 0 || last < first || *last == i64::MAX {
            continue;
        }
        for (start, code) in (*first..=*last).zip(types) {
            let end = Offset(if types.len() == 1 { *last } else { start } + 1);
            match (AcknowledgeType::from_code(*code), ranges.last_mut()) {
                (Some(how), Some((range, previous)))
                    if how == *previous && range.end.0 == start =>
                {
                    range.end = end;
                }
                (Some(how), _) => ranges.push((Offset(start)..end, how)),
                (None, _) => {}
            }
        }
    }
    ranges
}

/// The error code that the response has for this acknowledgement, or 0. `None` if there is no response.
pub(super) fn acknowledge_error(
    sent: &InputAcknowledgement,
    request: &ProgramRequest<'_>,
) -> Option<i16> {
    let is_input = |id: TopicId| request.topic("", id).as_ref() == Some(&sent.partition.topic);
    macro_rules! error_in {
        ($response:ty, $field:ident) => {{
            let response: $response = request.response()?;
            let topics = response
                .responses
                .iter()
                .filter(|topic| is_input(topic.topic_id));
            let mut results = topics.flat_map(|topic| &topic.partitions);
            let result = results.find(|result| result.partition_index == sent.partition.index.0);
            Some(result.map_or(response.error_code, |result| result.$field))
        }};
    }
    match sent.api {
        ApiKey::ShareFetch => error_in!(ShareFetchResponse, acknowledge_error_code),
        _ => error_in!(ShareAcknowledgeResponse, error_code),
    }
}
