//! The demo that a question acts on: its clients and topics, and the commands that start its clients.
//!
//! Clients are started by applying a part of the demo's start file under the demo's name. They then belong to the demo,
//! and removing it stops them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_diagnosis::ReplicaSpreadPlan;
use klar_model::{
    ClusterSnapshot, Command, ConsumerSnapshot, CreatedResources, PartitionSnapshot, ProducerPlan,
    ProducerSnapshot, StartFrom,
};
use klar_start_file::StartFile;

use crate::restore::can_stop;

/// The name of the producer that writes one key.
pub(super) const HUGE_CUSTOMER: &str = "huge customer";

/// A demo scene, as far as questions need to know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WhatIfDemo {
    /// The name under which its start file was applied.
    pub name: &'static str,
    pub start_file: &'static str,
    /// A key of its first producer.
    pub huge_key: &'static str,
}

impl WhatIfDemo {
    /// Whether it was applied, and one of its producers still writes.
    pub fn is_running(&self, snapshot: &ClusterSnapshot) -> bool {
        !self.producers(snapshot).is_empty()
    }

    /// Whether it has created every topic that it writes to.
    pub fn owns_its_topics(&self, snapshot: &ClusterSnapshot) -> bool {
        let made = self
            .resources(snapshot)
            .map_or(&[][..], |made| &made.topics);
        self.producers(snapshot).iter().all(|producer| {
            let topic = snapshot.topic(&producer.plan.topic);
            topic.is_some_and(|topic| made.iter().any(|(_, id)| *id == topic.id))
        })
    }

    /// The names of its topics and groups.
    pub fn names(&self, snapshot: &ClusterSnapshot) -> BTreeSet<String> {
        let topics = self
            .producers(snapshot)
            .into_iter()
            .map(|producer| producer.plan.topic.as_str());
        let groups = self
            .consumers(snapshot)
            .into_iter()
            .filter_map(|consumer| consumer.plan.group());
        topics.chain(groups).map(str::to_owned).collect()
    }

    pub(super) fn resources<'a>(
        &self,
        snapshot: &'a ClusterSnapshot,
    ) -> Option<&'a CreatedResources> {
        snapshot.made.iter().find(|made| made.name == self.name)
    }

    /// Its running producers whose topics exist, oldest first.
    pub(super) fn producers<'a>(&self, snapshot: &'a ClusterSnapshot) -> Vec<&'a ProducerSnapshot> {
        let ids = self
            .resources(snapshot)
            .into_iter()
            .flat_map(|made| &made.producers);
        ids.filter_map(|id| snapshot.producer(*id))
            .filter(|producer| producer.running && snapshot.topic(&producer.plan.topic).is_some())
            .collect()
    }

    /// Its consumers that have not ended, oldest first.
    pub(super) fn consumers<'a>(&self, snapshot: &'a ClusterSnapshot) -> Vec<&'a ConsumerSnapshot> {
        let ids = self
            .resources(snapshot)
            .into_iter()
            .flat_map(|made| &made.consumers);
        ids.filter_map(|id| snapshot.consumer(*id))
            .filter(|consumer| can_stop(consumer.state))
            .collect()
    }

    fn writes_to(&self, snapshot: &ClusterSnapshot, topic: &str) -> bool {
        let producers = self.producers(snapshot);
        producers
            .iter()
            .any(|producer| producer.plan.topic == topic)
    }

    /// The partitions that it writes to, each with its topic.
    pub(super) fn partitions<'a>(
        &self,
        snapshot: &'a ClusterSnapshot,
    ) -> Vec<(&'a str, &'a PartitionSnapshot)> {
        let topics = snapshot.topics.iter();
        topics
            .filter(|topic| self.writes_to(snapshot, &topic.name))
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(move |partition| (topic.name.as_str(), partition))
            })
            .collect()
    }

    /// The moves that give the brokers added since `first` their share of its replicas. No other topic moves.
    pub(super) fn spread(
        &self,
        first: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) -> ReplicaSpreadPlan {
        let partitions = self.partitions(now);
        let brokers = now.brokers.iter().filter(|broker| {
            let mut all = partitions.iter();
            first.broker(broker.id).is_none()
                || all.any(|(_, partition)| partition.replica(broker.id).is_some())
        });
        let topics = now
            .topics
            .iter()
            .filter(|topic| self.writes_to(now, &topic.name));

        ReplicaSpreadPlan::new(&ClusterSnapshot {
            brokers: brokers.cloned().collect(),
            topics: topics.map(Arc::clone).collect(),
            ..ClusterSnapshot::default()
        })
    }

    /// Starts its producers of these names after `change` to their plans, in place of running ones that differ.
    pub(super) fn start_producers(
        &self,
        names: &[&str],
        change: impl Fn(&mut ProducerPlan),
    ) -> Command {
        let mut producers = self.read().producers;
        producers.retain(|producer| names.contains(&producer.plan.name.as_str()));
        for producer in &mut producers {
            change(&mut producer.plan);
        }
        self.apply(&StartFile {
            producers,
            ..StartFile::default()
        })
    }

    /// Starts as many consumers as the group needs to have this number.
    pub(super) fn start_consumers(&self, group: &str, members: usize) -> Command {
        let mut consumers = self.read().consumers;
        consumers.retain(|request| request.plan.group() == Some(group));
        for request in &mut consumers {
            request.members = u32::try_from(members).unwrap_or(1);
        }
        self.apply(&StartFile {
            consumers,
            ..StartFile::default()
        })
    }

    fn read(&self) -> StartFile {
        let (name, text) = (self.name.to_owned(), self.start_file.to_owned());
        // The demo was started from this text, so it is valid.
        StartFile::read(&StartFrom::Text { name, text }).unwrap_or_default()
    }

    fn apply(&self, part: &StartFile) -> Command {
        let (name, text) = (self.name.to_owned(), part.to_toml(&BTreeMap::new()));
        Command::ApplyStart {
            from: StartFrom::Text { name, text },
        }
    }
}
