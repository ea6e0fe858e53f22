//! A whole broker without threads: frames in, effects out, on a memory disk and a clock that stands still.

#![allow(clippy::unwrap_used)]

// The rig is larger than any one test needs.
#[allow(dead_code)]
mod rig;

mod administration;
mod alone;
mod batches;
mod clients;
mod cluster;
mod cluster_apis;
mod cluster_changes;
mod codecs;
mod compaction;
mod consumer_groups;
mod disks;
mod durability;
mod empty_requests;
mod epochs;
mod forwarding;
mod groups;
mod hostile;
mod limits;
mod line;
mod listeners;
mod lost_epochs;
mod lost_replicas;
mod markers;
mod pictures;
mod polls;
mod power_losses;
mod reads;
mod retention;
mod settings;
mod snapshots;
mod stalls;
mod startup;
mod told;
mod topic_requests;
mod topics;
mod transactional_offsets;
mod transactions;
mod traps;
mod versions;
