//! Reads the requests of a consumer into the history: its joins, fetches and commits.

use std::time::Duration;

use klar_base::ids::Offset;
use klar_model::RequestEnding;
use klar_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};
use klar_protocol::messages::heartbeat::HeartbeatResponse;
use klar_protocol::messages::join_group::JoinGroupRequest;
use klar_protocol::messages::offset_commit::OffsetCommitRequest;
use klar_protocol::messages::txn_offset_commit::TxnOffsetCommitRequest;
use klar_protocol::records::batches;
use klar_protocol::{ApiKey, ErrorCode};

use super::{ProgramRequest, RequestTracker, insert_name};
use crate::history::{GroupMetadata, HistoryEvent, InputCommit, RequestOutcome};
use crate::partitions::{NamedPartition, PartitionOffsets};

/// The first version of TxnOffsetCommit that can name the group member (KIP-447).
const GROUP_METADATA_VERSION: i16 = 3;

/// The request with which a member joins its group.
#[derive(Debug, Clone)]
pub enum GroupJoin {
    Classic(JoinGroupRequest),
    Consumer(ConsumerGroupHeartbeatRequest),
}

impl ProgramRequest<'_> {
    fn group_join(&self) -> Option<(String, GroupJoin)> {
        match self.format.api {
            ApiKey::JoinGroup => self
                .body()
                .map(|join: JoinGroupRequest| (join.group_id.clone(), GroupJoin::Classic(join))),
            ApiKey::ConsumerGroupHeartbeat => {
                let heartbeat: ConsumerGroupHeartbeatRequest = self.body()?;
                (heartbeat.member_epoch == 0)
                    .then(|| (heartbeat.group_id.clone(), GroupJoin::Consumer(heartbeat)))
            }
            _ => None,
        }
    }

    /// Whether a member asks for partitions with this request, or confirms a change of them.
    fn is_part_of_rebalance(&self) -> bool {
        match self.format.api {
            ApiKey::JoinGroup => true,
            ApiKey::ConsumerGroupHeartbeat => {
                self.body()
                    .is_some_and(|heartbeat: ConsumerGroupHeartbeatRequest| {
                        heartbeat.topic_partitions.is_some()
                    })
            }
            _ => false,
        }
    }

    /// Whether the response makes a member give up or take partitions.
    pub fn announces_rebalance(&self) -> bool {
        match self.format.api {
            ApiKey::Heartbeat => self.response().is_some_and(|response: HeartbeatResponse| {
                ErrorCode::from_code_or_unknown(response.error_code)
                    == ErrorCode::RebalanceInProgress
            }),
            ApiKey::ConsumerGroupHeartbeat => {
                self.response()
                    .is_some_and(|response: ConsumerGroupHeartbeatResponse| {
                        response.assignment.is_some()
                    })
            }
            _ => false,
        }
    }
}

impl RequestTracker {
    pub(super) fn commits(
        &mut self,
        at: Duration,
        request: &ProgramRequest<'_>,
    ) -> Option<Vec<HistoryEvent>> {
        let mut offsets = PartitionOffsets::new();
        // The two requests have the same fields in different types.
        macro_rules! read_offsets {
            ($commit:expr) => {
                for topic in &$commit.topics {
                    if let Some(name) =
                        request.topic_among(&self.inputs, &topic.name, topic.topic_id)
                    {
                        for data in &topic.partitions {
                            let partition = NamedPartition::new(&name, data.partition_index);
                            offsets.insert(partition, Offset(data.committed_offset));
                        }
                    }
                }
            };
        }
        let (group, transactional_id, metadata) = if request.format.api == ApiKey::OffsetCommit {
            let commit: OffsetCommitRequest = request.body()?;
            read_offsets!(commit);
            (commit.group_id, None, GroupMetadata::Sent)
        } else {
            let commit: TxnOffsetCommitRequest = request.body()?;
            read_offsets!(commit);
            let metadata = match request.format.version {
                ..GROUP_METADATA_VERSION => GroupMetadata::Unsupported,
                _ if commit.member_id.is_empty() => GroupMetadata::Omitted,
                _ => GroupMetadata::Sent,
            };
            (commit.group_id, Some(commit.transactional_id), metadata)
        };
        if offsets.is_empty() {
            return None;
        }
        for (partition, offset) in &offsets {
            let highest = self
                .requested_offsets
                .entry(partition.clone())
                .or_insert(Offset(0));
            if *offset > *highest {
                (*highest, self.last_activity) = (*offset, at);
            }
            self.bytes += size_of::<(NamedPartition, Offset)>() + partition.topic.len();
            self.process
                .committed_topics
                .insert((group.clone(), partition.topic.clone()));
        }
        let in_flight: Vec<usize> = self.in_flight.values().cloned().flatten().collect();
        self.bytes += request.captured.request.len() + size_of_val(in_flight.as_slice());
        self.has_transactional_offsets |= transactional_id.is_some();
        self.transactional_ids.extend(transactional_id.clone());
        Some(vec![HistoryEvent::Commit(InputCommit {
            group,
            offsets,
            transactional_id,
            metadata,
            in_flight,
        })])
    }

