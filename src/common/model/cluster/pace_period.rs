//! An earlier speed of the cluster's clock, which is needed to convert a timestamp to cluster time.

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

/// A period in which cluster time passed at one speed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacePeriod {
    pub ended: Time,
    /// How far the wall clock was ahead at its end.
    pub wall_offset_ms: i64,
    /// `None` for a pause.
    pub slowdown: Option<u32>,
}
