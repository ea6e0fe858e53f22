//! Requests that a broker or the schema registry has refused. They are recorded whether or not they are traced, and
//! `klar-diagnosis` decides which of them are problems.

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

use super::activity::ClientProcess;

/// The most refusals of one connection. A new one replaces the one that was seen longest ago.
pub const MAX_CONNECTION_REFUSALS: usize = 8;

/// Whether trying again can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    #[default]
    Final,
    /// The registry lacks a schema, which the client may be about to register.
    NotRegistered,
    Retriable,
    /// Healthy clients meet it while a leader or a coordinator moves.
    Transitional,
}

impl RefusalKind {
    /// After a longer pause, the same error begins a new series.
    pub fn max_pause_us(self) -> u64 {
        match self {
            RefusalKind::Final | RefusalKind::NotRegistered => 300_000_000,
            RefusalKind::Retriable => 40_000_000,
            RefusalKind::Transitional => 10_000_000,
        }
    }
}

/// A series of requests with the same API, topic and error.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestRefusal {
    pub api: String,
    pub topic: Option<String>,
    /// Such as `MESSAGE_TOO_LARGE`.
    pub error: String,
    /// Sentences about the latest of them.
    pub explanation: String,
    pub kind: RefusalKind,
    /// The id of the rule that injected the error.
    pub injected_by: Option<u64>,
    pub count: u64,
    pub first: Time,
    pub last: Time,
    pub longest_pause_us: u64,
    /// How many requests to this API had succeeded on the connection at `last`. More of them prove a later success, so
    /// a request that succeeds has nothing to record.
    pub earlier_successes: u64,
}

impl RequestRefusal {
    /// A series of one request.
    pub fn at(now: Time) -> RequestRefusal {
        RequestRefusal {
            count: 1,
            first: now,
            last: now,
            ..RequestRefusal::default()
        }
    }

    pub fn is_like(&self, other: &RequestRefusal) -> bool {
        (&self.api, &self.topic, &self.error) == (&other.api, &other.topic, &other.error)
    }

    /// Includes a series that has ended no later than this one, unless the pause between them is too long.
    pub fn continue_from(&mut self, earlier: &RequestRefusal) {
        let pause_us = self.first.since_us(earlier.last);
        if pause_us <= self.kind.max_pause_us() {
            self.count = self.count.saturating_add(earlier.count);
            self.first = self.first.min(earlier.first);
            self.longest_pause_us = pause_us
                .max(self.longest_pause_us)
                .max(earlier.longest_pause_us);
        }
    }

    pub fn is_write(&self) -> bool {
        matches!(&*self.api, "Produce" | "AddPartitionsToTxn")
    }

    /// Whether the leader appended the records, and then waited for its followers in vain.
    pub fn is_replication_timeout(&self) -> bool {
        self.injected_by.is_none() && self.api == "Produce" && self.error == "REQUEST_TIMED_OUT"
    }

    /// Whether the broker's files are the cause. Only a corrupt batch that a client sends is the client's fault.
    pub fn is_storage_error(&self) -> bool {
        let is_damage = self.error == "CORRUPT_MESSAGE" && !self.is_write();
        self.injected_by.is_none() && (is_damage || self.error == "KAFKA_STORAGE_ERROR")
    }

    pub fn is_read(&self) -> bool {
        matches!(&*self.api, "Fetch" | "ShareFetch")
    }

    pub fn is_commit(&self) -> bool {
        matches!(&*self.api, "OffsetCommit" | "TxnOffsetCommit")
    }

    /// Whether the request was to join a group, or to stay in it.
    pub fn is_membership(&self) -> bool {
        matches!(
            &*self.api,
            "JoinGroup"
                | "SyncGroup"
                | "Heartbeat"
                | "ConsumerGroupHeartbeat"
                | "ShareGroupHeartbeat"
        )
    }

    /// Whether the coordinator did not know the sender as a member.
    pub fn is_of_unknown_member(&self) -> bool {
        self.injected_by.is_none() && self.error == "UNKNOWN_MEMBER_ID"
    }

    /// Whether it is a member's commit that a rebalance has overtaken.
    pub fn is_commit_in_rebalance(&self) -> bool {
        self.is_commit()
            && self.injected_by.is_none()
            && matches!(&*self.error, "ILLEGAL_GENERATION" | "REBALANCE_IN_PROGRESS")
    }

    /// Whether healthy clients meet it too. No client retries the commit of a member that has been removed.
    pub fn is_routine(&self) -> bool {
        self.kind == RefusalKind::Transitional
            && self.injected_by.is_none()
            && !self.is_of_unknown_member()
    }
}

/// Requests of one host that klar's schema registry has refused.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegistryRefusal {
    pub host: String,
    pub process: Option<ClientProcess>,
    /// Such as `subject orders-value` or `schema 7`.
    pub resource: String,
    /// Its topic is the one that the subject is named after.
    pub refusal: RequestRefusal,
    pub has_succeeded_since: bool,
}
