//! Denied requests, ACLs, users, quotas and listeners.

pub mod actions;
pub mod dialogs;
pub mod forms;
pub mod query;
pub mod view;
