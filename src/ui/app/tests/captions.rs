//! Tests that the card below Overview says who did what, and follows the newest thing that happened.

use std::sync::Arc;
use std::time::Duration;

use egui::accesskit::Live;
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_base::offset_gaps::{GapKind, OffsetGaps};
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::context::state::{SelectedItem, ViewKey};
use crate::tests::fixture::Fixture;
use crate::tests::harness::{
    SIZES, SMALL_SCREEN_WINDOW, Window, open, save_screenshot, screen_text, shows, state,
};
use crate::tests::legibility::{elided_within, texts_within};
use crate::tests::values::push_event;
use crate::tests::{consumers, remote, three_brokers};

/// Overview on a cluster in which nothing changes but what the test edits.
struct CaptionStage {
    fixture: Fixture,
    snapshot: ClusterSnapshot,
    window: Window,
}

impl CaptionStage {
    fn new(fixture: Fixture, topic: &str) -> CaptionStage {
        CaptionStage {
            window: open(&fixture, SMALL_SCREEN_WINDOW, true, |state| {
                state.open_overview(topic)
            }),
            snapshot: (*fixture.latest()).clone(),
            fixture,
        }
    }

    /// Three of klar's consumers, whose lags are 16, 28 and 40 records.
    fn with_members() -> CaptionStage {
        let mut stage = CaptionStage::new(consumers::running(), "orders");
        stage.after(0, |snapshot| set_deliveries(snapshot, 0));
        stage
    }

    fn after(&mut self, seconds: i64, edit: impl FnOnce(&mut ClusterSnapshot)) {
        self.snapshot.time = self.snapshot.time.plus_ms(seconds * 1_000);
        edit(&mut self.snapshot);
        let edited = self.snapshot.clone();
        self.fixture
            .edit(move |snapshot| snapshot.clone_from(&edited));
        self.window.run();
    }

    #[track_caller]
    fn expect(&self, text: &str) {
        let Some(label) = self.window.query_all_by_label_contains(text).last() else {
            panic!("{text:?} is not in {}", screen_text(&self.window));
        };
        let place = label.rect().expand(1.0);
        assert_eq!(elided_within(&self.window, place), Vec::<String>::new());

        let letters = |text: &str| text.replace(' ', "");
        let painted = texts_within(&self.window, place).concat();
        assert!(
            letters(&painted).contains(&letters(text)),
            "{text:?} is not in {painted:?}"
        );
    }
}

fn set_deliveries(snapshot: &mut ClusterSnapshot, deleted_unfetched: u64) {
    let partitions = snapshot
        .topic("orders")
        .unwrap()
        .partitions
        .iter()
        .map(|partition| {
            Arc::new(PartitionDeliveries {
                topic: "orders".into(),
                partition: partition.index,
                is_exact: true,
                deleted_unfetched,
                events: Vec::from_iter((deleted_unfetched > 0).then(|| DeliveryEvent {
                    time: snapshot.time,
                    kind: DeliveryEventKind::Skipped(SkipReason::Retention),
                    offsets: Offset::ZERO..Offset(deleted_unfetched.cast_signed()),
                    records: deleted_unfetched,
                    committed: None,
                    client: None,
                    sent_before: None,
                })),
                ..PartitionDeliveries::default()
            })
        });
    let group = GroupDeliveries {
        group: "billing".into(),
        partitions: partitions.collect(),
    };
    Arc::make_mut(&mut snapshot.deliveries).groups = vec![Arc::new(group)];
}

fn billing(snapshot: &mut ClusterSnapshot) -> &mut GroupSnapshot {
    Arc::make_mut(&mut snapshot.groups[0])
}

fn report(snapshot: &mut ClusterSnapshot, partitions: &[i32], kind: TopicEventKind) {
    snapshot.topic_events.push(Arc::new(TopicEvent {
        time: snapshot.time,
        topic: "orders".into(),
        group: Some("billing".into()),
        partitions: partitions.iter().copied().map(PartitionIndex).collect(),
        kind,
    }));
}

