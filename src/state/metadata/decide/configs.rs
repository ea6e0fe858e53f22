//! Changing the configurations of topics, brokers, groups and client metrics subscriptions.
//!
//! Two of them decide who may lead: with a changed min.insync.replicas an ELR may no longer be true, and with
//! unclean.leader.election.enable a partition without a leader may get one. The same records carry those consequences.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, TopicId};

use super::config_rules::{
    Changeable, ELECTION_RULES, changeable, check_all, check_one, check_topic,
};
use super::elections::settle;
use super::{Facts, Refusal, check_topic_name};
use crate::metadata::configs::{ConfigType, broker_row, list_elements, topic_row};
use crate::metadata::group_configs::group_row;
use crate::metadata::{PartitionChange, Record, Resource, TopicImage};

/// What to do with one configuration, with the numbers IncrementalAlterConfigs uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOp {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

/// One configuration to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    pub name: String,
    pub op: ConfigOp,
    pub value: Option<String>,
}

/// Decides on single changes to a resource's configurations; the others stay.
///
/// # Errors
/// Unknown topic, broker or name, one that cannot change while the broker runs, a value that is not allowed, a name
/// twice.
pub fn alter_configs(
    facts: Facts,
    resource: &Resource,
    changes: &[ConfigChange],
) -> Result<Vec<Record>, Refusal> {
    // Apache Kafka edits lists before it looks at the name of a topic or group.
    let now = configs_now(facts, resource).map_err(|refusal| match resource {
        Resource::Broker(_) => refusal,
        _ => check_lists(resource, changes).err().unwrap_or(refusal),
    })?;
    let wanted = changed(facts, resource, &now, changes)?;
    check_known(facts, resource)?;
    let records = differences(&now, &wanted, resource);
    Ok(with_elections(facts, records))
}

/// Decides on a whole new set of configurations for a resource; what is not in it goes back to its default.
///
/// # Errors
/// As [`alter_configs`].
pub fn replace_configs(
    facts: Facts,
    resource: &Resource,
    configs: &[(String, Option<String>)],
) -> Result<Vec<Record>, Refusal> {
    let now = configs_now(facts, resource)?;
    let wanted = changed(facts, resource, &BTreeMap::new(), &sets(configs))?;
    check_known(facts, resource)?;
    let records = differences(&now, &wanted, resource);
    Ok(with_elections(facts, records))
}

/// Checks the configurations a new topic overrides.
pub(super) fn check_topic_configs(configs: &BTreeMap<String, String>) -> Result<(), Refusal> {
    let resource = Resource::Topic(String::new());
    for (name, value) in configs {
        check_one(&resource, name, changeable(&resource, name)?, value)?;
    }
    check_topic(configs)
}

/// What is set for a resource that may be changed.
fn configs_now(facts: Facts, resource: &Resource) -> Result<BTreeMap<String, String>, Refusal> {
    if let Resource::Topic(name) = resource
        && !name.is_empty()
    {
        check_topic_name(name)?;
    }
    match resource {
        Resource::Topic(name) if name.is_empty() => Err(Refusal::InvalidRequest(
            "Default topic resources are not allowed.".to_owned(),
        )),
        Resource::Group(name) if name.is_empty() => Err(Refusal::InvalidRequest(
            "Default group resources are not allowed.".to_owned(),
        )),
        Resource::ClientMetrics(name) if name.is_empty() => Err(Refusal::InvalidRequest(
            "Subscription name can't be empty".to_owned(),
        )),
        Resource::Broker(Some(broker)) if facts.image.broker(*broker).is_none() => {
            Err(Refusal::InvalidRequest(format!(
                "Unexpected broker id, expected one of the registered brokers, but received {broker}"
            )))
        }
        _ => Ok(facts
            .image
            .configs_of(resource)
            .cloned()
            .unwrap_or_default()),
    }
}

