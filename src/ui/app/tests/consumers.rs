//! Tests of klar's own consumers: their form and their inspector, how they are marked in their groups, and stopping them before an
//! offset reset.

use std::sync::Arc;

use egui::Key;
use egui_kittest::kittest::Queryable;
use klar_base::ids::*;
use klar_model::StartConsumersRequest;
use klar_model::*;
use klar_query::format::signed;
use klar_source::SnapshotSource as _;

use crate::context::state::{FormPanel, SelectedItem, ViewKey};
use crate::features::consume::form::CommitChoice;
use crate::features::consume::state::{ConsumeState, consume_from};
use crate::features::groups::state::open_reset;
use crate::tests::cluster::palette;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::groups;
use crate::tests::harness::{
    SIZES, Window, a_second_later, check_themes_and_sizes, open, shows, state, type_over,
};
use crate::tests::legibility::is_fully_visible;
use crate::tests::problems::click;
use crate::tests::remote::confirmation::confirm;
use crate::tests::values::{command_outcome, create_topic};

fn plan() -> ConsumerPlan {
    ConsumerPlan {
        reads: ConsumerMode::Group(MemberPlan {
            group: "billing".into(),
            subscription: TopicSubscription::Topics(vec!["orders".into()]),
            protocol: MemberProtocol::Classic {
                assignor: ClassicAssignor::Range,
                session_timeout_ms: 10_000,
            },
            instance: None,
            reset: AutoOffsetReset::Earliest,
            commit: CommitWhen::Interval { ms: 5_000 },
            max_poll_records: 10,
        }),
        rate: 1_000.0,
    }
}

/// The member id of a consumer.
fn member_id(id: u64) -> String {
    format!("klar-consumer-{id}-0c1b7c62-2f0e-4f3a-8a51-00000000000{id}")
}

