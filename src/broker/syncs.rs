//! Starts the syncs that are due, and passes the result of each to the logs, snapshots and requests that wait for it.

use crate::api::produce::answer_produce;
use crate::control_steps::apply::on_metadata_synced;
use crate::control_steps::quorum_log::take_metadata_notes;
use crate::control_steps::snapshots::on_snapshot_synced;
use crate::parked::Waiting;
use crate::replicas::flush::place_checkpoint;
use crate::replicas::partition::METADATA_LOG;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Time};

/// Begins a sync if it is time. Call at the end of every verb.
pub(crate) fn begin_due_syncs(broker: &mut Broker, now: Time) {
    if let Some(token) = broker.replicas.begin_syncs(&mut broker.node, now) {
        // What somebody waits for is safe already, or never will be.
        finish_sync(broker, now, token, &Ok(()));
    }
}

pub(crate) fn finish_sync(broker: &mut Broker, now: Time, token: u64, result: &Result<(), String>) {
    on_snapshot_synced(broker, now, token, result);
    if broker.replicas.flushes.take_checkpoint(token) {
        place_checkpoint(&mut broker.node, result);
    }
    let Some(done) = broker.replicas.flushes.take_finished(token) else {
        return;
    };
    for (key, ticket) in &done.tickets {
        if *key == METADATA_LOG {
            let log = broker.control.metadata_log.log_mut();
            log.on_synced(ticket, result.clone());
            take_metadata_notes(broker, now);
            on_metadata_synced(broker, now, result);
        } else {
            let node = &mut broker.node;
            broker.replicas.on_synced(node, now, *key, ticket, result);
        }
    }
    broker.replicas.flushes.plan_next(now);
    for connection in done.waiting {
        answer_synced(broker, connection, result.is_ok() && !done.refused);
    }
}

fn answer_synced(broker: &mut Broker, connection: ConnectionId, synced: bool) {
    match broker.parked.take(connection) {
        Some(Waiting::Produce(wait)) => answer_produce(broker, connection, *wait, synced),
        Some(other) => {
            // The connection was closed and its id is never reused, so this cannot be.
            unreachable!("this does not wait for a sync: {other:?}");
        }
        None => {}
    }
}
