//! Clusters that klar does not run: a mock of any size on virtual time, and klar's own brokers seen from outside.

mod budget;
pub mod mock;
mod outside;
mod stage;
mod troubles;
mod watcher;
