//! DescribeQuorum and ListPartitionReassignments: what only the controller knows.

use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use klar_inspect::{QuorumReplica, QuorumSnapshot};
use klar_state::quorum::METADATA_TOPIC;
use klar_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, PartitionResult, ReplicaState,
    TopicData,
};
use klar_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::topics::replication_factor;
use super::{Asking, Read, Reading, Written, broker_ids, offset};
use crate::findings::{Findings, Place, update};

/// How long the controller may take, milliseconds. Other questions wait behind this one.
const CONTROLLER_MS: i32 = 3_000;

pub fn ask_quorum(_: &mut Findings, asking: Asking<'_>) -> Written {
    let topic = TopicData {
        topic_name: METADATA_TOPIC.to_owned(),
        partitions: vec![PartitionData::default()],
    };
    let request = DescribeQuorumRequest {
        topics: vec![topic],
    };
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_quorum(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = DescribeQuorumResponse::decode(&mut reading.reader, reading.version)?;
    reading.fails(answer.error_code);
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    let described = partitions.find(|partition| reading.accepts(partition.error_code));
    update(&mut found.quorum, described.map(quorum), &mut found.changes);
    Ok(())
}

fn quorum(described: &PartitionResult) -> QuorumSnapshot {
    let mut voters = described.current_voters.iter();
    let leader = voters.find(|voter| voter.replica_id == described.leader_id);
    let log_end = leader.and_then(|leader| offset(leader.log_end_offset));
    // The leader reports its own clock as its last fetch, so this machine's clock does not matter.
    let age_ms = |at_ms: i64| {
        let leader = leader.filter(|_| at_ms >= 0)?;
        u64::try_from(leader.last_fetch_timestamp.saturating_sub(at_ms)).ok()
    };
    let replica = |state: &ReplicaState, voter| QuorumReplica {
        broker: BrokerId(state.replica_id),
        voter,
        log_end: offset(state.log_end_offset).unwrap_or(Offset::NONE),
        lag: log_end
            .zip(offset(state.log_end_offset))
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
        leader: Some(BrokerId(described.leader_id)).filter(|id| id.0 >= 0),
        epoch: LeaderEpoch(described.leader_epoch),
        high_watermark: offset(described.high_watermark).unwrap_or(Offset::NONE),
        log_end: log_end.unwrap_or(Offset::NONE),
        log_start: Offset::NONE,
        snapshot: None,
        replicas,
    }
}

pub fn ask_moves(_: &mut Findings, asking: Asking<'_>) -> Written {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: CONTROLLER_MS,
        topics: None,
    };
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_moves(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = ListPartitionReassignmentsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    if reading.fails(answer.error_code) {
        return Ok(());
    }
    let mut ended = std::mem::take(&mut found.moving);
    for topic in &answer.topics {
        for one in &topic.partitions {
            let place = (topic.name.clone(), PartitionIndex(one.partition_index));
            if found.partition(&place.0, place.1).is_some() {
                show_move(found, &place, &one.adding_replicas, &one.removing_replicas);
                ended.remove(&place);
                found.moving.insert(place);
            }
        }
    }
    for place in &ended {
        show_move(found, place, &[], &[]);
    }
    Ok(())
}

fn show_move(found: &mut Findings, (name, index): &Place, adding: &[i32], removing: &[i32]) {
    found.edit(name, *index, |partition| {
        (partition.adding, partition.removing) = (broker_ids(adding), broker_ids(removing));
    });
    if let Some(topic) = found.topics.get_mut(name)
        && topic.replication_factor != replication_factor(topic)
    {
        Arc::make_mut(topic).replication_factor = replication_factor(topic);
    }
}
