//! Classifies events by what they mean for the cluster's health.

use serde::{Deserialize, Serialize};

use crate::EventKind;

/// What an event means for the cluster's health. It decides the event's colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventSeverity {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl EventKind {
    /// What the event means for the cluster's health.
    pub fn severity(&self) -> EventSeverity {
        use EventKind::*;
        match self {
            LeaderElected { unclean: true, .. }
            | LeaderElected { to: None, .. }
            | LogTruncated {
                below_high_watermark: Some(_),
                ..
            }
            | BrokerCrashed { .. }
            | BrokerKilled { .. }
            | PlugPulled { .. }
            | RecordsLost { .. }
            | LinkCut { .. }
            | BrokersCutOff { .. }
            | StorageFailed { .. }
            | DeadLetterFailed { .. }
            | SnapshotDamaged { .. }
            | LogDamaged { .. } => EventSeverity::Bad,
            BrokerStarted { clean: true, .. } | StorageHealed { .. } => EventSeverity::Good,
            BrokerResumed { .. }
            | BrokerAdded { .. }
            | BrokerUnfenced { .. }
            | FirstProduceAcked { .. }
            | HangingAborted { .. }
            | BrokersReconnected { .. }
            | LinkHealed { .. } => EventSeverity::Good,
            IsrChanged { from, to, .. } if to.len() > from.len() => EventSeverity::Good,
            IsrChanged { from, to, .. } if to.len() < from.len() => EventSeverity::Warning,
            BrokerUnheard { .. }
            | BrokerFenced { .. }
            | ProducerFenced { .. }
            | ShareLocksExpired { .. }
            | ShareRecordsArchived { .. }
            | TransactionAborted { .. }
            | LogTruncated { .. }
            | LogRecovered { .. }
            | MetadataRestored { .. }
            | ReplicaRenewed { .. } => EventSeverity::Warning,
            BrokerStarted { .. }
            | BrokerPaused { .. }
            | LinkSlowed { .. }
            | InjectionAdded { .. }
            | InjectionFired { .. }
            | CheckStep { is_fault: true, .. }
            | ClusterRecovered {
                is_loss_possible: true,
                ..
            }
            | PortsTaken { .. }
            | MachineOverloaded { .. }
            | LimitReached { .. }
            | AccessDenied { .. }
            | ConnectionRefused { .. } => EventSeverity::Warning,
            _ => EventSeverity::Neutral,
        }
    }
}
