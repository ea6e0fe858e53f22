//! The forms that panels and dialogs draw: what is typed, whether it is valid, and the command it becomes.
//!
//! Plain values, without egui. Every refusal names the field and what is wrong with it.

pub mod consume;
pub mod copying;
pub mod create_topic;
pub mod export;
pub mod import;
mod number;
pub mod produce;
pub mod records;
pub mod reset;
pub mod sent;
pub mod templates;
pub mod topic_settings;
pub mod transactions;