fn move_third_member(snapshot: &mut ClusterSnapshot, by: i64) {
    billing(snapshot).offsets[2].committed += by;
    let direction = SeekDirection::between(Offset::ZERO, Offset(by)).unwrap();
    report(snapshot, &[2], TopicEventKind::OffsetMoved { direction });
}

fn pause_third_member(snapshot: &mut ClusterSnapshot) {
    snapshot.consumers[2].state = ConsumerState::Paused;
    let consumer = snapshot.consumers[2].id;
    report(snapshot, &[], TopicEventKind::Paused { consumer });
}

fn report_kill(snapshot: &mut ClusterSnapshot, id: i32) {
    let cause = "requested by the user".into();
    push_event(
        snapshot,
        snapshot.time,
        Some(BrokerId(id)),
        EventKind::BrokerKilled { cause },
    );
}

#[test]
fn the_card_follows_a_pause_two_seeks_a_kill_and_a_resumption() {
    let mut stage = CaptionStage::with_members();
    stage.after(2, pause_third_member);
    stage.expect("Consumer 3 is paused, so 40 records wait in partition 2.");

    stage.after(2, |snapshot| move_third_member(snapshot, -10));
    stage.expect("The offset of billing moved back in partition 2");
    stage.expect("50 records wait in partition 2.");
    save_screenshot(&mut stage.window, "caption-seek", true, SMALL_SCREEN_WINDOW);
    stage.after(2, |snapshot| move_third_member(snapshot, 20));
    stage.expect("billing was moved forward in partition 2");

    stage.after(20, |snapshot| billing(snapshot).offsets[2].committed += 1);
    stage.expect("Consumer 3 is paused, so 29 records wait");

    stage.after(2, |snapshot| report_kill(snapshot, 1));
    stage.expect("Watch it in Cluster");
    stage.after(2, |snapshot| {
        snapshot.consumers[2].state = ConsumerState::Running;
        let consumer = snapshot.consumers[2].id;
        report(snapshot, &[], TopicEventKind::Resumed { consumer });
    });
    stage.expect("Consumer 3 resumed.");
    stage.after(20, |_| {});
    assert!(!shows(&stage.window, "Watch it in Cluster"));
    assert!(!shows(&stage.window, "continues where"));
}

#[test]
fn members_that_slow_down_leave_and_join_are_named() {
    let mut stage = CaptionStage::with_members();
    stage.after(0, |snapshot| {
        snapshot.consumers[0].plan.rate = 10.0;
        let consumer = snapshot.consumers[0].id;
        report(snapshot, &[], TopicEventKind::SpeedChanged { consumer });
    });
    stage.expect("Consumer 1 now reads at most 10 records/s.");
    for _ in 0..20 {
        stage.after(1, |snapshot| {
            // The measured rate exceeds the limit.
            snapshot.consumers[0].records += 11;
            for partition in &mut Arc::make_mut(&mut snapshot.topics[0]).partitions {
                partition.records_in += 30;
            }
        });
    }
    stage.expect(
        "Consumer 1 falls behind: it reads 10 records/s, and partition 0 gets 30 records/s.",
    );

    let all = billing(&mut stage.snapshot).members.clone();
    stage.after(1, |snapshot| {
        let members = &mut billing(snapshot).members;
        let left = members.remove(2);
        members[1].assigned.extend(left.assigned);
        let name = "Consumer 3".into();
        report(snapshot, &[2], TopicEventKind::Left { name });
    });
    stage.expect("Consumer 3 is no longer in billing. Consumer 2 took over partition 2.");

    stage.after(2, |snapshot| billing(snapshot).members.clear());
    stage.expect("billing has no members, and 84 records wait in partitions 0, 1 and 2.");
    stage.after(2, |snapshot| {
        let member_id = all[0].id.clone();
        billing(snapshot).members = all;
        report(snapshot, &[], TopicEventKind::Joined { member_id });
    });
    stage.expect("Consumer 1 joined billing, and got partition 0.");
    stage.expect("It resumes at the committed offsets.");
}

