//! klar: a Kafka cluster you can see through.
//!
//! The public modules are [`cluster`], [`inspect`], [`source`] and [`client`], and [`ids`] for the types in them. The
//! crates behind them (`klar-*`), and every item that is hidden from this documentation, are internal and can change at
//! any time.
#![doc = include_str!("../docs/library.md")]

#[doc(inline)]
pub use klar_base::ids;
#[doc(inline)]
pub use klar_client as client;
#[doc(inline)]
pub use klar_cluster as cluster;
#[doc(no_inline)]
pub use klar_cluster::{Cluster, ClusterConfig, ClusterError};

/// Snapshots, events and commands as plain data, and what can be concluded from snapshots.
pub mod inspect {
    #[doc(inline)]
    pub use klar_diagnosis::*;
    #[doc(inline)]
    pub use klar_model::*;
}

/// Where the window's snapshots come from.
pub mod source {
    #[doc(inline)]
    pub use klar_source::*;

    /// The cluster in this process as a source of snapshots.
    pub mod live {
        #[doc(inline)]
        pub use klar_cluster::sources::LiveSource;
    }
}

#[doc(hidden)]
pub mod cli;
