//! Brings a cluster into shape for a question, and back into the shape that it had before.
//!
//! Both compare the newest snapshot with what is wanted, and return the next thing to do. So putting back works from any
//! moment of a question, and also after the user has broken more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_model::{ClusterSnapshot, Command, PartitionSnapshot};

use super::clients::ChangedClients;
use super::plan::{MIN_INSYNC_REPLICAS, WhatIfPlan};
use super::question::{RACKS, REPLICAS, WhatIfQuestion};
use crate::leaders::{RETURNING_LEADERS, is_led_by_preferred};
use crate::restore::next_broker_removal;
use crate::runner::{ActionRunner, NextStep};

/// How many new records show which partitions are being written to.
const SAMPLED_RECORDS: i64 = 20;
/// How long a question waits for them. It does not wait at all for producers that are too slow for that.
const SAMPLING_SECONDS: f64 = 3.0;

/// One aspect of the cluster. It returns `None` once that is as wanted.
pub(super) type SetupStage = fn(&WhatIfSetup, &ClusterSnapshot) -> Option<NextStep>;

pub(super) const PREPARATION: &[SetupStage] = &[
    WhatIfSetup::await_replicas,
    WhatIfSetup::give_racks,
    WhatIfSetup::add_brokers,
    WhatIfSetup::replicate,
    WhatIfSetup::spread_over_racks,
    WhatIfSetup::add_members,
    WhatIfSetup::await_groups,
    WhatIfSetup::await_new_records,
];

/// A question that has changed only clients leaves the replicas as the user has them.
const CLIENT_RESTORATION: &[SetupStage] = &[
    WhatIfSetup::end_faults,
    |setup, _| setup.runner.return_leaders(),
    WhatIfSetup::restore_producers,
    WhatIfSetup::restore_member_rates,
    WhatIfSetup::restore_commits,
    WhatIfSetup::remove_members,
    WhatIfSetup::restart_crashed,
    WhatIfSetup::await_groups,
];

const RESTORATION: &[SetupStage] = &[
    WhatIfSetup::end_faults,
    WhatIfSetup::restore_min_isr,
    WhatIfSetup::restore_producers,
    WhatIfSetup::restore_replicas,
    WhatIfSetup::remove_brokers,
    WhatIfSetup::await_replicas,
    WhatIfSetup::remove_racks,
    WhatIfSetup::restore_leaders,
    WhatIfSetup::await_groups,
    WhatIfSetup::await_writes,
];

/// Nobody watches the end of a resumed question, and a stop is waiting for it, so it does not wait for clients.
const RESUMED_RESTORATION: &[SetupStage] = &[
    WhatIfSetup::end_faults,
    WhatIfSetup::restore_min_isr,
    WhatIfSetup::restore_producers,
    WhatIfSetup::restore_member_rates,
    WhatIfSetup::restore_commits,
    WhatIfSetup::remove_members,
    WhatIfSetup::restart_crashed,
    WhatIfSetup::restore_replicas,
    WhatIfSetup::remove_brokers,
    WhatIfSetup::await_replicas,
    WhatIfSetup::restore_leaders,
];

/// The cluster before a question, and what has been changed since.
#[derive(Debug, Clone)]
pub(super) struct WhatIfSetup {
    pub plan: WhatIfPlan,
    pub runner: ActionRunner,
    pub clients: ChangedClients,
    /// The brokers that the question has added.
    pub added: BTreeSet<BrokerId>,
    /// It was rebuilt from the question's file.
    pub is_resumed: bool,
    has_set_racks: bool,
    /// The brokers that were started before the racks last changed.
    stale_racks: BTreeSet<BrokerId>,
    /// Each producer's acknowledged records when the last command was sent.
    acked: BTreeMap<u64, u64>,
}

impl WhatIfSetup {
    pub fn new(plan: WhatIfPlan, first: &Arc<ClusterSnapshot>) -> Self {
        WhatIfSetup {
            plan,
            runner: ActionRunner::new(first),
            clients: ChangedClients::default(),
            added: BTreeSet::new(),
            is_resumed: false,
            has_set_racks: false,
            stale_racks: BTreeSet::new(),
            acked: BTreeMap::new(),
        }
    }

