//! The models of the forms that several features use: the input, its validation, and the command it becomes.
//!
//! These are plain values without egui. Every validation error names the field and what is wrong with it.

pub mod compression;
pub mod create_topic;
pub mod filter_check;
pub mod hex;
pub mod saved_bytes;
pub mod subjects;
