//! What a broker shows of itself.
//!
//! A picture costs what changed since the last one, not what there is: topics that nobody touched are the
//! same allocation, and the list of all topics is updated in place. Only the focused lanes, record and
//! segment look into the logs, within budgets.

mod groups;
mod lanes;
pub(crate) mod quorum;
mod record;
mod replicas;
mod segment;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::connections::Connections;
use crate::node::Node;
use crate::replicas::partition::{Partition, Topic};
use crate::replicas::{Replicas, Unshown};
use klar_base::ids::{BrokerEpoch, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
use klar_inspect::{
    BrokerSnapshot, BrokerState, ConfigValue, ConnectionSnapshot, CoordinatorLoad, GroupSnapshot,
    InFlight, Lane, QuorumSnapshot, RecordAnswer, RegistrationSnapshot, SegmentDetail,
    TopicSnapshot, Totals,
};
use klar_state::metadata::decide::is_internal;
use klar_state::metadata::{ConfigSource, TopicImage};
use klar_storage::Log;
use lanes::LaneCache;
use record::RecordCache;
use replicas::show_partition;
use segment::SegmentCache;
use transactions::TransactionCache;

pub use transactions::ShownTransaction;

/// One broker at one moment. What did not change since the last picture is the same allocation.
#[derive(Debug, Clone)]
pub struct BrokerPicture {
    pub time: Time,
    pub cluster_id: String,
    /// Of this incarnation, once the controller has registered it.
    pub broker_epoch: Option<BrokerEpoch>,
    pub broker: Arc<BrokerSnapshot>,
    /// By name; the whole list is the same `Arc` when no topic changed.
    pub topics: Arc<Vec<Arc<TopicSnapshot>>>,
    /// Those it coordinates, by name; the same `Arc` when none changed.
    pub groups: Arc<Vec<Arc<GroupSnapshot>>>,
    /// The transactional ids it coordinates, by name; the same `Arc` when none changed.
    pub transactions: Arc<Vec<ShownTransaction>>,
    /// The partitions of internal topics that it is still reading.
    pub loading: Vec<CoordinatorLoad>,
    pub totals: Totals,
    /// The metadata quorum as this broker sees it.
    pub quorum: QuorumSnapshot,
    /// End of the metadata that this picture has. More may be committed.
    pub applied: Offset,
    /// Every broker as this one's metadata has it, by number.
    pub registrations: Vec<RegistrationSnapshot>,
    /// What this broker asked others, then what clients asked it; at most [`IN_FLIGHT_SHOWN`].
    ///
    /// [`IN_FLIGHT_SHOWN`]: klar_inspect::IN_FLIGHT_SHOWN
    pub in_flight: Vec<InFlight>,
    /// The newest first, at most [`crate::CONNECTIONS_SHOWN`].
    pub connections: Arc<Vec<ConnectionSnapshot>>,
    /// Clients' connections that ended, oldest first, at most [`GONE_KEPT`].
    ///
    /// [`GONE_KEPT`]: klar_inspect::GONE_KEPT
    pub gone: Arc<Vec<ConnectionSnapshot>>,
    pub lanes: Vec<Arc<Lane>>,
    pub record: Option<Arc<RecordAnswer>>,
    pub segment: Option<Arc<SegmentDetail>>,
}

/// What the last picture showed.
#[derive(Debug, Default)]
pub(super) struct Shown {
    /// When this broker started, and what it found then.
    started: Time,
    pub recovery: String,
    /// Taken away when topics come, go, grow or are configured.
    pub topics: Option<Arc<Vec<Arc<TopicSnapshot>>>>,
    places: BTreeMap<TopicId, usize>,
    log_bytes: u64,
    /// Taken away when broker configurations change.
    pub broker: Option<Arc<BrokerSnapshot>>,
    /// Taken away when groups change.
    pub groups: Option<Arc<Vec<Arc<GroupSnapshot>>>>,
    group_cache: groups::GroupCache,
    /// Taken away when transactions change.
    pub transactions: Option<Arc<Vec<ShownTransaction>>>,
    transaction_cache: TransactionCache,
    lanes: LaneCache,
    record: RecordCache,
    segment: SegmentCache,
}

/// What was read from a log holds within one edition of it. Another leader may cut a log, and the cleaner rewrites it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Edition {
    leader_epoch: LeaderEpoch,
    cleaner_swaps: u64,
}

impl Edition {
    /// A partition's log, if it has one here, with its edition.
    fn of(partition: &mut Partition) -> Option<(Edition, &mut Log)> {
        let log = partition.log.as_mut()?;
        let edition = Edition {
            leader_epoch: partition.leader_epoch,
            cleaner_swaps: log.cleaner_swaps(),
        };
        Some((edition, log))
    }
}

impl Shown {
    /// Of a broker that starts now.
    pub fn at_start(now: Time) -> Shown {
        Shown {
            started: now,
            ..Shown::default()
        }
    }

