//! Record batches as pictures show them: the cells of a lane, its transactions, one record in detail. *Pure.*
//!
//! The batches may come from a broker's log or from a Fetch answer; this module reads neither.

mod lane;
mod record;
mod spans;

pub use lane::Window;
pub use record::{batch_detail, record_in};
pub use spans::outcome;
