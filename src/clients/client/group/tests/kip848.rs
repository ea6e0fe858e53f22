//! Tests of the KIP-848 rebalance protocol.

use klar_base::ids::BrokerId;
use klar_protocol::{ApiKey, ErrorCode};

use super::super::*;
use super::harness::GroupHarness;
use crate::tests::{MockCluster, client_config, fill};

fn config(id: &str) -> GroupConsumerConfig {
    GroupConsumerConfig {
        reset: OffsetReset::Earliest,
        protocol: GroupProtocol::Consumer {
            member_id: id.to_owned(),
            assignor: None,
        },
        ..GroupConsumerConfig::new(client_config(), "g", &["t"])
    }
}

fn harness() -> GroupHarness {
    let mut cluster = MockCluster::new(2, "t", 4);
    fill(&mut cluster, "t", 4, 10);
    GroupHarness::new(cluster)
}

fn all_read(harness: &GroupHarness) -> usize {
    harness.members.iter().map(|s| s.records.len()).sum()
}

fn assert_each_once(harness: &GroupHarness, count: usize) {
    let mut all: Vec<_> = harness
        .members
        .iter()
        .flat_map(|s| s.records.clone())
        .collect();
    all.sort();
    all.dedup();
    assert_eq!((all.len(), all_read(harness)), (count, count));
}

/// C4: no member gets a partition before its previous owner has confirmed the revocation.
fn check_nobody_shares(harness: &GroupHarness) {
    let mut owned: Vec<i32> = (0..harness.members.len())
        .filter(|n| harness.members[*n].member.is_some())
        .flat_map(|n| harness.owned(n))
        .collect();
    let count = owned.len();
    owned.sort_unstable();
    owned.dedup();
    assert_eq!(owned.len(), count, "a partition with two owners");
}

#[test]
fn a_lone_member_joins_reads_commits_and_leaves() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.until("all is read and committed", |s| {
        all_read(s) == 40 && s.member(0).is_committed()
    });
    assert_eq!(stage.member(0).member_id(), "a");
    assert_eq!(stage.member(0).generation(), 1);
    let subscribed = stage.cluster.group.kip848.subscribed.clone();
    assert_eq!(subscribed, Some((vec!["t".to_owned()], None)));
    assert_eq!(stage.cluster.group.committed[&("t".to_owned(), 3)], 10);
    let now = stage.now;
    stage.member(0).close(now);
    stage.until("it left", |s| s.state(0) == MemberState::Closed);
    assert!(stage.cluster.group.kip848.members.is_empty());
}

#[test]
fn partitions_change_hands_one_after_the_other() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.until("one has all", |s| s.owned(0).len() == 4);
    stage.add(config("b"));
    stage.until("both have two", |s| {
        check_nobody_shares(s);
        s.owned(0).len() == 2 && s.owned(1).len() == 2
    });
    stage.until("all is read", |s| all_read(s) == 40);
    stage.add(config("c"));
    stage.until("all three have some", |s| {
        check_nobody_shares(s);
        (0..3).all(|n| !s.owned(n).is_empty())
    });
    let now = stage.now;
    stage.member(1).close(now);
    stage.until("two have all", |s| {
        check_nobody_shares(s);
        s.owned(0).len() + s.owned(2).len() == 4
    });
    fill(&mut stage.cluster, "t", 4, 1);
    stage.until("the rest is read", |s| all_read(s) == 44);
    assert_each_once(&stage, 44);
    let revoked = |event: &GroupEvent| matches!(event, GroupEvent::Revoked { .. });
    assert!(stage.members[0].events.iter().any(revoked));
}

#[test]
fn a_member_gives_up_only_what_it_has_processed() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.members[0].prompt = false;
    stage.until("it holds records", |s| !s.members[0].held.is_empty());
    stage.add(config("b"));
    stage.for_ms(20_000);
    assert_eq!(stage.state(0), MemberState::Revoking);
    assert!(stage.owned(1).is_empty());
    stage.members[0].prompt = true;
    stage.until("both have two", |s| {
        s.owned(0).len() == 2 && s.owned(1).len() == 2
    });
    stage.until("all is read", |s| all_read(s) == 40);
    assert_each_once(&stage, 40);
}

#[test]
fn crashed_member_is_removed_when_its_session_expires() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.add(config("b"));
    stage.until("both have two", |s| {
        s.owned(0).len() == 2 && s.owned(1).len() == 2
    });
    stage.crash(1);
    stage.until("one has all", |s| s.owned(0).len() == 4);
    assert_eq!(stage.cluster.group.left, ["b"]);
}

