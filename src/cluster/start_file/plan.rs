//! Finds the parts of a start file that a cluster lacks. Pure: a file and a picture come in, commands go out.
//!
//! It leaves existing things alone, so applying a file twice changes nothing the second time.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};
use klar_formats::FileRecord;
use klar_inspect::{
    BrokerSnapshot, BrokerState, ClusterSnapshot, Command, ConsumerPlan, ConsumerReads, Failure,
    IsolatedPlan, Isolation, Made, PartitionSnapshot, ProducerSnapshot, TopicSnapshot,
};

use super::clients::StartProducer;
use super::format::{At, StartConsumers, StartFile, StartGroup, StartTopic};
use crate::listeners::SETTINGS;

/// One thing to do.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// What it is about: `topic orders`.
    pub about: String,
    /// What is so once it is done: `made`.
    pub done: String,
    pub command: Command,
}

/// Something in which a file and a cluster contradict each other.
pub type Conflict = (String, Failure);

fn step(about: String, done: impl Into<String>, command: Command) -> Step {
    let done = done.into();
    Step {
        about,
        done,
        command,
    }
}

/// Whether the picture has all topics there are: brokers that have just started know none until the controller counts on
/// them.
pub fn knows_topics(picture: &ClusterSnapshot) -> bool {
    let is_up = |broker: &&BrokerSnapshot| {
        matches!(broker.state, BrokerState::Starting | BrokerState::Running)
    };
    let mut up = picture.brokers.iter().filter(is_up).peekable();
    up.peek().is_none() || up.any(BrokerSnapshot::is_in_use)
}

/// Whether every partition has a leader that serves it. Only leaders know how many records there are.
pub fn is_led(topic: &TopicSnapshot) -> bool {
    topic.partitions.iter().all(PartitionSnapshot::is_led)
}

/// Whether all topics are led that the file has records or groups for. In a partition without a leader, records that
/// are there would be written again.
pub fn are_led(file: &StartFile, picture: &ClusterSnapshot) -> bool {
    let written = file.topics.iter().filter(|t| !t.records.is_empty());
    let written = written.map(|topic| &topic.name);
    let read = file.groups.iter().flat_map(|group| group.at.keys());
    let mut names = written.chain(read);
    names.all(|name| picture.topic(name).is_none_or(|topic| is_led(topic)))
}

/// Whether a configuration has a value already, however that is spelled.
fn is_same(there: &str, wanted: &str) -> bool {
    let plain = |text: &str| text.replace(' ', "").to_ascii_lowercase();
    plain(there) == plain(wanted)
}

/// Broker configurations that some broker does not have.
pub fn settings(file: &StartFile, picture: &ClusterSnapshot) -> Option<Step> {
    let has = |name: &str, wanted: &str| {
        picture.brokers.iter().all(|broker| {
            let mut settings = broker.settings.iter();
            let there = settings.find(|(known, ..)| known == name);
            there.is_none_or(|(_, value, _)| is_same(value, wanted))
        })
    };
    // Brokers that run cannot be told to listen elsewhere.
    let settings = file.settings.iter();
    let settings = settings.filter(|(name, _)| !SETTINGS.contains(&name.as_str()));
    let lacking = settings.filter(|(name, value)| !has(name, value));
    let configs: Vec<_> = lacking.map(|(n, v)| (n.clone(), Some(v.clone()))).collect();
    let names: Vec<&str> = configs.iter().map(|(name, _)| name.as_str()).collect();
    let done = format!("changed ({})", names.join(", "));
    let command = Command::AlterBrokers {
        configs: configs.clone(),
    };
    (!configs.is_empty()).then(|| step("broker settings".to_owned(), done, command))
}

/// Topics to make, to extend and to configure, and those that cannot become what the file wants.
pub fn topics(file: &StartFile, picture: &ClusterSnapshot) -> (Vec<Step>, Vec<Conflict>) {
    let (mut steps, mut conflicts) = (Vec::new(), Vec::new());
    for wanted in &file.topics {
        let about = format!("topic {}", wanted.name);
        let Some(there) = picture.topic(&wanted.name) else {
            steps.push(step(about, "made", create(wanted, picture)));
            continue;
        };
        if picture
            .deleting
            .iter()
            .any(|(name, _)| *name == wanted.name)
        {
            let name = wanted.name.clone();
            steps.push(step(about.clone(), "kept", Command::UndoDelete { name }));
        }
        let has = i32::try_from(there.partitions.len()).unwrap_or(i32::MAX);
        if has > wanted.partitions {
            let what = format!(
                "it has {has} partitions, and the file says {}",
                wanted.partitions
            );
            conflicts.push((about.clone(), contradiction(what)));
        } else if has < wanted.partitions {
            let done = format!("extended to {} partitions", wanted.partitions);
            let command = Command::AddPartitions {
                name: wanted.name.clone(),
                total: wanted.partitions,
            };
            steps.push(step(about.clone(), done, command));
        }
        let factor = wanted.replication_factor;
        if factor != -1 && factor != there.replication_factor {
            let has = there.replication_factor;
            let what = format!("it has {has} replicas, and the file says {factor}");
            conflicts.push((about.clone(), contradiction(what)));
        }
        let configs = lacking_configs(wanted, there);
        if !configs.is_empty() {
            let name = wanted.name.clone();
            steps.push(step(
                about,
                "configured",
                Command::AlterTopic { name, configs },
            ));
        }
    }
    (steps, conflicts)
}

