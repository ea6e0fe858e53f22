//! Traced requests, and the rules that make requests fail.

pub mod actions;
pub mod capture_dialog;
pub mod injection_actions;
pub mod injection_dialog;
pub mod injection_form;
pub mod inspector;
pub mod query;
mod request_bytes;
mod sequence_measures;
mod stage_bar;
pub mod state;
pub mod view;
