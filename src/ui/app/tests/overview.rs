//! A topic's Overview: its layout and its controls.

use std::sync::Arc;

use egui::{Key, Vec2, vec2};
use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{
    BrokerState, ClusterSnapshot, Command, CommandId, CommandOutcome, CommandSuccess,
    ConsumerState, StartFrom,
};
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use crate::App;
use crate::context::state::{FormPanel, SelectedItem, ThemeChoice};
use crate::features::groups::reset_form::OffsetResetForm;
use crate::tests::cluster_window::click;
use crate::tests::cluster_window::{ClusterWindow, FixedSnapshotSource};
use crate::tests::fixture::{Fixture, fake_topic};
use crate::tests::group_moves::drag;
use crate::tests::groups::{commit, group, member};
use crate::tests::harness::*;
use crate::tests::legibility::{elided_within, is_fully_visible, texts_within};
use crate::tests::remote::confirmation::confirm;
use crate::tests::test_cluster::{TestCluster, in_memory};
use crate::tests::values::record_at;

/// Sixty records in partition 1, which a consumer reads at once.
const READ_ORDERS: &str = r#"topic = [{ name = "orders", partitions = 3 }]
    producer = [{ topic = "orders", key = "ana", value = "x", rate = 1000, count = 60 }]
    consumer = [{ group = "billing", topic = "orders", auto_offset_reset = "earliest" }]"#;

pub fn apply(live: &mut ClusterWindow, text: &str) {
    let from = StartFrom::Text {
        name: "test".to_owned(),
        text: text.to_owned(),
    };
    live.send(Command::ApplyStart { from });
}

pub fn open_live(brokers: u32, start_file: &str) -> ClusterWindow {
    open_with(
        TestCluster::start(in_memory(brokers, steady_settings())),
        start_file,
    )
}

fn open_with(cluster: TestCluster, start_file: &str) -> ClusterWindow {
    let mut live = ClusterWindow::on_cluster(cluster);
    apply(&mut live, start_file);
    live.wait_until("the start file", |now| {
        !now.made.is_empty() && now.topic("orders").is_some()
    });
    state(&mut live.window).open_overview("orders");
    live
}

/// A topic with a producer and a stable group, which has committed in every partition.
pub fn flowing_snapshot(partitions: usize, members: usize) -> Arc<ClusterSnapshot> {
    let name = format!("flowing-{partitions}-partitions-{members}-members");
    let mut live = open_with(
        TestCluster::shared(&name, in_memory(3, steady_settings())),
        &format!(
            r#"topic = [{{ name = "orders", partitions = {partitions} }}]
        producer = [{{ topic = "orders", key = "c{{int 10 99}}", value = "paid", rate = 50 }}]
        consumer = [{{ group = "billing", topic = "orders", members = {members} }}]"#
        ),
    );
    live.wait_until("the group", |now| {
        now.group("billing").is_some_and(|group| {
            group.members.len() == members
                && group.state == "Stable"
                && group.offsets.len() == partitions
        }) && now.consumers.iter().all(|own| own.records > 0)
            && now
                .topic("orders")
                .unwrap()
                .partitions
                .iter()
                .all(|log| log.log_end.0 > 0)
    });

    let snapshot = live.seen.pop().unwrap();
    live.close();
    snapshot
}

pub fn frozen_window(
    snapshot: &Arc<ClusterSnapshot>,
    size: Vec2,
    dark: bool,
    is_presenting: bool,
) -> Window {
    let app =
        App::new(Box::new(FixedSnapshotSource(Arc::clone(snapshot))), None).with_frozen_clock();
    let mut window = window_on(app, size, dark);
    let state = state(&mut window);
    state.open_overview("orders");
    state.presenter.is_on = is_presenting;
    state.preferences.theme = if dark {
        ThemeChoice::Dark
    } else {
        ThemeChoice::Light
    };
    window.run_steps(5);
    window
}

/// A topic that the user's application `billing` reads 500 records behind, beside a stopped group.
pub fn lagging(partitions: i32, rate: f64) -> Fixture {
    Fixture::new(vec![fake_topic("orders", partitions, 90_000, rate)]).with_groups(move |now| {
        let all = Vec::from_iter(0..partitions);
        let mut billing = group(
            "billing",
            vec![member("app", &["orders"], &[("orders", &all)])],
        );
        commit(now, &mut billing, "orders", |_| 500);
        let mut audit = group("audit", Vec::new());
        commit(now, &mut audit, "orders", |_| 1);
        now.groups = vec![audit.into(), billing.into()];
    })
}

fn open_fake(fixture: &Fixture) -> Window {
    open(fixture, SMALL_SCREEN_WINDOW, true, |state| {
        state.open_overview("orders")
    })
}

