//! ConsumerGroupHeartbeat (68): a member of a group joins, says what it owns, hears what to own and leaves (KIP-848).
//!
//! Answered once everything it reveals is committed, so that another coordinator knows it, too. Regular expressions
//! are resolved with the heartbeat that brings them.
//!
//! Differs from Apache Kafka: assignors ignore racks, which are only stored and described. A static member may join again
//! with its own member id, where Kafka answers UNRELEASED_INSTANCE_ID until its session has expired. When a classic group
//! migrates, the partitions that a member reported on joining count as its own, and the epochs of an empty group
//! continue its generations (on the way back, too). A regular expression has at most 4096 bytes, and a group 256 of
//! them. The metadata of all members of a group takes at most 8 MiB (GROUP_MAX_SIZE_REACHED). Of assignors with equally
//! many votes, the first in `group.consumer.assignors` is used.

use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::answers::{GroupAnswer, refusal_code};
use crate::coordinators::groups::NotHere;
use crate::request::{Answer, Answered, Asked, check_entries, check_lists};
use crate::state::Broker;
use klar_state::group::{ConsumerHeard, Partitions, Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ConsumerGroupHeartbeatRequest::decode(reader, asked.version)?;
    check_entries(request.subscribed_topic_names.as_ref().map_or(0, Vec::len))?;
    let owned = request.topic_partitions.iter().flatten();
    check_lists(owned.map(|topic| topic.partitions.len()))?;
    let refuse = |refusal: Refusal| GroupAnswer::ConsumerHeartbeat(refused(refusal)).send(asked);
    if request.group_id.is_empty() {
        return refuse(Refusal::InvalidRequest("GroupId can't be empty."));
    }
    let index = match coordinated(broker, asked, &request.group_id) {
        Ok(index) => index,
        Err(NotHere::Later) => return Ok(Answer::Later),
        Err(NotHere::Refused(refusal)) => return refuse(refusal),
    };
    let heard = on_shard(broker, asked, index, true, |shard, caller| {
        shard.consumer_heartbeat(caller, &request, asked.version)
    });
    let (heard, gate) = match heard {
        Ok((Some(Reply::ConsumerHeartbeat(heard)), gate)) => (heard, gate),
        Ok(_) => return refuse(Refusal::NotAvailable),
        Err(refusal) => {
            // Whether it can be written is not the member's fault.
            let _heard = on_shard(broker, asked, index, false, |shard, caller| {
                shard.consumer_heard(caller, &request.group_id, &request.member_id)
            });
            return refuse(refusal);
        }
    };
    match heard {
        Err(refusal) => refuse(refusal),
        Ok(heard) => {
            let response = GroupAnswer::ConsumerHeartbeat(told(heard));
            answer_once_committed(broker, asked, response, vec![gate]);
            Ok(Answer::Parked)
        }
    }
}

fn refused(refusal: Refusal) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: refusal_code(refusal).code(),
        error_message: Some(refusal.to_string()),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

fn told(heard: ConsumerHeard) -> ConsumerGroupHeartbeatResponse {
    let assignment = |partitions: Partitions| {
        let topic = |(topic_id, indexes): (_, &std::collections::BTreeSet<i32>)| TopicPartitions {
            topic_id,
            partitions: indexes.iter().copied().collect(),
        };
        Assignment {
            topic_partitions: partitions.topics().map(topic).collect(),
        }
    };
    ConsumerGroupHeartbeatResponse {
        member_id: Some(heard.member_id),
        member_epoch: heard.epoch,
        heartbeat_interval_ms: heard.heartbeat_interval_ms,
        assignment: heard.assignment.map(assignment),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}
