//! Removes everything that a start file does not describe, or only what a start file created.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::TopicId;
use klar_inspect::{
    BrokerState, ClusterSnapshot, Command, ConsumerSnapshot, Failure, Made, ProducerSnapshot,
    TopicSnapshot,
};

use super::format::StartFile;
use super::plan;
use super::report::Report;
use crate::way::Way;

/// What brokers answer if it is gone already.
const GONE: [&str; 2] = ["GROUP_ID_NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION"];

/// Prepares a cluster for applying the file: ends all faults, stops klar's own clients, deletes groups and topics.
/// Topics that are as described and were never written to stay. Returns a picture without the deleted ones.
pub async fn clear(
    way: &Way,
    file: &StartFile,
    report: &mut Report,
) -> Result<Arc<ClusterSnapshot>, Failure> {
    let picture = mend(way, report).await?;
    let picture = stop_clients(way, picture, |_| true, |_| true).await?;
    let deleted: BTreeSet<&str> = picture.deleting.iter().map(|(n, _)| n.as_str()).collect();
    let stays = |there: &&Arc<TopicSnapshot>| {
        let wanted = file.topics.iter().find(|topic| topic.name == there.name);
        !deleted.contains(there.name.as_str())
            && wanted.is_some_and(|wanted| plan::is_untouched(wanted, there))
    };
    let own = picture.topics.iter().filter(|topic| !topic.internal);
    let (kept, others): (Vec<_>, Vec<_>) = own.partition(stays);
    // The file has made them as much as those that it makes anew.
    let kept = kept.into_iter().map(|topic| (topic.name.clone(), topic.id));
    report.made.topics.extend(kept);
    let others = others.iter().map(|topic| topic.name.as_str());
    let topics = others.chain(deleted.iter().copied()).collect();
    let groups = picture.groups.iter().map(|group| group.group.as_str());
    let gone = delete(way, &picture, topics, groups.collect(), report).await;
    // What is applied next must not take them for topics that are there.
    let are_gone = |picture: &ClusterSnapshot| !picture.topics.iter().any(|t| gone.contains(&t.id));
    way.until("the deleted topics to go", are_gone).await
}

/// Removes what a start file made, as far as it is still there.
pub async fn remove(way: &Way, made: &Made, report: &mut Report) -> Result<(), Failure> {
    stop_clients(
        way,
        way.picture().await?,
        |producer| made.producers.contains(&producer.id),
        |consumer| made.consumers.contains(&consumer.id),
    )
    .await?;
    let known = "the brokers to know their topics";
    let picture = way.until(known, plan::knows_topics).await?;
    let is_made = |name: &str| {
        let there = picture.topic(name);
        there.is_some_and(|there| made.topics.iter().any(|(_, id)| *id == there.id))
    };
    let topics = made.topics.iter().map(|(name, _)| name.as_str());
    let topics = topics.filter(|name| is_made(name)).collect();
    let groups = made.groups.iter().map(String::as_str);
    let groups = groups.filter(|name| picture.group(name).is_some());
    delete(way, &picture, topics, groups.collect(), report).await;
    Ok(())
}

/// Real time, whole links, and every broker running.
async fn mend(way: &Way, report: &mut Report) -> Result<Arc<ClusterSnapshot>, Failure> {
    let picture = way.picture().await?;
    let faults = [
        (picture.pace.paused, "time", "goes on", Command::ResumeTime),
        (
            picture.pace.slowdown != 1,
            "time",
            "is real",
            Command::SlowTime { times: 1 },
        ),
        (
            picture.pace.replication_frozen,
            "replication",
            "goes on",
            Command::ThawReplication,
        ),
        (
            !picture.links.is_empty(),
            "links",
            "healed",
            Command::HealLinks,
        ),
    ];
    let faults = faults.into_iter().filter(|(is_there, ..)| *is_there);
    let faults = faults.map(|(_, about, done, command)| (about.to_owned(), done, command));
    let brokers = picture.brokers.iter().filter_map(|broker| {
        let (done, command) = match broker.state {
            BrokerState::Running | BrokerState::Starting => return None,
            BrokerState::Paused => ("goes on", Command::ResumeBroker { broker: broker.id }),
            _ => ("restarted", Command::RestartBroker { broker: broker.id }),
        };
        Some((format!("broker {}", broker.id), done, command))
    });
    let steps: Vec<(String, &str, Command)> = faults.chain(brokers).collect();
    if steps.is_empty() {
        return Ok(picture);
    }
    // Together: brokers without a majority wait for each other.
    let ended = way.run_all(steps.iter().map(|(.., command)| command.clone()));
    for ((about, done, _), result) in steps.iter().zip(ended.await) {
        report.take(about, done, result);
    }
    way.picture().await
}

/// Stops the chosen ones of klar's own clients, and waits for their end, so that members leave their groups.
async fn stop_clients(
    way: &Way,
    picture: Arc<ClusterSnapshot>,
    producer: impl Fn(&ProducerSnapshot) -> bool,
    consumer: impl Fn(&ConsumerSnapshot) -> bool,
) -> Result<Arc<ClusterSnapshot>, Failure> {
    let producers = picture
        .producers
        .iter()
        .filter(|p| p.running && producer(p));
    let producers = producers.map(|p| Command::StopProducer { id: p.id });
    let consumers = picture.consumers.iter();
    let consumers = consumers.filter(|c| c.state.is_alive() && consumer(c));
    let consumers = consumers.map(|c| Command::StopConsumer { id: c.id });
    let stops: Vec<Command> = producers.chain(consumers).collect();
    if stops.is_empty() {
        return Ok(picture);
    }
    // It is fine if one has ended meanwhile.
    way.run_all(stops).await;
    let ended = |picture: &ClusterSnapshot| {
        !picture.producers.iter().any(|p| p.running && producer(p))
            && !picture
                .consumers
                .iter()
                .any(|c| c.state.is_alive() && consumer(c))
    };
    way.until("klar's own clients to end", ended).await
}

/// Deletes groups and topics, and returns the topics that are gone.
async fn delete(
    way: &Way,
    picture: &ClusterSnapshot,
    topics: BTreeSet<&str>,
    groups: Vec<&str>,
    report: &mut Report,
) -> BTreeSet<TopicId> {
    // A group with members stays; its offsets are deleted with the topics.
    let is_left = |name: &&str| picture.group(name).is_some_and(|g| g.members.is_empty());
    let groups: Vec<&str> = groups.into_iter().filter(is_left).collect();
    let group_commands = groups.iter().map(|group| Command::DeleteGroup {
        group: (*group).to_owned(),
    });
    let topic_commands = topics.iter().map(|name| Command::DeleteTopic {
        name: (*name).to_owned(),
        now: true,
    });
    let ended = way.run_all(group_commands.chain(topic_commands)).await;
    let of_groups = groups.iter().map(|name| (format!("group {name}"), None));
    let id = |name: &str| picture.topic(name).map(|topic| topic.id);
    let of_topics = topics
        .iter()
        .map(|name| (format!("topic {name}"), id(name)));
    let is_gone = |failure: &Failure| GONE.iter().any(|name| failure.name.starts_with(name));
    let mut gone = BTreeSet::new();
    for ((about, id), result) in of_groups.chain(of_topics).zip(ended) {
        let was_gone = result.as_ref().is_err_and(is_gone);
        if was_gone || report.take(&about, "removed", result).is_some() {
            gone.extend(id);
        }
    }
    gone
}
