//! Hand-written scenarios for a single leader or follower.

use bytes::Bytes;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, Time};
use klar_protocol::ErrorCode;
use klar_protocol::records::BatchBuilder;
use klar_storage::LeaderEpochCache;

use super::super::*;

const ME: BrokerId = BrokerId(1);
const ALL: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const EPOCH: LeaderEpoch = LeaderEpoch(5);

fn ms(ms: i64) -> Time {
    Time::from_ms(ms)
}

fn assignment(partition_epoch: i32, isr: &[BrokerId]) -> LeaderAndIsrState<'_> {
    LeaderAndIsrState {
        leader_epoch: EPOCH,
        partition_epoch,
        replicas: &ALL,
        isr,
        recovering: false,
    }
}

fn registered(id: BrokerId) -> Option<ReplicaRegistration> {
    Some(ReplicaRegistration {
        broker_epoch: BrokerEpoch(i64::from(id.0) * 100),
        fenced: false,
        in_controlled_shutdown: false,
    })
}

fn leader(
    isr: &[BrokerId],
    log_end: i64,
    high_watermark: i64,
    min_insync: usize,
) -> PartitionLeader {
    let config = LeaderConfig {
        lag_time_max_ms: 1_000,
        min_insync,
        ..LeaderConfig::default()
    };
    let (end, known) = (Offset(log_end), Offset(high_watermark));
    let mut leader = PartitionLeader::new(
        ME,
        BrokerEpoch(100),
        config,
        assignment(7, isr),
        end,
        known,
        ms(0),
    );
    leader.on_registrations(ms(0), registered);
    leader
}

/// A fetch of `replica`, whose log is the leader's up to `offset`.
fn fetch(leader: &mut PartitionLeader, at: i64, replica: i32, offset: i64, log_end: i64) -> bool {
    let mut epochs = LeaderEpochCache::default();
    epochs.assign(LeaderEpoch(1), Offset(0));
    let sent = FollowerFetch {
        replica: BrokerId(replica),
        broker_epoch: BrokerEpoch(i64::from(replica) * 100),
        leader_epoch: EPOCH,
        fetch_offset: Offset(offset),
        last_fetched_epoch: LeaderEpoch(1),
        log_start: Offset(0),
    };
    let log = ReplicaLogView {
        start: Offset(0),
        end: Offset(log_end),
        epochs: &epochs,
    };
    let moved = leader.on_fetch(ms(at), &sent, log);
    leader.check();
    moved.expect("the fetch is in order")
}

fn members(proposal: &IsrProposal) -> Vec<i32> {
    proposal.isr.iter().map(|member| member.broker.0).collect()
}

fn accepted(partition_epoch: i32, isr: &[i32]) -> IsrProposalOutcome {
    IsrProposalOutcome::Accepted {
        isr: isr.iter().map(|id| BrokerId(*id)).collect(),
        leader_epoch: EPOCH,
        partition_epoch,
    }
}

#[test]
fn h3_a_new_leader_commits_once_every_member_fetched_in_its_epoch() {
    let mut leader = leader(&ALL, 10, 4, 2);
    assert!(!leader.is_latest_offset_available());
    assert!(!fetch(&mut leader, 1, 2, 10, 10));
    assert_eq!(leader.high_watermark(), Offset(4));
    assert!(fetch(&mut leader, 2, 3, 8, 10));
    assert_eq!(leader.high_watermark(), Offset(8));
    assert!(!leader.is_latest_offset_available());
    assert!(fetch(&mut leader, 3, 3, 10, 10));
    assert!(leader.is_latest_offset_available());
    assert_eq!(leader.ack_status(Offset(10)), AckStatus::Acknowledged);
    assert!(!leader.on_append(ms(4), Offset(12)));
    assert_eq!(leader.ack_status(Offset(12)), AckStatus::Waiting);
}

#[test]
fn h3_nothing_is_committed_with_too_few_in_sync() {
    let mut leader = leader(&ALL[..1], 10, 4, 2);
    let needed = NotEnoughReplicasError {
        in_sync: 1,
        needed: 2,
    };
    assert_eq!(leader.check_min_isr(), Err(needed));
    assert!(!leader.on_append(ms(1), Offset(11)));
    assert_eq!(leader.ack_status(Offset(4)), AckStatus::NotEnoughReplicas);
    fetch(&mut leader, 2, 2, 11, 11);
    let proposal = leader.next_isr_proposal(ms(2)).expect("2 has everything");
    assert_eq!((members(&proposal), proposal.added.len()), (vec![1, 2], 1));
    assert_eq!(proposal.isr[1].broker_epoch, BrokerEpoch(200));
    assert!(leader.on_proposal_outcome(ms(3), proposal.id, accepted(8, &[1, 2])));
    assert_eq!(leader.high_watermark(), Offset(11));
    assert!(leader.set_min_insync(ms(3), 9) || leader.check_min_isr().is_err());
}

