//! The connection to a remote cluster: its state, its lock, and confirming destructive commands.

pub mod actions;
pub mod confirm_dialog;
pub mod connection_page;
pub mod status;
pub mod unlock_dialog;
