//! Changing the configurations of topics, brokers, groups and client metrics subscriptions.
//!
//! Two of them decide who may lead: with a changed min.insync.replicas an ELR may no longer be true, and with
//! unclean.leader.election.enable a partition without a leader may get one. The same records carry those consequences.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, TopicId};
use klar_model::configs::{ConfigType, broker_config_def, list_elements, topic_config_def};

use super::config_rules::{
    ELECTION_CONFIGS, ValueRules, check_config, check_config_set, check_topic, value_rules,
};
use super::elections::reconcile_partitions;
use super::{ControllerError, DecisionContext, check_topic_name};
use crate::metadata::group_configs::group_config_def;
use crate::metadata::{ConfigResourceId, MetadataRecord, PartitionChange, TopicImage};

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
    context: DecisionContext,
    resource: &ConfigResourceId,
    changes: &[ConfigChange],
) -> Result<Vec<MetadataRecord>, ControllerError> {
    // Apache Kafka edits lists before it looks at the name of a topic or group.
    let current = current_configs(context, resource).map_err(|error| match resource {
        ConfigResourceId::Broker(_) => error,
        _ => check_lists(resource, changes).err().unwrap_or(error),
    })?;
    let wanted = apply_changes(context, resource, &current, changes)?;
    check_topic_exists(context, resource)?;
    let records = diff_records(&current, &wanted, resource);
    Ok(with_elections(context, records))
}

/// Decides on a whole new set of configurations for a resource; what is not in it goes back to its default.
///
/// # Errors
/// As [`alter_configs`].
pub fn replace_configs(
    context: DecisionContext,
    resource: &ConfigResourceId,
    configs: &[(String, Option<String>)],
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let current = current_configs(context, resource)?;
    let wanted = apply_changes(
        context,
        resource,
        &BTreeMap::new(),
        &as_set_operations(configs),
    )?;
    check_topic_exists(context, resource)?;
    let records = diff_records(&current, &wanted, resource);
    Ok(with_elections(context, records))
}

/// Checks the configurations a new topic overrides.
pub(super) fn check_topic_configs(
    configs: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    let resource = ConfigResourceId::Topic(String::new());
    for (name, value) in configs {
        check_config(&resource, name, value_rules(&resource, name)?, value)?;
    }
    check_topic(configs)
}

/// The current overrides of a resource, if it can be altered.
fn current_configs(
    context: DecisionContext,
    resource: &ConfigResourceId,
) -> Result<BTreeMap<String, String>, ControllerError> {
    if let ConfigResourceId::Topic(name) = resource
        && !name.is_empty()
    {
        check_topic_name(name)?;
    }
    match resource {
        ConfigResourceId::Topic(name) if name.is_empty() => Err(ControllerError::InvalidRequest(
            "Default topic resources are not allowed.".to_owned(),
        )),
        ConfigResourceId::Group(name) if name.is_empty() => Err(ControllerError::InvalidRequest(
            "Default group resources are not allowed.".to_owned(),
        )),
        ConfigResourceId::ClientMetrics(name) if name.is_empty() => Err(
            ControllerError::InvalidRequest("Subscription name can't be empty".to_owned()),
        ),
        ConfigResourceId::Broker(Some(broker)) if context.image.broker(*broker).is_none() => {
            Err(ControllerError::InvalidRequest(format!(
                "Unexpected broker id, expected one of the registered brokers, but received {broker}"
            )))
        }
        _ => Ok(context
            .image
            .configs_of(resource)
            .cloned()
            .unwrap_or_default()),
    }
}

/// Refuses an unknown topic. Apache Kafka checks the values first, so a client sees its wrong value even then.
fn check_topic_exists(
    context: DecisionContext,
    resource: &ConfigResourceId,
) -> Result<(), ControllerError> {
    match resource {
        ConfigResourceId::Topic(name) if context.image.topic_by_name(name).is_none() => {
            Err(ControllerError::UnknownTopic)
        }
        _ => Ok(()),
    }
}

