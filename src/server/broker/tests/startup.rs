//! A cluster that starts as a whole gives each partition its preferred leader.

use klar_base::ids::{BrokerId, ConnectionId};

use crate::cluster::TestCluster;
use crate::strict::STRICT;

const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const TOPICS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Stops all brokers, starts them together, and waits until none of them is starting any more.
fn restarted(settings: &[(&str, &str)], end: fn(&mut TestCluster, BrokerId)) -> TestCluster {
    let mut cluster = TestCluster::with_settings(settings);
    cluster.wait_until_all_live();
    for topic in TOPICS {
        cluster.create(BrokerId(1), topic, 3);
    }
    cluster.pass_ms(100);
    for id in BROKERS {
        end(&mut cluster, id);
    }
    for id in BROKERS {
        cluster.start(id);
        cluster.with(id, |broker, _| broker.start_with_cluster(3));
    }
    let began = cluster.now;
    for id in BROKERS {
        cluster.wait_for("the start is over", |cluster| {
            let mut is_starting = true;
            cluster.with(id, |broker, _| {
                is_starting = broker.is_starting_with_cluster()
            });
            !is_starting
        });
    }
    assert!(cluster.now < began.plus_ms(1_500), "no deadline ended it");
    cluster
}

fn topics_led_by_others(cluster: &mut TestCluster, seen_from: BrokerId) -> usize {
    let partitions = TOPICS.map(|topic| cluster.partition(seen_from, topic).unwrap());
    let others = partitions
        .iter()
        .filter(|p| p.leader_id != p.replica_nodes[0]);
    others.count()
}

#[test]
fn preferred_leaders_lead_when_the_start_is_over() {
    for end in [TestCluster::stop, TestCluster::kill] {
        let mut cluster = restarted(&[], end);
        for id in BROKERS {
            assert_eq!(topics_led_by_others(&mut cluster, id), 0);
        }
    }
}

#[test]
fn the_last_start_counts_the_replicas_that_were_found_and_no_later_ones() {
    let mut cluster = restarted(&[], TestCluster::kill);
    let id = BrokerId(2);
    cluster.kill(id);
    cluster.start(id);
    let expected = "Unclean shutdown: the metadata log and 6 replicas opened";
    let is_counted =
        |cluster: &mut TestCluster| cluster.snapshot(id).broker.recovery.starts_with(expected);
    cluster.wait_for("its logs are open", is_counted);
    cluster.pass_ms(10_000);
    cluster.create(BrokerId(1), "later", 3);
    cluster.pass_ms(100);
    assert!(is_counted(&mut cluster));
}

#[test]
fn leaders_stay_where_automatic_rebalancing_is_off_or_the_cluster_is_strict() {
    let off = [("auto.leader.rebalance.enable", "false")];
    let strict = [STRICT, ("controller.quorum.election.backoff.max.ms", "100")];
    for settings in [&off[..], &strict] {
        // After a kill, the election of the best log already chooses the preferred one among equals.
        let mut cluster = restarted(settings, TestCluster::stop);
        cluster.pass_ms(5_000);
        assert!(topics_led_by_others(&mut cluster, BrokerId(1)) > 0);
    }
}

#[test]
fn a_single_broker_that_comes_back_later_waits_for_the_regular_check() {
    let mut cluster = restarted(&[], TestCluster::kill);
    let leader = cluster.leader(BrokerId(1), "a").unwrap();
    cluster.kill(leader);
    cluster.pass_ms(1_000);
    cluster.start(leader);
    cluster.pass_ms(5_000);
    let partition = cluster.partition(leader, "a").unwrap();
    assert_eq!(partition.isr_nodes.len(), 3);
    assert_ne!(partition.leader_id, leader.0);
}

#[test]
fn a_clean_stop_leaves_no_wakeup_pending() {
    let mut cluster = TestCluster::standalone();
    cluster.with(BrokerId(1), |broker, _| broker.stop_background_io());
    cluster.pass_ms(2);

    cluster.with(BrokerId(1), |broker, now| {
        broker.queue_fetch_wakeup(ConnectionId(1));
        broker.shut_down_cleanly(now);
        broker.check_invariants();
    });
}
