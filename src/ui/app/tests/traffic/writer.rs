//! Tests when the record inspector searches again for the request that wrote a record.

use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_base::ids::PartitionIndex;
use klar_model::{ConnectionHistory, TracedRequest};

use super::scenario::{FIRST_WRITTEN, RETRY, request, serve, serve_ids, shop};
use super::{click, settle, state, traffic};
use crate::context::state::{SelectedItem, ViewKey};
use crate::features::traffic::state::TrafficViewState;
use crate::tests::harness::{Window, a_second_later};

/// Selects the record, and waits until a search that misses has ended.
fn inspect_record(window: &mut Window) {
    let record = SelectedItem::Record("orders".into(), PartitionIndex(1), FIRST_WRITTEN);
    state(window).select(record);
    settle(window);
    click(window, "Journey");
    for _ in 0..3 {
        settle(window);
        a_second_later(window);
    }
}

#[test]
fn the_search_begins_again_when_the_record_is_committed() {
    let fixture = shop();
    serve_ids(&fixture, 1..=50);
    fixture.add_edit(|snapshot| {
        let orders = snapshot.topics.iter_mut().find(|one| one.name == "orders");
        Arc::make_mut(orders.unwrap()).partitions[1].high_watermark = FIRST_WRITTEN;
    });
    let mut window = traffic(&fixture);
    state(&mut window).go_to(ViewKey::Groups);
    inspect_record(&mut window);
    window.get_by_label("Unknown until the record is committed.");
    assert_eq!(fixture.watched_traffic(), None);

    // The request is traced a moment after the high watermark has moved.
    serve_ids(&fixture, 1..=50);
    window.run_steps(2);
    serve_ids(&fixture, 1..=60);
    settle(&mut window);
    window.get_by_label("show the request");
    assert_eq!(fixture.watched_traffic(), None);
}

#[test]
fn a_miss_in_a_paused_list_is_not_remembered() {
    let fixture = shop();
    serve_ids(&fixture, 1..=50);
    let mut window = traffic(&fixture);
    click(&mut window, "Pause the list");
    inspect_record(&mut window);
    window.get_by_label("Unknown while the list is paused.");
    state(&mut window)
        .features
        .get_mut::<TrafficViewState>()
        .is_paused = false;
    serve_ids(&fixture, 1..=60);
    settle(&mut window);
    window.get_by_label("show the request");
}

#[test]
fn a_default_client_id_gives_way_to_the_application() {
    // At another address, the connection only has the id of an earlier one.
    let retry = request(RETRY.0);
    let broker = retry.broker;
    let id = retry.connection;
    for (peer, expected) in [
        (retry.address.clone(), "checkout"),
        ("127.0.0.1:1".into(), "rdkafka"),
    ] {
        let sent = TracedRequest {
            client_id: "rdkafka".into(),
            ..retry.clone()
        };
        let fixture = shop();
        serve(&fixture, move |_| vec![sent.clone()]);
        fixture.add_edit(move |snapshot| {
            snapshot
                .connections
                .retain(|one| (one.broker, one.id) == (broker, id));
            let one = &mut snapshot.connections[0];
            one.own = false;
            one.client_id = "rdkafka".into();
            one.peer.clone_from(&peer);
            one.contact = ConnectionHistory::default();
            one.contact.activity.on_group_lookup("checkout");
        });
        let mut window = traffic(&fixture);
        window.get_by_label_contains(&format!(", {expected} to broker {broker}, Produce"));
        inspect_record(&mut window);
        window.get_by_label(expected);
    }
}
