//! Denied requests, ACLs, users, quotas and listeners.

pub mod actions;
pub mod dialogs;
pub mod forms;
pub mod state;
pub mod view;