#[test]
fn a_group_without_commits_stays_while_its_last_leave_is_reported() {
    for (cause, text) in [
        ("app left", "billing has no members."),
        (
            "app left (consumer poll timeout has expired.)",
            "A member did not poll within max.poll.interval.ms",
        ),
        (
            "app sent no heartbeat for 6000 ms",
            "A member sent no heartbeat for 6 s",
        ),
    ] {
        let mut stage = CaptionStage::with_members();
        stage.after(2, |snapshot| {
            snapshot.consumers.clear();
            snapshot.groups.truncate(1);
            billing(snapshot).members.clear();
            billing(snapshot).offsets.clear();
            let emptied = EventKind::GroupChanged {
                group: "billing".into(),
                from: "Stable".into(),
                to: "Empty".into(),
                generation: 2,
                members: 0,
                cause: cause.into(),
            };
            push_event(snapshot, snapshot.time, None, emptied);
            report(snapshot, &[0], TopicEventKind::Left { name: "app".into() });
        });
        stage.expect("app is no longer in billing.");
        stage.expect(text);

        stage.after(20, |_| {});
        stage.expect("No group reads it.");
    }
}

/// Makes the first connection that of `worker.py` in this group.
fn worker<'a>(snapshot: &'a mut ClusterSnapshot, group: &str) -> &'a mut ClientActivity {
    snapshot.runs = Arc::new(vec![Arc::new(ClientRun {
        id: RunId(1),
        name: "worker.py".into(),
        ..ClientRun::default()
    })]);
    let contact = &mut snapshot.connections[0].contact;
    contact.run = Some(RunId(1));
    contact.activity.groups = vec![group.into()];
    &mut contact.activity
}

/// The group of its connection, the API, the topic and the error.
type RefusalCase = (
    &'static str,
    &'static str,
    Option<&'static str>,
    &'static str,
);

fn refuse(
    snapshot: &mut ClusterSnapshot,
    (group, api, topic, error): RefusalCase,
    kind: RefusalKind,
) {
    let refusal = RequestRefusal {
        api: api.into(),
        topic: topic.map(str::to_owned),
        error: error.into(),
        kind,
        ..RequestRefusal::at(snapshot.time)
    };
    worker(snapshot, group).on_refused(refusal);
}

#[test]
fn a_refusal_about_the_topic_or_its_group_is_reported_unless_it_is_routine() {
    use RefusalKind::{Final, Transitional};
    #[rustfmt::skip]
    let cases = [
        (("billing", "OffsetCommit", Some("orders"), "UNKNOWN_MEMBER_ID"), Transitional, Some("a commit")),
        (("billing", "OffsetCommit", Some("orders"), "ILLEGAL_GENERATION"), Transitional, Some("a commit")),
        (("billing", "OffsetCommit", Some("orders"), "REBALANCE_IN_PROGRESS"), Transitional, Some("a commit")),
        (("billing", "OffsetCommit", Some("orders"), "NOT_COORDINATOR"), Transitional, None),
        (("billing", "Heartbeat", None, "FENCED_INSTANCE_ID"), Final, Some("its place in the group")),
        (("other", "Produce", Some("orders"), "MESSAGE_TOO_LARGE"), Final, Some("a write")),
        (("other", "Heartbeat", None, "FENCED_INSTANCE_ID"), Final, None),
        (("billing", "Produce", Some("other"), "MESSAGE_TOO_LARGE"), Final, None),
        (("billing", "Fetch", Some("orders"), "NOT_LEADER_OR_FOLLOWER"), Transitional, None),
    ];

    let mut stage = CaptionStage::with_members();
    for (case, kind, request) in cases {
        stage.after(20, |snapshot| {
            worker(snapshot, "billing").refusals.clear();
            refuse(snapshot, case, kind);
        });
        match request {
            Some(request) => stage.expect(&format!("worker.py was refused {request}: {}.", case.3)),
            None => assert!(!shows(&stage.window, "was refused"), "{case:?}"),
        }
    }
}