/// A consumer that reads a partition of orders, with some lag.
fn consumer(snapshot: &ClusterSnapshot, id: u64, state: ConsumerState) -> ConsumerSnapshot {
    let partition = PartitionIndex(id as i32 - 1);
    let orders = snapshot.topics.iter().find(|t| t.name == "orders").unwrap();
    let end = orders.partitions[partition.0 as usize].high_watermark;
    let next = Offset(end.0 - 12 * id as i64);
    let newest = (1..=RECORDS_SHOWN as i64).map(|back| ConsumedRecord {
        topic: "orders".into(),
        partition,
        offset: Offset(next.0 - back),
        timestamp_ms: NOW_MS - back * 100,
        key: Some(format!("customer-{}", (next.0 - back) % 7).into_bytes()),
        key_hash: Some(((next.0 - back) % 7) as u32 * 977),
        value: Some(br#"{"amount": 12.80, "city": "Turin"}"#.to_vec()),
    });
    // Ten records a second.
    let since = match state {
        ConsumerState::Running => (snapshot.time.as_ms() - NOW_MS) / 100,
        _ => 0,
    };
    ConsumerSnapshot {
        number: None,
        isolation: Default::default(),
        id,
        client_id: format!("klar-consumer-{id}"),
        user: None,
        plan: plan(),
        state,
        since: Time::from_ms(NOW_MS - 4_200),
        member: Some(MembershipSnapshot {
            id: member_id(id),
            generation: 4,
            state: "stable",
            leads: id == 1,
            assignor: Some("range".into()),
            coordinator: Some(BrokerId(1)),
        }),
        partitions: vec![ConsumedPartition {
            topic: "orders".into(),
            partition,
            position: Some(next),
            committed: Some(Offset(next.0 - 4)),
            paused: state == ConsumerState::Paused,
        }],
        partition_count: 1,
        max_poll_interval_ms: None,
        in_hand: 6,
        records: (12_000 + since).max(0) as u64,
        bytes: 1_482_113,
        newest: Arc::new(newest.collect()),
        last_error: None,
        routes: Default::default(),
    }
}

/// The consumer's newest records, with a commit before the last four.
fn output(consumer: &ConsumerSnapshot) -> Arc<ConsumerOutput> {
    let text =
        |bytes: &Option<Vec<u8>>| bytes.clone().map(|bytes| String::from_utf8(bytes).unwrap());
    let records = consumer
        .newest
        .iter()
        .rev()
        .map(|record| OutputLine::Record {
            address: RecordAddress {
                topic: record.topic.clone(),
                partition: record.partition,
                offset: record.offset,
            },
            key: text(&record.key),
            value: text(&record.value),
        });
    let mut output = ConsumerOutput::default();
    output.lines = records.map(Arc::new).collect();
    let commit = format!(
        "committed orders-{} at {}",
        consumer.id - 1,
        consumer.newest[3].offset
    );
    output
        .lines
        .insert(RECORDS_SHOWN - 4, Arc::new(OutputLine::Event(commit)));
    (output.consumer, output.left_out, output.committed_records) = (consumer.id, 11_976, 11_996);
    Arc::new(output)
}

/// A group of three consumers in these states.
fn three(states: [ConsumerState; 3]) -> Fixture {
    let topics = vec![
        fake_topic("orders", 3, 41_042, 50.0),
        fake_topic("payments", 2, 9_311, 12.0),
    ];
    Fixture::new(topics).with_groups(move |snapshot| {
        let ids = [1, 2, 3];
        let members = ids.map(|id| {
            let name = format!("klar-consumer-{id}");
            let mine = [id as i32 - 1];
            let mut member = groups::member(&name, &["orders"], &[("orders", &mine)]);
            member.id = member_id(id);
            member.session_timeout_ms = 10_000;
            member
        });
        let mut billing = groups::group("billing", members.into());
        groups::commit(snapshot, &mut billing, "orders", |p| {
            12 * i64::from(p + 1) + 4
        });
        snapshot.groups = vec![Arc::new(billing)];
        snapshot.consumers = ids
            .into_iter()
            .zip(states)
            .map(|(id, state)| consumer(snapshot, id, state))
            .collect();
        snapshot.consumer_output = snapshot.consumers.iter().map(output).collect();
    })
}

pub fn running() -> Fixture {
    three([ConsumerState::Running; 3])
}

fn panel(fixture: &Fixture) -> Window {
    open(fixture, SIZES[0], true, |state| {
        state.select(SelectedItem::Consumer(1));
    })
}

fn open_running(window: &mut Window) {
    let state = window.state_mut().state_mut();
    state.open_group("billing");
    state.select(SelectedItem::Consumer(1));
}

#[test]
fn the_empty_form_across_themes_and_sizes() {
    check_themes_and_sizes("consume-form", &Fixture::shop(), |window| {
        window.state_mut().state_mut().open_topic("orders");
        window.run();
        window.key_press(Key::C);
        window.run();
    });
}

#[test]
fn three_members_across_themes_and_sizes() {
    check_themes_and_sizes("consume-running", &running(), open_running);
}

#[test]
fn a_crashed_member_across_themes_and_sizes() {
    use ConsumerState::{Crashed, Paused, Running};
    check_themes_and_sizes(
        "consume-crashed",
        &three([Running, Crashed, Paused]),
        open_running,
    );
}

#[test]
fn a_consumer_in_the_inspector_across_themes_and_sizes() {
    check_themes_and_sizes("consumer", &running(), |window| {
        let state = window.state_mut().state_mut();
        state.go_to(ViewKey::Flow);
        state.select(SelectedItem::Consumer(2));
    });
}

#[test]
fn a_groups_menu_stops_klars_own_members() {
    let fixture = running();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_group("billing")
    });
    for label in ["More", "Stop klar's 3 members"] {
        a_second_later(&mut window);
        window.get_by_label(label).click();
        window.run();
    }

    let stops = [1, 2, 3].map(|id| Command::StopConsumer { id });
    assert_eq!(fixture.commands(), stops);
}

#[test]
fn a_reset_stops_klars_own_members_across_themes_and_sizes() {
    check_themes_and_sizes("group-reset-own", &running(), |window| {
        let state = window.state_mut().state_mut();
        state.open_group("billing");
        open_reset(state, "billing");
    });
}