#[test]
fn h4_a_follower_below_the_epochs_start_does_not_join() {
    let mut leader = leader(&ALL[..2], 10, 4, 1);
    fetch(&mut leader, 1, 3, 9, 10);
    assert_eq!(leader.next_isr_proposal(ms(1)), None);
    fetch(&mut leader, 2, 3, 10, 10);
    let proposal = leader
        .next_isr_proposal(ms(2))
        .expect("3 is at the epoch's start");
    assert_eq!(proposal.added, [BrokerId(3)]);
}

#[test]
fn e4_whoever_is_proposed_is_waited_for() {
    let mut leader = leader(&ALL[..1], 10, 10, 1);
    fetch(&mut leader, 1, 2, 10, 10);
    let proposal = leader.next_isr_proposal(ms(1)).expect("2 has everything");
    assert_eq!(leader.next_isr_proposal(ms(1)), None);
    assert!(!leader.on_append(ms(2), Offset(20)));
    assert_eq!(leader.maximal_isr().count(), 2);
    assert!(fetch(&mut leader, 3, 2, 15, 20));
    assert_eq!(leader.high_watermark(), Offset(15));
    let isr = [BrokerId(1), BrokerId(2)];
    assert!(!leader.on_metadata(ms(4), assignment(8, &isr), 1));
    assert!(!leader.is_proposing());
    // The response is late; the metadata has already brought the change.
    leader.on_proposal_outcome(ms(5), proposal.id, accepted(8, &[1, 2]));
    assert_eq!(leader.isr().count(), 2);
}

#[test]
fn e7_an_ambiguous_outcome_shrinks_nothing_until_metadata_does() {
    let mut leader = leader(&ALL[..1], 10, 10, 1);
    fetch(&mut leader, 1, 2, 10, 10);
    let first = leader.next_isr_proposal(ms(1)).expect("2 has everything");
    leader.on_proposal_outcome(ms(2), first.id, IsrProposalOutcome::Unknown);
    leader.on_append(ms(2), Offset(20));
    assert_eq!(leader.high_watermark(), Offset(10));
    assert_eq!(leader.next_isr_proposal(ms(3)), None);
    let due = leader.next_wakeup(ms(3)).expect("it asks again");
    let second = leader.next_isr_proposal(due).expect("it is due");
    assert_eq!(members(&second), [1, 2]);
    // The second proposal was rejected for certain, but the first may still be in flight.
    let ineligible = IsrProposalOutcome::Rejected(ErrorCode::IneligibleReplica);
    leader.on_proposal_outcome(due, second.id, ineligible);
    assert_eq!(leader.maximal_isr().count(), 2);
    // The follower is no longer wanted, so the leader proposes an ISR without it to get a new partition epoch.
    leader.on_registrations(due, |id| {
        let mut registration = registered(id)?;
        registration.fenced = id == BrokerId(2);
        Some(registration)
    });
    let due = leader.next_wakeup(due).expect("it asks again");
    let third = leader.next_isr_proposal(due).expect("it is due");
    assert_eq!((members(&third), third.added.len()), (vec![1], 0));
    assert!(leader.on_proposal_outcome(due, third.id, accepted(8, &[1])));
    assert_eq!(leader.high_watermark(), Offset(20));
}

/// The follower is in the ELR, so it must have everything that is committed.
#[test]
fn an_isr_that_shrinks_as_the_minimum_rises_commits_nothing() {
    let mut leader = leader(&ALL[..2], 10, 8, 1);
    fetch(&mut leader, 1, 2, 8, 10);

    assert!(!leader.on_metadata(ms(2), assignment(9, &ALL[..1]), 2));
    assert_eq!(leader.high_watermark(), Offset(8));
}

#[test]
fn a_leader_elected_uncleanly_reports_its_recovery_once() {
    let mut leader = leader(&ALL[..1], 10, 4, 1);
    assert_eq!(leader.next_isr_proposal(ms(1)), None);
    let uncleanly = LeaderAndIsrState {
        recovering: true,
        ..assignment(8, &ALL[..1])
    };
    leader.on_metadata(ms(2), uncleanly, 1);
    let proposal = leader
        .next_isr_proposal(ms(2))
        .expect("it has something to say");
    assert_eq!((members(&proposal), proposal.partition_epoch), (vec![1], 8));
    leader.on_proposal_outcome(ms(3), proposal.id, accepted(9, &[1]));
    assert_eq!(leader.next_isr_proposal(ms(4)), None);
}

