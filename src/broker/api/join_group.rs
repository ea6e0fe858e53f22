//! JoinGroup (11): becomes a member of a group in the classic protocol, or says again what one subscribes to.
//!
//! Parked until everybody has joined; answered at once in a group of the new protocol. While the coordinator is elected or reads its groups the request waits a
//! second instead of being refused.
//!
//! Differs from Apache Kafka: among protocols with equally many votes, the first by name is chosen; the longest-standing
//! member succeeds a leader, where Kafka picks any; a member id begins with at most 255 bytes of the client's id or
//! instance id; the metadata of all members of a group takes at most 8 MiB (GROUP_MAX_SIZE_REACHED). In a group of the new
//! protocol, a removed member that returns with its old id and partitions gets UNKNOWN_MEMBER_ID, so that it drops them
//! before another member reads them.

use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::{answer_once_committed, await_group};
use crate::coordinators::answers::answer_to;
use crate::coordinators::groups::NotHere;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::group::{Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::join_group::JoinGroupRequest;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = JoinGroupRequest::decode(reader, asked.version)?;
    check_entries(request.protocols.len())?;
    let refuse = |refusal: Refusal| {
        let reply = Reply::NotJoined(refusal, request.member_id.clone());
        answer_to(asked, reply).send(asked)
    };
    let index = match coordinated(broker, asked, &request.group_id) {
        Ok(index) => index,
        Err(NotHere::Later) => return Ok(Answer::Later),
        Err(NotHere::Refused(refusal)) => return refuse(refusal),
    };
    let joined = on_shard(broker, asked, index, true, |shard, caller| {
        shard.join(caller, &request, asked.version)
    });
    match joined {
        Err(refusal) => refuse(refusal),
        Ok((Some(reply @ Reply::Joined(_)), gate)) => {
            // A static member's new id is written down: no other coordinator is to fence it.
            answer_once_committed(broker, asked, answer_to(asked, reply), vec![gate]);
            Ok(Answer::Parked)
        }
        Ok((Some(reply), _)) => answer_to(asked, reply).send(asked),
        Ok((None, _)) => {
            await_group(&mut broker.parked, asked);
            Ok(Answer::Parked)
        }
    }
}
