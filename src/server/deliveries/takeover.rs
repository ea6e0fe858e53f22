//! What a consumer was sent beyond its last commit does not count for its successor, because clients fetch ahead and
//! drop their buffers. A consumer that only reconnects or follows a leader keeps its buffer, and is no successor.
//!
//! A member is never its own predecessor: the reports do not show whether it has noticed that it lost a partition.

use std::sync::Arc;

use klar_base::ids::{Offset, Time};

use crate::claims::{ClaimKind, PartitionClaim};
use crate::connection::ClientConnection;
use crate::group_partition::{GroupPartition, PendingCommit};
use crate::log_history::LogHistory;
use crate::offset_set::OffsetSet;
use crate::read::{ConnectionRead, FetchSeek};

/// A successor or a reset has moved the group past records that were never committed.
#[derive(Debug, Clone)]
pub struct PartitionTakeover {
    time: Time,
    /// `None` for a reset.
    successor: Option<SuccessorConsumer>,
    /// The passed offsets that only earlier consumers were sent, or may have been before klar started.
    pub dropped: OffsetSet,
}

#[derive(Debug, Clone)]
struct SuccessorConsumer {
    connection: Arc<ClientConnection>,
    member: Option<ClaimKind>,
    /// When the member first had the partition. Before that, its client may have been another member.
    since: Time,
}

impl SuccessorConsumer {
    /// `None` if the ledger has not seen the member get the partition by `time`, or cannot tell what it was sent itself.
    fn identify(
        entry: &GroupPartition,
        connection: &Arc<ClientConnection>,
        assignment: Option<&PartitionClaim>,
        time: Time,
    ) -> Option<SuccessorConsumer> {
        let since = assignment.map_or(Time::default(), |claim| claim.since);
        let acquired = match assignment {
            Some(claim) => Some(claim.acquired.filter(|acquired| *acquired <= time)?),
            None => None,
        };

        // What its own closed connections were sent cannot be separated from the rest.
        if let Some(folded) = &entry.folded.latest {
            let is_own = folded.time >= since && folded.connection.may_be_same_client(connection);
            let may_hide_own = acquired.is_some_and(|acquired| folded.time >= acquired);
            if is_own || may_hide_own {
                return None;
            }
        }

        Some(SuccessorConsumer {
            connection: Arc::clone(connection),
            member: assignment.map(|claim| claim.kind.clone()),
            since,
        })
    }
}

impl PartitionTakeover {
    /// `read` has made the seek, and is one of the group's `reads`.
    pub fn by_seek(
        entry: &GroupPartition,
        (read, seek): (&ConnectionRead, &FetchSeek),
        committed: Option<Offset>,
        reads: &[&ConnectionRead],
        log: &LogHistory,
    ) -> Option<PartitionTakeover> {
        let connection = read.connection();
        let claims = entry.claims.covering(read);
        let assignments = claims.filter(|claim| claim.is_assignment() && claim.since <= seek.time);
        let assignment = assignments.max_by_key(|claim| claim.acquired);
        if assignment.is_none() {
            // Without members, only another process or client id shows that the consumer is a new one.
            let is_same = consumers(entry, reads).all(|other| other.may_be_same_client(connection));
            // Such a consumer often keeps its offsets elsewhere, and resumes among what was fetched.
            if is_same || Some(seek.to) <= sent_end_before(entry, reads, seek.time) {
                return None;
            }
        }
        let successor = SuccessorConsumer::identify(entry, connection, assignment, seek.time)?;

        // Without a commit, all records from before klar's start wait, so the first member since then skips them.
        let is_first_member = entry.predates_start
            && log.has_all_facts()
            && assignment.is_some()
            && sent_end_before(entry, reads, seek.time).is_none();
        let passed = match committed {
            Some(committed) => (committed, seek.to),
            None if is_first_member => (Offset::ZERO, seek.to.min(log.observed_from())),
            None => return None,
        };
        Some(PartitionTakeover {
            time: seek.time,
            successor: Some(successor),
            dropped: uncommitted(entry, seek.time, passed, reads, log)?,
        })
    }

