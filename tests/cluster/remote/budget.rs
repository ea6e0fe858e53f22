//! A survey must not overload a remote cluster: tests what it requests, and how often.

use std::sync::Arc;

use klar_model::{ClusterSnapshot, DetailLevel, FactKind, RemoteState};
use klar_protocol::{ApiKey, ErrorCode};
use klar_remote::{MAX_BYTES_PER_S, MAX_REQUESTS_PER_S};

use super::harness::{SurveyHarness, groups, lanes, rows};
use super::mock::{COMMITTED, RECORDS, topic_name};

fn with_offsets(snapshot: &ClusterSnapshot) -> Vec<String> {
    let topics = snapshot.topics.iter().filter(|topic| {
        topic
            .partitions
            .iter()
            .all(|one| one.reported >= DetailLevel::Offsets)
    });
    topics.map(|topic| topic.name.clone()).collect()
}

fn assert_within_budget(harness: &SurveyHarness) {
    for run in harness.requests.windows(MAX_REQUESTS_PER_S as usize + 1) {
        assert!(run[0].0.plus_ms(1_000) <= run.last().unwrap().0, "{run:?}");
    }
    // Three responses may be in flight, and one second's budget may be used in advance.
    let sizes = harness.requests.iter().map(|asked| asked.2 as u64);
    let span_ms = harness
        .requests
        .last()
        .unwrap()
        .0
        .since_us(harness.requests[0].0)
        / 1_000
        + 1_000;
    let allowed = span_ms * MAX_BYTES_PER_S / 1_000 + 3 * sizes.clone().max().unwrap();
    assert!(sizes.sum::<u64>() <= allowed);
}

#[test]
fn of_ten_thousand_topics_only_the_rows_in_view_are_asked_for() {
    let mut harness = SurveyHarness::new(10_000);
    let (names, remote) = harness.run(200);
    assert_eq!(remote.state, RemoteState::Connected);
    assert_eq!(
        (names.topics.len(), names.partitions().count()),
        (10_000, 100_000)
    );
    assert_eq!(harness.count(ApiKey::ListOffsets), 0);

    harness.set_visible_rows(rows(5_000..5_030));
    let (snapshot, _) = harness.run(4_000);
    assert_eq!(with_offsets(&snapshot), rows(5_000..5_030).topics);
    let mut ports: Vec<u16> = harness.open.values().copied().collect();
    ports.sort_unstable();
    assert_eq!(ports, [1, 2, 3], "one connection a broker");

    let before = harness.run(10_000).1.spent;
    let (later, remote) = harness.run(60_000);
    let (requests, bytes) = (
        remote.spent.requests - before.requests,
        remote.spent.bytes - before.bytes,
    );
    println!("an idle minute with 30 of 10,000 topics in view: {requests} requests, {bytes} bytes");
    assert!(requests < 120 && bytes < 60 * MAX_BYTES_PER_S / 10);
    assert_eq!(
        remote.spent.requests as usize,
        harness.requests.len() + harness.dials
    );
    assert!(
        snapshot
            .topics
            .iter()
            .zip(&later.topics)
            .all(|(a, b)| Arc::ptr_eq(a, b)),
        "nothing is copied"
    );
    assert_within_budget(&harness);
}

#[test]
fn scrolling_stays_within_the_budget_and_leaves_no_old_offsets() {
    let mut harness = SurveyHarness::new(1_000);
    for first in 0..300 {
        harness.set_visible_rows(rows(first * 3..first * 3 + 30));
        harness.run(16);
    }
    assert!(with_offsets(&harness.run(2_000).0).ends_with(&rows(897..927).topics));
    assert_eq!(with_offsets(&harness.run(61_000).0), rows(897..927).topics);
    assert_within_budget(&harness);
}

#[test]
fn lanes_of_large_batches_fill_within_the_budget_and_are_read_once() {
    let mut harness = SurveyHarness::new(1);
    harness.mock.value_bytes = 100_000;
    harness.set_focus(lanes(975, 100));
    let (snapshot, _) = harness.run(20_000);
    assert_eq!(snapshot.lanes.len(), 10);
    for lane in &snapshot.lanes {
        assert!(lane.cells.iter().map(|cell| cell.offset.0).eq(975..RECORDS));
    }
    harness.requests.retain(|asked| asked.1 == ApiKey::Fetch);
    assert_within_budget(&harness);
    harness.run(60_000);
    assert_eq!(harness.count(ApiKey::Fetch), 30);
}

