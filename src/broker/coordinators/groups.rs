//! The groups this broker coordinates: the partitions of `__consumer_offsets` it leads.
//!
//! When this broker starts to lead a partition, it reads it from its start before it answers anything (`loading`). From
//! then on a group's decisions are appended to the partition and take effect at once. Every answer that reveals one
//! waits until the high watermark has passed it, so what clients know survives the coordinator (C2). A broker that
//! stops leading forgets everything and answers the requests that wait.
//!
//! A request that comes while the topic is made, a leader is elected or a partition is read waits a moment
//! ([`PATIENCE_MS`]) instead of being sent away to try again.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::{ConnectionId, ProducerId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_state::group::{
    Caller, MAX_TEXT_BYTES, News, OFFSETS_TOPIC, Producer, Record, Refusal, Reply, Shard, Turn,
};
use klar_wire::ApiKey;

use super::group_config::group_config;
use super::loading::{Shards, Stage, State};
use super::waits::Gate;
use crate::Broker;
use crate::dispatch::Asked;
use crate::replicas::partition::PartitionKey;

/// Milliseconds a request waits for its coordinator to be there.
pub(crate) const PATIENCE_MS: i64 = 1_000;
/// How many groups, or partitions, one request may name again.
const MAX_NAMED_AGAIN: usize = 10;

/// Everything this broker coordinates, by partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    pub(super) led: Shards<Shard>,
    /// Topics that are gone, with what was committed for them.
    pub(super) topics_gone: BTreeSet<String>,
}

/// Why a group's request is not answered here and now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotHere {
    /// It may be soon.
    Later,
    Refused(Refusal),
}

/// What a request has named so far: groups, or partitions. Only a few are answered again, so an answer is not much larger
/// than what is kept, however short the request.
#[derive(Debug)]
pub(crate) struct Named<T> {
    before: BTreeSet<T>,
    again: usize,
}

impl<T: Ord> Named<T> {
    pub fn nothing() -> Named<T> {
        Named {
            before: BTreeSet::new(),
            again: 0,
        }
    }

    /// Refuses what was named before, once there was too much of that.
    pub fn take(&mut self, one: T) -> Result<(), Refusal> {
        if self.before.insert(one) {
            return Ok(());
        }
        self.again += 1;
        if self.again > MAX_NAMED_AGAIN {
            Err(Refusal::InvalidRequest(
                "Too many names come more than once in the request.",
            ))
        } else {
            Ok(())
        }
    }
}

impl State for Shard {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const ABOUT: &'static str = "groups";

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        match Record::decode(key, value) {
            Ok(Some(Record::Offset { .. })) if planted(Plant::ForgetsOffsets) => {}
            Ok(Some(read)) => self.apply(&read),
            // Of another kind.
            Ok(None) => {}
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    fn replay_pending(
        &mut self,
        producer: ProducerId,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let read = Record::decode(key, value).map_err(|error| error.to_string())?;
        if let Some(read) = read {
            self.apply_pending(producer, &read);
        }
        Ok(())
    }

    fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        Shard::end_transaction(self, producer, committed);
    }

    fn begin(&mut self, now: Time) {
        Shard::begin(self, now);
    }

    fn expires_at(&self) -> Option<Time> {
        self.next_wakeup()
    }
}

impl From<Refusal> for NotHere {
    fn from(refusal: Refusal) -> NotHere {
        NotHere::Refused(refusal)
    }
}

impl Groups {
    /// Gives the members of all groups so much more time.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        for coordinator in self.led.by_partition.values_mut() {
            coordinator.shard.postpone_deadlines(by_us);
        }
    }

    /// Has leaderships checked before the verb is over.
    pub fn look_again(&mut self) {
        self.led.stale = true;
    }

    /// Has the offsets deleted that were committed for a topic.
    pub fn forget_topic(&mut self, name: &str) {
        if !self.led.by_partition.is_empty() {
            self.topics_gone.insert(name.to_owned());
        }
    }

    /// Whether some groups this broker coordinates are not known yet.
    pub fn is_loading(&self) -> bool {
        self.led.is_loading()
    }

    /// The groups of every partition that is read, for pictures.
    pub fn shards(&self) -> impl Iterator<Item = (i32, &Shard)> {
        self.led.served()
    }
}

impl Broker {
    /// The partition a group belongs to, if this broker coordinates it.
    pub(crate) fn coordinated(&self, asked: &Asked, group: &str) -> Result<i32, NotHere> {
        // Consumers without a group could always commit under the empty name, as in Kafka.
        let nameless = matches!(
            asked.api,
            ApiKey::OffsetCommit
                | ApiKey::OffsetFetch
                | ApiKey::DescribeGroups
                | ApiKey::DeleteGroups
        );
        if (group.is_empty() && !nameless) || group.len() > MAX_TEXT_BYTES {
            return Err(Refusal::InvalidGroupId.into());
        }
        self.found_here(&self.groups.led, asked, group)
    }

