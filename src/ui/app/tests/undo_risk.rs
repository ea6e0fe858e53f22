//! An action that relies on Undo asks first, or warns, if a client could end that Undo early.

use std::sync::Arc;

use egui::accesskit::Role;
use egui_kittest::kittest::Queryable as _;
use klar_model::{ClusterSnapshot, Command, TopicActivity};

use crate::tests::cluster::palette;
use crate::tests::cluster_window::orders_gen;
use crate::tests::fixture::Fixture;
use crate::tests::harness::{SIZES, Window, a_second_later, open, settle_on_text, shows, state};
use crate::tests::pinned_source::PinnedSource;
use crate::tests::test_cluster::TestCluster;

/// Leaves one connection, which has just written to this topic.
fn add_producer(snapshot: &mut ClusterSnapshot, topic: &str) {
    let mut written = TopicActivity::new(Arc::from(topic));
    written.records = 1;
    written.last_record = Some(snapshot.time);

    snapshot.connections.truncate(1);
    snapshot.connections[0].client_id = "checkout".into();
    snapshot.connections[0].contact.activity.produced = vec![written];
}

fn delete_orders(edit: fn(&mut ClusterSnapshot)) -> (Fixture, Window) {
    let fixture = Fixture::shop();
    fixture.edit(edit);
    let mut window = open(&fixture, SIZES[0], true, |state| state.open_topic("orders"));
    palette(&mut window, "delete this topic");
    a_second_later(&mut window);
    (fixture, window)
}

fn deletion() -> Command {
    Command::DeleteTopic {
        name: "orders".into(),
        now: false,
    }
}

#[test]
fn delete_topic_asks_while_a_service_writes_and_names_it() {
    let (fixture, mut window) = delete_orders(|snapshot| add_producer(snapshot, "orders"));
    assert_eq!(fixture.commands(), []);
    window.get_by_label_contains("checkout has been writing to orders.");

    window
        .get_by_role_and_label(Role::Button, "Delete topic")
        .click();
    a_second_later(&mut window);
    assert_eq!(fixture.commands(), [deletion()]);
}

#[test]
fn delete_topic_asks_while_a_client_has_not_used_any_topic_yet() {
    let (fixture, window) = delete_orders(|snapshot| snapshot.connections.truncate(1));
    assert_eq!(fixture.commands(), []);
    window.get_by_label_contains("is connected, and may write to orders.");
}

#[test]
fn delete_topic_relies_on_undo_while_services_write_elsewhere() {
    let (fixture, mut window) = delete_orders(|snapshot| add_producer(snapshot, "payments"));
    assert_eq!(fixture.commands(), [deletion()]);
    assert_eq!(state(&mut window).dialog, None);
}

#[test]
fn the_menu_asks_too_and_counts_the_records_of_a_real_topic() {
    let cluster = TestCluster::with_brokers(1);
    cluster.create_topic("orders", 1).unwrap();
    cluster.produce("orders", "key", "value").unwrap();
    cluster.run(Command::write_raw(orders_gen())).unwrap();

    let source = PinnedSource::on_cluster(&cluster);
    let mut app = source.app().with_frozen_clock();
    app.state_mut().open_log("orders");
    let mut window = source.open_window(app, SIZES[0]);
    for label in ["More", "Delete topic"] {
        settle_on_text(&mut window, label);
        window.get_by_label(label).click();
    }
    settle_on_text(
        &mut window,
        "Producer orders-gen has been writing to orders.",
    );

    let drawn = source.drawn();
    let records = drawn.topic_records(drawn.topic("orders").unwrap());
    assert!(!records.is_zero());
    window.get_by_label(&format!("Deletes the topic with {records}."));
    assert_eq!(cluster.snapshot().deleting, []);
}

#[test]
fn a_reset_names_the_application_that_could_end_its_undo() {
    for is_connected in [false, true] {
        let fixture = crate::tests::groups::stopped();
        fixture.edit(move |snapshot| {
            snapshot.connections.truncate(usize::from(is_connected));
            for connection in &mut snapshot.connections {
                connection.contact.activity.groups = vec!["billing".into()];
            }
        });
        let mut window = open(&fixture, SIZES[0], true, |state| {
            state.open_group("billing");
        });
        window.key_press(egui::Key::R);
        window.run();

        window.get_by_label_contains("Apply to");
        let warning = "is still running. Undo ends as soon as";
        assert_eq!(shows(&window, warning), is_connected);
    }
}
