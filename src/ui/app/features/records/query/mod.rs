//! The values that only this feature derives, without egui.

pub mod columns;
pub mod dead_letter_origin;
pub mod envelope;
pub mod field_tree;
pub mod filters;
pub mod matches;
pub mod sort;
