//! A recorded cluster whose share group `mailers` reads `emails`, and has a record in every state.

use std::sync::{Arc, LazyLock};

use klar_base::ids::{Offset, PartitionIndex};
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::tests::fixture::Fixture;
use crate::tests::remote::scenario::survey;
use crate::tests::test_cluster::{TestCluster, in_memory};

pub const GROUP: &str = "mailers";
pub const TOPIC: &str = "emails";
pub const DEAD_LETTERS: &str = "dlq.emails";
pub const FIRST: PartitionIndex = PartitionIndex(0);
/// The client id of the third member.
pub const APPLICATION: &str = "python app";

const START_FILE: &str = r#"topic = [
      { name = "emails", partitions = 1 },
      { name = "dlq.emails", partitions = 1, settings = { "errors.deadletterqueue.group.enable" = true } },
    ]
    share_group = [{ name = "mailers", settings = { "errors.deadletterqueue.topic.name" = "dlq.emails" } }]"#;

/// The same moment, as the broker reports it and as a remote cluster.
pub struct MailerViews {
    own: Arc<ClusterSnapshot>,
    /// With nothing in view.
    pub listed: ClusterSnapshot,
    /// With the group in view.
    pub described: ClusterSnapshot,
}

pub static VIEWS: LazyLock<MailerViews> = LazyLock::new(|| {
    let cluster = start_cluster();
    let in_view = VisibleRows {
        groups: vec![GROUP.into()],
        ..VisibleRows::default()
    };
    let is_listed = |now: &ClusterSnapshot| !now.share_groups.is_empty();
    let is_described = |now: &ClusterSnapshot| {
        let log = now.partition(TOPIC, FIRST);
        log.is_some_and(|log| log.reported == DetailLevel::Sizes)
            && now.remote.as_ref().unwrap().described == [GROUP]
            && now.share_groups[0].settings.is_some()
    };

    MailerViews {
        own: deliver_mails(&cluster),
        listed: survey(&cluster, "the names", |_| {}, is_listed),
        described: survey(
            &cluster,
            "the group",
            |source| source.set_sight(in_view),
            is_described,
        ),
    }
});

static MAILERS: LazyLock<ClusterSnapshot> = LazyLock::new(|| {
    let mut snapshot = ClusterSnapshot::clone(&VIEWS.own);
    let group = Arc::make_mut(&mut snapshot.share_groups[0]);

    // Without klar's report of it, the third consumer is an application.
    let third = snapshot.share_consumers.drain(2..).next().unwrap();
    let member = group
        .members
        .iter_mut()
        .find(|one| one.id == third.member_id);
    member.unwrap().client_id = APPLICATION.into();
    snapshot
        .connections
        .retain(|one| one.client_id != third.client_id);

    let mut activities = group.partitions[0].members.iter();
    let hanging = activities.find(|one| one.member == snapshot.share_consumers[1].member_id);
    snapshot.time = hanging.unwrap().last_active.plus_ms(26_000);
    snapshot
});

fn deliver_mails(cluster: &TestCluster) -> Arc<ClusterSnapshot> {
    use AcknowledgeType::{Accept, Reject, Release};

    let run = |command| cluster.run(Command::share(command)).unwrap();
    let await_held = |id: u64, offset: i64, delivery: i16| {
        cluster.wait_until(&format!("offset {offset} at consumer {id}"), |now| {
            let own = now.share_consumers.iter().filter(|one| one.id == id);
            let mut held = own.flat_map(|one| one.held.iter());
            held.any(|one| (one.record.offset.0, one.delivery_count) == (offset, delivery))
        })
    };
    // A running consumer would fetch its next record before the released one is available again.
    let answer = |id, how| {
        cluster.run(Command::PauseConsumer { id }).unwrap();
        run(ShareCommand::Acknowledge { id, how });
    };
    let join = |id, offset| {
        let plan = plan(ShareBehaviour::Manual);
        let members = 1;
        run(ShareCommand::StartConsumers { plan, members });
        await_held(id, offset, 1);
    };

    let group = GROUP.into();
    let offsets = vec![(TOPIC.into(), FIRST, Offset(33))];
    run(ShareCommand::ResetOffsets { group, offsets });
    (1..=3).zip(33..).for_each(|(id, offset)| join(id, offset));

    // Each step is a consumer's answer, and the delivery that it gets next.
    let turns = (1..=3)
        .cycle()
        .zip(36..45)
        .map(|(id, next)| (id, Accept, next, 1));
    let last_turns = [(2, Accept, 45, 1), (2, Release, 45, 2), (3, Reject, 46, 1)];
    for (id, how, offset, delivery) in turns.chain(last_turns) {
        answer(id, how);
        cluster.run(Command::ResumeConsumer { id }).unwrap();
        await_held(id, offset, delivery);
    }
    let behaviour = ShareBehaviour::Hang;
    run(ShareCommand::SetBehaviour { id: 2, behaviour });

    join(4, 47);
    answer(4, Release);
    cluster.run(Command::StopConsumer { id: 4 }).unwrap();

    cluster.wait_until("three members and a dead letter", |now| {
        let group = &now.share_groups[0];
        let state = &group.partitions[0];
        let counts = (
            group.members.len(),
            state.members.len(),
            state.counts.dead_lettered,
        );
        let has_details =
            now.record_fields.is_some() && now.lanes.iter().any(|lane| lane.to.0 == 50);
        counts == (3, 3, 1) && has_details
    })
}

