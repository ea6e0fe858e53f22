//! Converts record batches for display: the cells of a lane, its transactions, and one record in detail. *Pure.*
//!
//! The same batches give the same result, whether a broker read them from its log or a survey fetched them. The caller
//! decides how much to read. This is a crate of its own, so that `klar-model` needs no codec.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod lane;
mod record;
mod spans;

pub use lane::LaneContents;
pub use record::{batch_detail, record_detail};
pub use spans::transaction_outcome;