    pub fn restoration(&self) -> &'static [SetupStage] {
        if self.is_resumed {
            RESUMED_RESTORATION
        } else if self.plan.question.is_about_partitions() {
            CLIENT_RESTORATION
        } else {
            RESTORATION
        }
    }

    /// Whether the user has deleted or replaced the topic.
    pub fn is_topic_gone(&self, now: &ClusterSnapshot) -> bool {
        let id = |snapshot: &ClusterSnapshot| {
            snapshot
                .topic(&self.plan.subject.topic)
                .map(|topic| topic.id)
        };
        id(now) != id(&self.runner.first)
    }

    /// Records a command that has succeeded.
    pub fn record(&mut self, command: &Command, now: &ClusterSnapshot) {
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

    pub fn await_replicas(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let is_needed =
            |id: BrokerId| self.runner.first.broker(id).is_some() || self.added.contains(&id);
        let mut brokers = now.brokers.iter();
        if let Some(broker) = brokers.find(|broker| is_needed(broker.id) && !broker.is_in_use()) {
            return Some(NextStep::wait(format!("waiting for broker {}", broker.id)));
        }

        let is_in_sync = |partition: &PartitionSnapshot| {
            partition.has_live_leader()
                && partition.isr.len() == partition.replicas.len()
                && !partition.is_reassigning()
        };
        let behind = now
            .topics
            .iter()
            .find(|topic| !topic.partitions.iter().all(is_in_sync))?;
        Some(NextStep::wait(format!(
            "waiting for the replicas of {} to catch up",
            behind.name
        )))
    }

    /// Restarts one broker at a time. The stage before this one lets it catch up.
    fn give_racks(&self, _now: &ClusterSnapshot) -> Option<NextStep> {
        if self.plan.missing.needs_racks && !self.has_set_racks {
            let racks = Some(RACKS.to_owned());
            return Some(NextStep::send(
                "naming the racks",
                Command::SetRacks { racks },
            ));
        }

        let broker = *self.stale_racks.first()?;
        let caption =
            format!("restarting broker {broker}, because a broker reads its rack when it starts");
        Some(NextStep::send(caption, Command::RestartBroker { broker }))
    }

    fn add_brokers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let is_short =
            now.brokers.len() < self.runner.first.brokers.len() + self.plan.missing.count;
        is_short.then(|| NextStep::send("adding a broker", Command::AddBroker))
    }

    /// Gives partitions followers. The leaders begin at the second broker, because the first may be the only controller.
    fn replicate(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let topic = &self.plan.subject.topic;
        let mut partitions = Vec::from_iter(self.plan.subject.partitions(&self.runner.first));
        partitions.retain(|was| self.plan.replicates && was.replicas.len() == 1);

        let (mut assignments, mut is_balanced) = (Vec::new(), true);
        for (turn, was) in partitions.into_iter().enumerate() {
            let is = now.partition(topic, was.index)?;
            let brokers = now.brokers.iter().cycle().skip(turn + 1).take(REPLICAS);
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
                .then(|| NextStep::send("spreading the leaders", Command::RebalanceLeaders));
        }
        Some(NextStep::send(
            "giving each partition three replicas",
            Command::ReassignPartitions { assignments },
        ))
    }

    fn spread_over_racks(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        if self.plan.question != WhatIfQuestion::RackFails {
            return None;
        }

        let plan = self.plan.subject.spread(&self.runner.first, now);
        if self.plan.missing.count > 0 && !plan.moves.is_empty() {
            return Some(NextStep::send(
                "moving replicas to the new brokers",
                plan.command(),
            ));
        }
        // The restarts have left the leaders on the brokers that restarted first.
        let partitions = self.plan.subject.partitions(now);
        let is_balanced = partitions.iter().all(is_led_by_preferred);
        (self.has_set_racks && !is_balanced)
            .then(|| NextStep::send("spreading the leaders", Command::RebalanceLeaders))
    }

    /// Some partitions may get no records, and a failover shows more on one that does.
    fn await_new_records(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let first = &self.runner.first;
        let written = |snapshot: &ClusterSnapshot| -> i64 {
            let partitions = self.plan.subject.partitions(snapshot).iter();
            partitions.map(|partition| partition.high_watermark.0).sum()
        };
        let seconds = now.time.since_us(first.time) as f64 / 1e6;

        let is_early = self.plan.question.is_disruptive()
            && self.plan.subject.rate(now) * SAMPLING_SECONDS >= SAMPLED_RECORDS as f64
            && seconds < SAMPLING_SECONDS
            && written(now) - written(first) < SAMPLED_RECORDS;
        is_early.then(|| NextStep::wait("choosing a partition"))
    }

    fn restore_min_isr(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let name = self.plan.subject.topic.clone();
        let own_value = |snapshot: &ClusterSnapshot| {
            let config = snapshot.topic(&name)?.config(MIN_INSYNC_REPLICAS)?;
            Some(config.set.then(|| config.value.clone()))
        };
        let was = own_value(&self.runner.first)?;
        if self.plan.min_isr.is_none() || own_value(now)? == was {
            return None;
        }

        let configs = vec![(MIN_INSYNC_REPLICAS.to_owned(), was)];
        Some(NextStep::send(
            "setting min.insync.replicas back",
            Command::AlterTopic { name, configs },
        ))
    }

    fn end_faults(&self, _now: &ClusterSnapshot) -> Option<NextStep> {
        // This comes first, so that a killed broker needs only one restart.
        if self.has_set_racks {
            return Some(NextStep::send(
                "removing the racks",
                Command::SetRacks { racks: None },
            ));
        }

        self.runner.end_faults()
    }

    /// Each of the topic's partitions as it was and as it is, unless the user has replaced the topic.
    fn partition_pairs<'a>(
        &'a self,
        now: &'a ClusterSnapshot,
    ) -> Vec<(&'a PartitionSnapshot, &'a PartitionSnapshot)> {
        if self.is_topic_gone(now) {
            return Vec::new();
        }
        let before = self.plan.subject.partitions(&self.runner.first).iter();
        before.zip(self.plan.subject.partitions(now)).collect()
    }

    fn restore_replicas(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        const CAPTION: &str = "moving the replicas back";
        let pairs = self.partition_pairs(now);
        let moved = pairs
            .iter()
            .filter(|(was, is)| was.target_replicas() != is.target_replicas());
        let assignments: Vec<_> = moved
            .map(|(was, _)| {
                (
                    self.plan.subject.topic.clone(),
                    was.index,
                    was.target_replicas(),
                )
            })
            .collect();

        if assignments.is_empty() {
            return pairs
                .iter()
                .any(|(_, is)| is.is_reassigning())
                .then(|| NextStep::wait(CAPTION));
        }
        Some(NextStep::send(
            CAPTION,
            Command::ReassignPartitions { assignments },
        ))
    }

    fn remove_brokers(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        // Brokers that the user has added stay.
        let command = next_broker_removal(&self.added, now)?;
        Some(NextStep::send("removing the added brokers", command))
    }

    fn remove_racks(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        let mut stale = self.stale_racks.iter().copied();
        let broker = stale.find(|id| {
            now.broker(*id).is_some() && now.rack_of(*id) != self.runner.first.rack_of(*id)
        })?;
        let caption = format!("restarting broker {broker} without its rack");
        Some(NextStep::send(caption, Command::RestartBroker { broker }))
    }

    fn restore_leaders(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        if let Some(step) = self.runner.return_leaders() {
            return Some(step);
        }

        // Electing a leader that was not the preferred one reorders the replicas, which their stage then undoes.
        let pairs = self.partition_pairs(now);
        let (was, _) = pairs
            .into_iter()
            .find(|(was, is)| was.leader.is_some() && was.leader != is.leader)?;
        let elect = Command::ElectLeader {
            topic: self.plan.subject.topic.clone(),
            partition: was.index,
            broker: was.leader?,
            unclean: false,
        };
        Some(NextStep::send(RETURNING_LEADERS, elect))
    }

    fn await_writes(&self, now: &ClusterSnapshot) -> Option<NextStep> {
        if self.is_topic_gone(now) {
            return None;
        }

        let mut producers = self.plan.subject.producers(now).into_iter();
        let stuck = producers.find(|producer| {
            // One that has never written may never do so.
            (1..=self.acked.get(&producer.id).copied().unwrap_or(0)).contains(&producer.acked)
        })?;
        Some(NextStep::wait(format!(
            "waiting for {} to write",
            stuck.plan.name
        )))
    }
}
