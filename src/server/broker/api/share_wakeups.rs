//! Completes share requests. Every one is parked first, so that a new fetch queues behind those that already wait, even for
//! the records that its own acknowledgements have freed.
//!
//! Differs from Apache Kafka: nothing known.

use klar_base::ids::{ConnectionId, Time};
use klar_protocol::ErrorCode;

use super::share_response::{build_share_response, share_error_response};
use crate::authorization::denied_share_topics;
use crate::parked::ParkedRequest;
use crate::parked::share::DelayedShareRequest;
use crate::request::{Disposition, HandlerResult};
use crate::responses::finish_request;
use crate::share_partitions::ShareWaiterUpdate;
use crate::state::Broker;

pub(super) fn park_share_request(
    broker: &mut Broker,
    request: DelayedShareRequest,
) -> HandlerResult {
    let id = request.context.connection;
    broker
        .parked
        .park(id, None, ParkedRequest::Share(Box::new(request)));
    broker.shares.requests_to_retry.insert(id);
    Ok(Disposition::Parked)
}

/// Call it when the deadline of a parked share request has passed.
pub(crate) fn expire_share_request(broker: &mut Broker, now: Time, id: ConnectionId) {
    let request = broker.parked.share_request_mut(id);
    if let Some(fetch) = request.and_then(|request| request.fetch.as_mut()) {
        fetch.has_expired = fetch.deadline <= now;
    }
    broker.shares.requests_to_retry.insert(id);
}

/// Runs the share partitions' pending work, and completes the requests that it lets finish. Call it after every input.
pub(crate) fn drive_share_requests(broker: &mut Broker, now: Time) {
    loop {
        let has_changed = broker.shares.drive_share_partitions(
            &mut broker.node,
            &mut broker.replicas,
            &mut broker.share_persister,
            (now, broker.control.applied),
        );
        broker.change_count += u64::from(has_changed);
        for update in std::mem::take(&mut broker.shares.updates) {
            apply_update(broker, update);
        }
        while let Some(key) = broker.shares.partitions_to_wake.pop_first() {
            for id in broker.shares.fetch_waiters(&key) {
                if !broker.shares.has_records(&broker.replicas, &key) {
                    break;
                }
                try_complete(broker, now, id);
            }
        }
        while let Some(id) = broker.shares.requests_to_retry.pop_first() {
            try_complete(broker, now, id);
        }
        if !broker.shares.has_dirty_partitions() {
            return;
        }
    }
}

fn apply_update(broker: &mut Broker, update: ShareWaiterUpdate) {
    let (ShareWaiterUpdate::Acknowledged(id, key, _) | ShareWaiterUpdate::FetchFailed(id, key, _)) =
        update;
    let Some(request) = broker.parked.share_request_mut(id) else {
        return;
    };
    match update {
        ShareWaiterUpdate::Acknowledged(_, _, result) => {
            request.unstored.remove(&key);
            request.result_mut(key).acknowledge_error = result.err().map(|error| (error, None));
        }
        ShareWaiterUpdate::FetchFailed(_, _, error) => {
            request.fail_fetches(|partition| (partition == key).then_some(error));
        }
    }
    broker.shares.requests_to_retry.insert(id);
}

fn try_complete(broker: &mut Broker, now: Time, id: ConnectionId) {
    if broker.parked.share_request_mut(id).is_none() {
        return;
    }
    let Some(ParkedRequest::Share(mut request)) = broker.parked.unpark(id) else {
        return;
    };
    request.context.now = now;
    if let Some(fetch) = &request.fetch {
        // The ACLs may have changed while the fetch waited.
        let denied = denied_share_topics(broker, &request.context, &fetch.partitions);
        request.fail_fetches(|key| {
            denied
                .contains(&key.0)
                .then_some(ErrorCode::TopicAuthorizationFailed)
        });
        broker
            .shares
            .try_fetch(&mut broker.node, &mut broker.replicas, &mut request);
    }
    if request.deadline <= now {
        if let Some(error) = request.rejection {
            let result = share_error_response(&request.context, error);
            return finish_request(broker, &request.context, result);
        }
        for key in broker.shares.stop_waiting_for_writes(&mut request) {
            let message = "The share coordinator did not store the acknowledgements in time.";
            let error = (ErrorCode::CoordinatorNotAvailable, Some(message.to_owned()));
            request.result_mut(key).acknowledge_error = Some(error);
        }
    }
    match request.next_deadline() {
        Some(deadline) => broker
            .parked
            .park(id, Some(deadline), ParkedRequest::Share(request)),
        None => {
            broker.shares.remove_lost_records(&mut request);
            let result = build_share_response(broker, &mut request);
            finish_request(broker, &request.context, result);
        }
    }
}
