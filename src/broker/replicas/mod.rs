//! The partitions this broker hosts: their logs, who leads them, and how they are replicated.
//!
//! [`Replicas`] owns them. Its verbs change partitions and logs, and borrow the [`Node`]. They put results that concern
//! other rooms in [`News`], which `Broker` passes on before its own verb is over.
//!
//! Reading order: `partition` (what is kept), `topics` (topics come, change and go), `roles` (leading and following),
//! `replicated` (what followers fetch), `proposals` (changes of the in-sync replicas), `lost` (replicas that cannot be
//! relied on), `flush` (durability), `upkeep` (retention), `cleaning` (compaction), `deletions`, and `checkpoint` (what the next start may trust).

mod checkpoint;
mod cleaning;
mod deletions;
mod first_acks;
pub(crate) mod flush;
pub(crate) mod lost;
mod notes;
pub(crate) mod partition;
pub(crate) mod proposals;
mod replicated;
pub(crate) mod roles;
mod strays;
mod topics;
pub(crate) mod upkeep;
mod waiters;
mod wakeups;

use std::collections::{BTreeMap, BTreeSet};

use crate::node::Node;
use crate::partition_key::PartitionKey;
use cleaning::Cleaner;
use deletions::PendingDeletions;
use first_acks::Awaited;
use flush::Flushes;
use klar_base::ids::{BrokerId, ConnectionId, Time, TopicId};
use klar_replica::{Attempt, FetchLimits, Fetcher, Leaving, Proposal};
use klar_state::metadata::Image;
use klar_storage::{LastRun, Log, TailBudget};
use lost::Lost;
use partition::{Partition, Topic};
use roles::partition_of;
use topics::Tally;
use upkeep::{FIRST_RETENTION_MS, Round};
use wakeups::Wakeups;

pub(super) use notes::event_of;

/// The partitions of this broker, and what it keeps to look after them.
pub(super) struct Replicas {
    /// Every topic there is, with the partitions this broker hosts.
    pub topics: BTreeMap<TopicId, Topic>,
    pub flushes: Flushes,
    pub news: News,
    pub unshown: Unshown,
    /// What opening logs took.
    pub opened: Tally,
    /// How logs that are not open yet were left.
    last_run: LastRun,
    /// Directories that no topic owns were looked for.
    swept: bool,
    /// Directories that are deleted once the deletion of their topics is synced.
    pub deletions: PendingDeletions,
    /// The memory that the newest records of all logs share.
    tail_budget: TailBudget,
    /// Leaders and followers to look at before the verb is over.
    touched: BTreeSet<PartitionKey>,
    wakeups: Wakeups,
    fetchers: BTreeMap<BrokerId, Fetcher>,
    /// What `replica.fetch.*` said at the start.
    fetch_limits: FetchLimits,
    /// Proposals of in-sync replicas that are not sent yet.
    pub proposals: Vec<(PartitionKey, Proposal)>,
    /// Proposals this broker decided on itself, as the controller, and that are not applied yet.
    pub local_alters: Vec<(PartitionKey, Attempt)>,
    /// Why this leader wants followers out of the in-sync replicas.
    leaving: BTreeMap<(PartitionKey, BrokerId), Leaving>,
    /// Replicas that are not to be relied on.
    lost: BTreeMap<PartitionKey, Lost>,
    /// When replicas were given up last.
    renewed: BTreeMap<PartitionKey, Time>,
    /// Partitions taken over from a leader that is gone, in which nothing was acknowledged yet.
    first_acks: BTreeMap<PartitionKey, Awaited>,
    /// Idle memory is given up, and what could not be opened is tried again.
    tending: Round,
    /// Retention deletes.
    retention: Round,
    pub cleaner: Cleaner,
}

/// What a verb changed here that others wait for.
#[derive(Debug, Default)]
pub(super) struct News {
    /// Partitions that fetches wait for and that have more to read.
    pub grown: Vec<Grown>,
    /// Long polls to be answered with what there is.
    pub woken: BTreeSet<ConnectionId>,
    /// Produces and deletions whose replicas are to be looked at again.
    pub acks_due: BTreeSet<ConnectionId>,
    /// Partitions were opened, led by others or configured: coordinators look which of them they lead.
    pub leaders: bool,
}

