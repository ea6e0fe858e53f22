//! The schema registry's routes, and its reading of `_schemas`.
//!
//! Each line of an input is a request, `METHOD TARGET BODY`, or a stored record, `RECORD KEY VALUE`. A response must not
//! be a server error, the state must keep its invariants, and the records that requests wrote must rebuild it.
#![no_main]

#[path = "../../../src/records/registry/tests/fixture.rs"]
mod fixture;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut logged = fixture::LoggedRegistry::default();
    let mut has_foreign_records = false;
    for line in input.split(|byte| *byte == b'\n') {
        let mut parts = line.splitn(3, |byte| *byte == b' ');
        let (method, target) = (parts.next().unwrap_or(b""), parts.next().unwrap_or(b""));
        let rest = parts.next();
        if method == b"RECORD" {
            logged.registry.apply(target, rest);
            has_foreign_records = true;
        } else {
            let [method, target] = [method, target].map(String::from_utf8_lossy);
            let response = logged.send(&format!("{method} {target}"), rest.unwrap_or(b""));
            assert!(response.status < 500);
        }
    }
    let state = logged.registry.state();
    state.check();
    state.snapshot(&Default::default());
    if !has_foreign_records {
        logged.check_replay();
    }
});