fn committed(now: &ClusterSnapshot) -> Option<Offset> {
    Some(
        now.group("billing")?
            .offset("orders", PartitionIndex(1))?
            .committed,
    )
}

#[track_caller]
fn assert_visible(window: &Window, text: &str, count: usize) {
    let shown = screen_text(window);
    let found = shown.lines().filter(|line| *line == text).count();
    assert!(
        found >= count && is_fully_visible(window, text),
        "{found} times {text} in {shown}"
    );
}

#[test]
fn three_partitions_and_three_members_fit_a_small_window_with_every_control() {
    let snapshot = flowing_snapshot(3, 3);
    for (dark, size) in [(true, SMALL_SCREEN_WINDOW)]
        .into_iter()
        .chain(themes_and_sizes())
    {
        let mut window = frozen_window(&snapshot, size, dark, false);
        save_and_check(&mut window, "overview", dark, size);
        for text in ["Kill", "↔ billing", "Pause", "Speed ▾", "Stop ▾"] {
            assert_visible(&window, text, 3);
        }
        for text in [
            "Send",
            "Options",
            "50/s ▾",
            "+ Partition",
            "3 replicas ▾",
            "Seek ▾",
            "What if…",
        ] {
            assert_visible(&window, text, 1);
        }
    }

    let mut window = frozen_window(&snapshot, SIZES[2], true, false);
    state(&mut window).select(SelectedItem::Partition("orders".into(), PartitionIndex(0)));
    window.run_steps(30);
    save_and_check(&mut window, "overview-inspector", true, SIZES[2]);
    let menu = window.get_by_label("Group to draw").rect();
    assert_eq!(texts_within(&window, menu), ["billing"]);
    assert_eq!(elided_within(&window, menu), [""; 0]);
    assert!(menu.right() <= window.get_by_label("Add a member").rect().left());
}

#[test]
fn twelve_partitions_and_eight_members_are_readable_on_a_small_projector() {
    let snapshot = flowing_snapshot(12, 8);
    for is_presenting in [true, false] {
        let mut window = frozen_window(&snapshot, SIZES[1], is_presenting, is_presenting);
        save_and_check(&mut window, "overview-twelve", is_presenting, SIZES[1]);
        for index in 0..12 {
            let row = window
                .get_by_label_contains(&format!("Partition {index}: "))
                .rect();
            let caption = window.get_by_label("Seek the group").rect();
            assert!(row.bottom() < caption.top(), "partition {index}");
            assert!(shows(
                &window,
                &format!("billing in partition {index}: offset")
            ));
        }
        for number in 1..=8 {
            assert_visible(&window, &format!("Consumer {number}"), 1);
        }
    }
}

#[test]
fn more_partitions_than_fit_scroll_and_only_those_in_view_are_read() {
    let fixture = lagging(100, 0.0);
    let mut window = open_fake(&fixture);
    assert!(shows(&window, "Partition 0:") && !shows(&window, "Partition 20:"));
    assert!(
        fixture.focus().lanes[0]
            .ranges
            .iter()
            .all(|range| range.0.0 < 20)
    );

    for _ in 0..3 {
        window
            .get_all_by_label_contains(": lag 500")
            .last()
            .unwrap()
            .scroll_down();
        window.run_steps(5);
    }
    assert!(!shows(&window, "Partition 0:") && shows(&window, "Partition 20:"));
}

#[test]
fn moving_an_application_s_flag_only_opens_the_preview() {
    let fixture = lagging(3, 0.0);
    let mut window = open_fake(&fixture);
    save_and_check(
        &mut window,
        "overview-application",
        true,
        SMALL_SCREEN_WINDOW,
    );
    let flag = window
        .get_by_label_contains("Flag of billing in partition 1")
        .rect()
        .center();
    let to = flag + vec2(-70.0, 0.0);

    drag(&mut window, flag, to);
    window.key_press(Key::Escape);
    window.drop_at(to);
    window.run_steps(3);
    assert!(state(&mut window).shows_overview() && state(&mut window).form_panel.is_none());

    drag(&mut window, flag, to);
    window.drop_at(to);
    window.run_steps(3);
    let target = &state(&mut window)
        .features
        .get::<OffsetResetForm>()
        .fixed_target;
    assert_eq!(
        target.as_ref().unwrap().offsets()[0].2,
        committed(&fixture.latest()).unwrap() + -1
    );
    assert!(shows(&window, "Move the group") && state(&mut window).shows_overview());
    assert_eq!(fixture.commands(), []);
}

