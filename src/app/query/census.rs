//! Sums over all partitions, kept from picture to picture so that no frame walks them all.
//!
//! An unchanged topic keeps its `Arc`, so only changed topics are counted again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_inspect::{ClusterSnapshot, TopicSnapshot};

use super::internal::Ailing;
use super::moves::is_moving;
use super::replicas::{Ills, counts_down};
use super::reported::has_offsets;

/// The sums of the newest picture.
#[derive(Debug, Default)]
pub struct Census {
    seen: Arc<ClusterSnapshot>,
    /// One for each topic of `seen`.
    tallies: Vec<Tally>,
    /// Only of a remote cluster.
    held: BTreeMap<BrokerId, Held>,
    pub ailing: Ailing,
    /// Without internal topics.
    pub topics: usize,
    pub partitions: usize,
    pub moving: usize,
    /// Changes when a remote cluster's topics or the brokers of their replicas do.
    pub placement: u64,
}

/// The sums of one topic.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tally {
    pub ills: Ills,
    /// Partitions that are being reassigned.
    pub moving: usize,
    pub has_transactions: bool,
    pub counts_down: bool,
    pub has_offsets: bool,
    /// Of a remote topic: the sizes of all replicas that have reported one.
    pub bytes: Option<u64>,
    pub internal: bool,
    partitions: usize,
    placement: u64,
}

/// The replicas on one remote broker, including those of internal topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Held {
    pub replicas: i64,
    pub leads: i64,
    pub out_of_sync: i64,
}

impl Census {
    /// Counts a picture; `false` if it is the one counted last.
    pub fn see(&mut self, picture: &Arc<ClusterSnapshot>) -> bool {
        if Arc::ptr_eq(&self.seen, picture) {
            return false;
        }
        let is_remote = picture.remote.is_some();
        if is_remote != self.seen.remote.is_some() {
            *self = Census::default();
        }
        let before = std::mem::take(self);
        self.seen = Arc::clone(picture);
        self.held = before.held;
        self.tallies.reserve(picture.topics.len());
        let mut old = before.seen.topics.iter().zip(before.tallies).peekable();
        for topic in &picture.topics {
            let is_gone =
                |old: &Arc<TopicSnapshot>| !Arc::ptr_eq(old, topic) && old.name <= topic.name;
            while let Some((gone, _)) = old.next_if(|(old, _)| is_gone(old)) {
                self.hold(gone, -1);
            }
            match old.next_if(|(old, _)| Arc::ptr_eq(old, topic)) {
                Some((_, tally)) => self.add(tally),
                None => {
                    self.hold(topic, 1);
                    self.add(Tally::of(topic, is_remote));
                }
            }
        }
        old.for_each(|(gone, _)| self.hold(gone, -1));
        true
    }

    /// One tally for each topic, in the picture's order.
    pub fn tallies(&self) -> &[Tally] {
        &self.tallies
    }

    /// The topics whose tally passes a test.
    pub fn topics_with(
        &self,
        test: fn(&Tally) -> bool,
    ) -> impl Iterator<Item = &Arc<TopicSnapshot>> {
        let all = self.seen.topics.iter().zip(&self.tallies);
        all.filter(move |(_, tally)| test(tally))
            .map(|(topic, _)| topic)
    }

    /// The replicas on a remote broker.
    pub fn held(&self, broker: BrokerId) -> Held {
        self.held.get(&broker).copied().unwrap_or_default()
    }

    fn add(&mut self, tally: Tally) {
        let ills = if tally.internal {
            &mut self.ailing.internal
        } else {
            self.topics += 1;
            self.partitions += tally.partitions;
            &mut self.ailing.users
        };
        ills.leaderless += tally.ills.leaderless;
        ills.thin += tally.ills.thin;
        ills.hurt += tally.ills.hurt;
        self.moving += tally.moving;
        self.placement ^= tally.placement;
        self.tallies.push(tally);
    }

    /// Adds a topic's replicas to their brokers, or with −1 takes them away.
    fn hold(&mut self, topic: &TopicSnapshot, sign: i64) {
        if self.seen.remote.is_none() {
            return;
        }
        for partition in &topic.partitions {
            for replica in &partition.replicas {
                let held = self.held.entry(replica.broker).or_default();
                held.replicas += sign;
                held.leads += sign * i64::from(partition.leader == Some(replica.broker));
                held.out_of_sync += sign * i64::from(!replica.in_sync);
            }
        }
    }
}

impl Tally {
    fn of(topic: &TopicSnapshot, is_remote: bool) -> Tally {
        let partitions = || topic.partitions.iter();
        let mut tally = Tally {
            ills: Ills::of(partitions()),
            moving: partitions().filter(|p| is_moving(p)).count(),
            has_transactions: partitions().any(|p| !p.open_transactions.is_empty()),
            counts_down: partitions().any(counts_down),
            has_offsets: partitions().any(has_offsets),
            internal: topic.internal,
            partitions: topic.partitions.len(),
            ..Tally::default()
        };
        if is_remote {
            let sizes = partitions()
                .flat_map(|p| &p.replicas)
                .filter_map(|one| one.size);
            tally.bytes = sizes.map(|size| size.bytes).reduce(u64::saturating_add);
            let mut hasher = DefaultHasher::new();
            topic.name.hash(&mut hasher);
            for partition in partitions() {
                for replica in &partition.replicas {
                    (partition.index.0, replica.broker.0).hash(&mut hasher);
                }
            }
            tally.placement = hasher.finish();
        }
        tally
    }
}
