//! Any response body in any version: what klar's client reads from a broker.
#![no_main]

use klar_protocol::fields::FrameDirection;

libfuzzer_sys::fuzz_target!(|input: &[u8]| klar_fuzz::message(FrameDirection::Response, input));