#[test]
fn seeking_or_joining_an_application_s_group_only_opens_a_panel() {
    let fixture = lagging(3, 0.0);
    let mut window = open_fake(&fixture);
    crate::tests::problems::click(&mut window, "Seek the group");
    crate::tests::problems::click(&mut window, "To the end");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Reset));

    crate::tests::problems::click(&mut window, "Add a member");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Consume));
    assert_eq!(fixture.commands(), []);
}

#[test]
fn a_member_beside_an_application_gets_a_new_group_unless_the_user_confirms() {
    let fixture = lagging(3, 0.0);
    let mut window = open_fake(&fixture);
    crate::tests::problems::click(&mut window, "Add a member");
    assert_eq!(window.get_by_label("Group id").value().unwrap(), "try-1");

    type_over(&mut window, "Group id", "billing");
    crate::tests::problems::click(&mut window, "Start consuming");
    assert_eq!(fixture.commands(), []);

    confirm(&mut window, "billing");
    let [Command::StartConsumers(request)] = &fixture.commands()[..] else {
        panic!("{:?}", fixture.commands());
    };
    assert_eq!(request.plan.group(), Some("billing"));
}

#[test]
fn a_click_on_a_small_flag_shows_a_stopped_group_whose_backlog_one_click_does_not_consume() {
    let fixture = lagging(3, 0.0);
    let mut window = open_fake(&fixture);
    window
        .get_by_label_contains("Flag of audit in partition 0")
        .click();
    window.run();
    window.get_by_label("Lag 3");

    crate::tests::problems::click(&mut window, "Add a member");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Consume));
    assert_eq!(fixture.commands(), []);
}

#[test]
fn a_small_flag_s_label_stands_only_at_its_own_offset() {
    // The lags of `billing` and `audit` in each partition.
    for lags in [[(3, 2), (2, 3), (0, 1)], [(0, 0), (3, 3), (6, 500)]] {
        let fixture =
            Fixture::new(vec![fake_topic("orders", 3, 900, 0.0)]).with_groups(move |now| {
                let app = member("app", &["orders"], &[("orders", &[0, 1, 2])]);
                let mut billing = group("billing", vec![app]);
                commit(now, &mut billing, "orders", |index| lags[index as usize].0);
                let mut audit = group("audit", Vec::new());
                commit(now, &mut audit, "orders", |index| lags[index as usize].1);
                now.groups = vec![audit.into(), billing.into()];
            });
        let mut window = open_fake(&fixture);
        save_and_check(
            &mut window,
            &format!("overview-flags-{}", lags[0].0),
            true,
            SMALL_SCREEN_WINDOW,
        );

        let now = fixture.latest();
        for (index, (main_lag, lag)) in lags.into_iter().enumerate() {
            let rect = |name: String| window.get_by_label_contains(&name).rect();
            let main = rect(format!("Flag of billing in partition {index}"));
            let small = rect(format!("Flag of audit in partition {index}"));
            if lag == main_lag {
                let offset = now.topics[0].partitions[index].log_end.0 - lag;
                let label = ["audit".to_owned(), offset.to_string()];
                assert_eq!(texts_within(&window, small), label);
                assert!(small.expand(1.0).intersects(main));
            } else if lag == 500 {
                assert!(small.center().x < main.left());
            } else {
                let offset = now.topics[0].partitions[index].log_end.0 - lag;
                let record = rect(format!("Partition {index}, offset {offset}:"));
                assert!(
                    small.expand(3.0).x_range().contains(record.left()),
                    "{index}"
                );
            }
        }
    }
}

#[test]
fn the_keyboard_seeks_and_a_long_lag_folds_between_labelled_records() {
    let mut live = open_live(3, READ_ORDERS);
    let flag = "Flag of billing in partition 1: offset 60";
    live.wait_for_text(flag);
    click(&mut live, "Pause Consumer 1");
    live.wait_for_text("Consumer 1: paused");

    live.window.get_by_label(flag).focus();
    for key in [Key::Home, Key::ArrowRight, Key::ArrowRight, Key::Enter] {
        live.window.run_steps(2);
        live.window.key_press(key);
    }
    live.wait_until("the commit", |now| committed(now) == Some(Offset(2)));
    live.wait_for_text("Partition 1: lag 58");
    live.wait_for_text("Partition 1, offset 59: ana x");
    click(&mut live, "Partition 1, offset 2: ana x");
    assert_eq!(selected(&mut live.window), record_at("orders", 1, 2));

    live.send(Command::EmptyTopic {
        name: "orders".into(),
    });
    live.wait_for_text("starts at");
    click(&mut live, "Seek the group");
    click(&mut live, "To the end");
    live.wait_until("the commit", |now| committed(now) == Some(Offset(60)));
    live.close();
}

