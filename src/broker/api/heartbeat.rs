//! Heartbeat (12): a member of the classic protocol says that it lives, and hears whether to join again.
//!
//! Differs from Apache Kafka: in a group of the new protocol, a classic member has to rejoin when topics it reads have
//! changed, even if the group has no member of the new protocol that would notice.

use klar_state::group::{Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::super::Broker;
use super::super::coordinators::answers::{GroupAnswer, code_of};
use super::super::coordinators::groups::NotHere;
use super::super::dispatch::{Answer, Answered, Asked};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = HeartbeatRequest::decode(reader, asked.version)?;
    let heard = match broker.coordinated(asked, &request.group_id) {
        Err(NotHere::Later) => return Ok(Answer::Later),
        Err(NotHere::Refused(refusal)) => Err(refusal),
        Ok(index) => {
            let heard = broker.on_shard(asked, index, false, |shard, caller| {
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
