//! Finds where two logs of a partition diverge, and where the follower truncates its log (KIP-101, KIP-279, KIP-595).
//!
//! A pair of leader epoch and offset identifies one record, and a replica that has it has everything before it. So two
//! logs are equal up to the end of the newest epoch they share, which is found by comparing epochs alone. Each
//! truncation shortens the follower's log, so the repeated requests terminate. Nothing here changes a log.

use klar_base::ids::{LeaderEpoch, Offset};
use klar_storage::{LeaderEpochCache, Log};

/// The parts of a log's state that are needed to compare it with another.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaLogView<'a> {
    pub start: Offset,
    pub end: Offset,
    pub epochs: &'a LeaderEpochCache,
}

impl<'a> From<&'a Log> for ReplicaLogView<'a> {
    fn from(log: &'a Log) -> ReplicaLogView<'a> {
        ReplicaLogView {
            start: log.log_start(),
            end: log.log_end(),
            epochs: log.epochs(),
        }
    }
}

/// How a follower must truncate its log to match its leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogTruncation {
    /// The new log end. If it is below the log start, the log is emptied and restarts there (`Log::restart_at`).
    pub to: Offset,
    /// The high watermark, if the truncation goes below it. Committed records are then lost, after an unclean election
    /// or after every replica lost its data, and that must be reported.
    pub below_high_watermark: Option<Offset>,
}

/// The largest epoch in the log not after `epoch`, and its end offset. This is a leader's response about an epoch that
/// is not newer than its own. For an epoch without records here it returns the one before, because the log's epochs do
/// not include a leader's epoch before its first record. The end may lie below the log start: a follower that shares
/// nothing above it must not keep what it has below.
pub fn epoch_end(log: ReplicaLogView<'_>, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
    let end = log.epochs.end_offset_for(epoch, log.end);
    end.unwrap_or((log.epochs.latest(), log.end))
}

/// The diverging epoch and its end offset for a fetch from `fetch_offset` whose previous record has
/// `last_fetched_epoch`; `None` if the fetch may continue there. Without an epoch ([`LeaderEpoch::NONE`], an empty log
/// or an old client) no divergence can be detected.
pub fn divergence(
    log: ReplicaLogView<'_>,
    fetch_offset: Offset,
    last_fetched_epoch: LeaderEpoch,
) -> Option<(LeaderEpoch, Offset)> {
    if last_fetched_epoch < LeaderEpoch(0) {
        return None;
    }
    let (epoch, end) = epoch_end(log, last_fetched_epoch);
    (epoch < last_fetched_epoch || end < fetch_offset).then_some((epoch, end))
}

/// Whether a log has the record before `fetch_offset` with `last_fetched_epoch`, and therefore everything before it.
/// This is false where the record was deleted together with its epoch, although no divergence is visible.
pub(super) fn has_matching_record(
    log: ReplicaLogView<'_>,
    fetch_offset: Offset,
    last_fetched_epoch: LeaderEpoch,
) -> bool {
    log.epochs.at(fetch_offset + -1) == last_fetched_epoch
}