#[test]
fn a_refusal_outlasts_the_rejoin_and_returns_only_if_it_is_repeated() {
    let commit = (
        "billing",
        "OffsetCommit",
        Some("orders"),
        "UNKNOWN_MEMBER_ID",
    );
    let mut stage = CaptionStage::with_members();
    stage.after(2, |snapshot| {
        refuse(snapshot, commit, RefusalKind::Transitional)
    });
    stage.after(1, |snapshot| {
        let member_id = billing(snapshot).members[0].id.clone();
        report(snapshot, &[], TopicEventKind::Joined { member_id });
    });
    stage.expect("worker.py was refused a commit");
    stage.expect("max.poll.interval.ms");

    let write = ("billing", "Produce", Some("orders"), "MESSAGE_TOO_LARGE");
    stage.after(1, |snapshot| refuse(snapshot, write, RefusalKind::Final));
    stage.after(1, |snapshot| move_third_member(snapshot, -5));
    stage.after(1, |snapshot| refuse(snapshot, write, RefusalKind::Final));
    stage.expect("The offset of billing moved back");
    stage.after(20, |_| {});
    assert!(!shows(&stage.window, "was refused"));
    stage.after(1, |snapshot| refuse(snapshot, write, RefusalKind::Final));
    stage.expect("worker.py was refused a write");
}

#[test]
fn a_recreated_topic_is_reported_if_the_group_has_outlived_it() {
    let mut stage = CaptionStage::with_members();
    for group in ["other", "billing"] {
        stage.after(20, |snapshot| {
            worker(snapshot, group);
            let deletion = EventKind::TopicDeleted {
                topic: "orders".into(),
                cause: "".into(),
            };
            push_event(snapshot, snapshot.time.plus_ms(-1_000), None, deletion);
            let creation = EventKind::TopicCreated {
                topic: "orders".into(),
                partitions: 3,
                cause: "".into(),
            };
            push_event(snapshot, snapshot.time, None, creation);
        });
        let text = "orders was deleted and created again while billing was running.";
        assert_eq!(shows(&stage.window, text), group == "billing");
    }
}

#[test]
fn a_lower_commit_leaves_a_running_application_in_place_and_its_successor_repeats() {
    fn delivered(snapshot: &mut ClusterSnapshot) -> &mut PartitionDeliveries {
        let group = Arc::make_mut(&mut Arc::make_mut(&mut snapshot.deliveries).groups[0]);
        Arc::make_mut(&mut group.partitions[2])
    }

    let mut stage = CaptionStage::with_members();
    let committed = Offset(billing(&mut stage.snapshot).offsets[2].committed.0 - 10);
    stage.after(2, |snapshot| {
        billing(snapshot).offsets[2].committed = committed;
        let now = snapshot.time;
        let delivered = delivered(snapshot);
        delivered.last_move = Some((now, SeekDirection::Back));
        delivered.committed = Some(committed);
        delivered.position = Some(committed + 50);
        delivered.consumer = Some(Arc::default());
        delivered.is_consumer_connected = true;
    });
    stage.expect("A commit does not move a running consumer: it reads on.");
    stage.expect("Its successor would read the records from there again.");
    assert!(!shows(&stage.window, "records wait"));
    save_screenshot(
        &mut stage.window,
        "caption-lower-commit",
        true,
        SMALL_SCREEN_WINDOW,
    );

    stage.after(1, |snapshot| {
        delivered(snapshot).is_consumer_connected = false
    });
    stage.expect("50 records wait in partition 2.");

    stage.after(1, |snapshot| {
        let last = snapshot.time;
        delivered(snapshot).events.push(DeliveryEvent {
            time: last,
            kind: DeliveryEventKind::FetchedAgain {
                reason: RefetchReason::NewConsumer,
                times: 2,
                last,
            },
            offsets: committed..committed + 50,
            records: 50,
            committed: Some(committed),
            client: None,
            sent_before: None,
        });
        let member_id = billing(snapshot).members[2].id.clone();
        report(snapshot, &[], TopicEventKind::Joined { member_id });
    });
    stage.expect("It resumes at the committed offsets. 50 records were fetched twice");
    save_screenshot(
        &mut stage.window,
        "caption-successor",
        true,
        SMALL_SCREEN_WINDOW,
    );

    // The next member is not the cause of those repeats.
    stage.after(1, |snapshot| {
        let member_id = billing(snapshot).members[0].id.clone();
        report(snapshot, &[], TopicEventKind::Joined { member_id });
    });
    stage.expect("Consumer 1 joined billing, and got partition 0.");
    assert!(!shows(&stage.window, "were fetched twice"));
}

