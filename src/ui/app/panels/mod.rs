//! Panels that replace the inspector during a task: producing, consuming, resetting offsets or taking a lesson.
//! `problems` is the list that the top bar, Flow and the inspector share.

pub mod consume;
pub mod consume_running;
pub mod consume_share;
pub mod lesson;
pub mod lesson_step;
pub mod open_transaction;
pub mod problems;
pub mod produce;
mod produce_field;
mod produce_footer;
mod produce_schema;
mod produce_transactions;
pub mod reset;
pub mod subject_choice;
