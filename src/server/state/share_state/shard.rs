//! All share partitions of one partition of `__share_group_state`, and the operations on them.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};

use super::record::{ShareStateChange, ShareStateRecord};
use super::state::{SharePartitionKey, ShareStateBatch, StoredShareState, merge_batches};
use crate::metadata::MetadataImage;

const MAX_SHARE_PARTITIONS: usize = 100_000;
/// The most batches in one state: several times as many as a leader may have records in flight.
const MAX_STATE_BATCHES: usize = 40_000;
/// An update repeats the batches of those before it, so one with more batches than this becomes a snapshot.
const MAX_UPDATE_BATCHES: usize = 32;

/// What is requested for one share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareStateRequest {
    /// Creates the state, or replaces one with a lower epoch. Repeating it changes nothing. With epoch 0 it therefore only
    /// creates, and the coordinator then chooses an epoch that fences the leaders of a deleted state.
    Initialize {
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    /// Returns the state, and fences the leaders of earlier epochs.
    Read {
        leader_epoch: i32,
    },
    Write(StoredShareState),
    Delete,
    /// Returns the state without its batches.
    ReadSummary,
}

/// Why a share coordinator refuses a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareStateError {
    /// The request is invalid, with a message for the client.
    Invalid(&'static str),
    UnknownPartition,
    FencedLeaderEpoch,
    FencedStateEpoch,
}

/// What a shard keeps of one share partition.
#[derive(Debug)]
pub struct ShareStateEntry {
    pub state: StoredShareState,
    /// A number that changes with every change of the state.
    pub revision: u64,
    snapshot_epoch: i32,
    updates_since_snapshot: u32,
    /// The batches of the last update.
    updated_batches: Vec<ShareStateBatch>,
}

/// All share partitions of one partition of `__share_group_state`.
#[derive(Debug)]
pub struct ShareStateShard {
    entries: BTreeMap<SharePartitionKey, ShareStateEntry>,
    updates_per_snapshot: u32,
    revision: u64,
    /// An epoch above those of all states that were deleted in the replayed log.
    first_unused_epoch: i32,
}

type ShareStateResult<T> = Result<T, ShareStateError>;

impl ShareStateShard {
    pub fn new(updates_per_snapshot: u32) -> ShareStateShard {
        ShareStateShard {
            entries: BTreeMap::new(),
            updates_per_snapshot,
            revision: 0,
            first_unused_epoch: 0,
        }
    }

    pub fn entries(&self) -> &BTreeMap<SharePartitionKey, ShareStateEntry> {
        &self.entries
    }

    pub fn apply(&mut self, record: &ShareStateRecord) {
        self.revision += 1;
        match &record.change {
            ShareStateChange::Snapshot {
                snapshot_epoch,
                state,
                ..
            } => {
                let entry = ShareStateEntry {
                    state: state.clone(),
                    revision: self.revision,
                    snapshot_epoch: *snapshot_epoch,
                    updates_since_snapshot: 0,
                    updated_batches: Vec::new(),
                };
                self.entries.insert(record.key.clone(), entry);
            }
            ShareStateChange::Update {
                snapshot_epoch,
                state,
            } => {
                // Compaction may have removed its snapshot. A newer one follows in that case.
                if let Some(entry) = self.entries.get_mut(&record.key)
                    && entry.snapshot_epoch == *snapshot_epoch
                {
                    entry.state.merge_write(state);
                    entry.state.leader_epoch = state.leader_epoch;
                    entry.updated_batches.clone_from(&state.batches);
                    entry.updates_since_snapshot += 1;
                    entry.revision = self.revision;
                }
            }
            ShareStateChange::SnapshotTombstone => {
                if let Some(entry) = self.entries.remove(&record.key) {
                    let next = entry.state.state_epoch.saturating_add(1);
                    self.first_unused_epoch = self.first_unused_epoch.max(next);
                }
            }
            ShareStateChange::UpdateTombstone => {}
        }
    }

    /// Decides a request. Its records are applied and added to `records`; the result holds once they are committed. Only
    /// the two reads return a state other than the default.
    ///
    /// # Errors
    /// The request is invalid or fenced, and nothing has changed.
    pub fn handle(
        &mut self,
        now: Time,
        topics: &MetadataImage,
        key: &SharePartitionKey,
        request: &ShareStateRequest,
        records: &mut Vec<ShareStateRecord>,
    ) -> ShareStateResult<StoredShareState> {
        let entry = self.entries.get(key);
        validate(entry.map(|entry| &entry.state), key, request)?;
        let topic = topics.topic(key.topic);
        let partition = topic.and_then(|topic| topic.partition(PartitionIndex(key.partition)));
        partition.ok_or(ShareStateError::UnknownPartition)?;
        let mut result = StoredShareState::default();
        let change = match (request, entry) {
            (ShareStateRequest::Read { leader_epoch }, Some(entry)) => {
                result = entry.state.clone();
                result.leader_epoch = *leader_epoch;
                // Even an unchanged epoch is written, because its commit proves that this broker still coordinates.
                Some(self.decide_write(now, entry, &result.summary(), *leader_epoch)?)
            }
            (ShareStateRequest::Write(write), Some(entry)) => {
                Some(self.decide_write(now, entry, write, entry.state.leader_epoch)?)
            }
            (
                ShareStateRequest::Initialize {
                    state_epoch,
                    start_offset,
                },
                _,
            ) => self.decide_initialization(now, entry, *state_epoch, *start_offset)?,
            (ShareStateRequest::ReadSummary, Some(entry)) => return Ok(entry.state.summary()),
            (ShareStateRequest::Delete, Some(_)) => {
                self.delete(key, records);
                None
            }
            (_, None) => {
                result.delivery_complete_count = -1;
                None
            }
        };
        if let Some(change) = change {
            self.write(key, change, records);
        }
        Ok(result)
    }

