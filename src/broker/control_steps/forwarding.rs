//! Parks a client's request while the controller handles it, and passes the controller's response on.
//!
//! `control/forwarding` holds the queue and describes the guarantees; `dispatch` sends what is queued.

use crate::control::Control;
use crate::parked::{Parked, Waiting};
use crate::peers::Forward;
use crate::request::{Answer, Answered, Asked};
use crate::responses::close;
use crate::state::Broker;
use klar_base::ids::Time;
use klar_wire::messages::envelope::EnvelopeResponse;
use klar_wire::request::RequestHeader;
use klar_wire::{ErrorCode, Reader, Writer};

/// Milliseconds before a request is passed on again.
const AGAIN_MS: i64 = 20;

/// Passes a request on if another broker must answer it.
pub(crate) fn forward(
    control: &mut Control,
    parked: &mut Parked,
    asked: &Asked,
    header: &RequestHeader,
) -> Option<Answered> {
    if control.is_controller() || !asked.route.is_forwarded() {
        return None;
    }
    if !control.queue_client_request(asked.now, asked, header) {
        let why = "too many requests wait for the controller";
        return Some(Ok(Answer::Close(why.to_owned())));
    }
    parked.put(asked.connection, None, Waiting::Forwarded);
    Some(Ok(Answer::Parked))
}

/// Takes in an Envelope response, and sends the response inside to the client.
pub(crate) fn on_forward_answer(
    broker: &mut Broker,
    now: Time,
    forward: Forward,
    version: i16,
    mut body: Reader,
) {
    let response = EnvelopeResponse::decode(&mut body, version).ok();
    let from_controller =
        |one: &EnvelopeResponse| one.error_code != ErrorCode::NotController.code();
    let Some(response) = response.filter(from_controller) else {
        return on_forward_lost(broker, now, forward);
    };
    let Some(origin) = forward.origin else {
        return;
    };
    let connection = origin.connection;
    if !matches!(broker.parked.get(connection), Some(Waiting::Forwarded)) {
        return;
    }
    broker.parked.take(connection);
    match (
        ErrorCode::answered(response.error_code),
        response.response_data,
    ) {
        (ErrorCode::None, Some(inner)) => {
            let mut frame = Writer::new();
            frame.piece(&inner);
            broker.node.reply(connection, frame.finish_frame());
        }
        (error, _) => {
            let why = format!(
                "the controller refused the forwarded request: {}",
                error.name()
            );
            close(broker, now, connection, why);
        }
    }
}

/// The controller did not answer, and nobody knows whether it did what was asked: the next one is asked.
pub(crate) fn on_forward_lost(broker: &mut Broker, now: Time, lost: Forward) {
    let Some(origin) = &lost.origin else {
        return;
    };
    let connection = origin.connection;
    if !matches!(broker.parked.get(connection), Some(Waiting::Forwarded)) {
        return;
    }
    if now < lost.until {
        let again = Some(now.plus_ms(AGAIN_MS).min(lost.until));
        broker
            .control
            .forwards
            .push_front(Forward { again, ..lost });
        return;
    }
    broker.parked.take(connection);
    let why = "the controller did not answer what was passed on to it";
    close(broker, now, connection, why.to_owned());
}

/// This broker is not the controller any more, and what it decided may never be committed: the next controller is
/// asked. What another broker passed on is that broker's to ask again.
pub(super) fn ask_next_controller(broker: &mut Broker, now: Time, asked: Asked, why: &str) {
    let connection = asked.connection;
    let client_id = broker
        .connections
        .get(connection)
        .map(|one| one.client_id());
    if let Some(client_id) = client_id
        && asked.route.is_forwarded()
        && asked.envelope.is_none()
    {
        let header = RequestHeader {
            api_key: asked.api,
            api_version: asked.version,
            correlation_id: asked.correlation_id,
            client_id: Some(client_id.to_owned()),
        };
        if broker.control.queue_client_request(now, &asked, &header) {
            return broker.parked.put(connection, None, Waiting::Forwarded);
        }
    }
    close(broker, now, connection, why.to_owned());
}