#[test]
fn a_fenced_member_loses_everything_and_joins_again() {
    for error in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
        let mut stage = harness();
        stage.add(config("a"));
        stage.until("it has all", |s| {
            all_read(s) == 40 && s.member(0).is_committed()
        });
        let key = ApiKey::ConsumerGroupHeartbeat;
        stage.cluster.group.errors.insert(key, [error].into());
        let lost = |event: &GroupEvent| matches!(event, GroupEvent::Lost { partitions } if partitions.len() == 4);
        stage.until("it lost them", |s| s.members[0].events.iter().any(lost));
        stage.until("it has them again", |s| s.owned(0).len() == 4);
        stage.for_ms(10_000);
        assert_eq!(stage.member(0).member_id(), "a");
        assert_each_once(&stage, 40);
    }
}

#[test]
fn the_coordinator_moves_and_nobody_joins_again() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.until("it reads", |s| all_read(s) == 40);
    let epoch = stage.member(0).generation();
    stage.cluster.group.broker = 2;
    stage.until("it found it", |s| {
        s.member(0).coordinator() == Some(BrokerId(2))
    });
    stage.for_ms(5_000);
    assert_eq!(stage.member(0).generation(), epoch);
    assert_eq!(stage.owned(0).len(), 4);
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut stage = harness();
    for (n, id) in ["a", "b"].into_iter().enumerate() {
        stage.add(GroupConsumerConfig {
            instance_id: Some(format!("i{n}")),
            ..config(id)
        });
    }
    stage.until("both have two", |s| {
        s.owned(0).len() == 2 && s.owned(1).len() == 2
    });
    let had = stage.owned(1);
    let now = stage.now;
    stage.member(1).close(now);
    stage.until("it went", |s| s.state(1) == MemberState::Closed);
    stage.add(GroupConsumerConfig {
        instance_id: Some("i1".to_owned()),
        ..config("c")
    });
    stage.until("it is back", |s| s.owned(2).len() == 2);
    assert_eq!(stage.owned(2), had);
    assert_eq!(stage.owned(0).len(), 2);
    assert!(stage.cluster.group.left.is_empty());
}

#[test]
fn the_coordinator_matches_the_pattern_and_names_come_by_id() {
    let mut stage = harness();
    stage.add(GroupConsumerConfig {
        subscription: GroupSubscription::Pattern("t|u".to_owned()),
        ..config("a")
    });
    stage.until("all is read", |s| all_read(s) == 40);
    let subscribed = stage.cluster.group.kip848.subscribed.clone();
    assert_eq!(subscribed, Some((vec![], Some("t|u".to_owned()))));
}

#[test]
fn an_id_that_never_gets_a_name_holds_up_no_other_topic() {
    let mut stage = harness();
    stage.add(config("a"));
    stage.until("all is read", |s| all_read(s) == 40);
    stage.cluster.add_partitions("t", 1);
    let (now, deleted) = (stage.now, klar_base::ids::TopicId([0xee; 16]));
    let member = stage.members[0].member.as_mut().unwrap();
    member.links_mut().want_topic_id(now, deleted);
    stage.until("it knows of the fifth partition", |s| {
        let member = s.members[0].member.as_ref().unwrap();
        member.cluster().topics["t"].partitions.len() == 5
    });
}

#[test]
fn fatal_error_fails_the_member() {
    for error in [
        ErrorCode::UnsupportedAssignor,
        ErrorCode::UnreleasedInstanceId,
        ErrorCode::GroupMaxSizeReached,
        ErrorCode::InvalidRequest,
    ] {
        let mut stage = harness();
        let key = ApiKey::ConsumerGroupHeartbeat;
        stage.cluster.group.errors.insert(key, [error].into());
        stage.add(config("a"));
        stage.until("it failed", |s| s.state(0) == MemberState::Failed);
    }
}

#[test]
fn unanswered_heartbeat_is_resent_in_full() {
    for error in [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::NotCoordinator,
    ] {
        let mut stage = harness();
        let key = ApiKey::ConsumerGroupHeartbeat;
        stage
            .cluster
            .group
            .errors
            .insert(key, [error, error, ErrorCode::None, error].into());
        stage.add(config("a"));
        stage.until("all is read", |s| all_read(s) == 40);
        stage.until("its coordinator knows what it has", |s| {
            s.cluster.group.kip848.members["a"].owned.len() == 4
        });
    }
}

/// The new coordinator may have lost what its predecessor sent to the member.
#[test]
fn rediscovered_coordinator_receives_the_owned_partitions() {
    let mut stage = harness();
    stage.add(config("a"));
    let knows = |s: &mut GroupHarness| s.cluster.group.kip848.members["a"].owned.len() == 4;
    stage.until("all is read and known", |s| all_read(s) == 40 && knows(s));
    let member = stage.cluster.group.kip848.members.get_mut("a").unwrap();
    member.owned.clear();
    let moved = [ErrorCode::NotCoordinator];
    let errors = &mut stage.cluster.group.errors;
    errors.insert(ApiKey::OffsetCommit, moved.into());
    fill(&mut stage.cluster, "t", 4, 1);
    stage.until("it is told again", knows);
}