    pub(crate) fn show_topics(
        &mut self,
        node: &Node,
        replicas: &mut Replicas,
        now: Time,
    ) -> Arc<Vec<Arc<TopicSnapshot>>> {
        let Unshown {
            topics: touched,
            list,
        } = std::mem::take(&mut replicas.unshown);
        if list {
            self.topics = None;
        }
        let Some(mut list) = self.topics.take() else {
            return self.show_all_topics(node, replicas, now, &touched);
        };
        for id in touched {
            let place = self.places.get(&id).copied();
            let fresh = replicas
                .topics
                .get(&id)
                .map(|topic| show_topic(node, now, topic));
            if let (Some(place), Some(fresh)) = (place, fresh) {
                let list = Arc::make_mut(&mut list);
                let before = std::mem::replace(&mut list[place], fresh);
                let after = bytes_of(&list[place]);
                self.log_bytes = (self.log_bytes + after) - bytes_of(&before);
                remember(replicas, id, Arc::clone(&list[place]));
            }
        }
        self.topics = Some(Arc::clone(&list));
        list
    }

    fn show_all_topics(
        &mut self,
        node: &Node,
        replicas: &mut Replicas,
        now: Time,
        touched: &BTreeSet<TopicId>,
    ) -> Arc<Vec<Arc<TopicSnapshot>>> {
        let ids: Vec<TopicId> = node.image.topics_by_name().map(|topic| topic.id).collect();
        let mut list = Vec::with_capacity(ids.len());
        self.places.clear();
        for id in ids {
            let Some(topic) = replicas.topics.get(&id) else {
                continue;
            };
            let shown = match &topic.shown {
                Some(shown) if !touched.contains(&id) => Arc::clone(shown),
                _ => show_topic(node, now, topic),
            };
            self.places.insert(id, list.len());
            remember(replicas, id, Arc::clone(&shown));
            list.push(shown);
        }
        self.log_bytes = list.iter().map(|topic| bytes_of(topic)).sum();
        let list = Arc::new(list);
        self.topics = Some(Arc::clone(&list));
        list
    }

    pub(crate) fn show_broker(
        &mut self,
        node: &Node,
        connections: &Connections,
    ) -> Arc<BrokerSnapshot> {
        let connections = u32::try_from(connections.count()).unwrap_or(u32::MAX);
        let log_bytes = self.log_bytes;
        if let Some(shown) = &mut self.broker {
            if (shown.connections, shown.log_bytes) != (connections, log_bytes) {
                // Copies the settings only if somebody still holds the last picture.
                let changed = Arc::make_mut(shown);
                (changed.connections, changed.log_bytes) = (connections, log_bytes);
            }
            return Arc::clone(shown);
        }
        let settings = node.settings.all(&node.image);
        let listen = node.config.between_brokers().address;
        let shown = Arc::new(BrokerSnapshot {
            id: node.config.id,
            host: listen.ip().to_string(),
            port: listen.port(),
            state: BrokerState::Running,
            started: self.started,
            registration: None,
            recovery: self.recovery.clone(),
            connections,
            log_bytes,
            settings,
        });
        self.broker = Some(Arc::clone(&shown));
        shown
    }
}

fn remember(replicas: &mut Replicas, id: TopicId, shown: Arc<TopicSnapshot>) {
    if let Some(topic) = replicas.topics.get_mut(&id) {
        topic.shown = Some(shown);
    }
}

fn show_topic(node: &Node, now: Time, topic: &Topic) -> Arc<TopicSnapshot> {
    let image = node
        .image
        .topic(topic.id)
        .expect("topics are those of the image");
    // Whatever changes them forgets what was shown.
    let configs = match &topic.shown {
        Some(shown) => Arc::clone(&shown.configs),
        None => Arc::new(show_configs(node, image)),
    };
    let partitions = topic.partitions.iter().zip(&image.partitions).enumerate();
    let factor = image.partitions.first().map_or(0, |p| p.replicas.len());
    Arc::new(TopicSnapshot {
        name: image.name.clone(),
        id: topic.id,
        internal: is_internal(&image.name),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
        configs,
        partitions: partitions
            .map(|(index, (partition, image))| {
                let index = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
                show_partition(now, node.config.id, index, partition, image)
            })
            .collect(),
    })
}

fn show_configs(node: &Node, image: &TopicImage) -> Vec<ConfigValue> {
    let all = |_: &str| true;
    let configs = node
        .settings
        .topic_configs(&node.image, &image.configs, all);
    let configs = configs.into_iter().map(|(row, config)| ConfigValue {
        name: row.name,
        value: config.value.unwrap_or_default(),
        set: config.source == ConfigSource::Topic,
        doc: row.doc,
    });
    configs.collect()
}

fn bytes_of(topic: &TopicSnapshot) -> u64 {
    topic
        .partitions
        .iter()
        .map(|partition| partition.bytes)
        .sum()
}
