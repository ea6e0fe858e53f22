//! Tests of moving replicas and leaders in Cluster's table: by dragging, by key and from the palette, with a
//! preview and undo.

use std::sync::Arc;

use egui::{Key, Pos2};
use egui_kittest::kittest::Queryable;
use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_model::*;
use klar_query::{format, replicas};
use klar_source::SnapshotSource as _;

use crate::context::state::{DialogKind, SelectedItem};
use crate::tests::cluster::{healthy, palette, show};
use crate::tests::cluster_window::{ClusterWindow, TOPIC, in_sync, orders_gen, partition};
use crate::tests::fixture::{FakeTopic, Fixture, fake_topic};
use crate::tests::harness::{
    SIZES, SMALL_SCREEN_WINDOW, Window, a_second_later, check_themes_and_sizes, open,
    press_on_view, save_and_check,
};
use crate::tests::values::create_topic;

const FIRST: PartitionIndex = PartitionIndex(0);

/// Four brokers and three replicas per partition, so that each partition is missing from one broker.
fn four() -> Fixture {
    healthy(topics(), 4, 3)
}

fn topics() -> Vec<FakeTopic> {
    vec![
        fake_topic("orders", 3, 1_042, 50.0),
        fake_topic("payments", 1, 311, 12.0),
    ]
}

/// The same while `orders-0` moves from broker 1, which leads, to broker 4.
fn moving() -> Fixture {
    let base = four().latest();
    let fixture = Fixture::new(topics());
    fixture.edit(move |snapshot| {
        let lanes = std::mem::take(&mut snapshot.lanes);
        *snapshot = ClusterSnapshot {
            lanes,
            ..(*base).clone()
        };
        let topics = &mut snapshot.topics;
        let orders = topics.iter_mut().find(|topic| topic.name == "orders");
        let orders = Arc::make_mut(orders.unwrap());
        let p = &mut orders.partitions[0];
        p.adding = vec![BrokerId(4)];
        p.removing = vec![BrokerId(1)];
        p.replicas.push(ReplicaSnapshot {
            log_start: p.log_start,
            log_end: Offset(p.log_start.0 + (p.log_end - p.log_start) * 2 / 5),
            state: ReplicaState::Follower,
            ..ReplicaSnapshot::unknown(BrokerId(4))
        });
    });
    fixture
}

fn orders_0() -> SelectedItem {
    SelectedItem::Partition("orders".into(), FIRST)
}

fn open_cluster(fixture: &Fixture) -> Window {
    let mut window = open(fixture, SIZES[0], true, |_| {});
    show(&mut window);
    window
}

/// Drags the widget labelled `what` onto the one labelled `onto`, without dropping it.
fn drag(window: &mut Window, what: &str, onto: &str) -> Pos2 {
    let from = window.get_by_label_contains(what).rect().left_center();
    let to = window.get_by_label_contains(onto).rect().center();
    let from = from + egui::vec2(8.0, 0.0);
    window.hover_at(from);
    window.step();
    window.drag_at(from);
    window.step();
    for share in [0.3, 0.7, 1.0] {
        window.hover_at(from + (to - from) * share);
        window.step();
    }
    to
}

fn drop_on(window: &mut Window, what: &str, onto: &str) {
    let to = drag(window, what, onto);
    window.drop_at(to);
    window.run();
}

fn move_replicas(brokers: &[i32]) -> Command {
    Command::MoveReplicas {
        topic: "orders".into(),
        partition: FIRST,
        brokers: brokers.iter().copied().map(BrokerId).collect(),
    }
}

#[test]
fn replicas_and_leaders_are_dragged_in_the_table() {
    let fixture = four();
    let mut window = crate::tests::harness::open_cluster(&fixture);
    window.get_by_label("Replicas of orders, 3 partitions");
    drop_on(&mut window, "orders-0 on broker 1", "orders-0 on broker 2");
    let election = Command::ElectLeader {
        topic: "orders".into(),
        partition: FIRST,
        broker: BrokerId(2),
        unclean: false,
    };
    assert_eq!(fixture.commands(), [election]);

    a_second_later(&mut window);
    drop_on(
        &mut window,
        "orders-0 on broker 3",
        "Broker 4 in the cluster",
    );
    window.get_by_label("Move the replicas of orders-0");
}

#[test]
fn a_replica_dropped_on_another_broker_is_moved_once_its_preview_is_confirmed() {
    let fixture = four();
    let mut window = open_cluster(&fixture);
    drop_on(
        &mut window,
        "orders-0 on broker 1",
        "Broker 4 in the cluster",
    );
    assert!(fixture.commands().is_empty(), "nothing moves unasked");
    window.get_by_label("Move the replicas of orders-0");
    let end = fixture_end(&fixture);
    for said in [
        format!("{end} records, "),
        "from broker 1, the leader, to broker 4".into(),
        "the copy on broker 1, once broker 4 is in sync".into(),
        "broker 1, then broker 4 in a new leader epoch".into(),
        "keeps working: 3 in sync now, 3 afterwards".into(),
    ] {
        window.get_by_label_contains(&said);
    }
    window.get_by_label("Move").click();
    window.run();
    assert_eq!(fixture.commands(), [move_replicas(&[4, 2, 3])]);
}

