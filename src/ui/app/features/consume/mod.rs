//! klar's own consumers: the consume panel and its form.

pub mod actions;
pub mod form;
pub mod inspector;
pub mod panel;
pub mod running;
mod settings;
pub mod share_consumers;
pub mod state;
