//! The demo that a question acts on: its clients and topics, and the commands that start its clients.
//!
//! Clients are started by applying a part of the demo's start file under the demo's name. They then belong to the demo,
//! and removing it stops them.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_diagnosis::ReplicaSpreadPlan;
use klar_model::{
    ClusterSnapshot, Command, ConsumerSnapshot, CreatedResources, PartitionSnapshot,
    ProducerSnapshot, StartFrom,
};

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

    /// Starts its producers of these names with `changes` to their entries, in place of running ones that differ.
    pub(super) fn start_producers(
        &self,
        names: &[&str],
        changes: &[(&str, toml::Value)],
    ) -> Command {
        self.apply("producer", "name", names, changes)
    }

    /// Starts as many consumers as the group needs to have this number.
    pub(super) fn start_consumers(&self, group: &str, members: usize) -> Command {
        let members = toml::Value::Integer(i64::try_from(members).unwrap_or(1));
        self.apply("consumer", "group", &[group], &[("members", members)])
    }

    /// Applies the entries of one section whose `key` is among `names`.
    fn apply(
        &self,
        section: &str,
        key: &str,
        names: &[&str],
        changes: &[(&str, toml::Value)],
    ) -> Command {
        let file: toml::Table = toml::from_str(self.start_file).unwrap_or_default();
        let entries = file.get(section).and_then(toml::Value::as_array);
        let entries = entries
            .into_iter()
            .flatten()
            .filter_map(toml::Value::as_table);

        let mut text = String::new();
        for entry in entries {
            let name = entry.get(key).and_then(toml::Value::as_str);
            if !name.is_some_and(|name| names.contains(&name)) {
                continue;
            }
            let mut entry = entry.clone();
            entry.extend(
                changes
                    .iter()
                    .map(|(key, value)| ((*key).to_owned(), value.clone())),
            );

            // A client's values are strings, numbers and lists, which JSON writes as TOML does.
            text += &format!("[[{section}]]\n");
            for (key, value) in &entry {
                text += &format!(
                    "{key} = {}\n",
                    serde_json::to_string(value).unwrap_or_default()
                );
            }
        }

        let name = self.name.to_owned();
        Command::ApplyStart {
            from: StartFrom::Text { name, text },
        }
    }
}