#[test]
fn clients_are_added_slowed_down_and_stopped_on_their_cards() {
    let mut live = open_live(1, READ_ORDERS);
    live.wait_for_text("1:59 ana x");
    for label in [
        "Add a producer",
        "Start the producer",
        "Rate of Producer 1",
        "5 records/s",
        "Pause Producer 1",
    ] {
        click(&mut live, label);
    }
    live.wait_until("the paused producer", |now| {
        now.producers
            .iter()
            .any(|own| own.is_paused && own.plan.rate == 5.0)
    });
    click(&mut live, "Stop Producer 1");
    live.wait_until("no producer", |now| {
        now.producers.iter().all(|own| !own.running)
    });

    for label in [
        "Speed of Consumer 1",
        "0.5 records/s",
        "Stop Consumer 1",
        "Leave the group",
    ] {
        click(&mut live, label);
    }
    live.wait_until("the stopped consumer", |now| {
        now.consumer(1)
            .is_some_and(|own| own.state == ConsumerState::Stopped && own.plan.rate == 0.5)
    });

    live.wait_for_text("No members.");
    click(&mut live, "Add a member");
    live.wait_for_text("Pause Consumer 1");

    click(&mut live, "Group to draw");
    click(&mut live, "New group");
    live.wait_for_window("the new group's flag", |window| {
        is_fully_visible(window, "↔ analytics")
    });
    live.close();
}

#[test]
fn a_crash_names_all_its_partitions_and_the_records_that_are_read_twice() {
    let consumer = r#"consumer = [{ group = "billing", topic = "orders", commit = "never", auto_offset_reset = "earliest", session_timeout_ms = 10000 }]"#;
    let mut live = open_live(
        1,
        &format!(
            r#"topic = [{{ name = "orders", partitions = 3 }}]
        producer = [{{ topic = "orders", key = "ana", value = "x", rate = 100, count = 5 }}]
        {consumer}"#
        ),
    );
    live.wait_until("five processed records", |now| {
        now.consumer(1).is_some_and(|own| own.records == 5)
    });
    live.wait_for_text("partitions 0, 1, 2");
    let row = live.window.get_by_label("Partition 1").rect();

    live.send(Command::CrashConsumer { id: 1 });
    live.wait_for_text("and nobody reads partitions 0, 1 and 2.");
    assert!(shows(&live.window, "10 s here, 45 s by Kafka's default"));

    apply(&mut live, consumer);
    live.wait_for_text("5 uncommitted records were read twice: offsets 0 to 4 of partition 1.");
    live.wait_for_text("Consumer 1 crashed, and partitions 0, 1 and 2 waited");
    assert!(shows(&live.window, "5 read twice"));
    assert_eq!(live.window.get_by_label("Partition 1").rect(), row);
    live.close();
}

#[test]
fn the_tick_of_a_sent_record_stays_beside_a_long_position() {
    let topic = "inventory_changes_from_all_warehouses";
    let fixture = Fixture::new(vec![fake_topic(topic, 1, 60, 0.0)]).with_plain_values();
    let mut window = open(&fixture, SMALL_SCREEN_WINDOW, true, |state| {
        state.open_overview(topic)
    });
    window.get_by_label("Send").click();
    window.run_steps(10);

    let id = CommandId(fixture.commands().len() as u64);
    fixture.edit(move |snapshot| {
        let success = CommandSuccess {
            produced: Some((topic.into(), PartitionIndex(0), Offset(59))),
            ..CommandSuccess::default()
        };
        snapshot.outcomes.push(CommandOutcome::new(id, Ok(success)));
    });
    window.run_steps(5);

    let text = format!("✓ {topic}-0@59");
    let label = window.get_by_label(&text).rect();
    assert!(
        label.height() < 2.0 * klar_widgets::theme::small().size,
        "{label:?}"
    );
}

#[test]
fn an_offline_partitions_row_reaches_the_flag_although_the_surviving_replica_is_behind() {
    let topics = vec![fake_topic("orders", 1, 60, 0.0)];
    let fixture = crate::tests::cluster::healthy_with(topics, 3, 3, |now| {
        let leader = now.topics[0].partitions[0].leader;
        for broker in &mut now.brokers {
            if Some(broker.id) == leader {
                broker.state = BrokerState::Killed;
            }
        }
        for lane in now.lanes.iter_mut().map(Arc::make_mut) {
            lane.to = Offset(50);
            lane.cells.retain(|cell| cell.offset < Offset(50));
            lane.previews.truncate(lane.cells.len());
        }

        let mut billing = group("billing", Vec::new());
        commit(now, &mut billing, "orders", |_| 2);
        now.groups = vec![billing.into()];
    });
    let mut window = open_fake(&fixture);
    window.run_steps(5);

    window.get_by_label("Flag of billing in partition 0: offset 58");
    window.get_by_label_contains("Partition 0, offset 58:");
}
