//! DeleteGroups (42): forgets groups that have no members, with their offsets. One named twice is answered once.
//!
//! Differs from Apache Kafka: in nothing.

use std::collections::BTreeSet;

use crate::coordinator_steps::groups::{coordinated, on_shard};
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::answers::{GroupAnswer, code_of};
use crate::coordinators::groups::NotHere;
use crate::coordinators::waits::Gate;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::group::{Refusal, Reply};
use klar_wire::Reader;
use klar_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let mut request = DeleteGroupsRequest::decode(reader, asked.version)?;
    check_entries(request.groups_names.len())?;
    let mut named = BTreeSet::new();
    request
        .groups_names
        .retain(|group| named.insert(group.clone()));
    let here = |group: &String| coordinated(broker, asked, group);
    let places: Vec<Result<i32, NotHere>> = request.groups_names.iter().map(here).collect();
    if places.contains(&Err(NotHere::Later)) {
        // Before any of them is deleted: the whole request is answered again.
        return Ok(Answer::Later);
    }
    let mut response = DeleteGroupsResponse::default();
    let mut gates = Vec::new();
    for (group_id, here) in request.groups_names.into_iter().zip(places) {
        let deleted = match here {
            Ok(index) => delete_group(broker, asked, index, &group_id),
            Err(NotHere::Refused(refusal)) => Err(refusal),
            Err(NotHere::Later) => Err(Refusal::NotAvailable),
        };
        if let Ok(gate) = deleted {
            let place = response.results.len();
            gates.push(Gate { place, ..gate });
        }
        response.results.push(DeletableGroupResult {
            group_id,
            error_code: code_of(&deleted),
            error_message: None,
        });
    }
    answer_once_committed(broker, asked, GroupAnswer::DeleteGroups(response), gates);
    Ok(Answer::Parked)
}

fn delete_group(
    broker: &mut Broker,
    asked: &Asked,
    index: i32,
    group: &str,
) -> Result<Gate, Refusal> {
    let deleted = on_shard(broker, asked, index, true, |shard, caller| {
        shard.delete(caller, group)
    });
    match deleted? {
        (Some(Reply::Deleted(Ok(()))), gate) => Ok(gate),
        (Some(Reply::Deleted(Err(refusal))), _) => Err(refusal),
        _ => Err(Refusal::NotAvailable),
    }
}