#[test]
fn records_were_fetched_twice_only_if_no_more_is_known() {
    let cases: [(&[(RefetchReason, u64)], &str); 3] = [
        (&[(RefetchReason::NewConsumer, 2)], "twice"),
        (&[(RefetchReason::NewConsumer, 3)], "again"),
        (
            &[
                (RefetchReason::Rebalance, 2),
                (RefetchReason::NewConsumer, 2),
            ],
            "again",
        ),
    ];
    for (repetitions, how_often) in cases {
        let mut stage = CaptionStage::with_members();
        stage.after(2, |snapshot| {
            let last = snapshot.time;
            let events = repetitions.iter().map(|&(reason, times)| DeliveryEvent {
                time: last,
                kind: DeliveryEventKind::FetchedAgain {
                    reason,
                    times,
                    last,
                },
                offsets: Offset(0)..Offset(2),
                records: 2,
                committed: None,
                client: None,
                sent_before: None,
            });
            let group = Arc::make_mut(&mut Arc::make_mut(&mut snapshot.deliveries).groups[0]);
            Arc::make_mut(&mut group.partitions[0]).events = events.collect();
        });
        stage.expect(&format!("2 uncommitted records were fetched {how_often}"));

        // No event of the seek is left.
        stage.after(1, |snapshot| {
            let group = Arc::make_mut(&mut Arc::make_mut(&mut snapshot.deliveries).groups[0]);
            Arc::make_mut(&mut group.partitions[0]).has_moved_back = true;
        });
        stage.expect(&format!("2 records were fetched {how_often}"));
    }
}

#[test]
fn retention_is_reported_in_records_and_does_not_hide_what_follows() {
    let mut stage = CaptionStage::with_members();
    stage.after(2, |snapshot| {
        set_deliveries(snapshot, 7);
        let deletion = EventKind::SegmentsDeleted {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            log_start: Offset(7),
            bytes: 700,
            cause: "".into(),
        };
        push_event(snapshot, snapshot.time, None, deletion);
    });
    stage.expect("overtook billing: 21 records were deleted");

    stage.after(2, |snapshot| {
        let partitions = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions;
        partitions.push(partitions[2].clone());
        partitions[3].index.0 = 3;
        let added = EventKind::PartitionsAdded {
            topic: "orders".into(),
            from: 3,
            to: 4,
            cause: String::new(),
        };
        push_event(snapshot, snapshot.time, None, added);
    });
    stage.after(2, |snapshot| set_deliveries(snapshot, 9));
    stage.expect("orders went from 3 to 4 partitions.");
}

#[test]
fn a_change_that_happened_in_another_view_is_not_taken_for_new() {
    let mut stage = CaptionStage::with_members();
    state(&mut stage.window).go_to(ViewKey::Groups);
    stage.after(2, |snapshot| move_third_member(snapshot, -10));
    state(&mut stage.window).open_overview("orders");
    stage.after(360, |_| {});

    stage.expect("orders has 3 partitions");
}

#[test]
fn a_failover_is_reported_for_the_topic_and_leads_to_the_brokers() {
    let mut stage = CaptionStage::new(three_brokers::shop(), "orders");
    for size in [SIZES[0], SMALL_SCREEN_WINDOW] {
        stage.window.set_size(size);
        stage.window.run();
        save_screenshot(&mut stage.window, "caption-failover", true, size);
        let outage = three_brokers::outage_text();
        stage.expect(&format!(
            "Broker 2 was killed. Broker 3 took over partition 1 after {outage}."
        ));
        stage.expect(
            "No acknowledged records were lost. Each partition has 2 of its 3 replicas in sync.",
        );
    }

    stage.after(1, |snapshot| snapshot.pace.slowdown = 50);
    stage.expect("Running at 1/50 speed");
    stage.window.get_by_label("Watch it in Cluster").click();
    stage.window.run();
    assert_eq!(state(&mut stage.window).location.view, ViewKey::Cluster);
}

