//! The commands that the window and `klar ctl` can send. Every command's outcome appears in a later snapshot.
//!
//! A new variant carries one request, so that a later option is a field.

mod browse;
mod requests;
mod table;

use std::path::PathBuf;
use std::sync::Arc;

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

pub use self::browse::{BrowseFrom, BrowseQuery, MAX_BROWSE_ROWS};
pub use self::requests::*;
pub use self::table::{CommandEffect, CommandProperty};
use super::{
    EndTransaction, Failure, InjectionRule, RegistryCommand, ResolvedSchema, SecurityCommand,
    ShareCommand, StartFrom, TopicFormats, TrafficCommand, TrafficPage,
};
use crate::failure::json::{FailedWritesJson, FailureJson};

/// Identifies a command so that its outcome can be found in a later snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CommandId(pub u64);

/// A request to the cluster behind a source.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum Command {
    CreateTopic {
        name: String,
        partitions: i32,
        replication_factor: i16,
        /// Kafka topic configuration names and values.
        configs: Vec<(String, String)>,
    },
    /// Deletes the topic after [`UNDO_DELETE_MS`]; until then [`Command::UndoDelete`] cancels the deletion.
    /// A client that writes to the topic, creates it or changes it ends that time early, and waits for the deletion.
    DeleteTopic {
        name: String,
        /// Do not wait for the undo window.
        now: bool,
    },
    UndoDelete {
        name: String,
    },
    /// Ends the undo time of a deletion. Without one it does nothing, because the name may belong to a new topic by now.
    CompleteDeletion {
        name: String,
    },
    /// Deletes every record below the high watermark (DeleteRecords); the topic, its id and settings stay.
    EmptyTopic {
        name: String,
    },
    EmptyPartition(EmptyPartitionRequest),
    /// Enforces `retention.ms` and `retention.bytes` now instead of at the next check
    /// (`log.retention.check.interval.ms`), for one topic or for all.
    ApplyRetention {
        name: Option<String>,
    },
    AddPartitions {
        name: String,
        total: i32,
    },
    /// Changes topic configurations; `None` resets one to the broker's default.
    AlterTopic {
        name: String,
        configs: Vec<(String, Option<String>)>,
    },
    /// Changes a configuration of all running brokers; `None` resets it to the value they were started with.
    AlterBrokers {
        configs: Vec<(String, Option<String>)>,
    },
    /// Writes given records, a stream of templated records or a file, through one of klar's own producers.
    Write(Box<super::WriteRequest>),
    StopProducer {
        id: u64,
    },
    StartConsumers(Box<StartConsumersRequest>),
    /// Stops a consumer from polling records. A group member stays in its group.
    PauseConsumer {
        id: u64,
    },
    ResumeConsumer {
        id: u64,
    },
    /// Kills a consumer like `kill -9`: its connections close, and it neither commits nor leaves its group.
    CrashConsumer {
        id: u64,
    },
    /// Makes a consumer leave its group and stop. It first commits what it has processed, unless it never commits.
    StopConsumer {
        id: u64,
    },
    Search(Box<SearchRequest>),
    ControlSearch(ControlSearchRequest),
    /// Starts a count in place of the current one. Its progress and result are in `ClusterSnapshot::count`.
    Count(Box<crate::CountRequest>),
    /// Cancels the count if it is running, and removes it from snapshots.
    StopCount,
    /// Kills a broker like `kill -9`: its thread ends, its connections are reset and nothing is flushed.
    KillBroker {
        broker: BrokerId,
    },
    /// Stops one broker cleanly; the others keep running.
    StopBroker {
        broker: BrokerId,
    },
    /// Starts a broker on its previous directory and port. If it is running, it is stopped cleanly first.
    RestartBroker {
        broker: BrokerId,
    },
    /// Suspends a broker's thread, like SIGSTOP.
    PauseBroker {
        broker: BrokerId,
    },
    ResumeBroker {
        broker: BrokerId,
    },
    /// Simulates a power loss of the whole cluster: all brokers die at once, every file is truncated to what was
    /// synced, and the brokers that were running restart. With [`super::Durability::Memory`] all data is lost.
    PullPlug,
    /// Blocks all traffic from one broker to another, and in the other direction too if `both_ways`.
    CutLink {
        from: BrokerId,
        to: BrokerId,
        both_ways: bool,
    },
    /// Delays all traffic between two brokers in both directions; 0 removes the delay.
    SlowLink {
        a: BrokerId,
        b: BrokerId,
        delay_ms: u32,
    },
    /// Removes any cut or delay between two brokers, in both directions.
    HealLink {
        a: BrokerId,
        b: BrokerId,
    },
    /// Removes all cuts and delays between brokers, and all injection rules.
    HealLinks,
    /// Cuts all links between a broker and the other brokers, in both directions. Clients can still reach it.
    IsolateBroker {
        broker: BrokerId,
    },
    /// Removes all cuts and delays between a broker and the other brokers. Brokers that were cut off together with it
    /// are reconnected too.
    ReconnectBroker {
        broker: BrokerId,
    },
    /// Slows the cluster's clock by a factor of 1 to [`MAX_SLOWDOWN`]. This affects the timers of brokers and of klar's
    /// own clients, and messages in flight between brokers. External clients keep real time.
    SlowTime {
        times: u32,
    },
    /// Pauses the cluster's clock: no timer fires and no message is delivered between brokers.
    PauseTime,
    /// Resumes the clock at its previous speed.
    ResumeTime,
    /// Releases one message while time is paused or replication is frozen. If none is waiting, time advances until a
    /// broker sends one.
    Step,
    /// Holds back followers' requests to leaders and their responses; everything else continues.
    FreezeReplication,
    ThawReplication,
    /// Starts one more broker, with the next number, on the next free port.
    AddBroker,
    /// Removes a broker that is stopped, hosts no replicas and is not a voter. Its directory is set aside.
    RemoveBroker {
        broker: BrokerId,
    },
    /// Makes a broker the leader and the preferred leader of a partition.
    ElectLeader {
        topic: String,
        partition: PartitionIndex,
        broker: BrokerId,
        /// Allows an unclean election, which may lose records, if no replica is eligible.
        unclean: bool,
    },
    /// Moves a partition's replicas to these brokers, the preferred leader first.
    MoveReplicas {
        topic: String,
        partition: PartitionIndex,
        brokers: Vec<BrokerId>,
    },
    /// Runs a preferred leader election for all partitions. Those whose preferred leader is not in sync are skipped.
    RebalanceLeaders,
    /// Like [`Command::MoveReplicas`] for each of these partitions, in order. It stops at the first that is rejected.
    ReassignPartitions {
        assignments: Vec<(String, PartitionIndex, Vec<BrokerId>)>,
    },
    /// Cancels a reassignment in progress.
    CancelMove {
        topic: String,
        partition: PartitionIndex,
    },
    /// Lists the reassignments in progress.
    ListMoves,
    /// Sets a group's committed offsets. Rejected while the group has members.
    CommitOffsets {
        group: String,
        offsets: Vec<(String, PartitionIndex, Offset)>,
    },
    /// Sets the committed offsets of a group that may have members; [`Offset::NONE`] deletes one. It completes once they
    /// are written or the wait has begun. `ClusterSnapshot::group_reset` reports the rest.
    ResetGroup {
        group: String,
        offsets: Vec<(String, PartitionIndex, Offset)>,
        mode: super::GroupResetMode,
        /// Empty, or one for each of `offsets`, which are then only its preview.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        relative: Vec<super::RelativeMove>,
    },
    /// Cancels a reset that waits for its group to stop, or forgets one that was applied.
    DismissGroupReset {
        group: String,
    },
    /// Deletes a group's committed offsets for these partitions. Rejected for topics that its members subscribe to.
    DeleteOffsets {
        group: String,
        partitions: Vec<(String, PartitionIndex)>,
    },
    /// Deletes a group with its offsets. Refused while it has members.
    DeleteGroup {
        group: String,
    },
    /// Looks up the first offset at or after a timestamp, or the high watermark if there is none. The result is in
    /// [`CommandSuccess::offsets`].
    FindOffsets {
        time_ms: i64,
        partitions: Vec<(String, PartitionIndex)>,
    },
    /// Creates whatever a start file describes that does not exist yet.
    ApplyStart {
        from: StartFrom,
    },
    /// Brings the cluster back to what a start file describes, and deletes everything else; `None` is the file that was
    /// applied last.
    ResetToStart {
        from: Option<StartFrom>,
    },
    /// Like `ResetToStart`, but fails if a client stays connected, because it would take part in the next test.
    ResetForTest {
        from: Option<StartFrom>,
    },
    /// Exports the cluster as a start file. Without `file`, the text is returned in [`CommandSuccess::text`].
    ExportStart {
        file: Option<PathBuf>,
        /// Also exports up to this many of each topic's newest records, into files next to the start file.
        records: u32,
        /// Overwrite existing files.
        replace: bool,
    },
    Export(Box<ExportRequest>),
    CancelTransfer {
        id: u64,
    },
    /// Ends the open transaction of one of klar's own producers. The producer keeps running, unless `how` crashes it.
    EndTransaction {
        producer: u64,
        how: EndTransaction,
    },
    /// Makes the coordinator abort the transaction of a transactional id. Its producer is fenced.
    AbortTransaction {
        transactional_id: String,
    },
    /// Writes an abort marker to one partition, for a transaction that no coordinator knows any more.
    AbortHanging {
        topic: String,
        partition: PartitionIndex,
        /// The transaction's first offset in this partition, from [`super::OpenTransaction::first`].
        first: Offset,
    },
    /// Compacts one topic, or all compacted topics, without waiting for `min.cleanable.dirty.ratio`.
    CompactNow {
        name: Option<String>,
    },
    /// Allows klar to modify a remote cluster for `minutes`, at most [`MAX_UNLOCKED_MIN`]; 0 locks it again.
    Unlock {
        minutes: u32,
    },
    /// Chooses how searches and the focused record decode a topic's keys and values.
    SetTopicFormats {
        topic: String,
        formats: TopicFormats,
    },
    /// Labels the records in the focused lanes of these topics, and of no others, from now on.
    LabelRecords {
        topics: Vec<super::LabelRequest>,
    },
    /// Opens, changes or closes the sender's Activity list.
    Activity(Box<super::ActivityRequest>),
    /// Writes records of a topic to the origins in their dead-letter headers, or to one topic. It runs as a transfer.
    Resend(Box<super::ResendRequest>),
    /// Reads a topic's newest keys, and infers the hash that placed them.
    SamplePlacement(super::PlacementSampleRequest),
    /// Shows how a sample of a topic would spread with another partitioning. Reading the sample runs as a transfer.
    PreviewPartitioning(Box<super::PartitioningRequest>),
    Registry(RegistryCommand),
    /// Adds a rule that makes selected requests fail. It applies to every request that arrives after the outcome.
    Inject(Box<InjectionRule>),
    /// Removes the rule with this id, or all rules. [`Command::HealLinks`] and a reset remove all, too.
    RemoveInjection {
        id: Option<u64>,
    },
    Traffic(TrafficCommand),
    Security(Box<SecurityCommand>),
    Share(Box<ShareCommand>),
    /// Runs a command that starts consumers as `User:NAME`, to whom ACLs and quotas apply. It needs
    /// no password, because klar's own clients may do everything anyway.
    AsUser {
        user: String,
        run: Box<Command>,
    },
    Brokers(super::BrokersRequest),
    /// Gives up a record of [`Command::Write`] that is still waiting.
    CancelSend(super::CancelSendRequest),
    /// Holds one record before each step of its way.
    Hold(super::HoldCommand),
    Consumer(super::ConsumerRequest),
    Producer(super::ProducerRequest),
    SetIntended(super::SetIntendedRequest),
    RemoveMember(super::RemoveMemberRequest),
    StopWaiting(super::StopWaitingRequest),
    /// Replaces `--racks` by a list such as `a,b,c` for brokers that start from now on; `None` ends that. A running
    /// broker keeps its rack until it is restarted, as in Kafka. Nothing is stored.
    SetRacks {
        racks: Option<String>,
    },
    /// Stops the whole program cleanly.
    Stop,
}

