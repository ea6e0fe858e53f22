//! Tests when the record inspector searches again for the request that wrote a record.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_app::state::{SelectedItem, ViewKey};
use klar_base::ids::{Offset, PartitionIndex};

use super::fake::{FIRST_WRITTEN, serve_ids};
use super::{click, settle, state, traffic};
use crate::fixture::Fixture;
use crate::harness::{Window, a_second_later};

/// Selects the record, and waits until a search that misses has ended.
fn inspect_record(window: &mut Window) {
    let record = SelectedItem::Record("orders".into(), PartitionIndex(1), FIRST_WRITTEN);
    state(window).select(record);
    for _ in 0..3 {
        settle(window);
        a_second_later(window);
    }
}

#[test]
fn the_search_begins_again_when_the_record_is_committed() {
    let high_watermark = Rc::new(Cell::new(FIRST_WRITTEN));
    let shown = Rc::clone(&high_watermark);
    let fixture = Fixture::shop().with_groups(move |snapshot| {
        let orders = snapshot.topics.iter_mut().find(|one| one.name == "orders");
        Arc::make_mut(orders.unwrap()).partitions[1].high_watermark = shown.get();
    });
    serve_ids(&fixture, 1..=50);
    let mut window = traffic(&fixture);
    state(&mut window).go_to(ViewKey::Storage);
    inspect_record(&mut window);
    window.get_by_label("Unknown until the record is committed.");
    assert_eq!(fixture.watched_traffic(), None);

    // The request is traced a moment after the high watermark has moved.
    high_watermark.set(Offset(906));
    serve_ids(&fixture, 1..=50);
    window.run_steps(2);
    serve_ids(&fixture, 1..=60);
    settle(&mut window);
    window.get_by_label("show the request");
    assert_eq!(fixture.watched_traffic(), None);
}

#[test]
fn a_miss_in_a_paused_list_is_not_remembered() {
    let fixture = Fixture::shop();
    serve_ids(&fixture, 1..=50);
    let mut window = traffic(&fixture);
    click(&mut window, "Pause the list");
    inspect_record(&mut window);
    window.get_by_label("Unknown while the list is paused.");
    state(&mut window).traffic.is_paused = false;
    serve_ids(&fixture, 1..=60);
    settle(&mut window);
    window.get_by_label("show the request");
}
