//! Text for people: the sentences of events, amounts, and the escaping of untrusted names.

pub mod amounts;
pub(crate) mod escape;
pub(crate) mod event_lines;
pub(crate) mod event_phrases;
mod event_text;
pub(crate) mod key_text;
pub(crate) mod sequences;