/// Refuses an unknown topic. Apache Kafka checks the values first, so a client sees its wrong value even then.
fn check_known(facts: Facts, resource: &Resource) -> Result<(), Refusal> {
    match resource {
        Resource::Topic(name) if facts.image.topic_named(name).is_none() => {
            Err(Refusal::UnknownTopic)
        }
        _ => Ok(()),
    }
}

/// Configuration records, and after them what they make of leaders, ELRs and partition epochs.
fn with_elections(facts: Facts, mut records: Vec<Record>) -> Vec<Record> {
    let decides = |record: &Record| match record {
        Record::Config { name, .. } => ELECTION_RULES.contains(&name.as_str()),
        _ => false,
    };
    if records.iter().any(decides) {
        let mut image = facts.image.clone();
        for record in &records {
            image.apply(record);
        }
        let image = &image;
        let after = Facts { image, ..facts };
        let topic = records.iter().find_map(|record| match record {
            Record::Config {
                resource: Resource::Topic(topic),
                ..
            } => Some(topic.clone()),
            _ => None,
        });
        match topic {
            Some(topic) => records.extend(told_of_raise(facts, after, image.topic_named(&topic))),
            None => records.extend(told_of_raise(facts, after, image.topics_by_name())),
        }
        records.extend(settle(after));
    }
    records
}

/// Gives each partition that needs more in-sync replicas than before a new partition epoch. A leader that has not
/// heard of the raise commits with fewer: until it has, its AlterPartition must not make those it drops eligible.
fn told_of_raise<'a>(
    before: Facts<'a>,
    after: Facts<'a>,
    topics: impl IntoIterator<Item = &'a TopicImage>,
) -> Vec<Record> {
    fn min(facts: Facts, topic: &TopicImage) -> usize {
        facts.settings.min_insync_replicas(facts.image, topic)
    }
    let raised = |topic: &&TopicImage| {
        let was = before.image.topic(topic.id);
        was.is_some_and(|was| min(before, was) < min(after, topic))
    };
    let record = |topic: TopicId, index| Record::PartitionChange {
        topic,
        index: PartitionIndex(index),
        change: PartitionChange::default(),
    };
    let raised = topics.into_iter().filter(raised);
    raised
        .flat_map(|topic| {
            let indexes = (0..).zip(&topic.partitions).map(|(index, _)| index);
            indexes.map(move |index| record(topic.id, index))
        })
        .collect()
}

/// The value a list is appended to where the resource has none set.
fn fallback(facts: Facts, resource: &Resource, name: &str) -> Option<String> {
    let (image, settings) = (facts.image, facts.settings);
    let config = match resource {
        Resource::Topic(topic) => {
            let topic = image.topic_named(topic)?;
            settings.topic_config(image, &topic.configs, topic_row(name)?)
        }
        Resource::Broker(_) => settings.broker_config(image, broker_row(name)?),
        Resource::Group(group) => settings.group_config(image, group, group_row(name)?),
        Resource::ClientMetrics(_) => return None,
    };
    config.value
}

fn sets(configs: &[(String, Option<String>)]) -> Vec<ConfigChange> {
    let change = |(name, value): &(String, Option<String>)| ConfigChange {
        name: name.clone(),
        op: ConfigOp::Set,
        value: value.clone(),
    };
    configs.iter().map(change).collect()
}

/// The configurations after the changes, checked.
fn changed(
    facts: Facts,
    resource: &Resource,
    now: &BTreeMap<String, String>,
    changes: &[ConfigChange],
) -> Result<BTreeMap<String, String>, Refusal> {
    let mut wanted = now.clone();
    let mut seen = std::collections::BTreeSet::new();
    for change in changes {
        let name = change.name.as_str();
        if !seen.insert(name) {
            return Err(Refusal::InvalidRequest(
                "Error due to duplicate config keys".to_owned(),
            ));
        }
        // Tools clear what they may have set: that a name is unknown or not set is no error then.
        if change.op == ConfigOp::Delete {
            wanted.remove(name);
            continue;
        }
        let Some(value) = &change.value else {
            return Err(Refusal::InvalidRequest(format!(
                "Null value not supported for : {name}"
            )));
        };
        let rules = changeable(resource, name)?;
        let value = match change.op {
            ConfigOp::Append | ConfigOp::Subtract => {
                check_is_list(name, change.op, rules)?;
                let before = wanted.get(name).cloned();
                let before = before.or_else(|| fallback(facts, resource, name));
                edited_list(&before.unwrap_or_default(), change.op, value)
            }
            _ => value.clone(),
        };
        check_one(resource, name, rules, &value)?;
        let value = match rules {
            Some((kind, _)) => kind.rewritten(&value),
            None => value.trim().to_owned(),
        };
        wanted.insert(name.to_owned(), value);
    }
    check_all(facts, resource, &wanted)?;
    Ok(wanted)
}

