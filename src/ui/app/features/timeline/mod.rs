//! Events, and replaying the last minutes.

pub mod actions;
mod event_labels;
pub mod export_dialog;
pub mod inspector;
pub mod panel;
mod playhead;
pub mod recording_dialog;
pub mod replay_actions;
pub mod replay_bar;
pub mod view;
