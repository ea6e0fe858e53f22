//! Tests of group members against a mock coordinator.

mod classic;
pub mod coordinator;
mod harness;
mod kip848;
mod kip848_coordinator;
