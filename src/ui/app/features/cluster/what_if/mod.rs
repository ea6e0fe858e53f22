//! *What if…*: questions that are tried on the running demo and then put back. `klar_lessons` runs them.

pub mod actions;
pub mod line;
pub mod menu;
pub mod state;
