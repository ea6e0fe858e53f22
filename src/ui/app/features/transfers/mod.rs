//! Importing records from files, and exporting them.

pub mod actions;
pub mod export_dialog;
mod export_form;
pub mod file_drop;
mod file_sample;
pub mod import_dialog;
mod import_form;
mod query;
pub mod state;
pub mod status_lines;
