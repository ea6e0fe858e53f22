//! Overview's menu for the number of replicas, and the ring of a broker that the controller waits for.

use std::sync::Arc;

use egui::Key;
use egui_kittest::kittest::Queryable;
use klar_base::ids::{BrokerId, Time};
use klar_model::{BrokerSessionSnapshot, BrokerState, ClusterSnapshot, Command, EventKind};
use klar_query::replicas::{has_session_countdown, session_share_left};
use klar_source::SnapshotSource as _;

use crate::context::state::TopicTab;
use crate::tests::cluster::{healthy_with, palette};
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::harness::*;
use crate::tests::overview::open_live;
use crate::tests::values::{cut_link, push_event};

const CONTROLLER: BrokerId = BrokerId(1);
const FAILED: BrokerId = BrokerId(2);

fn orders(factor: i32, change: impl Fn(&mut ClusterSnapshot) + 'static) -> Fixture {
    healthy_with(vec![fake_topic("orders", 3, 40, 0.0)], 3, factor, change)
}

fn open_orders(fixture: &Fixture) -> Window {
    open(fixture, SIZES[0], true, |state| {
        state.open_overview("orders")
    })
}

fn click(window: &mut Window, label: &str) {
    a_second_later(window);
    window.get_by_label(label).click();
    window.run_steps(3);
}

fn sent_assignments(fixture: &Fixture) -> Vec<Vec<i32>> {
    let Some(Command::ReassignPartitions { assignments }) = fixture.commands().pop() else {
        panic!("no reassignment in {:?}", fixture.commands());
    };
    let numbers = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(|id| id.0));
    Vec::from_iter(assignments.iter().map(|(.., ids)| numbers(ids)))
}

#[test]
fn the_menu_replicates_a_running_topic() {
    let start_file = r#"topic = [{ name = "orders", partitions = 3, replication_factor = 1 }]"#;
    let mut live = open_live(3, start_file);
    live.wait_until("leaders and brokers", |now| {
        let mut partitions = now.topic("orders").unwrap().partitions.iter();
        now.brokers.iter().all(|broker| broker.is_in_use())
            && partitions.all(|partition| partition.leader.is_some())
    });
    crate::tests::cluster_window::click(&mut live, "Number of replicas, 1 replica");
    crate::tests::cluster_window::click(&mut live, "3 replicas");

    live.wait_until("three replicas in sync", |now| {
        let mut partitions = now.topic("orders").unwrap().partitions.iter();
        partitions.all(|partition| partition.isr.len() == 3)
    });
    live.wait_for_text("Number of replicas, 3 replicas");
    live.close();
}