    /// A new member has committed before its first fetch, as after a seek on assignment.
    pub fn by_commit(
        entry: &GroupPartition,
        commit: &PendingCommit,
        reads: &[&ConnectionRead],
        log: &LogHistory,
    ) -> Option<PartitionTakeover> {
        let committer = commit.connection.as_ref()?;
        let own = entry
            .claims
            .0
            .iter()
            .filter(|claim| claim.is_assignment() && claim.connection == *committer);
        let assignment = own.max_by_key(|claim| claim.acquired)?;
        let successor =
            SuccessorConsumer::identify(entry, committer, Some(assignment), commit.time)?;

        // The same client may have processed the records before it got the partition again.
        let mut earlier = reads
            .iter()
            .filter(|read| read.began < commit.time)
            .map(|read| &read.latest)
            .chain(&entry.folded.latest);
        let is_beyond_sent = commit.offset > sent_end_before(entry, reads, commit.time);
        if earlier.any(|fetch| {
            fetch.connection.may_be_same_client(committer)
                && (Some(fetch.time) >= assignment.acquired || !is_beyond_sent)
        }) {
            return None;
        }

        let moved = (commit.before?, commit.offset?);
        Some(PartitionTakeover {
            time: commit.time,
            successor: Some(successor),
            dropped: uncommitted(entry, commit.time, moved, reads, log)?,
        })
    }

    pub fn by_reset(
        entry: &GroupPartition,
        commit: &PendingCommit,
        reads: &[&ConnectionRead],
        log: &LogHistory,
    ) -> Option<PartitionTakeover> {
        // A consumer that assigns itself partitions may close its fetching connection before its last commit. One that has
        // outlived klar's restart may commit before it fetches.
        if let Some(committer) = &commit.connection
            && (consumers(entry, reads).any(|consumer| consumer.may_be_same_client(committer))
                || !committer.client().is_own && consumers(entry, reads).next().is_none())
        {
            return None;
        }

        let moved = (commit.before.unwrap_or_default(), commit.offset?);
        Some(PartitionTakeover {
            time: commit.time,
            successor: None,
            dropped: uncommitted(entry, commit.time, moved, reads, log)?,
        })
    }

    /// A coordinator may report a commit after the leader has reported the successor's first fetch.
    pub fn on_commit(&mut self, commit: &PendingCommit) {
        if let Some(offset) = commit.offset.filter(|_| commit.time < self.time) {
            self.dropped.remove(Offset::ZERO..offset);
        }
    }

    /// A former coordinator may report the successor's assignment after the new one has.
    pub fn on_claim(&mut self, time: Time, kind: &ClaimKind) {
        if let Some(successor) = &mut self.successor
            && successor.member.as_ref() == Some(kind)
        {
            successor.since = successor.since.min(time);
        }
    }

    /// Withdraws what the successor itself was sent, and what any of the group's reads has asked for since.
    pub fn withdraw_refetched(&mut self, reads: &[&ConnectionRead]) {
        let mut doubtful = Vec::new();
        for read in reads {
            let successor = self.successor.as_ref();
            let own = successor.filter(|own| own.connection.may_be_same_client(read.connection()));
            let since = own.map_or(self.time, |own| own.since);
            for sequence in &read.sequences {
                if sequence.previous_response_at >= since {
                    self.dropped.remove(sequence.offsets.clone());
                } else if own.is_some() && sequence.last_response_at >= since {
                    doubtful.push(sequence.last_response_from..sequence.offsets.end);
                }
            }
        }

        // A single response may be to a fetch that the predecessor left waiting. It can extend a skip, but begins none.
        doubtful.sort_by_key(|response| response.start);
        for response in doubtful {
            if !self.dropped.contains(Offset(response.start.0 - 1)) {
                self.dropped.remove(response);
            }
        }
    }
}

fn consumers<'a>(
    entry: &'a GroupPartition,
    reads: &'a [&ConnectionRead],
) -> impl Iterator<Item = &'a ClientConnection> {
    let fetches = reads
        .iter()
        .map(|read| &read.latest)
        .chain(&entry.folded.latest);
    fetches.map(|fetch| &*fetch.connection)
}

fn sent_end_before(
    entry: &GroupPartition,
    reads: &[&ConnectionRead],
    time: Time,
) -> Option<Offset> {
    let earlier = reads
        .iter()
        .filter(|read| read.began < time)
        .map(|read| &read.sent);
    earlier
        .chain([&entry.folded.fetched])
        .filter_map(OffsetSet::end)
        .max()
}

/// The offsets below `to` that the group was sent or that predate klar's start, and that no commit had passed by `time`.
fn uncommitted(
    entry: &GroupPartition,
    time: Time,
    (committed, to): (Offset, Offset),
    reads: &[&ConnectionRead],
    log: &LogHistory,
) -> Option<OffsetSet> {
    let from = committed.max(entry.highest_commit.unwrap_or_default());
    if from >= to || log.loss.is_some_and(|loss| time <= loss.until) {
        return None;
    }

    let mut offsets = OffsetSet::default();
    offsets.insert(from..to.min(log.observed_from()));
    let sent = reads
        .iter()
        .map(|read| &read.sent)
        .chain([&entry.folded.fetched]);
    for part in sent.flat_map(|sent| sent.within(from..to)) {
        offsets.insert(part);
    }
    Some(offsets)
}