    /// Follows the current process through its joins and fetches.
    pub(super) fn follow_consumer(&mut self, at: Duration, request: &ProgramRequest<'_>) {
        if self.process.has_read && request.is_part_of_rebalance() {
            let rejoin = HistoryEvent::Rejoin(request.format.api);
            self.push(at, self.process.number, rejoin, RequestOutcome::Succeeded);
        }
        if let Some((group, join)) = request.group_join() {
            (self.has_joined_group, self.last_activity) = (true, at);
            self.bytes += request.captured.request.len();
            self.process.joins.entry(group).or_insert(join);
            if std::mem::take(&mut self.process.is_evicted) {
                self.process.positions.clear();
                self.process.has_kept_positions = false;
            }
        }
        if request.format.api == ApiKey::Fetch
            && let Some(fetch) = request.body::<FetchRequest>()
        {
            self.process.has_kept_positions |= self.process.has_read && fetch.session_epoch > 0;
            for topic in &fetch.topics {
                let Some(name) = request.topic_among(&self.inputs, &topic.topic, topic.topic_id)
                else {
                    continue;
                };
                for data in &topic.partitions {
                    let partition = NamedPartition::new(&name, data.partition);
                    self.note_skip(at, &partition, Offset(data.fetch_offset));
                    if self
                        .process
                        .positions
                        .insert(partition, Offset(data.fetch_offset))
                        .is_none()
                    {
                        self.last_activity = at;
                    }
                }
            }
        }
    }

    fn note_skip(&mut self, at: Duration, partition: &NamedPartition, position: Offset) {
        if let Some(unread) = self.unread_offsets.get_mut(partition)
            && *unread < position
        {
            let skip = HistoryEvent::Skip {
                partition: partition.clone(),
                offsets: std::mem::replace(unread, position)..position,
            };
            self.push(at, self.process.number, skip, RequestOutcome::Succeeded);
        }
    }

    pub(super) fn add_reads(&mut self, at: Duration, request: &ProgramRequest<'_>) -> Option<()> {
        let is_delivered = request.captured.ending == RequestEnding::Responded;
        let response: FetchResponse = request.response().filter(|_| is_delivered)?;
        let process = self.process_of(request.captured);
        let process = process.filter(|process| *process == self.process.number)?;
        let topics = response.responses.iter();
        for (topic, data) in
            topics.flat_map(|topic| topic.partitions.iter().map(move |data| (topic, data)))
        {
            let pieces = data.records.iter().flat_map(|records| records.pieces());
            let batches = pieces.flat_map(|piece| batches(piece).map_while(Result::ok));
            let offsets = batches
                .map(|batch| batch.header().base_offset..batch.header().next_offset())
                .reduce(|first, last| first.start..last.end);
            let Some(offsets) = offsets else { continue };
            let Some(name) = request.topic(&topic.topic, topic.topic_id) else {
                continue;
            };
            self.last_other_activity = at;
            if !self.inputs.contains(&name) {
                self.bytes += insert_name(&mut self.other_inputs, &name);
                continue;
            }
            let partition = NamedPartition::new(&name, data.partition_index);
            if let Some(unread) = self.unread_offsets.get_mut(&partition) {
                *unread = offsets.end.max(*unread);
            }
            // A response holds whole batches, and the consumer skips the records before its position.
            let position = self.process.positions.get(&partition).copied();
            let position = position.filter(|position| offsets.contains(position));
            let read = HistoryEvent::Read {
                partition,
                offsets: position.unwrap_or(offsets.start)..offsets.end,
                delivery_count: None,
            };
            self.push(at, process, read, RequestOutcome::Succeeded);
            (self.process.has_read, self.process.has_worked_since_commit) = (true, true);
            self.last_activity = at;
        }
        Some(())
    }
}
