//! A quiet cluster rests, and that costs no broker its place (R1) and no failover any time (R2).

use klar_base::ids::{BrokerId, Time};
use klar_broker::RestStatus::{Busy, Quiet, Resting};
use klar_broker::{MAX_REST_MS, RestAgreement};
use klar_model::EventKind;

use crate::cluster::TestCluster;
use crate::stalls::failover_events;

const HOUR_MS: i64 = 3_600_000;
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

/// Three brokers with the topic `orders`, which have been idle for so long. Followers may lag for much less than a rest.
fn idle_cluster(idle_ms: i64, may_rest: bool) -> TestCluster {
    let mut cluster = TestCluster::with_settings(&[("replica.lag.time.max.ms", "600")]);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "orders", 3);
    cluster.pass_ms(1_000);
    cluster.emitted.clear();

    cluster
        .rests
        .set_required_brokers(cluster.now, may_rest.then_some(BROKERS.len()));
    cluster.pass_ms(idle_ms);
    cluster.wait_for("a rest", |cluster| {
        cluster.rests.rest_end().is_some() == may_rest
    });
    cluster
}

fn ms_until_fenced(cluster: &mut TestCluster, broker: BrokerId) -> i64 {
    let began = cluster.now;
    let is_fenced = |kind: &EventKind| matches!(kind, EventKind::BrokerFenced { subject, .. } if *subject == broker);
    cluster.wait_for("the fencing", |cluster| {
        cluster.emitted.iter().any(|(_, kind)| is_fenced(kind))
    });
    cluster.now.as_ms() - began.as_ms()
}

#[test]
fn resting_brokers_exchange_one_round_of_requests_per_rest() {
    let mut cluster = idle_cluster(10_000, true);
    let requests = |cluster: &mut TestCluster| -> u64 {
        BROKERS
            .iter()
            .map(|id| cluster.snapshot(*id).totals.requests)
            .sum()
    };

    let before = requests(&mut cluster);
    cluster.pass_ms(10 * MAX_REST_MS);

    // Two brokers each send a heartbeat, a fetch of the metadata and a fetch of the partition.
    assert_eq!(requests(&mut cluster) - before, 10 * 6);
}

#[test]
fn a_write_after_any_idle_time_finds_all_followers_in_sync() {
    for may_rest in [true, false] {
        let mut cluster = idle_cluster(0, may_rest);
        let leader = cluster.leader(BrokerId(1), "orders").unwrap();

        for offset in 0..40 {
            cluster.pass_ms(1_900 + 173 * offset);
            let sent = cluster.now;
            assert_eq!(cluster.produce(leader, "orders", &["a"]), (0, offset));
            assert!(cluster.now <= sent.plus_ms(10), "record {offset}");
            assert_eq!(cluster.rests.rest_end(), None);
        }
        let events = failover_events(&cluster);
        assert!(events.is_empty(), "{events:?}");
    }
}

#[test]
fn a_kill_after_an_hour_of_rest_is_noticed_as_soon_as_without_one() {
    let [rested_ms, awake_ms] = [(HOUR_MS, true), (0, false)].map(|(idle_ms, may_rest)| {
        let mut cluster = idle_cluster(idle_ms, may_rest);
        assert!(failover_events(&cluster).is_empty());

        let controller = cluster.metadata(BrokerId(1), "orders").controller_id;
        let victim = BrokerId(1 + controller % 3);
        cluster.kill(victim);
        ms_until_fenced(&mut cluster, victim)
    });
    assert_eq!(rested_ms, awake_ms);
}

#[test]
fn any_broker_that_dies_during_a_rest_is_fenced_within_a_second() {
    for victim in BROKERS {
        let mut cluster = idle_cluster(13_000, true);
        cluster.kill(victim);
        assert!(ms_until_fenced(&mut cluster, victim) < 1_000);
    }
}

#[test]
fn a_broker_that_hangs_during_a_rest_is_fenced_also_after_the_machine_slept() {
    for victim in BROKERS {
        let mut cluster = idle_cluster(10_000, true);
        cluster.stall_ms(HOUR_MS);
        cluster.wait_for("the next rest", |cluster| {
            cluster.rests.rest_end().is_some()
        });
        assert!(failover_events(&cluster).is_empty());

        // A hung controller must be replaced first.
        cluster.hung = Some(victim);
        assert!(ms_until_fenced(&mut cluster, victim) < MAX_REST_MS + 4_000);
        assert_eq!(cluster.rests.rest_end(), None);
    }
}

#[test]
fn a_snapshot_shows_when_a_resting_voter_really_fetched() {
    let mut cluster = idle_cluster(10_000, true);
    let end = cluster.rests.rest_end().unwrap();
    cluster.pass_ms(end.as_ms() - cluster.now.as_ms() - 500);

    let controller = BrokerId(cluster.metadata(BrokerId(1), "orders").controller_id);
    let voters = cluster.snapshot(controller).quorum.replicas;
    let waiting = voters.iter().filter(|voter| voter.fetched_ms > Some(4_000));
    assert_eq!(waiting.count(), 2, "{voters:?}");
}

#[test]
fn each_rest_needs_a_new_report_from_every_broker() {
    let mut agreement = RestAgreement::default();
    agreement.set_required_brokers(Time::from_ms(0), Some(2));

    for (ms, broker, status, end_ms) in [
        (1_000, 1, Quiet, None),
        (1_999, 2, Quiet, None),
        (2_000, 2, Quiet, Some(7_000)),
        (2_001, 1, Quiet, Some(7_000)),
        (3_000, 1, Busy, None),
        (3_001, 2, Resting, None),
        (5_000, 1, Quiet, None),
        (5_001, 2, Quiet, Some(10_001)),
        (10_001, 1, Quiet, None),
        (60_000, 1, Quiet, None),
    ] {
        agreement.report(Time::from_ms(ms), BrokerId(broker), status);
        assert_eq!(agreement.rest_end(), end_ms.map(Time::from_ms), "{ms} ms");
    }
}
