//! What the source of a snapshot knows and can do. Views ask this, and never which kind of source they show.
//!
//! The profile follows from the snapshot, so a recording and the past look like the cluster that they were taken of.
//! `SourceCapabilities` says which changes the source accepts at this moment.

use klar_model::ClusterSnapshot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceProfile {
    /// Connections, requests and denials, and the links between brokers.
    pub knows_requests: bool,
    /// Segments, files, leader epochs, exact sizes and the records above the high watermark.
    pub knows_logs: bool,
    /// Since when a broker runs and why it is down, and its listeners and authorizer.
    pub knows_broker_state: bool,
    /// Members' timeouts, and the times of commits, rebalances and the ends of transactions.
    pub knows_coordinator_state: bool,
    /// Which member of a share group holds which record.
    pub knows_share_locks: bool,
    /// The brokers' own events with their exact times. Otherwise events are inferred by comparing responses.
    pub knows_events: bool,
    /// Only visible rows have details, rates are estimates, and a list may be loading or incomplete.
    pub is_polled: bool,
    /// The cluster may not fit into one diagram, so the Cluster view has tabs with tables.
    pub may_be_large: bool,
    /// It has the commands that work only on klar's brokers, which lessons and scenes need.
    pub controls_brokers: bool,
    /// The schema registry is part of the cluster: it can be turned on and off, and needs no refreshing.
    pub controls_registry: bool,
    /// The cluster may be in production: it has a lock, and a destructive command needs a typed name.
    pub guards_writes: bool,
    /// The `klar ctl` commands and client snippets that the window suggests reach this cluster.
    pub is_reached_by_ctl: bool,
}

impl SourceProfile {
    /// Brokers that klar runs, in whichever process.
    const KLAR_BROKERS: SourceProfile = SourceProfile {
        knows_requests: true,
        knows_logs: true,
        knows_broker_state: true,
        knows_coordinator_state: true,
        knows_share_locks: true,
        knows_events: true,
        is_polled: false,
        may_be_large: false,
        controls_brokers: true,
        controls_registry: true,
        guards_writes: false,
        is_reached_by_ctl: true,
    };

    /// Any cluster, seen through Kafka's protocol.
    const KAFKA_PROTOCOL: SourceProfile = SourceProfile {
        knows_requests: false,
        knows_logs: false,
        knows_broker_state: false,
        knows_coordinator_state: false,
        knows_share_locks: false,
        knows_events: false,
        is_polled: true,
        may_be_large: true,
        controls_brokers: false,
        controls_registry: false,
        guards_writes: true,
        is_reached_by_ctl: false,
    };

    pub fn of(snapshot: &ClusterSnapshot) -> SourceProfile {
        match snapshot.remote {
            None => SourceProfile::KLAR_BROKERS,
            Some(_) => SourceProfile::KAFKA_PROTOCOL,
        }
    }
}
