//! Reports the events that follow from committed metadata, each with its cause.
//!
//! Each event is reported once in the cluster. The controller reports a decision when it applies it, with its cause;
//! decisions of an earlier controller are not reported, because their causes are lost. A partition's leader reports
//! changes of the in-sync replicas, because it knows how far its followers were. No broker reports what was decided
//! before its own registration: that is history being read again.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, Offset, Time};
use klar_inspect::EventKind;
use klar_replica::Leaving;
use klar_state::metadata::{
    BrokerImage, LeaderRecovery, PartitionChange, PartitionImage, Record, Resource,
};

use super::Control;
use crate::Broker;
use crate::node::Node;
use crate::replicas::partition::PartitionKey;

/// Partitions that one step of applied metadata reports one by one.
const PARTITIONS_TOLD: u64 = 256;

/// What one step of applied metadata has reported.
#[derive(Debug, Default)]
pub(crate) struct Telling {
    told: u64,
    untold: u64,
    /// Of the first event that was left out.
    cause: String,
}

impl Telling {
    /// Whether another event about a partition may be reported.
    fn admits(&mut self, cause: &str) -> bool {
        if self.told < PARTITIONS_TOLD {
            self.told += 1;
            return true;
        }
        if self.untold == 0 {
            cause.clone_into(&mut self.cause);
        }
        self.untold += 1;
        false
    }
}

impl Control {
    fn tell_broker_record(&mut self, node: &mut Node, record: &Record, cause: &str) {
        let cause = cause.to_owned();
        match record {
            Record::RegisterBroker(broker) => self.tell_registration(node, broker),
            Record::UnregisterBroker { id, .. } => {
                node.note(EventKind::BrokerUnregistered {
                    subject: *id,
                    cause,
                });
            }
            Record::BrokerChange {
                id,
                fenced,
                in_controlled_shutdown,
                ..
            } => {
                let Some(before) = node.image.broker(*id) else {
                    return;
                };
                let (subject, was_fenced, was_stopping) =
                    (*id, before.fenced, before.in_controlled_shutdown);
                if *in_controlled_shutdown && !was_stopping {
                    let cause = cause.clone();
                    node.note(EventKind::ShutdownBegan { subject, cause });
                }
                match fenced {
                    Some(true) if !was_fenced => {
                        node.note(EventKind::BrokerFenced { subject, cause });
                    }
                    Some(false) if was_fenced => {
                        node.note(EventKind::BrokerUnfenced { subject, cause });
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    fn tell_registration(&mut self, node: &mut Node, broker: &BrokerImage) {
        if self.is_lone {
            // It could only report on itself.
            return;
        }
        let before = node.image.broker(broker.id).map(|before| before.epoch);
        let cause = match before {
            Some(epoch) if epoch == broker.epoch => return,
            Some(_) => "it has started again",
            None => "it is new in the cluster",
        };
        node.note(EventKind::BrokerRegistered {
            subject: broker.id,
            epoch: broker.epoch,
            cause: cause.to_owned(),
        });
    }
}

impl Node {
    /// Reports how many events were left out.
    pub(super) fn end_telling(&mut self, telling: Telling) {
        let Telling { untold, cause, .. } = telling;
        if untold > 0 {
            let count = untold;
            self.note(EventKind::MorePartitionsChanged { count, cause });
        }
    }

    /// Reports a change to an existing topic's configuration, before it is applied.
    pub(super) fn note_config_change(&mut self, record: &Record, cause: &str) {
        let Record::Config {
            resource: Resource::Topic(topic),
            name,
            value,
        } = record
        else {
            return;
        };
        let Some(image) = self.image.topic_named(topic) else {
            return;
        };
        // Part of creating the topic, which TopicCreated reports.
        if image.partitions.is_empty() {
            return;
        }
        let effective = |overrides: &std::collections::BTreeMap<String, String>| {
            let row = klar_state::metadata::configs::topic_row(name)?;
            self.settings
                .topic_config(&self.image, overrides, row)
                .value
        };
        let from = effective(&image.configs).unwrap_or_default();
        let to = match value {
            Some(value) => value.clone(),
            None => effective(&Default::default()).unwrap_or_default(),
        };
        self.note(EventKind::ConfigChanged {
            topic: topic.clone(),
            key: name.clone(),
            from,
            to,
            cause: cause.to_owned(),
        });
    }

    /// Whether this broker reports changes of a partition's in-sync replicas.
    fn tells_isr(&self, offset: Offset, after: &PartitionImage) -> bool {
        let registered = self.epoch;
        // A broker epoch is the offset of the registration.
        let is_news = registered.is_some_and(|epoch| offset.0 > epoch.0);
        is_news && after.leader == Some(self.config.id)
    }
}

impl Broker {
    /// Reports a record that is about to be applied. `cause` is there if this controller decided it.
    pub(super) fn tell_record(
        &mut self,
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
            self.tell_partition_change(now, offset, (*topic, index.0), change, cause, telling);
        } else if let Some(cause) = cause {
            self.control
                .tell_broker_record(&mut self.node, record, cause);
        }
    }

    fn tell_partition_change(
        &mut self,
        now: Time,
        offset: Offset,
        key: PartitionKey,
        change: &PartitionChange,
        cause: Option<&str>,
        telling: &mut Telling,
    ) {
        let index = klar_base::ids::PartitionIndex(key.1);
        let Some(topic) = self.node.image.topic(key.0) else {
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
                    self.node.note(kind);
                }
            }
        }
        if self.node.tells_isr(offset, &after) {
            self.tell_isr(now, key, &before, &after, telling);
        }
    }

    fn tell_isr(
        &mut self,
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
        let left = left.map(|id| self.why_left(now, key, *id, after));
        let joined = is.difference(&was);
        let joined = joined.map(|id| {
            if Some(*id) == after.leader {
                format!("broker {id} leads")
            } else {
                format!("broker {id} has caught up")
            }
        });
        let cause = left.chain(joined).collect::<Vec<_>>().join(", ");
        self.replicas.forget_leaving(key);
        let topic = self.node.image.topic(key.0).map(|topic| topic.name.clone());
        if let Some(topic) = topic
            && telling.admits(&cause)
        {
            self.node.note(EventKind::IsrChanged {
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
        &self,
        now: Time,
        key: PartitionKey,
        id: BrokerId,
        after: &PartitionImage,
    ) -> String {
        let leaving = self.replicas.why_leaving(key, id);
        match (self.node.image.broker(id), leaving) {
            (None, _) => format!("broker {id} is not registered any more"),
            (Some(broker), _) if broker.fenced => format!("broker {id} is fenced"),
            (Some(broker), _) if broker.in_controlled_shutdown => format!("broker {id} stops"),
            _ if !after.replicas.contains(&id) => {
                format!("broker {id} is no replica any more")
            }
            (_, Some(Leaving::Behind { caught_up })) => match caught_up {
                Some(at) => {
                    let behind_ms = now.since_us(*at) / 1_000;
                    let limit = self.node.number("replica.lag.time.max.ms");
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
