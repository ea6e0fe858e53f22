//! The schedule: everything that determines a run, as plain values that can be stored in a file.
//!
//! A schedule is made up front: by [`plan`](crate::plan()), by hand, or by shrinking another one. A run depends on
//! nothing else.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_base::links::{LinkEndpoint, LinkFaults};
use klar_model::{Acks, Compression, Durability};
use serde::{Deserialize, Serialize};

/// The format of schedule files; others are refused.
const VERSION: u32 = 1;

/// The complete description of one run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimSchedule {
    pub version: u32,
    pub seed: u64,
    pub profile: String,
    pub brokers: u32,
    /// How many of the last brokers start only with a `Join` fault.
    #[serde(default)]
    pub late: u32,
    pub durability: Durability,
    /// When producers stop and all faults are healed, in milliseconds from the start.
    pub length_ms: i64,
    /// The range of the one-way network latency, in microseconds.
    pub latency_us: (u64, u64),
    /// The range of the time to sync one file, in microseconds.
    pub sync_us: (u64, u64),
    /// Broker configurations.
    pub settings: Vec<(String, String)>,
    pub topics: Vec<SimTopicPlan>,
    pub writers: Vec<SimProducerPlan>,
    pub readers: Vec<SimConsumerPlan>,
    #[serde(default)]
    pub members: Vec<SimMemberPlan>,
    #[serde(default)]
    pub transactors: Vec<SimTxnProducerPlan>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub share_groups: Vec<SimShareGroupPlan>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub share_consumers: Vec<SimShareConsumerPlan>,
    /// The percentage of transaction-ending requests that are delivered a second time, late.
    #[serde(default)]
    pub late_ends: u32,
    /// In the order of their times.
    pub faults: Vec<ScheduledFault>,
    /// In the order of their times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clock_jumps: Vec<SimClockJump>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quiet_periods: Vec<SimQuietPeriod>,
}

/// A time in which the producers write nothing, so that the brokers can rest. Times are milliseconds from the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimQuietPeriod {
    pub from_ms: i64,
    pub until_ms: i64,
    /// Whether faults strike in it without the command that wakes the brokers first, as a panic or a hang does.
    pub has_unannounced_faults: bool,
}

/// The wall clock is set. It is not set right again when the faults are healed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimClockJump {
    /// When, in milliseconds from the start.
    pub at_ms: i64,
    /// How far it is ahead of cluster time from then on; negative if it is behind.
    pub offset_ms: i64,
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimTopicPlan {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: i16,
    pub configs: Vec<(String, String)>,
    /// When it is created, in milliseconds from the start.
    #[serde(default)]
    pub at_ms: i64,
}

/// A producer and what it writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimProducerPlan {
    pub acks: Acks,
    pub idempotence: bool,
    pub compression: Compression,
    pub records_per_s: u32,
    /// The range of a value's size in bytes.
    pub value_bytes: (u64, u64),
    pub linger_ms: i64,
    pub request_timeout_ms: i64,
    pub delivery_timeout_ms: i64,
}

/// A consumer of every partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimConsumerPlan {
    pub max_wait_ms: i32,
    pub partition_max_bytes: i32,
    pub request_timeout_ms: i64,
    /// Whether it uses `read_committed`.
    #[serde(default)]
    pub read_committed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outsider: Option<SimOutsiderPlan>,
}

/// A consumer without a group that has a member's client id, and starts at the committed offsets of that member's group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimOutsiderPlan {
    pub client_id: String,
    pub group: u32,
    /// When it starts, in milliseconds from the start of the run.
    pub at_ms: i64,
}

/// A member of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimMemberPlan {
    pub group: u32,
    /// The Kafka name of a classic assignor, or `consumer` for KIP-848.
    pub assignor: String,
    pub session_timeout_ms: i32,
    pub max_poll_interval_ms: i32,
    /// When it commits: `before` processing, `after` it, or at an `interval`.
    pub commits: String,
    /// `max.poll.records`.
    pub records: usize,
    /// How long it takes to process one poll.
    pub slow_ms: i64,
    /// It has a `group.instance.id`.
    pub is_static: bool,
    /// Without one, it and each of its replacements have their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// It seeks to the end of each partition that it is assigned, if the group has a commit there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_at_end: bool,
}

