//! The groups this broker coordinates: the partitions of `__consumer_offsets` it leads.
//!
//! When this broker starts to lead a partition, it reads it from its start before it answers anything (`loading`). From
//! then on a group's decisions are appended to the partition and take effect at once. Every answer that reveals one
//! waits until the high watermark has passed it, so what clients know survives the coordinator (C2). A broker that
//! stops leading forgets everything and answers the requests that wait.
//!
//! A request that comes while the topic is made, a leader is elected or a partition is read waits a moment
//! (`PATIENCE_MS`) instead of being sent away to try again.

use std::collections::BTreeSet;

use super::loading::{Shards, Stage, State};
use super::waits::{Gate, Waits};
use super::writing::write_state;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use klar_base::ids::{ProducerId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_state::group::{News, OFFSETS_TOPIC, Record, Refusal, Shard, Turn};

/// How many groups, or partitions, one request may name again.
const MAX_NAMED_AGAIN: usize = 10;

/// Everything this broker coordinates, by partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    pub led: Shards<Shard>,
    /// The groups may have changed since the last snapshot.
    pub unshown: bool,
    /// Topics that are gone, with what was committed for them.
    pub topics_gone: BTreeSet<String>,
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

    /// Reads a partition's groups: what it says is committed once the gate is open.
    pub(crate) fn read_shard<T>(
        &self,
        index: i32,
        place: usize,
        read: impl FnOnce(&Shard) -> T,
    ) -> Result<(T, Gate), Refusal> {
        let coordinator = self.led.by_partition.get(&index);
        let coordinator = coordinator.ok_or(Refusal::NotCoordinator)?;
        Ok((read(&coordinator.shard), Gate::of(coordinator, place)))
    }

    /// Appends records to a partition of `__consumer_offsets`.
    pub(crate) fn write_groups(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        now: Time,
        index: i32,
        turn: &Turn,
    ) -> Result<(), String> {
        let Turn { records, ends, .. } = turn;
        // A rebalance must not be split over two batches; offsets may be, because each stands alone.
        let may_end = |next: usize| {
            let offset = matches!(records.get(next), Some(Record::Offset { .. }));
            offset || ends.binary_search(&next).is_ok()
        };
        let coordinator = self.led.by_partition.get(&index);
        let (key, epoch) = coordinator.map(|c| (c.key, c.epoch)).ok_or("it is gone")?;
        let end = write_state(
            node,
            replicas,
            now,
            (key, epoch, turn.transaction),
            records,
            Record::encode,
            may_end,
        )?;
        if let (Some(coordinator), Some(end)) = (self.led.by_partition.get_mut(&index), end) {
            coordinator.applied = end;
        }
        Ok(())
    }

    /// The marker of a producer's transaction was appended to this partition. Only the coordinator of the groups in it
    /// has to know; one that still reads the partition will come to it.
    pub(crate) fn on_marker(
        &mut self,
        replicas: &Replicas,
        key: PartitionKey,
        producer: ProducerId,
        committed: bool,
    ) {
        let coordinator = self.led.by_partition.get_mut(&key.1);
        let coordinator = coordinator.filter(|c| c.key == key && c.stage == Stage::Active);
        let partition = replicas.partition(key);
        let log = partition.and_then(|partition| partition.log.as_ref());
        if let (Some(coordinator), Some(log)) = (coordinator, log) {
            coordinator.shard.end_transaction(producer, committed);
            coordinator.applied = log.log_end();
            self.unshown = true;
        }
    }

    /// Reads on in the partitions that are being read.
    pub(crate) fn load_groups(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        waits: &mut Waits,
        now: Time,
    ) {
        let served = self.led.load(node, replicas, now);
        for index in served {
            self.unshown = true;
            waits.retry = true;
            let Some(coordinator) = self.led.by_partition.get(&index) else {
                continue;
            };
            // A topic may have been deleted while nobody coordinated what was committed for it.
            let committed = coordinator.shard.topics_committed();
            let gone = committed.filter(|topic| node.image.topic_named(topic).is_none());
            self.topics_gone.extend(gone.map(str::to_owned));
        }
    }

    /// When a coordinator wants to be looked after.
    pub(crate) fn groups_wakeup(&self) -> Option<Time> {
        self.led.next_wakeup()
    }
}

pub(crate) fn tell_group_news(node: &mut Node, news: News) {
    match news {
        News::StateChanged {
            group,
            from,
            to,
            generation,
            members,
            why,
        } => node.note(EventKind::GroupChanged {
            group,
            from: from.to_owned(),
            to: to.to_owned(),
            generation,
            members: u32::try_from(members).unwrap_or(u32::MAX),
            cause: why,
        }),
    }
}