    /// Carries a verb out on the groups of a partition, and what it came to. Returns the reply to the one who asked,
    /// unless that comes later, and what must be committed first.
    pub(crate) fn on_shard(
        &mut self,
        asked: &Asked,
        index: i32,
        writes: bool,
        verb: impl FnOnce(&mut Shard, &Caller) -> Turn,
    ) -> Result<(Option<Reply>, Gate), Refusal> {
        use rand::Rng as _;
        if writes && !self.may_write(&self.groups.led, index) {
            return Err(Refusal::NotAvailable);
        }
        let fresh = self.node.random.random();
        let connection = self.connections.get(asked.connection);
        let client_id = connection.map(|c| c.client_id().to_owned());
        let host = connection.map(|c| format!("/{}", c.facts.peer.ip().to_canonical()));
        let caller = Caller {
            now: asked.now,
            connection: asked.connection,
            client_id: client_id.as_deref().unwrap_or_default(),
            client_host: host.as_deref().unwrap_or_default(),
            fresh,
            topics: &self.node.image,
        };
        let coordinator = self.groups.led.by_partition.get_mut(&index);
        let coordinator = coordinator.ok_or(Refusal::NotCoordinator)?;
        let turn = verb(&mut coordinator.shard, &caller);
        self.carry_turn_out(asked.now, index, turn, Some(asked.connection))
    }

    /// Reads a partition's groups: what it says is committed once the gate is open.
    pub(crate) fn read_shard<T>(
        &self,
        index: i32,
        place: usize,
        read: impl FnOnce(&Shard) -> T,
    ) -> Result<(T, Gate), Refusal> {
        let coordinator = self.groups.led.by_partition.get(&index);
        let coordinator = coordinator.ok_or(Refusal::NotCoordinator)?;
        Ok((read(&coordinator.shard), Gate::of(coordinator, place)))
    }

    fn carry_turn_out(
        &mut self,
        now: Time,
        index: i32,
        turn: Turn,
        asks: Option<ConnectionId>,
    ) -> Result<(Option<Reply>, Gate), Refusal> {
        let Turn {
            transaction,
            records,
            ends,
            replies,
            news,
        } = turn;
        let written = self.write_groups(now, index, transaction, &records, &ends);
        if let Err(why) = &written {
            self.on_write_failed(now, index, why);
        }
        for one in news {
            self.tell_group_news(one);
        }
        let Some(coordinator) = self.groups.led.by_partition.get(&index) else {
            return Err(Refusal::NotCoordinator);
        };
        let gate = Gate::of(coordinator, 0);
        let mut own = None;
        for (to, reply) in replies {
            match written {
                Ok(()) if asks == Some(to) => own = Some(reply),
                Ok(()) => self.deliver(now, to, reply, gate),
                Err(_) => self.refuse_waiting(to, Refusal::NotAvailable),
            }
        }
        self.groups.led.restless = true;
        self.shown.groups = None;
        match written {
            Ok(()) => Ok((own, gate)),
            Err(_) => Err(Refusal::NotAvailable),
        }
    }

    /// Appends records to a partition of `__consumer_offsets`.
    fn write_groups(
        &mut self,
        now: Time,
        index: i32,
        transaction: Option<Producer>,
        records: &[Record],
        ends: &[usize],
    ) -> Result<(), String> {
        // A rebalance must not be split over two batches; offsets may be, because each stands alone.
        let may_end = |next: usize| {
            let offset = matches!(records.get(next), Some(Record::Offset { .. }));
            offset || ends.binary_search(&next).is_ok()
        };
        let coordinator = self.groups.led.by_partition.get(&index);
        let (key, epoch) = coordinator.map(|c| (c.key, c.epoch)).ok_or("it is gone")?;
        let end = self.write_state(
            now,
            (key, epoch, transaction),
            records,
            Record::encode,
            may_end,
        )?;
        if let (Some(coordinator), Some(end)) = (self.groups.led.by_partition.get_mut(&index), end)
        {
            coordinator.applied = end;
        }
        Ok(())
    }

    /// The marker of a producer's transaction was appended to this partition. Only the coordinator of the groups in it
    /// has to know; one that still reads the partition will come to it.
    pub(crate) fn on_marker(&mut self, key: PartitionKey, producer: ProducerId, committed: bool) {
        let coordinator = self.groups.led.by_partition.get_mut(&key.1);
        let coordinator = coordinator.filter(|c| c.key == key && c.stage == Stage::Active);
        let partition = self.replicas.partition(key);
        let log = partition.and_then(|partition| partition.log.as_ref());
        if let (Some(coordinator), Some(log)) = (coordinator, log) {
            coordinator.shard.end_transaction(producer, committed);
            coordinator.applied = log.log_end();
            self.shown.groups = None;
        }
    }