/// Appends the changes to leaders, ELRs and partition epochs that the configuration records imply.
fn with_elections(
    context: DecisionContext,
    mut records: Vec<MetadataRecord>,
) -> Vec<MetadataRecord> {
    let decides = |record: &MetadataRecord| match record {
        MetadataRecord::Config { name, .. } => ELECTION_CONFIGS.contains(&name.as_str()),
        _ => false,
    };
    if records.iter().any(decides) {
        let mut image = context.image.clone();
        for record in &records {
            image.apply(record);
        }
        let image = &image;
        let after = DecisionContext { image, ..context };
        let topic = records.iter().find_map(|record| match record {
            MetadataRecord::Config {
                resource: ConfigResourceId::Topic(topic),
                ..
            } => Some(topic.clone()),
            _ => None,
        });
        match topic {
            Some(topic) => records.extend(bump_epochs_for_min_isr_raise(
                context,
                after,
                image.topic_by_name(&topic),
            )),
            None => records.extend(bump_epochs_for_min_isr_raise(
                context,
                after,
                image.topics_by_name(),
            )),
        }
        records.extend(reconcile_partitions(after));
    }
    records
}

/// Bumps the partition epoch wherever min.insync.replicas was raised. A leader that has not seen the change still
/// commits with fewer replicas, so its AlterPartition must not add those it drops to the ELR.
fn bump_epochs_for_min_isr_raise<'a>(
    before: DecisionContext<'a>,
    after: DecisionContext<'a>,
    topics: impl IntoIterator<Item = &'a TopicImage>,
) -> Vec<MetadataRecord> {
    fn min(context: DecisionContext, topic: &TopicImage) -> usize {
        context.settings.min_insync_replicas(context.image, topic)
    }
    let raised = |topic: &&TopicImage| {
        let was = before.image.topic(topic.id);
        was.is_some_and(|was| min(before, was) < min(after, topic))
    };
    let record = |topic: TopicId, index| MetadataRecord::PartitionChange {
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
fn fallback(context: DecisionContext, resource: &ConfigResourceId, name: &str) -> Option<String> {
    let (image, settings) = (context.image, context.settings);
    let config = match resource {
        ConfigResourceId::Topic(topic) => {
            let topic = image.topic_by_name(topic)?;
            settings.topic_config(image, &topic.configs, topic_config_def(name)?)
        }
        ConfigResourceId::Broker(_) => settings.broker_config(image, broker_config_def(name)?),
        ConfigResourceId::Group(group) => {
            settings.group_config(image, group, group_config_def(name)?)
        }
        ConfigResourceId::ClientMetrics(_) => return None,
    };
    config.value
}

fn as_set_operations(configs: &[(String, Option<String>)]) -> Vec<ConfigChange> {
    let change = |(name, value): &(String, Option<String>)| ConfigChange {
        name: name.clone(),
        op: ConfigOp::Set,
        value: value.clone(),
    };
    configs.iter().map(change).collect()
}

/// The configurations after the changes, checked.
fn apply_changes(
    context: DecisionContext,
    resource: &ConfigResourceId,
    current: &BTreeMap<String, String>,
    changes: &[ConfigChange],
) -> Result<BTreeMap<String, String>, ControllerError> {
    let mut wanted = current.clone();
    let mut seen = std::collections::BTreeSet::new();
    for change in changes {
        let name = change.name.as_str();
        if !seen.insert(name) {
            return Err(ControllerError::InvalidRequest(
                "Error due to duplicate config keys".to_owned(),
            ));
        }
        // Deleting a name that is unknown or not set is not an error: tools clear whatever they may have set.
        if change.op == ConfigOp::Delete {
            wanted.remove(name);
            continue;
        }
        let Some(value) = &change.value else {
            return Err(ControllerError::InvalidRequest(format!(
                "Null value not supported for : {name}"
            )));
        };
        let rules = value_rules(resource, name)?;
        let value = match change.op {
            ConfigOp::Append | ConfigOp::Subtract => {
                check_is_list(name, change.op, rules)?;
                let before = wanted.get(name).cloned();
                let before = before.or_else(|| fallback(context, resource, name));
                edited_list(&before.unwrap_or_default(), change.op, value)
            }
            _ => value.clone(),
        };
        check_config(resource, name, rules, &value)?;
        let value = match rules {
            Some((kind, _)) => kind.normalize(&value),
            None => value.trim().to_owned(),
        };
        wanted.insert(name.to_owned(), value);
    }
    check_config_set(context, resource, &wanted)?;
    Ok(wanted)
}

/// Refuses to append to, or subtract from, a configuration that is no list.
fn check_lists(
    resource: &ConfigResourceId,
    changes: &[ConfigChange],
) -> Result<(), ControllerError> {
    let edits = |change: &&ConfigChange| matches!(change.op, ConfigOp::Append | ConfigOp::Subtract);
    changes.iter().filter(edits).try_for_each(|change| {
        check_is_list(
            &change.name,
            change.op,
            value_rules(resource, &change.name)?,
        )
    })
}

fn check_is_list(name: &str, op: ConfigOp, rules: ValueRules) -> Result<(), ControllerError> {
    let why = match rules {
        Some((ConfigType::List, _)) => return Ok(()),
        Some(_) if op == ConfigOp::Append => {
            format!("Can't APPEND to key {name} because its type is not LIST.")
        }
        Some(_) => format!("Can't SUBTRACT to key {name} because its type is not LIST."),
        None => format!("Unknown config name: {name}"),
    };
    Err(ControllerError::InvalidConfig(why))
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

fn diff_records(
    current: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
    resource: &ConfigResourceId,
) -> Vec<MetadataRecord> {
    let removed = current.keys().filter(|name| !wanted.contains_key(*name));
    let removed = removed.map(|name| (name, None));
    let new = wanted
        .iter()
        .filter(|(name, value)| current.get(*name) != Some(*value));
    let new = new.map(|(name, value)| (name, Some(value.clone())));
    removed
        .chain(new)
        .map(|(name, value)| MetadataRecord::Config {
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
    use super::super::rig::{ControllerFixture, ids};
    use super::*;

    fn change(name: &str, op: ConfigOp, value: Option<&str>) -> ConfigChange {
        ConfigChange {
            name: name.to_owned(),
            op,
            value: value.map(str::to_owned),
        }
    }

    fn alter_topic(
        context: DecisionContext,
        topic: &str,
        changes: &[ConfigChange],
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        alter_configs(context, &ConfigResourceId::Topic(topic.to_owned()), changes)
    }

    fn alter_broker(
        context: DecisionContext,
        broker: Option<BrokerId>,
        changes: &[ConfigChange],
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        alter_configs(context, &ConfigResourceId::Broker(broker), changes)
    }

    fn with_topic(run: impl Fn(DecisionContext)) {
        let mut rig = ControllerFixture::with_brokers(3);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig.set_topic("t", "retention.ms", "5");
        run(rig.context());
    }

    #[test]
    fn kip_966_an_elr_goes_when_fewer_replicas_are_enough() {
        let mut rig = ControllerFixture::with_brokers(3);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig.fence(3);
        rig.fence(2);
        assert_eq!(rig.partition("t", 0).elr, ids(&[2]));
        let before = rig.new_isr("t", 0, &[1]);
        rig.set_topic("t", "min.insync.replicas", "3");
        assert_eq!(rig.partition("t", 0).elr, ids(&[2]));
        let unaware = alter_partition(rig.context(), BrokerId(1), &before);
        assert_eq!(unaware, Err(ControllerError::InvalidUpdateVersion));
        rig.set_topic("t", "min.insync.replicas", "1");
        assert!(rig.partition("t", 0).elr.is_empty());
        let own = [change("min.insync.replicas", ConfigOp::Set, Some("2"))];
        let refused = alter_broker(rig.context(), Some(BrokerId(1)), &own);
        assert!(matches!(refused, Err(ControllerError::InvalidConfig(_))));
        alter_broker(rig.context(), None, &own).expect("for all of them");
    }

    #[test]
    fn single_changes_leave_the_others_and_a_whole_set_does_not() {
        with_topic(|context| {
            let set = [change("segment.ms", ConfigOp::Set, Some("9"))];
            let records = alter_topic(context, "t", &set).expect("fine");
            assert_eq!(records.len(), 1);
            let whole = [
                ("segment.ms".to_owned(), Some("9".to_owned())),
                ("min.insync.replicas".to_owned(), Some("2".to_owned())),
            ];
            let records =
                replace_configs(context, &ConfigResourceId::Topic("t".to_owned()), &whole)
                    .expect("fine");
            assert_eq!(records.len(), 2);
            let same = [change("retention.ms", ConfigOp::Set, Some("5"))];
            assert!(alter_topic(context, "t", &same).expect("fine").is_empty());
        });
    }

    #[test]
    fn lists_are_appended_to_and_subtracted_from() {
        with_topic(|context| {
            for (op, edit, want) in [
                (ConfigOp::Append, "compact", "delete,compact"),
                (ConfigOp::Append, "delete", "delete"),
                (ConfigOp::Subtract, "delete", ""),
            ] {
                let changes = [change("cleanup.policy", op, Some(edit))];
                let records = alter_topic(context, "t", &changes).expect("fine");
                let MetadataRecord::Config { value, .. } = &records[0] else {
                    panic!("a config record");
                };
                assert_eq!(value.as_deref(), Some(want));
            }
            let number = [change("retention.ms", ConfigOp::Append, Some("1"))];
            assert!(matches!(
                alter_topic(context, "t", &number),
                Err(ControllerError::InvalidConfig(_))
            ));
        });
    }

    #[test]
    fn bad_changes_are_refused_as_kafka_does() {
        with_topic(|context| {
            use ConfigOp::Set;
            let refused =
                |changes: &[ConfigChange]| alter_topic(context, "t", changes).expect_err("refused");
            assert!(matches!(
                refused(&[change("no.such", Set, Some("1"))]),
                ControllerError::InvalidConfig(_)
            ));
            assert!(matches!(
                refused(&[change("retention.ms", Set, Some("x"))]),
                ControllerError::InvalidConfig(_)
            ));
            assert!(matches!(
                refused(&[change("retention.ms", Set, None)]),
                ControllerError::InvalidRequest(_)
            ));
            let twice = [
                change("retention.ms", Set, Some("1")),
                change("retention.ms", Set, Some("2")),
            ];
            assert!(matches!(
                refused(&twice),
                ControllerError::InvalidRequest(_)
            ));
            assert_eq!(
                alter_topic(context, "u", &[]),
                Err(ControllerError::UnknownTopic)
            );
            let removed = [change(
                "follower.replication.throttled.replicas",
                ConfigOp::Delete,
                None,
            )];
            assert_eq!(alter_topic(context, "t", &removed), Ok(Vec::new()));
            assert_eq!(alter_broker(context, None, &removed), Ok(Vec::new()));
            let fixed = [change("num.partitions", Set, Some("2"))];
            assert!(matches!(
                alter_broker(context, None, &fixed),
                Err(ControllerError::InvalidRequest(_))
            ));
            let live = [change("log.retention.ms", Set, Some("2"))];
            assert_eq!(alter_broker(context, None, &live).expect("fine").len(), 1);
            assert!(alter_broker(context, Some(BrokerId(9)), &live).is_err());
        });
    }
}
