//! Tests of `klar-inject`: frames go in, and the typed messages of `klar-protocol` read what comes out.

#![allow(clippy::unwrap_used)]

/// A request frame without its length prefix.
macro_rules! request_frame {
    ($api:ident, $version:expr, $message:expr) => {{
        let mut writer = crate::samples::request_header(klar_protocol::ApiKey::$api, $version);
        $message.encode(&mut writer, $version).unwrap();
        writer.finish_value()
    }};
}

/// A response as a broker sends it.
macro_rules! response_parts {
    ($api:ident, $version:expr, $message:expr) => {{
        let mut writer = crate::samples::response_header(klar_protocol::ApiKey::$api, $version);
        $message.encode(&mut writer, $version).unwrap();
        Some(writer.finish_frame())
    }};
}

mod every_error;
mod malformed;
mod manual;
mod partial_failure;
mod refusals;
mod samples;
mod selection;
mod share_sessions;

use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_inject::{ArmedRule, ArmedRules, ErrorResponseBuilder, FaultAction, IncomingRequest};
use klar_model::{InjectionHit, InjectionRule, RequestOrigin};
use klar_protocol::{ApiKey, RecordRanges, WireReader, request, response};

const SEED: u64 = 7;

fn arm(rules: &[InjectionRule]) -> ArmedRules {
    let armed = rules.iter().zip(1..);
    let armed = armed.map(|(rule, id)| Arc::new(ArmedRule::new(id, rule, Time(0), SEED).unwrap()));
    ArmedRules(armed.collect())
}

/// An application's request to broker 1.
fn incoming(frame: &Bytes) -> IncomingRequest<'_> {
    IncomingRequest {
        now: Time(0),
        broker: BrokerId(1),
        origin: RequestOrigin::Application,
        frame,
        topic_names: &samples::topic_name,
    }
}

fn hits(rule: InjectionRule, frame: &Bytes) -> bool {
    arm(&[rule]).check(&incoming(frame)).is_some()
}

/// The hit, the remaining request and the response builder of a rule with an error.
fn fail(
    rule: InjectionRule,
    frame: &Bytes,
) -> Option<(InjectionHit, Option<Bytes>, ErrorResponseBuilder)> {
    match arm(&[rule]).check(&incoming(frame))? {
        (
            hit,
            FaultAction::Fail {
                remaining_request,
                response,
            },
        ) => Some((hit, remaining_request, response)),
        other => panic!("expected an error: {other:?}"),
    }
}

/// A reader at the body of a request that still has the header of the samples.
fn request_body(frame: Bytes) -> WireReader {
    let mut reader = WireReader::new(frame);
    let header = request::decode_header(&mut reader).unwrap();
    assert_eq!(header.correlation_id, samples::CORRELATION_ID);
    assert_eq!(header.client_id.as_deref(), Some(samples::CLIENT_ID));
    reader
}

/// Checks the length prefix of a response, and removes it.
fn response_frame(parts: Option<Vec<Bytes>>) -> Bytes {
    let frame = RecordRanges::from(parts.unwrap()).joined();
    assert_eq!(frame[..4], (frame.len() as u32 - 4).to_be_bytes());
    frame.slice(4..)
}

/// A reader at the body of a response with the correlation id of the samples.
fn response_body(api: ApiKey, version: i16, frame: Bytes) -> WireReader {
    let mut reader = WireReader::new(frame);
    let correlation_id = response::decode_header(&mut reader, api, version).unwrap();
    assert_eq!(correlation_id, samples::CORRELATION_ID);
    reader
}