#[test]
fn a_cluster_that_throttles_gets_its_pause() {
    let mut harness = SurveyHarness::new(3);
    harness.mock.throttle_ms = 10_000;
    harness.set_visible_rows(rows(0..3));
    assert!(harness.run(9_900).1.spent.throttled_until.is_some());
    assert_eq!(harness.requests.len(), 2, "ApiVersions and Metadata");
    harness.mock.throttle_ms = 0;
    let (snapshot, remote) = harness.run(3_000);
    assert_eq!(
        (with_offsets(&snapshot).len(), remote.spent.throttled_until),
        (3, None)
    );
}

#[test]
fn suspended_survey_sends_no_requests() {
    let mut harness = SurveyHarness::new(3);
    let before = harness.run(2_000).1.spent.requests;
    harness.survey.set_suspended(true);
    assert_eq!(harness.run(600_000).1.spent.requests, before);
    harness.mock.topics = 4;
    harness.survey.set_suspended(false);
    assert_eq!(harness.run(1_000).0.topics.len(), 4);
}

#[test]
fn denied_facts_are_reported_with_their_reason_and_rarely_retried() {
    let mut harness = SurveyHarness::new(3);
    harness.mock.groups_error = ErrorCode::ClusterAuthorizationFailed;
    let (snapshot, remote) = harness.run(59_000);
    let why = |fact| {
        &remote
            .absent
            .iter()
            .find(|absent| absent.what == fact)
            .unwrap()
            .why
    };
    assert!(why(FactKind::Groups).starts_with("CLUSTER_AUTHORIZATION_FAILED (31): "));
    assert!(why(FactKind::Quorum).contains("supports no version of DescribeQuorum"));
    assert_eq!(
        (snapshot.groups.len(), harness.count(ApiKey::ListGroups)),
        (0, 6)
    );
    harness.mock.groups_error = ErrorCode::None;
    let (snapshot, remote) = harness.run(30_000);
    assert_eq!(snapshot.groups.len(), 6);
    assert!(
        remote
            .absent
            .iter()
            .all(|absent| absent.what != FactKind::Groups)
    );
}

#[test]
fn visible_groups_follow_their_topics_even_with_kafka_1_versions() {
    use ApiKey::*;
    let old = [
        (Metadata, 5),
        (ListOffsets, 2),
        (Fetch, 6),
        (ListGroups, 1),
        (DescribeGroups, 1),
        (OffsetFetch, 3),
    ];
    for versions in [&[][..], &old] {
        let mut harness = SurveyHarness::new(3);
        harness.mock.versions.extend(versions.iter().copied());
        harness.set_visible_rows(groups(&["a1", "b1", "b3"]));
        let (snapshot, remote) = harness.run(4_000);
        assert_eq!(remote.described, ["a1", "b1", "b3"]);
        assert_eq!(with_offsets(&snapshot), [topic_name(0)]);
        for name in &remote.described {
            assert_eq!(
                snapshot.group(name).unwrap().lags(&snapshot)[0].lag(),
                Some(RECORDS - COMMITTED)
            );
        }
        harness.set_visible_rows(groups(&[]));
        harness.set_focus(lanes(0, 5));
        let (snapshot, remote) = harness.run(62_000);
        assert_eq!(
            (remote.described.len(), snapshot.lanes[0].cells.len()),
            (0, 5)
        );
    }
}

#[test]
fn a_commit_is_beyond_the_end_only_if_the_end_was_read_after_it() {
    let mut harness = SurveyHarness::new(1);
    harness.set_visible_rows(groups(&["a1"]));
    harness.run(4_000);
    let run_briefly = |harness: &mut SurveyHarness| {
        let (snapshot, _) = harness.run(50);
        let lag = snapshot.group("a1").unwrap().lags(&snapshot).remove(0);
        (lag.committed.unwrap().0, lag.lag())
    };

    let mut shown = COMMITTED;
    for end in RECORDS..RECORDS + 400 {
        (harness.mock.end, harness.mock.committed) = (end, end);
        let (committed, lag) = run_briefly(&mut harness);
        assert!(lag.is_some() && committed >= shown, "{committed} at {end}");
        shown = committed;
    }
    assert!(
        shown > RECORDS + 200,
        "a busy group's commits are shown: {shown}"
    );

    harness.mock.committed += 1;
    let seen = Vec::from_iter((0..400).map(|_| run_briefly(&mut harness)));
    let beyond = (harness.mock.committed, None);
    assert!(!seen.contains(&(beyond.0, Some(0))));
    assert_eq!(seen.last(), Some(&beyond));
}