/// A broker with 50 mails, whose snapshots have all their keys, and the whole record at offset 47.
fn start_cluster() -> TestCluster {
    let mut settings = klar_testing::steady_settings();
    settings.push(("group.share.record.lock.duration.ms".into(), "55000".into()));
    let cluster = TestCluster::shared("share-group", in_memory(1, settings));

    let name = "test".into();
    let text = START_FILE.into();
    let from = StartFrom::Text { name, text };
    cluster.run(Command::ApplyStart { from }).unwrap();
    for offset in 0..50 {
        cluster
            .produce(TOPIC, format!("mail-{offset}"), "Hello")
            .unwrap();
    }

    cluster.source.set_focus(SnapshotFocus {
        lanes: vec![LaneFocus {
            topic: TOPIC.into(),
            ranges: vec![(FIRST, Offset(0), PREVIEWED_CELLS)],
        }],
        record: Some(RecordAddress {
            topic: TOPIC.into(),
            partition: FIRST,
            offset: Offset(47),
        }),
        ..SnapshotFocus::default()
    });
    cluster
}

pub fn plan(behaviour: ShareBehaviour) -> ShareConsumerPlan {
    ShareConsumerPlan {
        group: GROUP.into(),
        topics: vec![TOPIC.into()],
        behaviour,
        processing_ms: 1_000,
        max_poll_records: 1,
    }
}

/// The member id that a client has chosen.
pub fn member_id(client_id: &str) -> String {
    let mut members = MAILERS.share_groups[0].members.iter();
    members
        .find(|one| one.client_id == client_id)
        .unwrap()
        .id
        .clone()
}

/// Three members, which hold the offsets 42, 45 and 46. The first two are klar's own consumers 1 and 2, and the second
/// has hung for 26 seconds.
pub fn mailers() -> Fixture {
    mailers_with(|_, _| {})
}

/// [`mailers`] after a change to the group and to its first partition.
pub fn mailers_with(
    change: impl FnOnce(&mut ShareGroupSnapshot, &mut SharePartitionSnapshot),
) -> Fixture {
    let mut snapshot = MAILERS.clone();
    let group = Arc::make_mut(&mut snapshot.share_groups[0]);
    let mut state = Arc::unwrap_or_clone(group.partitions.remove(0));
    change(group, &mut state);
    group.partitions.insert(0, Arc::new(state));

    let is_member = |id: &String| group.members.iter().any(|member| member.id == *id);
    snapshot
        .share_consumers
        .retain(|own| is_member(&own.member_id));
    Fixture::recorded(snapshot)
}

/// Adds the group and its consumers to another cluster, but not its topics.
pub fn add_mailers(snapshot: &mut ClusterSnapshot) {
    snapshot.share_groups.clone_from(&MAILERS.share_groups);
    snapshot
        .share_consumers
        .clone_from(&MAILERS.share_consumers);
}

pub fn state_at(state: &mut SharePartitionSnapshot, offset: i64) -> &mut ShareRecordState {
    let mut ranges = state.ranges.iter_mut();
    &mut ranges.find(|range| range.first.0 == offset).unwrap().state
}

pub fn range(offset: i64, state: ShareRecordState, delivery_count: i16) -> ShareRecordRange {
    ShareRecordRange {
        first: Offset(offset),
        last: Offset(offset),
        state,
        delivery_count,
    }
}

/// The application 200 times, on 48 partitions. In the first, they hold 2,000 records, more than a snapshot lists.
pub fn crowded() -> Fixture {
    const START: i64 = 7_000_000_000;

    let fixture = mailers_with(|group, state| {
        let id = member_id(APPLICATION);
        let member = group
            .members
            .iter()
            .find(|one| one.id == id)
            .unwrap()
            .clone();
        let activity = state
            .members
            .iter()
            .find(|one| one.member == id)
            .unwrap()
            .clone();
        let id_of = |nth: usize| format!("id-{:03}", nth % 200);
        group.members = Vec::from_iter((0..200).map(|nth| ShareMemberSnapshot {
            id: id_of(nth),
            client_id: format!("sender-{nth:03}"),
            ..member.clone()
        }));
        state.members = Vec::from_iter((0..200).map(|nth| ShareMemberActivity {
            member: id_of(nth),
            locked_count: 10,
            counts: ShareDeliveryCounts {
                accepted: 1_234,
                ..activity.counts
            },
            ..activity
        }));

        let mut lock = state_at(state, 46).clone();
        state.ranges = Vec::from_iter((0..MAX_SHARE_RANGES_SHOWN).map(|nth| {
            if let ShareRecordState::Acquired { member, .. } = &mut lock {
                *member = id_of(nth);
            }
            range(START + nth as i64, lock.clone(), 1)
        }));
        state.start_offset = Some(Offset(START));
        state.truncated_from = Some(Offset(START + MAX_SHARE_RANGES_SHOWN as i64));
        state.locked_count = 2_000;
        state.completed_count = 0;
        state.archived = Vec::new();

        group.partitions.extend((1..48).map(|index| {
            Arc::new(SharePartitionSnapshot {
                start_offset: Some(Offset(1_000)),
                ..SharePartitionSnapshot::new(GROUP, TOPIC, PartitionIndex(index))
            })
        }));
    });

    let mut snapshot = fixture.latest().as_ref().clone();
    let topic = snapshot.topics.iter_mut().find(|one| one.name == TOPIC);
    let logs = &mut Arc::make_mut(topic.unwrap()).partitions;
    let mut log = logs.remove(0);
    let end = Offset(START + 90_000);
    log.log_end = end;
    log.high_watermark = end;
    log.last_stable = end;
    logs.extend((0..48).map(PartitionIndex).map(|index| PartitionSnapshot {
        index,
        ..log.clone()
    }));

    // The start offset gets `mail-10`.
    let lane = Arc::make_mut(&mut snapshot.lanes[0]);
    let shift = START - 10;
    lane.from += shift;
    lane.to += shift;
    lane.cells.iter_mut().for_each(|cell| cell.offset += shift);
    Fixture::recorded(snapshot)
}
