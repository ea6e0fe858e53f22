//! Tests that a consumer stays within its budget, and that its partitions take turns.

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use klar_protocol::records::BatchBuilder;

use super::budget::{IN_FLIGHT_BYTES, WAITING_BYTES, response_bytes};
use super::{Consumer, ConsumerConfig, ConsumerEvent, OffsetSpec};
use crate::tests::{ClientRig, MockCluster, client_config};

pub const PARTITIONS: usize = 70;

/// Each partition of `t` has two batches with one record of 1 MB.
pub fn large_cluster() -> MockCluster {
    let batch = |offset| {
        let mut batch = BatchBuilder::new().base(Offset(offset), LeaderEpoch(0));
        batch.push(0, None, Some(&vec![0; 1_000_000][..]), &[]);
        batch.build().unwrap()
    };
    let mut cluster = MockCluster::new(3, "t", PARTITIONS);
    let logs = vec![vec![batch(0), batch(1)]; PARTITIONS];
    cluster.topics.insert("t".to_owned(), logs);
    cluster
}

#[test]
fn a_slow_caller_costs_only_the_budget_and_gets_every_partition_in_turn() {
    let mut rig = ClientRig::new(large_cluster());
    rig.cluster.only_leader = Some(1);
    let mut consumer = Consumer::new(ConsumerConfig::new(client_config()));
    for partition in 0..PARTITIONS as i32 {
        let start = OffsetSpec::Offset(Offset(0));
        consumer.assign(rig.now, "t", PartitionIndex(partition), start);
    }

    let mut offsets = Vec::new();
    // The last response may be filled up with second batches.
    while offsets.len() < PARTITIONS - 6 {
        let event = rig.run(&mut consumer, |consumer| {
            let queued = consumer.events.iter().map(|event| match event {
                ConsumerEvent::Records(fetched) => fetched.batches.len(),
                other => panic!("{other:?}"),
            });
            assert!(queued.sum::<usize>() <= WAITING_BYTES + IN_FLIGHT_BYTES);
            consumer.poll_event()
        });
        if let ConsumerEvent::Records(fetched) = event {
            offsets.push(fetched.from);
        }
    }

    // No partition got its second batch while others waited for their first.
    assert_eq!(offsets, [Offset(0); PARTITIONS - 6]);
}

#[test]
fn brokers_share_the_budget_for_responses() {
    const MIB: i32 = 1024 * 1024;
    assert_eq!(response_bytes(8 * MIB, 1), 8 * MIB);
    assert_eq!(response_bytes(8 * MIB, 24), MIB);
    assert_eq!(response_bytes(50 * MIB, 2), 25 * MIB);
}
