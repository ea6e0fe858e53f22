//! The metadata image: brokers, topics, partitions, configuration overrides, ACLs and producer id blocks.
//!
//! The image is rebuilt by applying the metadata log's records in order. `apply` never fails: a record that is invalid
//! for the image (such as a partition of an unknown topic) comes from a newer klar or a damaged log, and is counted and
//! ignored.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::ids::{BrokerEpoch, BrokerId, IncarnationId, PartitionIndex, ProducerId, TopicId};

use super::acls::AclIndex;
use super::broker_image::{BrokerImage, RetiredIncarnations};
use super::clients::ClientMetadata;
use super::partition_image::{PartitionChange, PartitionImage};
use super::record::{ConfigResourceId, MetadataRecord};

/// Deleted topics that are remembered: more than a crash can leave half deleted.
const MAX_REMOVED: usize = 10_000;

/// The cluster's metadata up to the last applied record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataImage {
    topics: BTreeMap<TopicId, TopicImage>,
    names: BTreeMap<String, TopicId>,
    /// Topics with a `.` in their name, by [`metric_name`]. Any other name is its own metric name.
    dotted: BTreeMap<String, TopicId>,
    /// Names of deleted topics whose directories may still lie around after a crash.
    removed: VecDeque<String>,
    brokers: BTreeMap<BrokerId, BrokerImage>,
    /// Earlier incarnations of each broker id, of unregistered ones too.
    retired: BTreeMap<BrokerId, RetiredIncarnations>,
    broker_configs: BTreeMap<Option<BrokerId>, BTreeMap<String, String>>,
    /// Configurations of groups and client metrics subscriptions, which need not exist.
    other_configs: BTreeMap<ConfigResourceId, BTreeMap<String, String>>,
    clients: ClientMetadata,
    /// Shared with the requests that were checked against it and have not got their response yet.
    acls: Arc<AclIndex>,
    features: BTreeMap<String, i16>,
    next_producer_id: ProducerId,
    partitions: usize,
    ignored_records: u64,
}

/// One topic as the controller knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    pub name: String,
    pub id: TopicId,
    /// By index, without gaps.
    pub partitions: Vec<PartitionImage>,
    /// Overridden configurations only.
    pub configs: BTreeMap<String, String>,
}

