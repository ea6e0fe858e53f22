//! The values that only this feature derives, without egui.

pub mod links;
pub mod reassignment;
