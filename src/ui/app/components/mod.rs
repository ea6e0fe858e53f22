//! Parts of the window that several features draw. Unlike a widget, a component reads the context and sends commands.

pub mod armed_rules;
pub mod colour_legend;
pub mod config_tab;
pub mod consumer_operations;
pub mod file_field;
pub mod file_write;
pub mod forms;
pub mod partition_table;
pub mod problem_cards;
pub mod record_search;
pub mod remedies;
pub mod remote_facts;
pub mod sort_throttle;
pub mod subject_choice;