/// Refuses to append to, or subtract from, a configuration that is no list.
fn check_lists(resource: &Resource, changes: &[ConfigChange]) -> Result<(), Refusal> {
    let edits = |change: &&ConfigChange| matches!(change.op, ConfigOp::Append | ConfigOp::Subtract);
    changes.iter().filter(edits).try_for_each(|change| {
        check_is_list(&change.name, change.op, changeable(resource, &change.name)?)
    })
}

fn check_is_list(name: &str, op: ConfigOp, rules: Changeable) -> Result<(), Refusal> {
    let why = match rules {
        Some((ConfigType::List, _)) => return Ok(()),
        Some(_) if op == ConfigOp::Append => {
            format!("Can't APPEND to key {name} because its type is not LIST.")
        }
        Some(_) => format!("Can't SUBTRACT to key {name} because its type is not LIST."),
        None => format!("Unknown config name: {name}"),
    };
    Err(Refusal::InvalidConfig(why))
}

fn edited_list(before: &str, op: ConfigOp, edit: &str) -> String {
    let mut elements: Vec<&str> = list_elements(before).collect();
    for element in list_elements(edit) {
        match op {
            ConfigOp::Subtract => elements.retain(|e| *e != element),
            _ if !elements.contains(&element) => elements.push(element),
            _ => {}
        }
    }
    elements.join(",")
}

