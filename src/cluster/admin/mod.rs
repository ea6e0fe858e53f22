//! Executes commands about topics, replicas, groups and transactions by sending Kafka requests from klar's own clients.

mod batches;
pub mod connection;
pub mod groups;
pub mod placement;
pub mod topics;
pub mod transactions;
