//! The preview of moving a running group.

use super::*;
use crate::{LiveResetPreview, uncommitted_starts};

fn reader(id: u32, from: i64, until: i64) -> ConnectionSnapshot {
    let mut reader = connection(id.into());
    reader.contact.process = Some(Arc::new(ClientProcess {
        id,
        ..ClientProcess::default()
    }));
    let activity = &mut reader.contact.activity;
    activity.on_fetched(NOW, &"payments".into(), 1);
    activity.on_sent("payments", PartitionIndex(0), Offset(from)..Offset(until));
    reader
}

fn preview(snapshot: &ClusterSnapshot, topic: &str, offset: i64) -> LiveResetPreview {
    let offsets = [(topic.to_owned(), PartitionIndex(0), Offset(offset))];
    LiveResetPreview::of(snapshot, "billing", &offsets)
}

#[test]
fn uncommitted_work_is_what_was_sent_to_the_groups_process() {
    let mut snapshot = system("payments");
    commit(&mut snapshot, 20);
    snapshot.connections = vec![reader(1, 0, 30), reader(2, 0, 50)];
    snapshot.connections[1].contact.activity.groups.clear();

    for (topic, offset, expected) in [
        (
            "payments",
            5,
            "Repeats 15 records. Up to 10 uncommitted records may be repeated.",
        ),
        (
            "payments",
            21,
            "Skips 1 record. Up to 9 uncommitted records may be repeated.",
        ),
        ("payments", 50, "Skips 30 records."),
        (
            "orders",
            0,
            "Up to 10 uncommitted records on other partitions may be repeated.",
        ),
    ] {
        assert_eq!(preview(&snapshot, topic, offset).sentence(), expected);
    }
}

#[test]
fn missing_commits_streams_and_open_transactions_are_pointed_out() {
    let mut snapshot = system("payments");
    assert!(preview(&snapshot, "orders", 0).warnings[0].contains("payments-0"));
    let plain = preview(&snapshot, "payments", 0);
    assert_eq!((plain.warnings, plain.refusal), (vec![], None));

    group(&mut snapshot).assignor = "stream".into();
    group(&mut snapshot).pending = vec![PendingOffset {
        producer_id: ProducerId(1),
        topic: "payments".into(),
        partition: PartitionIndex(0),
        offset: Offset(3),
    }];
    let streams = preview(&snapshot, "payments", 0);
    assert!(streams.warnings[0].contains("Kafka Streams"));
    assert_eq!(streams.refusal.unwrap().name, "OPEN_TRANSACTION");
}

#[test]
fn the_position_of_a_reconnected_consumer_is_not_committed_as_its_start() {
    let mut snapshot = system("payments");
    let starts =
        |snapshot: &_| Vec::from_iter(uncommitted_starts(snapshot, "billing").into_values());
    snapshot.connections = vec![reader(1, 30, 40)];
    assert_eq!(starts(&snapshot), []);
    assert!(preview(&snapshot, "orders", 0).warnings[0].contains("payments-0"));

    snapshot.connections[0].contact.reads.end_lookups = vec![klar_model::OffsetSpan {
        topic: "payments".into(),
        partition: PartitionIndex(0),
        from: Offset(0),
        to: Offset(30),
        time: NOW,
    }];
    assert_eq!(starts(&snapshot), [Offset(30)]);
}