#[test]
fn fewer_replicas_name_the_minimum_and_can_be_undone() {
    let fixture = orders(3, |snapshot| {
        let configs = Arc::make_mut(&mut Arc::make_mut(&mut snapshot.topics[0]).configs);
        let min_isr = configs
            .iter_mut()
            .find(|config| config.name == "min.insync.replicas");
        min_isr.unwrap().value = "2".into();
    });
    let mut window = open_orders(&fixture);
    click(&mut window, "Number of replicas, 3 replicas");
    save_screenshot(&mut window, "overview-replicas", true, SIZES[0]);
    window.get_by_label("2 replicas");

    click(&mut window, "1 replica · below min.insync.replicas");
    assert_eq!(sent_assignments(&fixture), [[1], [2], [3]]);
    click(&mut window, "Undo: orders: 1 replica");
    assert_eq!(
        sent_assignments(&fixture),
        [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
    );
}

#[test]
fn the_menu_says_why_it_ends_at_the_number_of_brokers() {
    let fixture = orders(1, |_| {});
    let mut window = open_orders(&fixture);
    click(&mut window, "Number of replicas, 1 replica");

    window.get_by_label("3 replicas");
    assert!(!shows(&window, "4 replicas"));
    assert!(shows(&window, "Each replica needs a broker of its own."));
    assert!(shows(&window, "This cluster has 3 brokers."));
}

#[test]
fn the_number_of_replicas_caps_the_minimum() {
    for (factor, is_capped) in [(1, true), (2, false)] {
        let fixture = orders(factor, |snapshot| {
            let configs = Arc::make_mut(&mut Arc::make_mut(&mut snapshot.topics[0]).configs);
            configs.retain(|config| config.name == "min.insync.replicas");
            configs[0].value = "2".into();
        });
        let snapshot = fixture.latest();
        let topic = &snapshot.topics[0];
        assert_eq!(
            klar_query::replicas::not_enough_replicas_text(topic, &topic.partitions[0]),
            None
        );

        let mut window = open(&fixture, SIZES[0], true, |state| {
            state.open_tab("orders", TopicTab::Config)
        });
        assert_eq!(
            shows(
                &window,
                "Kafka 4 caps it at the number of replicas, so 1 in sync"
            ),
            is_capped
        );
        save_screenshot(
            &mut window,
            &format!("config-min-isr-{factor}"),
            true,
            SIZES[0],
        );
    }
}

#[test]
fn the_palette_opens_the_menu_for_the_keyboard() {
    let fixture = orders(3, |_| {});
    let mut window = open_orders(&fixture);
    palette(&mut window, "change the replication factor");
    for key in [Key::ArrowUp, Key::Enter] {
        window.run_steps(2);
        window.key_press(key);
    }
    window.run_steps(3);
    assert_eq!(sent_assignments(&fixture), [[1, 2], [2, 3], [3, 1]]);
}

#[test]
fn a_refused_change_sends_nothing_and_says_why() {
    let fixture = orders(1, |snapshot| {
        snapshot.brokers[2].state = BrokerState::Killed
    });
    let mut window = open_orders(&fixture);
    click(&mut window, "Number of replicas, 1 replica");
    click(&mut window, "2 replicas");
    assert_eq!(fixture.commands(), []);
    assert!(shows(&window, "Partition orders-2 is offline."));
}

fn at(ms: i64) -> Time {
    Time::from_ms(NOW_MS + ms)
}

/// Broker 2 has 2,250 ms left of a session of 9,000 ms.
fn with_session(fault: fn(&mut ClusterSnapshot)) -> Fixture {
    orders(3, move |snapshot| {
        let session = BrokerSessionSnapshot::new(FAILED, at(2_250), None);
        snapshot.quorum.as_mut().unwrap().sessions = vec![session];
        fault(snapshot);
    })
}

fn kill(snapshot: &mut ClusterSnapshot) {
    snapshot.brokers[1].state = BrokerState::Killed;
    let cause = "".into();
    push_event(
        snapshot,
        at(-750),
        Some(FAILED),
        EventKind::BrokerKilled { cause },
    );
}

#[test]
fn a_ring_shows_only_a_deadline_that_a_controller_waits_for() {
    type Case = (&'static str, fn(&mut ClusterSnapshot), Option<f32>);
    let cases: [Case; 6] = [
        ("healthy", |_| {}, None),
        ("killed", kill, Some(0.75)),
        (
            "cut",
            |now| now.links.push(cut_link(FAILED, CONTROLLER)),
            Some(0.25),
        ),
        (
            "cut elsewhere",
            |now| now.links.push(cut_link(FAILED, BrokerId(3))),
            None,
        ),
        (
            "no controller",
            |now| {
                kill(now);
                now.brokers[0].state = BrokerState::Killed;
            },
            None,
        ),
        (
            "no deadline",
            |now| {
                kill(now);
                now.quorum = None;
            },
            None,
        ),
    ];
    for (what, fault, left) in cases {
        let fixture = with_session(fault);
        let snapshot = fixture.latest();
        assert_eq!(session_share_left(&snapshot, FAILED, at(0)), left, "{what}");
        assert_eq!(
            session_share_left(&snapshot, FAILED, at(2_250)),
            None,
            "{what}"
        );
        assert_eq!(has_session_countdown(&snapshot), left.is_some(), "{what}");

        let has_ring = shows(
            &open_orders(&fixture),
            " · the controller waits for its heartbeat",
        );
        assert_eq!(has_ring, left.is_some(), "{what}");
    }

    check_themes_and_sizes("overview-ring", &with_session(kill), |window| {
        state(window).open_overview("orders");
    });
}
