//! The end offsets of leader epochs after leaders changed and nothing was written, checked against Apache Kafka 4.4.

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_protocol::messages::fetch::FetchResponse;
use klar_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};

use crate::cluster::TestCluster;
use crate::rig::{ask, fetch_request};

/// Where a partition's leader says that an epoch ended.
fn end_of_epoch(cluster: &mut TestCluster, leader: BrokerId, leader_epoch: i32) -> (i32, i64) {
    let client = cluster.connect(leader);
    let request = OffsetForLeaderEpochRequest {
        topics: vec![OffsetForLeaderTopic {
            topic: "t".to_owned(),
            partitions: vec![OffsetForLeaderPartition {
                partition: 0,
                current_leader_epoch: -1,
                leader_epoch,
            }],
        }],
        ..OffsetForLeaderEpochRequest::default()
    };
    let response = ask!(
        cluster,
        client,
        OffsetForLeaderEpoch,
        4,
        request,
        OffsetForLeaderEpochResponse
    );
    let end = &response.topics[0].partitions[0];
    assert_eq!(end.error_code, 0);
    (end.leader_epoch, end.end_offset)
}

/// Moves the leadership to another broker, and makes the old leader follow it.
fn change_leader(cluster: &mut TestCluster) -> (BrokerId, i32) {
    let led = cluster.leader(BrokerId(1), "t").unwrap();
    let other = BrokerId(1 + led.0 % 3);
    cluster.kill(led);
    cluster.wait_for("another leader", |c| {
        c.leader(other, "t").is_some_and(|now| now != led)
    });
    cluster.start(led);
    cluster.wait_until_all_live();
    cluster.wait_for("all are in sync again", |c| {
        let partition = c.partition(other, "t");
        partition.is_some_and(|p| p.isr_nodes.len() == 3)
    });
    let partition = cluster.partition(other, "t").unwrap();
    (BrokerId(partition.leader_id), partition.leader_epoch)
}

/// librdkafka takes −1 for a truncation and reads the partition again from its start.
#[test]
fn an_epoch_in_which_nothing_was_written_ended_where_the_next_began() {
    let mut cluster = TestCluster::new(3, Durability::Os);
    cluster.wait_until_all_live();
    cluster.create(BrokerId(1), "t", 3);
    cluster.wait_for("a leader", |c| c.leader(BrokerId(1), "t").is_some());
    change_leader(&mut cluster);
    let (leader, newest) = change_leader(&mut cluster);
    for epoch in 0..newest {
        assert_eq!(end_of_epoch(&mut cluster, leader, epoch), (epoch, 0));
    }
    assert_eq!(cluster.produce(leader, "t", &["a", "b"]), (0, 0));
    let written = newest;
    change_leader(&mut cluster);
    let (leader, newest) = change_leader(&mut cluster);
    assert!(newest > written + 1);
    for more in [0, 1] {
        for epoch in written..newest {
            assert_eq!(end_of_epoch(&mut cluster, leader, epoch), (written, 2));
        }
        let end = 2 + more;
        assert_eq!(end_of_epoch(&mut cluster, leader, newest), (newest, end));
        assert_eq!(end_of_epoch(&mut cluster, leader, newest + 1), (-1, -1));
        assert_eq!(cluster.produce(leader, "t", &["c"]), (0, end));
    }
    // A fetch compares by the same rules.
    for (last, diverging) in [(written, (-1, -1)), (newest - 1, (written, 2))] {
        let client = cluster.connect(leader);
        let mut request = fetch_request("t", 0, 2);
        request.topics[0].partitions[0].last_fetched_epoch = last;
        let response = ask!(cluster, client, Fetch, 12, request, FetchResponse);
        let partition = &response.responses[0].partitions[0];
        let found = &partition.diverging_epoch;
        assert_eq!(partition.error_code, 0);
        assert_eq!((found.epoch, found.end_offset), diverging);
    }
}
