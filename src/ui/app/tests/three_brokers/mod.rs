//! Tests of the window on three brokers, where one was killed and a follower lags: where each problem is shown, and by
//! what shape.

mod scenario;

use egui_kittest::kittest::Queryable;
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::*;
use klar_widgets::topic_diagram::ZoomRequest;

pub use self::scenario::{
    DEAD, after_failure, before_failure, keep_only_topic, moved_partition, outage_text,
    running_broker, shop, shop_with,
};
use crate::context::state::{DialogKind, SelectedItem, TopicTab};
use crate::features::overview::request_zoom;
use crate::tests::fixture::Fixture;
use crate::tests::harness::{SIZES, Window, check_themes_and_sizes, open, state};

pub fn log_of(window: &mut Window, topic: &str, selected: SelectedItem) {
    let state = window.state_mut().state_mut();
    state.open_topic(topic);
    state.choose_tab(TopicTab::WholeLog);
    request_zoom(state, ZoomRequest::Cells);
    state.select(selected);
    window.run_steps(4);
}

fn orders_1() -> SelectedItem {
    SelectedItem::Partition("orders".into(), PartitionIndex(1))
}

#[test]
fn topics_while_a_broker_is_dead() {
    check_themes_and_sizes("cluster-topics", &shop(), |window| {
        state(window).select(SelectedItem::Broker(DEAD));
    });
}

#[test]
fn log_lanes_with_replicas() {
    check_themes_and_sizes("cluster-log", &shop(), |window| {
        log_of(window, "orders", orders_1());
    });
}

#[test]
fn log_lanes_of_a_follower_out_of_sync() {
    check_themes_and_sizes("cluster-log-behind", &shop(), |window| {
        let selected = SelectedItem::Partition("payments".into(), PartitionIndex(0));
        log_of(window, "payments", selected);
    });
}

#[test]
fn a_topic_for_three_brokers_is_created() {
    check_themes_and_sizes("cluster-create-topic", &shop(), |window| {
        window.state_mut().state_mut().dialog = Some(DialogKind::CreateTopic);
    });
}

#[test]
fn many_logs_with_partitions_without_leader() {
    check_themes_and_sizes("cluster-log-bars", &shop(), |window| {
        let state = window.state_mut().state_mut();
        state.preferences.internal_topics = true;
        log_of(window, "__consumer_offsets", SelectedItem::Nothing);
    });
}

#[test]
fn the_events_name_a_failover() {
    check_themes_and_sizes("cluster-events", &shop(), |window| {
        let state = window.state_mut().state_mut();
        state.open_events();
        state.select(orders_1());
    });
}

#[test]
fn problems_are_described_in_text() {
    let mut window = open(&shop(), SIZES[0], true, |_| {});
    window.run();
    window
        .get_by_label("Cluster status: 2 of 3 brokers")
        .click();
    window.run();
    let selected = window.state_mut().state_mut().location.selection.clone();
    assert_eq!(selected, SelectedItem::Broker(DEAD));
    log_of(&mut window, "orders", orders_1());
    let end_of = |broker| moved_partition().replica(broker).unwrap().log_end.0;
    let [copied, died_at, end] = [BrokerId(1), DEAD, BrokerId(3)].map(end_of);
    assert!(died_at < copied && copied < end);
    for (broker, role, log_end, behind) in [
        (3, "leader", end, "–".to_owned()),
        (1, "in-sync", copied, (end - copied).to_string()),
        (2, "offline", died_at, (end - died_at).to_string()),
    ] {
        let log_end = klar_query::format::signed(log_end);
        window.get_by_label(&format!(
            "Broker {broker}, {role}, log end {log_end}, behind {behind}"
        ));
    }
}

#[test]
fn a_coordinator_that_loads_is_shown_with_its_progress() {
    let fixture = Fixture::shop();
    fixture.edit(|snapshot| {
        snapshot.loading = vec![CoordinatorLoad {
            broker: BrokerId(1),
            topic: "__consumer_offsets".into(),
            partition: PartitionIndex(7),
            read: 4_100,
            of: 10_000,
        }];
    });
    check_themes_and_sizes("coordinator-loads", &fixture, |window| {
        window.get_by_label("Broker 1 is loading __consumer_offsets-7");
        window.get_by_label_contains(
            "41 % read and replicated: groups and transactions stored there wait",
        );
    });
}

#[test]
fn a_topic_gets_as_many_replicas_as_asked_for() {
    let fixture = shop();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.dialog = Some(DialogKind::CreateTopic);
    });
    window.run();
    window.get_by_label("Topic name").type_text("shipments");
    window.run();
    // The primary button behind the dialog has the same name.
    let buttons: Vec<_> = window.get_all_by_label("Create topic").collect();
    buttons.last().unwrap().click();
    window.run();
    let created = fixture.commands().into_iter().find_map(|c| match c {
        Command::CreateTopic {
            replication_factor, ..
        } => Some(replication_factor),
        _ => None,
    });
    assert_eq!(created, Some(3));
}
