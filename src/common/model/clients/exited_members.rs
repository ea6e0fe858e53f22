//! Group members whose process has exited, and the commands that remove members.

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

use crate::{ClientProcess, ClusterSnapshot, Command};

/// klar's own broker configuration, which removes a member as soon as its local process has exited.
pub const REMOVE_EXITED_MEMBERS: &str = "klar.remove.exited.members";

/// A member that is still in its group, although the local process behind its connection has exited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitedMember {
    pub group: String,
    pub member: String,
    pub process: ClientProcess,
    pub disconnected_at: Time,
    pub session_deadline: Time,
}

/// Removes a member from a consumer group of either protocol. If it still runs, it joins again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoveMemberRequest {
    pub group: String,
    pub member: String,
}

impl Command {
    pub fn remove_member(group: &str, member: &str) -> Command {
        Command::RemoveMember(RemoveMemberRequest {
            group: group.to_owned(),
            member: member.to_owned(),
        })
    }

    /// Sets [`REMOVE_EXITED_MEMBERS`]. `None` returns to the value that the brokers were started with.
    pub fn set_remove_exited_members(is_on: Option<bool>) -> Command {
        Command::set_broker_flag(REMOVE_EXITED_MEMBERS, is_on)
    }

    pub fn set_broker_flag(name: &str, is_on: Option<bool>) -> Command {
        let value = is_on.map(|is_on| is_on.to_string());
        Command::AlterBrokers {
            configs: vec![(name.to_owned(), value)],
        }
    }
}

impl ClusterSnapshot {
    pub fn exited_member(&self, group: &str, member: &str) -> Option<&ExitedMember> {
        let mut exited = self.exited_members.iter();
        exited.find(|exited| exited.group == group && exited.member == member)
    }

    pub fn removes_exited_members(&self) -> bool {
        self.has_broker_flag(REMOVE_EXITED_MEMBERS)
    }

    /// Whether a boolean broker configuration is on. A broker that is down may have an older value.
    pub fn has_broker_flag(&self, flag: &str) -> bool {
        let running =
            (self.brokers.iter()).filter(|broker| broker.state == crate::BrokerState::Running);
        let mut settings = running.flat_map(|broker| &broker.settings);
        settings.any(|(name, value, _)| name == flag && value.trim().eq_ignore_ascii_case("true"))
    }
}