impl MetadataImage {
    /// Applies one committed record. This is the only way the image changes.
    pub fn apply(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::Topic { name, id } => self.add_topic(name, *id),
            MetadataRecord::Partition {
                topic,
                index,
                partition,
            } => self.put_partition(*topic, *index, partition),
            MetadataRecord::PartitionChange {
                topic,
                index,
                change,
            } => self.change_partition(*topic, *index, change),
            MetadataRecord::RemoveTopic { id } => self.remove_topic(*id),
            MetadataRecord::RegisterBroker(broker) => self.register_broker(broker),
            MetadataRecord::UnregisterBroker { id, epoch } => self.unregister_broker(*id, *epoch),
            MetadataRecord::BrokerChange {
                id,
                epoch,
                fenced,
                in_controlled_shutdown,
            } => self.change_broker(*id, *epoch, *fenced, *in_controlled_shutdown),
            MetadataRecord::Config {
                resource,
                name,
                value,
            } => self.put_config(resource, name, value.as_deref()),
            MetadataRecord::ProducerIds { next, .. } => {
                self.next_producer_id = self.next_producer_id.max(*next);
            }
            MetadataRecord::FeatureLevel { name, level } => {
                self.features.insert(name.clone(), *level);
            }
            MetadataRecord::Acl { id, acl } => {
                let acls = Arc::make_mut(&mut self.acls);
                let is_valid = match acl {
                    Some(acl) => acls.insert(*id, acl),
                    None => acls.remove(*id),
                };
                self.ignored_records += u64::from(!is_valid);
            }
            MetadataRecord::ClientQuota { entity, key, value } => {
                self.clients.put_quota(entity, key, *value);
            }
            MetadataRecord::ScramCredential {
                user,
                mechanism,
                credential,
            } => self.clients.put_scram(user, *mechanism, credential.clone()),
        }
    }

    fn add_topic(&mut self, name: &str, id: TopicId) {
        if self.names.contains_key(name) || self.topics.contains_key(&id) {
            self.ignored_records += 1;
            return;
        }
        self.names.insert(name.to_owned(), id);
        if name.contains('.') {
            self.dotted.entry(metric_name(name)).or_insert(id);
        }
        let topic = TopicImage {
            name: name.to_owned(),
            id,
            partitions: Vec::new(),
            configs: BTreeMap::new(),
        };
        self.topics.insert(id, topic);
    }

    fn put_partition(&mut self, id: TopicId, index: PartitionIndex, partition: &PartitionImage) {
        let Some(topic) = self.topics.get_mut(&id) else {
            self.ignored_records += 1;
            return;
        };
        let at = usize::try_from(index.0).unwrap_or(usize::MAX);
        let in_sync = &mut partition.isr.iter();
        if !in_sync.all(|broker| partition.replicas.contains(broker)) {
            self.ignored_records += 1;
        } else if at < topic.partitions.len() {
            topic.partitions[at] = partition.clone();
        } else if at == topic.partitions.len() {
            topic.partitions.push(partition.clone());
            self.partitions += 1;
        } else {
            self.ignored_records += 1;
        }
    }

    fn change_partition(&mut self, id: TopicId, index: PartitionIndex, change: &PartitionChange) {
        let at = usize::try_from(index.0).unwrap_or(usize::MAX);
        let topic = self.topics.get_mut(&id);
        match topic.and_then(|topic| topic.partitions.get_mut(at)) {
            Some(partition) => *partition = partition.with_change(change),
            None => self.ignored_records += 1,
        }
    }

    fn register_broker(&mut self, broker: &BrokerImage) {
        let before = self.brokers.insert(broker.id, broker.clone());
        if let Some(before) = before.filter(|b| b.incarnation != broker.incarnation) {
            let retired = self.retired.entry(broker.id).or_default();
            retired.push(before.incarnation);
        }
    }

    fn unregister_broker(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        match self.brokers.remove(&id) {
            Some(broker) if broker.epoch == epoch => {
                self.retired.entry(id).or_default().push(broker.incarnation);
            }
            Some(other) => {
                self.brokers.insert(id, other);
                self.ignored_records += 1;
            }
            None => self.ignored_records += 1,
        }
    }

    fn change_broker(
        &mut self,
        id: BrokerId,
        epoch: BrokerEpoch,
        fenced: Option<bool>,
        in_controlled_shutdown: bool,
    ) {
        match self.brokers.get_mut(&id) {
            Some(broker) if broker.epoch == epoch => {
                broker.fenced = fenced.unwrap_or(broker.fenced);
                broker.in_controlled_shutdown |= in_controlled_shutdown;
            }
            _ => self.ignored_records += 1,
        }
    }

    fn remove_topic(&mut self, id: TopicId) {
        let Some(topic) = self.topics.remove(&id) else {
            self.ignored_records += 1;
            return;
        };
        self.partitions -= topic.partitions.len();
        self.names.remove(&topic.name);
        let plain = metric_name(&topic.name);
        if self.dotted.get(&plain) == Some(&id) {
            self.dotted.remove(&plain);
        }
        self.removed.push_back(topic.name);
        if self.removed.len() > MAX_REMOVED {
            self.removed.pop_front();
        }
    }

    fn put_config(&mut self, resource: &ConfigResourceId, name: &str, value: Option<&str>) {
        let configs = match resource {
            ConfigResourceId::Topic(topic) => {
                let Some(id) = self.names.get(topic) else {
                    self.ignored_records += 1;
                    return;
                };
                let topic = self.topics.get_mut(id);
                &mut topic.expect("names and topics hold the same ids").configs
            }
            ConfigResourceId::Broker(broker) => self.broker_configs.entry(*broker).or_default(),
            other => self.other_configs.entry(other.clone()).or_default(),
        };
        match value {
            Some(value) => configs.insert(name.to_owned(), value.to_owned()),
            None => configs.remove(name),
        };
        if value.is_none() {
            self.broker_configs.retain(|_, configs| !configs.is_empty());
            self.other_configs.retain(|_, configs| !configs.is_empty());
        }
    }

    /// The topic with this id.
    pub fn topic(&self, id: TopicId) -> Option<&TopicImage> {
        self.topics.get(&id)
    }

    /// The topic with this name.
    pub fn topic_by_name(&self, name: &str) -> Option<&TopicImage> {
        self.topics.get(self.names.get(name)?)
    }

    /// A topic whose name differs from this one in `.` and `_` at most.
    pub fn colliding_topic(&self, name: &str) -> Option<&TopicImage> {
        let plain = metric_name(name);
        let id = self.names.get(&plain).or_else(|| self.dotted.get(&plain))?;
        self.topics.get(id)
    }

    /// All topics in the order of their names.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &TopicImage> {
        self.names.values().map(|id| &self.topics[id])
    }

    /// Topics in the order of their names, beginning with `name` or the first one after it.
    pub fn topics_from<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a TopicImage> {
        self.names
            .range::<str, _>((std::ops::Bound::Included(name), std::ops::Bound::Unbounded))
            .map(|(_, id)| &self.topics[id])
    }

    /// Every partition with its topic and index, topics in the order of their names.
    pub fn partitions(
        &self,
    ) -> impl Iterator<Item = (&TopicImage, PartitionIndex, &PartitionImage)> {
        self.topics_by_name().flat_map(|topic| {
            let indexes = (0..).map(PartitionIndex);
            indexes
                .zip(&topic.partitions)
                .map(move |(index, partition)| (topic, index, partition))
        })
    }

    /// Every registered broker, fenced ones too, in the order of their ids.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerImage> {
        self.brokers.values()
    }

    /// The registered broker with this id.
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerImage> {
        self.brokers.get(&id)
    }

    /// Whether a broker is registered, unfenced and not shutting down, so that it may lead.
    pub fn is_live(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(BrokerImage::is_live)
    }

    /// Whether an incarnation of a broker id is over: another has registered since, or the id was removed.
    pub fn is_retired(&self, id: BrokerId, incarnation: IncarnationId) -> bool {
        let retired = self.retired.get(&id);
        retired.is_some_and(|retired| retired.contains(incarnation))
    }

    /// How many topics there are.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// How many partitions all topics have together.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    /// Names of the topics deleted last.
    pub fn removed_topics(&self) -> impl Iterator<Item = &str> {
        self.removed.iter().map(String::as_str)
    }

    /// Dynamic configurations of one broker, or with `None` the cluster-wide ones.
    pub fn broker_configs(&self, broker: Option<BrokerId>) -> Option<&BTreeMap<String, String>> {
        self.broker_configs.get(&broker)
    }

    /// Quotas and SCRAM credentials.
    pub fn clients(&self) -> &ClientMetadata {
        &self.clients
    }

    pub fn acls(&self) -> &Arc<AclIndex> {
        &self.acls
    }

    /// What is set for a resource, whichever it is.
    pub fn configs_of(&self, resource: &ConfigResourceId) -> Option<&BTreeMap<String, String>> {
        match resource {
            ConfigResourceId::Topic(name) => self.topic_by_name(name).map(|topic| &topic.configs),
            ConfigResourceId::Broker(broker) => self.broker_configs(*broker),
            other => self.other_configs.get(other),
        }
    }

    /// Groups and client metrics subscriptions with configurations, and those.
    pub fn other_configs(
        &self,
    ) -> impl Iterator<Item = (&ConfigResourceId, &BTreeMap<String, String>)> {
        self.other_configs.iter()
    }

    /// All dynamic broker configurations, the cluster-wide ones first.
    pub(super) fn all_broker_configs(
        &self,
    ) -> impl Iterator<Item = (Option<BrokerId>, &BTreeMap<String, String>)> {
        let all = self.broker_configs.iter();
        all.map(|(broker, configs)| (*broker, configs))
    }

    /// Incarnations that are over, of each broker the oldest first.
    pub(super) fn retired_incarnations(&self) -> impl Iterator<Item = (BrokerId, IncarnationId)> {
        let of_broker = |(id, retired): (&BrokerId, &RetiredIncarnations)| {
            let id = *id;
            let incarnations: Vec<IncarnationId> = retired.iter().collect();
            incarnations.into_iter().map(move |one| (id, one))
        };
        self.retired.iter().flat_map(of_broker)
    }

    /// Finalized features and their levels.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features
            .iter()
            .map(|(name, level)| (name.as_str(), *level))
    }

    /// The first producer id of the next block nobody has.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// The number of invalid records that were ignored.
    pub fn ignored_records(&self) -> u64 {
        self.ignored_records
    }

    /// Resets the count of ignored records.
    #[cfg(test)]
    pub(super) fn forget_ignored(&mut self) {
        self.ignored_records = 0;
    }

    /// Panics if the image is inconsistent. It must hold after each decision's last record.
    pub fn check_invariants(&self) {
        assert_eq!(self.names.len(), self.topics.len());
        let mut partitions = 0;
        for (name, id) in &self.names {
            let topic = &self.topics[id];
            assert_eq!(&topic.name, name);
            partitions += topic.partitions.len();
            for partition in &topic.partitions {
                partition.check_invariants();
                let fenced = |b: &BrokerId| self.brokers.get(b).is_some_and(|b| b.fenced);
                assert!(
                    !partition.isr.iter().any(fenced),
                    "E5: a fenced broker in the ISR of {name}: {partition:?}"
                );
            }
        }
        assert_eq!(partitions, self.partitions);
        for (plain, id) in &self.dotted {
            assert_eq!(*plain, metric_name(&self.topics[id].name));
        }
    }
}

