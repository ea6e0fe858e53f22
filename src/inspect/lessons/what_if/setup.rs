//! Brings a cluster into shape for a question, and back into the shape that it had before.
//!
//! Both compare the newest snapshot with what is wanted, and return the next thing to do. So putting back works from any
//! moment of a question, and also after the user has broken more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, Command, ConsumerSnapshot, PartitionSnapshot};

use super::demo::{HUGE_CUSTOMER, WhatIfDemo};
use super::question::{MissingBrokers, RACKS, REPLICAS, WhatIfQuestion};
use crate::restore::LessonChanges;

/// How many new records show which partitions are being written to.
const SAMPLED_RECORDS: i64 = 20;

/// The next thing to do, or without a command, to wait for.
pub(super) struct NextStep {
    pub caption: String,
    pub command: Option<Command>,
}

fn send(caption: impl Into<String>, command: Command) -> NextStep {
    NextStep {
        caption: caption.into(),
        command: Some(command),
    }
}

fn wait(caption: impl Into<String>) -> NextStep {
    NextStep {
        caption: caption.into(),
        command: None,
    }
}

/// One aspect of the cluster. It returns `None` once that is as wanted.
pub(super) type Stage = fn(&WhatIfSetup, &ClusterSnapshot) -> Option<NextStep>;

pub(super) const PREPARATION: &[Stage] = &[
    WhatIfSetup::await_replicas,
    WhatIfSetup::give_racks,
    WhatIfSetup::add_brokers,
    WhatIfSetup::replicate,
    WhatIfSetup::spread_over_racks,
    WhatIfSetup::await_groups,
    WhatIfSetup::await_new_records,
];

/// A question that has changed only clients leaves the brokers as the user has them.
const CLIENT_RESTORATION: &[Stage] = &[
    WhatIfSetup::restore_producers,
    WhatIfSetup::restore_consumers,
    WhatIfSetup::await_groups,
];

const RESTORATION: &[Stage] = &[
    WhatIfSetup::end_faults,
    WhatIfSetup::restore_producers,
    WhatIfSetup::restore_consumers,
    WhatIfSetup::restore_replicas,
    WhatIfSetup::remove_brokers,
    WhatIfSetup::await_replicas,
    WhatIfSetup::remove_racks,
    WhatIfSetup::restore_leaders,
    WhatIfSetup::await_groups,
    WhatIfSetup::await_writes,
];

/// The cluster before a question, and what has been changed since.
#[derive(Debug, Clone)]
pub(super) struct WhatIfSetup {
    pub question: WhatIfQuestion,
    pub demo: WhatIfDemo,
    pub first: Arc<ClusterSnapshot>,
    missing: MissingBrokers,
    changes: LessonChanges,
    /// The brokers that the question has added.
    pub added: BTreeSet<BrokerId>,
    has_set_racks: bool,
    /// The brokers that were started before the racks last changed.
    stale_racks: BTreeSet<BrokerId>,
    /// Each producer's acknowledged records when the last command was sent.
    acked: BTreeMap<u64, u64>,
}

impl WhatIfSetup {
    pub fn new(question: WhatIfQuestion, demo: WhatIfDemo, first: &Arc<ClusterSnapshot>) -> Self {
        let mut changes = LessonChanges::default();
        if question.is_disruptive() {
            // No replica could catch up after a fault that the user has added.
            changes = LessonChanges::with_fault_buttons();
            changes.record(&Command::FreezeReplication).ok();
        }

        WhatIfSetup {
            question,
            demo,
            first: Arc::clone(first),
            missing: question.missing_brokers(first),
            changes,
            added: BTreeSet::new(),
            has_set_racks: false,
            stale_racks: BTreeSet::new(),
            acked: BTreeMap::new(),
        }
    }

