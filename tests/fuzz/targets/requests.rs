//! Any request body in any version.
#![no_main]

use klar_wire::fields::FrameDirection;

libfuzzer_sys::fuzz_target!(|input: &[u8]| klar_fuzz::message(FrameDirection::Request, input));
