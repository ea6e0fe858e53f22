//! Tests isolating a broker, rebalancing leaders and spreading replicas from the window, and that the counts above the
//! table agree with the fault's report.

use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_base::ids::BrokerId;
use klar_model::*;
use klar_source::SnapshotSource as _;

use crate::context::state::DialogKind;
use crate::tests::cluster::{healthy_with, palette, show};
use crate::tests::cluster_window::{ClusterWindow, in_sync, partition};
use crate::tests::fixture::{Fixture, fake_topic};
use crate::tests::harness::{SIZES, check_themes_and_sizes, open, shows};
use crate::tests::values::cut_link;

type SnapshotChange = fn(&mut ClusterSnapshot);

fn three_partitions(change: SnapshotChange) -> Fixture {
    healthy_with(vec![fake_topic("orders", 3, 1_042, 50.0)], 3, 3, change)
}

fn with_an_empty_broker() -> Fixture {
    three_partitions(|snapshot| snapshot.brokers.push(BrokerSnapshot::running(BrokerId(4))))
}

#[test]
fn a_partition_counts_as_offline_before_the_controller_notices() {
    let cut: SnapshotChange = |snapshot| {
        snapshot.links.push(cut_link(BrokerId(2), BrokerId(3)));
    };
    let cases: [(SnapshotChange, usize, usize); 6] = [
        (|_| {}, 0, 0),
        (|now| now.brokers[1].state = BrokerState::Killed, 1, 3),
        (|now| now.brokers[1].state = BrokerState::Paused, 1, 3),
        (cut, 0, 2),
        (|now| now.pace.replication_frozen = true, 0, 3),
        (
            |now| now.brokers[1].disk_problem = Some("full".into()),
            0,
            3,
        ),
    ];
    for (change, offline, blocked) in cases {
        let fixture = three_partitions(change);
        let mut window = open(&fixture, SIZES[0], true, |_| {});
        show(&mut window);
        let counts = [
            (offline, "offline"),
            (blocked - offline, "with writes blocked"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let problems = String::from_iter(counts.map(|(count, what)| format!("{count} {what} · ")));
        let start = format!("{problems}1 topic · 3 partitions · ");
        let summary = window
            .get_by_label_contains(" · 3 partitions · ")
            .accesskit_node()
            .label();
        assert!(summary.unwrap().starts_with(&start), "{start}");
    }
}

#[test]
fn the_spread_dialog_across_themes_and_sizes() {
    check_themes_and_sizes("spread-replicas", &with_an_empty_broker(), |window| {
        show(window);
        window.state_mut().state_mut().dialog = Some(DialogKind::SpreadReplicas);
    });
}

#[test]
fn the_offers_to_spread_and_rebalance_across_themes_and_sizes() {
    let fixture = three_partitions(|snapshot| {
        snapshot.brokers.push(BrokerSnapshot::running(BrokerId(4)));
        let orders = snapshot.topics.iter_mut().find(|one| !one.internal);
        std::sync::Arc::make_mut(orders.unwrap()).partitions[0]
            .replicas
            .rotate_left(1);
    });
    check_themes_and_sizes("balance-offers", &fixture, |window| {
        show(window);
        window.get_by_label("Rebalance leaders of 1 partition");
        window.get_by_label("Spread replicas to broker 4");
    });
}

#[test]
fn spreading_sends_nothing_until_its_preview_is_confirmed() {
    let fixture = with_an_empty_broker();
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    window.get_by_label("Spread replicas to broker 4").click();
    window.run();
    window.get_by_label("0 → 2 replicas");
    assert_eq!(fixture.commands(), []);
    window.get_by_label("Move 2 replicas").click();
    window.run();
    let [Command::ReassignPartitions { assignments }] = &fixture.commands()[..] else {
        panic!("{:?}", fixture.commands());
    };
    let to_new_broker = assignments
        .iter()
        .filter(|(.., to)| to.contains(&BrokerId(4)));
    assert_eq!(to_new_broker.count(), 2);
}

#[test]
fn the_palette_acts_on_a_rack_and_cuts_off_clients() {
    let fixture = three_partitions(|snapshot| {
        for (broker, rack) in snapshot.brokers.iter_mut().zip(["a", "b", "a"]) {
            broker
                .settings
                .push(("broker.rack".into(), rack.into(), false));
        }
    });
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);

    palette(&mut window, "Kill rack a");
    palette(&mut window, "Cut off broker 2 from brokers and clients");

    let expected = [
        Command::on_brokers(vec![BrokerId(1), BrokerId(3)], BrokerAction::Kill),
        Command::on_brokers(vec![BrokerId(2)], BrokerAction::IsolateFromClients),
    ];
    assert_eq!(fixture.commands(), expected);
}

#[test]
fn the_palette_isolates_a_broker_and_rebalances_leaders() {
    let fixture = three_partitions(|_| {});
    let mut window = open(&fixture, SIZES[0], true, |_| {});
    show(&mut window);
    palette(&mut window, "Isolate broker 2");
    palette(&mut window, "Rebalance leaders");
    let broker = BrokerId(2);
    let expected = [Command::IsolateBroker { broker }, Command::RebalanceLeaders];
    assert_eq!(fixture.commands(), expected);
}

/// On real brokers, the producer stays connected to the isolated leader, so the election alone restores nothing.
#[test]
fn an_isolated_leader_blocks_writes_until_it_is_reconnected() {
    let mut live = ClusterWindow::with_flowing_orders(3);
    let leader = |snapshot: &ClusterSnapshot| partition(snapshot).and_then(|one| one.leader);
    let broker = leader(&live.source.latest()).unwrap();

    live.click(&format!("More for broker {broker}"));
    live.click("Isolate");
    live.wait_until("an election", |now| {
        leader(now).is_some_and(|new| new != broker)
    });
    live.wait_for_text(&format!("Broker {broker} was isolated."));
    live.wait_for_text(&format!(
        "still writes to broker {broker}, which cannot acknowledge."
    ));
    live.wait_for_text("1 with writes blocked");

    live.click(&format!("Reconnect broker {broker}"));
    live.wait_until("it is back in sync", |now| in_sync(now) == 3);
    live.wait_for_window("writes to go on", |window| {
        !shows(window, "with writes blocked")
    });
    live.wait_for_text(" took over after ");
    live.wait_for_text(&format!("Broker {broker} is back and in sync."));

    live.click("Rebalance leaders of 1 partition");
    live.wait_until("its old leader", |now| leader(now) == Some(broker));
    live.close();
}
