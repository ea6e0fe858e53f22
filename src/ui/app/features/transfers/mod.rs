//! Importing records from files, and exporting them.

pub mod actions;
pub mod export_dialog;
mod export_form;
pub mod file_drop;
mod file_sample;
pub mod import_dialog;
mod import_form;
pub mod query;
pub mod status_lines;
