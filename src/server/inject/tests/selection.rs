//! Which requests a rule matches, and which of the matches it hits.

use std::time::Duration;

use klar_base::ids::{PartitionIndex, Time};
use klar_inject::{FaultAction, RequestResources, presets, resolve_rule};
use klar_model::{InjectionRule, RequestOrigin};
use klar_protocol::ApiKey;

use crate::samples::{PLAIN, SHAPES, SampleShape, topic_id, topic_name};
use crate::{arm, hits, incoming};

fn names(key: ApiKey, version: i16, shape: SampleShape) -> String {
    let found = RequestResources::of_request(&shape.request(key, version), &topic_name);
    let partitions = found.partitions.iter();
    let partitions = partitions.map(|(topic, index)| format!("{topic}-{index}"));
    let lists = [
        found.topics.clone(),
        partitions.collect(),
        found.groups.clone(),
        found.transactional_ids.clone(),
    ];
    lists.map(|list| list.join(" ")).join("|")
}

#[test]
fn a_request_names_each_of_its_resources_once() {
    let other = SHAPES[1];
    #[rustfmt::skip]
    let cases = [
        (ApiKey::Produce, 13, other, "t0 t1|t0-0 t0-1 t1-0 t1-1||x0"),
        (ApiKey::Fetch, 12, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1||"),
        (ApiKey::OffsetFetch, 10, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1|g0 g1|"),
        (ApiKey::TxnOffsetCommit, 3, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1|g0|x0"),
        (ApiKey::Metadata, 12, other, "t0 t1|||"),
        (ApiKey::CreateTopics, 7, PLAIN, "t0 t1|||"),
        (ApiKey::FindCoordinator, 0, PLAIN, "||g0|"),
        (ApiKey::FindCoordinator, 4, other, "|||x0 x1"),
        (ApiKey::DescribeConfigs, 4, PLAIN, "t0 t1|||"),
        (ApiKey::DescribeConfigs, 4, other, "||g0 g1|"),
        (ApiKey::ConsumerGroupHeartbeat, 1, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1|g0|"),
        (ApiKey::ShareGroupHeartbeat, 1, PLAIN, "t0 t1||g0|"),
        (ApiKey::ShareFetch, 2, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1|g0|"),
        (ApiKey::ReadShareGroupState, 0, PLAIN, "t0 t1|t0-0 t0-1 t1-0 t1-1|g0|"),
        (ApiKey::AlterClientQuotas, 1, PLAIN, "|||"),
    ];
    for (key, version, shape, expected) in cases {
        assert_eq!(names(key, version, shape), expected, "{key:?} v{version}");
    }
    let unknown = RequestResources::of_request(&PLAIN.request(ApiKey::Fetch, 13), &|_| None);
    let first = (topic_id(0).to_string(), PartitionIndex(0));
    assert_eq!(unknown.partitions[0], first);
}

#[test]
fn a_request_must_match_every_selector() {
    let frame = PLAIN.request(ApiKey::TxnOffsetCommit, 6);
    for fault in [InjectionRule::disconnect(), InjectionRule::error("16")] {
        let rule = fault.api("txnoffsetcommit").client("shop").broker(1);
        let rule = rule.topic("t1").partition(1).group("g0");
        let rule = rule.transactional_id("x0");
        assert!(hits(rule.clone(), &frame));
        let others = [
            rule.clone().client("till"),
            rule.clone().broker(2),
            rule.clone().topic("t2"),
            rule.clone().partition(2),
            rule.clone().group("g1"),
            rule.clone().transactional_id("x1"),
        ];
        for other in others {
            assert!(!hits(other.clone(), &frame), "{}", other.description());
        }
        assert!(!hits(rule, &PLAIN.request(ApiKey::OffsetCommit, 9)));
    }
}

#[test]
fn a_request_that_an_error_does_not_fit_is_no_match() {
    let plain = SampleShape {
        acks: 1,
        producer_id: -1,
        ..PLAIN
    };
    let cases = [
        ("NOT_ENOUGH_REPLICAS", ApiKey::Produce, 13),
        ("REQUEST_TIMED_OUT", ApiKey::Produce, 13),
        ("OUT_OF_ORDER_SEQUENCE_NUMBER", ApiKey::Produce, 13),
        ("INVALID_TXN_STATE", ApiKey::Produce, 13),
        ("UNKNOWN_TOPIC_ID", ApiKey::Produce, 12),
        ("UNKNOWN_TOPIC_ID", ApiKey::Metadata, 12),
        ("NOT_COORDINATOR", ApiKey::InitProducerId, 5),
        ("COORDINATOR_LOAD_IN_PROGRESS", ApiKey::Heartbeat, 4),
    ];
    for (error, key, version) in cases {
        let rules = arm(&[InjectionRule::error(error)]);
        let frame = plain.request(key, version);
        assert!(rules.check(&incoming(&frame)).is_none(), "{error} {key:?}");
        assert_eq!(rules.0[0].snapshot(Time(0)).matches, 0);
    }
}

#[test]
fn internal_requests_are_hit_only_by_their_client_id() {
    let frame = PLAIN.request(ApiKey::Fetch, 17);
    let origins = [
        (RequestOrigin::Application, true),
        (RequestOrigin::OwnClient, true),
        (RequestOrigin::Administration, false),
        (RequestOrigin::Broker, false),
    ];
    for (origin, is_hit) in origins {
        let mut request = incoming(&frame);
        request.origin = origin;
        let hits = |rule| arm(&[rule]).check(&request).is_some();
        assert_eq!(hits(InjectionRule::disconnect()), is_hit, "{origin:?}");
        assert!(hits(InjectionRule::disconnect().client("shop")));
        assert!(!hits(InjectionRule::disconnect().client("broker-2")));
    }
}

#[test]
fn each_fault_has_its_action() {
    let frame = PLAIN.request(ApiKey::ApiVersions, 3);
    let run = |rule| {
        let (hit, action) = arm(&[rule]).check(&incoming(&frame)).unwrap();
        (action, hit.is_work_done)
    };
    let delayed = run(InjectionRule::delay(Duration::from_secs(2)));
    assert!(matches!(
        delayed,
        (FaultAction::Delay { delay_ms: 2_000 }, true)
    ));
    let closed = run(InjectionRule::disconnect());
    assert!(matches!(closed, (FaultAction::Disconnect, false)));
    let dropped = run(InjectionRule::drop_response());
    assert!(matches!(dropped, (FaultAction::DropResponse, true)));
    let withheld = run(InjectionRule::no_response());
    assert!(matches!(withheld, (FaultAction::WithholdResponse, true)));
}

/// The numbers of the requests that a rule hits, counted from 1.
fn hit_numbers(rule: InjectionRule, requests: u64) -> Vec<u64> {
    let (rules, frame) = (arm(&[rule]), PLAIN.request(ApiKey::Heartbeat, 4));
    let is_hit = |_: &u64| rules.check(&incoming(&frame)).is_some();
    (1..=requests).filter(is_hit).collect()
}

#[test]
fn the_schedule_picks_among_the_matches() {
    let rule = InjectionRule::disconnect;
    assert_eq!(hit_numbers(rule(), 3), [1, 2, 3]);
    assert_eq!(hit_numbers(rule().times(2), 9), [1, 2]);
    assert_eq!(hit_numbers(rule().nth(3), 9), [3]);
    assert_eq!(hit_numbers(rule().nth(3).times(2), 9), [3, 4]);
    assert_eq!(hit_numbers(rule().probability(1.0), 3), [1, 2, 3]);
    let sampled = hit_numbers(rule().probability(0.25), 4_000);
    assert!((900..1_100).contains(&sampled.len()), "{}", sampled.len());
    let limited = hit_numbers(rule().probability(0.25).times(5), 4_000);
    assert_eq!(limited, sampled[..5]);
}

#[test]
fn a_rule_ends_when_its_time_is_over() {
    let rules = arm(&[InjectionRule::disconnect().lasting(Duration::from_millis(5))]);
    assert_eq!(rules.0[0].expires_at(), Some(Time(5_000)));
    let frame = PLAIN.request(ApiKey::Heartbeat, 4);
    for (now, is_armed) in [(Time(4_999), true), (Time(5_000), false)] {
        let mut request = incoming(&frame);
        request.now = now;
        assert_eq!(rules.check(&request).is_some(), is_armed);
        let snapshot = rules.0[0].snapshot(now);
        assert_eq!((snapshot.is_armed, snapshot.matches), (is_armed, 1));
    }
}

#[test]
fn the_oldest_rule_that_hits_hides_the_request_from_later_ones() {
    let rules = arm(&[
        InjectionRule::disconnect().nth(2),
        InjectionRule::no_response(),
    ]);
    let frame = PLAIN.request(ApiKey::Heartbeat, 4);
    let hit_by = [(); 3].map(|()| rules.check(&incoming(&frame)).unwrap().0.rule);
    assert_eq!(hit_by, [2, 1, 2]);
    let snapshots = rules.0.iter().map(|rule| rule.snapshot(Time(0)));
    let counts: Vec<_> = snapshots.map(|s| (s.matches, s.hits, s.is_armed)).collect();
    assert_eq!(counts, [(2, 1, false), (2, 2, true)]);
}

#[test]
fn the_number_of_hits_is_exact_across_threads() {
    let frame = PLAIN.request(ApiKey::Heartbeat, 4);
    let rule = InjectionRule::disconnect().nth(500).times(1_000);
    for rule in [rule.clone(), rule.probability(0.5)] {
        let rules = arm(&[rule]);
        let count = || {
            (0..1_000)
                .filter_map(|_| rules.check(&incoming(&frame)))
                .count()
        };
        let total: usize = std::thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(count));
            threads.map(|thread| thread.join().unwrap()).iter().sum()
        });
        assert_eq!((total, rules.0[0].snapshot(Time(0)).hits), (1_000, 1_000));
    }
}

#[test]
fn every_preset_fires_and_ends_by_itself() {
    let frames = [ApiKey::Produce, ApiKey::OffsetCommit].map(|key| PLAIN.request(key, 9));
    for preset in presets() {
        let rules = arm(&[InjectionRule::preset(&preset.name.to_uppercase())]);
        for frame in frames.iter().cycle().take(40) {
            rules.check(&incoming(frame));
        }
        let snapshot = rules.0[0].snapshot(Time(0));
        assert_eq!(snapshot.preset.as_deref(), Some(preset.name));
        assert!(snapshot.hits > 0 && !snapshot.is_armed, "{}", preset.name);
        assert_eq!(resolve_rule(&snapshot.rule), Ok(snapshot.rule));
    }
}

#[test]
fn selectors_narrow_a_preset_and_a_schedule_overrides_it() {
    let resolved = |rule| {
        let rule = resolve_rule(&rule).unwrap();
        format!("{}: {}", rule.description(), rule.schedule.description())
    };
    let commit = || InjectionRule::preset("commit-unknown");
    let election = || InjectionRule::preset("leader-election");
    #[rustfmt::skip]
    let cases = [
        (commit(), "a lost response on OffsetCommit or EndTxn: once"),
        (commit().group("g").nth(4), "a lost response on OffsetCommit, group g: on match 4"),
        (commit().transactional_id("x").times(2), "a lost response on EndTxn, transactional id x: 2 times"),
        (election().api("fetch").lasting(Duration::from_secs(9)), "NOT_LEADER_OR_FOLLOWER on Fetch: for 9 s"),
        (election().probability(0.5), "NOT_LEADER_OR_FOLLOWER on Produce: with probability 0.5, until removed"),
    ];
    for (rule, expected) in cases {
        assert_eq!(resolved(rule), expected);
    }
}
