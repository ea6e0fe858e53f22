//! Decides when writes are synced, and who waits for the sync.
//!
//! Durability `os`: once a second, on a roll and at a clean stop; nobody waits. `batch`: as soon as no other
//! sync is under way, and produce answers and the high watermark wait (group commit). `memory`: never.
//! A failed sync is final for the logs it covered: they take no more writes until they are opened again.
//!
//! The metadata log is synced beside the others. Only a lone broker takes records for a partition whose metadata is not
//! synced yet, and that partition's log waits for it ([`UnsyncedMetadata`]): acknowledged records must be found again.

use std::collections::{BTreeMap, BTreeSet};

use super::Replicas;
use super::partition::{METADATA_LOG, Role};
use super::roles::partition_of;
use crate::effect::Effect;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{ConnectionId, Offset, Time};
use klar_inspect::{Durability, EventKind};
use klar_state::metadata::Record;
use klar_storage::{Log, SyncTicket};

/// Milliseconds between two syncs with durability `os`.
const SYNC_INTERVAL_MS: i64 = 1_000;

/// What is unsynced, being synced, and waited for.
#[derive(Debug)]
pub(crate) struct Flushes {
    durability: Durability,
    dirty: BTreeSet<PartitionKey>,
    /// Durability `os`: when the dirty logs are synced.
    due: Option<Time>,
    /// Connections whose answers wait for the next sync to begin.
    waiting: Vec<ConnectionId>,
    under_way: BTreeMap<u64, UnderWay>,
    pub unsynced_metadata: UnsyncedMetadata,
    /// The sync of a checkpoint no log owns.
    checkpoint: Option<u64>,
    last_token: u64,
    /// The broker is about to stop: no sync begins any more.
    pub closing: bool,
}

#[derive(Debug)]
pub(crate) struct UnderWay {
    pub tickets: Vec<(PartitionKey, SyncTicket)>,
    pub waiting: Vec<ConnectionId>,
    /// A log somebody waits for takes no more syncs: whether its bytes are safe will not be known.
    pub refused: bool,
}

/// Partitions whose metadata is in force and not synced yet, with the offset of that metadata.
#[derive(Debug, Default)]
pub(crate) struct UnsyncedMetadata {
    newest: BTreeMap<PartitionKey, Offset>,
    /// Of those that it made. A power loss may take them with all their records.
    made: BTreeMap<PartitionKey, Offset>,
}

impl UnsyncedMetadata {
    /// Notes a record that was applied before its sync.
    pub fn note(&mut self, offset: Offset, record: &Record) {
        if let Record::Partition { topic, index, .. }
        | Record::PartitionChange { topic, index, .. } = record
        {
            self.newest.insert((*topic, index.0), offset);
        }
        if let Record::Partition { topic, index, .. } = record {
            self.made.insert((*topic, index.0), offset);
        }
    }

    /// The metadata log is synced up to here.
    pub fn on_synced(&mut self, upto: Offset) {
        self.newest.retain(|_, offset| *offset >= upto);
        self.made.retain(|_, offset| *offset >= upto);
    }

    /// The metadata log will not be synced any more. Returns the partitions that exist by its unsynced end alone.
    fn give_up(&mut self) -> Vec<PartitionKey> {
        self.newest.clear();
        std::mem::take(&mut self.made).into_keys().collect()
    }
}

impl Flushes {
    pub fn new(durability: Durability) -> Flushes {
        Flushes {
            durability,
            dirty: BTreeSet::new(),
            due: None,
            waiting: Vec::new(),
            under_way: BTreeMap::new(),
            unsynced_metadata: UnsyncedMetadata::default(),
            checkpoint: None,
            last_token: 0,
            closing: false,
        }
    }

    /// A name for a sync no other has had.
    pub fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    /// Whether answers wait for syncs.
    pub fn holds_acks(&self) -> bool {
        self.durability == Durability::Batch
    }

    /// Notes that a log has bytes that are not synced.
    pub fn note_dirty(&mut self, now: Time, key: PartitionKey) {
        if self.durability == Durability::Memory {
            return;
        }
        self.dirty.insert(key);
        if self.durability == Durability::Os && self.due.is_none() {
            self.due = Some(next_sync(now));
        }
    }

