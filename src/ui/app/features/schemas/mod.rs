//! The schema registry: subjects, versions and the schema editor.

pub mod actions;
pub mod delete_dialog;
pub mod draft;
pub mod query;
pub mod state;
pub mod view;
