//! The dialogs that move replicas and leaders, remove a broker or cut the power.

pub mod moves;
pub mod power_loss;
pub mod remove_broker;
pub mod replicate_topics;
pub mod spread_replicas;
mod stable_plan;