/// Where a follower truncates after its leader found divergence: at the end of the newest epoch that both may share.
/// `None` if that would not shorten the log, in which case the leader's response makes no sense.
pub(super) fn truncation_point(
    log: ReplicaLogView<'_>,
    high_watermark: Offset,
    (epoch, end): (LeaderEpoch, Offset),
) -> Option<LogTruncation> {
    // This is not clamped to the log start, because below it the log restarts.
    let own_end = match log.epochs.end_offset_for(epoch, log.end) {
        Some((_, own_end)) => own_end,
        None => log.end,
    };
    let to = own_end.min(end);
    let shortens = to < log.end && to >= Offset::ZERO;
    let below = (to < high_watermark).then_some(high_watermark);
    shortens.then_some(LogTruncation {
        to,
        below_high_watermark: below,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(starts: &[(i32, i64)]) -> LeaderEpochCache {
        let mut epochs = LeaderEpochCache::default();
        for (epoch, start) in starts {
            epochs.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        epochs
    }

    fn facts(epochs: &LeaderEpochCache, start: i64, end: i64) -> ReplicaLogView<'_> {
        ReplicaLogView {
            start: Offset(start),
            end: Offset(end),
            epochs,
        }
    }

    /// Fetches and truncates until the leader finds no divergence. Returns the follower's log end after each
    /// truncation.
    fn converge(leader: ReplicaLogView<'_>, follower: &mut LeaderEpochCache, end: i64) -> Vec<i64> {
        let mut ends = vec![end];
        loop {
            let end = ends[ends.len() - 1];
            let own = facts(follower, 0, end);
            let Some(told) = divergence(leader, own.end, follower.latest()) else {
                return ends;
            };
            let cut =
                truncation_point(own, Offset::ZERO, told).expect("the leader's answer makes sense");
            follower.truncate_from_end(cut.to);
            ends.push(cut.to.0);
        }
    }

    #[test]
    fn kip_101_a_follower_keeps_what_is_common_and_not_just_its_high_watermark() {
        let leader = epochs(&[(0, 0), (2, 8)]);
        let mut follower = epochs(&[(0, 0)]);
        let ends = converge(facts(&leader, 0, 12), &mut follower, 8);
        assert_eq!(ends, [8]);
        let mut longer = epochs(&[(0, 0)]);
        assert_eq!(converge(facts(&leader, 0, 12), &mut longer, 10), [10, 8]);
    }

    #[test]
    fn kip_279_logs_that_share_no_newest_epoch_go_back_epoch_by_epoch() {
        let leader = epochs(&[(0, 0), (2, 10), (4, 20), (6, 25)]);
        let mut follower = epochs(&[(0, 0), (1, 5), (3, 15), (5, 30)]);
        let ends = converge(facts(&leader, 0, 40), &mut follower, 35);
        assert_eq!(ends, [35, 25, 15, 5]);
        assert_eq!(follower.latest(), LeaderEpoch(0));
    }

    #[test]
    fn a_leader_without_records_of_its_epoch_still_finds_divergence() {
        let leader = epochs(&[(4, 0)]);
        let leader = facts(&leader, 0, 10);
        let told = divergence(leader, Offset(13), LeaderEpoch(5));
        assert_eq!(told, Some((LeaderEpoch(4), Offset(10))));
        let empty = epochs(&[]);
        let told = divergence(facts(&empty, 0, 0), Offset(3), LeaderEpoch(5));
        assert_eq!(told, Some((LeaderEpoch::NONE, Offset(0))));
        let own = epochs(&[(5, 0)]);
        let whole = truncation_point(facts(&own, 0, 3), Offset(2), told.expect("it diverges"));
        let told = LogTruncation {
            to: Offset(0),
            below_high_watermark: Some(Offset(2)),
        };
        assert_eq!(whole, Some(told));
    }

    #[test]
    fn an_empty_log_never_diverges_and_an_impossible_response_truncates_nothing() {
        let leader = epochs(&[(4, 20)]);
        let leader = facts(&leader, 20, 30);
        assert_eq!(divergence(leader, Offset(0), LeaderEpoch::NONE), None);
        // The epoch was deleted when the log start moved; only its end is known.
        assert_eq!(divergence(leader, Offset(20), LeaderEpoch(3)), None);
        assert!(!has_matching_record(leader, Offset(20), LeaderEpoch(3)));
        assert!(has_matching_record(leader, Offset(21), LeaderEpoch(4)));
        let told = divergence(leader, Offset(25), LeaderEpoch(3));
        assert_eq!(told, Some((LeaderEpoch(3), Offset(20))));
        let own = epochs(&[(4, 0)]);
        let own = facts(&own, 0, 9);
        assert_eq!(
            truncation_point(own, Offset(9), (LeaderEpoch(4), Offset(9))),
            None
        );
        assert_eq!(
            truncation_point(own, Offset(9), (LeaderEpoch(4), Offset(-1))),
            None
        );
    }
}
