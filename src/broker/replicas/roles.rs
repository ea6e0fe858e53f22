//! Leading and following partitions: how the rules of `replica` reach logs, peers and clients.
//!
//! Committed metadata sets a partition's role ([`Replicas::align_partition`]). Any change to a leader or a follower marks
//! its partition as touched. Before the verb ends, the broker updates each touched partition's ISR proposals, next fetch
//! and next wakeup. A high watermark that moved wakes consumers and answers producers that wait for all in-sync replicas.

use std::collections::BTreeMap;

use super::partition::{Partition, Role, Topic, log_key};
use super::{Grown, Replicas};
use crate::effect::{Effect, PeerLane};
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::peers::Purpose;
use klar_base::ids::{BrokerEpoch, BrokerId, PartitionIndex, Time, TopicId};
use klar_base::plants::{Plant, planted};
use klar_inspect::{Durability, EventKind};
use klar_replica::{Assignment, Fetcher, Follower, Leader, LeaderConfig, LogFacts, Registration};
use klar_state::metadata::{Image, LeaderRecovery, PartitionImage};
use klar_storage::{Log, Opening, delete_replica};

/// The version followers fetch in: by topic id, with replica state and high watermark.
const FETCH_VERSION: i16 = 18;

impl Replicas {
    /// Gives a partition the role that the image has for it on this broker.
    pub(crate) fn align_partition(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let index = PartitionIndex(key.1);
        let image = node.image.topic(key.0).and_then(|t| t.partition(index));
        let Some(image) = image.cloned() else {
            return;
        };
        self.make_room(key, &image);
        if image.replicas.contains(&node.config.id) {
            self.host(node, now, key, &image)
        } else {
            self.forget_last_run(key);
            self.host_no_more(node, key, &image);
        }
        self.touch(key);
        self.unshown.touch(key.0);
        self.unshown.list = true;
        self.news.leaders = true;
    }

    /// A log of the last run belongs to a replica that is elsewhere by now.
    fn forget_last_run(&mut self, key: PartitionKey) {
        if let Some(topic) = self.topics.get(&key.0) {
            let name = log_key(&topic.name, key.1, key.0);
            self.last_run.forget(&name);
        }
    }