#[test]
fn a_caption_is_whole_beside_the_side_panel() {
    let after_outage = format!("after {}.", three_brokers::outage_text());
    let mut failover = CaptionStage::new(three_brokers::shop(), "orders");
    failover.after(1, |snapshot| snapshot.pace.slowdown = 50);
    let mut crash = CaptionStage::with_members();
    crash.after(1, |snapshot| {
        snapshot.consumers[2].state = ConsumerState::Crashed;
        snapshot.consumers[2].since = snapshot.time;
    });

    for (name, mut stage, texts) in [
        (
            "failover",
            failover,
            [&after_outage, "replicas in sync.", "Running at 1/50 speed"],
        ),
        (
            "crash",
            crash,
            [
                "reads partition 2.",
                "last committed offsets.",
                "Kafka's default.",
            ],
        ),
    ] {
        state(&mut stage.window)
            .select(SelectedItem::Partition("orders".into(), PartitionIndex(0)));
        for size in [SMALL_SCREEN_WINDOW, SIZES[1], SIZES[2]] {
            stage.window.set_size(size);
            stage.window.run();
            save_screenshot(
                &mut stage.window,
                &format!("caption-panel-{name}"),
                true,
                size,
            );
            texts.iter().for_each(|text| stage.expect(text));
        }
    }
}

#[test]
fn a_reassignment_replaces_an_older_report_and_moves_nothing() {
    let mut stage = CaptionStage::new(three_brokers::shop(), "orders");
    let last_row =
        |stage: &CaptionStage| stage.window.get_by_label_contains("Partition 2: ").rect();
    let row = last_row(&stage);
    let set_removing = |snapshot: &mut ClusterSnapshot, brokers: &[BrokerId]| {
        let orders = snapshot
            .topics
            .iter_mut()
            .find(|topic| topic.name == "orders");
        Arc::make_mut(orders.unwrap()).partitions[0].removing = brokers.to_vec();
    };

    stage.after(2, |snapshot| {
        set_removing(snapshot, &[BrokerId(2)]);
        let began = EventKind::ReassignmentBegan {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            adding: Vec::new(),
            removing: vec![BrokerId(2)],
            cause: String::new(),
        };
        push_event(snapshot, snapshot.time, None, began);
    });
    for seconds in [0, 120] {
        stage.after(seconds, |_| {});
        stage.expect("The replicas of partition 0 are being reassigned.");
        stage.expect("Partition 0 moves away from broker 2.");
        stage.expect("Watch it in Cluster");
        assert_eq!(last_row(&stage), row);
    }

    stage.after(2, |snapshot| set_removing(snapshot, &[]));
    assert!(!shows(&stage.window, "reassigned"));
}

#[test]
fn offline_partitions_are_the_headline_with_and_without_a_fault_report() {
    let mut stage = CaptionStage::new(three_brokers::shop(), "clicks");
    stage.after(360, |_| {});
    stage.expect("Broker 2 was killed. Partitions 1, 4, 7 and 10 are offline.");
    assert!(!shows(&stage.window, "took over"));

    let snapshot = stage.fixture.latest();
    state(&mut stage.window).dismiss_faults(&snapshot, |_| true);
    stage.window.run();
    stage.expect("Partitions 1, 4, 7 and 10 are offline.");
    stage.expect("No other broker has a copy.");
}

#[test]
fn idle_partitions_are_counted_only_at_a_rate_that_rules_out_chance() {
    let mut stage = CaptionStage::with_members();
    for (rate, text) in [
        (1, "It gets 1.0 records/s."),
        (8, "It gets 8.0 records/s in 1 of them."),
    ] {
        for _ in 0..20 {
            stage.after(1, |snapshot| {
                Arc::make_mut(&mut snapshot.topics[0]).partitions[2].records_in += rate
            });
        }
        stage.expect(text);
    }
}

