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

    let sentence = "Broker 2 exceeded klar\u{2019}s 700 ms session timeout over a slow link (Kafka waits 9 s, and would not fence it).";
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
