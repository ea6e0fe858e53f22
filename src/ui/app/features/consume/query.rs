//! The state of one of klar's own consumers.

use klar_base::ids::{Offset, Time};
use klar_diagnosis::deliveries::LagSum;
use klar_model::{
    AutoOffsetReset, ClusterSnapshot, ConsumedPartition, ConsumerMode, ConsumerSnapshot,
    ConsumerState, GroupLag, Isolation, MemberProtocol, PartitionSnapshot, ShareConsumerSnapshot,
};
use klar_query::format;
use klar_query::reported::has_offsets;

pub fn share_consumer(snapshot: &ClusterSnapshot, id: u64) -> Option<&ShareConsumerSnapshot> {
    snapshot.share_consumers.iter().find(|own| own.id == id)
}

/// Explains which records a consumer with this isolation level receives.
pub fn isolation_description(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::ReadUncommitted => {
            "Receives every record, including those of open and aborted transactions."
        }
        Isolation::ReadCommitted => {
            "Receives only committed records, and waits at the first open transaction."
        }
    }
}

/// The consumer's group and membership state, or how long ago it stopped: `billing · stable · generation 4`,
/// `standalone`, `billing · 12 s ago, not missed yet`.
pub fn membership_text(
    snapshot: &ClusterSnapshot,
    now: Time,
    consumer: &ConsumerSnapshot,
) -> String {
    let group = consumer.plan.group().unwrap_or("standalone");
    let isolation = match consumer.isolation {
        Isolation::ReadUncommitted => "",
        Isolation::ReadCommitted => " · read_committed",
    };
    if !consumer.state.is_alive() {
        let ago = format::ago(now, consumer.since);
        let missed = if is_stale_member(consumer, snapshot) {
            ", session not expired yet"
        } else {
            ""
        };
        return format!("{group} · {ago}{missed}");
    }
    let (ConsumerMode::Group(plan), Some(member)) = (&consumer.plan.reads, &consumer.member) else {
        return format!("{group}{isolation}");
    };
    let generation = match (&plan.protocol, member.generation) {
        (_, -1) => String::new(),
        (MemberProtocol::Consumer { .. }, epoch) => format!(" · epoch {epoch}"),
        (_, generation) => format!(" · generation {generation}"),
    };
    format!("{group} · {}{generation}{isolation}", member.state)
}

/// Whether the consumer has crashed but its coordinator still lists it as a member.
pub fn is_stale_member(consumer: &ConsumerSnapshot, snapshot: &ClusterSnapshot) -> bool {
    let group = consumer.plan.group().and_then(|name| snapshot.group(name));
    let (Some(group), Some(member)) = (group, &consumer.member) else {
        return false;
    };
    consumer.state == ConsumerState::Crashed && group.members.iter().any(|m| m.id == member.id)
}

/// The lag of its group in its partitions: the records that would be delivered if it crashed now. A standalone consumer's
/// runs from its positions. `None` if it has no partitions, or if the end of one is not known.
pub fn committed_lag(consumer: &ConsumerSnapshot, snapshot: &ClusterSnapshot) -> Option<LagSum> {
    let lags = consumer.partitions.iter().map(|owned| {
        let partition = snapshot.partition(&owned.topic, owned.partition);
        let partition = partition.filter(|partition| has_offsets(partition))?;
        let start = match &consumer.plan.reads {
            ConsumerMode::Group(plan) if plan.reset == AutoOffsetReset::Earliest => {
                Some(partition.log_start)
            }
            _ => owned.position,
        };
        Some(partition_lag(owned, partition, owned.committed.or(start)))
    });
    let lags = lags.collect::<Option<Vec<_>>>()?;
    (!lags.is_empty() && lags.len() == consumer.partition_count as usize).then(|| LagSum::of(&lags))
}

/// The consumer may have reported later than the leader, so the log reaches an offset that it has read up to.
fn partition_lag<'a>(
    owned: &'a ConsumedPartition,
    partition: &PartitionSnapshot,
    from: Option<Offset>,
) -> GroupLag<'a> {
    let lag = GroupLag::new(&owned.topic, partition, from);
    let reached = from.filter(|from| Some(*from) <= owned.position);
    let end = reached.map_or(lag.end, |offset| offset.max(lag.end));
    GroupLag { end, ..lag }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::BrokerId;

    use super::*;

    #[test]
    fn an_offset_that_the_consumer_has_reached_is_not_beyond_the_end() {
        let partition = PartitionSnapshot {
            leader: Some(BrokerId(1)),
            high_watermark: Offset(10),
            log_end: Offset(10),
            ..PartitionSnapshot::default()
        };
        for (committed, position, expected) in [(8, 12, Some(2)), (12, 12, Some(0)), (12, 3, None)]
        {
            let owned = ConsumedPartition {
                topic: "orders".into(),
                partition: partition.index,
                position: Some(Offset(position)),
                committed: Some(Offset(committed)),
                paused: false,
            };
            let lag = partition_lag(&owned, &partition, owned.committed);
            assert_eq!(lag.lag(), expected, "{committed} and {position}");
        }
    }
}
