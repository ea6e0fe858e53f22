//! What keys and clicks mean, and what must not happen by accident.

pub mod dropping;
pub mod focus;
pub mod hands;
pub mod presses;
pub mod steady;
