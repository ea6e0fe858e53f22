//! OffsetCommit (8): a group says how far it has read.
//!
//! Answered once it is replicated, whatever acks the group's members use elsewhere. Topics are named by id from
//! version 10 on.
//!
//! Differs from Apache Kafka: in nothing.

use super::{joined, some_unknown};
use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::answers::{GroupAnswer, code_of};
use crate::coordinators::groups::NotHere;
use crate::coordinators::waits::Gate;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use klar_state::group::{CommitAs, CommitOne, Refusal, Reply};
use klar_state::metadata::TopicImage;
use klar_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use klar_wire::{ErrorCode, Reader};

/// First version in which members of the new protocol commit with their member epoch.
const MEMBER_EPOCHS: i16 = 9;
/// First version that names topics by id.
const BY_ID: i16 = 10;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = OffsetCommitRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let here = match coordinated(broker, asked, &request.group_id) {
        Ok(index) => Ok(index),
        Err(NotHere::Refused(refusal)) => Err(refusal),
        Err(NotHere::Later) => return Ok(Answer::Later),
    };
    let (response, commits, places) =
        sorted_commits(&broker.node, asked.version >= BY_ID, &request);
    let by = CommitAs {
        member_id: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        epoch: request.generation_id_or_member_epoch,
        knows_epochs: asked.version >= MEMBER_EPOCHS,
    };
    let committed = here.and_then(|index| {
        on_shard(broker, asked, index, true, |shard, caller| {
            shard.commit(caller, &request.group_id, by, commits)
        })
    });
    let (codes, gates) = outcome(committed, places.len());
    let response = GroupAnswer::OffsetCommit(told(response, &places, &codes));
    answer_once_committed(broker, asked, response, gates);
    Ok(Answer::Parked)
}

/// What the group said of each offset, as error codes, and what must be committed before it is told.
pub(super) fn outcome(
    committed: Result<(Option<Reply>, Gate), Refusal>,
    offsets: usize,
) -> (Vec<i16>, Vec<Gate>) {
    let (results, gates) = match committed {
        Ok((Some(Reply::OffsetsCommitted(results)), gate)) => (results, vec![gate]),
        Ok(_) => (vec![Err(Refusal::NotAvailable); offsets], Vec::new()),
        Err(refusal) => (vec![Err(refusal); offsets], Vec::new()),
    };
    (results.iter().map(code_of).collect(), gates)
}

/// The answer with what the group said of the offsets that were committed.
pub(super) fn told(
    mut response: OffsetCommitResponse,
    places: &[(usize, usize)],
    codes: &[i16],
) -> OffsetCommitResponse {
    for ((topic, partition), code) in places.iter().zip(codes) {
        response.topics[*topic].partitions[*partition].error_code = *code;
    }
    let counts = response.topics.iter().map(|topic| topic.partitions.len());
    if some_unknown(counts, places.len()) {
        let key = |topic: &OffsetCommitResponseTopic| (topic.name.clone(), topic.topic_id);
        response.topics = joined(response.topics, key, |topic, more| {
            topic.partitions.extend(more.partitions);
        });
    }
    response
}

/// An answer that refuses unknown partitions; the commits for the others, which the group judges; their places in it.
pub(super) type Sorted = (OffsetCommitResponse, Vec<CommitOne>, Vec<(usize, usize)>);

pub(super) fn sorted_commits(node: &Node, by_id: bool, request: &OffsetCommitRequest) -> Sorted {
    let mut response = OffsetCommitResponse::default();
    let (mut commits, mut places) = (Vec::new(), Vec::new());
    // Versions 2 to 4 have it.
    let retention_ms = Some(request.retention_time_ms).filter(|ms| *ms != -1);
    for topic in &request.topics {
        let image = if by_id {
            node.image.topic(topic.topic_id)
        } else {
            node.image.topic_named(&topic.name)
        };
        let mut answers = Vec::with_capacity(topic.partitions.len());
        for one in &topic.partitions {
            let partition_index = one.partition_index;
            let error_code = match judge(by_id, image, one) {
                Err(error) => error.code(),
                Ok(image) => {
                    places.push((response.topics.len(), answers.len()));
                    commits.push(CommitOne {
                        retention_ms,
                        ..commit_of(by_id, image, one)
                    });
                    0
                }
            };
            answers.push(OffsetCommitResponsePartition {
                partition_index,
                error_code,
            });
        }
        if answers.is_empty() && image.is_some() {
            continue;
        }
        response.topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: answers,
        });
    }
    (response, commits, places)
}

fn judge<'a>(
    by_id: bool,
    image: Option<&'a TopicImage>,
    one: &OffsetCommitRequestPartition,
) -> Result<&'a TopicImage, ErrorCode> {
    let unknown = if by_id {
        ErrorCode::UnknownTopicId
    } else {
        ErrorCode::UnknownTopicOrPartition
    };
    let image = image.ok_or(unknown)?;
    let known = image.partition(PartitionIndex(one.partition_index));
    known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(image)
}

fn commit_of(by_id: bool, image: &TopicImage, one: &OffsetCommitRequestPartition) -> CommitOne {
    CommitOne {
        topic: image.name.clone(),
        topic_id: if by_id {
            image.id
        } else {
            klar_base::ids::TopicId::ZERO
        },
        partition: one.partition_index,
        offset: Offset(one.committed_offset),
        leader_epoch: LeaderEpoch(one.committed_leader_epoch),
        metadata: one.committed_metadata.clone().unwrap_or_default(),
        retention_ms: None,
    }
}
