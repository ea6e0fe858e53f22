//! Tests the share consumer and the admin operations of share groups against mock brokers.

mod admin;
pub mod broker;
mod consumer;
