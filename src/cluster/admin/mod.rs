//! Commands about topics, replicas, groups and transactions, as Kafka requests of klar's own clients.

pub mod connection;
pub mod groups;
pub mod placing;
pub mod topics;
pub mod transactions;