fn fixture_end(fixture: &Fixture) -> String {
    let snapshot = fixture.latest();
    let p = &snapshot.topics[0].partitions[0];
    format::count((p.log_end - p.log_start).unsigned_abs())
}

#[test]
fn dropping_a_leader_on_a_follower_elects_the_follower() {
    let fixture = four();
    let mut window = open_cluster(&fixture);
    drop_on(
        &mut window,
        "orders-0 on broker 1",
        "Broker 2 in the cluster",
    );
    let elect = |broker| Command::ElectLeader {
        topic: "orders".into(),
        partition: FIRST,
        broker: BrokerId(broker),
        unclean: false,
    };
    assert_eq!(fixture.commands(), [elect(2)]);
    window
        .get_by_label("Undo: orders-0: broker 2 instead of 1")
        .click();
    window.run();
    assert_eq!(fixture.commands(), [elect(2), elect(1)]);
}

#[test]
fn what_cannot_be_dropped_says_why() {
    let fixture = four();
    let mut window = open_cluster(&fixture);
    drop_on(
        &mut window,
        "orders-0 on broker 2",
        "Broker 3 in the cluster",
    );
    window.get_by_label_contains("broker 3 already has a replica of orders-0");
    assert!(fixture.commands().is_empty());
    drag(
        &mut window,
        "orders-0 on broker 2",
        "Broker 4 in the cluster",
    );
    window.key_press(Key::Escape);
    window.step();
    window.drop_at(Pos2::ZERO);
    window.run();
    assert_eq!(
        window.state_mut().state_mut().dialog,
        None,
        "Esc takes it back"
    );
}

#[test]
fn a_replica_and_a_leader_are_moved_without_a_pointer() {
    let fixture = four();
    let mut window = open_cluster(&fixture);
    window.state_mut().state_mut().select(orders_0());
    window.run();
    press_on_view(&mut window, egui::Modifiers::NONE, Key::M);
    for label in [
        "Replica on broker 4",
        "Replica on broker 2",
        "Make broker 4 the preferred leader",
        "Move",
    ] {
        window.get_by_label(label).click();
        window.run();
    }
    window.state_mut().state_mut().dialog = None;
    window.run();
    palette(&mut window, "move partition leader");
    window
        .get_by_label("Elect broker 3 as leader of orders-0")
        .click();
    window.run();
    let elected = Command::ElectLeader {
        topic: "orders".into(),
        partition: FIRST,
        broker: BrokerId(3),
        unclean: false,
    };
    assert_eq!(fixture.commands(), [move_replicas(&[4, 1, 3]), elected]);
}

#[test]
fn an_ongoing_move_shows_its_progress_and_can_be_cancelled() {
    let fixture = moving();
    let mut window = open_cluster(&fixture);
    window.state_mut().state_mut().select(orders_0());
    window.run();
    window.get_by_label_contains("orders-0 on broker 4: adding");
    window.get_by_label("Moving orders-0");
    let far = format!(
        "from broker 1 to broker 4 · broker 4: 345 of {} offsets (39 %)",
        fixture_end(&fixture)
    );
    let said = window.query_all_by_label_contains(&far).count();
    assert!(
        said >= 2,
        "in the line above the picture and in the inspector"
    );
    assert!(
        window.query_by_label_contains("under-replicated").is_none(),
        "a replica that is being added is not missing"
    );
    window.get_by_label("Cancel the move of orders-0").click();
    window.run();
    a_second_later(&mut window);
    window.get_by_label("Undo: Cancel move").click();
    window.run();
    press_on_view(&mut window, egui::Modifiers::NONE, Key::X);
    let cancel = Command::CancelMove {
        topic: "orders".into(),
        partition: FIRST,
    };
    assert_eq!(fixture.commands(), vec![cancel; 3]);
}

#[test]
fn in_a_low_window_the_banner_folds_and_unfolds_over_the_diagram() {
    let fixture = moving();
    let mut window = open(&fixture, SMALL_SCREEN_WINDOW, true, |state| {
        state.open_overview("orders")
    });
    save_and_check(&mut window, "move-overview", true, SMALL_SCREEN_WINDOW);
    window.get_by_label("Watch it in Cluster").click();
    a_second_later(&mut window);
    window.run();
    save_and_check(&mut window, "move-folded", true, SMALL_SCREEN_WINDOW);
    window.get_by_label("Moving orders-0");
    assert!(window.query_by_label("Undo: Cancel move").is_none());

    let replica = |window: &Window| window.get_by_label_contains("orders-2 on broker 3").rect();
    let before = replica(&window);
    window.get_by_label("Unfold the banners").click();
    a_second_later(&mut window);
    window.run();
    save_and_check(&mut window, "move-unfolded", true, SMALL_SCREEN_WINDOW);
    assert_eq!(replica(&window), before);

    window.get_by_label("Undo: Cancel move").click();
    window.run();
    assert!(matches!(
        fixture.commands()[..],
        [Command::CancelMove { .. }]
    ));
}

