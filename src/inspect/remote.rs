//! What pictures say of a cluster that klar does not run itself, and how much of it is known.

use klar_base::ids::{BrokerId, Time};
use serde::{Deserialize, Serialize};

use super::Failure;

/// A cluster of other brokers, reached over Kafka's protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RemoteSnapshot {
    /// What the user calls it, or the first address.
    pub name: String,
    /// It is to be marked red: production.
    pub marked: bool,
    /// How klar is connected, such as `SASL_SSL, SCRAM-SHA-512 as alice`.
    pub security: String,
    pub state: RemoteState,
    /// Until then klar may change it; `None` while it only reads.
    pub unlocked_until: Option<Time>,
    pub spent: Spent,
    /// What the cluster refuses to say, or has no way to say.
    pub absent: Vec<Absent>,
    /// What only remote brokers have, by number.
    pub brokers: Vec<RemoteBroker>,
    /// Groups whose members and offsets the picture has, sorted. Of the others it has name, type, state and coordinator.
    pub described: Vec<String>,
    /// When the list of all topics was last read. Topics that are out of view are as they were then.
    pub listed: Option<Time>,
}

/// One broker of a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteBroker {
    pub id: BrokerId,
    pub rack: Option<String>,
    /// Empty until they were in view.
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
    /// Of those replicas together.
    pub bytes: u64,
    /// Of its volume; `None` before Kafka 3.3.
    pub total_bytes: Option<u64>,
    pub usable_bytes: Option<u64>,
}

/// Whether a remote cluster answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteState {
    /// Nothing has come yet.
    Connecting {
        since: Time,
        /// What the last try ran into.
        trouble: Option<Failure>,
    },
    Connected,
    /// It answered before and does not any more: pictures show what it said last.
    Lost {
        since: Time,
        why: Failure,
    },
    /// Trying again does not help: a wrong password, a certificate that is not trusted.
    Refused(Failure),
}

/// What klar asked of a remote cluster, and how much it allows itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Spent {
    /// Requests and bytes of answers since it was opened.
    pub requests: u64,
    pub bytes: u64,
    /// The same within the last second.
    pub requests_per_s: u32,
    pub bytes_per_s: u64,
    /// Limits for all that klar asks by itself. What the user starts, such as a search or a copy, is not counted.
    pub max_requests_per_s: u32,
    pub max_bytes_per_s: u64,
    /// Until then the cluster has asked klar to wait.
    pub throttled_until: Option<Time>,
}

/// Something that pictures of a remote cluster lack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absent {
    pub what: Fact,
    /// Such as `CLUSTER_AUTHORIZATION_FAILED (31): alice may not describe the cluster`.
    pub why: String,
}

/// A kind of facts that some clusters do not say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fact {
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
    /// Connections, requests under way, segments, events: only klar's own brokers report them.
    Inside,
}

/// How much of a partition a picture has. klar's own brokers report everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reported {
    /// Where its replicas are and who leads. Offsets are −1, sizes 0, and neither is to be shown.
    Placement,
    /// Its offsets, too.
    Offsets,
    /// Offsets and the size of each replica; no segments, epochs or counters.
    Sizes,
    #[default]
    Everything,
}

impl Reported {
    /// As klar's own brokers do.
    pub fn is_everything(&self) -> bool {
        *self == Reported::Everything
    }
}

/// What the window has in view, by name: of a remote cluster only this is asked for in detail.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sight {
    /// At most [`SIGHT_ROWS`] of each.
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// A view that shows these is open: brokers' settings, log directories with the sizes of all replicas, and so on.
    pub settings: bool,
    pub sizes: bool,
    pub quorum: bool,
    pub moves: bool,
    pub transactions: bool,
}

/// Rows of one kind that are asked for in detail.
pub const SIGHT_ROWS: usize = 200;
