//! No request and no broker response causes a panic, whatever its bytes are.

use bytes::Bytes;
use klar_inject::{API_ERRORS, FaultAction, RequestResources, possible_errors};
use klar_model::InjectionRule;
use klar_protocol::apis::api;
use klar_protocol::{ApiKey, RecordRanges};
use proptest::prelude::*;
use proptest::sample::Index;

use crate::samples::{PLAIN, SHAPES, topic_name};
use crate::{arm, hits, incoming, response_body, response_frame};

fn damaged(bytes: &Bytes, changes: &[(Index, u8)], cut: Option<Index>) -> Bytes {
    let mut bytes = bytes.to_vec();
    for (position, byte) in changes {
        *position.get_mut(&mut bytes) = *byte;
    }
    bytes.truncate(cut.map_or(usize::MAX, |cut| cut.index(bytes.len())));
    bytes.into()
}

/// Passes a request through rules that read its body, and returns the response if one fails it.
fn exercise(rule: InjectionRule, frame: &Bytes, broker_response: Bytes) -> Option<Vec<Bytes>> {
    RequestResources::of_request(frame, &topic_name);
    let rules = arm(&[rule, InjectionRule::disconnect().topic("t1")]);
    rules.without_fetch_session(&incoming(frame));
    match rules.check(&incoming(frame))?.1 {
        FaultAction::Fail { response, .. } => response.build(Some(vec![broker_response])),
        _ => None,
    }
}

fn changes() -> impl Strategy<Value = Vec<(Index, u8)>> {
    let byte = prop_oneof![Just(0), Just(1), Just(0x7f), Just(0xff), any::<u8>()];
    prop::collection::vec((any::<Index>(), byte), 0..3)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn damaged_frames_cause_no_panic(
        picks in any::<[Index; 4]>(),
        request_changes in changes(),
        response_changes in changes(),
        cuts in prop::array::uniform2(prop::option::weighted(0.2, any::<Index>())),
    ) {
        let rows: Vec<_> = API_ERRORS.iter().filter(|row| !row.groups.is_empty()).collect();
        let key = picks[0].get(&rows).api;
        let version = *picks[1].get(&api(key).versions().collect::<Vec<_>>());
        let error = picks[2].get(&possible_errors(key)).error;
        let shape = *picks[3].get(&SHAPES);
        let request = damaged(&shape.request(key, version), &request_changes, cuts[0]);
        let response = RecordRanges::from(shape.response(key, version)).joined();
        let response = damaged(&response, &response_changes, cuts[1]);
        let parts = exercise(InjectionRule::error(error.name()).api(key.name()), &request, response);
        if parts.is_some() && request_changes.is_empty() {
            response_body(key, version, response_frame(parts));
        }
    }

    #[test]
    fn arbitrary_bodies_cause_no_panic(key in 0..93_u8, version in 0..14_u8, body in prop::collection::vec(0..4_u8, 0..80)) {
        let frame = Bytes::from([&[0, key, 0, version, 0, 0, 0, 1, 0, 0][..], &body].concat());
        if let Some(parts) = exercise(InjectionRule::error("UNKNOWN_SERVER_ERROR"), &frame, body.into()) {
            prop_assert_eq!(&response_frame(Some(parts))[..4], [0, 0, 0, 1]);
        }
    }
}

#[test]
fn a_truncated_request_is_left_to_the_broker() {
    let frame = PLAIN.request(ApiKey::OffsetCommit, 9);
    for length in 0..frame.len() {
        let frame = frame.slice(..length);
        assert!(!hits(InjectionRule::error("NOT_COORDINATOR"), &frame));
        let found = RequestResources::of_request(&frame, &topic_name);
        assert_eq!(found, RequestResources::default());
    }
}
