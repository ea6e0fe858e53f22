//! DescribeQuorum and ListPartitionReassignments: what only the controller knows.

use std::sync::Arc;

use klar_base::METADATA_TOPIC;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use klar_model::{QuorumReplica, QuorumSnapshot};
use klar_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, PartitionResult, ReplicaState,
    TopicData,
};
use klar_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::topics::replication_factor;
use super::{
    ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder, broker_ids, valid_offset,
};
use crate::model::{RemoteClusterModel, TopicPartitionKey, update};

/// How long the controller may take. Other probes on the connection wait behind this one.
const CONTROLLER_TIMEOUT_MS: i32 = 3_000;

pub fn request_quorum(_: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    let topic = TopicData {
        topic_name: METADATA_TOPIC.to_owned(),
        partitions: vec![PartitionData::default()],
    };
    let request = DescribeQuorumRequest {
        topics: vec![topic],
    };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_quorum(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response = DescribeQuorumResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.record_error(response.error_code);
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let described = partitions.find(|partition| decoder.record_item_code(partition.error_code));
    update(
        &mut model.quorum,
        described.map(to_quorum_snapshot),
        &mut model.changes,
    );
    Ok(())
}

fn to_quorum_snapshot(described: &PartitionResult) -> QuorumSnapshot {
    let mut voters = described.current_voters.iter();
    let leader = voters.find(|voter| voter.replica_id == described.leader_id);
    let log_end = leader.and_then(|leader| valid_offset(leader.log_end_offset));
    // The leader reports its own clock as its last fetch, so this machine's clock does not matter.
    let age_ms = |at_ms: i64| {
        let leader = leader.filter(|_| at_ms >= 0)?;
        u64::try_from(leader.last_fetch_timestamp.saturating_sub(at_ms)).ok()
    };
    let replica = |state: &ReplicaState, voter| QuorumReplica {
        broker: BrokerId(state.replica_id),
        voter,
        log_end: valid_offset(state.log_end_offset).unwrap_or(Offset::NONE),
        lag: log_end
            .zip(valid_offset(state.log_end_offset))
            .and_then(|(end, has)| u64::try_from(end - has).ok()),
        fetched_ms: age_ms(state.last_fetch_timestamp),
        caught_up_ms: age_ms(state.last_caught_up_timestamp),
    };
    let voters = described
        .current_voters
        .iter()
        .map(|state| replica(state, true));
    let observers = described
        .observers
        .iter()
        .map(|state| replica(state, false));
    let mut replicas: Vec<QuorumReplica> = voters.chain(observers).collect();
    replicas.sort_by_key(|replica| (!replica.voter, replica.broker));
    QuorumSnapshot {
        sessions: Vec::new(),
        leader: Some(BrokerId(described.leader_id)).filter(|id| id.0 >= 0),
        epoch: LeaderEpoch(described.leader_epoch),
        high_watermark: valid_offset(described.high_watermark).unwrap_or(Offset::NONE),
        log_end: log_end.unwrap_or(Offset::NONE),
        log_start: Offset::NONE,
        snapshot: None,
        replicas,
    }
}

pub fn request_reassignments(
    _: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: CONTROLLER_TIMEOUT_MS,
        topics: None,
    };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_reassignments(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response =
        ListPartitionReassignmentsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    if decoder.record_error(response.error_code) {
        return Ok(());
    }
    let mut ended = std::mem::take(&mut model.reassigning);
    for topic in &response.topics {
        for one in &topic.partitions {
            let key = (topic.name.clone(), PartitionIndex(one.partition_index));
            if model.partition(&key.0, key.1).is_some() {
                set_reassignment(model, &key, &one.adding_replicas, &one.removing_replicas);
                ended.remove(&key);
                model.reassigning.insert(key);
            }
        }
    }
    for key in &ended {
        set_reassignment(model, key, &[], &[]);
    }
    Ok(())
}

fn set_reassignment(
    model: &mut RemoteClusterModel,
    (name, index): &TopicPartitionKey,
    adding: &[i32],
    removing: &[i32],
) {
    model.edit_partition(name, *index, |partition| {
        (partition.adding, partition.removing) = (broker_ids(adding), broker_ids(removing));
    });
    if let Some(topic) = model.topics.get_mut(name)
        && topic.replication_factor != replication_factor(topic)
    {
        Arc::make_mut(topic).replication_factor = replication_factor(topic);
    }
}