#[test]
fn members_are_started_from_the_keyboard() {
    let fixture = Fixture::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| state.open_topic("orders"));
    window.key_press(Key::C);
    window.run();
    assert_eq!(window.get_by_label("Group id").value().unwrap(), "try-1");
    window.key_press(Key::Enter);
    window.run();
    let mut plan = plan();
    if let ConsumerMode::Group(member) = &mut plan.reads {
        member.group = "try-1".into();
    }
    assert_eq!(
        fixture.commands(),
        [StartConsumersRequest::new(plan, 1).into_command()]
    );
    let refused = Failure::new(
        "TOO_MANY_CONSUMERS",
        "64 consumers run already",
        "Stop one first.",
    );
    fixture.edit(move |snapshot| {
        snapshot.outcomes = vec![command_outcome(1, Err(refused.clone()))];
    });
    window.run();
    assert!(shows(&window, "64 consumers run already"));
    type_over(&mut window, "Group id", "billing");
    window.key_press(Key::Escape);
    window.run();
    let state = window.state_mut().state_mut();
    assert_eq!(state.form_panel, None);
    consume_from(state, "payments");
    window.run();
    let state = window.state_mut().state_mut();
    assert_eq!(
        state.features.get::<ConsumeState>().form.group,
        "billing",
        "what is typed is kept"
    );
}

#[test]
fn a_folded_field_shows_once_it_is_changed() {
    let mut window = open(&Fixture::shop(), SIZES[0], true, |state| {
        consume_from(state, "orders")
    });
    assert!(window.query_by_label("Records per poll").is_none());

    // The last one is the default, which typing may pass through.
    for text in ["500", "many", "10"] {
        let features = &mut window.state_mut().state_mut().features;
        features.get_mut::<ConsumeState>().form.max_poll_records = text.into();
        window.run();
        assert_eq!(
            window.get_by_label("Records per poll").value().unwrap(),
            text
        );
        assert!(window.query_by_label("Isolation level").is_none());
    }
}

#[test]
fn a_standalone_consumer_is_started_from_the_form() {
    let fixture = Fixture::shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_topic("payments")
    });
    window.get_by_label("Consume").click();
    window.run();
    window.get_by_label("Standalone").click();
    window.run();
    window.get_by_label("Partition number").focus();
    window.run();
    window.get_by_label("Partition number").type_text("1");
    window.run();
    window.get_by_label("Start consuming").click();
    window.run();
    let plan = ConsumerPlan {
        reads: ConsumerMode::Standalone {
            topic: "payments".into(),
            partition: Some(PartitionIndex(1)),
            from: ReadFrom::Earliest,
        },
        rate: 1_000.0,
    };
    assert_eq!(
        fixture.commands(),
        [StartConsumersRequest::new(plan, 1).into_command()]
    );
}

#[test]
fn the_form_leads_to_a_running_consumer_and_to_the_one_that_it_starts() {
    let fixture = running();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        consume_from(state, "orders")
    });
    click(&mut window, "Inspect Consumer 2");
    window.get_by_label("Commit consumer 2");

    consume_from(state(&mut window), "orders");
    a_second_later(&mut window);
    click(&mut window, "Start consuming");
    let started = CommandSuccess {
        consumers: vec![3],
        ..CommandSuccess::default()
    };
    let id = state(&mut window)
        .features
        .get::<ConsumeState>()
        .start
        .as_ref()
        .unwrap()
        .id;
    let outcome = CommandOutcome::new(id, Ok(started));
    fixture.add_edit(move |snapshot| snapshot.outcomes = vec![outcome.clone()]);
    a_second_later(&mut window);
    assert_eq!(state(&mut window).form_panel, None);
    window.get_by_label("Commit consumer 3");
}

#[test]
fn a_consumer_seeks_in_the_reset_panel_after_a_preview() {
    let fixture = running();
    let mut window = panel(&fixture);
    let seek = |partition, to| {
        Command::Consumer(ConsumerRequest::Seek {
            id: 1,
            partition,
            to,
        })
    };

    palette(&mut window, "seek this consumer");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Reset));
    click(&mut window, "Shift");
    let position = fixture.latest().consumers[0].partitions[0]
        .position
        .unwrap();
    let target = position + -100;
    let row = format!(
        "orders-0: now {}, becomes {}",
        signed(position.0),
        signed(target.0)
    );
    window.get_by_label(&row);
    assert_eq!(fixture.commands(), []);

    click(&mut window, "Move the consumer");
    let shift = seek(
        Some(("orders".into(), PartitionIndex(0))),
        ReadFrom::Offset(target),
    );
    for label in ["Seek…", "Latest", "Move the consumer"] {
        click(&mut window, label);
    }
    assert_eq!(fixture.commands(), [shift, seek(None, ReadFrom::Latest)]);
}

