//! TxnOffsetCommit (28): a transaction commits how far a group has read, together with what it wrote (KIP-98).
//!
//! The offsets are pending until the transaction's marker is in the group's partition of `__consumer_offsets`. Before they
//! are written, that partition has to belong to the transaction: from version 5 on this request adds it (KIP-890), before
//! that the client did with AddOffsetsToTxn. Generation, member and instance are checked from version 3 on (KIP-447), and
//! topics are named by id from version 6 on.
//!
//! Differs from Apache Kafka: in nothing.

use super::offset_commit::{outcome, sorted_commits, told};
use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::answers::{GroupAnswer, refusal_code};
use crate::coordinators::groups::NotHere;
use crate::joining::{ClientKnows, Transactional};
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_state::group::{CommitAs, OFFSETS_TOPIC};
use klar_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klar_wire::messages::txn_offset_commit::TxnOffsetCommitRequest;
use klar_wire::{ErrorCode, Reader};

/// First version that names topics by id, and that knows member epochs.
const BY_ID: i16 = 6;
/// Offsets have no sequence numbers.
const NO_SEQUENCE: i32 = -1;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let mut request = TxnOffsetCommitRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let newest = asked.version >= BY_ID;
    let offsets = offsets(&mut request);
    let (response, commits, places) = sorted_commits(&broker.node, newest, &offsets);
    let here = match coordinated(broker, asked, &request.group_id) {
        _ if places.is_empty() => Err(ErrorCode::None),
        Ok(index) => match may_commit_in(broker, asked, &request, index) {
            Some(joined) => joined.map(|()| index),
            None => return Ok(Answer::Later),
        },
        Err(NotHere::Refused(refusal)) => Err(refusal_code(refusal)),
        Err(NotHere::Later) => return Ok(Answer::Later),
    };
    // If the group moved meanwhile, what the transaction's coordinator said must not serve the connection's next request.
    broker.joining.forget_connection(asked.connection);
    let (codes, gates) = match here {
        Err(error) => (vec![error.code(); places.len()], Vec::new()),
        Ok(index) => {
            let by = CommitAs {
                member_id: &request.member_id,
                instance: request.group_instance_id.as_deref(),
                epoch: request.generation_id,
                knows_epochs: newest,
            };
            let (id, epoch) = (request.producer_id, request.producer_epoch);
            let producer = (ProducerId(id), ProducerEpoch(epoch));
            let committed = on_shard(broker, asked, index, true, |shard, caller| {
                shard.commit_in_transaction(producer, caller, &request.group_id, by, commits)
            });
            outcome(committed, places.len())
        }
    };
    let response = GroupAnswer::TxnOffsetCommit(told(response, &places, &codes));
    answer_once_committed(broker, asked, response, gates);
    Ok(Answer::Parked)
}

/// The offsets in the words of OffsetCommit.
fn offsets(request: &mut TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = std::mem::take(&mut request.topics).into_iter();
    let topics = topics.map(|topic| OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|one| OffsetCommitRequestPartition {
                partition_index: one.partition_index,
                committed_offset: one.committed_offset,
                committed_leader_epoch: one.committed_leader_epoch,
                committed_metadata: one.committed_metadata,
            })
            .collect(),
    });
    OffsetCommitRequest {
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    }
}

/// Whether a transaction may write to the group's partition of `__consumer_offsets`; `None` while its coordinator is
/// asked.
fn may_commit_in(
    broker: &mut Broker,
    asked: &Asked,
    request: &TxnOffsetCommitRequest,
    index: i32,
) -> Option<Result<(), ErrorCode>> {
    let topic = broker.node.image.topic_named(OFFSETS_TOPIC)?;
    let key = (topic.id, index);
    let who = Transactional {
        id: request.transactional_id.clone(),
        producer: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
        client: ClientKnows::of(asked.api, asked.version),
    };
    let joined = broker.joining.may_join(
        &broker.node,
        &mut broker.replicas,
        asked,
        &who,
        &[(key, NO_SEQUENCE)],
    )?;
    // Clients look for the coordinator anew, or try again, where Produce would have them look for the leader.
    Some(joined.check(key).map_err(|error| match error {
        ErrorCode::NotLeaderOrFollower => ErrorCode::NotCoordinator,
        ErrorCode::UnknownTopicOrPartition => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        error => error,
    }))
}
