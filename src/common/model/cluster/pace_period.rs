//! The speed of the cluster's clock, and its earlier speeds, which are needed to convert a timestamp to cluster time.

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

use crate::PaceSnapshot;

/// A period in which cluster time passed at one speed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacePeriod {
    pub ended: Time,
    /// How far the wall clock was ahead at its end.
    pub wall_offset_ms: i64,
    /// `None` for a pause.
    pub slowdown: Option<u32>,
}

impl PaceSnapshot {
    /// Whether time is neither slowed nor paused and replication is not frozen.
    pub fn is_real(&self) -> bool {
        self.slowdown == 1 && !self.paused && !self.replication_frozen
    }
}

impl Default for PaceSnapshot {
    fn default() -> PaceSnapshot {
        PaceSnapshot {
            slowdown: 1,
            paused: false,
            searching: false,
            replication_frozen: false,
            behind_ms: 0,
            ahead_ms: 0,
            earlier: Vec::new(),
            held: Vec::new(),
        }
    }
}