impl Command {
    pub fn share(command: ShareCommand) -> Command {
        Command::Share(Box::new(command))
    }

    /// Makes a write, or a command that starts consumers, act as this user.
    pub fn with_user(self, user: Option<&str>) -> Command {
        match (self, user) {
            (command, None) => command,
            (Command::Write(mut request), Some(user)) if request.user.is_none() => {
                request.user = Some(user.to_owned());
                Command::Write(request)
            }
            (command, Some(user)) => Command::AsUser {
                user: user.to_owned(),
                run: Box::new(command),
            },
        }
    }
}

/// How long a remote cluster may stay unlocked, minutes.
pub const MAX_UNLOCKED_MIN: u32 = 60;

/// The longest delay a link may be given, milliseconds.
pub const MAX_LINK_DELAY_MS: u32 = 60_000;

/// The largest factor by which the cluster's clock can be slowed.
pub const MAX_SLOWDOWN: u32 = 1_000;

/// Milliseconds during which deleting an embedded topic can be undone.
pub const UNDO_DELETE_MS: i64 = 10_000;

/// Which compression a producer uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The producer's `acks` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Acks {
    None,
    Leader,
    #[default]
    All,
}

/// How a record's partition is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PartitionBy {
    /// murmur2 of the key, as the Java client; spread evenly without a key.
    #[default]
    Automatic,
    Fixed(PartitionIndex),
}