    /// Deletes the states of topics that no longer exist.
    pub fn delete_unknown_topics(&mut self, topics: &MetadataImage) -> Vec<ShareStateRecord> {
        let keys = self.entries.keys();
        let unknown = keys.filter(|key| topics.topic(key.topic).is_none());
        let unknown: Vec<SharePartitionKey> = unknown.cloned().collect();
        let mut records = Vec::new();
        for key in &unknown {
            self.delete(key, &mut records);
        }
        records
    }

    fn decide_initialization(
        &self,
        now: Time,
        entry: Option<&ShareStateEntry>,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> ShareStateResult<Option<ShareStateChange>> {
        let state_epoch = match entry {
            // A request that was repeated must not undo the acknowledgements since its first arrival.
            Some(entry) if entry.state.state_epoch == state_epoch => return Ok(None),
            None if self.entries.len() >= MAX_SHARE_PARTITIONS => {
                let why = "The share coordinator stores as many share partitions as it can.";
                return Err(ShareStateError::Invalid(why));
            }
            None if state_epoch == 0 => self.first_unused_epoch,
            _ => state_epoch,
        };
        Ok(Some(ShareStateChange::Snapshot {
            snapshot_epoch: entry.map_or(0, |entry| entry.snapshot_epoch.wrapping_add(1)),
            written_ms: now.as_ms(),
            state: StoredShareState {
                state_epoch,
                start_offset,
                delivery_complete_count: if start_offset.is_some() { 0 } else { -1 },
                ..StoredShareState::default()
            },
        }))
    }

    fn decide_write(
        &self,
        now: Time,
        entry: &ShareStateEntry,
        write: &StoredShareState,
        leader_epoch: i32,
    ) -> ShareStateResult<ShareStateChange> {
        let mut state = entry.state.clone();
        state.merge_write(write);
        state.leader_epoch = leader_epoch;
        if state.batches.len() > MAX_STATE_BATCHES {
            let why = "The share partition would have too many state batches.";
            return Err(ShareStateError::Invalid(why));
        }
        let changed = entry.updated_batches.iter().chain(&write.batches);
        let batches = merge_batches(changed, state.start_offset.unwrap_or(Offset::ZERO));
        let needs_snapshot = entry.updates_since_snapshot >= self.updates_per_snapshot
            || batches.len() > MAX_UPDATE_BATCHES;
        Ok(if needs_snapshot {
            ShareStateChange::Snapshot {
                snapshot_epoch: entry.snapshot_epoch.wrapping_add(1),
                written_ms: now.as_ms(),
                state,
            }
        } else {
            ShareStateChange::Update {
                snapshot_epoch: entry.snapshot_epoch,
                state: StoredShareState {
                    state_epoch: 0,
                    batches,
                    ..state
                },
            }
        })
    }

    fn delete(&mut self, key: &SharePartitionKey, records: &mut Vec<ShareStateRecord>) {
        self.write(key, ShareStateChange::SnapshotTombstone, records);
        self.write(key, ShareStateChange::UpdateTombstone, records);
    }

    fn write(
        &mut self,
        key: &SharePartitionKey,
        change: ShareStateChange,
        records: &mut Vec<ShareStateRecord>,
    ) {
        let key = key.clone();
        let record = ShareStateRecord { key, change };
        self.apply(&record);
        records.push(record);
    }

    /// Panics if the shard is inconsistent.
    pub fn check_invariants(&self) {
        for entry in self.entries.values() {
            let state = &entry.state;
            let start = state.start_offset.unwrap_or(Offset::ZERO);
            assert!(state.batches.iter().all(|batch| batch.first >= start));
            assert!(state.batches.is_sorted_by(|a, b| a.last < b.first));
        }
    }
}

/// Checks a request against the stored epochs, in Kafka's order and with its messages.
fn validate(
    stored: Option<&StoredShareState>,
    key: &SharePartitionKey,
    request: &ShareStateRequest,
) -> ShareStateResult<()> {
    let (leader_epoch, state_epoch) = match request {
        ShareStateRequest::Initialize { state_epoch, .. } => (None, Some(*state_epoch)),
        ShareStateRequest::Read { leader_epoch } => (Some(*leader_epoch), None),
        ShareStateRequest::Write(write) => (Some(write.leader_epoch), Some(write.state_epoch)),
        ShareStateRequest::Delete | ShareStateRequest::ReadSummary => (None, None),
    };
    let is_below = |epoch: Option<i32>, lowest: i32| epoch.is_some_and(|epoch| epoch < lowest);
    let invalid = |why| Err(ShareStateError::Invalid(why));
    match (request, stored) {
        _ if key.partition < 0 => invalid("The partition id cannot be a negative number."),
        _ if is_below(leader_epoch, 0) => invalid("The leader epoch cannot be a negative number."),
        _ if is_below(state_epoch, 0) => invalid("The state epoch cannot be a negative number."),
        (ShareStateRequest::Read { .. }, None) => {
            invalid("Read operation on uninitialized share partition not allowed.")
        }
        (ShareStateRequest::Write(_), None) => {
            invalid("Write operation on uninitialized share partition not allowed.")
        }
        (_, Some(stored)) if is_below(leader_epoch, stored.leader_epoch) => {
            Err(ShareStateError::FencedLeaderEpoch)
        }
        (_, Some(stored)) if is_below(state_epoch, stored.state_epoch) => {
            Err(ShareStateError::FencedStateEpoch)
        }
        _ => Ok(()),
    }
}
