//! The tabs of the pages whose choice is not saved.

/// The tabs of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BrokerTab {
    #[default]
    Replicas,
    Config,
    Connections,
    Files,
}

/// The tabs of a remote cluster's Cluster view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterTab {
    Map,
    Brokers,
    Unhealthy,
    Quorum,
    Moves,
}

/// The tabs of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientsTab {
    #[default]
    Applications,
    Connections,
    Transactions,
    Doctor,
}

/// The tabs of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupTab {
    #[default]
    Assignment,
    Offsets,
    Rebalances,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecurityTab {
    Denials,
    Acls,
    Users,
    Quotas,
    Listeners,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TrafficTab {
    #[default]
    Requests,
    Sequence,
    Injections,
}

impl TrafficTab {
    /// Whether the filter and the pause apply to it.
    pub fn shows_requests(self) -> bool {
        matches!(self, TrafficTab::Requests | TrafficTab::Sequence)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ShareGroupTab {
    #[default]
    Records,
    Partitions,
    Members,
    Archived,
    Config,
}