    /// When the broker must be woken for the next sync: never while it waits for another.
    pub fn next_wakeup(&self) -> Option<Time> {
        self.due.filter(|_| self.may_begin())
    }

    /// Whether logs can be synced now: one sync at a time, and none that proves nothing without the metadata log's.
    fn may_begin(&self) -> bool {
        let of_logs = |sync: &UnderWay| !sync.is_of_metadata();
        let unsynced = &self.unsynced_metadata.newest;
        let founded =
            unsynced.is_empty() || !self.dirty.iter().any(|key| unsynced.contains_key(key));
        !self.closing && founded && !self.under_way.values().any(of_logs)
    }

    /// Has the dirty logs synced at once rather than at the end of the second.
    pub fn hurry(&mut self, now: Time) {
        if self.durability == Durability::Os && self.due.is_some() {
            self.due = Some(now);
        }
    }

    /// Has a parked connection's answer wait for the next sync.
    pub fn wait_for_next(&mut self, connection: ConnectionId) {
        self.waiting.push(connection);
    }

    /// Names the sync of a checkpoint, which is put in place afterwards; nobody waits for it.
    pub fn begin_checkpoint(&mut self) -> u64 {
        let token = self.next_token();
        self.checkpoint = Some(token);
        token
    }

    /// A partition has another log from now on: syncs that are under way prove nothing about it.
    pub fn disown(&mut self, key: PartitionKey) {
        self.dirty.remove(&key);
        for under_way in self.under_way.values_mut() {
            let before = under_way.tickets.len();
            under_way.tickets.retain(|(of, _)| *of != key);
            under_way.refused |= under_way.tickets.len() < before;
        }
    }

    /// Forgets what is to be synced: a clean stop syncs by itself.
    pub fn forget(&mut self) {
        self.dirty.clear();
        self.due = None;
    }

    /// Whether it is time for a sync.
    fn begins(&self, now: Time) -> bool {
        let due = match self.durability {
            Durability::Memory => false,
            Durability::Os => self.due.is_some_and(|due| due <= now),
            // A batch that came again waits, too, and may find nothing left to sync.
            Durability::Batch => !self.dirty.is_empty() || !self.waiting.is_empty(),
        };
        due && self.may_begin()
    }

    /// A sync is over: whatever became dirty meanwhile has its turn.
    pub(crate) fn plan_next(&mut self, now: Time) {
        if self.durability == Durability::Os && !self.dirty.is_empty() {
            let next = next_sync(now);
            self.due = Some(self.due.map_or(next, |due| due.min(next)));
        }
    }

    /// Syncs what is new in the metadata log, beside any other sync, because the quorum waits for it.
    pub fn begin_metadata_sync(&mut self, node: &mut Node, metadata_log: &mut Log) {
        if self.durability == Durability::Memory || self.closing {
            return;
        }
        let Some(ticket) = metadata_log.begin_sync() else {
            return;
        };
        let token = self.next_token();
        let files = ticket.files.clone();
        let under_way = UnderWay {
            tickets: vec![(METADATA_LOG, ticket)],
            waiting: Vec::new(),
            refused: false,
        };
        self.under_way.insert(token, under_way);
        node.effects.push(Effect::Flush { token, files });
    }

    pub fn is_syncing(&self) -> bool {
        !self.under_way.is_empty()
    }

    /// Forgets the checkpoint's sync if it has this token, and returns whether it did.
    pub fn take_checkpoint(&mut self, token: u64) -> bool {
        self.checkpoint
            .take_if(|pending| *pending == token)
            .is_some()
    }

    /// Takes out the sync of logs that has this token.
    pub fn take_finished(&mut self, token: u64) -> Option<UnderWay> {
        self.under_way.remove(&token)
    }
}

impl UnderWay {
    fn is_of_metadata(&self) -> bool {
        matches!(self.tickets.as_slice(), [(METADATA_LOG, _)])
    }
}

