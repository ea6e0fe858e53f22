//! Moments of a failover that pass too quickly to be caught, on fake snapshots.

use std::sync::Arc;

use egui::{Key, Shape};
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, Time};
use klar_base::wall_clock::WallTime;
use klar_model::*;
use klar_source::SnapshotSource as _;

use super::table_layout::SIZES;
use crate::context::state::ViewKey;
use crate::tests::cluster::{healthy_with, show};
use crate::tests::cluster_window::orders_gen;
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::harness::{Window, check_themes_and_sizes, open, save_and_check};
use crate::tests::legibility::problems;
use crate::tests::values::push_event;

/// Broker 2, the leader of orders-1, failed 134 ms ago, and the controller waits 100 ms more.
fn counting_down(state: BrokerState) -> Fixture {
    let topics = vec![fake_topic("orders", 3, 1_042, 50.0)];
    healthy_with(topics, 3, 3, move |snapshot| {
        let dead = BrokerId(2);
        let cause = String::new();
        let at = |ms: i64| Time::from_ms(NOW_MS + ms);
        let (kind, lost) = match state {
            BrokerState::Paused => (EventKind::BrokerPaused { cause }, None),
            _ => (
                EventKind::BrokerKilled {
                    cause: cause.into(),
                },
                Some(at(-130)),
            ),
        };
        snapshot.brokers[1].state = state.clone();
        push_event(snapshot, at(-134), Some(dead), kind);
        let session = BrokerSessionSnapshot::new(dead, at(100), lost);
        snapshot.quorum.as_mut().unwrap().sessions = vec![session];
        snapshot.producers = vec![ProducerSnapshot {
            is_paused: false,
            subjects: None,
            choice: Default::default(),
            id: 1,
            user: None,
            plan: orders_gen(),
            running: true,
            sent: 103,
            acked: 100,
            failed: 0,
            last_error: None,
            producer_id: ProducerId(1),
            latency_ms: 1.0,
            transactional: None,
            routes: Default::default(),
            writes: None,
        }];
    })
}

/// The accessible name of the replica beside which `text` is painted.
fn replica_with(window: &Window, text: &str) -> String {
    let mut shapes = window.output().shapes.iter();
    let at = shapes.find_map(|clipped| match &clipped.shape {
        Shape::Text(shape) if shape.galley.text() == text => Some(shape.visual_bounding_rect()),
        _ => None,
    });
    let at = at.unwrap_or_else(|| panic!("{text:?} is not painted"));
    let mut replicas = window.query_all_by_label_contains(" on broker ");
    let square = at.left_center() - egui::vec2(12.0, 0.0);
    let replica = replicas.find(|replica| replica.rect().contains(square));
    replica.unwrap().accesskit_node().label().unwrap()
}

#[test]
fn the_caption_counts_down_and_the_table_shows_who_leads_next() {
    let fixture = counting_down(BrokerState::Killed);
    check_themes_and_sizes("failover-countdown", &fixture, |window| {
        show(window);
        window.get_by_label("orders-1 has no working leader. The controller waits 100 ms more before it declares broker 2 dead.");
        assert!(replica_with(window, "no leader").starts_with("orders-1 on broker 2"));
        assert!(replica_with(window, "next leader").starts_with("orders-1 on broker 3"));
        assert!(window.query_by_label("Broker 2 is down").is_none());
    });
    let window = open(&fixture, SIZES[1], true, |_| {});
    window.get_by_label("Broker 2 is down");
}

/// Broker 2 was isolated two seconds ago. Broker 3 leads orders-1, but the producer still waits for broker 2.
fn split_with_a_waiting_producer() -> Fixture {
    let producers = counting_down(BrokerState::Killed)
        .latest()
        .producers
        .clone();
    let topics = vec![fake_topic("orders", 3, 1_042, 50.0)];
    healthy_with(topics, 3, 3, move |snapshot| {
        let old = BrokerId(2);
        let new = BrokerId(3);
        let index = PartitionIndex(1);
        let at = |ms: i64| Time::from_ms(NOW_MS + ms);
        let cut_off = EventKind::BrokersCutOff {
            brokers: vec![old],
            from_clients: false,
            cause: String::new(),
        };
        let fenced = EventKind::BrokerFenced {
            subject: old,
            cause: String::new(),
        };
        let elected = EventKind::LeaderElected {
            topic: "orders".into(),
            partition: index,
            from: Some(old),
            to: Some(new),
            epoch: LeaderEpoch(5),
            unclean: false,
            cause: String::new(),
        };
        for (ms, kind) in [(-2_000, cut_off), (-1_300, fenced), (-1_288, elected)] {
            push_event(snapshot, at(ms), Some(BrokerId(1)), kind);
        }

        snapshot.splits = vec![NetworkSplit::new(vec![old], false)];
        let partitions = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions;
        partitions[1].leader = Some(new);
        for partition in partitions {
            partition.isr.retain(|id| *id != old);
        }

        snapshot.producers.clone_from(&producers);
        let routes = &mut snapshot.producers[0].routes;
        let wait = Some((at(-2_000), at(4_000)));
        routes.partitions = vec![PartitionRoute::new("orders", index, Some(old), wait)];
        routes.request_timeout_ms = Some(6_000);
    })
}

#[test]
fn under_a_split_the_caption_says_why_writes_wait() {
    let fixture = split_with_a_waiting_producer();
    check_themes_and_sizes("split-card", &fixture, |window| {
        show(window);
        window.get_by_label_contains(
            "orders-gen still writes to broker 2, which cannot acknowledge. \
             Its request.timeout.ms is 6,000, and Kafka\u{2019}s default is 30,000.",
        );
    });

    let mut window = open(&fixture, SIZES[1], true, |state| {
        state.go_to(ViewKey::Cluster);
        state.presenter.is_on = true;
    });
    window.run_steps(4);
    save_and_check(&mut window, "split-card-presenter", true, SIZES[1]);
}

#[test]
fn the_controller_waits_for_a_paused_broker_too() {
    let mut window = open(&counting_down(BrokerState::Paused), SIZES[1], true, |_| {});
    show(&mut window);
    window.get_by_label_contains("waits 100 ms more before it declares broker 2 dead.");
}

#[test]
fn presenter_mode_opens_by_button_slows_time_and_shows_keys_in_its_status_line() {
    let fixture = counting_down(BrokerState::Killed);
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Cluster);
    });
    window.get_by_label("Present").click();
    window.run_steps(6);
    window.get_by_label("Speed").click();
    window.run_steps(5);
    window.get_by_label("1/50×").click();
    window.run();
    assert_eq!(fixture.commands(), [Command::SlowTime { times: 50 }]);
    window.key_press(Key::T);
    window.run();
    // The key press is shown in the status line, where it covers nothing.
    let key = window.get_by_label("T").rect();
    assert!(key.bottom() <= window.get_by_label("Exit").rect().bottom());
    assert_eq!(problems(&window), Vec::<String>::new());
}

#[test]
fn a_notice_does_not_cover_the_caption() {
    let mut window = open(&counting_down(BrokerState::Killed), SIZES[0], true, |_| {});
    show(&mut window);
    let now = WallTime::from_ms(NOW_MS);
    window.state_mut().notices_mut().confirm(now, "Copied");
    window.run_steps(3);
    let notice = window.get_by_label("Copied").rect();
    let caption = window.get_by_label_contains("The controller waits").rect();
    assert!(notice.bottom() < caption.top(), "{notice:?}, {caption:?}");
}
