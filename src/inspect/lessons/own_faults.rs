//! Tells the faults that a lesson has caused on purpose from those that are in its way.

use std::collections::BTreeSet;

use klar_base::ids::BrokerId;
use klar_model::{BrokerState, ClusterSnapshot, Command};

/// A lasting fault of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterFault {
    SlowTime,
    FrozenReplication,
    /// The broker is down or paused.
    Broker(BrokerId),
    /// The link is cut or slow in some direction. The lower id comes first.
    Link(BrokerId, BrokerId),
}

impl ClusterFault {
    pub fn link(a: BrokerId, b: BrokerId) -> ClusterFault {
        ClusterFault::Link(a.min(b), a.max(b))
    }

    pub fn is_in(self, snapshot: &ClusterSnapshot) -> bool {
        use BrokerState::{Running, Starting, Stopping};
        match self {
            ClusterFault::SlowTime => snapshot.pace.slowdown > 1,
            ClusterFault::FrozenReplication => snapshot.pace.replication_frozen,
            ClusterFault::Broker(id) => snapshot
                .broker(id)
                .is_some_and(|broker| !matches!(broker.state, Starting | Running | Stopping)),
            ClusterFault::Link(a, b) => snapshot.link(a, b).or(snapshot.link(b, a)).is_some(),
        }
    }
}

/// A fault is the lesson's from the moment that it sends the command until a snapshot shows that the fault has ended.
/// If it comes back after that, somebody else has caused it.
#[derive(Debug, Clone, Default)]
pub(super) struct OwnFaults {
    faults: BTreeSet<ClusterFault>,
    /// The last recorded command adds an injection rule.
    pub is_injecting: bool,
}

impl OwnFaults {
    /// Records a command before it is sent.
    pub fn record(&mut self, command: &Command, now: &ClusterSnapshot) {
        use Command::*;
        let brokers = now.brokers.iter().map(|broker| broker.id);
        let caused = match command {
            SlowTime { times: 2.. } => vec![ClusterFault::SlowTime],
            FreezeReplication => vec![ClusterFault::FrozenReplication],
            KillBroker { broker }
            | StopBroker { broker }
            | PauseBroker { broker }
            | RestartBroker { broker } => vec![ClusterFault::Broker(*broker)],
            PullPlug => brokers.map(ClusterFault::Broker).collect(),
            CutLink { from: a, to: b, .. } | SlowLink { a, b, .. } => {
                vec![ClusterFault::link(*a, *b)]
            }
            IsolateBroker { broker } => brokers
                .map(|other| ClusterFault::link(*broker, other))
                .collect(),
            _ => Vec::new(),
        };
        self.faults.extend(caused);
        self.is_injecting = matches!(command, Inject(_));
    }

    pub fn observe(&mut self, previous: &ClusterSnapshot, now: &ClusterSnapshot) {
        // No snapshot may show a broker down during its restart.
        let started = |snapshot: &ClusterSnapshot, id| snapshot.broker(id).map(|one| one.started);
        let has_restarted = |fault: ClusterFault| matches!(fault, ClusterFault::Broker(id) if started(previous, id) != started(now, id));
        self.faults
            .retain(|fault| fault.is_in(now) || !(fault.is_in(previous) || has_restarted(*fault)));
    }

    pub fn contains(&self, fault: ClusterFault) -> bool {
        self.faults.contains(&fault)
    }
}