#[test]
fn a_rejection_of_the_only_proposal_is_final() {
    let mut leader = leader(&ALL[..1], 10, 10, 1);
    fetch(&mut leader, 1, 2, 10, 10);
    leader.on_append(ms(1), Offset(20));
    let proposal = leader
        .next_isr_proposal(ms(1))
        .expect("2 is at the high watermark");
    let ineligible = IsrProposalOutcome::Rejected(ErrorCode::IneligibleReplica);
    let later = ms(1_200);
    leader.on_proposal_outcome(later, proposal.id, ineligible);
    assert_eq!(leader.maximal_isr().count(), 1);
    assert_eq!(leader.high_watermark(), Offset(20));
}

#[test]
fn e8_a_fetch_of_another_leader_epoch_does_not_count() {
    let mut leader = leader(&ALL[..2], 10, 4, 1);
    let epochs = LeaderEpochCache::default();
    let log = ReplicaLogView {
        start: Offset(2),
        end: Offset(10),
        epochs: &epochs,
    };
    let sent = FollowerFetch {
        replica: BrokerId(2),
        broker_epoch: BrokerEpoch(200),
        leader_epoch: EPOCH,
        fetch_offset: Offset(10),
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset(0),
    };
    let mut refuses = |sent: FollowerFetch, why: FollowerFetchError| {
        assert_eq!(leader.on_fetch(ms(1), &sent, log), Err(why));
    };
    let epoch = |epoch| FollowerFetch {
        leader_epoch: LeaderEpoch(epoch),
        ..sent
    };
    refuses(epoch(4), FollowerFetchError::OldEpoch);
    refuses(epoch(-1), FollowerFetchError::OldEpoch);
    refuses(epoch(6), FollowerFetchError::NewerEpoch);
    let stranger = FollowerFetch {
        replica: BrokerId(9),
        ..sent
    };
    refuses(stranger, FollowerFetchError::NotReplica);
    let stale = FollowerFetch {
        broker_epoch: BrokerEpoch(199),
        ..sent
    };
    refuses(stale, FollowerFetchError::StaleIncarnation);
    for offset in [1, 11] {
        let outside = FollowerFetch {
            fetch_offset: Offset(offset),
            ..sent
        };
        refuses(outside, FollowerFetchError::OutOfRange);
    }
    assert_eq!(leader.high_watermark(), Offset(4));
    assert_eq!(leader.followers().next().and_then(|f| f.log_end), None);
}

#[test]
fn d3_what_cannot_be_compared_any_more_does_not_count() {
    let mut leader = leader(&ALL[..1], 20, 20, 1);
    let mut epochs = LeaderEpochCache::default();
    epochs.assign(LeaderEpoch(0), Offset(0));
    epochs.assign(LeaderEpoch(2), Offset(14));
    epochs.truncate_from_start(Offset(14));
    let log = ReplicaLogView {
        start: Offset(14),
        end: Offset(20),
        epochs: &epochs,
    };
    let sent = FollowerFetch {
        replica: BrokerId(2),
        broker_epoch: BrokerEpoch(200),
        leader_epoch: EPOCH,
        fetch_offset: Offset(14),
        last_fetched_epoch: LeaderEpoch(1),
        log_start: Offset(3),
    };
    let refused = leader.on_fetch(ms(1), &sent, log);
    assert_eq!(refused, Err(FollowerFetchError::OutOfRange));
    let emptied = FollowerFetch {
        log_start: Offset(14),
        ..sent
    };
    assert_eq!(leader.on_fetch(ms(2), &emptied, log), Ok(false));
}

