//! What Overview's card *You* and its added producers write to topics that have a format.

use egui_kittest::kittest::Queryable;
use klar_model::{ClusterSnapshot, RecordPreview};

use crate::tests::cluster_window::ClusterWindow;
use crate::tests::cluster_window::click;
use crate::tests::fixture::{Fixture, fake_topic};
use crate::tests::harness::*;
use crate::tests::overview::open_live;

/// The keys are the long 42, and the newest record is a stray word.
const JSON_ORDERS: &str = r#"topic = [{ name = "orders", records = [
    { key_base64 = "AAAAAAAAACo=", value = { qty = 2 }, headers = { type = "order", traceparent = "7f" } },
    { key_base64 = "AAAAAAAAACo=", value = "oops" },
] }]"#;

fn records(snapshot: &ClusterSnapshot) -> Vec<RecordPreview> {
    let lanes = snapshot.lanes.iter();
    Vec::from_iter(lanes.flat_map(|lane| lane.previews.clone()))
}

fn wait_for_records(live: &mut ClusterWindow, count: usize) -> Vec<RecordPreview> {
    live.wait_until("the records", |now| records(now).len() >= count);
    records(live.seen.last().unwrap())
}

fn start_producer(live: &mut ClusterWindow) {
    let start = "Start the producer";
    live.wait_for_window(start, |window| {
        window.query_by_label(start).is_some() && !is_disabled(window, start)
    });
    click(live, start);
}

#[test]
fn you_start_from_the_newest_json_record() {
    let mut live = open_live(1, JSON_ORDERS);
    click(&mut live, "Write a record");
    click(&mut live, "Send to orders");

    let all = wait_for_records(&mut live, 3);
    assert_eq!(all[2].key, 42_i64.to_be_bytes());
    assert_eq!(all[2].value, br#"{"qty":2}"#);
    live.close();
}

#[test]
fn made_up_words_are_offered_only_once_the_topic_s_records_are_known() {
    for are_loaded in [false, true] {
        let fixture = Fixture::new(vec![fake_topic("orders", 3, 40, 0.0)]).with_plain_values();
        if !are_loaded {
            fixture.add_edit(|snapshot| snapshot.lanes.clear());
        }
        let mut window = open(&fixture, SIZES[1], true, |state| {
            state.open_overview("orders")
        });
        crate::tests::schemas::click(&mut window, "Add a producer");

        window.get_by_label("Rate of the new producer");
        let offer = window.query_by_label("Its values are made-up words.");
        assert_eq!(offer.is_some(), are_loaded);
    }
}

#[test]
fn each_added_producer_varies_the_topic_s_record() {
    let mut live = open_live(1, JSON_ORDERS);
    live.wait_for_text("Write a record");
    for count in 1..=2 {
        click(&mut live, "Add a producer");
        start_producer(&mut live);
        live.wait_until("the producer", |now| now.producers.len() == count);
    }

    for record in &wait_for_records(&mut live, 6)[2..] {
        assert_eq!(record.key_len, 8);
        assert!(record.value.starts_with(br#"{"qty":"#), "{record:?}");
    }
    for producer in &live.seen.last().unwrap().producers {
        assert_eq!(producer.plan.headers, [("type".into(), "order".into())]);
    }
    live.close();
}