#[test]
fn the_buttons_act_on_the_selected_consumer() {
    let fixture = running();
    let mut window = panel(&fixture);
    let like_it = StartConsumersRequest::new(plan(), 1).into_command();
    for (label, command) in [
        ("Add a member like consumer 1", like_it.clone()),
        ("Pause consumer 1", Command::PauseConsumer { id: 1 }),
        (
            "Commit consumer 1",
            Command::Consumer(ConsumerRequest::Commit { id: 1 }),
        ),
        ("Stop consumer 1", Command::StopConsumer { id: 1 }),
        ("Undo: Consumer 1 stopped", like_it),
    ] {
        click(&mut window, label);
        assert_eq!(fixture.commands().last(), Some(&command));
    }
}

#[test]
fn a_consumer_can_be_controlled_without_scrolling() {
    let fixture = running();
    let member = SelectedItem::Member("billing".into(), member_id(2));
    for size in SIZES {
        for selection in [SelectedItem::Consumer(2), member.clone()] {
            let window = open(&fixture, size, true, |state| {
                state.select(selection.clone())
            });
            for label in ["Pause", "Commit", "Seek…", "Stop", "Add a member"] {
                assert!(
                    is_fully_visible(&window, label),
                    "{label}, {selection:?}, {size:?}"
                );
            }
        }
    }
}

#[test]
fn the_inspector_shows_a_consumers_lines_and_state() {
    use ConsumerState::{Crashed, Paused, Running};
    let fixture = three([Running, Crashed, Paused]);
    let mut window = panel(&fixture);
    window.get_by_label("12,000 read · 11,996 committed · lag 16");
    window.get_by_label("billing · stable · generation 4");
    window.get_by_label("11,976 earlier lines left out");
    window.get_by_label_contains("committed orders-0 at ");
    window.get_by_label_contains("every 5");

    let newest = fixture.latest().consumers[0].newest[0].clone();
    let line = format!("orders-0@{}: ", newest.offset);
    window.get_by_label_contains(&line).click();
    window.run();
    assert_eq!(
        state(&mut window).location.selection,
        SelectedItem::Record(newest.topic, newest.partition, newest.offset)
    );

    state(&mut window).select(SelectedItem::Consumer(2));
    a_second_later(&mut window);
    window.get_by_label("12,000 read · 11,996 committed · 6 unprocessed");
    window.get_by_label_contains("billing · 4.2 s ago, session not expired yet");
    window.get_by_label("Restart consumer 2");

    state(&mut window).select(SelectedItem::Consumer(3));
    a_second_later(&mut window);
    click(&mut window, "Resume consumer 3");
    assert_eq!(fixture.commands(), [Command::ResumeConsumer { id: 3 }]);
}

/// A recording has no output.
#[test]
fn without_its_output_a_consumer_shows_its_newest_records() {
    let fixture = running();
    fixture.add_edit(|snapshot| snapshot.consumer_output.clear());
    let window = panel(&fixture);
    assert_eq!(
        window.query_all_by_label_contains("customer-").count(),
        RECORDS_SHOWN
    );
}

#[test]
fn a_member_of_klars_own_is_marked_and_can_be_crashed_where_it_is() {
    let fixture = running();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_group("billing");
        state.location.group_tab = crate::context::state::GroupTab::Members;
    });
    window
        .get_by_label("klar-consumer-2, klar's own · 127.0.0.1, orders-1")
        .click();
    window.run();
    window.get_by_label("Crash consumer 2").click();
    window.run();
    assert_eq!(fixture.commands(), [Command::CrashConsumer { id: 2 }]);
    palette(&mut window, "pause this consumer");
    assert_eq!(
        fixture.commands().last(),
        Some(&Command::PauseConsumer { id: 2 })
    );
    window.key_press(Key::Escape);
    a_second_later(&mut window);
    window.get_by_label("Add a member").click();
    window.run();
    let state = window.state_mut().state_mut();
    assert_eq!(state.form_panel, Some(FormPanel::Consume));
    assert_eq!(
        (
            state.features.get::<ConsumeState>().form.group.as_str(),
            state.features.get::<ConsumeState>().form.topics.as_str()
        ),
        ("billing", "orders")
    );

    // A consumer of a topic must not join that group by accident.
    consume_from(state, "orders");
    window.run();
    assert_eq!(window.get_by_label("Group id").value().unwrap(), "try-1");
}

