//! Pictures of several brokers put together, from made-up ones.

use std::net::SocketAddr;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use klar_broker::BrokerPicture;
use klar_inspect::{LogSize, PartitionSnapshot, ReplicaSnapshot, ReplicaState, TopicSnapshot};

use super::*;

const RUNNING: BrokerState = BrokerState::Running;

/// What broker `id` shows of one topic with one partition on three brokers, having applied metadata up to
/// `applied` and written up to `log_end`.
fn picture(id: i32, applied: i64, leader: Option<i32>, log_end: i64) -> BrokerPicture {
    let partition = PartitionSnapshot {
        index: PartitionIndex(0),
        leader: leader.map(BrokerId),
        leader_epoch: LeaderEpoch(4),
        replicas: (1..=3).map(|of| replica(of, id, log_end)).collect(),
        isr: vec![BrokerId(1), BrokerId(2)],
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        partition_epoch: 0,
        recovering: false,
        log_start: Offset(0),
        high_watermark: Offset(log_end - 1),
        last_stable: Offset(log_end - 1),
        log_end: Offset(log_end),
        bytes: u64::try_from(log_end).unwrap() * 10,
        records_in: 5,
        bytes_in: 0,
        bytes_out: 0,
        max_timestamp_ms: -1,
        segments: Vec::new(),
        epochs: Vec::new(),
        producers: 0,
        ..PartitionSnapshot::default()
    };
    let topic = TopicSnapshot {
        name: "t".into(),
        id: TopicId([1; 16]),
        internal: false,
        replication_factor: 3,
        configs: Default::default(),
        partitions: vec![partition],
    };
    BrokerPicture {
        time: Time(1),
        broker_epoch: None,
        cluster_id: "c".into(),
        broker: Arc::new(broker_snapshot(Time(1), &seen(id, &RUNNING, None))),
        topics: Arc::new(vec![Arc::new(topic)]),
        totals: Totals {
            records_in: 5,
            ..Totals::default()
        },
        quorum: QuorumSnapshot {
            leader: Some(BrokerId(2)),
            epoch: LeaderEpoch(1),
            high_watermark: Offset(applied),
            ..QuorumSnapshot::default()
        },
        applied: Offset(applied),
        registrations: Vec::new(),
        in_flight: Vec::new(),
        groups: Arc::new(Vec::new()),
        transactions: Arc::default(),
        loading: Vec::new(),
        connections: Arc::new(Vec::new()),
        gone: Arc::default(),
        lanes: Vec::new(),
        record: None,
        segment: None,
    }
}

/// What broker `id` knows of the replica on `broker`: its own, or how long ago another's had caught up.
fn replica(broker: i32, id: i32, log_end: i64) -> ReplicaSnapshot {
    let unknown = ReplicaSnapshot::unknown(BrokerId(broker));
    if broker == id {
        ReplicaSnapshot {
            log_start: Offset(0),
            log_end: Offset(log_end),
            high_watermark: Offset(log_end - 1),
            leader_epoch: LeaderEpoch(4),
            state: ReplicaState::Follower,
            ..unknown
        }
    } else {
        ReplicaSnapshot {
            caught_up_ms: Some(u64::try_from(broker * 10).unwrap()),
            ..unknown
        }
    }
}

fn seen<'a>(id: i32, state: &'a BrokerState, picture: Option<&'a BrokerPicture>) -> Seen<'a> {
    Seen {
        id: BrokerId(id),
        listen: SocketAddr::from(([127, 0, 0, 1], 9091 + u16::try_from(id).unwrap())),
        state,
        picture,
        murmur: None,
        remains: None,
        past: Totals::default(),
    }
}