impl Replicas {
    /// Begins a sync if it is time; its token if there is nothing to sync, so that it is over at once.
    pub(crate) fn begin_syncs(&mut self, node: &mut Node, now: Time) -> Option<u64> {
        if !self.flushes.begins(now) {
            return None;
        }
        self.flushes.due = None;
        let dirty = std::mem::take(&mut self.flushes.dirty);
        let mut tickets = Vec::with_capacity(dirty.len());
        let mut refused = false;
        for key in dirty {
            let Some(log) = self.log_mut(key) else {
                continue;
            };
            refused |= log.sync_failed();
            if let Some(ticket) = log.begin_sync() {
                tickets.push((key, ticket));
            }
        }
        let waiting = std::mem::take(&mut self.flushes.waiting);
        let token = self.flushes.next_token();
        let files: BTreeSet<_> = tickets
            .iter()
            .flat_map(|(_, t)| t.files.iter().cloned())
            .collect();
        let files: Vec<_> = files.into_iter().collect();
        let under_way = UnderWay {
            tickets,
            waiting,
            refused,
        };
        self.flushes.under_way.insert(token, under_way);
        if files.is_empty() {
            return Some(token);
        }
        node.effects.push(Effect::Flush { token, files });
        None
    }

    /// The sync of a partition's log is over.
    pub(crate) fn on_synced(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
        ticket: &SyncTicket,
        result: &Result<(), String>,
    ) {
        if let Some(log) = self.log_mut(key) {
            log.on_synced(ticket, result.clone());
        }
        match result {
            Ok(()) => self.take_log_notes(node, now, key),
            Err(_) => self.on_log_refusing(node, now, key),
        }
        self.raise_high_watermark(now, key, ticket, result.is_ok());
    }

    /// A log takes no more writes: whoever waits for its sync gets an error.
    fn on_log_refusing(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        self.take_log_notes(node, now, key);
        self.suspect(now, key);
        if let Some(partition) = partition_of(&mut self.topics, key)
            && matches!(partition.role, Role::Leader(_))
        {
            self.news.acks_due.extend(&partition.ack_waiters);
        }
    }

    /// The metadata log takes no more syncs. Partitions that its unsynced end made may be gone after a power loss, so
    /// they take no records either.
    pub(crate) fn refuse_unsynced_partitions(&mut self, node: &mut Node, now: Time, cause: &str) {
        for key in self.flushes.unsynced_metadata.give_up() {
            if let Some(log) = self.log_mut(key) {
                log.refuse_writes(format!("the metadata of this new partition: {cause}"));
                self.on_log_refusing(node, now, key);
            }
        }
    }

    fn raise_high_watermark(
        &mut self,
        now: Time,
        key: PartitionKey,
        ticket: &SyncTicket,
        synced: bool,
    ) {
        self.unshown.touch(key.0);
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        match &mut partition.role {
            Role::Leader(leader) if synced => {
                if leader.on_synced(now, ticket.upto()) {
                    self.take_leaders_high_watermark(key);
                }
            }
            Role::Leader(_) => {}
            // It may ask for more now.
            Role::Follower(_) => self.touch(key),
            Role::Offline | Role::Idle | Role::Elsewhere => {}
        }
    }
}

pub(crate) fn place_checkpoint(node: &mut Node, synced: &Result<(), String>) {
    let placed = synced.clone().and_then(|()| {
        let placed = node.dir.finish_recovery_points(&mut *node.disk);
        placed.map_err(|error| error.to_string())
    });
    if let Err(cause) = placed {
        let path = node.config.data_dir.display().to_string();
        let cause = format!("a checkpoint could not be kept: {cause}");
        node.note(EventKind::StorageFailed { path, cause });
    }
}

/// The moment of the next sync with durability `os`. It is the same for every broker, because a file system combines
/// syncs that come together, and then delays writes only once.
fn next_sync(now: Time) -> Time {
    let intervals = now.as_ms().div_euclid(SYNC_INTERVAL_MS) + 1;
    Time::from_ms(intervals.saturating_mul(SYNC_INTERVAL_MS))
}
