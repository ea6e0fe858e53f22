//! The settings of a group coordinator.

use std::collections::BTreeMap;

use super::assignor::ServerAssignor;
use super::consumer::ConsumerMember;
use super::share_heartbeat::ShareMembershipConfig;

/// The settings a coordinator works by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    pub initial_rebalance_delay_ms: i32,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    /// Members of one group.
    pub max_size: usize,
    pub offset_metadata_max_bytes: usize,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_ms: i64,
    pub consumer_session_timeout_ms: i32,
    pub consumer_heartbeat_interval_ms: i32,
    /// The least time between two target assignments (KIP-1263).
    pub consumer_assignment_interval_ms: i32,
    /// Members of one group of the new protocol.
    pub consumer_max_size: usize,
    /// The assignors that members may choose from. The first is the default.
    pub assignors: Vec<ServerAssignor>,
    pub migration: MigrationPolicy,
    /// Per-group overrides.
    pub overrides: BTreeMap<String, GroupTimeoutOverrides>,
    pub share: ShareMembershipConfig,
    /// Whether `klar.strict` is on.
    pub is_strict: bool,
}

/// One consumer-protocol group's timeouts; `None` is the broker's value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupTimeoutOverrides {
    pub session_timeout_ms: Option<i32>,
    pub heartbeat_interval_ms: Option<i32>,
    pub assignment_interval_ms: Option<i32>,
}

/// Whether a group that has members may change from one protocol to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    Disabled,
    /// A classic group moves to the consumer protocol when a member of that protocol joins.
    Upgrade,
    /// A group returns to the classic protocol when its last member of the consumer protocol is gone.
    Downgrade,
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses a value of `group.consumer.migration.policy`.
    pub fn from_name(name: &str) -> Option<MigrationPolicy> {
        Some(match name {
            "disabled" => MigrationPolicy::Disabled,
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            "bidirectional" => MigrationPolicy::Bidirectional,
            _ => return None,
        })
    }

    pub(super) fn allows_upgrade(self) -> bool {
        matches!(
            self,
            MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional
        )
    }

    pub(super) fn allows_downgrade(self) -> bool {
        matches!(
            self,
            MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional
        )
    }
}

impl GroupConfig {
    /// The session timeout of a member of a consumer-protocol group. A classic member sets its own.
    pub(super) fn session_timeout_ms(&self, group: &str, member: &ConsumerMember) -> i32 {
        match &member.info.classic {
            Some(classic) => classic.session_timeout_ms,
            None => {
                let own = self
                    .overrides
                    .get(group)
                    .and_then(|own| own.session_timeout_ms);
                own.unwrap_or(self.consumer_session_timeout_ms)
            }
        }
    }

    /// Milliseconds between two heartbeats of a member of the new protocol.
    pub(super) fn heartbeat_interval_ms(&self, group: &str) -> i32 {
        let own = self
            .overrides
            .get(group)
            .and_then(|own| own.heartbeat_interval_ms);
        own.unwrap_or(self.consumer_heartbeat_interval_ms)
    }

    pub(super) fn assignment_interval_ms(&self, group: &str) -> i32 {
        let own = self.overrides.get(group);
        let own = own.and_then(|own| own.assignment_interval_ms);
        own.unwrap_or(self.consumer_assignment_interval_ms)
    }
}