#[test]
fn a_member_leaves_when_it_lags_and_returns_when_it_has_caught_up() {
    let mut leader = leader(&ALL, 10, 10, 1);
    fetch(&mut leader, 10, 2, 10, 10);
    fetch(&mut leader, 10, 3, 10, 10);
    assert_eq!(leader.next_wakeup(ms(10)), None);
    leader.on_append(ms(20), Offset(11));
    fetch(&mut leader, 21, 2, 11, 11);
    let due = leader.next_wakeup(ms(21)).expect("3 is behind");
    assert_eq!(due, Time(1_010_001));
    assert_eq!(leader.next_isr_proposal(ms(1_010)), None);
    let proposal = leader.next_isr_proposal(due).expect("3 lags");
    let behind = IsrRemovalReason::Lagging {
        caught_up: Some(ms(10)),
    };
    assert_eq!(proposal.removed, [(BrokerId(3), behind)]);
    // It counts until the controller confirms its removal.
    assert_eq!(leader.high_watermark(), Offset(10));
    assert!(leader.on_proposal_outcome(due, proposal.id, accepted(8, &[1, 2])));
    assert_eq!(leader.high_watermark(), Offset(11));
    fetch(&mut leader, 1_500, 3, 11, 11);
    let proposal = leader.next_isr_proposal(ms(1_500)).expect("3 is back");
    assert_eq!(members(&proposal), [1, 2, 3]);
}

/// Two followers that stopped fetching used to take turns: each was admitted again while the other was out, and the
/// high watermark never moved.
#[test]
fn members_that_fell_silent_stay_out_until_they_fetch() {
    let mut leader = leader(&ALL, 10, 10, 1);
    fetch(&mut leader, 10, 2, 10, 10);
    fetch(&mut leader, 30, 3, 10, 10);
    leader.on_append(ms(40), Offset(11));
    let first = leader.next_isr_proposal(ms(1_011)).expect("2 lags");
    assert_eq!(members(&first), [1, 3]);
    leader.on_proposal_outcome(ms(1_012), first.id, accepted(8, &[1, 3]));
    assert_eq!(leader.high_watermark(), Offset(10), "3 is waited for");
    assert_eq!(
        leader.next_isr_proposal(ms(1_013)),
        None,
        "2 is not let in again"
    );
    let second = leader.next_isr_proposal(ms(1_031)).expect("3 lags");
    assert_eq!((members(&second), second.added.len()), (vec![1], 0));
    leader.on_proposal_outcome(ms(1_032), second.id, accepted(9, &[1]));
    assert_eq!(leader.high_watermark(), Offset(11));
    fetch(&mut leader, 1_040, 2, 11, 11);
    let third = leader.next_isr_proposal(ms(1_041)).expect("2 is back");
    assert_eq!(members(&third), [1, 2]);
}

#[test]
fn a_member_that_lost_records_leaves_at_once() {
    let mut leader = leader(&ALL[..2], 10, 10, 1);
    fetch(&mut leader, 1, 2, 10, 10);
    fetch(&mut leader, 2, 2, 6, 10);
    let proposal = leader.next_isr_proposal(ms(2)).expect("2 lost records");
    let lost = IsrRemovalReason::LostRecords {
        log_end: Offset(6),
        high_watermark: Offset(10),
    };
    assert_eq!(proposal.removed, [(BrokerId(2), lost)]);
}

#[test]
fn under_load_the_high_watermark_waits_for_one_about_to_join() {
    let mut leader = leader(&ALL[..1], 10, 10, 1);
    fetch(&mut leader, 1, 2, 4, 10);
    leader.on_append(ms(2), Offset(20));
    fetch(&mut leader, 3, 2, 10, 20);
    // It is caught up as of its previous fetch, yet behind a high watermark that waits for no other replica.
    assert_eq!(leader.high_watermark(), Offset(20));
    leader.on_append(ms(4), Offset(30));
    assert_eq!(leader.high_watermark(), Offset(20));
    fetch(&mut leader, 5, 2, 20, 30);
    let proposal = leader
        .next_isr_proposal(ms(5))
        .expect("2 is at the high watermark");
    assert_eq!(proposal.added, [BrokerId(2)]);
    // A follower that stops fetching is not waited for.
    let mut leader = self::leader(&ALL[..1], 10, 10, 1);
    fetch(&mut leader, 1, 2, 10, 20);
    leader.on_append(ms(2), Offset(20));
    fetch(&mut leader, 3, 2, 20, 30);
    leader.on_registrations(ms(3), |_| registered(ME));
    assert_eq!(leader.next_wakeup(ms(3)), None);
}

#[test]
fn e7_d1_a_restarted_broker_does_not_lead_on_old_metadata() {
    let config = LeaderConfig::default();
    let alone = assignment(7, &ALL[..1]);
    let mut leader = PartitionLeader::new(
        ME,
        BrokerEpoch(101),
        config,
        alone,
        Offset(10),
        Offset(4),
        ms(0),
    );
    leader.on_registrations(ms(0), registered);
    assert!(!leader.is_active());
    assert!(!leader.on_tick(ms(1)));
    assert_eq!(leader.high_watermark(), Offset(4));
    assert_eq!(leader.next_wakeup(ms(1)), None);
}

