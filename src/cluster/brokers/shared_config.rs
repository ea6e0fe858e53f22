//! What every broker of a cluster is started with.

use std::path::PathBuf;

use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_os::{make_private_dir, restrict_to_owner};
use klar_runtime::{InterceptorLink, StorageMode};
use klar_storage::{BrokerDir, BrokerIdentity, BrokerRoster, MemoryFiles, RealDisk, UnsyncedFiles};

use crate::listeners::ListenerPlan;

/// The configuration that all brokers of the cluster share.
#[derive(Clone)]
pub struct SharedBrokerConfig {
    pub cluster_id: String,
    pub dir: PathBuf,
    pub durability: Durability,
    pub settings: Vec<(String, String)>,
    /// The cluster's brokers and voters.
    pub roster: BrokerRoster,
    pub listeners: ListenerPlan,
    /// The maximum number of concurrent connections per broker.
    pub max_connections: usize,
    pub interceptor: InterceptorLink,
}

impl SharedBrokerConfig {
    pub(super) fn identity_of(&self, broker: BrokerId) -> BrokerIdentity {
        BrokerIdentity {
            cluster_id: self.cluster_id.clone(),
            broker,
        }
    }

    pub(super) fn prepare_broker_dir(&self, id: BrokerId) {
        if self.durability == Durability::Memory {
            return;
        }

        // The metadata log holds SCRAM keys, and the data directory may be one that other users can read.
        let dir = self.dir.join(BrokerDir::name_for(id));
        if let Err(error) = make_private_dir(&dir).and_then(|()| restrict_to_owner(&dir)) {
            tracing::warn!("cannot close {} to other users: {error}", dir.display());
        }

        // A broker on a full disk still serves reads.
        if let Err(error) = self
            .identity_of(id)
            .claim(&mut RealDisk::default(), &self.dir)
        {
            tracing::warn!("{error}");
        }
    }

    /// Returns the initial storage state for a broker.
    pub(super) fn new_storage(&self) -> StorageMode {
        match self.durability {
            Durability::Memory => StorageMode::Memory(MemoryFiles::default()),
            Durability::Os | Durability::Batch => StorageMode::Files(UnsyncedFiles::default()),
        }
    }
}
