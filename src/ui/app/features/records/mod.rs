//! Searching and inspecting records, and following a key.

pub mod actions;
pub mod all_topics;
mod cells;
mod controls;
mod field_menu;
mod fields;
pub mod follow_key;
pub mod formats_dialog;
pub mod inspector;
pub mod state;
pub mod tab;
mod table;
mod written_by;
