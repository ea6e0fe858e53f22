//! Heartbeat (12): a member of the classic protocol says that it lives, and hears whether to join again.
//!
//! Differs from Apache Kafka: in a group of the new protocol, a classic member has to rejoin when topics it reads have
//! changed, even if the group has no member of the new protocol that would notice.

use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinators::answers::{GroupAnswer, code_of};
use crate::coordinators::groups::NotHere;
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_state::group::{Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = HeartbeatRequest::decode(reader, asked.version)?;
    let heard = match coordinated(broker, asked, &request.group_id) {
        Err(NotHere::Later) => return Ok(Answer::Later),
        Err(NotHere::Refused(refusal)) => Err(refusal),
        Ok(index) => {
            let heard = on_shard(broker, asked, index, false, |shard, caller| {
                shard.heartbeat(caller, &request)
            });
            match heard {
                Ok((Some(Reply::Heartbeat(heard)), _)) => heard,
                Ok(_) => Err(Refusal::NotAvailable),
                Err(refusal) => Err(refusal),
            }
        }
    };
    let response = HeartbeatResponse {
        error_code: code_of(&heard),
        ..HeartbeatResponse::default()
    };
    GroupAnswer::Heartbeat(response).send(asked)
}
