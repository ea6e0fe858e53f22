//! Emits the events for a metadata record, including the reason why a replica left the ISR.
//!
//! `control/telling` describes which broker emits which event.

use std::collections::BTreeSet;

use crate::control::telling::Telling;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::state::Broker;
use klar_base::ids::{BrokerId, Offset, Time};
use klar_inspect::EventKind;
use klar_replica::Leaving;
use klar_state::metadata::{LeaderRecovery, PartitionChange, PartitionImage, Record};

/// Reports a record that is about to be applied. `cause` is there if this controller decided it.
pub(super) fn tell_record(
    broker: &mut Broker,
    now: Time,
    offset: Offset,
    record: &Record,
    cause: Option<&str>,
    telling: &mut Telling,
) {
    if let Record::PartitionChange {
        topic,
        index,
        change,
    } = record
    {
        tell_partition_change(
            broker,
            now,
            offset,
            (*topic, index.0),
            change,
            cause,
            telling,
        );
    } else if let Some(cause) = cause {
        broker
            .control
            .tell_broker_record(&mut broker.node, record, cause);
    }
}

fn tell_partition_change(
    broker: &mut Broker,
    now: Time,
    offset: Offset,
    key: PartitionKey,
    change: &PartitionChange,
    cause: Option<&str>,
    telling: &mut Telling,
) {
    let index = klar_base::ids::PartitionIndex(key.1);
    let Some(topic) = broker.node.image.topic(key.0) else {
        return;
    };
    let Some(before) = topic.partition(index).cloned() else {
        return;
    };
    let after = before.changed_by(change);
    if let Some(cause) = cause {
        let place = (topic.name.clone(), index);
        for kind in decided(place, &before, &after, change, cause) {
            if telling.admits(cause) {
                broker.node.note(kind);
            }
        }
    }
    if broker.node.tells_isr(offset, &after) {
        tell_isr(
            &mut broker.node,
            &mut broker.replicas,
            now,
            key,
            &before,
            &after,
            telling,
        );
    }
}

fn tell_isr(
    node: &mut Node,
    replicas: &mut Replicas,
    now: Time,
    key: PartitionKey,
    before: &PartitionImage,
    after: &PartitionImage,
    telling: &mut Telling,
) {
    let was: BTreeSet<BrokerId> = before.isr.iter().copied().collect();
    let is: BTreeSet<BrokerId> = after.isr.iter().copied().collect();
    if was == is {
        return;
    }
    let left = was.difference(&is);
    let left = left.map(|id| why_left(node, replicas, now, key, *id, after));
    let joined = is.difference(&was);
    let joined = joined.map(|id| {
        if Some(*id) == after.leader {
            format!("broker {id} leads")
        } else {
            format!("broker {id} has caught up")
        }
    });
    let cause = left.chain(joined).collect::<Vec<_>>().join(", ");
    replicas.forget_leaving(key);
    let topic = node.image.topic(key.0).map(|topic| topic.name.clone());
    if let Some(topic) = topic
        && telling.admits(&cause)
    {
        node.note(EventKind::IsrChanged {
            topic,
            partition: klar_base::ids::PartitionIndex(key.1),
            from: was.into_iter().collect(),
            to: is.into_iter().collect(),
            cause,
        });
    }
}

/// Why a replica has left the ISR. The image already has what was decided about its broker.
fn why_left(
    node: &Node,
    replicas: &Replicas,
    now: Time,
    key: PartitionKey,
    id: BrokerId,
    after: &PartitionImage,
) -> String {
    let leaving = replicas.why_leaving(key, id);
    match (node.image.broker(id), leaving) {
        (None, _) => format!("broker {id} is not registered any more"),
        (Some(broker), _) if broker.fenced => format!("broker {id} is fenced"),
        (Some(broker), _) if broker.in_controlled_shutdown => format!("broker {id} stops"),
        _ if !after.replicas.contains(&id) => {
            format!("broker {id} is no replica any more")
        }
        (_, Some(Leaving::Behind { caught_up })) => match caught_up {
            Some(at) => {
                let behind_ms = now.since_us(*at) / 1_000;
                let limit = node.number("replica.lag.time.max.ms");
                format!(
                    "broker {id} had not everything for {behind_ms} ms, more than replica.lag.time.max.ms = {limit}"
                )
            }
            None => format!("broker {id} never had everything"),
        },
        (_, Some(Leaving::LostRecords { log_end, .. })) => {
            format!("broker {id} has lost records and ends at {log_end} now")
        }
        (_, None) => "the controller decided so".to_owned(),
    }
}

/// The events with which the controller reports a change to one partition.
fn decided(
    (topic, partition): (String, klar_base::ids::PartitionIndex),
    before: &PartitionImage,
    after: &PartitionImage,
    change: &PartitionChange,
    cause: &str,
) -> Vec<EventKind> {
    let mut told = Vec::new();
    let unclean = change.recovery == Some(LeaderRecovery::Recovering);
    if after.leader != before.leader || unclean {
        told.push(EventKind::LeaderElected {
            topic: topic.clone(),
            partition,
            from: before.leader,
            to: after.leader,
            epoch: after.leader_epoch,
            unclean,
            cause: cause.to_owned(),
        });
    }
    match (before.is_moving(), after.is_moving()) {
        (false, true) => told.push(EventKind::ReassignmentBegan {
            topic,
            partition,
            adding: after.adding.clone(),
            removing: after.removing.clone(),
            cause: cause.to_owned(),
        }),
        (true, false) => told.push(EventKind::ReassignmentEnded {
            topic,
            partition,
            replicas: after.replicas.clone(),
            cause: cause.to_owned(),
        }),
        _ => {}
    }
    told
}