#[test]
fn with_group_commit_the_leaders_copy_counts_once_it_is_synced() {
    let config = LeaderConfig {
        waits_for_sync: true,
        ..LeaderConfig::default()
    };
    let alone = assignment(7, &ALL[..1]);
    let mut leader = PartitionLeader::new(
        ME,
        BrokerEpoch(100),
        config,
        alone,
        Offset(10),
        Offset(4),
        ms(0),
    );
    leader.on_registrations(ms(0), registered);
    assert_eq!(leader.high_watermark(), Offset(4));
    assert!(leader.on_synced(ms(0), Offset(10)));
    assert!(!leader.on_append(ms(1), Offset(12)));
    assert!(leader.on_synced(ms(2), Offset(11)));
    assert_eq!(leader.high_watermark(), Offset(11));
}

fn batch(offset: i64, epoch: i32) -> Vec<u8> {
    let mut batch = BatchBuilder::new().base(Offset(offset), LeaderEpoch(epoch));
    batch.push(0, None, Some(b"value"), &[]);
    batch.build().expect("it is small")
}

/// A log of records of epoch 1, and a follower of it in epoch 5.
fn follower(
    epochs: &mut LeaderEpochCache,
    end: i64,
    high_watermark: i64,
) -> (PartitionFollower, ReplicaLogView<'_>) {
    if end > 0 {
        epochs.assign(LeaderEpoch(1), Offset(0));
    }
    let log = ReplicaLogView {
        start: Offset(0),
        end: Offset(end),
        epochs,
    };
    let follower = PartitionFollower::new(BrokerId(2), EPOCH, log, Offset(high_watermark));
    (follower, log)
}

fn reply(error: ErrorCode, high_watermark: i64, log_start: i64) -> LeaderFetchReply {
    LeaderFetchReply {
        error,
        high_watermark: Offset(high_watermark),
        log_start: Offset(log_start),
        diverging: None,
    }
}

#[test]
fn a_follower_appends_contiguous_records_and_caps_its_high_watermark_at_its_log_end() {
    let mut epochs = LeaderEpochCache::default();
    let (mut follower, log) = follower(&mut epochs, 3, 9);
    assert_eq!(follower.high_watermark(), Offset(3));
    let position = follower.fetch_position(ms(0), log).expect("nothing failed");
    assert_eq!(
        (position.fetch_offset, position.last_fetched_epoch),
        (Offset(3), LeaderEpoch(1))
    );
    let records = Bytes::from([batch(3, 1), batch(4, 5)].concat());
    let ok = reply(ErrorCode::None, 10, 2);
    let step = follower.on_response(ms(1), &position, &ok, records.clone(), log);
    assert_eq!(step, ReplicationStep::Append(records));
    let grown = ReplicaLogView {
        end: Offset(5),
        ..log
    };
    assert_eq!(follower.on_step_done(grown), Some(Offset(2)));
    assert_eq!(follower.high_watermark(), Offset(5));
    // The same response again is for a position that the follower has left.
    let step = follower.on_response(ms(2), &position, &ok, Bytes::new(), grown);
    assert_eq!((step, follower.error()), (ReplicationStep::Ignore, None));
}

#[test]
fn records_that_cannot_be_the_leaders_are_refused() {
    let mut epochs = LeaderEpochCache::default();
    let (_, log) = follower(&mut epochs, 3, 0);
    let mut torn = batch(3, 1);
    let last = torn.len() - 1;
    torn[last] ^= 1;
    let refused = |records: Vec<u8>| check_fetched_records(&records, log, EPOCH);
    assert!(matches!(
        refused(torn),
        Err(FetchedRecordsError::Checksum(_))
    ));
    assert!(matches!(
        refused(batch(4, 1)),
        Err(FetchedRecordsError::UnexpectedOffset { .. })
    ));
    assert!(matches!(
        refused(batch(3, 0)),
        Err(FetchedRecordsError::Epoch { .. })
    ));
    assert!(matches!(
        refused(batch(3, 6)),
        Err(FetchedRecordsError::Epoch { .. })
    ));
    let mut cut = batch(3, 1);
    cut.pop();
    assert!(matches!(
        refused(cut),
        Err(FetchedRecordsError::Malformed(_))
    ));
    assert!(refused(batch(3, 5)).is_ok());
}