    pub fn restoration(&self) -> &'static [Stage] {
        if self.question.is_disruptive() || self.missing.count > 0 {
            RESTORATION
        } else {
            CLIENT_RESTORATION
        }
    }

    /// Records a command that has succeeded.
    pub fn record(&mut self, command: &Command, now: &ClusterSnapshot) {
        // What a lesson could not undo has a stage of its own here.
        self.changes.record(command).ok();
        self.acked = now
            .producers
            .iter()
            .map(|producer| (producer.id, producer.acked))
            .collect();

        match command {
            Command::AddBroker => self
                .added
                .extend(now.brokers.last().map(|broker| broker.id)),
            Command::SetRacks { racks } => {
                self.has_set_racks = racks.is_some();
                self.stale_racks = now.brokers.iter().map(|broker| broker.id).collect();
            }
            Command::RestartBroker { broker } | Command::RemoveBroker { broker } => {
                self.stale_racks.remove(broker);
            }
            _ => {}
        }
    }

    fn await_replicas(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let is_needed = |id: BrokerId| self.first.broker(id).is_some() || self.added.contains(&id);
        let mut brokers = now.brokers.iter();
        if let Some(broker) = brokers.find(|broker| is_needed(broker.id) && !broker.is_in_use()) {
            return Some(wait(format!("waiting for broker {}", broker.id)));
        }

        let is_in_sync = |partition: &PartitionSnapshot| {
            partition.has_live_leader()
                && partition.isr.len() == partition.replicas.len()
                && !is_moving(partition)
        };
        let behind = now
            .topics
            .iter()
            .find(|topic| !topic.partitions.iter().all(is_in_sync))?;
        Some(wait(format!(
            "waiting for the replicas of {} to catch up",
            behind.name
        )))
    }

    /// Restarts one broker at a time. The stage before this one lets it catch up.
    fn give_racks(&self, _now: &ClusterSnapshot) -> Option<NextStep> {
        if self.missing.needs_racks && !self.has_set_racks {
            let racks = Some(RACKS.to_owned());
            return Some(send("naming the racks", Command::SetRacks { racks }));
        }

        let broker = *self.stale_racks.first()?;
        let caption =
            format!("restarting broker {broker}, because a broker reads its rack when it starts");
        Some(send(caption, Command::RestartBroker { broker }))
    }

    fn add_brokers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let is_short = now.brokers.len() < self.first.brokers.len() + self.missing.count;
        is_short.then(|| send("adding a broker", Command::AddBroker))
    }

    /// Gives a demo that began on fewer brokers enough replicas, and every broker something to lead.
    fn replicate(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let mut partitions = self.demo.partitions(&self.first);
        partitions
            .retain(|(_, was)| self.question.is_disruptive() && was.replicas.len() < REPLICAS);

        let (mut assignments, mut is_balanced) = (Vec::new(), true);
        for (turn, (topic, was)) in partitions.into_iter().enumerate() {
            let is = now.partition(topic, was.index)?;
            let brokers = now.brokers.iter().cycle().skip(turn).take(REPLICAS);
            if is.replicas.len() < REPLICAS {
                assignments.push((
                    topic.to_owned(),
                    is.index,
                    brokers.map(|broker| broker.id).collect(),
                ));
            }
            is_balanced &= is_led_by_preferred(is);
        }

        if assignments.is_empty() {
            return (!is_balanced)
                .then(|| send("spreading the leaders", Command::RebalanceLeaders));
        }
        Some(send(
            "giving each partition three replicas",
            Command::ReassignPartitions { assignments },
        ))
    }

    fn spread_over_racks(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        if self.question != WhatIfQuestion::RackFails {
            return None;
        }

        let plan = self.demo.spread(&self.first, now);
        if self.missing.count > 0 && !plan.moves.is_empty() {
            return Some(send("moving replicas to the new brokers", plan.command()));
        }
        // The restarts have left the leaders on the brokers that restarted first.
        let partitions = self.demo.partitions(now);
        let is_balanced = partitions
            .iter()
            .all(|(_, partition)| is_led_by_preferred(partition));
        (self.has_set_racks && !is_balanced)
            .then(|| send("spreading the leaders", Command::RebalanceLeaders))
    }

    fn await_groups(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let consumers = self.demo.consumers(now);
        let outside = consumers
            .into_iter()
            .find(|consumer| !is_stable_member(consumer, now))?;
        Some(wait(format!(
            "waiting for {} to rebalance",
            outside.plan.group()?
        )))
    }

    /// After partitions were added, some may get no records any more. The script must not wait for those.
    fn await_new_records(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let producers = self.demo.producers(now);
        let topic = &producers.first()?.plan.topic;
        let written = |snapshot: &ClusterSnapshot| -> i64 {
            let partitions = snapshot
                .topic(topic)
                .into_iter()
                .flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.high_watermark.0).sum()
        };

        let is_early =
            self.question.is_disruptive() && written(now) - written(&self.first) < SAMPLED_RECORDS;
        is_early.then(|| wait("choosing a partition"))
    }

    fn end_faults(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        // This comes first, so that a killed broker needs only one restart.
        if self.has_set_racks {
            return Some(send(
                "removing the racks",
                Command::SetRacks { racks: None },
            ));
        }

        let Some(command) = self.changes.next_restore_command(&self.first, now) else {
            return self
                .changes
                .is_settling(now)
                .then(|| wait("waiting for the brokers"));
        };
        let caption = match &command {
            Command::RestartBroker { broker } => format!("restarting broker {broker}"),
            Command::HealLink { a, b } => format!("healing the link between brokers {a} and {b}"),
            _ => "ending the faults".to_owned(),
        };
        Some(send(caption, command))
    }

    fn restore_producers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        // A demo that the user has removed meanwhile stays removed.
        self.demo.resources(now)?;
        let running = self.demo.producers(now);
        if let Some(huge) = running
            .iter()
            .find(|producer| producer.plan.name == HUGE_CUSTOMER)
        {
            return Some(send(
                "stopping the huge customer",
                Command::StopProducer { id: huge.id },
            ));
        }

        let mut missing = self.demo.producers(&self.first);
        missing.retain(|was| {
            let mut all = now.producers.iter();
            now.topic(&was.plan.topic).is_some() && !all.any(|is| is.running && is.plan == was.plan)
        });
        let names: Vec<&str> = missing.iter().map(|was| was.plan.name.as_str()).collect();
        let caption = format!("starting {} as before", names.first()?);
        Some(send(caption, self.demo.start_producers(&names, |_| {})))
    }

    fn restore_consumers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        self.demo.resources(now)?;
        self.demo
            .consumers(&self.first)
            .into_iter()
            .find_map(|was| {
                let count = |snapshot: &ClusterSnapshot| {
                    let all = snapshot.consumers.iter();
                    all.filter(|other| other.state.is_alive() && other.plan == was.plan)
                        .count()
                };
                let (group, members) = (was.plan.group()?, count(&self.first));
                let caption = format!("starting a new member of {group}");
                (count(now) < members)
                    .then(|| send(caption, self.demo.start_consumers(group, members)))
            })
    }

    /// The demo's partitions that still exist: the topic, then each as it was and as it is.
    fn partition_pairs<'a>(
        &'a self,
        now: &'a ClusterSnapshot,
    ) -> Vec<(&'a str, &'a PartitionSnapshot, &'a PartitionSnapshot)> {
        let id =
            |snapshot: &ClusterSnapshot, topic: &str| snapshot.topic(topic).map(|topic| topic.id);
        let partitions = self.demo.partitions(&self.first).into_iter();
        partitions
            .filter(|(topic, _)| id(now, topic) == id(&self.first, topic))
            .filter_map(|(topic, was)| Some((topic, was, now.partition(topic, was.index)?)))
            .collect()
    }

    fn restore_replicas(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        const CAPTION: &str = "moving the replicas back";
        let pairs = self.partition_pairs(now);
        let moved = pairs
            .iter()
            .filter(|(_, was, is)| target_replicas(was) != target_replicas(is));
        let assignments: Vec<_> = moved
            .map(|(topic, was, _)| ((*topic).to_owned(), was.index, target_replicas(was)))
            .collect();

        if assignments.is_empty() {
            return pairs
                .iter()
                .any(|(_, _, is)| is_moving(is))
                .then(|| wait(CAPTION));
        }
        Some(send(CAPTION, Command::ReassignPartitions { assignments }))
    }

    fn remove_brokers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        // Brokers that the user has added stay.
        let kept = now
            .brokers
            .iter()
            .filter(|broker| !self.added.contains(&broker.id));
        let kept = ClusterSnapshot {
            brokers: kept.cloned().collect(),
            ..ClusterSnapshot::default()
        };
        let command = self
            .changes
            .next_broker_removal(&BTreeSet::new(), &kept, now)?;
        Some(send("removing the added brokers", command))
    }

    fn remove_racks(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let mut stale = self.stale_racks.iter().copied();
        let broker = stale
            .find(|id| now.broker(*id).is_some() && now.rack_of(*id) != self.first.rack_of(*id))?;
        let caption = format!("restarting broker {broker} without its rack");
        Some(send(caption, Command::RestartBroker { broker }))
    }

    fn restore_leaders(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        const CAPTION: &str = "giving the partitions back to their leaders";
        let is_displaced = now.topics.iter().any(|topic| {
            topic.partitions.iter().any(|is| {
                let was = self.first.partition(&topic.name, is.index);
                was.is_some_and(is_led_by_preferred) && !is_led_by_preferred(is)
            })
        });
        // This also returns the coordinators, but it affects every topic, as only a fault did.
        if is_displaced && self.question.is_disruptive() {
            return Some(send(CAPTION, Command::RebalanceLeaders));
        }

        // Electing a leader that was not the preferred one reorders the replicas, which their stage then undoes.
        let pairs = self.partition_pairs(now);
        let (topic, was, _) = pairs
            .into_iter()
            .find(|(_, was, is)| was.leader.is_some() && was.leader != is.leader)?;
        let elect = Command::ElectLeader {
            topic: topic.to_owned(),
            partition: was.index,
            broker: was.leader?,
            unclean: false,
        };
        Some(send(CAPTION, elect))
    }

    fn await_writes(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let mut producers = self.demo.producers(now).into_iter();
        let stuck = producers.find(|producer| {
            producer.acked <= self.acked.get(&producer.id).copied().unwrap_or(0)
        })?;
        Some(wait(format!("waiting for {} to write", stuck.plan.name)))
    }
}

fn is_moving(partition: &PartitionSnapshot) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}

fn is_led_by_preferred(partition: &PartitionSnapshot) -> bool {
    partition.leader == partition.replicas.first().map(|replica| replica.broker)
}

/// The replicas once a reassignment has completed, the preferred leader first.
fn target_replicas(partition: &PartitionSnapshot) -> Vec<BrokerId> {
    let brokers = partition.replicas.iter().map(|replica| replica.broker);
    brokers
        .filter(|id| !partition.removing.contains(id))
        .collect()
}

fn is_stable_member(consumer: &ConsumerSnapshot, now: &ClusterSnapshot) -> bool {
    let Some(name) = consumer.plan.group() else {
        return true;
    };
    let (Some(group), Some(own)) = (now.group(name), &consumer.member) else {
        return false;
    };
    let is_member = group.members.iter().any(|member| member.id == own.id);
    is_member && group.state == "Stable" && !group.orphaned
}
