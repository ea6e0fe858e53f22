//! Converts record batches for display: the cells of a lane, its transactions, and one record in detail.
//!
//! The batches may come from a broker's log or from a Fetch response; this module does no I/O.

mod lane;
mod record;
mod spans;

pub use lane::LaneContents;
pub use record::{batch_detail, record_detail};
pub use spans::transaction_outcome;
