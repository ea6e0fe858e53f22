//! The models behind the forms in panels and dialogs: the input, its validation, and the command it becomes.
//!
//! These are plain values without egui. Every validation error names the field and what is wrong with it.

pub mod config_value;
pub mod consume;
pub mod copying;
pub mod create_topic;
pub mod export;
pub mod filter_check;
pub mod import;
pub mod injection;
pub(crate) mod number;
pub mod produce;
pub mod records;
mod resend;
pub mod reset;
pub mod schema_draft;
pub mod security;
pub mod sent_command;
pub mod subjects;
pub mod templates;
pub mod transactions;
