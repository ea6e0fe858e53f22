//! The list of all groups, a consumer group's page, and resetting offsets.

pub mod actions;
pub mod dialogs;
pub mod inspector;
pub mod reset_form;
pub mod reset_panel;
pub mod state;
pub mod view;
