//! klar's own consumers: the consume panel with its form, their output and their inspector.

pub mod actions;
pub mod form;
mod form_page;
pub mod inspector;
mod lines;
pub mod panel;
pub mod query;
pub mod running;
mod seek;
mod settings;
pub mod share_consumers;
pub mod state;