/// Settings of klar's own producer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ProducerSettings {
    pub compression: Compression,
    pub acks: Acks,
    pub idempotence: bool,
    pub partition: PartitionBy,
}

/// One record to send. Bytes, because keys and values need not be text.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ProduceOne {
    pub topic: String,
    /// `None` is a null key.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Milliseconds since the Unix epoch; `None` is the moment of sending.
    pub timestamp_ms: Option<i64>,
    pub settings: ProducerSettings,
}

/// A stream of templated records.
///
/// Templates are text with placeholders: `{n}` counter, `{uuid}`, `{int LOW HIGH}`, `{float LOW HIGH}`,
/// `{pick A|B|C}` (any), `{cycle A|B|C}` (in turn), `{name}`, `{email}`, `{city}`, `{word}`, `{now}` (ISO time),
/// `{now_ms}`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProducerPlan {
    pub name: String,
    pub topic: String,
    /// `None` is a null key.
    pub key: Option<String>,
    /// `None` sends tombstones.
    pub value: Option<String>,
    pub headers: Vec<(String, String)>,
    pub settings: ProducerSettings,
    /// Records per second, 0.1 to [`MAX_PRODUCER_RATE`].
    pub rate: f64,
    /// Stops the producer after this many records.
    pub count: Option<u64>,
}

