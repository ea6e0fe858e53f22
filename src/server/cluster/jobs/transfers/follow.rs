//! Finds the offsets that a topic has gained, for `klar ctl consume --follow`.
//!
//! It polls snapshots, so it notices new partitions, and waits for a partition without a leader for as long as it takes.

use std::collections::BTreeMap;
use std::time::Duration;

use klar_base::ids::{Offset, PartitionIndex, TopicId};
use klar_model::{ExportEnd, Failure, FailureKind, Isolation};

use crate::clients::topic_reader::PartitionSpans;
use crate::jobs::JobContext;
use crate::link::ExportRequest;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct FollowedTopic {
    id: Option<TopicId>,
    read_until: BTreeMap<PartitionIndex, Offset>,
}

impl FollowedTopic {
    pub async fn after(
        context: &JobContext,
        topic: &str,
        spans: &PartitionSpans,
    ) -> Result<FollowedTopic, Failure> {
        Ok(FollowedTopic {
            id: context.snapshot().await?.topic(topic).map(|topic| topic.id),
            read_until: spans.iter().map(|(index, span)| (*index, span.1)).collect(),
        })
    }

    /// Waits until there are new offsets.
    pub async fn next_spans(
        &mut self,
        context: &JobContext,
        request: &ExportRequest,
    ) -> Result<PartitionSpans, Failure> {
        let (plan, mut spans) = (&request.plan, PartitionSpans::new());
        while spans.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let snapshot = context.snapshot().await?;
            // Brokers that are starting do not know their topics yet.
            if !snapshot.brokers.iter().any(|broker| broker.is_in_use()) {
                continue;
            }
            let topic = snapshot.topic(&plan.topic);
            let Some(topic) = topic.filter(|topic| topic.id == *self.id.get_or_insert(topic.id))
            else {
                let what = format!("topic {} was deleted", plan.topic);
                return Err(Failure::new(
                    FailureKind::UnknownTopicOrPartition.name(),
                    what,
                    "",
                ));
            };
            let led = topic.partitions.iter().filter(|one| one.has_live_leader());
            for partition in led.filter(|one| plan.partition.is_none_or(|only| only == one.index)) {
                let next = self
                    .read_until
                    .entry(partition.index)
                    .or_insert(Offset::ZERO);
                // An unclean election or a power loss can shorten the log.
                *next = partition.log_end.min(*next);
                let start = match plan.from {
                    ExportEnd::Offset(from) => from.max(*next),
                    ExportEnd::Log | ExportEnd::TimeMs(_) => *next,
                };
                let end = match request.isolation {
                    Isolation::ReadCommitted => partition.last_stable,
                    Isolation::ReadUncommitted => partition.high_watermark,
                };
                if start < end {
                    spans.insert(partition.index, (start, end));
                    *next = end;
                }
            }
        }
        Ok(spans)
    }
}
