//! Emits the events for a metadata record, including the reason why a replica left the ISR.
//!
//! `control/metadata_events` describes which broker emits which event.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, Offset, Time};
use klar_model::EventKind;
use klar_replica::IsrRemovalReason;
use klar_state::metadata::{LeaderRecovery, MetadataRecord, PartitionChange, PartitionImage};

use crate::control::metadata_events::MetadataEvents;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::quotas::reports::report_quota_change;
use crate::replicas::ReplicaManager;
use crate::state::Broker;

/// Reports a record that is about to be applied. `cause` is set if no broker has reported its decision yet.
pub(super) fn report_metadata_record(
    broker: &mut Broker,
    now: Time,
    offset: Offset,
    record: &MetadataRecord,
    cause: Option<&str>,
    metadata_events: &mut MetadataEvents,
) {
    if let MetadataRecord::PartitionChange {
        topic,
        index,
        change,
    } = record
    {
        report_partition_change(
            broker,
            now,
            offset,
            (*topic, index.0),
            change,
            cause,
            metadata_events,
        );
    } else if let Some(cause) = cause {
        report_quota_change(&mut broker.node, record);
        broker
            .control
            .report_broker_record(&mut broker.node, record, cause);
    }
}

fn report_partition_change(
    broker: &mut Broker,
    now: Time,
    offset: Offset,
    key: PartitionKey,
    change: &PartitionChange,
    cause: Option<&str>,
    metadata_events: &mut MetadataEvents,
) {
    let index = klar_base::ids::PartitionIndex(key.1);
    let Some(topic) = broker.node.image.topic(key.0) else {
        return;
    };
    let Some(before) = topic.partition(index).cloned() else {
        return;
    };
    let after = before.with_change(change);
    if let Some(cause) = cause {
        let place = (topic.name.clone(), index);
        let unclean = may_lose_records(&broker.node, &before, change);
        for kind in partition_change_events(place, &before, &after, unclean, cause) {
            if metadata_events.admit_decision(&kind, cause) {
                broker.node.emit_event(kind);
            }
        }
    }
    if broker.node.should_report_isr_change(offset, &after) {
        report_isr_change(
            &mut broker.node,
            &mut broker.replicas,
            now,
            key,
            &before,
            &after,
            metadata_events,
        );
    }
}

fn report_isr_change(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    now: Time,
    key: PartitionKey,
    before: &PartitionImage,
    after: &PartitionImage,
    metadata_events: &mut MetadataEvents,
) {
    let was: BTreeSet<BrokerId> = before.isr.iter().copied().collect();
    let is: BTreeSet<BrokerId> = after.isr.iter().copied().collect();
    if was == is {
        return;
    }
    let left = was.difference(&is);
    let left = left.map(|id| isr_removal_reason(node, replicas, now, key, *id, after));
    let joined = is.difference(&was);
    let joined = joined.map(|id| {
        if Some(*id) == after.leader {
            format!("broker {id} is the leader")
        } else {
            format!("broker {id} caught up")
        }
    });
    let cause = left.chain(joined).collect::<Vec<_>>().join(", ");
    replicas.clear_removal_reasons(key);
    let topic = node.image.topic(key.0).map(|topic| topic.name.clone());
    if let Some(topic) = topic
        && metadata_events.admit(&cause)
    {
        node.emit_event(EventKind::IsrChanged {
            topic,
            partition: klar_base::ids::PartitionIndex(key.1),
            from: was.into_iter().collect(),
            to: is.into_iter().collect(),
            cause,
        });
    }
}

/// Why a replica has left the ISR. The image already has what was decided about its broker.
fn isr_removal_reason(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    now: Time,
    key: PartitionKey,
    id: BrokerId,
    after: &PartitionImage,
) -> String {
    let leaving = replicas.proposed_removal_reason(key, id);
    match (node.image.broker(id), leaving) {
        (None, _) => format!("broker {id} is no longer registered"),
        (Some(broker), _) if broker.fenced => format!("broker {id} is fenced"),
        (Some(broker), _) if broker.in_controlled_shutdown => {
            format!("broker {id} is shutting down")
        }
        _ if !after.replicas.contains(&id) => {
            format!("broker {id} is no longer a replica")
        }
        (_, Some(IsrRemovalReason::Lagging { caught_up })) => match caught_up {
            Some(at) => {
                let behind_ms = now.since_us(*at) / 1_000;
                let limit = node.config_number("replica.lag.time.max.ms");
                format!(
                    "broker {id} lagged for {behind_ms} ms, longer than replica.lag.time.max.ms = {limit}"
                )
            }
            None => format!("broker {id} never caught up"),
        },
        (_, Some(IsrRemovalReason::LostRecords { log_end, .. })) => {
            format!("broker {id} lost records, and its log now ends at {log_end}")
        }
        (_, None) => "decided by the controller".to_owned(),
    }
}

/// Whether a change elects a leader that may lack committed records.
fn may_lose_records(node: &BrokerNode, before: &PartitionImage, change: &PartitionChange) -> bool {
    if change.recovery != Some(LeaderRecovery::Recovering) {
        return false;
    }

    // The controller must assume that an unclean shutdown lost records (KIP-966), but a kill loses none.
    let elected = change.leader.flatten();
    let was_in_sync = elected.is_some_and(|leader| before.last_known_elr.contains(&leader));
    !(was_in_sync && node.are_logs_intact)
}

/// The events that report a decision about one partition.
fn partition_change_events(
    (topic, partition): (String, klar_base::ids::PartitionIndex),
    before: &PartitionImage,
    after: &PartitionImage,
    unclean: bool,
    cause: &str,
) -> Vec<EventKind> {
    let mut emitted = Vec::new();
    if after.leader != before.leader || unclean {
        emitted.push(EventKind::LeaderElected {
            topic: topic.clone(),
            partition,
            from: before.leader,
            to: after.leader,
            epoch: after.leader_epoch,
            unclean,
            cause: cause.to_owned(),
        });
    }
    match (before.is_reassigning(), after.is_reassigning()) {
        (false, true) => emitted.push(EventKind::ReassignmentBegan {
            topic,
            partition,
            adding: after.adding.clone(),
            removing: after.removing.clone(),
            cause: cause.to_owned(),
        }),
        (true, false) => emitted.push(EventKind::ReassignmentEnded {
            topic,
            partition,
            replicas: after.replicas.clone(),
            cause: cause.to_owned(),
        }),
        _ => {}
    }
    emitted
}
