//! Applications, their connections, the connection doctor and the Connect dialog.

pub mod application_inspector;
pub mod connect_dialog;
pub mod connection_inspector;
pub mod view;