/// More bytes of a partition that can be read.
#[derive(Debug)]
pub(super) struct Grown {
    pub key: PartitionKey,
    pub bytes: usize,
    /// By followers; else by consumers.
    pub by_followers: bool,
}

/// What changed since the last picture.
#[derive(Debug, Default)]
pub(super) struct Unshown {
    pub topics: BTreeSet<TopicId>,
    /// Topics came, went, grew or were configured.
    pub list: bool,
}

impl Unshown {
    /// Has the next picture look at a topic again.
    pub fn touch(&mut self, id: TopicId) {
        self.topics.insert(id);
    }
}

impl News {
    /// What holds between verbs.
    pub fn check(&self) {
        assert!(self.grown.is_empty());
        assert!(self.woken.is_empty());
        assert!(self.acks_due.is_empty());
    }
}

impl Replicas {
    /// Nothing is open yet: metadata says what there is. `last_run` is how logs were left.
    pub fn new(now: Time, node: &Node, last_run: LastRun, tail_budget: TailBudget) -> Replicas {
        let retention_ms = node.number("log.retention.check.interval.ms");
        Replicas {
            topics: BTreeMap::new(),
            flushes: Flushes::new(node.config.durability),
            news: News::default(),
            unshown: Unshown::default(),
            opened: Tally::default(),
            last_run,
            swept: false,
            deletions: PendingDeletions::default(),
            tail_budget,
            touched: BTreeSet::new(),
            wakeups: Wakeups::default(),
            fetchers: BTreeMap::new(),
            fetch_limits: fetch_limits(node),
            proposals: Vec::new(),
            local_alters: Vec::new(),
            leaving: BTreeMap::new(),
            lost: BTreeMap::new(),
            renewed: BTreeMap::new(),
            first_acks: BTreeMap::new(),
            tending: Round::first_at(now),
            retention: Round::first_at(now.plus_ms(retention_ms.min(FIRST_RETENTION_MS))),
            cleaner: Cleaner::new(now, node),
        }
    }

    pub fn partition(&self, key: PartitionKey) -> Option<&Partition> {
        self.topics.get(&key.0)?.partition(key.1)
    }

    /// The partition, to be changed: the next picture looks at its topic again.
    fn partition_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.unshown.touch(key.0);
        partition_of(&mut self.topics, key)
    }

    fn log_mut(&mut self, key: PartitionKey) -> Option<&mut Log> {
        self.partition_mut(key)?.log.as_mut()
    }

    /// The partitions asked of a leader.
    pub fn fetched_from(&self, leader: BrokerId) -> impl Iterator<Item = PartitionKey> {
        let fetcher = self.fetchers.get(&leader).into_iter();
        let keys = fetcher.flat_map(Fetcher::partitions);
        keys.map(|(topic, index)| (topic, index.0))
    }

    /// What must hold at any moment. `waits`: whether a connection waits for an answer.
    pub fn check(&self, image: &Image, waits: impl Fn(ConnectionId) -> bool) {
        for (id, topic) in &self.topics {
            let image = image.topic(*id).expect("topics are those of the image");
            assert_eq!(image.partitions.len(), topic.partitions.len());
            for partition in &topic.partitions {
                partition.check();
                assert!(partition.watchers.iter().all(|id| waits(*id)));
            }
        }
        assert_eq!(image.topic_count(), self.topics.len());
    }
}

fn fetch_limits(node: &Node) -> FetchLimits {
    let number = |name| i32::try_from(node.number(name)).unwrap_or(i32::MAX);
    FetchLimits {
        max_wait_ms: number("replica.fetch.wait.max.ms"),
        min_bytes: number("replica.fetch.min.bytes"),
        max_bytes: number("replica.fetch.response.max.bytes"),
        partition_max_bytes: number("replica.fetch.max.bytes"),
    }
}
