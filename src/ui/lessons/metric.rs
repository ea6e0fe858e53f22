//! What a lesson can measure and wait for. `probes` and its neighbours do the measuring.

use serde::Deserialize;

/// A value to measure from snapshots, with optional bounds that it must be within.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LessonProbe {
    pub metric: LessonMetric,
    /// The topic, partition (`cars-1`), group or producer to measure. A partition as read by a group is written
    /// `alerts cars-1`, and a record of a share group `mailers emails-0@3`.
    #[serde(default)]
    pub of: String,
    /// The name under which texts and commands refer to the value.
    #[serde(rename = "as", default)]
    pub name: Option<String>,
    #[serde(default)]
    pub at_least: Option<i64>,
    #[serde(default)]
    pub at_most: Option<i64>,
}

/// The kinds of measurement. "New" means since the step's preparation, actions or task began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LessonMetric {
    /// The offsets that a topic or a partition holds.
    Records,
    /// New committed records of a topic or a partition.
    Written,
    /// New records on the leaders of a topic or a partition, committed or not.
    Appended,
    /// How many partitions of a topic got new records.
    PartitionsWritten,
    /// The partitions of a topic that got new records, as text: `1`, `0 and 2`.
    WrittenTo,
    /// Offsets of a topic or a partition that open transactions hold back from `read_committed` consumers.
    Unstable,
    /// Records that the cleaner has removed from a topic or a partition in new runs.
    Cleaned,
    /// Records of a topic or a partition that no replica has on disk yet.
    Unsynced,
    /// Records of a topic or a partition that only its dead former leader has.
    Lost,
    /// Committed records of a topic or a partition that a power cut lost, once all brokers are back.
    LostInPowerCut,

    /// The id of the newest of klar's own producers with this name.
    Producer,
    /// New acknowledged records of such a producer.
    Acked,
    /// Kafka's name for the error with which brokers reject such a producer's records.
    Error,

    /// The id of the newest running consumer of klar's own in a group.
    Consumer,
    /// The id of klar's own consumer that reads a partition for a group.
    Owner,
    /// Like `Owner`, once the partition has moved to another consumer.
    NewOwner,
    /// The member count of a share group, or of a consumer group that is stable or empty.
    Members,
    /// How many of them have a partition.
    BusyMembers,
    /// New records that klar's own members of a group have processed.
    Processed,
    /// Records that a group's new consumers processed although an earlier one had.
    Duplicates,
    /// Records below a group's committed offsets that none of its consumers in this step has processed.
    Skipped,
    Lag,
    /// Milliseconds from the crash of one of klar's own group members until its partitions were reassigned.
    ReassignmentDelayMs,

    /// How many members of a share group hold a record.
    Holders,
    /// The id of klar's own share consumer that holds a record. For a group, it is the holder of the first record that
    /// is not locked to a hanging consumer.
    Holder,
    /// The delivery count of a record in a share group.
    Deliveries,
    /// Unfinished records of a share group that are available, or locked to a hanging consumer of klar's own.
    Unattended,
    /// New records that members of a share group have rejected.
    Rejected,

    /// The broker that leads a partition.
    Leader,
    /// The leader of a partition, once it has changed.
    NewLeader,
    /// An in-sync follower of a partition, if possible one that is not the controller.
    Follower,
    /// The size of a partition's ISR.
    Isr,
    /// The replica count of a topic or a partition, once all replicas are in sync and none is being moved.
    InSync,
    /// The number of running, unfenced brokers.
    Brokers,
    /// A broker that was newly added, once it is unfenced.
    NewBroker,
    /// The offsets of a partition that the newest broker has copied.
    Copied,
    /// Milliseconds from the kill of a partition's leader to the first write that its successor acknowledged.
    WriteOutageMs,
    /// Milliseconds from the kill of a broker until the controller fenced it.
    FencingDelayMs,

    /// New schemas that the registry has refused as incompatible.
    RefusedSchemas,
    /// New hits of the injection rules that select a topic or a group.
    InjectionHits,

    /// New requests on a topic that the authorizer has denied.
    Denials,
    /// How many ACLs that deny apply to a topic.
    DenyAcls,
    /// `allow.everyone.if.no.acl.found`, as text.
    AllowEveryone,
}
