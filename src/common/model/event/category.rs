//! Sorts events into categories, and names the group or transaction that an event is about.

use crate::EventKind;

use serde::{Deserialize, Serialize};

/// A category of events, for filtering.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventCategory {
    Topics,
    /// Controller and leader elections.
    Elections,
    InSync,
    /// Partition reassignments.
    Moves,
    /// Brokers starting, stopping, registering and being fenced.
    Brokers,
    /// Injected or real faults, and their repair.
    Faults,
    /// Changes to log files and metadata snapshots.
    Logs,
    /// Consumer groups.
    Groups,
    /// Transactions that were aborted or fenced against their producer's intent.
    Transactions,
    Clients,
    /// Changes to the cluster's clock, and messages released while it was paused.
    Time,
}

impl EventCategory {
    pub const ALL: [EventCategory; 11] = [
        EventCategory::Topics,
        EventCategory::Elections,
        EventCategory::InSync,
        EventCategory::Moves,
        EventCategory::Brokers,
        EventCategory::Faults,
        EventCategory::Logs,
        EventCategory::Groups,
        EventCategory::Transactions,
        EventCategory::Clients,
        EventCategory::Time,
    ];

    /// The name shown in the window.
    pub fn name(self) -> &'static str {
        match self {
            EventCategory::Topics => "Topics",
            EventCategory::Elections => "Elections",
            EventCategory::InSync => "ISR",
            EventCategory::Moves => "Reassignments",
            EventCategory::Brokers => "Brokers",
            EventCategory::Faults => "Faults",
            EventCategory::Logs => "Logs",
            EventCategory::Groups => "Groups",
            EventCategory::Transactions => "Transactions",
            EventCategory::Clients => "Clients",
            EventCategory::Time => "Time",
        }
    }

    /// The name that `klar ctl` accepts.
    pub fn cli_name(self) -> &'static str {
        match self {
            EventCategory::Topics => "topics",
            EventCategory::Elections => "elections",
            EventCategory::InSync => "in-sync",
            EventCategory::Moves => "moves",
            EventCategory::Brokers => "brokers",
            EventCategory::Faults => "faults",
            EventCategory::Logs => "logs",
            EventCategory::Groups => "groups",
            EventCategory::Transactions => "transactions",
            EventCategory::Clients => "clients",
            EventCategory::Time => "time",
        }
    }
}

impl EventKind {
    /// The event's category.
    pub fn group(&self) -> EventCategory {
        use {EventCategory::*, EventKind::*};
        match self {
            TopicCreated { .. }
            | TopicDeleted { .. }
            | PartitionsAdded { .. }
            | ConfigChanged { .. } => Topics,
            ControllerChanged { .. } | LeaderElected { .. } | FirstProduceAcked { .. } => Elections,
            IsrChanged { .. } | MorePartitionsChanged { .. } => InSync,
            ReassignmentBegan { .. } | ReassignmentEnded { .. } => Moves,
            BrokerStarted { .. }
            | BrokerStopped { .. }
            | BrokerAdded { .. }
            | ClusterRecovered { .. }
            | PortsTaken { .. }
            | BrokerRegistered { .. }
            | BrokerUnregistered { .. }
            | BrokerUnheard { .. }
            | BrokerFenced { .. }
            | BrokerUnfenced { .. }
            | ShutdownBegan { .. } => Brokers,
            BrokerCrashed { .. }
            | BrokerKilled { .. }
            | PlugPulled { .. }
            | RecordsLost { .. }
            | BrokerPaused { .. }
            | BrokerResumed { .. }
            | LinkCut { .. }
            | LinkSlowed { .. }
            | LinkHealed { .. }
            | BrokersCutOff { .. }
            | BrokersReconnected { .. }
            | InjectionAdded { .. }
            | InjectionFired { .. }
            | InjectionEnded { .. }
            | CheckStep { .. }
            | LogDamaged { .. }
            | StorageFailed { .. }
            | StorageHealed { .. } => Faults,
            LogTruncated { .. }
            | SegmentRolled { .. }
            | SegmentsDeleted { .. }
            | LogCompacted { .. }
            | LogRecovered { .. }
            | MetadataRestored { .. }
            | ReplicaRenewed { .. }
            | SnapshotWritten { .. }
            | SnapshotFetched { .. }
            | SnapshotDamaged { .. } => Logs,
            GroupChanged { .. }
            | GroupReset { .. }
            | MemberRemoved { .. }
            | OffsetsExpired { .. }
            | ShareLocksExpired { .. }
            | ShareRecordsArchived { .. }
            | DeadLetterFailed { .. } => Groups,
            ProducerFenced { .. } | TransactionAborted { .. } | HangingAborted { .. } => {
                Transactions
            }
            ConnectionRefused { .. }
            | AccessDenied { .. }
            | SecurityChanged { .. }
            | LimitReached { .. } => Clients,
            TimeSlowed { .. }
            | MachineOverloaded { .. }
            | TimePaused { .. }
            | TimeResumed { .. }
            | MessageStepped { .. }
            | ReplicationFrozen { .. }
            | ReplicationThawed { .. } => Time,
        }
    }

    /// The consumer group it is about.
    pub fn group_id(&self) -> Option<&str> {
        match self {
            EventKind::GroupChanged { group, .. }
            | EventKind::GroupReset { group, .. }
            | EventKind::MemberRemoved { group, .. }
            | EventKind::OffsetsExpired { group, .. }
            | EventKind::ShareLocksExpired { group, .. }
            | EventKind::ShareRecordsArchived { group, .. }
            | EventKind::DeadLetterFailed { group, .. } => Some(group),
            _ => None,
        }
    }

    /// The transactional id it is about.
    pub fn transactional_id(&self) -> Option<&str> {
        match self {
            EventKind::ProducerFenced {
                transactional_id, ..
            }
            | EventKind::TransactionAborted {
                transactional_id, ..
            } => Some(transactional_id),
            _ => None,
        }
    }
}