    /// The decision is not in the log, so it must not count: the partition is read again.
    fn on_write_failed(&mut self, now: Time, index: i32, why: &str) {
        let path = format!("{OFFSETS_TOPIC}-{index}");
        let cause = format!("its groups could not be written down and are read again: {why}");
        self.node.note(EventKind::StorageFailed { path, cause });
        let config = group_config(&self.node);
        let before = self.groups.led.read_again(now, index, Shard::new(config));
        let waiting = before.map(|mut shard| shard.end().replies);
        for (to, _) in waiting.unwrap_or_default() {
            self.refuse_waiting(to, Refusal::NotAvailable);
        }
    }

    /// Starts to coordinate the partitions that this broker leads now, and gives up those it does not lead any more.
    fn align_coordinators(&mut self, now: Time) {
        for mut shard in self.groups.led.resign(&self.replicas) {
            for (to, _) in shard.end().replies {
                self.refuse_waiting(to, Refusal::NotCoordinator);
            }
            self.shown.groups = None;
        }
        let image = self.node.image.topic_named(OFFSETS_TOPIC);
        let topic = image.and_then(|image| self.replicas.topics.get(&image.id));
        let Some(topic) = topic else {
            return;
        };
        let config = group_config(&self.node);
        let led = &mut self.groups.led;
        led.take_up(topic, || Shard::new(Arc::clone(&config)));
        for coordinator in led.by_partition.values_mut() {
            coordinator.shard.set_config(Arc::clone(&config));
            // What brought this broker here may have been a topic that was made or is gone.
            coordinator.shard.topics_changed();
        }
        self.load_groups(now);
    }

    /// Reads on in the partitions that are being read.
    fn load_groups(&mut self, now: Time) {
        let (node, groups) = (&mut self.node, &mut self.groups);
        let served = groups.led.load(node, &mut self.replicas, now);
        for index in served {
            self.shown.groups = None;
            self.waits.retry = true;
            let Some(coordinator) = groups.led.by_partition.get(&index) else {
                continue;
            };
            // A topic may have been deleted while nobody coordinated what was committed for it.
            let committed = coordinator.shard.topics_committed();
            let gone = committed.filter(|topic| node.image.topic_named(topic).is_none());
            groups.topics_gone.extend(gone.map(str::to_owned));
        }
    }

    /// What every verb does for groups at its end.
    pub(super) fn drive_groups(&mut self, now: Time) {
        if std::mem::take(&mut self.groups.led.stale) {
            self.align_coordinators(now);
            self.waits.retry = true;
        }
        self.load_groups(now);
        self.forget_gone_topics(now);
        self.groups.led.plan_wakeup();
    }

    /// What time does to groups.
    pub(crate) fn tick_groups(&mut self, now: Time) {
        for index in self.groups.led.on_tick(now) {
            if !self.may_write(&self.groups.led, index) {
                // Members are not thrown out while nobody can write that they are.
                self.groups.led.retry_later(now);
                continue;
            }
            if let Some(coordinator) = self.groups.led.by_partition.get_mut(&index) {
                let turn = coordinator.shard.on_tick(now, &self.node.image);
                // Whoever waited has been told.
                let _told = self.carry_turn_out(now, index, turn, None);
            }
        }
    }

    fn forget_gone_topics(&mut self, now: Time) {
        if self.groups.topics_gone.is_empty() {
            return;
        }
        let gone = std::mem::take(&mut self.groups.topics_gone);
        let indexes: Vec<i32> = self.groups.led.by_partition.keys().copied().collect();
        for index in indexes {
            if !self.may_write(&self.groups.led, index) {
                continue;
            }
            if let Some(coordinator) = self.groups.led.by_partition.get_mut(&index) {
                let turn = coordinator.shard.forget_topics(&gone);
                let _told = self.carry_turn_out(now, index, turn, None);
            }
        }
    }

    /// When a coordinator wants to be looked after.
    pub(crate) fn groups_wakeup(&self) -> Option<Time> {
        self.groups.led.next_wakeup()
    }

    fn tell_group_news(&mut self, news: News) {
        match news {
            News::StateChanged {
                group,
                from,
                to,
                generation,
                members,
                why,
            } => self.node.note(EventKind::GroupChanged {
                group,
                from: from.to_owned(),
                to: to.to_owned(),
                generation,
                members: u32::try_from(members).unwrap_or(u32::MAX),
                cause: why,
            }),
        }
    }
}
