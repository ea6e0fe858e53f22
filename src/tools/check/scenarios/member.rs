//! `member-joins`: klar joins the program's group, because a second instance could collide on a port or a directory.
//!
//! klar's member repeats the program's own request, and so fits any assignor, including that of Kafka Streams. It reads
//! nothing, and is removed once it has its partitions.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use klar_model::{GroupSnapshot, GroupState, GroupType};
use klar_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use klar_protocol::messages::join_group::JoinGroupRequest;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, EncodeError, WireWriter};

use super::script::{REACTION_TIME, ScenarioScript, ScriptStop};
use crate::history::HistoryEvent;
use crate::plan::CheckError;
use crate::requests::{GroupJoin, OWN_CLIENT_ID};
use crate::run::{RequestBreakpoint, ScenarioRun};

/// The last version in which a member joins with one request (KIP-394).
const JOIN_GROUP_VERSION: i16 = 3;
/// The first version in which a member chooses its id (KIP-1082).
const HEARTBEAT_VERSION: i16 = 1;
/// A member learns of a rebalance from its next heartbeat, by default within 3 s, or 5 s with KIP-848.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(6);
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn join_group(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    if script.run.context.plan.is_observed() {
        // What the program stores cannot be held back, so it gets its input when it learns of the rebalance.
        script.hold(RequestBreakpoint::ReadResponse)?;
    } else {
        script.hold(RequestBreakpoint::Write)?;
    }
    let run = &mut *script.run;
    run.refresh_snapshot()?;
    let mut connections = Vec::new();
    for (group, join) in &run.tracker.process.joins {
        let failure = |error| CheckError::new(format!("Cannot join group {group}: {error}."));
        connections.push(send_join(run, group, join).map_err(failure)?);
    }
    run.log_fault(
        "Added a member to the program's group.",
        HistoryEvent::MemberJoined,
    );
    let before: Vec<_> = groups(run).cloned().collect();
    run.tracker.process.knows_of_rebalance = false;
    if run.context.plan.is_observed() {
        run.set_breakpoint(RequestBreakpoint::ReadOrRebalance);
    }
    run.step_until(HEARTBEAT_TIMEOUT, |run| {
        run.tracker.process.knows_of_rebalance
    })?;
    run.release_input();
    run.step_until(REACTION_TIME, |_| false)?;
    run.release();
    wait_for_rebalance(run, &before)?;
    run.refresh_snapshot()?;
    let before: Vec<_> = groups(run).cloned().collect();
    run.fault.not_exercised_reason = Some("The group did not accept klar's member.");
    for group in &before {
        let mut members = group.members.clone();
        members.retain(|member| member.client_id == OWN_CLIENT_ID);
        run.fault
            .not_exercised_reason
            .take_if(|_| !members.is_empty());
        run.call(|cluster| cluster.remove_group_members(&group.group, &members))?;
    }
    run.log_step("Removed that member.", false);
    Ok(wait_for_rebalance(run, &before)?)
}

fn groups<'r>(run: &'r ScenarioRun<'_>) -> impl Iterator<Item = &'r GroupSnapshot> {
    let joined = |group: &&GroupSnapshot| run.tracker.process.joins.contains_key(&group.group);
    run.snapshot
        .groups
        .iter()
        .map(|group| &**group)
        .filter(joined)
}

fn wait_for_rebalance(
    run: &mut ScenarioRun<'_>,
    before: &[GroupSnapshot],
) -> Result<(), CheckError> {
    let has_rebalanced = |(now, before): (&GroupSnapshot, &GroupSnapshot)| {
        let is_assigned = match now.kind {
            GroupType::Classic => now.typed_state() != GroupState::CompletingRebalance,
            _ => now
                .members
                .iter()
                .all(|member| member.epoch == now.generation),
        };
        now.generation > before.generation && is_assigned
    };
    run.step_until(REBALANCE_TIMEOUT, |run| {
        !run.program.is_running() || groups(run).zip(before).all(has_rebalanced)
    })?;
    run.step_until(REACTION_TIME, |_| false)
}

/// The response comes only when the rebalance is over, and is not needed.
fn send_join(run: &ScenarioRun<'_>, group: &str, join: &GroupJoin) -> io::Result<TcpStream> {
    let coordinator = run
        .snapshot
        .group(group)
        .and_then(|group| run.snapshot.broker(group.coordinator));
    let coordinator = coordinator.ok_or_else(|| io::Error::other("it has no coordinator"))?;
    let mut connection = TcpStream::connect((coordinator.host.as_str(), coordinator.port))?;
    connection.write_all(&encode_join(join).map_err(io::Error::other)?)?;
    Ok(connection)
}

fn encode_join(join: &GroupJoin) -> Result<Vec<u8>, EncodeError> {
    let mut writer = WireWriter::new();
    let header = |api_key, api_version| RequestHeader {
        api_key,
        api_version,
        correlation_id: 0,
        client_id: Some(OWN_CLIENT_ID.to_owned()),
    };
    match join.clone() {
        GroupJoin::Classic(request) => {
            header(ApiKey::JoinGroup, JOIN_GROUP_VERSION).encode(&mut writer)?;
            let request = JoinGroupRequest {
                member_id: String::new(),
                group_instance_id: None,
                ..request
            };
            request.encode(&mut writer, JOIN_GROUP_VERSION)?;
        }
        GroupJoin::Consumer(request) => {
            header(ApiKey::ConsumerGroupHeartbeat, HEARTBEAT_VERSION).encode(&mut writer)?;
            let request = ConsumerGroupHeartbeatRequest {
                member_id: OWN_CLIENT_ID.to_owned(),
                instance_id: None,
                ..request
            };
            request.encode(&mut writer, HEARTBEAT_VERSION)?;
        }
    }
    Ok(writer.finish_frame().concat())
}