/// A producer that writes in transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimTxnProducerPlan {
    /// Stands for its `transactional.id`. The last producer to start with an id fences the others.
    pub id: u32,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// The range of the number of records in one transaction.
    pub records: (u64, u64),
    /// The range of the time from a transaction's first record to its end, in milliseconds.
    pub open_ms: (u64, u64),
    /// The range of the time between transactions, in milliseconds.
    pub pause_ms: (u64, u64),
    /// The percentage of transactions that are aborted.
    pub aborted: u32,
    /// The percentage that are left open beyond their timeout and then committed.
    pub late: u32,
    /// The percentage in which the process crashes.
    pub crashed: u32,
    pub request_timeout_ms: i64,
    pub delivery_timeout_ms: i64,
    /// If set, it reads the first topic as a member of this group, writes one record for each that it reads, and
    /// commits its offsets in the same transaction.
    pub transforms: Option<u32>,
    /// The group's assignor, as in [`SimMemberPlan`].
    pub assignor: String,
}

/// The configuration of a share group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimShareGroupPlan {
    /// Otherwise it subscribes to all topics.
    pub only_first_topic: bool,
    pub lock_ms: i64,
    pub delivery_limit: i16,
    pub max_locks: u32,
    pub read_committed: bool,
    /// Whether it has a dead-letter topic.
    pub dead_letters: bool,
    /// Whether a dead letter has the key and value of its record.
    pub copies_records: bool,
}

/// A member of a share group. It accepts a record unless one of the percentages applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimShareConsumerPlan {
    /// An index into [`SimSchedule::share_groups`].
    pub group: usize,
    /// Whether `share.acquire.mode` is `record_limit`.
    pub record_limit: bool,
    pub max_poll_records: u32,
    /// The longest time to process the records of one response.
    pub processing_ms: u32,
    pub released: u32,
    pub rejected: u32,
    pub renewed: u32,
    /// The percentage of records that it acknowledges after their lock has probably expired.
    pub late: u32,
    /// The percentage of responses after which it does nothing until their locks have probably expired.
    pub hangs: u32,
    /// The percentage of responses after which it crashes.
    pub crashes: u32,
    /// The percentage of responses after which it leaves the group.
    pub leaves: u32,
}

/// A fault and its time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduledFault {
    /// Milliseconds from the start.
    pub at_ms: i64,
    #[serde(flatten)]
    pub fault: SimFault,
}

/// A fault or an admin operation that a schedule injects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case")]
pub enum SimFault {
    /// A broker's process dies. What it wrote stays in the system's cache.
    Kill { broker: BrokerId, down_ms: i64 },
    /// A broker's process dies during the disk operation that is `operations` from now. If that is a write, only the
    /// first `short_write` bytes are written.
    KillInDisk {
        broker: BrokerId,
        operations: u64,
        short_write: usize,
        down_ms: i64,
    },
    /// A broker is stopped cleanly.
    Stop { broker: BrokerId, down_ms: i64 },
    /// All brokers die at once, and a random part of the unsynced data is lost.
    PowerLoss { down_ms: i64 },
    /// All brokers stop or die at once, and start together after one of them has lost files.
    Outage { is_clean: bool, damaged: BrokerId },
    /// A broker's process dies. While it is down, a bit flips in each of its partitions that another broker has in
    /// sync.
    Rot { broker: BrokerId, down_ms: i64 },
    /// A broker is suspended for a while without noticing it.
    Pause { broker: BrokerId, for_ms: i64 },
    /// A link gets these faults for a while.
    Wire {
        from: LinkEndpoint,
        to: LinkEndpoint,
        wire: LinkFaults,
        for_ms: i64,
    },
    /// The links between brokers are slow in both directions until everything is healed.
    SlowLinks {
        delay_ms: u64,
        spares_controller: bool,
    },
    /// A group member leaves or crashes, and a new one replaces it.
    Member { member: u32, leaves: bool },
    /// A group member is frozen for a while, and the brokers may hold its timeouts meanwhile.
    PauseMember {
        member: usize,
        for_ms: i64,
        is_held: bool,
    },
    /// A running group is moved to `percent` of what has been read of each partition. Its coordinator may be killed next.
    LiveReset {
        group: u32,
        percent: u32,
        kill_after_ms: Option<i64>,
        /// Whether the members are moved through a rebalance, instead of being removed.
        #[serde(default)]
        rebalances: bool,
        /// Whether every second partition stays where it is.
        #[serde(default)]
        is_partial: bool,
    },
    /// Every connection to a broker is reset.
    Reset { broker: BrokerId },
    /// Disk operations fail.
    Disk {
        broker: BrokerId,
        verb: SimDiskOperation,
        error: SimDiskError,
        /// Bytes of a write that still arrive.
        short_write: usize,
        times: u32,
        for_ms: i64,
    },
    /// Another program fills a broker's disk for a while.
    FillDisk {
        broker: BrokerId,
        free_bytes: u64,
        /// Whether the reserve is used up, too, so that the metadata log and the vote cannot be written.
        without_reserve: bool,
        for_ms: i64,
    },
    /// Syncs take this much longer.
    SlowSync {
        broker: BrokerId,
        by_us: u64,
        for_ms: i64,
    },
    /// A client crashes and is replaced. Clients are numbered from 0, producers first, then consumers.
    Client { number: u32 },
    /// Deletes the first `percent` of a partition's acknowledged records.
    DeleteRecords {
        topic: u32,
        partition: PartitionIndex,
        percent: u32,
    },
    /// A late broker starts.
    Join { broker: BrokerId },
    /// A topic is deleted, while clients use it.
    DeleteTopic { topic: u32 },
    /// A topic gets more partitions.
    AddPartitions { topic: u32, more: i32 },
    /// `min.insync.replicas` of a topic changes.
    SetMinInsync { topic: u32, to: u32 },
    /// A leader is elected: the preferred one, or any if records may be lost.
    Elect {
        topic: u32,
        partition: PartitionIndex,
        unclean: bool,
    },
    /// A partition moves to these brokers.
    Reassign {
        topic: u32,
        partition: PartitionIndex,
        replicas: Vec<BrokerId>,
    },
}