/// Replicas of a topic if nothing says how many and there are enough brokers. With Kafka's default of one, nothing
/// could be shown that Kafka is known for.
const REPLICAS: usize = 3;

/// The file's number of replicas, or the brokers' default if it was set, or as many as make sense here.
fn replication_factor(wanted: &StartTopic, picture: &ClusterSnapshot) -> i16 {
    let settings = picture.brokers.iter().flat_map(|broker| &broker.settings);
    let mut defaults = settings.filter(|(name, ..)| name == "default.replication.factor");
    match wanted.replication_factor {
        -1 if defaults.all(|(.., default)| *default) => {
            i16::try_from(picture.brokers.len().clamp(1, REPLICAS)).unwrap_or(1)
        }
        said => said,
    }
}

fn create(wanted: &StartTopic, picture: &ClusterSnapshot) -> Command {
    let settings = wanted.settings.clone();
    Command::CreateTopic {
        name: wanted.name.clone(),
        partitions: wanted.partitions,
        replication_factor: replication_factor(wanted, picture),
        configs: settings.into_iter().collect(),
    }
}

fn contradiction(what: String) -> Failure {
    Failure {
        name: "CONTRADICTION".into(),
        what,
        what_to_do: "Change the file, or let `klar ctl reset` make the topic anew".into(),
    }
}

fn lacking_configs(wanted: &StartTopic, there: &TopicSnapshot) -> Vec<(String, Option<String>)> {
    let has = |name: &str, value: &str| {
        let mut configs = there.configs.iter();
        configs.any(|config| config.name == name && config.set && is_same(&config.value, value))
    };
    let lacking = wanted
        .settings
        .iter()
        .filter(|(name, value)| !has(name, value));
    lacking.map(|(n, v)| (n.clone(), Some(v.clone()))).collect()
}

/// Records that a topic lacks: those after the end of each partition's log. A topic with another number of partitions
/// than the file says gets none. Records that are not kept take no offset.
pub fn records<'a>(
    wanted: &'a StartTopic,
    picture: &ClusterSnapshot,
    mut is_kept: impl FnMut(&FileRecord) -> bool,
) -> Vec<&'a FileRecord> {
    let there = picture
        .topic(&wanted.name)
        .map(|topic| topic.partitions.as_slice());
    let there = there.unwrap_or_default();
    if there.len() != usize::try_from(wanted.partitions).unwrap_or(0) {
        return Vec::new();
    }
    let mut written: Vec<i64> = there.iter().map(|partition| partition.log_end.0).collect();
    let kept = wanted.records.iter().filter(|record| is_kept(record));
    let lacking = kept.filter(|record| {
        let index = record.partition.and_then(|p| usize::try_from(p.0).ok());
        let left = index.and_then(|index| written.get_mut(index));
        left.is_some_and(|left| {
            *left -= 1;
            *left < 0
        })
    });
    lacking.collect()
}

/// Offsets to commit for a group: where it has none yet. Members commit for themselves.
pub fn offsets(
    wanted: &StartGroup,
    picture: &ClusterSnapshot,
) -> Vec<(String, PartitionIndex, Offset)> {
    let group = picture.group(&wanted.name);
    if group.is_some_and(|group| !group.members.is_empty()) {
        return Vec::new();
    }
    let mut offsets = Vec::new();
    for (name, at) in &wanted.at {
        let partitions = picture.topic(name).map(|topic| topic.partitions.as_slice());
        for (index, there) in partitions.unwrap_or_default().iter().enumerate() {
            let offset = match at {
                At::Earliest => there.log_start,
                At::Latest => there.high_watermark,
                At::Offset(offset) => Offset(*offset),
                At::Each(offsets) => Offset(offsets.get(index).copied().unwrap_or(-1)),
            };
            let is_new = group.is_none_or(|group| group.offset(name, there.index).is_none());
            if is_new && offset != Offset::NONE {
                let end = there.high_watermark.max(there.log_start);
                let offset = offset.clamp(there.log_start, end);
                offsets.push((name.clone(), there.index, offset));
            }
        }
    }
    offsets
}

/// Topics that the file refers to, but neither describes nor finds in the cluster.
pub fn unknown_topics(file: &StartFile, picture: &ClusterSnapshot) -> Vec<Conflict> {
    let groups = file.groups.iter().flat_map(|group| {
        let topics = group.at.keys();
        topics.map(move |topic| (format!("group {}", group.name), topic))
    });
    let producers = file.producers.iter();
    let producers = producers.map(|one| &one.plan);
    let producers = producers.map(|plan| (format!("producer {}", plan.name), &plan.topic));
    let is_known = |name: &str| {
        picture.topic(name).is_some() || file.topics.iter().any(|topic| topic.name == name)
    };
    let unknown = groups
        .chain(producers)
        .filter(|(_, topic)| !is_known(topic));
    let conflict = |(about, topic): (String, &String)| {
        let failure = Failure {
            name: "NO_SUCH_TOPIC".into(),
            what: format!("there is no topic {topic}"),
            what_to_do: "Describe it in the file, too".into(),
        };
        (about, failure)
    };
    unknown.map(conflict).collect()
}

