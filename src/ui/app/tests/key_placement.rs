//! The window puts a key where the topic's producers put it, on a real broker.

use std::sync::Arc;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_model::{
    Command, CommandSuccess, FormatChoice, PartitionBy, ProduceOne, StoredValues,
    ValueSampleRequest,
};
use klar_source::SnapshotSource as _;

use crate::context::state::DialogKind;
use crate::features::produce::form::BytesField;
use crate::features::produce::state::{ProducePanelState, produce_into};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{is_disabled, state};
use crate::tests::values::create_topic;

const PARTITIONS: i32 = 3;

pub fn run(live: &mut ClusterWindow, commands: impl IntoIterator<Item = Command>) {
    let ids = Vec::from_iter(
        commands
            .into_iter()
            .map(|command| live.source.send(command).unwrap()),
    );
    live.wait_until("the commands", |now| {
        ids.iter().all(|id| {
            now.outcome(*id)
                .is_some_and(|outcome| outcome.result.is_ok())
        })
    });
}

fn sample(live: &mut ClusterWindow, command: Command) -> CommandSuccess {
    let id = live.source.send(command).unwrap();
    live.wait_until("the sample", |now| now.outcome(id).is_some());
    let result = live.source.latest().outcome(id).unwrap().result.clone();
    result.unwrap()
}

pub fn stored_values(live: &mut ClusterWindow, topic: &str) -> Arc<StoredValues> {
    let command = Command::sample_values(
        topic,
        ValueSampleRequest::default(),
        Some(FormatChoice::default()),
    );
    let placement = sample(live, command).key_placement.unwrap();
    placement.values.clone().unwrap()
}

/// Opens the Produce panel on a topic with the keys `c-0` to `c-29`, each in the partition that `place` gives.
fn with_keys(place: impl Fn(i32, &[u8]) -> PartitionIndex) -> ClusterWindow {
    add_keys(ClusterWindow::open(1), place)
}

fn add_keys(
    mut live: ClusterWindow,
    place: impl Fn(i32, &[u8]) -> PartitionIndex,
) -> ClusterWindow {
    run(&mut live, [create_topic("orders", PARTITIONS, 1, &[])]);
    write_keys(&mut live, place);
    produce_into(live.window.state_mut().state_mut(), "orders");
    live
}

fn write_keys(live: &mut ClusterWindow, place: impl Fn(i32, &[u8]) -> PartitionIndex) {
    let records = (0..30).map(|number| {
        let key = format!("c-{number}").into_bytes();
        let mut record = ProduceOne {
            topic: "orders".into(),
            value: Some(b"v".to_vec()),
            ..ProduceOne::default()
        };
        record.settings.partition = PartitionBy::Fixed(place(number, &key));
        record.key = Some(key);
        Command::write_raw(record)
    });
    run(live, records);
}

fn panel(live: &mut ClusterWindow) -> &mut ProducePanelState {
    live.window.state_mut().state_mut().features.get_mut()
}

fn crc32(key: &[u8]) -> PartitionIndex {
    KeyHash::Crc32.partition(key, PARTITIONS).unwrap()
}

#[test]
fn a_typed_key_and_a_stream_follow_librdkafka() {
    let mut live = with_keys(|_, key| crc32(key));

    let home = crc32(b"c-23");
    assert_ne!(KeyHash::Murmur2.partition(b"c-23", PARTITIONS), Some(home));
    panel(&mut live).form.key = BytesField::from_text("c-23");
    live.wait_for_text(&format!(
        "Goes to partition {home}, as this topic's other keys do (CRC-32)."
    ));
    live.click("Change the partition");
    live.wait_for_text(&format!(
        "CRC-32(key) mod 3 = {home}. orders has its keys where CRC-32"
    ));
    live.click("Send to orders");
    live.wait_for_text(&format!("Written to orders-{home}"));

    live.click("fixed");
    live.wait_for_text(&format!("and puts this one in orders-{home}."));
    live.wait_for_text("Goes to partition 0, but this key may belong in another.");
    live.click("auto");

    live.click("Send many…");
    live.wait_for_text("Preview");
    live.click("Send 1,000 records");
    live.wait_until("the stream", |now| {
        now.producers.iter().any(|one| one.acked == 1_000)
    });

    assert_eq!(
        sample(&mut live, Command::sample_placement("orders")).sentence,
        "orders has its keys where CRC-32 (librdkafka) puts them."
    );
    live.close();
}

