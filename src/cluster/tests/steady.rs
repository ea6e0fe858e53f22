//! A cluster whose leaders stay where they are on a busy machine.

use klar_cluster::{Cluster, ClusterConfig};
use klar_model::Durability;
use klar_testing::{TIMEOUT, steady_settings};

/// Starts brokers in memory, for a test in which none of them fails.
pub fn steady_cluster(brokers: u32) -> Cluster {
    let config = ClusterConfig {
        brokers: Some(brokers),
        durability: Durability::Memory,
        settings: steady_settings(),
        ..ClusterConfig::temporary()
    };
    Cluster::start(config).unwrap().with_time_limit(TIMEOUT)
}
