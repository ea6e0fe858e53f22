//! The course: experiments on their stage, incidents and reviews.

pub mod actions;
pub mod active_lesson;
pub mod client_filter;
pub mod code_dialog;
pub mod course;
pub mod find_panel;
pub mod frame;
pub mod guide;
pub mod incident;
mod incident_application;
mod incident_measures;
pub mod incident_pages;
pub mod incident_panel;
pub mod outcome;
pub mod panel;
mod progress;
pub mod review;
pub mod review_page;
mod schema_stage;
mod stage;
pub mod stage_measures;
mod stage_memory;
pub mod state;
mod step;
pub mod transcript;
