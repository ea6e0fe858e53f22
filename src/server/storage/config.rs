//! A log's configuration, under Kafka's names and with Kafka's defaults.

use super::tail::TailBudget;

/// Whose clock stamps records: `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

/// How a compacted log is cleaned.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`: a log is cleaned once more than this share of it is dirty.
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: younger records stay as they are.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: older records are cleaned, however few they are.
    pub max_lag_ms: i64,
    /// `delete.retention.ms`: how long tombstones and markers stay after they were cleaned for the first time.
    pub delete_retention_ms: i64,
}

/// Effective settings of one log. Share one `Arc` between partitions that agree.
#[derive(Debug, Clone)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it would exceed this size.
    pub segment_bytes: u32,
    /// `segment.index.bytes`: a segment is rolled when one of its indexes is full.
    pub segment_index_bytes: u32,
    /// `segment.ms`: a segment is rolled when its records span more time than this.
    pub segment_ms: i64,
    /// `index.interval.bytes`: log bytes between two index entries.
    pub index_interval_bytes: u32,
    /// `max.message.bytes`: the largest batch, header included.
    pub max_message_bytes: u32,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `retention.ms`: older segments are deleted; −1 keeps them.
    pub retention_ms: i64,
    /// `retention.bytes`: the oldest segments are deleted while the rest holds this much; −1 keeps them.
    pub retention_bytes: i64,
    /// `None`: every record stays until retention deletes it.
    pub compaction: Option<CompactionConfig>,
    /// `producer.id.expiration.ms`: producers silent for longer are forgotten.
    pub producer_expiration_ms: i64,
    /// The size limit of this log's tail cache.
    pub tail_bytes: usize,
    /// The shared limit of all tail caches in the process.
    pub tail_budget: TailBudget,
}

const DEFAULT_TAIL_BYTES: usize = 4 * 1024 * 1024;

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1024 * 1024 * 1024,
            segment_index_bytes: 10 * 1024 * 1024,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            index_interval_bytes: 4096,
            max_message_bytes: 1024 * 1024 + 12,
            timestamp_type: TimestampType::CreateTime,
            retention_ms: 7 * 24 * 60 * 60 * 1000,
            retention_bytes: -1,
            compaction: None,
            producer_expiration_ms: 24 * 60 * 60 * 1000,
            tail_bytes: DEFAULT_TAIL_BYTES,
            tail_budget: TailBudget::default(),
        }
    }
}
