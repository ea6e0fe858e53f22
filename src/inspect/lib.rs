//! Plain data types for observing and controlling a cluster.
//!
//! This is the whole boundary between the window (or `klar ctl`) and the running cluster: snapshots come out and
//! commands go in. The types hold no live handles and nothing that a broker did not report. Every broker crate depends
//! on this one, so whatever is only derived from snapshots belongs in `klar-diagnosis`.
//!
//! Snapshots are immutable, and holding one never blocks a broker. `klar ctl` deserializes them with these types,
//! possibly from an older klar, so a new field needs `#[serde(default)]`.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod acl_lookup;
mod acls;
mod aliases;
#[doc(hidden)]
pub mod amounts;
mod check;
mod close_reason;
mod command;
mod command_table;
mod consumers;
mod contents;
mod copying;
mod decoding;
mod doctor;
mod escape;
mod event;
mod event_category;
mod event_lines;
mod event_phrases;
mod event_severity;
mod event_text;
mod failure_kind;
mod fields;
mod files;
mod find;
mod groups;
mod injection;
mod listeners;
mod login_advice;
mod pace_period;
mod remote;
mod schemas;
mod second_dial;
mod security;
mod share_consumers;
mod share_groups;
mod snapshot;
mod start_files;
mod static_str;
mod traffic;
mod transactions;
mod transfers;
mod wall_clock;

#[doc(hidden)]
pub use acls::*;
#[doc(hidden)]
pub use aliases::*;
#[doc(hidden)]
pub use check::*;
#[doc(hidden)]
pub use close_reason::{CloseReason, ForeignProtocol};
pub use command::*;
#[doc(hidden)]
pub use command_table::{CommandEffect, CommandProperty};
pub use consumers::*;
pub use contents::*;
#[doc(hidden)]
pub use copying::*;
#[doc(hidden)]
pub use decoding::*;
pub use doctor::*;
pub use escape::{file_name_part, is_hidden, one_line, plain_json, plain_text, shell_word};
pub use event::*;
pub use event_category::EventCategory;
pub use event_lines::*;
pub use event_phrases::share;
pub use event_severity::EventSeverity;
#[doc(hidden)]
pub use failure_kind::FailureKind;
#[doc(hidden)]
pub use fields::*;
pub use files::*;
pub use groups::*;
pub use injection::*;
pub use listeners::*;
#[doc(hidden)]
pub use pace_period::PacePeriod;
pub use remote::*;
#[doc(hidden)]
pub use schemas::*;
#[doc(hidden)]
pub use security::*;
#[doc(hidden)]
pub use share_consumers::*;
#[doc(hidden)]
pub use share_groups::*;
pub use snapshot::*;
pub use start_files::*;
pub use static_str::StaticStr;
#[doc(hidden)]
pub use static_str::intern;
#[doc(hidden)]
pub use traffic::*;
pub use transactions::*;
pub use transfers::*;