/// A name as metrics spell it: Kafka writes `.` as `_` there, so two topics may not share it.
fn metric_name(name: &str) -> String {
    name.replace('.', "_")
}

impl TopicImage {
    /// The partition with this index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_replica() -> PartitionImage {
        PartitionImage::new(vec![BrokerId(1)], vec![BrokerId(1)])
    }

    fn partition(topic: TopicId, index: i32) -> MetadataRecord {
        MetadataRecord::Partition {
            topic,
            index: PartitionIndex(index),
            partition: one_replica(),
        }
    }

    #[test]
    fn a_topic_made_again_has_another_id_and_no_old_settings() {
        let (first, second) = (TopicId([1; 16]), TopicId([2; 16]));
        let mut image = MetadataImage::default();
        for record in [
            MetadataRecord::Topic {
                name: "orders".into(),
                id: first,
            },
            partition(first, 0),
            MetadataRecord::Config {
                resource: ConfigResourceId::Topic("orders".into()),
                name: "retention.ms".into(),
                value: Some("5".into()),
            },
            MetadataRecord::RemoveTopic { id: first },
            MetadataRecord::Topic {
                name: "orders".into(),
                id: second,
            },
            partition(second, 0),
        ] {
            image.apply(&record);
            image.check_invariants();
        }
        let topic = image.topic_by_name("orders").expect("it was made again");
        assert_eq!(topic.id, second);
        assert!(topic.configs.is_empty());
        assert!(image.topic(first).is_none());
        assert_eq!(image.partition_count(), 1);
        assert_eq!(image.removed_topics().count(), 1);
        assert_eq!(image.ignored_records(), 0);
    }

    #[test]
    fn records_that_make_no_sense_are_counted_and_change_nothing() {
        let mut image = MetadataImage::default();
        image.apply(&partition(TopicId([1; 16]), 0));
        image.apply(&MetadataRecord::RemoveTopic {
            id: TopicId([1; 16]),
        });
        image.apply(&MetadataRecord::Topic {
            name: "a".into(),
            id: TopicId([2; 16]),
        });
        image.apply(&partition(TopicId([2; 16]), 3));
        assert_eq!(image.ignored_records(), 3);
        assert_eq!(image.partition_count(), 0);
        image.check_invariants();
    }

    #[test]
    fn names_that_differ_in_dots_only_are_found_without_a_scan() {
        let mut image = MetadataImage::default();
        let id = |n: u8| TopicId([n; 16]);
        for (n, name) in ["a.b_c", "d_e", "plain"].iter().enumerate() {
            image.apply(&MetadataRecord::Topic {
                name: (*name).into(),
                id: id(n as u8),
            });
            image.check_invariants();
        }
        for (name, like) in [
            ("a_b.c", Some("a.b_c")),
            ("a.b.c", Some("a.b_c")),
            ("d.e", Some("d_e")),
            ("d_e", Some("d_e")),
            ("p.ain", None),
        ] {
            let found = image.colliding_topic(name).map(|topic| topic.name.as_str());
            assert_eq!(found, like, "{name}");
        }
        image.apply(&MetadataRecord::RemoveTopic { id: id(0) });
        image.check_invariants();
        assert!(image.colliding_topic("a_b.c").is_none());
    }

    /// Found by fuzzing a metadata log whose checksums are right.
    #[test]
    fn a_partition_in_sync_where_it_has_no_replica_is_counted_and_changes_nothing() {
        let id = TopicId([2; 16]);
        let mut image = MetadataImage::default();
        image.apply(&MetadataRecord::Topic {
            name: "a".into(),
            id,
        });
        image.apply(&MetadataRecord::Partition {
            topic: id,
            index: PartitionIndex(0),
            partition: PartitionImage {
                isr: vec![BrokerId(1), BrokerId(7)],
                ..one_replica()
            },
        });
        image.check_invariants();
        assert_eq!((image.ignored_records(), image.partition_count()), (1, 0));
    }

    #[test]
    fn topics_from_a_name_begin_there() {
        let mut image = MetadataImage::default();
        for (i, name) in ["b", "a", "c"].iter().enumerate() {
            image.apply(&MetadataRecord::Topic {
                name: (*name).into(),
                id: TopicId([i as u8; 16]),
            });
        }
        let names: Vec<&str> = image.topics_from("aa").map(|t| t.name.as_str()).collect();
        assert_eq!(names, ["b", "c"]);
    }

    fn registered(incarnation: u8, epoch: i64) -> MetadataRecord {
        MetadataRecord::RegisterBroker(BrokerImage {
            id: BrokerId(1),
            incarnation: IncarnationId([incarnation; 16]),
            epoch: BrokerEpoch(epoch),
            endpoints: Vec::new(),
            rack: None,
            fenced: true,
            in_controlled_shutdown: false,
        })
    }

    #[test]
    fn e6_a_broker_registers_changes_and_leaves_and_its_old_incarnations_are_remembered() {
        let mut image = MetadataImage::default();
        let change = |epoch, fenced, in_controlled_shutdown| MetadataRecord::BrokerChange {
            id: BrokerId(1),
            epoch: BrokerEpoch(epoch),
            fenced,
            in_controlled_shutdown,
        };
        image.apply(&registered(1, 5));
        assert!(!image.is_live(BrokerId(1)));
        image.apply(&change(5, Some(false), false));
        assert!(image.is_live(BrokerId(1)));
        image.apply(&change(4, Some(true), false));
        assert_eq!(
            image.ignored_records(),
            1,
            "that was about an earlier registration"
        );
        image.apply(&change(5, None, true));
        assert!(!image.is_live(BrokerId(1)));
        image.apply(&registered(2, 9));
        assert!(image.is_retired(BrokerId(1), IncarnationId([1; 16])));
        assert!(!image.is_retired(BrokerId(1), IncarnationId([2; 16])));
        let gone = |epoch| MetadataRecord::UnregisterBroker {
            id: BrokerId(1),
            epoch: BrokerEpoch(epoch),
        };
        image.apply(&gone(5));
        assert_eq!((image.ignored_records(), image.brokers().count()), (2, 1));
        image.apply(&gone(9));
        assert_eq!(image.brokers().count(), 0);
        assert!(image.is_retired(BrokerId(1), IncarnationId([2; 16])));
    }

    #[test]
    fn e2_a_change_counts_partition_epochs_and_a_named_leader_begins_a_leader_epoch() {
        let before = PartitionImage::new(vec![BrokerId(1), BrokerId(2)], vec![BrokerId(1)]);
        let isr = PartitionChange {
            isr: Some(vec![BrokerId(1), BrokerId(2)]),
            ..PartitionChange::default()
        };
        let grown = before.with_change(&isr);
        assert_eq!((grown.leader_epoch.0, grown.partition_epoch), (0, 1));
        let nobody = PartitionChange {
            leader: Some(None),
            isr: Some(Vec::new()),
            ..PartitionChange::default()
        };
        let left = grown.with_change(&nobody);
        assert_eq!((left.leader_epoch.0, left.partition_epoch), (1, 2));
        assert_eq!(left.leader, None);
        left.check_invariants();
    }
}