fn fused(seen: &[Seen<'_>]) -> ClusterSnapshot {
    fuse(
        &ClusterFacts::example(),
        Time(1),
        seen,
        &Focus::default(),
        &mut FusedTopics::default(),
        &Chronicle::default(),
        Panels::default(),
    )
}

#[test]
fn events_are_numbered_without_gaps_and_the_oldest_are_forgotten() {
    let mut chronicle = Chronicle::default();
    for _ in 0..EVENTS_KEPT + 3 {
        let cause = String::new();
        chronicle.note(
            Some(BrokerId(1)),
            Time(0),
            EventKind::BrokerStopped { cause },
        );
    }
    let snapshot = fuse(
        &ClusterFacts::example(),
        Time(1),
        &[],
        &Focus::default(),
        &mut FusedTopics::default(),
        &chronicle,
        Panels::default(),
    );
    assert_eq!(snapshot.events.len(), EVENTS_KEPT);
    assert_eq!(snapshot.events[0].number, 4);
    assert_eq!(snapshot.event_number, EVENTS_KEPT as u64 + 3);
}

#[test]
fn a_crashed_broker_is_shown_with_its_message_and_controls_nothing() {
    let state = BrokerState::Crashed {
        message: "boom".into(),
    };
    let picture = picture(1, 9, Some(1), 100);
    let snapshot = fused(&[seen(1, &state, Some(&picture))]);
    assert_eq!(snapshot.brokers[0].state, state);
    assert_eq!(snapshot.controller, None);
    let replica = &snapshot.topics[0].partitions[0].replicas[0];
    assert_eq!(
        (replica.state, replica.log_end),
        (ReplicaState::Offline, Offset(100))
    );
}

#[test]
fn a_partition_is_as_its_leader_shows_it_and_each_replica_as_its_own_broker_does() {
    let pictures = [
        picture(1, 7, Some(3), 90),
        picture(2, 9, Some(1), 80),
        picture(3, 8, Some(3), 70),
    ];
    let killed = BrokerState::Killed;
    let all = [
        seen(1, &RUNNING, Some(&pictures[0])),
        seen(2, &RUNNING, Some(&pictures[1])),
        seen(3, &killed, Some(&pictures[2])),
    ];
    let snapshot = fused(&all);
    assert_eq!(
        snapshot.bootstrap,
        "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094"
    );
    assert_eq!(snapshot.controller, Some(BrokerId(2)));
    assert_eq!(snapshot.totals.records_in, 15);
    let partition = &snapshot.topics[0].partitions[0];
    assert_eq!(
        partition.leader,
        Some(BrokerId(1)),
        "as the newest metadata says"
    );
    assert_eq!(partition.log_end, Offset(90), "as the leader says");
    let ends: Vec<i64> = partition.replicas.iter().map(|r| r.log_end.0).collect();
    assert_eq!(ends, [90, 80, 70]);
    let states: Vec<ReplicaState> = partition.replicas.iter().map(|r| r.state).collect();
    use ReplicaState::{Follower, Leader, Offline};
    assert_eq!(states, [Leader, Follower, Offline]);
    let in_sync: Vec<bool> = partition.replicas.iter().map(|r| r.in_sync).collect();
    assert_eq!(in_sync, [true, true, false]);
    assert_eq!(
        partition.replicas[1].caught_up_ms,
        Some(20),
        "as the leader says"
    );
    let sizes = partition.replicas.iter().map(|r| r.size.unwrap().bytes);
    assert_eq!(sizes.collect::<Vec<_>>(), [900, 800, 700], "its own log's");
}

#[test]
fn a_deleted_topic_is_gone_although_a_broker_shows_it_that_knows_of_the_deletion() {
    let mut behind = picture(1, 9, Some(1), 90);
    behind.applied = Offset(8);
    let mut applied = picture(2, 9, Some(1), 80);
    applied.topics = Arc::default();
    let all = [
        seen(1, &RUNNING, Some(&behind)),
        seen(2, &RUNNING, Some(&applied)),
    ];
    assert!(fused(&all).topics.is_empty());
}

#[test]
fn a_dead_brokers_replica_is_what_its_files_hold_and_says_so() {
    let pictures = [picture(1, 9, Some(1), 90), picture(3, 8, Some(1), 70)];
    let killed = BrokerState::Killed;
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("t-0")).unwrap();
    let remains = Arc::new(crate::brokers::remains::Remains::read(
        BrokerId(2),
        dir.path(),
    ));
    let dead = Seen {
        remains: Some(&remains),
        ..seen(3, &killed, Some(&pictures[1]))
    };
    let snapshot = fused(&[seen(1, &RUNNING, Some(&pictures[0])), dead]);
    let partition = &snapshot.topics[0].partitions[0];
    let replica = partition.replicas.last().unwrap();
    assert!(replica.from_files);
    assert_eq!(
        (replica.state, replica.log_end),
        (ReplicaState::Offline, Offset(0))
    );
    let nothing = LogSize {
        bytes: 0,
        segments: 0,
    };
    assert_eq!(replica.size, Some(nothing));
    assert!(!partition.replicas[0].from_files);
    assert_eq!(partition.log_end, Offset(90), "its leader lives");
}

#[test]
fn what_a_dead_leader_knew_of_its_followers_is_not_told_any_more() {
    let pictures = [picture(1, 9, Some(1), 90), picture(2, 8, Some(1), 80)];
    let killed = BrokerState::Killed;
    let all = [
        seen(1, &killed, Some(&pictures[0])),
        seen(2, &RUNNING, Some(&pictures[1])),
    ];
    let snapshot = fused(&all);
    let follower = &snapshot.topics[0].partitions[0].replicas[1];
    assert_eq!(follower.caught_up_ms, None);
}

#[test]
fn brokers_are_registered_as_the_newest_metadata_says() {
    let (old, mut new) = (picture(1, 7, Some(1), 90), picture(2, 9, Some(1), 80));
    new.registrations = vec![klar_inspect::RegistrationSnapshot {
        broker: BrokerId(1),
        epoch: klar_base::ids::BrokerEpoch(4),
        fenced: true,
        in_controlled_shutdown: false,
    }];
    let all = [seen(1, &RUNNING, Some(&old)), seen(2, &RUNNING, Some(&new))];
    let snapshot = fused(&all);
    assert!(snapshot.brokers[0].registration.unwrap().fenced);
    assert_eq!(snapshot.brokers[1].registration, None);
}