/// The disk operation that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SimDiskOperation {
    Write,
    Read,
    Truncate,
    Sync,
    Rename,
    Remove,
    MakeDir,
    List,
}

/// The error that the operation returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SimDiskError {
    /// EIO.
    Broken,
    /// ENOSPC.
    Full,
}

/// Why a file is not a valid schedule.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    #[error("not a schedule: {0}")]
    Json(#[from] serde_json::Error),
    #[error("a schedule of format {0}, this klar reads format {VERSION}")]
    Version(u32),
    #[error("a schedule names broker {0}, and it has {1}")]
    NoSuchBroker(BrokerId, u32),
    #[error("a schedule names share group {0}, and it has {1}")]
    NoSuchShareGroup(usize, usize),
}

impl SimSchedule {
    /// A copy without the last group member and the faults that target it.
    pub fn without_last_member(&self) -> Option<SimSchedule> {
        let mut fewer = self.clone();
        fewer.members.pop()?;
        let left = fewer.members.len();
        fewer.faults.retain(|planned| match planned.fault {
            SimFault::Member { member, .. } => (member as usize) < left,
            _ => true,
        });
        Some(fewer)
    }

    /// A schedule without clients, topics or faults.
    pub fn new(seed: u64, profile: &str) -> SimSchedule {
        SimSchedule {
            version: VERSION,
            seed,
            profile: profile.to_owned(),
            brokers: 1,
            late: 0,
            durability: Durability::Os,
            length_ms: 5_000,
            latency_us: (50, 300),
            sync_us: (500, 5_000),
            settings: Vec::new(),
            topics: Vec::new(),
            writers: Vec::new(),
            readers: Vec::new(),
            members: Vec::new(),
            transactors: Vec::new(),
            share_groups: Vec::new(),
            share_consumers: Vec::new(),
            late_ends: 0,
            faults: Vec::new(),
            clock_jumps: Vec::new(),
            quiet_periods: Vec::new(),
        }
    }

    /// Whether the schedule permits an unclean election for this topic.
    pub fn may_lose_by_election(&self, topic: u32) -> bool {
        let allows = |(name, value): &(String, String)| {
            name == "unclean.leader.election.enable" && value == "true"
        };
        let is_unclean_election = |planned: &ScheduledFault| match planned.fault {
            SimFault::Elect {
                topic: of, unclean, ..
            } => unclean && of == topic,
            _ => false,
        };
        let plan = self.topics.get(topic as usize);
        plan.is_some_and(|plan| plan.configs.iter().any(allows))
            || self.faults.iter().any(is_unclean_election)
    }

    pub(super) fn has_dead_letters(&self) -> bool {
        self.share_groups.iter().any(|group| group.dead_letters)
    }

