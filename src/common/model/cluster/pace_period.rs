//! The speed of the cluster's clock, and its earlier speeds, which are needed to convert a timestamp to cluster time.

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

use crate::HeldMessage;

/// How fast time passes for the brokers and klar's own clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaceSnapshot {
    /// How many times slower than real time the clock runs.
    pub slowdown: u32,
    /// Whether the clock is paused.
    pub paused: bool,
    /// Whether a step found no waiting message, so that time runs until a broker sends one.
    pub searching: bool,
    /// Whether followers' requests to leaders are held back.
    pub replication_frozen: bool,
    /// How far the cluster's clock is behind the wall clock, as after slowdowns and pauses, in milliseconds.
    pub behind_ms: u64,
    /// How far it is ahead instead, because the wall clock was set back.
    #[serde(default)]
    pub ahead_ms: u64,
    /// The held messages between brokers, in the order in which steps would release them.
    pub held: Vec<HeldMessage>,
    /// The latest periods before the present speed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<PacePeriod>,
}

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
