//! The types that every other crate of klar uses. *Pure.*

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod ids;
pub mod links;
pub mod plants;
pub mod typed_time;