#[test]
fn a_finished_move_can_be_undone() {
    let fixture = four();
    let mut window = open_cluster(&fixture);
    window.state_mut().state_mut().select(orders_0());
    window.state_mut().state_mut().dialog = Some(DialogKind::Reassign(
        "orders".into(),
        FIRST,
        [4, 2, 3].map(BrokerId).to_vec(),
    ));
    window.run();
    window.get_by_label("Move").click();
    window.run();
    let under_way = moving().latest();
    let mut ended = (*four().latest()).clone();
    let p = &mut Arc::make_mut(&mut ended.topics[0]).partitions[0];
    p.replicas[0].broker = BrokerId(4);
    p.isr[0] = BrokerId(4);
    p.leader = Some(BrokerId(4));
    for shown in [under_way, Arc::new(ended)] {
        fixture.edit(move |snapshot| snapshot.clone_from(&shown));
        window.step();
        window.step();
    }
    window
        .get_by_label("Undo: Moved orders-0 to brokers 4, 2 and 3")
        .click();
    window.run();
    assert_eq!(
        fixture.commands(),
        [move_replicas(&[4, 2, 3]), move_replicas(&[1, 2, 3])]
    );
}

#[test]
fn a_real_replica_moves_and_comes_back() {
    let mut stage = ClusterWindow::with_settings(4, klar_testing::steady_settings());
    stage.send(create_topic(TOPIC, 1, 3, &[]));
    stage.wait_until("the topic", |snapshot| in_sync(snapshot) == 3);
    stage.send(Command::write_raw(orders_gen()));
    stage.wait_until("some records", |p| {
        partition(p).is_some_and(|p| p.high_watermark.0 > 10)
    });
    let held = |snapshot: &ClusterSnapshot| -> Vec<BrokerId> {
        let replicas = &partition(snapshot).unwrap().replicas;
        replicas.iter().map(|replica| replica.broker).collect()
    };
    let before = held(&stage.source.latest());
    let spare = (1..=4).map(BrokerId).find(|id| !before.contains(id));
    let (first, spare) = (before[0], spare.unwrap());
    stage.wait_for_text(&format!("orders-0 on broker {first}: leader"));
    drop_on(
        &mut stage.window,
        &format!("orders-0 on broker {first}"),
        &format!("Broker {spare} in the cluster"),
    );
    stage.click("Move");
    let after = [&[spare], &before[1..]].concat();
    stage.wait_until("the move", |p| held(p) == after && in_sync(p) == 3);
    stage.wait_for_text(&format!("orders-0 on broker {spare}: leader"));
    let acked = stage.source.latest().producers[0].acked;
    stage.wait_until("writes to the new leader", |p| p.producers[0].acked > acked);
    let now = replicas::brokers_text(&after);
    stage.click(&format!("Undo: Moved orders-0 to {now}"));
    stage.wait_until("the way back", |p| held(p) == before && in_sync(p) == 3);
    assert_eq!(stage.source.latest().producers[0].failed, 0);
    stage.close();
}

#[test]
fn screenshots_of_a_move() {
    check_themes_and_sizes("move-preview", &four(), |window| {
        show(window);
        let state = window.state_mut().state_mut();
        state.select(orders_0());
        let then = [4, 2, 3].map(BrokerId).to_vec();
        state.dialog = Some(DialogKind::Reassign("orders".into(), FIRST, then));
    });
    check_themes_and_sizes("move-leader", &four(), |window| {
        show(window);
        let state = window.state_mut().state_mut();
        state.select(orders_0());
        state.dialog = Some(DialogKind::MoveLeader("orders".into(), FIRST));
    });
    check_themes_and_sizes("move-under-way", &moving(), |window| {
        show(window);
        window.state_mut().state_mut().select(orders_0());
    });
    for (name, onto) in [
        ("move-drag", "Broker 4 in the cluster"),
        ("move-drag-refused", "Broker 3 in the cluster"),
    ] {
        for dark in [true, false] {
            let mut window = open(&four(), SIZES[0], dark, |_| {});
            show(&mut window);
            drag(&mut window, "orders-0 on broker 2", onto);
            crate::tests::harness::save_screenshot(&mut window, name, dark, SIZES[0]);
        }
    }
}
