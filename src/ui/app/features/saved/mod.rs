//! Filters and records that are saved by name, in a file that a team can commit.

pub mod dialogs;
pub mod file;
pub mod items;
pub mod sidebar;
pub mod state;
