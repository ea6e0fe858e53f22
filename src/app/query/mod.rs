//! Questions to a picture: pure functions, so that every view gives the same answer.
//!
//! The picture's own methods find a topic, partition, broker or group. This module adds up, evaluates and puts into words.
//! It knows nothing of egui or of the user's selection.

pub mod census;
pub mod cleaning;
pub mod consumers;
pub mod fault_text;
pub mod faults;
pub mod groups;
pub mod internal;
pub mod isolation;
pub mod keys;
pub mod lessons;
pub mod links;
pub mod loss;
pub mod moves;
pub mod nothing;
pub mod pace;
pub mod record_json;
pub mod record_text;
pub mod replicas;
pub mod reported;
pub mod scenes;
pub mod time;
pub mod transactions;
pub mod transfers;
pub mod undo;
pub mod words;
