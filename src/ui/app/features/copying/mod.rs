//! Copying topics between clusters.

pub mod actions;
pub mod dialogs;
mod form;
pub mod state;
pub mod status_lines;
