//! One folder per feature, with its view, inspector, dialogs, forms, queries and state.
//!
//! A feature imports neither the shell nor another feature; `tests/tidy.rs` checks that. It reaches another feature by
//! navigating, and what two features share belongs in `components`, `klar-widgets` or `klar-query`.

pub mod activity;
pub mod clients;
pub mod cluster;
pub mod consume;
pub mod copying;
pub mod flow;
pub mod groups;
pub mod help;
pub mod lessons;
pub mod overview;
pub mod problems;
pub mod produce;
pub mod records;
pub mod remote;
pub mod saved;
pub mod schemas;
pub mod security;
pub mod share_groups;
pub mod start;
pub mod storage;
pub mod timeline;
pub mod topics;
pub mod traffic;
pub mod transactions;
pub mod transfers;