#[test]
fn all_paused_members_are_counted_and_do_not_hide_expired_records() {
    let mut stage = CaptionStage::with_members();
    stage.after(2, |snapshot| {
        snapshot.consumers[1].state = ConsumerState::Paused;
        snapshot.consumers[2].state = ConsumerState::Paused;
    });
    stage.expect("Consumer 2 and Consumer 3 are paused, so 68 records wait");
    assert!(!shows(&stage.window, "past retention.ms"));

    stage.after(2, |snapshot| {
        Arc::make_mut(&mut snapshot.topics[0]).partitions[0]
            .segments
            .iter_mut()
            .for_each(|segment| segment.max_timestamp_ms = 0)
    });
    stage.expect("log.retention.check.interval.ms");
    stage.expect("Apply retention…");
}

#[test]
fn retention_deletes_the_active_segment_once_its_producer_pauses() {
    let mut live = crate::tests::overview::open_live(
        1,
        r#"topic = [{ name = "orders", partitions = 1, settings = { "retention.ms" = 2000 } }]
        producer = [{ topic = "orders", value = "x", rate = 5 }]"#,
    );
    live.wait_for_text("Pause the producers or lower segment.ms.");
    live.send(Command::Producer(ProducerRequest::Pause { id: 1 }));
    for label in ["Apply retention…", "Delete expired segments"] {
        live.click(label);
    }
    live.wait_until("an empty log", |now| {
        now.topic("orders").unwrap().offsets_in_logs() == 0
    });
    live.close();
}

#[test]
fn a_lag_without_records_is_explained() {
    let mut stage = CaptionStage::with_members();
    stage.after(60, |snapshot| {
        let offsets = billing(snapshot).offsets.clone();
        let mut topics = snapshot.topics.iter_mut();
        let orders = Arc::make_mut(topics.find(|topic| topic.name == "orders").unwrap());
        for (log, offset) in orders.partitions.iter_mut().zip(offsets) {
            let mut gaps = OffsetGaps::default();
            gaps.insert(offset.committed..log.high_watermark, GapKind::Empty);
            log.gaps = Some(gaps);
        }
    });
    stage.expect("billing has no record left to read. Its lag of 84 counts only markers");
}

#[test]
fn only_a_member_without_a_committed_offset_says_where_it_started() {
    let mut stage = CaptionStage::with_members();
    stage.after(2, |snapshot| {
        billing(snapshot).generation = 1;
        billing(snapshot).since = snapshot.time;
    });
    assert!(!shows(&stage.window, "from the oldest one on"));

    stage.after(2, |snapshot| {
        let consumer = snapshot.consumers[0].id;
        let reset = AutoOffsetReset::Earliest;
        report(
            snapshot,
            &[0],
            TopicEventKind::StartedWithoutOffset { consumer, reset },
        );
    });
    stage.expect("Consumer 1 reads the records of partition 0 from the oldest one on.");
    stage.after(20, |_| {});
    assert!(!shows(&stage.window, "from the oldest one on"));
}

#[test]
fn a_new_headline_is_announced_and_its_running_numbers_are_not() {
    let mut stage = CaptionStage::with_members();
    let live = |stage: &CaptionStage, text| {
        stage
            .window
            .get_by_label_contains(text)
            .accesskit_node()
            .live()
    };

    stage.after(2, pause_third_member);
    assert_eq!(live(&stage, "so 40 records wait"), Live::Polite);
    stage.after(1, |snapshot| billing(snapshot).offsets[2].committed += 1);
    assert_eq!(live(&stage, "so 39 records wait"), Live::Off);
    stage.after(1, |snapshot| move_third_member(snapshot, -5));
    assert_eq!(live(&stage, "billing moved back"), Live::Polite);
}

#[test]
fn a_blocked_application_is_shown_with_its_record_and_program() {
    let mut stage = CaptionStage::new(crate::tests::problems::with_mistakes(), "orders");
    stage.expect("analytics is blocked: see record 2:811.");
    stage.after(1, |snapshot| {
        Arc::make_mut(&mut snapshot.groups[0]).members[0].client_id = "rdkafka".into();
        let connection = snapshot
            .connections
            .iter_mut()
            .rfind(|one| one.client_id == "analytics")
            .unwrap();
        connection.client_id = "rdkafka".into();
        connection.contact.process = Some(
            ClientProcess {
                id: 7,
                program: "shop.py".into(),
                language: "Python".into(),
            }
            .into(),
        );
    });
    stage.expect("shop.py");
}

