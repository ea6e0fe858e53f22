//! OffsetFetch (9): how far groups have read, as they last said.
//!
//! A group nobody knows has committed nothing, which is no error. What is told is committed: it survives the
//! coordinator. Several groups from version 8 on (KIP-709), topics by id from version 10 on. With `require_stable` an
//! offset that an open transaction may change is UNSTABLE_OFFSET_COMMIT (KIP-447).
//!
//! Differs from Apache Kafka: a request may name 10 groups twice, and in each group 10 partitions with metadata; further
//! duplicates get INVALID_REQUEST.

use crate::coordinator_steps::groups::coordinated;
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::answers::{GroupAnswer, refusal_code};
use crate::coordinators::groups::{Groups, Named, NotHere};
use crate::coordinators::waits::Gate;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{Offset, TopicId};
use klar_state::group::{Committed, Refusal};
use klar_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use klar_wire::{ErrorCode, Reader};

/// First version that asks for several groups.
const BATCHED: i16 = 8;
/// First version that names topics by id.
const BY_ID: i16 = 10;
/// First version with an error for the whole request.
const WHOLE_ERROR: i16 = 2;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = OffsetFetchRequest::decode(reader, asked.version)?;
    let stable = request.require_stable;
    let groups = if asked.version >= BATCHED {
        request.groups
    } else {
        vec![single(request)]
    };
    let named = groups
        .iter()
        .flat_map(|group| group.topics.iter().flatten());
    check_lists(named.map(|topic| topic.partition_indexes.len()))?;
    crate::request::check_entries(groups.len())?;
    let named_before = if asked.version < WHOLE_ERROR {
        groups[0].topics.clone().unwrap_or_default()
    } else {
        Vec::new()
    };
    let mut response = OffsetFetchResponse::default();
    let mut gates = Vec::new();
    let mut named = Named::nothing();
    for group in groups {
        let place = response.groups.len();
        let here = named.take(group.group_id.clone()).map_err(NotHere::from);
        let here = here.and_then(|()| coordinated(broker, asked, &group.group_id));
        let told = match here {
            Err(NotHere::Later) => return Ok(Answer::Later),
            Err(NotHere::Refused(refusal)) => Err(refusal),
            Ok(index) => committed_by(
                &broker.node,
                &broker.groups,
                asked,
                index,
                place,
                &group,
                stable,
            ),
        };
        let (topics, error_code) = match told {
            Ok((topics, gate)) => {
                gates.push(gate);
                (topics, 0)
            }
            Err(refusal) => (Vec::new(), refusal_code(refusal).code()),
        };
        response.groups.push(OffsetFetchResponseGroup {
            group_id: group.group_id,
            topics,
            error_code,
        });
    }
    let response = if asked.version >= BATCHED {
        response
    } else {
        unbatched(response, asked.version, &named_before)
    };
    answer_once_committed(broker, asked, GroupAnswer::OffsetFetch(response), gates);
    Ok(Answer::Parked)
}

/// A request of old as one that asks for one group.
fn single(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topic = |topic: klar_wire::messages::offset_fetch::OffsetFetchRequestTopic| {
        OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        }
    };
    let topics = request.topics.map(|topics| topics.into_iter().map(topic));
    OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics: topics.map(Iterator::collect),
        ..OffsetFetchRequestGroup::default()
    }
}

/// An answer of old. Versions without an error for the whole request say it of each partition named in it.
fn unbatched(
    mut response: OffsetFetchResponse,
    version: i16,
    named: &[OffsetFetchRequestTopics],
) -> OffsetFetchResponse {
    let Some(mut group) = response.groups.pop() else {
        return response;
    };
    if version < WHOLE_ERROR && group.error_code != 0 {
        let nothing = |topic: &OffsetFetchRequestTopics| OffsetFetchResponseTopics {
            name: topic.name.clone(),
            partitions: topic
                .partition_indexes
                .iter()
                .map(|p| told(*p, None))
                .collect(),
            ..OffsetFetchResponseTopics::default()
        };
        group.topics = named.iter().map(nothing).collect();
    }
    let partition = |one: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: one.partition_index,
        committed_offset: one.committed_offset,
        committed_leader_epoch: one.committed_leader_epoch,
        metadata: one.metadata,
        error_code: if version >= WHOLE_ERROR {
            one.error_code
        } else {
            group.error_code
        },
    };
    let topics = group.topics.into_iter();
    response.error_code = group.error_code;
    response.topics = topics
        .map(|topic| OffsetFetchResponseTopic {
            name: topic.name,
            partitions: topic.partitions.into_iter().map(partition).collect(),
        })
        .collect();
    response
}

