//! Clusters that klar does not run: a mock of any size on virtual time, and klar's own brokers seen from outside.

mod budget;
mod failures;
mod group_resets;
mod harness;
pub mod mock;
mod outside;
mod security;
mod share_groups;
pub mod watcher;
