//! The fields of Fetch and ListOffsets responses other than records, checked against Apache Kafka 4.4.

use klar_protocol::messages::fetch::{FetchRequest, FetchResponse, PartitionData};
use klar_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use crate::rig::{TestBroker, ask, fetch_request};

fn fetched(rig: &mut TestBroker, request: &FetchRequest) -> PartitionData {
    let connection = rig.connect();
    let mut response = ask!(rig, connection, Fetch, 12, request, FetchResponse);
    response.responses.remove(0).partitions.remove(0)
}

#[test]
fn only_read_committed_gets_a_list_of_aborted_transactions() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    rig.produce("t", 0, &["a"]);
    for (level, partition, offset, listed) in [
        (0, 0, 0, false),
        (0, 0, 1, false),
        (1, 0, 0, true),
        (1, 0, 1, true),
        (1, 0, 9, false),
        (0, 7, 0, true),
    ] {
        let mut request = fetch_request("t", partition, offset);
        request.isolation_level = level;
        let aborted = fetched(&mut rig, &request).aborted_transactions;
        assert_eq!(aborted.is_some(), listed, "{level} {partition} {offset}");
    }
}

#[test]
fn a_fetch_out_of_range_has_no_log_offsets() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    rig.produce("t", 0, &["a", "b"]);
    for (offset, error, high_watermark, log_start) in [(2, 0, 2, 0), (3, 1, -1, -1)] {
        let found = fetched(&mut rig, &fetch_request("t", 0, offset));
        assert_eq!(found.error_code, error);
        assert_eq!(found.high_watermark, high_watermark);
        assert_eq!(found.last_stable_offset, high_watermark);
        assert_eq!(found.log_start_offset, log_start);
    }
}

#[test]
fn kip_320_a_fetch_with_a_future_epoch_gets_no_current_leader() {
    let mut rig = TestBroker::new();
    let id = rig.create("t", 1, &[]);
    let connection = rig.connect();
    let mut request = fetch_request("", 0, 0);
    request.topics[0].topic_id = id;
    request.topics[0].partitions[0].current_leader_epoch = 4;
    let response = ask!(rig, connection, Fetch, 18, request, FetchResponse);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 75, "UNKNOWN_LEADER_EPOCH");
    assert_eq!(partition.current_leader.leader_id, -1);
    assert_eq!(response.node_endpoints, []);
}

/// Where the partition begins, and in which leader epoch.
fn beginning(rig: &mut TestBroker) -> (i64, i32) {
    let connection = rig.connect();
    let request = ListOffsetsRequest {
        topics: vec![ListOffsetsTopic {
            name: "t".to_owned(),
            partitions: vec![ListOffsetsPartition {
                timestamp: -2,
                current_leader_epoch: -1,
                ..ListOffsetsPartition::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    let response = ask!(
        rig,
        connection,
        ListOffsets,
        8,
        request,
        ListOffsetsResponse
    );
    let found = &response.topics[0].partitions[0];
    (found.offset, found.leader_epoch)
}

#[test]
fn an_empty_partition_begins_in_the_epoch_of_its_leader() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[("retention.ms", "1000")]);
    assert_eq!(beginning(&mut rig), (0, 0));
    rig.produce("t", 0, &["a"]);
    assert_eq!(beginning(&mut rig), (0, 0));
    rig.pass_ms(60_000);
    assert_eq!(beginning(&mut rig), (1, 0), "retention emptied it");
}
