//! One whole broker without threads: requests and time go in, effects come out.
//!
//! The driver (a thread with sockets, or a test) calls the methods of [`Broker`] and carries out what [`Broker::take_effects`] returns,
//! in order. Nothing here knows sockets, clocks or threads; the disk is the one exception, because an append is a copy into the
//! page cache.
//!
//! The modules form layers, and none imports from a layer above it:
//!
//! 1. Shared types: `config`, `effect`, `request` (the request context and its routing), `principal`, `partition_key`.
//! 2. What every part may use: `node` (settings, the applied metadata, the disk) with `peers` and `itself`.
//! 3. The parts, which own their state and their methods: `control/` (quorum and controller), `replicas/` (partitions and their
//!    logs), `coordinators/` (groups and transactions), `joining`, `connections`, `fetch_sessions`, `parked/` (requests that wait)
//!    and `picture/` (snapshots for the window).
//! 4. `state`: the [`Broker`] that holds the parts.
//! 5. Functions that coordinate several parts: `responses`, `control_steps/`, `coordinator_steps/`, and the handlers in `api/`.
//! 6. Routing: `dispatch` (frames), `peer_responses`, `syncs`, and `settle` (the work that follows every input).
//! 7. The public methods: `open`, `inputs`, `ticks`, `outputs`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod api;
mod config;
mod connections;
mod control;
mod control_steps;
mod coordinator_steps;
mod coordinators;
mod dispatch;
pub mod effect;
mod event_rate;
mod fetch_sessions;
mod inputs;
mod loopback;
mod node;
mod open;
mod outputs;
mod parked;
mod partition_key;
mod peer_responses;
mod peers;
mod principal;
mod replicas;
mod request;
mod responses;
mod settle;
mod snapshot;
mod state;
mod syncs;
mod ticks;
mod timers;
mod txn_verification;

pub use api::supported_apis;
pub use config::{
    AdvertisedListener, BrokerConfig, BrokerListener, BrokerOpenError, ConnectionInfo,
};
pub use connections::MAX_CONNECTIONS_IN_SNAPSHOT;
pub use event_rate::EventRateLimiter;
pub use klar_state::metadata::{BrokerSettings, ignored_with_reasons, is_broker_config};
pub use node::FATAL_STOP_PREFIX;
pub use snapshot::BrokerStateSnapshot;
pub use state::Broker;
