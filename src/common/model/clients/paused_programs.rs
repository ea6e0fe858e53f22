//! Programs that have fallen silent, as at a debugger's breakpoint, and the commands that wait for them.

use klar_base::ids::{BrokerId, ConnectionId, Time};
use serde::{Deserialize, Serialize};

use crate::{ClientRun, ClusterSnapshot, Command, RunId};

/// klar's own broker configuration, which holds the timeouts of a local process while that is silent.
pub const WAIT_FOR_PAUSED_PROGRAMS: &str = "klar.wait.for.paused.programs";

/// The longest silence during which timeouts are held.
pub const MAX_PAUSE_WAIT_MS: i64 = 3_600_000;

/// A member of a consumer group, whose session a connection keeps alive.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberSession {
    pub group: String,
    pub member: String,
}

/// A time in which a running process sent nothing, although it owed a heartbeat or the end of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunSilence {
    pub since: Time,
    /// `None` while it lasts.
    pub until: Option<Time>,
    /// The members that the process had when it fell silent.
    pub members: Vec<MemberSession>,
    /// Its transactions that were open then.
    pub transactional_ids: Vec<String>,
    pub wait: PauseWait,
    /// Only the producer of its transaction was silent, as under a debugger that leaves a library's own threads running.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_producer_only: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PauseWait {
    /// Its timeouts run, and the user could have them held.
    #[default]
    Off,
    /// Its timeouts run, because the cluster is strict, or is used by a lesson or a check.
    Unavailable,
    Waiting,
    /// The user or the time limit has ended the wait, or nothing is left to hold.
    Ended,
}

/// The timeouts that begin anew, as if their client had just sent a request. This is an input of the brokers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HeldTimeouts {
    /// Their session and rebalance timeouts.
    pub members: Vec<MemberSession>,
    pub transactional_ids: Vec<String>,
    /// Their `connections.max.idle.ms`.
    pub connections: Vec<(BrokerId, ConnectionId)>,
}

/// Lets the timeouts of a paused program run again, until its next pause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopWaitingRequest {
    pub run: RunId,
}

impl Command {
    pub fn stop_waiting(run: RunId) -> Command {
        Command::StopWaiting(StopWaitingRequest { run })
    }

    /// Sets [`WAIT_FOR_PAUSED_PROGRAMS`]. `None` returns to the value that the brokers were started with.
    pub fn set_wait_for_paused_programs(is_on: Option<bool>) -> Command {
        Command::set_broker_flag(WAIT_FOR_PAUSED_PROGRAMS, is_on)
    }
}

impl ClientRun {
    pub fn current_silence(&self) -> Option<&RunSilence> {
        let latest = self.silences.last();
        latest.filter(|silence| silence.until.is_none() && self.ended().is_none())
    }

    pub fn is_waited_for(&self) -> bool {
        let silence = self.current_silence();
        silence.is_some_and(|silence| silence.wait == PauseWait::Waiting)
    }
}

impl ClusterSnapshot {
    pub fn waits_for_paused_programs(&self) -> bool {
        self.has_broker_flag(WAIT_FOR_PAUSED_PROGRAMS)
    }
}
