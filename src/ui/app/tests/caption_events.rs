//! Tests on running clusters that Overview's caption reports what has happened, and nothing else.

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_model::*;
use klar_query::topic_events::events_since;
use klar_source::SnapshotSource as _;

use crate::tests::cluster_window::ClusterWindow;
use crate::tests::cluster_window::click;
use crate::tests::harness::{shows, state};
use crate::tests::overview::open_live;

const NINE_READ: &str = r#"topic = [{ name = "orders", partitions = 1 }]
    producer = [{ topic = "orders", value = "x", rate = 100, count = 9 }]
    consumer = [{ group = "billing", topic = "orders", auto_offset_reset = "earliest" }]"#;

fn with_nine_read(brokers: u32) -> ClusterWindow {
    let mut live = open_live(brokers, NINE_READ);
    live.wait_until("the consumer has committed nine records", |now| {
        let own = now.consumer(1).and_then(|own| own.partitions.first());
        own.is_some_and(|owned| owned.committed == Some(Offset(9)))
    });
    live
}

/// A killed broker could return only after its long session. The member's may expire meanwhile, which replaces the caption.
fn stop_and_restart_first_broker(live: &mut ClusterWindow) {
    let broker = BrokerId(1);
    live.send(Command::StopBroker { broker });
    live.wait_until("the stop", |now| {
        now.broker(broker)
            .is_some_and(|known| known.state == klar_model::BrokerState::Stopped)
    });
    live.wait_for_text("Broker 1 was stopped cleanly.");

    live.send(Command::RestartBroker { broker });
    live.wait_for_text("Broker 1 is back.");
}

fn kinds(now: &ClusterSnapshot) -> Vec<TopicEventKind> {
    let events = events_since(now, "orders", Some("billing"), Default::default());
    events.into_iter().map(|event| event.kind).collect()
}

#[test]
fn a_rebalance_of_a_slow_member_is_no_seek() {
    let mut live = open_live(
        1,
        r#"topic = [{ name = "orders", partitions = 2 }]
        producer = [{ topic = "orders", key = "c{int 10 99}", value = "x", rate = 50 }]
        consumer = [{ group = "billing", topic = "orders", rate = 5, max_poll_records = 1, auto_offset_reset = "earliest" }]"#,
    );
    live.wait_until("a backlog", |now| {
        now.consumer(1).is_some_and(|own| own.records > 3)
    });

    click(&mut live, "Add a member");
    live.wait_for_text("Consumer 2 joined billing, and got partition");
    live.send(Command::AddPartitions {
        name: "orders".into(),
        total: 3,
    });
    live.wait_for_text("orders went from 2 to 3 partitions.");
    live.wait_until("both read again", |now| {
        let owned = now.consumers.iter().flat_map(|own| &own.partitions);
        owned.filter(|owned| owned.position.is_some()).count() == 3
    });

    let kinds = kinds(&live.source.latest());
    let is_move = |kind: &TopicEventKind| {
        matches!(
            kind,
            TopicEventKind::Sought { .. } | TopicEventKind::OffsetMoved { .. }
        )
    };
    assert!(!kinds.iter().any(is_move), "{kinds:?}");
    live.close();
}

#[test]
fn an_offset_has_moved_only_once_time_runs_again() {
    // A commit waits for its replication, which a pause holds up.
    let mut live = with_nine_read(3);
    live.send(Command::PauseConsumer { id: 1 });
    live.send(Command::PauseTime);
    live.wait_until("the pause", |now| now.pace.paused);

    live.send(Command::Consumer(ConsumerRequest::SeekAndCommit {
        id: 1,
        partition: Some(("orders".into(), PartitionIndex(0))),
        to: ReadFrom::Offset(Offset(2)),
    }));
    live.wait_for_text("Consumer 1 went back in partition 0.");
    assert!(!shows(&live.window, "moved back"));

    live.send(Command::ResumeTime);
    live.wait_for_text("The offset of billing moved back in partition 0.");
    live.close();
}

