//! Open and ended transactions, and aborting them.

pub mod actions;
pub mod cluster_tab;
pub mod dialogs;
pub mod inspector;
mod table;
pub mod topic_tab;
