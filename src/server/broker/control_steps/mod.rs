//! The steps of the control plane that reach beyond `ControlPlane`, to partitions, coordinators and parked requests.
//!
//! They call each other, because a decision changes the metadata log, the quorum then commits it, and applying it may
//! lead to the next decision. Reading order: `quorum_log`, `controller`, `apply` and `metadata_events`, `registration`,
//! `snapshots`, then what a broker sends to the controller: `forwarding`, `producer_ids` and `replica_reports`.

pub(crate) mod apply;
pub(crate) mod controller;
pub(crate) mod forwarding;
mod metadata_events;
pub(crate) mod producer_ids;
pub(crate) mod quorum_log;
pub(crate) mod registration;
mod replica_reports;
pub(crate) mod snapshots;
