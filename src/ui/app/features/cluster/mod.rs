//! Brokers and their replicas: the diagram, faults and reassignments.

pub mod actions;
pub mod broker_inspector;
pub mod diagram_choice;
pub mod dialogs;
pub mod fault_actions;
pub mod fault_text;
pub mod image_actions;
pub mod link_inspector;
pub mod query;
pub mod reassignment_actions;
mod table_index;
pub mod topic_choice;
pub mod view;
