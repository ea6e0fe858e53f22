//! What this crate offers to the window: klar's own cluster and remote clusters as sources of snapshots.

mod live;
mod remote;

use klar_source::remote::RemoteBackend;
pub use klar_source::remote::RemoteClusterConfig;
pub use live::LiveSource;
pub use remote::RemoteSource;

use crate::copying::{plan_copy, unfinished_copies};

/// Lets a window open remote clusters and copy between clusters.
pub const REMOTE_BACKEND: RemoteBackend = RemoteBackend {
    open: |remote| Ok(Box::new(RemoteSource::open(remote)?)),
    plan_copy,
    unfinished_copies,
};
