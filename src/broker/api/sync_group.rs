//! SyncGroup (14): fetches what a member of the classic protocol is to read; the leader of a classic group brings
//! that for everybody.
//!
//! Answered once the assignment is committed, so that another coordinator knows it, too. From version 5 on the member
//! has to name the protocol it believes in (KIP-559).
//!
//! Differs from Apache Kafka: the assignments of a group take at most 8 MiB (INVALID_REQUEST).

use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::{answer_once_committed, await_group};
use crate::coordinators::answers::answer_to;
use crate::coordinators::groups::NotHere;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::group::{Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::sync_group::SyncGroupRequest;

/// First version in which a member says which protocol it believes in.
const NAMES_PROTOCOL: i16 = 5;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = SyncGroupRequest::decode(reader, asked.version)?;
    check_entries(request.assignments.len())?;
    let refuse = |refusal: Refusal| answer_to(asked, Reply::Synced(Err(refusal))).send(asked);
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if asked.version >= NAMES_PROTOCOL && !names_protocol {
        return refuse(Refusal::InconsistentProtocol);
    }
    let index = match coordinated(broker, asked, &request.group_id) {
        Ok(index) => index,
        Err(NotHere::Later) => return Ok(Answer::Later),
        Err(NotHere::Refused(refusal)) => return refuse(refusal),
    };
    let synced = on_shard(broker, asked, index, true, |shard, caller| {
        shard.sync(caller, &request)
    });
    match synced {
        Err(refusal) => refuse(refusal),
        Ok((Some(reply), gate)) => {
            answer_once_committed(broker, asked, answer_to(asked, reply), vec![gate]);
            Ok(Answer::Parked)
        }
        Ok((None, _)) => {
            await_group(&mut broker.parked, asked);
            Ok(Answer::Parked)
        }
    }
}
