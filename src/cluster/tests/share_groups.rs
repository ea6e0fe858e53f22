//! klar's own share consumers and the commands for share groups, on real brokers.

use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_cluster::Cluster;
use klar_model::*;
use klar_source::recording::{SnapshotRecorder, SnapshotRecording};
use klar_testing::TIMEOUT;

use crate::as_user::assert_fails;

const FIRST: PartitionIndex = PartitionIndex(0);

/// Heartbeats are frequent, so that members get their partitions soon. Locks and sessions outlast any test.
pub const SETTINGS: [(&str, &str); 9] = [
    ("group.share.min.heartbeat.interval.ms", "50"),
    ("group.share.heartbeat.interval.ms", "50"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.max.session.timeout.ms", "600000"),
    ("group.share.session.timeout.ms", "600000"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.max.record.lock.duration.ms", "600000"),
    ("group.share.record.lock.duration.ms", "600000"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

pub fn start_cluster(brokers: u32) -> Cluster {
    let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
    // A broker that is fenced for a late heartbeat would lose its locks.
    let session = ("broker.session.timeout.ms".to_owned(), "3000".to_owned());
    let config = klar_cluster::ClusterConfig {
        brokers: Some(brokers),
        durability: Durability::Memory,
        settings: settings.into_iter().chain([session]).collect(),
        ..Default::default()
    };
    Cluster::start(config).unwrap().with_time_limit(TIMEOUT)
}

fn reset_to(group: &str, offset: i64) -> Command {
    Command::share(ShareCommand::ResetOffsets {
        group: group.into(),
        offsets: vec![("jobs".into(), FIRST, Offset(offset))],
    })
}

/// A cluster with records in the topic `jobs`, and the share group `workers` at its beginning.
fn with_jobs(brokers: u32, records: u32) -> Cluster {
    let cluster = start_cluster(brokers);
    cluster.create_topic("jobs", 1).unwrap();
    for n in 0..records {
        cluster.produce("jobs", format!("job-{n}"), "v").unwrap();
    }
    cluster.run(reset_to("workers", 0)).unwrap();
    cluster
}

fn plan(behaviour: ShareBehaviour) -> ShareConsumerPlan {
    ShareConsumerPlan {
        group: "workers".into(),
        topics: vec!["jobs".into()],
        behaviour,
        ..ShareConsumerPlan::default()
    }
}

fn start_one(plan: ShareConsumerPlan) -> Command {
    Command::share(ShareCommand::StartConsumers { plan, members: 1 })
}

fn start(cluster: &Cluster, behaviour: ShareBehaviour) -> u64 {
    cluster.run(start_one(plan(behaviour))).unwrap().consumers[0]
}

fn consumer(snapshot: &ClusterSnapshot, id: u64) -> &ShareConsumerSnapshot {
    let mut consumers = snapshot.share_consumers.iter();
    consumers.find(|one| one.id == id).unwrap()
}

pub fn jobs(snapshot: &ClusterSnapshot) -> Option<&Arc<SharePartitionSnapshot>> {
    snapshot.share_group("workers")?.partition("jobs", FIRST)
}

pub fn await_start_offset(cluster: &Cluster, offset: i64) -> Arc<ClusterSnapshot> {
    let is_there = |now: &ClusterSnapshot| {
        jobs(now).is_some_and(|jobs| jobs.start_offset == Some(Offset(offset)))
    };
    let what = format!("the start offset is {offset}");
    cluster.wait_until(&what, is_there).unwrap()
}

/// Waits until a consumer holds a delivery, and the partition's leader says so too.
fn await_held(cluster: &Cluster, id: u64, offset: i64, delivery: i16) -> Arc<ClusterSnapshot> {
    let holds = |now: &ClusterSnapshot| {
        let own = consumer(now, id);
        let first = own.held.first();
        let range = jobs(now).and_then(|jobs| jobs.range_at(Offset(offset)));
        first.is_some_and(|held| (held.record.offset.0, held.delivery_count) == (offset, delivery))
            && range.is_some_and(|range| {
                matches!(&range.state, ShareRecordState::Acquired { member, .. } if *member == own.member_id)
            })
    };
    let what = format!("consumer {id} holds delivery {delivery} of offset {offset}");
    cluster.wait_until(&what, holds).unwrap()
}

fn await_state(cluster: &Cluster, id: u64, state: ConsumerState) -> Arc<ClusterSnapshot> {
    let is_there = |now: &ClusterSnapshot| consumer(now, id).state == state;
    cluster.wait_until(&format!("{state:?}"), is_there).unwrap()
}

#[test]
fn a_manual_consumer_accepts_releases_renews_and_rejects() {
    let cluster = with_jobs(1, 2);
    let id = start(&cluster, ShareBehaviour::Manual);
    let acknowledge = |how| Command::share(ShareCommand::Acknowledge { id, how });
    let run = |how| cluster.run(acknowledge(how)).unwrap().sentence;
    let first = await_held(&cluster, id, 0, 1);
    let group = first.share_group("workers").unwrap();
    assert_eq!(group.members[0].client_id, "klar-consumer-1");
    assert_eq!(group.lag(&first), Some(2));
    assert!(first.groups.is_empty() && first.consumers.is_empty());
    let key = consumer(&first, id).held[0].record.key.clone();
    assert_eq!(key.as_deref(), Some(&b"job-0"[..]));

    let sentence = run(AcknowledgeType::Accept);
    assert_eq!(sentence, "Consumer 1 accepted offset 0 of jobs-0.");
    await_held(&cluster, id, 1, 1);
    run(AcknowledgeType::Release);
    await_held(&cluster, id, 1, 2);
    run(AcknowledgeType::Renew);
    await_held(&cluster, id, 1, 2);
    run(AcknowledgeType::Reject);
    let last = await_start_offset(&cluster, 2);
    let counts = consumer(&last, id).counts;
    let acknowledged = [counts.accepted, counts.released, counts.rejected];
    assert_eq!((counts.acquired, acknowledged), (3, [1, 1, 1]));
    let archived = &jobs(&last).unwrap().archived[0];
    assert_eq!(
        (archived.offset, archived.cause),
        (Offset(1), Some(ArchiveCause::Rejected))
    );
    let accept = acknowledge(AcknowledgeType::Accept);
    assert_fails(&cluster, accept, "consumer 1 holds no record");
}

#[test]
fn the_records_of_a_crashed_or_stopped_consumer_go_to_another() {
    let cluster = with_jobs(1, 1);
    let crashing = start(&cluster, ShareBehaviour::Manual);
    await_held(&cluster, crashing, 0, 1);
    let stopping = start(&cluster, ShareBehaviour::Hang);
    cluster
        .run(Command::CrashConsumer { id: crashing })
        .unwrap();
    await_held(&cluster, stopping, 0, 2);
    let last = start(&cluster, ShareBehaviour::Manual);
    cluster.run(Command::StopConsumer { id: stopping }).unwrap();
    await_held(&cluster, last, 0, 3);
    let stopped = await_state(&cluster, stopping, ConsumerState::Stopped);
    assert_eq!(consumer(&stopped, crashing).state, ConsumerState::Crashed);

    cluster.run(Command::PauseConsumer { id: last }).unwrap();
    let behaviour = ShareBehaviour::Accept;
    let accept_all = Command::share(ShareCommand::SetBehaviour {
        id: last,
        behaviour,
    });
    cluster.run(accept_all).unwrap();
    assert_eq!(consumer(&cluster.snapshot().unwrap(), last).held_count, 1);
    cluster.run(Command::ResumeConsumer { id: last }).unwrap();
    await_start_offset(&cluster, 1);
}

#[test]
fn the_lock_of_a_hanging_consumer_expires_and_it_acknowledges_too_late() {
    let cluster = with_jobs(1, 1);
    let configs = vec![("share.record.lock.duration.ms".into(), Some("1000".into()))];
    let group = "workers".into();
    let shorten = Command::share(ShareCommand::AlterGroup { group, configs });
    cluster.run(shorten).unwrap();
    let id = start(&cluster, ShareBehaviour::Hang);
    let expired = ShareRecordState::Available {
        returned: Some(ShareReturnCause::LockExpired),
    };
    let has_expired = |now: &ClusterSnapshot| {
        let range = jobs(now).and_then(|jobs| jobs.range_at(Offset(0)));
        range.is_some_and(|range| range.state == expired) && consumer(now, id).held_count == 1
    };
    cluster.wait_until("the lock expires", has_expired).unwrap();
    let how = AcknowledgeType::Accept;
    assert_fails(
        &cluster,
        Command::share(ShareCommand::Acknowledge { id, how }),
        "cannot accept offset 0 of jobs-0: the consumer no longer has its lock",
    );
    let counts = consumer(&cluster.snapshot().unwrap(), id).counts;
    assert_eq!((counts.accepted, counts.expired), (0, 1));
}

#[test]
fn offsets_are_reset_and_deleted_only_while_the_group_is_empty() {
    let cluster = with_jobs(1, 3);
    let id = start(&cluster, ShareBehaviour::Accept);
    await_start_offset(&cluster, 3);
    let group = || "workers".to_owned();
    let delete_offsets = Command::share(ShareCommand::DeleteOffsets {
        group: group(),
        topics: vec!["jobs".into()],
    });
    let delete = Command::DeleteGroup { group: group() };
    for command in [&reset_to("workers", 1), &delete_offsets, &delete] {
        assert_fails(&cluster, command.clone(), "the group still has members");
    }
    cluster.run(Command::StopConsumer { id }).unwrap();
    await_state(&cluster, id, ConsumerState::Stopped);
    let is_empty = |now: &ClusterSnapshot| now.share_groups[0].members.is_empty();
    cluster.wait_until("the member has left", is_empty).unwrap();

    // The leader still has the old state in memory.
    cluster.run(reset_to("workers", 1)).unwrap();
    let reset = await_start_offset(&cluster, 1);
    assert_eq!(reset.share_groups[0].lag(&reset), Some(2));
    cluster.run(delete_offsets).unwrap();
    let has_no_state = |now: &ClusterSnapshot| now.share_groups[0].partitions.is_empty();
    cluster.wait_until("no state", has_no_state).unwrap();
    cluster.run(delete).unwrap();
    let is_gone = |now: &ClusterSnapshot| now.share_groups.is_empty();
    cluster.wait_until("no group", is_gone).unwrap();
}

#[test]
fn commands_explain_a_group_or_consumer_of_the_other_kind() {
    let cluster = with_jobs(1, 1);
    let commit = |group: &str| Command::CommitOffsets {
        group: group.into(),
        offsets: vec![("jobs".into(), FIRST, Offset(0))],
    };
    cluster.run(commit("billing")).unwrap();
    assert_fails(&cluster, commit("workers"), "is not a consumer group");
    assert_fails(&cluster, reset_to("billing", 0), "is not a share group");

    let reads = ConsumerMode::Standalone {
        topic: "jobs".into(),
        partition: None,
        from: ReadFrom::Earliest,
    };
    let regular = StartConsumersRequest::new(ConsumerPlan { reads, rate: 0.0 }, 1).into_command();
    let id = cluster.run(regular).unwrap().consumers[0];
    let how = AcknowledgeType::Accept;
    let accept = Command::share(ShareCommand::Acknowledge { id, how });
    assert_fails(&cluster, accept, "consumer 1 is not a share consumer");

    let misplaced = start_one(ShareConsumerPlan {
        group: "billing".into(),
        ..plan(ShareBehaviour::Accept)
    });
    assert_eq!(cluster.run(misplaced).unwrap().consumers, [2]);
    let failed = await_state(&cluster, 2, ConsumerState::Failed);
    let error = consumer(&failed, 2).last_error.clone().unwrap().sentence();
    assert!(error.contains("cannot have the same id"), "{error}");

    let too_many = Command::share(ShareCommand::StartConsumers {
        plan: plan(ShareBehaviour::Accept),
        members: 64,
    });
    assert_fails(&cluster, too_many, "with 1 already running");
    let greedy = start_one(ShareConsumerPlan {
        max_poll_records: 501,
        ..plan(ShareBehaviour::Accept)
    });
    assert_fails(&cluster, greedy, "1 to 500 records at a time, not 501");
}

#[test]
fn a_share_consumer_acts_as_a_user() {
    let cluster = with_jobs(1, 1);
    let settings = Some(AuthorizerSettings {
        super_users: Vec::new(),
        allows_everyone_if_no_acl: false,
    });
    let authorize = Command::Security(Box::new(SecurityCommand::SetAuthorizer { settings }));
    cluster.run(authorize).unwrap();
    let as_ben = Command::AsUser {
        user: "ben".into(),
        run: Box::new(start_one(plan(ShareBehaviour::Accept))),
    };
    let id = cluster.run(as_ben).unwrap().consumers[0];
    let denied = await_state(&cluster, id, ConsumerState::Failed);
    let error = consumer(&denied, id).last_error.clone().unwrap();
    assert_eq!(error.what, "User:ben may not use this group");
    start(&cluster, ShareBehaviour::Accept);
    await_start_offset(&cluster, 1);
}

#[test]
fn heartbeats_and_empty_fetches_change_nothing_and_do_not_wake_the_window() {
    let cluster = with_jobs(1, 1);
    let id = start(&cluster, ShareBehaviour::Accept);
    let is_done = |now: &ClusterSnapshot| consumer(now, id).counts.accepted == 1;
    cluster.wait_until("it has accepted", is_done).unwrap();
    let requests = |now: &ClusterSnapshot| -> Option<u64> {
        let own = now.connections.iter();
        let own = own.filter(|one| one.client_id == "klar-consumer-1");
        let fetching = own.filter(|one| one.last_api.starts_with("ShareFetch"));
        fetching.map(|one| one.requests).max()
    };
    // The group may still settle at first, so this looks for any two polls in a row that change nothing.
    let mut before = cluster.snapshot().unwrap();
    let mut published = cluster.link.latest();
    let is_idle = |now: &ClusterSnapshot| {
        let is_same = Arc::ptr_eq(&before.share_groups[0], &now.share_groups[0])
            && before.share_consumers == now.share_consumers
            && Arc::ptr_eq(&published, &cluster.link.latest());
        match (requests(&before), requests(now)) {
            (Some(earlier), Some(later)) if is_same => return later >= earlier + 2,
            _ => (before, published) = (Arc::new(now.clone()), cluster.link.latest()),
        }
        false
    };
    cluster.wait_until("two idle polls", is_idle).unwrap();
}

#[test]
fn a_group_outlives_its_brokers_and_is_orphaned_without_them() {
    let cluster = with_jobs(3, 2);
    start(&cluster, ShareBehaviour::Accept);
    await_start_offset(&cluster, 2);
    cluster.wait_until_in_sync().unwrap();
    let leader = cluster.leader("jobs", 0).unwrap();
    cluster.kill(leader).unwrap();
    cluster.produce("jobs", "job-2", "v").unwrap();
    let is_taken_over = |now: &ClusterSnapshot| {
        let group = now.share_group("workers");
        group.is_some_and(|group| !group.orphaned && group.coordinator != Some(leader))
            && jobs(now).is_some_and(|jobs| jobs.start_offset == Some(Offset(3)))
    };
    let after = cluster.wait_until("others take over", is_taken_over);
    for broker in after.unwrap().brokers.iter().filter(|one| one.id != leader) {
        cluster.kill(broker.id).unwrap();
    }
    let is_orphaned = |now: &ClusterSnapshot| now.share_groups.iter().any(|group| group.orphaned);
    let dead = cluster.wait_until("it is orphaned", is_orphaned).unwrap();
    assert_eq!(jobs(&dead).unwrap().leader, None, "only the stored state");
}

#[test]
fn a_recording_keeps_share_groups_and_writes_an_unchanged_part_once() {
    let partition = |index, start| {
        Arc::new(SharePartitionSnapshot {
            start_offset: Some(Offset(start)),
            ..SharePartitionSnapshot::new("workers", "jobs", PartitionIndex(index))
        })
    };
    let group = |name: &str, partitions| {
        Arc::new(ShareGroupSnapshot {
            group: name.into(),
            partitions,
            ..ShareGroupSnapshot::default()
        })
    };
    let (idle_group, idle_partition) = (group("idle", Vec::new()), partition(0, 7));
    let record = |has_groups: bool| {
        let mut recorder = SnapshotRecorder::default();
        let mut shown = Vec::new();
        for second in 1..=10 {
            let busy = group(
                "workers",
                vec![idle_partition.clone(), partition(1, second)],
            );
            let groups = [idle_group.clone(), busy].into_iter();
            let snapshot = Arc::new(ClusterSnapshot {
                time: Time::from_ms(second * 1_000),
                brokers: vec![BrokerSnapshot::running(1.into())],
                share_groups: groups.filter(|_| has_groups).collect(),
                ..ClusterSnapshot::default()
            });
            recorder.observe(snapshot.wall_time(), 0, &snapshot, false);
            shown.push(snapshot);
        }
        (recorder.recording().clone(), shown)
    };
    let (kept, shown) = record(true);
    assert!(kept.bytes() > record(false).0.bytes());
    let mut file = Vec::new();
    kept.write(&mut file).unwrap();
    let read = SnapshotRecording::read(&*file).unwrap();
    assert_eq!((read.len(), read.bytes()), (kept.len(), kept.bytes()));
    let [first, second] = [0, 1].map(|nth| read.snapshot(nth).unwrap());
    assert_eq!([&first, &second], [&shown[0], &shown[1]]);
    assert!(Arc::ptr_eq(&first.share_groups[0], &second.share_groups[0]));
    assert!(Arc::ptr_eq(jobs(&first).unwrap(), jobs(&second).unwrap()));
}
