//! Tests of racks and network splits in Cluster's table, and of what an old leader believes.

use std::sync::Arc;

use egui::Rect;
use egui_kittest::kittest::Queryable;
use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, Time};
use klar_model::*;
use klar_query::scenes;
use klar_source::SnapshotSource as _;

use crate::context::state::{SelectedItem, ViewKey};
use crate::tests::cluster::show;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::{Fixture, NOW_MS};
use crate::tests::harness::{SIZES, Window, check_themes_and_sizes, open, save_screenshot, state};
use crate::tests::keys::cars_on;
use crate::tests::legibility::texts_within;
use crate::tests::values::cut_link;

const OLD_LEADER: BrokerId = BrokerId(1);
const FIRST: PartitionIndex = PartitionIndex(0);

/// The cars on this many brokers, which take the racks a, b and c in turn.
fn in_racks(brokers: i32) -> Fixture {
    let fixture = cars_on(brokers);
    fixture.add_edit(|snapshot| {
        for (broker, rack) in snapshot
            .brokers
            .iter_mut()
            .zip(["a", "b", "c"].iter().cycle())
        {
            broker.settings.retain(|(name, ..)| name != "broker.rack");
            broker
                .settings
                .push(("broker.rack".into(), (*rack).into(), false));
        }
    });
    fixture
}

/// Cuts off rack a. Broker 2 has taken over cars-0, and broker 1 has two more records of it, which `cars east` waits for.
fn split(brokers: i32, from_clients: bool) -> Fixture {
    let fixture = in_racks(brokers);
    fixture.add_edit(move |snapshot| {
        let cut_off = snapshot.racks()["a"].clone();
        for inside in &cut_off {
            let all = snapshot.brokers.iter().map(|broker| broker.id);
            for outside in all.filter(|id| !cut_off.contains(id)) {
                let both_ways = [(*inside, outside), (outside, *inside)];
                snapshot
                    .links
                    .extend(both_ways.map(|(from, to)| cut_link(from, to)));
            }
        }
        snapshot.splits = vec![NetworkSplit::new(cut_off, from_clients)];

        let partition = &mut Arc::make_mut(&mut snapshot.topics[0]).partitions[0];
        partition.leader = Some(BrokerId(2));
        partition.leader_epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
        partition.isr.retain(|id| *id != OLD_LEADER);
        let old = &mut partition.replicas[0];
        (old.state, old.in_sync, old.is_stale_leader) = (ReplicaState::Follower, false, true);
        old.log_end += 2;

        let wait = (Time::from_ms(NOW_MS - 2_000), Time::from_ms(NOW_MS + 4_000));
        let routes = &mut snapshot.producers[0].routes;
        routes.request_timeout_ms = Some(6_000);
        routes.partitions = vec![PartitionRoute::new(
            "cars",
            FIRST,
            Some(OLD_LEADER),
            Some(wait),
        )];
    });
    fixture
}

fn head(window: &Window, broker: i32) -> Rect {
    let name = format!("Broker {broker} in the cluster: ");
    window.get_by_label_contains(&name).rect()
}

fn presenting(fixture: &Fixture) -> Window {
    let mut window = open(fixture, SIZES[1], true, |_| {});
    show(&mut window);
    window.key_press(egui::Key::F5);
    window.run_steps(4);
    window
}

#[test]
fn the_brokers_of_a_rack_stand_together_and_fail_together() {
    let fixture = in_racks(6);
    check_themes_and_sizes("cluster-racks", &fixture, show);

    let mut window = open(&fixture, SIZES[1], true, |_| {});
    show(&mut window);
    assert!(
        [1, 4, 2, 5, 3, 6]
            .map(|broker| head(&window, broker).left())
            .is_sorted()
    );
    assert!(texts_within(&window, head(&window, 6)).contains(&"rack c".to_owned()));
    assert_eq!(
        window.get_all_by_label_contains("Link between ").count(),
        15
    );
    window.get_by_label("Kill broker 6");

    state(&mut window).select(SelectedItem::Broker(BrokerId(2)));
    window.run();
    window.get_by_label("Kill rack b").click();
    window.run();
    let kill = Command::on_brokers(vec![BrokerId(2), BrokerId(5)], BrokerAction::Kill);
    assert_eq!(fixture.commands(), [kill]);
}

#[test]
fn an_old_leader_still_thinks_it_leads() {
    check_themes_and_sizes("cluster-split", &split(6, false), show);

    for brokers in [3, 6] {
        let window = presenting(&split(brokers, false));
        let replica = window.get_by_label_contains(
            "cars-0 on broker 1: out of ISR, still thinks it leads, will drop 2 records that the new leader lacks",
        );
        let cell = Rect::from_x_y_ranges(head(&window, 1).x_range(), replica.rect().y_range());
        let texts = texts_within(&window, cell);
        let has_note = texts
            .iter()
            .any(|text| text.starts_with("stale") || text.contains("thinks it leads"));
        assert!(has_note && texts.contains(&"L".to_owned()), "{texts:?}");
        window.get_by_label("Reconnect broker 1");
    }
}

#[test]
fn a_split_that_clients_cannot_cross_says_so() {
    let mut window = presenting(&split(6, true));
    save_screenshot(&mut window, "cluster-split-from-clients", true, SIZES[1]);
    let headers = window.get_all_by_label_contains(", cut off from brokers and clients, ");
    assert_eq!(headers.count(), 2);
}

#[test]
fn a_split_moves_nothing() {
    for brokers in [3, 6] {
        let places = |fixture: &Fixture| {
            let window = presenting(fixture);
            let rows = window.get_all_by_label_contains("cars-0 on broker ");
            let headers = (1..=brokers).map(|broker| head(&window, broker));
            Vec::from_iter(headers.chain(rows.map(|row| row.rect())))
        };
        assert_eq!(places(&in_racks(brokers)), places(&split(brokers, false)));
    }
}

/// Runs the connected cars on real brokers in presenter mode, and returns the leader of the first partition.
pub fn present_demo(live: &mut ClusterWindow) -> BrokerId {
    live.window.set_size(SIZES[1]);
    live.window.state_mut().state_mut().go_to(ViewKey::Cluster);
    live.wait_until("all brokers", |snapshot| {
        snapshot.brokers.iter().all(|broker| broker.is_in_use())
    });
    live.send(scenes::SCENES[0].apply_command());
    live.wait_until("records", |snapshot| {
        let is_full = |one: &PartitionSnapshot| one.high_watermark.0 > 20 && one.isr.len() == 3;
        let topic = snapshot.topic("positions");
        topic.is_some_and(|topic| topic.partitions.iter().all(is_full))
    });
    live.window.key_press(egui::Key::F5);

    let snapshot = live.source.latest();
    snapshot
        .partition("positions", FIRST)
        .unwrap()
        .leader
        .unwrap()
}

#[test]
fn a_real_old_leader_counts_its_own_records_until_it_follows() {
    let mut live = ClusterWindow::open(3);
    let broker = present_demo(&mut live);
    live.send(Command::IsolateBroker { broker });
    live.wait_for_text(&format!(
        "positions-0 on broker {broker}: out of ISR, still thinks it leads, will drop "
    ));

    live.send(Command::ReconnectBroker { broker });
    live.wait_for_text(&format!("positions-0 on broker {broker}: in-sync"));
    live.close();
}
