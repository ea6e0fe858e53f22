//! The graph of applications and topics, and the path of a followed key.

pub mod actions;
pub mod diagram;
mod folding;
pub mod inspector;
mod layout;
mod measures;
mod path;
pub mod state;
pub mod view;
