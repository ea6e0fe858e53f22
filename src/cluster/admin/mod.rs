//! Commands about topics, replicas, groups and transactions, as Kafka requests of klar's own clients.

pub mod group_admin;
pub mod groups;
pub mod placing;
pub mod topics;
pub mod transactions;