#[test]
fn without_a_hash_a_new_key_waits_for_a_choice() {
    let mut live = with_keys(|number, _| PartitionIndex(number % PARTITIONS));

    panel(&mut live).form.key = BytesField::from_text("c-7");
    live.wait_for_text("Goes to partition 1, where this key already is.");
    live.click("Send to orders");
    live.wait_for_text("Written to orders-1");

    panel(&mut live).form.key = BytesField::from_text("new");
    live.wait_for_text("do not show which hash places them");
    live.click("Change the partition");
    live.click("Hash: auto ▾");
    live.click("CRC-32 (librdkafka)");
    live.click("Send to orders");
    live.wait_for_text(&format!("Written to orders-{} at offset 10", crc32(b"new")));
    live.close();
}

#[test]
fn after_one_record_from_librdkafka_one_click_takes_its_hash() {
    let mut live = ClusterWindow::open(1);
    let mut alice = ProduceOne {
        topic: "orders".into(),
        key: Some(b"alice".to_vec()),
        value: Some(b"hi".to_vec()),
        ..ProduceOne::default()
    };
    alice.settings.partition = PartitionBy::Fixed(crc32(b"alice"));
    let alice = Command::write_raw(alice);
    run(&mut live, [create_topic("orders", PARTITIONS, 1, &[])]);
    run(&mut live, [alice]);
    produce_into(state(&mut live.window), "orders");

    panel(&mut live).form.key = BytesField::from_text("bob");
    live.wait_for_text("Use CRC-32 (librdkafka)");
    for button in ["Use CRC-32 (librdkafka)", "Send to orders"] {
        live.wait_for_window(button, |window| !is_disabled(window, button));
        // The footer takes its new height a frame later.
        live.window.run_steps(3);
        live.click(button);
    }
    live.wait_for_text(&format!("Written to orders-{}", crc32(b"bob")));
    live.close();
}

#[test]
fn a_key_among_longs_is_a_long() {
    let mut live = ClusterWindow::open(1);
    run(&mut live, [create_topic("orders", PARTITIONS, 1, &[])]);
    let records = (0..30_i64).map(|number| {
        Command::write_raw(ProduceOne {
            topic: "orders".into(),
            key: Some(number.to_be_bytes().into()),
            value: Some(b"v".to_vec()),
            ..ProduceOne::default()
        })
    });
    run(&mut live, records);
    produce_into(live.window.state_mut().state_mut(), "orders");

    let home = KeyHash::Murmur2.partition(&23_i64.to_be_bytes(), PARTITIONS);
    assert_ne!(KeyHash::Murmur2.partition(b"23", PARTITIONS), home);
    panel(&mut live).form.key = BytesField::from_text("23");
    live.wait_for_text("The key is written as 0x0000000000000017");
    live.wait_for_text(&format!("Goes to partition {}", home.unwrap()));
    live.click("Send to orders");
    live.wait_for_text(&format!("Written to orders-{}", home.unwrap()));

    panel(&mut live).form.key = BytesField::from_text("x");
    live.wait_for_text("x does not fit the keys of orders (long)");

    panel(&mut live).form.key = BytesField::from_text("{n}");
    live.click("Send many…");
    live.wait_for_text("Keys are written like 0x0000000000000000");
    live.click("Send 1,000 records");
    live.wait_until("the stream", |now| {
        now.producers.iter().any(|one| one.acked == 1_000)
    });

    let command = Command::sample_keys("orders", FormatChoice::Auto);
    let placement = sample(&mut live, command).key_placement.unwrap();
    let stored = placement.stored.clone().unwrap();
    assert_eq!(stored.keys.len(), 1_000);
    assert!(stored.keys.iter().all(|key| key.len() == 8));
    live.close();
}

#[test]
fn the_import_dialog_warns_of_named_partitions_in_a_filled_and_an_empty_topic() {
    let mut live = add_keys(ClusterWindow::running(1), |_, key| crc32(key));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("orders.csv");
    let rows = (0..30).map(|number| format!("c-{number},v,0\n"));
    std::fs::write(
        &path,
        format!("key,value,partition\n{}", String::from_iter(rows)),
    )
    .unwrap();
    run(&mut live, [create_topic("empty", PARTITIONS, 1, &[])]);

    for (topic, warning) in [
        ("orders", "Place the records by key"),
        (
            "empty",
            "producers hash keys over the 3 partitions of empty",
        ),
    ] {
        let dialog = DialogKind::ImportRecords(Some(path.clone()), Some(topic.into()));
        live.window.state_mut().state_mut().dialog = Some(dialog);
        live.wait_for_text(warning);
        live.click("Cancel");
    }
    live.close();
}

