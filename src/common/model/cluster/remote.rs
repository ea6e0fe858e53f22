//! Snapshot data about a remote cluster, one that klar does not run itself, and about how complete that data is.

use klar_base::ids::{BrokerId, Time};
use serde::{Deserialize, Serialize};

use crate::Failure;

/// A remote cluster, reached over the Kafka protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RemoteSnapshot {
    /// What the user calls it, or the first address.
    pub name: String,
    /// Whether it is marked red, as a production cluster.
    pub marked: bool,
    /// How klar is connected, such as `SASL_SSL, SCRAM-SHA-512 as alice`.
    pub security: String,
    pub state: RemoteState,
    /// The time until which klar may modify it; `None` while it is read-only.
    pub unlocked_until: Option<Time>,
    pub spent: BudgetUsage,
    /// What the cluster refuses or is unable to report.
    pub absent: Vec<MissingFact>,
    /// Details that only remote brokers have, sorted by id.
    pub brokers: Vec<RemoteBroker>,
    /// The groups whose members and offsets the snapshot has, sorted. For the others it has only name, type, state and
    /// coordinator.
    pub described: Vec<String>,
    /// When the list of all topics was last read. Topics that are out of view are as they were then.
    pub listed: Option<Time>,
}

/// One broker of a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteBroker {
    pub id: BrokerId,
    pub rack: Option<String>,
    /// Empty until a view has shown them.
    pub log_dirs: Vec<LogDir>,
    /// Why klar cannot talk to it, although the cluster lists it.
    pub trouble: Option<Failure>,
}

/// One log directory of a remote broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDir {
    pub path: String,
    /// Kafka's name of the error, if the directory is offline.
    pub error: Option<String>,
    pub replicas: u64,
    /// The total size of those replicas.
    pub bytes: u64,
    /// The size of its volume; `None` before Kafka 3.3.
    pub total_bytes: Option<u64>,
    pub usable_bytes: Option<u64>,
}

/// The state of the connection to a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteState {
    /// No response has arrived yet.
    Connecting {
        since: Time,
        /// The error of the last attempt.
        trouble: Option<Failure>,
    },
    Connected,
    /// The cluster has stopped responding. Snapshots show its last known state.
    Lost {
        since: Time,
        why: Failure,
    },
    /// Retrying cannot help, as with a wrong password or an untrusted certificate.
    Refused(Failure),
}

/// How much load klar has put on a remote cluster, and the limits that it keeps to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BudgetUsage {
    /// Requests since the cluster was opened. `bytes` is the size of their responses.
    pub requests: u64,
    pub bytes: u64,
    /// Requests within the last second.
    pub requests_per_s: u32,
    pub bytes_per_s: u64,
    /// The limits apply to klar's background polling. What the user starts, such as a search or a copy, is not counted.
    pub max_requests_per_s: u32,
    pub max_bytes_per_s: u64,
    /// The end of the throttle time that the cluster asked for.
    pub throttled_until: Option<Time>,
}

/// Information that snapshots of a remote cluster lack, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingFact {
    pub what: FactKind,
    /// Such as `CLUSTER_AUTHORIZATION_FAILED (31): alice may not describe the cluster`.
    pub why: String,
}

/// A kind of information that some clusters do not report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FactKind {
    Topics,
    TopicSettings,
    BrokerSettings,
    Offsets,
    Records,
    LogSizes,
    Groups,
    Quorum,
    Reassignments,
    Transactions,
    Producers,
    /// Connections, in-flight requests, segments and events, which only klar's own brokers report.
    Inside,
}

/// How much a snapshot knows about a partition. klar's own brokers report everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DetailLevel {
    /// Only replicas and leader. Offsets are −1 and sizes 0, and neither should be shown.
    Placement,
    /// Its offsets, too.
    Offsets,
    /// Offsets and the size of each replica; no segments, epochs or counters.
    Sizes,
    #[default]
    Everything,
}

impl DetailLevel {
    /// Whether everything is known, as for klar's own brokers.
    pub fn is_everything(&self) -> bool {
        *self == DetailLevel::Everything
    }
}

/// What the window is showing, by name. Only this is requested in detail from a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VisibleRows {
    /// At most [`MAX_VISIBLE_ROWS`] topics, and as many groups.
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// This flag and the following ones say whether a view is open that needs the data: broker settings, replica sizes
    /// per log directory, and so on.
    pub settings: bool,
    pub sizes: bool,
    pub quorum: bool,
    pub moves: bool,
    pub transactions: bool,
}

/// The most rows of one kind that are requested in detail.
pub const MAX_VISIBLE_ROWS: usize = 200;