#[test]
fn a_preferred_leader_that_does_not_lead_is_explained() {
    let mut stage = CaptionStage::with_members();
    for (enabled, text) in [
        ("true", "checks for every 5 min"),
        ("false", "enable is off"),
    ] {
        stage.after(1, |snapshot| {
            let brokers = [1, 3].map(|id| three_brokers::running_broker(&snapshot.brokers[0], id));
            snapshot.brokers = brokers.into();
            snapshot.brokers[0].settings = vec![
                ("auto.leader.rebalance.enable".into(), enabled.into(), false),
                (
                    "leader.imbalance.check.interval.seconds".into(),
                    "300".into(),
                    true,
                ),
            ];
            Arc::make_mut(&mut snapshot.topics[0]).partitions[0].leader = Some(BrokerId(3));
        });
        stage.expect(text);
    }
}

#[test]
fn only_a_caption_that_expires_requests_a_frame() {
    let delay = |stage: &CaptionStage| {
        stage.window.output().viewport_output[&egui::ViewportId::ROOT].repaint_delay
    };
    let mut stage = CaptionStage::with_members();
    stage.after(2, pause_third_member);
    assert!(delay(&stage) <= Duration::from_secs(15));

    stage.after(20, |_| {});
    assert_eq!(delay(&stage), Duration::MAX);
}

#[test]
fn the_seeks_of_a_real_paused_consumer_are_reported() {
    let mut live = crate::tests::overview::open_live(
        1,
        r#"topic = [{ name = "orders", partitions = 1 }]
        producer = [{ topic = "orders", value = "x", rate = 100, count = 9 }]
        consumer = [{ group = "billing", topic = "orders", auto_offset_reset = "earliest" }]"#,
    );
    live.wait_until("nine processed records", |now| {
        now.consumer(1).is_some_and(|own| own.records == 9)
    });
    live.send(Command::PauseConsumer { id: 1 });
    live.wait_for_text("Consumer 1 is paused, so");

    for (to, headline, detail) in [
        (ReadFrom::Earliest, "billing moved back", "9 records wait"),
        (
            ReadFrom::Offset(Offset(5)),
            "was moved forward",
            "4 records wait",
        ),
    ] {
        live.send(Command::Consumer(ConsumerRequest::SeekAndCommit {
            id: 1,
            partition: None,
            to,
        }));
        live.wait_for_text(headline);
        live.wait_for_text(detail);
    }

    live.send(Command::StopConsumer { id: 1 });
    live.wait_for_text("Consumer 1 is no longer in billing.");
    live.close();
}

#[test]
fn a_remote_cluster_gets_bounds_instead_of_counts() {
    let mut stage = CaptionStage::new(remote::scenario::shop(DetailLevel::Offsets), "orders");
    stage.after(2, |snapshot| {
        let start = snapshot.topic("orders").unwrap().partitions[0].log_start;
        let mut groups = snapshot.groups.iter_mut();
        let billing = groups.find(|group| group.group == "billing").unwrap();
        Arc::make_mut(billing).offsets[0].committed = start + -15;
    });
    stage.expect("overtook billing: up to 15 records were deleted");
}

#[test]
fn a_member_that_hangs_has_its_time_counted_down() {
    let mut stage = CaptionStage::with_members();
    stage.after(1, |snapshot| {
        snapshot.consumers[2].state = ConsumerState::Hanging;
        snapshot.consumers[2].since = snapshot.time;
        let consumer = snapshot.consumers[2].id;
        report(snapshot, &[], TopicEventKind::BeganToHang { consumer });
    });
    stage.expect("Consumer 3 hangs, but its heartbeats go on, so it keeps partition 2.");

    stage.after(3, |_| {});
    stage.expect(
        "It leaves within 7 s (max.poll.interval.ms: 10 s here, 5 min by Kafka's default).",
    );
}