/// Producers to start, and running ones to stop because they have the same name and another plan. One that has sent all
/// its records need not send them again, unless what start files `made` with it was removed since.
pub fn producers<'a>(
    file: &'a StartFile,
    picture: &ClusterSnapshot,
    made: &[Made],
) -> (Vec<&'a StartProducer>, Vec<u64>) {
    let (mut start, mut stop) = (Vec::new(), Vec::new());
    for producer in &file.producers {
        let wanted = &producer.plan;
        // What it wrote may be gone with its topic since.
        let there = picture
            .topic(&wanted.topic)
            .map(|topic| topic.partitions.as_slice());
        let there = there.unwrap_or_default().iter();
        let written: u64 = there.map(|p| u64::try_from(p.log_end.0).unwrap_or(0)).sum();
        let ended = |p: &ProducerSnapshot| {
            let is_made = made.iter().any(|made| made.producers.contains(&p.id));
            is_made
                && wanted
                    .count
                    .is_some_and(|count| p.sent.min(written) >= count)
        };
        let is_there =
            |p: &ProducerSnapshot| StartProducer::of(p) == *producer && (p.running || ended(p));
        if picture.producers.iter().any(is_there) {
            continue;
        }
        let others = picture.producers.iter();
        let others = others.filter(|p| p.running && p.plan.name == wanted.name);
        stop.extend(others.map(|producer| producer.id));
        start.push(producer);
    }
    (start, stop)
}

/// Consumers to start: as many as are missing of each plan. Static members have a name each, and are started one by one.
pub fn consumers(file: &StartFile, picture: &ClusterSnapshot) -> Vec<StartConsumers> {
    let alive = picture.consumers.iter().filter(|c| c.state.is_alive());
    let mut there: Vec<(&ConsumerPlan, Isolation)> = alive
        .map(|consumer| (&consumer.plan, consumer.isolation))
        .collect();
    let mut missing: Vec<StartConsumers> = Vec::new();
    for wanted in file.consumers.iter().flat_map(one_by_one) {
        let IsolatedPlan {
            consumer: plan,
            isolation,
        } = wanted;
        let is_it =
            |(there, level): &(&ConsumerPlan, Isolation)| **there == plan && *level == isolation;
        if let Some(at) = there.iter().position(is_it) {
            there.swap_remove(at);
            continue;
        }
        match missing.last_mut() {
            Some(last) if last.plan == plan && last.isolation == isolation && !is_static(&plan) => {
                last.members += 1;
            }
            _ => missing.push(StartConsumers {
                plan,
                isolation,
                members: 1,
            }),
        }
    }
    missing
}

fn is_static(plan: &ConsumerPlan) -> bool {
    matches!(&plan.reads, ConsumerReads::Group(member) if member.instance.is_some())
}

/// The plan of each consumer, with the names that static members get.
fn one_by_one(consumers: &StartConsumers) -> Vec<IsolatedPlan> {
    let number = |n: u32| {
        let mut plan = consumers.plan.clone();
        if let ConsumerReads::Group(member) = &mut plan.reads
            && let Some(instance) = &mut member.instance
            && consumers.members > 1
        {
            *instance = format!("{instance}-{n}");
        }
        IsolatedPlan {
            consumer: plan,
            isolation: consumers.isolation,
        }
    };
    (1..=consumers.members).map(number).collect()
}

/// Groups of the file that the cluster does not have: applying the file makes them.
pub fn new_groups(file: &StartFile, picture: &ClusterSnapshot) -> Vec<String> {
    let named = file.groups.iter().filter(|group| !group.at.is_empty());
    let named = named.map(|group| group.name.as_str());
    let joined = file.consumers.iter().filter_map(|c| c.plan.group());
    let names: BTreeMap<&str, ()> = named.chain(joined).map(|name| (name, ())).collect();
    let is_new = |name: &&str| picture.group(name).is_none();
    names
        .into_keys()
        .filter(is_new)
        .map(str::to_owned)
        .collect()
}

/// Whether a topic has the partitions, replicas and settings that the file describes.
pub fn is_as_described(wanted: &StartTopic, there: &TopicSnapshot) -> bool {
    usize::try_from(wanted.partitions) == Ok(there.partitions.len())
        && [-1, there.replication_factor].contains(&wanted.replication_factor)
        && lacking_configs(wanted, there).is_empty()
}

/// Whether a topic is exactly as the file describes it, and nothing was ever written to it.
pub fn is_untouched(wanted: &StartTopic, there: &TopicSnapshot) -> bool {
    let set = there.configs.iter().filter(|config| config.set).count();
    wanted.records.is_empty()
        && is_as_described(wanted, there)
        && set == wanted.settings.len()
        && is_led(there)
        && there.partitions.iter().all(|p| p.log_end == Offset(0))
}
