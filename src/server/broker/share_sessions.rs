//! Share sessions (KIP-932): the partitions that a member of a share group fetches from this broker.
//!
//! A session belongs to the connection that opened it and ends with it. None is evicted for another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use klar_base::ids::ConnectionId;
use klar_protocol::ErrorCode;

use crate::partition_key::PartitionKey;

/// The epoch of a request that opens a session.
pub(crate) const OPENING_EPOCH: i32 = 0;
/// The epoch of a request that closes its session.
pub(crate) const CLOSING_EPOCH: i32 = -1;

/// The most partitions in all sessions together.
const MAX_SESSION_PARTITIONS: usize = 1_000_000;
const MAX_PARTITIONS_PER_SESSION: usize = 10_000;

/// Identifies a member of a share group, and its session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareMemberKey {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

#[derive(Debug)]
pub(crate) struct LeaderShareSession {
    pub id: u64,
    connection: ConnectionId,
    next_epoch: i32,
    pub partitions: BTreeMap<PartitionKey, ShareSessionPartition>,
    /// The next fetch begins after this partition, so that none starves.
    pub last_delivered: Option<PartitionKey>,
}

#[derive(Debug, Default)]
pub(crate) struct ShareSessionPartition {
    /// Whether the last fetch succeeded, so that the next response may leave the partition out if it has no records.
    pub is_reported: bool,
    pub has_existed: bool,
}

/// All share sessions of a broker.
#[derive(Debug, Default)]
pub(crate) struct ShareSessionCache {
    by_member: BTreeMap<ShareMemberKey, LeaderShareSession>,
    by_connection: BTreeMap<ConnectionId, BTreeSet<ShareMemberKey>>,
    partition_count: usize,
    last_id: u64,
}

impl LeaderShareSession {
    /// The partitions in the order in which the next fetch reads them.
    pub fn rotated_partitions(&self) -> Vec<PartitionKey> {
        let from = self.last_delivered.map_or(Unbounded, Excluded);
        let later = self.partitions.range((from, Unbounded));
        let all = later.chain(&self.partitions).take(self.partitions.len());
        all.map(|(key, _)| *key).collect()
    }
}

impl ShareSessionCache {
    /// Opens a session without partitions for a member that has none.
    ///
    /// # Errors
    /// There are `max_sessions` already.
    pub fn open(
        &mut self,
        member: &ShareMemberKey,
        connection: ConnectionId,
        max_sessions: usize,
    ) -> Result<(), ErrorCode> {
        if self.by_member.len() >= max_sessions {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.last_id += 1;
        let session = LeaderShareSession {
            id: self.last_id,
            connection,
            next_epoch: 1,
            partitions: BTreeMap::new(),
            last_delivered: None,
        };
        self.by_member.insert(member.clone(), session);
        let members = self.by_connection.entry(connection).or_default();
        members.insert(member.clone());
        Ok(())
    }

    /// Checks the epoch of a request that continues or closes a session, and moves to the next one.
    ///
    /// # Errors
    /// There is no such session, or it expects another epoch.
    pub fn advance_epoch(&mut self, member: &ShareMemberKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self
            .get_mut(member)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != CLOSING_EPOCH && epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Adds partitions to a session, and then removes others.
    ///
    /// # Errors
    /// This session, or all together, would have too many partitions.
    pub fn update_partitions(
        &mut self,
        member: &ShareMemberKey,
        added: &[PartitionKey],
        forgotten: &[PartitionKey],
    ) -> Result<(), ErrorCode> {
        let session = self.by_member.get_mut(member);
        let partitions = &mut session.ok_or(ErrorCode::ShareSessionNotFound)?.partitions;
        let new = added.iter().filter(|key| !partitions.contains_key(key));
        let new = new.count();
        if partitions.len() + new > MAX_PARTITIONS_PER_SESSION
            || self.partition_count + new > MAX_SESSION_PARTITIONS
        {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.partition_count -= partitions.len();
        for key in added {
            partitions.entry(*key).or_default();
        }
        for key in forgotten {
            partitions.remove(key);
        }
        self.partition_count += partitions.len();
        Ok(())
    }

    pub fn get_mut(&mut self, member: &ShareMemberKey) -> Option<&mut LeaderShareSession> {
        self.by_member.get_mut(member)
    }

    /// Ends a member's session if it has one, and returns its partitions.
    pub fn remove(&mut self, member: &ShareMemberKey) -> Vec<PartitionKey> {
        let Some(session) = self.by_member.remove(member) else {
            return Vec::new();
        };
        if let Some(members) = self.by_connection.get_mut(&session.connection) {
            members.remove(member);
            if members.is_empty() {
                self.by_connection.remove(&session.connection);
            }
        }
        self.partition_count -= session.partitions.len();
        session.partitions.into_keys().collect()
    }

    /// The members whose sessions a connection has opened.
    pub fn members_on(&self, connection: ConnectionId) -> Vec<ShareMemberKey> {
        let members = self.by_connection.get(&connection);
        members.into_iter().flatten().cloned().collect()
    }

    /// Asserts that the index and the count agree with the sessions.
    pub fn check_share_session_invariants(&self) {
        let indexed: usize = self.by_connection.values().map(BTreeSet::len).sum();
        assert_eq!(indexed, self.by_member.len());
        let sessions = self.by_member.values();
        let partitions: usize = sessions.map(|session| session.partitions.len()).sum();
        assert_eq!(partitions, self.partition_count);
    }
}