fn differences(
    now: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
    resource: &Resource,
) -> Vec<Record> {
    let gone = now.keys().filter(|name| !wanted.contains_key(*name));
    let gone = gone.map(|name| (name, None));
    let new = wanted
        .iter()
        .filter(|(name, value)| now.get(*name) != Some(*value));
    let new = new.map(|(name, value)| (name, Some(value.clone())));
    gone.chain(new)
        .map(|(name, value)| Record::Config {
            resource: resource.clone(),
            name: name.clone(),
            value,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use klar_base::ids::BrokerId;

    use super::super::alter_partition;
    use super::super::rig::{Rig, ids};
    use super::*;

    fn change(name: &str, op: ConfigOp, value: Option<&str>) -> ConfigChange {
        ConfigChange {
            name: name.to_owned(),
            op,
            value: value.map(str::to_owned),
        }
    }

    fn alter_topic(
        facts: Facts,
        topic: &str,
        changes: &[ConfigChange],
    ) -> Result<Vec<Record>, Refusal> {
        alter_configs(facts, &Resource::Topic(topic.to_owned()), changes)
    }

    fn alter_broker(
        facts: Facts,
        broker: Option<BrokerId>,
        changes: &[ConfigChange],
    ) -> Result<Vec<Record>, Refusal> {
        alter_configs(facts, &Resource::Broker(broker), changes)
    }

    fn with_topic(run: impl Fn(Facts)) {
        let mut rig = Rig::with_brokers(3);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig.set_topic("t", "retention.ms", "5");
        run(rig.facts());
    }

    #[test]
    fn kip_966_an_elr_goes_when_fewer_replicas_are_enough() {
        let mut rig = Rig::with_brokers(3);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig.fence(3);
        rig.fence(2);
        assert_eq!(rig.partition("t", 0).elr, ids(&[2]));
        let before = rig.new_isr("t", 0, &[1]);
        rig.set_topic("t", "min.insync.replicas", "3");
        assert_eq!(rig.partition("t", 0).elr, ids(&[2]));
        let unaware = alter_partition(rig.facts(), BrokerId(1), &before);
        assert_eq!(unaware, Err(Refusal::InvalidUpdateVersion));
        rig.set_topic("t", "min.insync.replicas", "1");
        assert!(rig.partition("t", 0).elr.is_empty());
        let own = [change("min.insync.replicas", ConfigOp::Set, Some("2"))];
        let refused = alter_broker(rig.facts(), Some(BrokerId(1)), &own);
        assert!(matches!(refused, Err(Refusal::InvalidConfig(_))));
        alter_broker(rig.facts(), None, &own).expect("for all of them");
    }

    #[test]
    fn single_changes_leave_the_others_and_a_whole_set_does_not() {
        with_topic(|facts| {
            let set = [change("segment.ms", ConfigOp::Set, Some("9"))];
            let records = alter_topic(facts, "t", &set).expect("fine");
            assert_eq!(records.len(), 1);
            let whole = [
                ("segment.ms".to_owned(), Some("9".to_owned())),
                ("min.insync.replicas".to_owned(), Some("2".to_owned())),
            ];
            let records =
                replace_configs(facts, &Resource::Topic("t".to_owned()), &whole).expect("fine");
            assert_eq!(records.len(), 2);
            let same = [change("retention.ms", ConfigOp::Set, Some("5"))];
            assert!(alter_topic(facts, "t", &same).expect("fine").is_empty());
        });
    }

    #[test]
    fn lists_are_appended_to_and_subtracted_from() {
        with_topic(|facts| {
            for (op, edit, want) in [
                (ConfigOp::Append, "compact", "delete,compact"),
                (ConfigOp::Append, "delete", "delete"),
                (ConfigOp::Subtract, "delete", ""),
            ] {
                let changes = [change("cleanup.policy", op, Some(edit))];
                let records = alter_topic(facts, "t", &changes).expect("fine");
                let Record::Config { value, .. } = &records[0] else {
                    panic!("a config record");
                };
                assert_eq!(value.as_deref(), Some(want));
            }
            let number = [change("retention.ms", ConfigOp::Append, Some("1"))];
            assert!(matches!(
                alter_topic(facts, "t", &number),
                Err(Refusal::InvalidConfig(_))
            ));
        });
    }

    #[test]
    fn bad_changes_are_refused_as_kafka_does() {
        with_topic(|facts| {
            use ConfigOp::Set;
            let refused =
                |changes: &[ConfigChange]| alter_topic(facts, "t", changes).expect_err("refused");
            assert!(matches!(
                refused(&[change("no.such", Set, Some("1"))]),
                Refusal::InvalidConfig(_)
            ));
            assert!(matches!(
                refused(&[change("retention.ms", Set, Some("x"))]),
                Refusal::InvalidConfig(_)
            ));
            assert!(matches!(
                refused(&[change("retention.ms", Set, None)]),
                Refusal::InvalidRequest(_)
            ));
            let twice = [
                change("retention.ms", Set, Some("1")),
                change("retention.ms", Set, Some("2")),
            ];
            assert!(matches!(refused(&twice), Refusal::InvalidRequest(_)));
            assert_eq!(alter_topic(facts, "u", &[]), Err(Refusal::UnknownTopic));
            let gone = [change(
                "follower.replication.throttled.replicas",
                ConfigOp::Delete,
                None,
            )];
            assert_eq!(alter_topic(facts, "t", &gone), Ok(Vec::new()));
            assert_eq!(alter_broker(facts, None, &gone), Ok(Vec::new()));
            let fixed = [change("num.partitions", Set, Some("2"))];
            assert!(matches!(
                alter_broker(facts, None, &fixed),
                Err(Refusal::InvalidRequest(_))
            ));
            let live = [change("log.retention.ms", Set, Some("2"))];
            assert_eq!(alter_broker(facts, None, &live).expect("fine").len(), 1);
            assert!(alter_broker(facts, Some(BrokerId(9)), &live).is_err());
        });
    }
}
