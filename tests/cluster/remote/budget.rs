//! A survey must not overload a remote cluster: what it asks, and how often.

use std::sync::Arc;

use klar::inspect::{ClusterSnapshot, Fact, RemoteState, Reported};
use klar_survey::{MAX_BYTES_PER_S, MAX_REQUESTS_PER_S};
use klar_wire::{ApiKey, ErrorCode};

use super::mock::{COMMITTED, RECORDS, topic_name};
use super::stage::{Stage, groups, lanes, rows};

fn with_offsets(picture: &ClusterSnapshot) -> Vec<String> {
    let topics = picture.topics.iter().filter(|topic| {
        topic
            .partitions
            .iter()
            .all(|one| one.reported >= Reported::Offsets)
    });
    topics.map(|topic| topic.name.clone()).collect()
}

fn assert_within_budget(stage: &Stage) {
    for run in stage.asked.windows(MAX_REQUESTS_PER_S as usize + 1) {
        assert!(run[0].0.plus_ms(1_000) <= run.last().unwrap().0, "{run:?}");
    }
    // Three answers may be under way, and a second's worth is allowed ahead.
    let sizes = stage.asked.iter().map(|asked| asked.2 as u64);
    let span_ms = stage.asked.last().unwrap().0.since_us(stage.asked[0].0) / 1_000 + 1_000;
    let allowed = span_ms * MAX_BYTES_PER_S / 1_000 + 3 * sizes.clone().max().unwrap();
    assert!(sizes.sum::<u64>() <= allowed);
}

#[test]
fn of_ten_thousand_topics_only_the_rows_in_view_are_asked_for() {
    let mut stage = Stage::new(10_000);
    let (names, remote) = stage.run(200);
    assert_eq!(remote.state, RemoteState::Connected);
    assert_eq!(
        (names.topics.len(), names.partitions().count()),
        (10_000, 100_000)
    );
    assert_eq!(stage.count(ApiKey::ListOffsets), 0);

    stage.list(rows(5_000..5_030));
    let (picture, _) = stage.run(4_000);
    assert_eq!(with_offsets(&picture), rows(5_000..5_030).topics);
    let mut ports: Vec<u16> = stage.open.values().copied().collect();
    ports.sort_unstable();
    assert_eq!(ports, [1, 2, 3], "one connection a broker");

    let before = stage.run(10_000).1.spent;
    let (later, remote) = stage.run(60_000);
    let (requests, bytes) = (
        remote.spent.requests - before.requests,
        remote.spent.bytes - before.bytes,
    );
    println!("an idle minute with 30 of 10,000 topics in view: {requests} requests, {bytes} bytes");
    assert!(requests < 120 && bytes < 60 * MAX_BYTES_PER_S / 10);
    assert_eq!(
        remote.spent.requests as usize,
        stage.asked.len() + stage.dials
    );
    assert!(
        picture
            .topics
            .iter()
            .zip(&later.topics)
            .all(|(a, b)| Arc::ptr_eq(a, b)),
        "nothing is copied"
    );
    assert_within_budget(&stage);
}

#[test]
fn scrolling_stays_within_the_budget_and_leaves_no_old_offsets() {
    let mut stage = Stage::new(1_000);
    for first in 0..300 {
        stage.list(rows(first * 3..first * 3 + 30));
        stage.run(16);
    }
    assert!(with_offsets(&stage.run(2_000).0).ends_with(&rows(897..927).topics));
    assert_eq!(with_offsets(&stage.run(61_000).0), rows(897..927).topics);
    assert_within_budget(&stage);
}

#[test]
fn lanes_of_large_batches_fill_within_the_budget_and_are_read_once() {
    let mut stage = Stage::new(1);
    stage.mock.value_bytes = 100_000;
    stage.look_at(lanes(975, 100));
    let (picture, _) = stage.run(20_000);
    assert_eq!(picture.lanes.len(), 10);
    for lane in &picture.lanes {
        assert!(lane.cells.iter().map(|cell| cell.offset.0).eq(975..RECORDS));
    }
    stage.asked.retain(|asked| asked.1 == ApiKey::Fetch);
    assert_within_budget(&stage);
    stage.run(60_000);
    assert_eq!(stage.count(ApiKey::Fetch), 30);
}

#[test]
fn a_cluster_that_throttles_gets_its_pause() {
    let mut stage = Stage::new(3);
    stage.mock.throttle_ms = 10_000;
    stage.list(rows(0..3));
    assert!(stage.run(9_900).1.spent.throttled_until.is_some());
    assert_eq!(stage.asked.len(), 2, "ApiVersions and Metadata");
    stage.mock.throttle_ms = 0;
    let (picture, remote) = stage.run(3_000);
    assert_eq!(
        (with_offsets(&picture).len(), remote.spent.throttled_until),
        (3, None)
    );
}

#[test]
fn a_cluster_that_nobody_looks_at_gets_no_requests() {
    let mut stage = Stage::new(3);
    let before = stage.run(2_000).1.spent.requests;
    stage.survey.rest(true);
    assert_eq!(stage.run(600_000).1.spent.requests, before);
    stage.mock.topics = 4;
    stage.survey.rest(false);
    assert_eq!(stage.run(1_000).0.topics.len(), 4);
}

#[test]
fn what_is_refused_is_absent_with_its_reason_and_seldom_asked_again() {
    let mut stage = Stage::new(3);
    stage.mock.groups_error = ErrorCode::ClusterAuthorizationFailed;
    let (picture, remote) = stage.run(59_000);
    let why = |fact| {
        &remote
            .absent
            .iter()
            .find(|absent| absent.what == fact)
            .unwrap()
            .why
    };
    assert!(why(Fact::Groups).starts_with("CLUSTER_AUTHORIZATION_FAILED (31): "));
    assert!(why(Fact::Quorum).contains("does not answer DescribeQuorum"));
    assert_eq!(
        (picture.groups.len(), stage.count(ApiKey::ListGroups)),
        (0, 6)
    );
    stage.mock.groups_error = ErrorCode::None;
    let (picture, remote) = stage.run(30_000);
    assert_eq!(picture.groups.len(), 6);
    assert!(
        remote
            .absent
            .iter()
            .all(|absent| absent.what != Fact::Groups)
    );
}

#[test]
fn groups_in_view_bring_their_topics_along_also_in_the_versions_of_kafka_1() {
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
        let mut stage = Stage::new(3);
        stage.mock.versions.extend(versions.iter().copied());
        stage.list(groups(&["a1", "b1", "b3"]));
        let (picture, remote) = stage.run(4_000);
        assert_eq!(remote.described, ["a1", "b1", "b3"]);
        assert_eq!(with_offsets(&picture), [topic_name(0)]);
        for name in &remote.described {
            assert_eq!(
                picture.group(name).unwrap().lags(&picture)[0].lag(),
                Some(RECORDS - COMMITTED)
            );
        }
        stage.list(groups(&[]));
        stage.look_at(lanes(0, 5));
        let (picture, remote) = stage.run(62_000);
        assert_eq!(
            (remote.described.len(), picture.lanes[0].cells.len()),
            (0, 5)
        );
    }
}