#[test]
fn a_reset_stops_klars_own_members_and_starts_them_again() {
    let fixture = running();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.open_group("billing");
        open_reset(state, "billing");
    });
    window.get_by_label_contains("The application can keep running.");
    window.get_by_label("Stop klar's 3 members").click();
    window.run();
    let stops = [1, 2, 3].map(|id| Command::StopConsumer { id });
    assert_eq!(fixture.commands(), stops);
    fixture.edit(|snapshot| {
        for one in &mut snapshot.consumers {
            one.state = ConsumerState::Stopped;
        }
        let group = Arc::make_mut(&mut snapshot.groups[0]);
        group.members = vec![groups::member("c9", &["orders"], &[("orders", &[0, 1, 2])])];
    });
    window.run();
    window.get_by_label("Start klar's 3 members again").click();
    window.run();
    assert_eq!(fixture.commands(), stops, "an application has joined");
    confirm(&mut window, "billing");
    let again = StartConsumersRequest::new(plan(), 1).into_command();
    assert_eq!(
        fixture.commands()[3..],
        [again.clone(), again.clone(), again]
    );
}

/// On a real cluster: two members are started from the form, one crashes, both have left before the offsets are reset,
/// and what they had read is read again.
#[test]
fn members_share_crash_and_make_way_for_a_reset() {
    let mut stage = ClusterWindow::open(1);
    stage.send(create_topic("orders", 2, 1, &[]));
    stage.wait_until("a topic", |p| p.topics.iter().any(|t| t.name == "orders"));
    for partition in [0, 1].map(PartitionIndex) {
        stage.send(Command::write_raw(ProduceOne {
            topic: "orders".into(),
            value: Some(b"a bicycle".to_vec()),
            settings: ProducerSettings {
                partition: PartitionBy::Fixed(partition),
                ..ProducerSettings::default()
            },
            ..ProduceOne::default()
        }));
    }
    let state = stage.window.state_mut().state_mut();
    state.open_topic("orders");
    consume_from(state, "orders");
    state.features.get_mut::<ConsumeState>().form.group = "billing".into();
    state.features.get_mut::<ConsumeState>().form.members = "2".into();
    state.features.get_mut::<ConsumeState>().form.commit = CommitChoice::After;
    // This is the shortest timeout that a coordinator accepts.
    state
        .features
        .get_mut::<ConsumeState>()
        .form
        .session_timeout = "6000".into();
    stage.click("Start 2 members");
    // The first member to join may have read both partitions before the rebalance.
    stage.wait_until("a partition each, and both records read", |p| {
        let read: u64 = p.consumers.iter().map(|one| one.records).sum();
        let shared = p.consumers.iter().all(|one| one.partitions.len() == 1);
        p.consumers.len() == 2 && shared && read >= 2
    });
    stage.wait_for_text("billing · stable");
    stage.wait_for_text("assigned orders-");
    crash_first_member(&mut stage);
    stage.wait_until("the other one has both", |p| {
        p.consumers[1].partitions.len() == 2
    });
    let state = stage.window.state_mut().state_mut();
    state.open_group("billing");
    open_reset(state, "billing");
    stage.click("Stop klar's 1 member");
    stage.wait_until("nobody", |p| {
        p.group("billing").is_some_and(|g| g.members.is_empty())
    });
    stage.click("Apply to 2 partitions");
    stage.wait_for_text("Reset 2 offsets of group billing.");
    stage.click("Start klar's 1 member again");
    stage.wait_until("both again", |p| {
        p.consumers
            .iter()
            .any(|one| one.state.is_alive() && one.records == 2)
    });
    stage.close();
}

/// A slow machine may draw no frame before the session expires, so the crashed consumer is drawn with its earlier group.
fn crash_first_member(stage: &mut ClusterWindow) {
    let groups = stage.source.latest().groups.clone();
    stage.click("Crash consumer 1");
    stage.wait_until("a crash", |now| {
        now.consumers[0].state == ConsumerState::Crashed
    });

    let consumers = stage.source.latest().consumers.clone();
    let fixture = Fixture::shop();
    fixture.edit(move |snapshot| {
        snapshot.groups.clone_from(&groups);
        snapshot.consumers.clone_from(&consumers);
    });
    panel(&fixture).get_by_label_contains("session not expired yet");
}
