//! Any text in the filter box: parsed, coloured, completed and evaluated.
#![no_main]

#[allow(dead_code)]
#[path = "../../../src/records/decode/tests/fixture.rs"]
mod fixture;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fixture::TestDecoder::automatic().check_filter(&String::from_utf8_lossy(input));
});
