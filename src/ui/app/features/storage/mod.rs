//! The size of logs on disk.

pub mod remote_view;
pub mod view;