    /// Serializes the schedule for a file.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("schedules serialize to JSON")
    }

    /// Parses a schedule file.
    ///
    /// # Errors
    /// The text is not a valid schedule, or has another format version.
    pub fn from_json(text: &str) -> Result<SimSchedule, ScheduleError> {
        let schedule: SimSchedule = serde_json::from_str(text)?;
        if schedule.version != VERSION {
            return Err(ScheduleError::Version(schedule.version));
        }
        let named = schedule.faults.iter().filter_map(|p| p.fault.broker());
        let known = |id: &BrokerId| (1..=schedule.brokers.cast_signed()).contains(&id.0);
        if let Some(unknown) = named.into_iter().find(|id| !known(id)) {
            return Err(ScheduleError::NoSuchBroker(unknown, schedule.brokers));
        }
        let groups = schedule.share_groups.len();
        if let Some(plan) = schedule
            .share_consumers
            .iter()
            .find(|plan| plan.group >= groups)
        {
            return Err(ScheduleError::NoSuchShareGroup(plan.group, groups));
        }
        Ok(schedule)
    }
}

impl SimFault {
    /// The broker it strikes, if it strikes one.
    pub fn broker(&self) -> Option<BrokerId> {
        match self {
            SimFault::Kill { broker, .. }
            | SimFault::KillInDisk { broker, .. }
            | SimFault::Stop { broker, .. }
            | SimFault::Outage {
                damaged: broker, ..
            }
            | SimFault::Rot { broker, .. }
            | SimFault::Pause { broker, .. }
            | SimFault::Reset { broker }
            | SimFault::Join { broker }
            | SimFault::Disk { broker, .. }
            | SimFault::FillDisk { broker, .. }
            | SimFault::SlowSync { broker, .. } => Some(*broker),
            SimFault::PowerLoss { .. }
            | SimFault::Wire { .. }
            | SimFault::SlowLinks { .. }
            | SimFault::Client { .. }
            | SimFault::Member { .. }
            | SimFault::PauseMember { .. }
            | SimFault::LiveReset { .. }
            | SimFault::DeleteRecords { .. }
            | SimFault::DeleteTopic { .. }
            | SimFault::AddPartitions { .. }
            | SimFault::SetMinInsync { .. }
            | SimFault::Elect { .. }
            | SimFault::Reassign { .. } => None,
        }
    }

    /// The name under which it is counted.
    pub fn kind(&self) -> &'static str {
        match self {
            SimFault::Kill { .. } => "kill",
            SimFault::KillInDisk { .. } => "kill in a disk operation",
            SimFault::Stop { .. } => "clean stop",
            SimFault::PowerLoss { .. } => "power loss",
            SimFault::Outage { is_clean: true, .. } => "clean stop of all brokers",
            SimFault::Outage { .. } => "crash of all brokers",
            SimFault::Rot { .. } => "bits flipped",
            SimFault::Pause { .. } => "pause",
            SimFault::Wire { wire, .. } if wire.cut => "cut",
            SimFault::Wire { wire, .. } if wire.held => "hold",
            SimFault::Wire { wire, .. } if wire.drop_per_mille > 0 => "lossy wire",
            SimFault::Wire { .. } => "slow wire",
            SimFault::SlowLinks { .. } => "slow links",
            SimFault::Reset { .. } => "connections reset",
            SimFault::Disk {
                verb: SimDiskOperation::Sync,
                ..
            } => "failed sync",
            SimFault::Disk {
                error: SimDiskError::Full,
                ..
            } => "full disk",
            SimFault::Disk { .. } => "broken disk",
            SimFault::FillDisk { .. } => "disk filled",
            SimFault::SlowSync { .. } => "slow sync",
            SimFault::Client { .. } => "client dies",
            SimFault::Member { leaves: true, .. } => "member leaves",
            SimFault::Member { .. } => "member dies",
            SimFault::PauseMember { .. } => "member is paused",
            SimFault::LiveReset { .. } => "live reset",
            SimFault::DeleteRecords { .. } => "records deleted",
            SimFault::Join { .. } => "broker joins",
            SimFault::DeleteTopic { .. } => "topic deleted",
            SimFault::AddPartitions { .. } => "partitions added",
            SimFault::SetMinInsync { .. } => "min.insync.replicas changed",
            SimFault::Elect { unclean: true, .. } => "unclean election",
            SimFault::Elect { .. } => "preferred election",
            SimFault::Reassign { .. } => "partition moved",
        }
    }
}
