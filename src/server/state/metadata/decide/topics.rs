//! Creating and deleting topics.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex, TopicId};
use klar_base::{METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use klar_model::SHARE_STATE_TOPIC;

use super::configs::check_topic_configs;
use super::placement::StripedPlacer;
use super::{ControllerError, DecisionContext};
use crate::metadata::{ConfigResourceId, MetadataRecord, PartitionImage};

/// Partitions one cluster holds; more would outgrow what one machine's memory and files allow.
pub const MAX_PARTITIONS: usize = 100_000;
/// Partitions one topic has at most.
const MAX_PARTITIONS_PER_TOPIC: i32 = 10_000;
/// Bytes of a topic name: with the partition number it must fit into a directory name.
const MAX_NAME_LEN: usize = 249;
/// Topics the brokers themselves write.
const INTERNAL_TOPICS: &[&str] = &[OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC];

/// A request to create a topic.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    pub name: String,
    /// −1 is the default.
    pub partitions: i32,
    /// −1 is the default.
    pub replication_factor: i16,
    /// Partition and its replicas; empty lets the controller choose.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    pub configs: Vec<(String, Option<String>)>,
}

/// Whether a topic belongs to the brokers rather than to users.
pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// Kafka's rules for topic names.
///
/// # Errors
/// The sentence clients know.
pub fn check_topic_name(name: &str) -> Result<(), ControllerError> {
    let refuse = |why: String| Err(ControllerError::InvalidTopicName(why));
    if name.is_empty() {
        return refuse("Topic name is invalid: the empty string is not allowed".to_owned());
    }
    if name == "." || name == ".." {
        return refuse(format!("Topic name is invalid: '{name}' is not allowed"));
    }
    if name.len() > MAX_NAME_LEN {
        return refuse(format!(
            "Topic name is invalid: the length of '{}' is longer than the max allowed length {MAX_NAME_LEN}",
            shortened(name)
        ));
    }
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if !name.chars().all(legal) {
        return refuse(format!(
            "Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ));
    }
    Ok(())
}

fn shortened(name: &str) -> String {
    name.chars().take(MAX_NAME_LEN).chain(['…']).collect()
}

/// Decides whether and how a topic is made. `id` must be fresh.
///
/// # Errors
/// Everything Kafka refuses, and more partitions than [`MAX_PARTITIONS`].
pub fn create_topic(
    context: DecisionContext,
    topic: &NewTopic,
    id: TopicId,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    check_topic_name(&topic.name)?;
    if topic.name == METADATA_TOPIC {
        let why = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        return Err(ControllerError::InvalidTopicName(why));
    }
    if context.image.topic_by_name(&topic.name).is_some() {
        return Err(ControllerError::TopicExists(topic.name.clone()));
    }
    check_collision(context, &topic.name)?;
    let configs = checked_configs(&topic.configs)?;
    let replicas = if topic.assignments.is_empty() {
        chosen_replicas(context, topic, id)?
    } else {
        assigned_replicas(context, topic)?
    };
    check_partition_limit(context, replicas.len())?;

    let mut records = vec![MetadataRecord::Topic {
        name: topic.name.clone(),
        id,
    }];
    records.extend(
        configs
            .into_iter()
            .map(|(name, value)| MetadataRecord::Config {
                resource: ConfigResourceId::Topic(topic.name.clone()),
                name,
                value: Some(value),
            }),
    );
    records.extend(partition_records(context, id, 0, replicas)?);
    Ok(records)
}

/// A name that differs from another only in `.` and `_` would share its metric names; one that differs only in case
/// would share its directories on some file systems.
fn check_collision(context: DecisionContext, name: &str) -> Result<(), ControllerError> {
    let refuse = |other: &str, why: &str| {
        let why = format!("Topic '{name}' collides with existing topic: {other}{why}");
        Err(ControllerError::InvalidTopicName(why))
    };
    if name.contains(['.', '_'])
        && let Some(other) = context.image.colliding_topic(name)
    {
        return refuse(&other.name, "");
    }
    if !context.case_insensitive_fs {
        return Ok(());
    }
    let mut names = context.image.topics_by_name().map(|topic| &topic.name);
    match names.find(|other| other.eq_ignore_ascii_case(name)) {
        Some(other) => refuse(
            other,
            " (the file system of the data directory is case-insensitive)",
        ),
        None => Ok(()),
    }
}

fn checked_configs(
    configs: &[(String, Option<String>)],
) -> Result<BTreeMap<String, String>, ControllerError> {
    let mut checked = BTreeMap::new();
    for (name, value) in configs {
        let Some(value) = value else {
            let why = format!("Null value not supported for topic configs: {name}");
            return Err(ControllerError::InvalidConfig(why));
        };
        checked.insert(name.clone(), value.clone());
    }
    check_topic_configs(&checked)?;
    Ok(checked)
}

fn chosen_replicas(
    context: DecisionContext,
    topic: &NewTopic,
    id: TopicId,
) -> Result<Vec<Vec<BrokerId>>, ControllerError> {
    if topic.replication_factor == 0 || topic.replication_factor < -1 {
        return Err(ControllerError::InvalidReplicationFactor(
            "Replication factor must be larger than 0, or -1 to use the default value.".to_owned(),
        ));
    }
    if topic.partitions == 0 || topic.partitions < -1 {
        return Err(ControllerError::InvalidPartitions(
            "Number of partitions was set to an invalid non-positive value.".to_owned(),
        ));
    }
    let default = |name| context.settings.number(context.image, name);
    let partitions = match topic.partitions {
        -1 => i32::try_from(default("num.partitions")).unwrap_or(i32::MAX),
        given => given,
    };
    let factor = match topic.replication_factor {
        -1 => default("default.replication.factor"),
        given => i64::from(given),
    };
    check_topic_size(partitions)?;
    StripedPlacer::new(context, id).place(0, partitions, factor)
}

fn assigned_replicas(
    context: DecisionContext,
    topic: &NewTopic,
) -> Result<Vec<Vec<BrokerId>>, ControllerError> {
    if topic.replication_factor != -1 {
        return Err(ControllerError::InvalidRequest("A manual partition assignment was specified, but replication factor was not set to -1.".to_owned()));
    }
    if topic.partitions != -1 {
        return Err(ControllerError::InvalidRequest(
            "A manual partition assignment was specified, but numPartitions was not set to -1."
                .to_owned(),
        ));
    }
    check_topic_size(i32::try_from(topic.assignments.len()).unwrap_or(i32::MAX))?;
    let mut by_index: BTreeMap<i32, &[BrokerId]> = BTreeMap::new();
    for (index, replicas) in &topic.assignments {
        if by_index.insert(*index, replicas).is_some() {
            let why = format!("Found multiple manual partition assignments for partition {index}");
            return Err(ControllerError::InvalidAssignment(why));
        }
        check_assignment(context, replicas)?;
    }
    let consecutive = by_index.keys().copied().eq((0..).take(by_index.len()));
    if !consecutive {
        return Err(ControllerError::InvalidAssignment(
            "partitions should be a consecutive 0-based integer sequence".to_owned(),
        ));
    }
    let factors: BTreeSet<usize> = by_index.values().map(|r| r.len()).collect();
    if factors.len() > 1 {
        return Err(ControllerError::InvalidAssignment(
            "The manual partition assignment has partitions with different replication factors."
                .to_owned(),
        ));
    }
    Ok(by_index.into_values().map(<[BrokerId]>::to_vec).collect())
}

/// One partition's replicas as a client gave them: some, known, none twice.
pub(super) fn check_assignment(
    context: DecisionContext,
    replicas: &[BrokerId],
) -> Result<(), ControllerError> {
    if replicas.is_empty() {
        return Err(ControllerError::InvalidAssignment(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        ));
    }
    let mut seen = BTreeSet::new();
    for replica in replicas {
        if context.image.broker(*replica).is_none() {
            return Err(ControllerError::InvalidAssignment(format!(
                "The manual partition assignment includes broker {replica}, but no such broker is registered."
            )));
        }
        if !seen.insert(replica) {
            return Err(ControllerError::InvalidAssignment(format!(
                "The manual partition assignment includes the broker {replica} more than once."
            )));
        }
    }
    Ok(())
}

/// Refuses a topic of more than [`MAX_PARTITIONS_PER_TOPIC`].
pub(super) fn check_topic_size(partitions: i32) -> Result<(), ControllerError> {
    if partitions > MAX_PARTITIONS_PER_TOPIC {
        Err(ControllerError::PolicyViolation(format!(
            "A topic has at most {MAX_PARTITIONS_PER_TOPIC} partitions."
        )))
    } else {
        Ok(())
    }
}

/// Refuses what would go over [`MAX_PARTITIONS`].
pub(super) fn check_partition_limit(
    context: DecisionContext,
    more: usize,
) -> Result<(), ControllerError> {
    if context.image.partition_count().saturating_add(more) > MAX_PARTITIONS {
        return Err(ControllerError::PolicyViolation(format!(
            "The cluster holds at most {MAX_PARTITIONS} partitions and has {}.",
            context.image.partition_count()
        )));
    }
    Ok(())
}

/// Records that make partitions `from..` of a topic: in sync is who is live, and the first of them leads.
pub(super) fn partition_records(
    context: DecisionContext,
    topic: TopicId,
    from: i32,
    replicas: Vec<Vec<BrokerId>>,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let record = |(index, replicas): (i32, Vec<BrokerId>)| {
        let live = |broker: &BrokerId| context.image.is_live(*broker);
        let isr: Vec<BrokerId> = replicas.iter().copied().filter(live).collect();
        if isr.is_empty() {
            return Err(ControllerError::InvalidAssignment(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled shutdown."
            )));
        }
        Ok(MetadataRecord::Partition {
            topic,
            index: PartitionIndex(index),
            partition: PartitionImage::new(replicas, isr),
        })
    };
    (from..).zip(replicas).map(record).collect()
}

/// Decides whether a topic is deleted.
///
/// # Errors
/// The topic is unknown, or `delete.topic.enable` is false.
pub fn delete_topic(
    context: DecisionContext,
    id: TopicId,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    if !context.settings.flag(context.image, "delete.topic.enable") {
        return Err(ControllerError::DeletionDisabled);
    }
    if context.image.topic(id).is_none() {
        return Err(ControllerError::UnknownTopicId);
    }
    Ok(vec![MetadataRecord::RemoveTopic { id }])
}

#[cfg(test)]
mod tests {
    use super::super::rig::ControllerFixture;
    use super::*;
    use crate::metadata::{BrokerSettings, MetadataImage};

    fn three_brokers() -> MetadataImage {
        ControllerFixture::with_brokers(3).image().clone()
    }

    fn decide(
        image: &MetadataImage,
        topic: &NewTopic,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let set = [("num.partitions", "3"), ("default.replication.factor", "2")];
        let settings = BrokerSettings::new(BrokerId(1), set).expect("allowed");
        let context = DecisionContext {
            image,
            settings: &settings,
            case_insensitive_fs: false,
            is_cluster_starting: false,
        };
        create_topic(context, topic, TopicId([7; 16]))
    }

    fn named(name: &str) -> NewTopic {
        NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            ..NewTopic::default()
        }
    }

    #[test]
    fn trap_12_topic_names_follow_kafkas_rules() {
        for good in ["a", "A.b_c-9", &"x".repeat(249), "...", "__mine"] {
            check_topic_name(good).expect(good);
        }
        for bad in [
            "",
            ".",
            "..",
            &"x".repeat(250),
            "a b",
            "a/b",
            "ä",
            "a\0",
            "a:b",
        ] {
            check_topic_name(bad).expect_err(bad);
        }
    }

    #[test]
    fn defaults_come_from_the_brokers_settings_and_applying_makes_the_topic() {
        let mut image = three_brokers();
        for record in decide(&image, &named("orders")).expect("it is fine") {
            image.apply(&record);
        }
        image.check_invariants();
        let topic = image.topic_by_name("orders").expect("it was made");
        assert_eq!(topic.partitions.len(), 3);
        assert!(topic.partitions.iter().all(|p| p.replicas.len() == 2));
        let leaders: BTreeSet<_> = topic.partitions.iter().map(|p| p.leader).collect();
        assert_eq!(leaders.len(), 3);
        assert_eq!(
            decide(&image, &named("orders")),
            Err(ControllerError::TopicExists("orders".to_owned()))
        );
    }

    #[test]
    fn names_that_differ_in_dots_only_collide() {
        let mut image = three_brokers();
        for record in decide(&image, &named("a.b")).expect("it is fine") {
            image.apply(&record);
        }
        let refused = decide(&image, &named("a_b")).expect_err("it collides");
        assert!(
            refused
                .to_string()
                .contains("collides with existing topic: a.b")
        );
        decide(&image, &named("a-b")).expect("a dash is different");
    }

    #[test]
    fn names_that_differ_in_case_only_collide_where_their_directories_would() {
        let mut rig = ControllerFixture::with_brokers(1);
        let records = create_topic(rig.context(), &named("Orders"), TopicId([1; 16]));
        rig.apply(&records.expect("it is fine"));
        let second = |case_insensitive_fs| {
            let context = DecisionContext {
                case_insensitive_fs,
                ..rig.context()
            };
            create_topic(context, &named("orders"), TopicId([2; 16]))
        };
        second(false).expect("they are two names");
        let refused = second(true).expect_err("it collides").to_string();
        assert!(refused.contains("existing topic: Orders (the file system"));
    }

    #[test]
    fn hostile_numbers_are_refused() {
        use ControllerError::*;
        let image = three_brokers();
        let refused = |partitions: i32, replication_factor: i16| {
            let topic = NewTopic {
                partitions,
                replication_factor,
                ..named("t")
            };
            decide(&image, &topic).expect_err("refused")
        };
        assert!(matches!(refused(0, 1), InvalidPartitions(_)));
        assert!(matches!(refused(i32::MIN, 1), InvalidPartitions(_)));
        assert!(matches!(refused(i32::MAX, 1), PolicyViolation(_)));
        assert!(matches!(refused(1, 0), InvalidReplicationFactor(_)));
        assert!(matches!(refused(1, 4), InvalidReplicationFactor(_)));
        assert!(matches!(refused(1, i16::MAX), InvalidReplicationFactor(_)));
    }

    #[test]
    fn assignments_must_be_complete_and_name_known_brokers() {
        let image = three_brokers();
        let with = |assignments: Vec<(i32, Vec<i32>)>| {
            let assignments = assignments
                .into_iter()
                .map(|(p, r)| (p, r.into_iter().map(BrokerId).collect()))
                .collect();
            let topic = NewTopic {
                assignments,
                ..named("t")
            };
            decide(&image, &topic)
        };
        with(vec![(1, vec![2, 1]), (0, vec![3, 1])]).expect("it is fine");
        for bad in [
            vec![(1, vec![1])],
            vec![(0, vec![1]), (0, vec![1])],
            vec![(0, vec![9])],
            vec![(0, vec![1, 1])],
            vec![(0, vec![])],
            vec![(0, vec![1]), (1, vec![1, 2])],
        ] {
            let refused = with(bad).expect_err("refused");
            assert!(matches!(refused, ControllerError::InvalidAssignment(_)));
        }
    }
}
