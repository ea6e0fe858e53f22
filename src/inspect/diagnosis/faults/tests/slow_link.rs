//! Tests the report of a broker that is fenced behind a slow link.

use super::*;

/// The controller, broker 1, fences broker 2. No partition gets a new leader.
fn fence_behind_slow_link(to: i32, delay_ms: u64) -> FaultFixture {
    let mut cluster = FaultFixture::new(Acks::All);
    cluster.snapshot.links = vec![LinkSnapshot {
        from: BrokerId(DEAD),
        to: BrokerId(to),
        cut: false,
        delay_ms,
    }];
    cluster.fence(700, None);
    cluster
}

#[test]
fn the_report_says_that_kafka_would_keep_the_broker() {
    let report = fence_behind_slow_link(1, 500).report();

    let sentence = "Broker 2 was fenced over a slow link (Kafka would keep it).";
    assert!(report.headline.contains(sentence), "{report:?}");
    assert!(
        report
            .why
            .contains("took 1000 ms, and broker.session.timeout.ms is 700"),
        "{report:?}"
    );
}

#[test]
fn a_delay_that_kafka_does_not_tolerate_is_not_blamed_on_the_short_session() {
    let report = fence_behind_slow_link(1, 1_000).report();

    assert!(
        report
            .headline
            .contains("over a slow link to the controller."),
        "{report:?}"
    );
    assert!(report.why.contains("In Kafka too"), "{report:?}");
}

#[test]
fn a_slow_link_to_another_broker_is_not_blamed() {
    let mut cluster = fence_behind_slow_link(3, 500);
    cluster.elect(703, Some(DEAD), Some(3), false);

    let headline = cluster.report().headline;
    assert!(
        headline.contains("Broker 2 stopped sending heartbeats."),
        "{headline}"
    );
}

#[test]
fn a_slow_link_yields_to_a_kill_that_is_unfinished_or_recent() {
    let newest = |cluster: &mut FaultFixture| {
        cluster.observe();
        cluster.faults.reportable().next().expect("a fault").clone()
    };
    let mut slow_link = newest(&mut fence_behind_slow_link(1, 500));
    let mut cluster = FaultFixture::new(Acks::All);
    cluster.kill();
    let mut kill = newest(&mut cluster);
    assert!(!kill.yields_to(&slow_link));
    assert!(!slow_link.yields_to(&slow_link));

    for (is_over, after_ms, yields) in [
        (false, 60_000, true),
        (true, 5_000, true),
        (true, 60_000, false),
    ] {
        kill.superseded = is_over;
        slow_link.began = kill.began.plus_ms(after_ms);
        assert_eq!(slow_link.yields_to(&kill), yields, "{is_over} {after_ms}");
    }
}
