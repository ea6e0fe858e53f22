//! No frame, however malformed, makes the log panic or gives a field outside its frame.

use bytes::Bytes;
use klar_model::RequestSelection;
use klar_protocol::{ErrorCode, apis};
use klar_traffic::{
    CapturedRequest, TrafficLimits, TrafficLog, filter_text, parse_filter, result_text, rule_like,
    subject_text,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select as one_of};
use proptest::test_runner::TestRunner;

use crate::captures::{TestConnection, record_batch};
use crate::pages::{push, select};
use crate::secrets::frames_with_secrets;
use crate::summaries::{all_metadata, commit, join};

fn for_each<S: Strategy>(cases: u32, strategy: S, check: impl Fn(S::Value)) {
    let mut runner = TestRunner::new(ProptestConfig::with_cases(cases));
    let run = runner.run(&strategy, |value| {
        check(value);
        Ok(())
    });
    run.unwrap();
}

fn check(captured: &CapturedRequest) {
    let log = &mut TrafficLog::with_limits(TrafficLimits {
        requests: 10,
        bytes: usize::MAX,
    });
    let id = push(log, captured);
    push(log, captured);
    let detail = select(log, &RequestSelection::Id(id)).unwrap();
    let row = &detail.summary;
    let texts = [
        subject_text(row),
        result_text(row),
        rule_like(row).description(),
    ];
    assert!(!texts.concat().contains(char::is_control));
    let cause = detail
        .explanation
        .iter()
        .map(|explanation| &explanation.cause);
    assert!(
        !cause
            .cloned()
            .collect::<String>()
            .contains(char::is_control)
    );
    for frame in [&detail.request].into_iter().chain(&detail.response) {
        assert!(frame.bytes.len() as u64 <= frame.length);
        for field in &frame.fields {
            assert!(field.range.start <= field.range.end, "{field:?}");
            assert!(field.range.end as u64 <= frame.length, "{field:?}");
            assert!(!field.value.contains(char::is_control), "{field:?}");
        }
    }
}

/// Small numbers, which get further as lengths and counts than random bytes do.
fn likely_byte() -> impl Strategy<Value = u8> {
    prop_oneof![4 => 0..3_u8, 1 => Just(0xff), 1 => any::<u8>()]
}

#[test]
fn arbitrary_bodies_of_every_api_and_version_are_traced() {
    let formats = apis::APIS
        .iter()
        .flat_map(|api| (0..=api.max + 1).map(|version| (api.key, version)));
    let bodies = (
        vec(likely_byte(), 0..120),
        vec(vec(likely_byte(), 0..60), 0..3),
    );
    let strategy = (one_of(formats.collect::<Vec<_>>()), bodies);
    for_each(1_200, strategy, |((api, version), (body, parts))| {
        let header = [(api as i16).to_be_bytes(), version.to_be_bytes()].concat();
        let request = [&header[..], &[0; 6], &body].concat();
        let parts = parts.into_iter().map(Bytes::from).collect();
        check(&TestConnection::new("", 1).frames(request.into(), Some(parts)));
    });
}

#[test]
fn damaged_and_truncated_frames_are_traced() {
    let client = &mut TestConnection::new("shop", 1);
    let (small, large) = (
        record_batch(0, 2, b"x", Some(0)),
        record_batch(2, 2, &[7; 3_000], None),
    );
    let mut seeds = frames_with_secrets();
    seeds.extend([
        client.produce(&small, Ok(i64::MAX)),
        client.produce(&large, Err(ErrorCode::NotLeaderOrFollower)),
        client.fetch(0, Ok(vec![small.clone(), large.clone(), small, large])),
        client.fetch(0, Err(ErrorCode::OffsetOutOfRange)),
        all_metadata(client, ErrorCode::None, &[1, -1]),
        commit(client, &[ErrorCode::IllegalGeneration; 2]),
        join(client, ErrorCode::UnknownMemberId),
    ]);
    let damage = || {
        (
            vec((0..160_usize, likely_byte()), 0..3),
            any::<Option<Index>>(),
        )
    };
    let damaged = |frame: &Bytes, (changes, cut): &(Vec<(usize, u8)>, Option<Index>)| {
        let mut bytes = frame.to_vec();
        for &(at, byte) in changes {
            bytes[at % frame.len()] = byte;
        }
        bytes.truncate(cut.map_or(usize::MAX, |cut| cut.index(frame.len())));
        Bytes::from(bytes)
    };
    let strategy = (one_of(seeds), damage(), any::<Option<Index>>());
    for_each(1_500, strategy, |(mut captured, damage, part)| {
        let frame = match (&mut captured.response, part) {
            (Some(parts), Some(part)) => part.get_mut(parts),
            _ => &mut captured.request,
        };
        *frame = damaged(frame, &damage);
        check(&captured);
    });
}

#[test]
fn any_filter_that_is_accepted_survives_printing() {
    let pieces = [
        "client:",
        "topic:",
        "api:Fetch",
        "error:any",
        ">",
        "5",
        "ms",
        "\"",
        " ",
        ":",
        "é",
        "a",
    ];
    for_each(2_000, vec(one_of(pieces.to_vec()), 0..8), |pieces| {
        if let Ok(filter) = parse_filter(&pieces.concat()) {
            assert_eq!(parse_filter(&filter_text(&filter)), Ok(filter));
        }
    });
}
