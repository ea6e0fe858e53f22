//! The values that only this feature derives, without egui.

pub mod injections;
pub mod requests;