#[test]
fn what_no_broker_changed_is_the_same_allocation() {
    let (one, two) = (picture(1, 7, Some(1), 90), picture(2, 7, Some(1), 80));
    let all = [seen(1, &RUNNING, Some(&one)), seen(2, &RUNNING, Some(&two))];
    let mut topics = FusedTopics::default();
    let first = topics.fuse(&all);
    assert!(Arc::ptr_eq(&first[0], &topics.fuse(&all)[0]));
    let two = picture(2, 7, Some(1), 81);
    let changed = topics.fuse(&[all[0], seen(2, &RUNNING, Some(&two))]);
    assert_eq!(changed[0].partitions[0].replicas[1].log_end, Offset(81));
}

#[test]
fn counters_of_earlier_runs_stay_counted() {
    let picture = picture(1, 7, Some(1), 90);
    let mut again = seen(1, &RUNNING, Some(&picture));
    again.past.records_in = 1_000;
    assert_eq!(fused(&[again]).totals.records_in, 1_005);
}

/// Each broker's picture has its own moment: a follower's may be younger than its leader's.
#[test]
fn a_follower_is_not_shown_ahead_of_its_leader() {
    let mut pictures = [picture(1, 9, Some(1), 90), picture(2, 9, Some(1), 95)];
    let ends = |pictures: &[BrokerPicture; 2]| {
        let all = [
            seen(1, &RUNNING, Some(&pictures[0])),
            seen(2, &RUNNING, Some(&pictures[1])),
        ];
        let snapshot = fused(&all);
        let replicas = &snapshot.topics[0].partitions[0].replicas;
        (replicas[0].log_end, replicas[1].log_end)
    };
    assert_eq!(ends(&pictures), (Offset(90), Offset(90)));
    // What it wrote under another leader may go on where this one's log ends.
    let topics = Arc::make_mut(&mut pictures[1].topics);
    Arc::make_mut(&mut topics[0]).partitions[0].replicas[1].leader_epoch = LeaderEpoch(3);
    assert_eq!(ends(&pictures), (Offset(90), Offset(95)));
}

#[test]
fn a_partition_without_a_leader_keeps_the_offsets_of_its_furthest_replica() {
    let pictures = [picture(1, 9, None, 1), picture(2, 8, Some(2), 848)];
    let snapshot = fused(&[
        seen(1, &RUNNING, Some(&pictures[0])),
        seen(2, &BrokerState::Killed, Some(&pictures[1])),
    ]);
    let partition = &snapshot.topics[0].partitions[0];
    assert_eq!(partition.leader, None);
    assert_eq!(partition.high_watermark, Offset(847));
}

#[test]
fn a_transaction_is_as_its_coordinator_shows_it_and_a_dead_one_counts_while_nobody_took_over() {
    use klar_base::ids::{ProducerEpoch, ProducerId};
    use klar_inspect::TransactionState;
    let transaction = |coordinator: i32, state| TransactionSnapshot {
        id: "pay".into(),
        coordinator: BrokerId(coordinator),
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        client_id: "app".into(),
        state,
        since: Time(1),
        began: None,
        timeout_ms: 60_000,
        partitions: Vec::new(),
        partition_count: 0,
    };
    let shows = |id: i32, state| {
        let mut picture = picture(id, 9, Some(2), 100);
        let shown = (PartitionIndex(0), Arc::new(transaction(id, state)));
        picture.transactions = Arc::new(vec![shown]);
        picture
    };
    let dead = shows(1, TransactionState::Ongoing);
    let living = shows(2, TransactionState::CompleteCommit);
    let killed = BrokerState::Killed;
    let alone = fused(&[seen(1, &killed, Some(&dead))]);
    assert_eq!(alone.transactions[0].state, TransactionState::Ongoing);
    let both = [
        seen(1, &killed, Some(&dead)),
        seen(2, &RUNNING, Some(&living)),
    ];
    let both = fused(&both);
    assert_eq!(both.transactions.len(), 1);
    assert_eq!(both.transactions[0].coordinator, BrokerId(2));

    let mut next = picture(2, 9, Some(2), 100);
    let topics = Arc::make_mut(&mut next.topics);
    Arc::make_mut(&mut topics[0]).name = "__transaction_state".into();
    let beside = |next| fused(&[seen(1, &killed, Some(&dead)), seen(2, &RUNNING, Some(next))]);
    assert_eq!(
        beside(&next).transactions,
        [],
        "the next one has no such id"
    );
    let mut loading = next.clone();
    loading.loading = vec![CoordinatorLoad {
        broker: BrokerId(2),
        topic: "__transaction_state".into(),
        partition: PartitionIndex(0),
        read: 40,
        of: 100,
    }];
    let meanwhile = beside(&loading);
    assert_eq!(meanwhile.transactions[0].coordinator, BrokerId(1));
    assert_eq!(meanwhile.loading, loading.loading);
}