#[test]
fn only_the_first_member_starts_without_an_offset() {
    let mut live = with_nine_read(1);
    live.send(Command::StopConsumer { id: 1 });
    live.wait_for_text("Consumer 1 is no longer in billing.");
    click(&mut live, "Add a member");
    live.wait_until("the successor's position", |now| {
        let own = now.consumer(2).and_then(|own| own.partitions.first());
        own.is_some_and(|owned| owned.position == Some(Offset(9)))
    });

    let starters = kinds(&live.source.latest())
        .into_iter()
        .filter_map(|kind| match kind {
            TopicEventKind::StartedWithoutOffset { consumer, .. } => Some(consumer),
            _ => None,
        });
    assert_eq!(Vec::from_iter(starters), [1]);
    live.close();
}

#[test]
fn a_topic_does_not_report_a_restart_from_before_its_creation() {
    let mut live = with_nine_read(3);
    stop_and_restart_first_broker(&mut live);

    live.send(Command::CreateTopic {
        name: "fresh".into(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
    });
    live.wait_until("the topic", |now| now.topic("fresh").is_some());
    state(&mut live.window).open_overview("fresh");
    live.wait_for_text("fresh has 1 partition.");
    assert!(!shows(&live.window, "Watch it in Cluster"));
    live.close();
}

#[test]
fn records_beyond_the_high_watermark_are_counted_below_min_insync_replicas() {
    let topic = r#"topic = [{ name = "orders", replication_factor = 3, settings = { "min.insync.replicas" = "3" } }]"#;
    let mut live = open_live(3, topic);
    live.send(Command::KillBroker {
        broker: BrokerId(3),
    });
    live.wait_until("two replicas in sync", |now| {
        now.partition("orders", PartitionIndex(0))
            .is_some_and(|log| log.isr.len() == 2)
    });
    live.wait_for_text("min.insync.replicas is 3.");
    assert!(!shows(&live.window, "Consumers cannot read"));

    let producer =
        r#"producer = [{ topic = "orders", value = "x", rate = 100, count = 3, acks = "1" }]"#;
    let from = StartFrom::Text {
        name: "producer".to_owned(),
        text: format!("{topic}\n{producer}"),
    };
    live.send(Command::ApplyStart { from });
    live.wait_for_text("Consumers cannot read 3 records yet.");
    live.close();
}

#[test]
fn a_reassignment_names_the_broker_that_it_waits_for() {
    let mut live = open_live(
        3,
        r#"topic = [{ name = "orders", replication_factor = 1 }]"#,
    );
    let partition = PartitionIndex(0);
    let holder = live
        .source
        .latest()
        .partition("orders", partition)
        .unwrap()
        .replicas[0]
        .broker;
    let broker = BrokerId(holder.0 % 3 + 1);
    live.send(Command::KillBroker { broker });
    live.wait_for_text("Every partition of orders kept its leader.");
    live.wait_until("its fencing", |now| {
        now.broker(broker)
            .and_then(|killed| killed.registration)
            .is_some_and(|known| known.fenced)
    });

    live.send(Command::MoveReplicas {
        topic: "orders".into(),
        partition,
        brokers: vec![holder, broker],
    });
    live.wait_for_text(&format!(
        "The move of partition 0 waits for broker {broker}, which is down."
    ));
    live.close();
}

#[test]
fn a_send_replaces_a_brokers_return_and_frozen_replication_is_the_headline() {
    let mut live = with_nine_read(3);
    stop_and_restart_first_broker(&mut live);
    live.wait_until("three replicas in sync", |now| {
        now.partition("orders", PartitionIndex(0))
            .is_some_and(|log| log.isr.len() == 3)
    });

    click(&mut live, "Send");
    live.wait_for_text("Your record was appended to partition 0 at offset 9.");
    assert!(!shows(&live.window, "Watch it in Cluster"));

    live.send(Command::FreezeReplication);
    live.wait_for_text("Replication is frozen, so new records stay on their leaders.");
    live.send(Command::ThawReplication);
    live.close();
}