impl ProducerPlan {
    /// The name of a producer that the user has not named.
    pub fn default_name(topic: &str) -> String {
        format!("{topic}-gen")
    }

    /// Whether it asks for a number of records as fast as they can be sent. Such a plan is not paced.
    pub fn is_unpaced(&self) -> bool {
        self.count.is_some() && self.rate >= MAX_PRODUCER_RATE
    }
}

/// The highest rate at which one of klar's own producers is paced, in records per second.
pub const MAX_PRODUCER_RATE: f64 = 200_000.0;

/// The result of a command, with the command's id.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "OutcomeJson", into = "OutcomeJson")]
pub struct CommandOutcome {
    pub id: CommandId,
    pub result: Result<CommandSuccess, Failure>,
}

impl CommandOutcome {
    pub fn new(id: CommandId, result: Result<CommandSuccess, Failure>) -> CommandOutcome {
        CommandOutcome { id, result }
    }
}

/// Recordings and snapshots have a failure's write counts beside the result.
#[derive(Serialize, Deserialize)]
struct OutcomeJson {
    id: CommandId,
    result: Result<CommandSuccess, FailureJson>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed_writes: Option<Box<FailedWritesJson>>,
}

impl From<CommandOutcome> for OutcomeJson {
    fn from(CommandOutcome { id, result }: CommandOutcome) -> OutcomeJson {
        let mut result = result.map_err(FailureJson::from);
        let failure = result.as_mut().err();
        let failed_writes = failure.and_then(|failure| failure.writes.take());
        OutcomeJson {
            id,
            result,
            failed_writes,
        }
    }
}

impl From<OutcomeJson> for CommandOutcome {
    fn from(mut json: OutcomeJson) -> CommandOutcome {
        if let Err(failure) = &mut json.result {
            failure.writes = json.failed_writes;
        }
        CommandOutcome::new(json.id, json.result.map_err(Failure::from))
    }
}

/// The result of a successful command: a message and whatever the command created or looked up.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct CommandSuccess {
    pub sentence: String,
    /// Topic, partition and offset of a produced record.
    pub produced: Option<(String, PartitionIndex, Offset)>,
    /// Id of a started producer.
    pub producer: Option<u64>,
    /// Ids of started consumers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumers: Vec<u64>,
    /// The result of [`Command::FindOffsets`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<(String, PartitionIndex, Offset)>,
    /// The text of an exported start file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The schema that was found or registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<Arc<ResolvedSchema>>,
    /// The id of the rule that [`Command::Inject`] added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub injection: Option<u64>,
    /// The result of [`Command::Resend`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resend: Option<Arc<super::ResendPreview>>,
    /// The result of [`Command::SamplePlacement`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_placement: Option<Arc<super::KeyPlacement>>,
    /// The result of [`Command::PreviewPartitioning`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Arc<super::PartitioningPreview>>,
    /// The result of [`TrafficCommand::Read`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Arc<TrafficPage>>,
    /// What an export has left out. The sentence says it too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<super::ReadOmission>,
    /// Warnings about the times of a write's records. The sentence leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub time_warnings: Vec<String>,
    /// The retention of a topic that the write has created, unless the sentence says it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_note: Option<String>,
    /// What became of the records of a command that writes some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<Box<super::WriteCounts>>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_counts_of_a_failed_write_are_stored_beside_the_result() {
        let stored = json!({
            "id": 7,
            "result": {"Err": {"name": "NOT_SENT", "what": "a", "what_to_do": "b"}},
            "failed_writes": {
                "written": 2, "not_written": 1, "unknown": 0, "repeated_sends": 0, "unacknowledged": 0,
                "has_uncounted_rest": false, "leading": 2, "line": {"number": 3, "column": null, "reason": "c"},
            },
        });
        let outcome: CommandOutcome = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(json!(outcome), stored);

        let failure = outcome.result.unwrap_err();
        let sent: Failure = serde_json::from_value(json!(failure)).unwrap();
        assert_eq!(sent, failure);
        assert_eq!(failure.writes.unwrap().counts.written, 2);
        assert_eq!(failure.line.unwrap().number, 3);
    }
}
