//! Questions about faults to one picture.

use klar_base::ids::BrokerId;

use crate::{BrokerState, ClusterSnapshot, ConnectionSnapshot, Place, TopicSnapshot};

/// A program other than klar that has written over this connection.
pub fn writes(connection: &ConnectionSnapshot) -> bool {
    let mut asked = connection.contact.asked.iter();
    let produces = connection.last_api.starts_with("Produce") || asked.any(|a| a.api == "Produce");
    !connection.own && produces
}

pub fn led_by(topic: &TopicSnapshot, broker: BrokerId) -> impl Iterator<Item = Place> {
    let led = topic.partitions.iter();
    let led = led.filter(move |partition| partition.leader == Some(broker));
    led.map(|partition| (topic.name.clone(), partition.index))
}

pub fn is_internal(picture: &ClusterSnapshot, topic: &str) -> bool {
    picture.topic(topic).is_some_and(|topic| topic.internal)
}

/// min.insync.replicas of a topic.
pub fn least_in_sync(picture: &ClusterSnapshot, topic: &str) -> usize {
    let config = picture.topic(topic);
    let config = config.and_then(|topic| topic.config("min.insync.replicas"));
    config
        .and_then(|config| config.value.parse().ok())
        .unwrap_or(1)
}

fn runs(picture: &ClusterSnapshot, id: BrokerId) -> bool {
    let broker = picture.broker(id);
    broker.is_some_and(|broker| broker.state == BrokerState::Running)
}

/// The voters that run and all of them, if those that run are no majority.
pub fn missing_votes(picture: &ClusterSnapshot) -> Option<(usize, usize)> {
    let voters = picture.quorum.as_ref()?.replicas.iter();
    let voters: Vec<BrokerId> = voters
        .filter(|replica| replica.voter)
        .map(|replica| replica.broker)
        .collect();
    let left = voters.iter().filter(|id| runs(picture, **id)).count();
    (left * 2 <= voters.len()).then_some((left, voters.len()))
}

/// Every users' partition is led, and all its replicas on brokers that run are in sync.
pub fn is_whole(picture: &ClusterSnapshot) -> bool {
    let users = picture.topics.iter().filter(|topic| !topic.internal);
    let mut partitions = users.flat_map(|topic| &topic.partitions);
    partitions.all(|partition| {
        let mut replicas = partition.replicas.iter().map(|replica| replica.broker);
        partition.leader.is_some()
            && replicas.all(|id| !runs(picture, id) || partition.isr.contains(&id))
    })
}
