//! The source of examples: the picture and the selection. Without a selection, it picks the most instructive item.

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_inspect::{
    BrokerSnapshot, ClusterSnapshot, ConsumerSnapshot, GroupMember, GroupSnapshot,
    PartitionSnapshot, ProducerSnapshot, RecordAnswer, RecordDetail, TopicSnapshot,
};

use crate::format;
use crate::query::groups::member_names;
use crate::query::internal;
use crate::query::replicas::is_thin;

/// The picture, and what of it is looked at.
#[derive(Debug, Clone)]
pub struct Here<'a> {
    pub picture: &'a ClusterSnapshot,
    pub now: Time,
    pub broker: Option<BrokerId>,
    pub topic: Option<&'a str>,
    pub partition: Option<PartitionIndex>,
    pub group: Option<&'a str>,
    /// A member of that group, by its id.
    pub member: Option<&'a str>,
    /// One of klar's own consumers.
    pub consumer: Option<u64>,
}

impl<'a> Here<'a> {
    /// A picture of which nothing special is looked at.
    pub fn new(picture: &'a ClusterSnapshot, now: Time) -> Here<'a> {
        Here {
            picture,
            now,
            broker: None,
            topic: None,
            partition: None,
            group: None,
            member: None,
            consumer: None,
        }
    }

    /// The broker that is looked at, else the controller.
    pub fn broker(&self) -> Option<&'a BrokerSnapshot> {
        let id = self.broker.or(self.picture.controller);
        let found = id.and_then(|id| self.picture.broker(id));
        found.or(self.picture.brokers.first())
    }

    /// The topic that is looked at, else one that lacks a replica, else the first.
    pub fn topic(&self) -> Option<&'a TopicSnapshot> {
        let users = || internal::topics(self.picture, false);
        let chosen = self.topic.and_then(|name| self.picture.topic(name));
        let thin = || users().find(|topic| topic.partitions.iter().any(is_thin));
        let found = chosen.or_else(thin).or_else(|| users().next());
        found.map(AsRef::as_ref)
    }

    /// The partition that is looked at, else one of the topic that lacks a replica, else one with records; and what it is
    /// called: `orders-1`.
    pub fn place(&self) -> Option<(String, &'a PartitionSnapshot)> {
        let topic = self.topic()?;
        let find = |wanted: fn(&PartitionSnapshot) -> bool| {
            let mut partitions = topic.partitions.iter();
            partitions.find(|partition| wanted(partition))
        };
        let chosen = self.partition.filter(|_| self.topic.is_some());
        let chosen = chosen.and_then(|index| topic.partition(index));
        let partition = chosen
            .or_else(|| find(is_thin))
            .or_else(|| find(|partition| partition.log_end > partition.log_start))
            .or(topic.partitions.first())?;
        let name = format!("{}-{}", topic.name, partition.index);
        Some((name, partition))
    }

    /// The group that is looked at, else one with members.
    pub fn group(&self) -> Option<&'a GroupSnapshot> {
        let groups = &self.picture.groups;
        let chosen = self.group.and_then(|name| self.picture.group(name));
        let busy = || groups.iter().find(|group| !group.members.is_empty());
        let found = chosen.or_else(busy).or(groups.first());
        found.map(AsRef::as_ref)
    }

    /// The member that is looked at, else the group's first, and what it is called.
    pub fn member(&self) -> Option<(&'a GroupSnapshot, &'a GroupMember, String)> {
        let group = self.group()?;
        let mut members = group.members.iter();
        let at = members.position(|member| Some(member.id.as_str()) == self.member);
        let at = at.unwrap_or(0);
        let name = member_names(group).into_iter().nth(at)?;
        Some((group, group.members.get(at)?, name))
    }

    /// One of klar's own producers that runs.
    pub fn producer(&self) -> Option<&'a ProducerSnapshot> {
        let mut producers = self.picture.producers.iter();
        producers.find(|producer| producer.running)
    }

    /// The one of klar's own consumers that is looked at, else one that runs.
    pub fn consumer(&self) -> Option<&'a ConsumerSnapshot> {
        let chosen = self.consumer.and_then(|id| self.picture.consumer(id));
        let mut consumers = self.picture.consumers.iter();
        chosen.or_else(|| consumers.find(|consumer| consumer.state.is_alive()))
    }

    /// The record in the inspector, and where it is: `orders-1 @ 971`.
    pub fn record(&self) -> Option<(&'a RecordDetail, String)> {
        let RecordAnswer::Found(record) = self.picture.record.as_deref()? else {
            return None;
        };
        let offset = format::signed(record.offset.0);
        let place = format!("{}-{} @ {offset}", record.topic, record.partition);
        Some((record.as_ref(), place))
    }
}
