//! What the log keeps of one request.

use std::net::IpAddr;
use std::sync::Arc;

use klar_base::ids::{Time, TopicId};
use klar_model::{InjectedFault, TracedError, TracedPartition, TracedRequest};
use klar_protocol::fields::FrameDirection;
use klar_protocol::{ApiKey, ErrorCode};

use crate::frame::MessageFormat;
use crate::records::TracedBatch;
use crate::row::is_injected;
use crate::stored::StoredFrame;
use crate::tree::FrameTree;

/// An estimate of what the allocator needs for a short string.
const STRING_OVERHEAD_BYTES: usize = 24;

#[derive(Debug, Clone)]
pub(crate) struct LogEntry {
    pub row: Arc<TracedRequest>,
    pub content: Arc<RequestContent>,
    /// Whether the request before it on its connection was not traced.
    pub follows_gap: bool,
    /// How many requests of all clients had been skipped when it was added.
    pub skipped_before: u64,
}

#[derive(Debug)]
pub(crate) struct RequestContent {
    /// `None` for an unknown API.
    pub format: Option<MessageFormat>,
    pub request: StoredFrame,
    pub response: Option<StoredFrame>,
    /// The names that the topic ids in the frames had at the time.
    pub topic_names: Vec<(TopicId, String)>,
    pub produced: Vec<TracedBatch>,
    pub host: IpAddr,
    pub position: u64,
    /// When it arrived on the clock that events have. Its row has the wall clock.
    pub cluster_time: Time,
    pub real_time_us: u64,
}

impl LogEntry {
    pub fn api(&self) -> Option<ApiKey> {
        self.content.format.map(|format| format.api)
    }

    /// Whether it is kept longer than successful requests.
    pub fn is_notable(&self) -> bool {
        self.row.has_failed() || self.row.injection.is_some()
    }

    pub fn is_of_same_client(&self, other: &LogEntry) -> bool {
        self.row.client_id == other.row.client_id && self.content.host == other.content.host
    }

    /// When the broker began to write the response or closed the connection, in real time.
    pub fn responded_at_us(&self) -> u64 {
        let stages = self.row.stages;
        let busy_us = stages.delay_us + stages.handle_us + stages.wait_us;
        self.content.real_time_us.saturating_add(busy_us)
    }

    /// The batch of a Produce request that an explanation follows: the first with an error, or else the first.
    pub fn affected_batch(&self) -> Option<&TracedBatch> {
        let batches = &self.content.produced;
        (batches.iter().find(|batch| batch.error_code != 0)).or(batches.first())
    }

    /// Whether the leader has one of the request's batches in its log; `None` if the trace does not show it.
    pub fn was_appended(&self, batch: &TracedBatch) -> Option<bool> {
        let hit = self.row.injection.as_ref();
        match ErrorCode::from_code(batch.error_code) {
            _ if batch.offsets.is_some() => Some(true),
            // An injected error may concern only some of the batches, and without a response it is unknown which.
            Some(ErrorCode::None) => hit
                .filter(|hit| !hit.is_work_done)
                .filter(|hit| {
                    hit.fault == InjectedFault::Disconnect || self.content.produced.len() == 1
                })
                .map(|_| false),
            _ if is_injected(&self.row, batch.error_code) => hit.map(|hit| hit.is_work_done),
            Some(ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend) => {
                Some(true)
            }
            // A leader can lose its partition or its disk before or after the append.
            Some(ErrorCode::NotLeaderOrFollower) if self.row.stages.waited_for.is_some() => None,
            Some(ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError) => None,
            _ => Some(false),
        }
    }

    /// About how much memory it takes. The value never changes.
    pub fn memory_bytes(&self) -> usize {
        let (row, content) = (&*self.row, &*self.content);
        let strings = [&row.client_id, &row.address, &row.api].into_iter();
        let strings = (strings.chain(&row.topics).chain(&row.group))
            .chain(&row.transactional_id)
            .chain(row.partitions.iter().map(|partition| &partition.topic))
            .chain(row.partitions.iter().flat_map(|partition| &partition.error))
            .chain(row.errors.iter().map(|error| &error.name))
            .chain(content.topic_names.iter().map(|(_, name)| name))
            .chain(content.produced.iter().map(|batch| &batch.topic));
        let frames = [&content.request].into_iter().chain(&content.response);
        size_of::<(LogEntry, TracedRequest, RequestContent)>()
            + row.topics.len() * size_of::<String>()
            + row.partitions.len() * size_of::<TracedPartition>()
            + size_of_val(row.acknowledged.as_slice())
            + row.errors.len() * size_of::<TracedError>()
            + content.topic_names.capacity() * size_of::<(TopicId, String)>()
            + content.produced.capacity() * size_of::<TracedBatch>()
            + (strings.map(|text| text.len() + STRING_OVERHEAD_BYTES)).sum::<usize>()
            + frames.map(StoredFrame::heap_bytes).sum::<usize>()
    }
}

impl RequestContent {
    pub fn topic_name(&self, id: TopicId) -> Option<String> {
        let known = self.topic_names.iter().find(|(known, _)| *known == id);
        known.map(|(_, name)| name.clone())
    }

    /// The fields of the request or the response, which are none if there is no such frame.
    pub fn tree(&self, direction: FrameDirection) -> FrameTree {
        match (self.format, direction, &self.response) {
            (Some(format), FrameDirection::Request, _) => {
                FrameTree::new(format, direction, &self.request.restore())
            }
            (Some(format), FrameDirection::Response, Some(response)) => {
                FrameTree::new(format.of_response(), direction, &response.restore())
            }
            _ => FrameTree::default(),
        }
    }
}
