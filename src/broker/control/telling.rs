//! Reports the events that follow from committed metadata, each with its cause.
//!
//! Each event is reported once in the cluster. The controller reports a decision when it applies it, with its cause;
//! decisions of an earlier controller are not reported, because their causes are lost. A partition's leader reports
//! changes of the in-sync replicas, because it knows how far its followers were. No broker reports what was decided
//! before its own registration: that is history being read again.

use super::Control;
use crate::node::Node;
use klar_base::ids::Offset;
use klar_inspect::EventKind;
use klar_state::metadata::{BrokerImage, PartitionImage, Record, Resource};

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
    pub(crate) fn admits(&mut self, cause: &str) -> bool {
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
    pub(crate) fn tell_broker_record(&mut self, node: &mut Node, record: &Record, cause: &str) {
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
    pub(crate) fn end_telling(&mut self, telling: Telling) {
        let Telling { untold, cause, .. } = telling;
        if untold > 0 {
            let count = untold;
            self.note(EventKind::MorePartitionsChanged { count, cause });
        }
    }

    /// Reports a change to an existing topic's configuration, before it is applied.
    pub(crate) fn note_config_change(&mut self, record: &Record, cause: &str) {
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
    pub(crate) fn tells_isr(&self, offset: Offset, after: &PartitionImage) -> bool {
        let registered = self.epoch;
        // A broker epoch is the offset of the registration.
        let is_news = registered.is_some_and(|epoch| offset.0 > epoch.0);
        is_news && after.leader == Some(self.config.id)
    }
}