    /// Every index of a topic has a place, hosted here or not.
    fn make_room(&mut self, key: PartitionKey, image: &PartitionImage) {
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return;
        };
        let needed = usize::try_from(key.1).map_or(0, |index| index + 1);
        while topic.partitions.len() < needed {
            topic
                .partitions
                .push(Partition::elsewhere(image.leader_epoch));
            topic.shown = None;
        }
    }

    /// Has a partition looked after before the verb is over.
    pub(crate) fn touch(&mut self, key: PartitionKey) {
        self.touched.insert(key);
    }

    fn host(&mut self, node: &mut Node, now: Time, key: PartitionKey, image: &PartitionImage) {
        self.open_replica(node, now, key);
        self.await_first_ack(node, key, image);
        let config = leader_config(node, key.0);
        let me = node.config.id;
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        let before = partition.role.leader_epoch();
        let same_epoch = before == Some(image.leader_epoch);
        partition.leader_epoch = image.leader_epoch;
        let leads = image.leader == Some(me);
        let Some(log) = partition.log.as_mut() else {
            partition.role = if leads { Role::Offline } else { Role::Idle };
            return;
        };
        let assignment = assignment(image);
        log.set_followed(leads && image.replicas.len() > 1);
        let mut moved = false;
        match (&mut partition.role, image.leader) {
            (Role::Leader(leader), Some(_)) if leads && same_epoch => {
                moved = leader.on_metadata(now, assignment);
                moved |= leader.on_brokers(now, |id| registration_of(&node.image, id));
            }
            (Role::Follower(_), Some(_)) if !leads && same_epoch => {}
            (_, leader) => {
                self.news.woken.extend(&partition.watchers);
                self.news.acks_due.extend(&partition.ack_waiters);
                let known = partition.high_watermark;
                partition.role = match leader {
                    Some(_) if leads => {
                        let epoch = node.epoch.unwrap_or(BrokerEpoch::NONE);
                        let end = log.log_end();
                        let mut leader =
                            Leader::new(me, epoch, config, assignment, end, known, now);
                        moved = leader.on_brokers(now, |id| registration_of(&node.image, id));
                        moved |= leader.on_synced(now, log.recovery_point());
                        Role::Leader(Box::new(leader))
                    }
                    Some(leader) => {
                        let epoch = image.leader_epoch;
                        let follower = Follower::new(leader, epoch, LogFacts::from(&*log), known);
                        Role::Follower(Box::new(follower))
                    }
                    None => Role::Idle,
                };
            }
        }
        if moved {
            self.take_leaders_high_watermark(key);
        }
        self.drop_fetches_but(key);
    }

    /// Opens a replica's log unless it is open.
    fn open_replica(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let Some(topic) = self.topics.get(&key.0) else {
            return;
        };
        let partition = topic.partition(key.1);
        if partition.is_some_and(|p| p.log.is_some()) {
            return;
        }
        let name = log_key(&topic.name, key.1, key.0);
        let opening = match partition.filter(|p| p.trouble.is_some()) {
            Some(broken) => broken.reopening.clone(),
            // What the last run left was looked through: this replica is new here.
            None if self.swept => None,
            None => Some(self.last_run.opening(&name)),
        };
        self.put_replica(node, now, key, opening);
    }

    /// Opens a replica's log, or makes it where there is no `opening`, and puts the replica in its place.
    pub(super) fn put_replica(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
        opening: Option<Opening>,
    ) {
        let opened = self.opened_partition(node, now, key.0, PartitionIndex(key.1), opening);
        let Some((mut partition, recovered)) = opened else {
            return;
        };
        if let Some(place) = partition_of(&mut self.topics, key) {
            partition.watchers = std::mem::take(&mut place.watchers);
            *place = partition;
        }
        if let Some(recovered) = recovered {
            self.opened.add(&recovered);
            let name = self.topics.get(&key.0).map(|topic| topic.name.to_string());
            self.note_recovery(node, &name.unwrap_or_default(), key, recovered);
        }
        self.take_quiet_log_notes(node, now, key);
    }

    /// The replica moved to other brokers: its records are deleted.
    fn host_no_more(&mut self, node: &mut Node, key: PartitionKey, image: &PartitionImage) {
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        partition.leader_epoch = image.leader_epoch;
        if matches!(partition.role, Role::Elsewhere) {
            return;
        }
        let elsewhere = Partition::elsewhere(image.leader_epoch);
        let before = std::mem::replace(partition, elsewhere);
        partition.watchers.clone_from(&before.watchers);
        self.news.woken.extend(&before.watchers);
        self.news.acks_due.extend(&before.ack_waiters);
        let Some(dir) = node.partition_dir(key.0, PartitionIndex(key.1)) else {
            return;
        };
        drop(before.log);
        self.flushes.disown(key);
        let id = key.0;
        if let Err(error) = delete_replica(&mut *node.disk, &dir, &format!("{id}-{}", key.1)) {
            let path = dir.display().to_string();
            let cause = format!("the directory of a replica that moved away stays: {error}");
            node.note(EventKind::StorageFailed { path, cause });
        }
        self.drop_fetches_but(key);
    }

    /// A topic is gone: nobody is asked for its partitions any more.
    pub(crate) fn forget_replicas(&mut self, id: TopicId) {
        self.last_run.forget(&format!("@{id}"));
        let Some(topic) = self.topics.get(&id) else {
            return;
        };
        for (index, partition) in (0..).zip(&topic.partitions) {
            for fetcher in self.fetchers.values_mut() {
                fetcher.remove((id, PartitionIndex(index)));
            }
            self.wakeups.set((id, index), None);
            self.touched.remove(&(id, index));
            self.lost.remove(&(id, index));
            self.renewed.remove(&(id, index));
            self.news.acks_due.extend(&partition.ack_waiters);
        }
    }

    /// Only the leader a partition follows is asked for it.
    fn drop_fetches_but(&mut self, key: PartitionKey) {
        let leader = match partition_of(&mut self.topics, key).map(|p| &p.role) {
            Some(Role::Follower(follower)) => Some(follower.leader()),
            _ => None,
        };
        for (id, fetcher) in &mut self.fetchers {
            if Some(*id) != leader {
                fetcher.remove((key.0, PartitionIndex(key.1)));
            }
        }
    }

    /// Registrations changed: leaders judge their followers by them.
    pub(crate) fn tell_leaders_of_brokers(&mut self, node: &Node, now: Time) {
        let mut moved = Vec::new();
        for (id, topic) in &mut self.topics {
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                if let Role::Leader(leader) = &mut partition.role {
                    if leader.on_brokers(now, |broker| registration_of(&node.image, broker)) {
                        moved.push((*id, index));
                    }
                    self.touched.insert((*id, index));
                    self.unshown.touch(*id);
                    // A deletion does not wait for a broker that is gone.
                    self.news.acks_due.extend(&partition.ack_waiters);
                }
            }
        }
        for key in moved {
            self.take_leaders_high_watermark(key);
        }
    }

    /// Gives the followers of all partitions that this broker leads so much more time to catch up.
    pub(crate) fn postpone_deadlines(&mut self, now: Time, by_us: u64) {
        let topics = self.topics.values_mut();
        for partition in topics.flat_map(|topic| &mut topic.partitions) {
            if let Role::Leader(leader) = &mut partition.role {
                leader.postpone_deadlines(now, by_us);
            }
        }
    }

    /// The leader's high watermark moved: consumers read on, producers are answered.
    pub(crate) fn take_leaders_high_watermark(&mut self, key: PartitionKey) {
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        if let Role::Leader(leader) = &partition.role {
            partition.high_watermark = leader.high_watermark();
            if let Some(log) = &mut partition.log {
                log.on_replicated(partition.high_watermark);
            }
        }
        self.news.acks_due.extend(&partition.ack_waiters);
        let bytes = std::mem::take(&mut partition.held_back_bytes);
        self.unshown.touch(key.0);
        if !partition.watchers.is_empty() {
            let by_followers = false;
            self.news.grown.push(Grown {
                key,
                bytes,
                by_followers,
            });
        }
    }

    /// A partition's log grew by what a producer sent or a coordinator wrote.
    pub(crate) fn on_appended(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
        records: u64,
        bytes: usize,
    ) {
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        partition.counters.records_in += records;
        partition.counters.bytes_in += bytes as u64;
        let log_end = partition.log.as_ref().map(Log::log_end).unwrap_or_default();
        if let Role::Leader(leader) = &mut partition.role {
            partition.held_back_bytes += bytes;
            let moved = leader.on_append(now, log_end);
            let followed = leader.followers().next().is_some();
            let by_followers = true;
            if followed && !partition.watchers.is_empty() {
                self.news.grown.push(Grown {
                    key,
                    bytes,
                    by_followers,
                });
            }
            if moved {
                self.take_leaders_high_watermark(key);
            }
            if followed {
                self.touch(key);
            }
        }
        self.unshown.touch(key.0);
        self.flushes.note_dirty(now, key);
        self.take_log_notes(node, now, key);
    }

    /// Looks after what was touched and what is due. Call at the end of every verb.
    pub(crate) fn drive(&mut self, node: &mut Node, now: Time) {
        let mut keys = std::mem::take(&mut self.touched);
        keys.extend(self.wakeups.due(now));
        for key in keys {
            self.look_after(node, now, key);
        }
        self.drive_fetchers(node, now);
    }

    fn look_after(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let sound = self.look_after_soundness(node, now, key);
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        let syncs_first = node.config.durability == Durability::Batch;
        let mut moved = false;
        match (&mut partition.role, &partition.log) {
            (Role::Leader(leader), _) => {
                moved = leader.on_tick(now);
                if let Some(proposal) = leader.wanted_isr(now) {
                    let leaving = proposal.leaves.iter();
                    let leaving = leaving.map(|(id, why)| ((key, *id), *why));
                    self.leaving.extend(leaving);
                    self.proposals.push((key, proposal));
                    self.unshown.touch(key.0);
                }
                self.wakeups.set(key, leader.next_wakeup(now));
            }
            (Role::Follower(follower), Some(log)) => {
                let id = follower.leader();
                let fetcher = self.fetchers.entry(id).or_insert_with(|| Fetcher::new(id));
                let name = (key.0, PartitionIndex(key.1));
                // With group commit a fetch offset is this replica's word that everything below is synced.
                let vouches = !syncs_first || log.recovery_point() >= log.log_end();
                let ask = follower.ask(now, LogFacts::from(log));
                let ask = ask.filter(|_| vouches && sound);
                match ask {
                    Some(ask) => fetcher.put(name, ask),
                    None => fetcher.remove(name),
                }
                let later = ask.is_none().then(|| follower.next_wakeup()).flatten();
                // A moment in the past means that it waits for a sync, whose end is reported.
                self.wakeups.set(key, later.filter(|at| *at > now));
            }
            _ => self.wakeups.set(key, None),
        }
        if moved {
            self.take_leaders_high_watermark(key);
        }
    }

    /// Sends each leader the next fetch.
    fn drive_fetchers(&mut self, node: &mut Node, now: Time) {
        let me = node.config.id;
        let Some(epoch) = node.epoch else {
            return;
        };
        let mut requests = Vec::new();
        for (to, fetcher) in &mut self.fetchers {
            let (to, lane) = (*to, PeerLane::Replica);
            if fetcher.holds_up_news() {
                fetcher.abandon();
                node.peers.forget(to, lane);
                node.effects.push(Effect::Hangup { to, lane });
            }
            if let Some(request) = fetcher.request(now, me, epoch, self.fetch_limits) {
                requests.push((to, request));
            }
        }
        for (to, request) in requests {
            node.ask(now, to, FETCH_VERSION, Purpose::Replicate, |writer| {
                request.encode(writer, FETCH_VERSION)
            });
        }
    }

    /// When a leader, a follower or a fetcher wants to be looked after.
    pub(crate) fn next_wakeup(&self, node: &Node) -> Option<Time> {
        let able = node.epoch.is_some();
        let fetchers = self.fetchers.values().filter(|_| able);
        let fetchers = fetchers.filter(|fetcher| fetcher.asked_at().is_none());
        let fetchers = fetchers.filter_map(Fetcher::next_wakeup);
        fetchers.chain(self.wakeups.next()).min()
    }
}

/// A partition, to be changed, while other parts of the broker are in use.
pub(crate) fn partition_of(
    topics: &mut BTreeMap<TopicId, Topic>,
    key: PartitionKey,
) -> Option<&mut Partition> {
    topics.get_mut(&key.0)?.partition_mut(key.1)
}

fn assignment(image: &PartitionImage) -> Assignment<'_> {
    Assignment {
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: &image.replicas,
        isr: &image.isr,
        recovering: image.recovery == LeaderRecovery::Recovering,
    }
}

fn registration_of(image: &Image, id: BrokerId) -> Option<Registration> {
    let broker = image.broker(id)?;
    Some(Registration {
        broker_epoch: broker.epoch,
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
    })
}

fn leader_config(node: &Node, id: TopicId) -> LeaderConfig {
    let topic = node.image.topic(id);
    LeaderConfig {
        lag_time_max_ms: node.number("replica.lag.time.max.ms"),
        min_insync: topic.map_or(1, |topic| {
            node.settings.min_insync_replicas(&node.image, topic)
        }),
        waits_for_sync: node.config.durability == Durability::Batch
            && !planted(Plant::AcksUnsynced),
    }
}
