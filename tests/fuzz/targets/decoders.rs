//! Any bytes as a record's value: with Avro, Protobuf and JSON schemas, without a schema, and in the internal topics.
//! The same bytes are also JSON to encode.
#![no_main]

use std::cell::RefCell;

#[allow(dead_code)]
#[path = "../../../src/records/decode/tests/fixture.rs"]
mod fixture;

thread_local! {
    static CHECK: RefCell<fixture::PayloadCheck> = RefCell::new(fixture::PayloadCheck::default());
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    CHECK.with_borrow_mut(|check| check.run(input));
});