#[test]
fn a_follower_reports_a_truncation_below_its_high_watermark() {
    let mut epochs = LeaderEpochCache::default();
    let (mut follower, log) = follower(&mut epochs, 9, 6);
    let position = follower.fetch_position(ms(0), log).expect("nothing failed");
    let mut parts = reply(ErrorCode::None, 2, 0);
    parts.diverging = Some((LeaderEpoch(1), Offset(4)));
    let step = follower.on_response(ms(1), &position, &parts, Bytes::new(), log);
    let cut = LogTruncation {
        to: Offset(4),
        below_high_watermark: Some(Offset(6)),
    };
    assert_eq!(step, ReplicationStep::Truncate(cut));
    let shorter = ReplicaLogView {
        end: Offset(4),
        ..log
    };
    assert_eq!(follower.on_step_done(shorter), None);
    assert_eq!(follower.high_watermark(), Offset(4));
    follower.check(shorter);
}

#[test]
fn a_log_that_ends_below_the_leaders_start_begins_there() {
    let mut epochs = LeaderEpochCache::default();
    let (mut follower, log) = follower(&mut epochs, 3, 3);
    let position = follower.fetch_position(ms(0), log).expect("nothing failed");
    let gone = reply(ErrorCode::OffsetOutOfRange, 30, 20);
    let step = follower.on_response(ms(1), &position, &gone, Bytes::new(), log);
    let restart = LogTruncation {
        to: Offset(20),
        below_high_watermark: None,
    };
    assert_eq!(step, ReplicationStep::Restart(restart));
    let none = LeaderEpochCache::default();
    let emptied = ReplicaLogView {
        start: Offset(20),
        end: Offset(20),
        epochs: &none,
    };
    assert_eq!(follower.on_step_done(emptied), None);
    assert_eq!(follower.high_watermark(), Offset(20));
}

#[test]
fn an_empty_log_restarts_at_the_batch_that_contains_the_leaders_log_start() {
    let epochs = LeaderEpochCache::default();
    let at = |offset| ReplicaLogView {
        start: Offset(offset),
        end: Offset(offset),
        epochs: &epochs,
    };
    let four_from = |offset| {
        let mut batch = BatchBuilder::new().base(Offset(offset), LeaderEpoch(1));
        for _ in 0..4 {
            batch.push(0, None, Some(b"value"), &[]);
        }
        Bytes::from(batch.build().expect("it is small"))
    };
    let mut follower = PartitionFollower::new(BrokerId(2), EPOCH, at(20), Offset(0));
    let position = follower
        .fetch_position(ms(0), at(20))
        .expect("nothing failed");
    let ok = reply(ErrorCode::None, 30, 20);
    let within = four_from(18);
    let step = follower.on_response(ms(1), &position, &ok, within.clone(), at(20));
    assert_eq!(step, ReplicationStep::RestartAndAppend(Offset(18), within));
    let step = follower.on_response(ms(1), &position, &ok, four_from(16), at(20));
    assert_eq!(
        step,
        ReplicationStep::Ignore,
        "it ends where the log begins"
    );
}

#[test]
fn errors_back_off_until_a_fetch_succeeds() {
    let mut epochs = LeaderEpochCache::default();
    let (mut follower, log) = follower(&mut epochs, 3, 3);
    let mut now = ms(0);
    let mut waits_ms = Vec::new();
    for _ in 0..8 {
        let position = follower.fetch_position(now, log).expect("it is due");
        let unknown = reply(ErrorCode::UnknownLeaderEpoch, -1, -1);
        let step = follower.on_response(now, &position, &unknown, Bytes::new(), log);
        assert_eq!(step, ReplicationStep::Ignore);
        assert_eq!(follower.fetch_position(now, log), None);
        let due = follower.next_wakeup().expect("it tries again");
        waits_ms.push(due.since_us(now) / 1000);
        now = due;
    }
    assert_eq!(waits_ms, [20, 40, 80, 160, 320, 640, 1000, 1000]);
    let position = follower.fetch_position(now, log).expect("it is due");
    let ok = reply(ErrorCode::None, 3, 0);
    let step = follower.on_response(now, &position, &ok, Bytes::new(), log);
    assert_eq!(
        (step, follower.error()),
        (ReplicationStep::UpdateHighWatermark, None)
    );
    assert!(follower.fetch_position(now, log).is_some());
    follower.on_step_failed(now, "the disk is full".into(), log);
    let full = FollowerError::Storage("the disk is full".into());
    assert_eq!(follower.error(), Some(&full));
}