fn committed_by(
    node: &Node,
    groups: &Groups,
    asked: &Asked,
    index: i32,
    place: usize,
    group: &OffsetFetchRequestGroup,
    stable: bool,
) -> Result<(Vec<OffsetFetchResponseTopics>, Gate), Refusal> {
    let name = &group.group_id;
    let (member, epoch) = (group.member_id.as_deref(), group.member_epoch);
    let (allowed, _) =
        groups.read_shard(index, place, |shard| shard.may_fetch(name, member, epoch))?;
    allowed?;
    let Some(topics) = &group.topics else {
        let all = groups.read_shard(index, place, |shard| {
            let all = shard.all_committed(name).into_iter();
            let all = all.map(|(topic, index, committed)| {
                let told = if stable && shard.is_unstable(name, &topic, index) {
                    unstable(index)
                } else {
                    told(index, Some(&committed))
                };
                (topic, told)
            });
            all.collect()
        })?;
        let (all, gate) = all;
        return Ok((everything(node, asked, all), gate));
    };
    let (told, gate) = groups.read_shard(index, place, |shard| {
        let mut said = Named::nothing();
        let mut one = |topic: &OffsetFetchRequestTopics| {
            let known = if asked.version >= BY_ID {
                node.image.topic(topic.topic_id).map(|t| t.name.clone())
            } else {
                Some(topic.name.clone())
            };
            let partitions = topic.partition_indexes.iter();
            let partition = |index: &i32| match &known {
                Some(known) if stable && shard.is_unstable(name, known, *index) => unstable(*index),
                Some(known) => {
                    let committed = shard.committed(name, known, *index);
                    let long = committed.is_some_and(|c| !c.metadata.is_empty());
                    if long && said.take((known.clone(), *index)).is_err() {
                        OffsetFetchResponsePartitions {
                            error_code: ErrorCode::InvalidRequest.code(),
                            ..told(*index, None)
                        }
                    } else {
                        told(*index, committed)
                    }
                }
                None => OffsetFetchResponsePartitions {
                    error_code: ErrorCode::UnknownTopicId.code(),
                    ..told(*index, None)
                },
            };
            OffsetFetchResponseTopics {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.map(partition).collect(),
            }
        };
        topics.iter().map(&mut one).collect()
    })?;
    Ok((told, gate))
}

/// All of a group's offsets, by topic.
fn everything(
    node: &Node,
    asked: &Asked,
    all: Vec<(String, OffsetFetchResponsePartitions)>,
) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
    for (name, partition) in all {
        let id = node.image.topic_named(&name).map(|topic| topic.id);
        if asked.version >= BY_ID && id.is_none() {
            // It is gone, and without an id it cannot be named.
            continue;
        }
        if topics.last().is_none_or(|topic| topic.name != name) {
            topics.push(OffsetFetchResponseTopics {
                name,
                topic_id: id.unwrap_or(TopicId::ZERO),
                ..OffsetFetchResponseTopics::default()
            });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(partition);
        }
    }
    topics
}

/// The answer while a transaction may change what is committed.
fn unstable(partition_index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        error_code: ErrorCode::UnstableOffsetCommit.code(),
        ..told(partition_index, None)
    }
}

fn told(partition_index: i32, committed: Option<&Committed>) -> OffsetFetchResponsePartitions {
    match committed {
        Some(committed) => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: committed.offset.0,
            committed_leader_epoch: committed.leader_epoch.0,
            metadata: Some(committed.metadata.clone()),
            error_code: 0,
        },
        None => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: Offset::NONE.0,
            committed_leader_epoch: -1,
            metadata: Some(String::new()),
            error_code: 0,
        },
    }
}
