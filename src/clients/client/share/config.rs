//! The configuration of a share consumer. The lock duration, the delivery limit, the isolation level and the start
//! offset are configurations of the group, not of its members.

use crate::group::MAX_TOPICS;
use crate::{ClientConfig, ClientError};

/// The longest member id that a broker accepts in a share session.
const MAX_MEMBER_ID_BYTES: usize = 36;

/// The settings of a [`ShareConsumer`](super::ShareConsumer).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConsumerConfig {
    pub links: ClientConfig,
    pub group_id: String,
    /// A unique id that the caller generates: 16 random bytes, formatted like Kafka's ids.
    pub member_id: String,
    pub topics: Vec<String>,
    /// `max.poll.records`; at least 1.
    pub max_poll_records: u32,
    pub acquire_mode: ShareAcquireMode,
    /// `fetch.max.wait.ms`.
    pub max_wait_ms: i32,
}

/// `share.acquire.mode` (KIP-1206). The values are those of a ShareFetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ShareAcquireMode {
    /// Each leader hands out whole batches, which may exceed `max.poll.records`.
    #[default]
    BatchOptimized = 0,
    /// `max.poll.records` is a strict limit, so the consumer asks one leader at a time.
    RecordLimit = 1,
}

impl ShareConsumerConfig {
    /// A consumer with Kafka's defaults.
    pub fn new(
        links: ClientConfig,
        group_id: &str,
        member_id: &str,
        topics: &[&str],
    ) -> ShareConsumerConfig {
        ShareConsumerConfig {
            links,
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            max_poll_records: 500,
            acquire_mode: ShareAcquireMode::default(),
            max_wait_ms: 500,
        }
    }

    pub(super) fn validate(&self) -> Result<(), ClientError> {
        let wrong = if self.group_id.is_empty() {
            "a share consumer needs a group.id"
        } else if !(1..=MAX_MEMBER_ID_BYTES).contains(&self.member_id.len()) {
            "a share consumer needs a member id of at most 36 characters"
        } else if !(1..=MAX_TOPICS).contains(&self.topics.len()) {
            "subscribe to at least one topic, and to no more than a thousand"
        } else if self.max_poll_records == 0 {
            "max.poll.records must be above 0"
        } else if !(1..self.links.request_timeout_ms).contains(&self.max_wait_ms.into()) {
            "fetch.max.wait.ms must be above 0 and below request.timeout.ms"
        } else {
            return Ok(());
        };
        Err(ClientError::Settings(wrong))
    }
}
