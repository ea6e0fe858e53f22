//! Any request body in any version.
#![no_main]

use klar_protocol::fields::FrameDirection;

libfuzzer_sys::fuzz_target!(|input: &[u8]| klar_fuzz::message(FrameDirection::Request, input));
