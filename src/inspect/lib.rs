//! What can be seen and asked of a cluster, as plain data.
//!
//! This is the whole boundary between the window (or `klar ctl`) and what runs: pictures come out,
//! commands go in. It holds no behaviour, no handle to anything alive, and nothing a broker did not report;
//! `failover` and `faults` only add up what pictures say.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

#[doc(hidden)]
pub mod amounts;
mod command;
mod consumers;
mod contents;
mod copying;
mod doctor;
mod escape;
mod event;
mod event_filter;
mod event_lines;
mod event_words;
pub mod failover;
pub mod faults;
mod files;
mod find;
mod groups;
mod known;
mod listeners;
mod remote;
mod reset;
mod second_dial;
mod snapshot;
mod start_files;
mod transactions;
mod transfers;

pub use command::*;
pub use consumers::*;
pub use contents::*;
#[doc(hidden)]
pub use copying::*;
pub use doctor::*;
pub use escape::{file_name_part, is_hidden, one_line, plain_json, plain_text, shell_word};
pub use event::*;
pub use event_filter::*;
pub use event_lines::*;
pub use event_words::share;
pub use files::*;
pub use groups::*;
pub use known::Known;
#[doc(hidden)]
pub use known::intern;
pub use listeners::*;
pub use remote::*;
pub use reset::*;
pub use snapshot::*;
pub use start_files::*;
pub use transactions::*;
pub use transfers::*;