/// Types a key into Overview's card and presses `Enter`.
fn send_from_card(live: &mut ClusterWindow, key: &str) {
    state(&mut live.window).close_panels();
    state(&mut live.window).open_overview("orders");
    live.window
        .ctx
        .memory_mut(|memory| memory.stop_text_input());
    crate::tests::harness::a_second_later(&mut live.window);

    live.window.key_press(egui::Key::P);
    live.window.event(egui::Event::Text(key.into()));
    live.window.key_press(egui::Key::Enter);
    live.window.step();
}

#[test]
fn the_card_follows_the_topics_hash() {
    let mut live = with_keys(|_, key| crc32(key));
    let home = crc32(b"c-23");

    send_from_card(&mut live, "c-23");
    live.wait_for_text(&format!("CRC-32(c-23) mod 3 = {home}"));
    live.wait_for_text(&format!("✓ orders-{home}@"));
    live.close();
}

#[test]
fn the_card_follows_keys_that_are_newer_than_the_snapshot() {
    let mut live = ClusterWindow::open(1);
    run(&mut live, [create_topic("orders", PARTITIONS, 1, &[])]);
    live.wait_until("the leaders", |now| {
        let topic = now.topic("orders");
        topic.is_some_and(|topic| topic.partitions.iter().all(|log| log.has_live_leader()))
    });
    live.pinned.outdated.replace(Some(live.source.latest()));
    write_keys(&mut live, |_, key| crc32(key));

    send_from_card(&mut live, "c-23");
    live.wait_for_text(&format!("orders-{}@", crc32(b"c-23")));
    live.close();
}

#[test]
fn the_card_does_not_guess_a_partition() {
    let mut live = with_keys(|number, _| PartitionIndex(number % PARTITIONS));

    send_from_card(&mut live, "new");
    live.wait_for_text("do not show which hash places them");
    assert_eq!(panel(&mut live).form.sent_count, 0);
    live.close();
}

#[test]
fn the_card_keeps_its_hash_when_the_topic_grows() {
    let mut live = ClusterWindow::open(1);
    run(&mut live, [create_topic("orders", PARTITIONS, 1, &[])]);
    live.wait_for_text("orders");
    send_from_card(&mut live, "alice");
    live.wait_for_text("✓ orders-0@0");

    run(
        &mut live,
        [Command::AddPartitions {
            name: "orders".into(),
            total: 4,
        }],
    );
    live.wait_for_text("murmur2(alice) mod 4 = 1");
    send_from_card(&mut live, "alice");
    live.wait_for_text("✓ orders-1@0");
    live.close();
}

#[test]
fn after_partitions_were_added_a_key_stays_where_it_is() {
    let home = |key: &[u8], partitions| KeyHash::Murmur2.partition(key, partitions).unwrap();
    let mut live = with_keys(|_, key| home(key, 2));
    let mut keys = (0..30).map(|number| format!("c-{number}"));
    let moved = keys.find(|key| home(key.as_bytes(), 2) != home(key.as_bytes(), PARTITIONS));

    let moved = moved.unwrap();
    panel(&mut live).form.key = BytesField::from_text(&moved);
    let old = home(moved.as_bytes(), 2);
    live.wait_for_text(&format!(
        "Goes to partition {old}, where this key already is."
    ));
    live.close();
}

#[test]
fn the_card_sends_a_tombstone_only_when_asked() {
    let mut live = ClusterWindow::open(1);
    run(&mut live, [create_topic("orders", 1, 1, &[])]);
    live.wait_for_text("orders");
    send_from_card(&mut live, "alice");
    live.wait_for_text("✓ orders-0@0");

    live.window.run_steps(3);
    live.click("Make it a tombstone");
    live.wait_for_text("Will be sent as a tombstone.");
    live.click("Send");
    live.wait_for_text("✓ orders-0@1");

    let records = live.cluster.records("orders").unwrap();
    let values = Vec::from_iter(records.into_iter().map(|record| record.value));
    assert_eq!(values, [Some(Vec::new()), None]);
    live.close();
}
