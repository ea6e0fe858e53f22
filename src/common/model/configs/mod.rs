//! The tables of topic and broker configurations: Kafka's names, types, defaults, limits, in one row each.
//!
//! Defaults are Kafka's unless the row says why not. `ignored` holds the broker configurations without any
//! effect here.

pub mod ignored;
mod syntax;

use std::fmt;

use ignored::IGNORED_CONFIGS;
pub use syntax::{InvalidConfigValue, list_elements, parse_reset_duration_ms};
use syntax::{check_replicas, is_reset};

/// The setting that turns klar's conveniences off. It is fixed at the start, and not stored.
pub const STRICT_SETTING: &str = "klar.strict";

/// A configuration's type, with the numbers DescribeConfigs uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    /// Never shown.
    Password = 9,
}

/// Which values of the type are allowed.
#[derive(Debug, Clone, Copy)]
pub enum ConfigConstraint {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// A ratio between 0 and 1.
    Ratio,
    OneOf(&'static [&'static str]),
    /// Each element of the list is one of these.
    Subset(&'static [&'static str]),
    /// A level within these bounds, or -1.
    Level(i64, i64),
    /// `partition:broker` each, or a single `*`.
    Replicas,
    /// Where a share group begins to read.
    OffsetReset,
}

/// One topic configuration.
#[derive(Debug)]
pub struct TopicConfigDef {
    pub name: &'static str,
    pub kind: ConfigType,
    pub allowed: ConfigConstraint,
    /// The broker configurations it falls back to, in order of precedence, each with the factor that converts it to
    /// this one's unit.
    pub falls_back_to: &'static [(&'static str, i64)],
    /// The default, if there is no broker configuration to fall back to.
    pub default: Option<&'static str>,
    pub doc: &'static str,
}

/// How a broker configuration can be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigUpdateMode {
    /// Only by starting again with `--set`.
    ReadOnly,
    /// By AlterConfigs, for one broker or for all.
    ClusterWide,
    /// By AlterConfigs, for one broker only.
    PerBroker,
}

/// One broker configuration.
#[derive(Debug)]
pub struct BrokerConfigDef {
    pub name: &'static str,
    pub kind: ConfigType,
    pub allowed: ConfigConstraint,
    /// `None` if it is unset by default; then a synonym of lower precedence applies.
    pub default: Option<&'static str>,
    pub update_mode: ConfigUpdateMode,
    pub doc: &'static str,
}

const TOPIC_POLICIES: &[&str] = &["compact", "delete"];
const ASSIGNORS: &[&str] = &["range", "uniform"];
const MIGRATION_POLICIES: &[&str] = &["bidirectional", "upgrade", "downgrade", "disabled"];
const COMPRESSION_TYPES: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];
const INT_MAX: i64 = i32::MAX as i64;

const fn topic(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    falls_back_to: &'static [(&'static str, i64)],
    doc: &'static str,
) -> TopicConfigDef {
    TopicConfigDef {
        name,
        kind,
        allowed,
        falls_back_to,
        default: None,
        doc,
    }
}

/// A topic configuration without a broker-level default.
const fn topic_only(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    default: Option<&'static str>,
    doc: &'static str,
) -> TopicConfigDef {
    let row = topic(name, kind, allowed, &[], doc);
    TopicConfigDef { default, ..row }
}

const fn dynamic(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    default: Option<&'static str>,
    doc: &'static str,
) -> BrokerConfigDef {
    BrokerConfigDef {
        name,
        kind,
        allowed,
        default,
        update_mode: ConfigUpdateMode::ClusterWide,
        doc,
    }
}

const fn per_broker(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    default: Option<&'static str>,
    doc: &'static str,
) -> BrokerConfigDef {
    let row = dynamic(name, kind, allowed, default, doc);
    BrokerConfigDef {
        update_mode: ConfigUpdateMode::PerBroker,
        ..row
    }
}

const fn read_only(
    name: &'static str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    default: Option<&'static str>,
    doc: &'static str,
) -> BrokerConfigDef {
    BrokerConfigDef {
        name,
        kind,
        allowed,
        default,
        update_mode: ConfigUpdateMode::ReadOnly,
        doc,
    }
}

use ConfigConstraint::{Any, AtLeast, Between, Level, OneOf, Ratio, Replicas, Subset};
use ConfigType::{Boolean, Class, Double, Int, List, Long, Password, Short, String as Text};

/// Every topic configuration, by name.
#[rustfmt::skip]
pub const TOPIC_CONFIGS: &[TopicConfigDef] = &[
    topic("cleanup.policy", List, Subset(TOPIC_POLICIES), &[("log.cleanup.policy", 1)],
        "What happens to old records: `delete` removes whole segments by age and size; `compact` keeps the newest record of each key, and rejects records without a key."),
    topic("compression.gzip.level", Int, Level(1, 9), &[("compression.gzip.level", 1)],
        "Compression level when compression.type is gzip; -1 is the codec's default."),
    topic("compression.lz4.level", Int, Between(1, 17), &[("compression.lz4.level", 1)],
        "Compression level when compression.type is lz4. klar ignores it and uses one fixed level."),
    topic("compression.type", Text, OneOf(COMPRESSION_TYPES), &[("compression.type", 1)],
        "The codec that batches are stored with. The leader recompresses batches that arrive in another codec; `producer` keeps them as they are."),
    topic("compression.zstd.level", Int, Between(-131_072, 22), &[("compression.zstd.level", 1)],
        "Compression level when compression.type is zstd."),
    topic("delete.retention.ms", Long, AtLeast(0), &[("log.cleaner.delete.retention.ms", 1)],
        "How long a tombstone is kept after the cleaner first passes it, so that slow consumers still see it."),
    topic_only("errors.deadletterqueue.group.enable", Boolean, Any, Some("false"),
        "Whether share groups may use this topic as a dead-letter topic."),
    topic("file.delete.delay.ms", Long, AtLeast(0), &[("log.segment.delete.delay.ms", 1)],
        "How long to wait before deleting the files of a removed segment. klar deletes them at once; reads in progress are not affected."),
    topic("flush.messages", Long, AtLeast(1), &[("log.flush.interval.messages", 1)],
        "The write that leaves this many records unsynced waits for a sync. With durability batch, every write does."),
    topic("flush.ms", Long, AtLeast(0), &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)],
        "How long a record may stay unsynced. With durability os that is at most a second, and batch syncs at once."),
    topic_only("follower.replication.throttled.replicas", List, Replicas, Some(""),
        "Followers throttled to follower.replication.throttled.rate. klar does not throttle replication."),
    topic("index.interval.bytes", Int, AtLeast(0), &[("log.index.interval.bytes", 1)],
        "Bytes of log between entries of the offset index. A smaller value makes lookups faster and the index larger."),
    topic_only("internal.segment.bytes", Int, AtLeast(1), None,
        "Like segment.bytes, but without its minimum; for tests."),
    topic_only("leader.replication.throttled.replicas", List, Replicas, Some(""),
        "Leaders throttled to leader.replication.throttled.rate. klar does not throttle replication."),
    topic("local.retention.bytes", Long, AtLeast(-2), &[("log.local.retention.bytes", 1)],
        "Bytes kept on local disk when remote storage is used. klar has no remote storage, so retention.bytes applies."),
    topic("local.retention.ms", Long, AtLeast(-2), &[("log.local.retention.ms", 1)],
        "How long records are kept on local disk when remote storage is used. klar has no remote storage, so retention.ms applies."),
    topic("max.compaction.lag.ms", Long, AtLeast(1), &[("log.cleaner.max.compaction.lag.ms", 1)],
        "The longest time that a record stays uncompacted, regardless of the dirty ratio. Segments roll at least this often."),
    topic("max.decompressed.message.bytes", Int, Between(1, 2_147_483_639), &[("max.decompressed.message.bytes", 1)],
        "Largest decompressed record batch, in bytes. klar ignores it and applies its own limits."),
    topic("max.message.bytes", Int, AtLeast(0), &[("message.max.bytes", 1)],
        "Largest record batch that is accepted, in bytes after compression."),
    topic("message.timestamp.after.max.ms", Long, AtLeast(0), &[("log.message.timestamp.after.max.ms", 1)],
        "How far a record's timestamp may be ahead of the broker's clock. Applies only to CreateTime."),
    topic("message.timestamp.before.max.ms", Long, AtLeast(0), &[("log.message.timestamp.before.max.ms", 1)],
        "How far a record's timestamp may be behind the broker's clock. Applies only to CreateTime."),
    topic("message.timestamp.type", Text, OneOf(TIMESTAMP_TYPES), &[("log.message.timestamp.type", 1)],
        "Whether a record's timestamp is set by the producer or by the broker when it appends the record."),
    topic("min.cleanable.dirty.ratio", Double, Ratio, &[("log.cleaner.min.cleanable.ratio", 1)],
        "The fraction of a log that must be dirty (written since the last compaction) before it is compacted again."),
    topic("min.compaction.lag.ms", Long, AtLeast(0), &[("log.cleaner.min.compaction.lag.ms", 1)],
        "How long a record is kept before it can be compacted."),
    topic("min.insync.replicas", Int, AtLeast(1), &[("min.insync.replicas", 1)],
        "The minimum number of in-sync replicas for a write with acks=all, capped at the number of replicas. With fewer, the write is rejected."),
    topic("preallocate", Boolean, Any, &[("log.preallocate", 1)],
        "Whether to preallocate new segment files. klar ignores this, and allocates space ahead only for large segments on ext4."),
    topic("remote.copy.lag.bytes", Long, AtLeast(-1), &[("log.remote.copy.lag.bytes", 1)],
        "How many bytes remote storage may lag behind. klar has no remote storage."),
    topic("remote.copy.lag.ms", Long, AtLeast(-1), &[("log.remote.copy.lag.ms", 1)],
        "How long remote storage may lag behind. klar has no remote storage."),
    topic_only("remote.log.copy.disable", Boolean, Any, Some("false"),
        "Whether to stop copying to remote storage. klar has no remote storage."),
    topic_only("remote.log.delete.on.disable", Boolean, Any, Some("false"),
        "Whether remote data is deleted when remote.storage.enable is turned off. klar has no remote storage."),
    topic_only("remote.storage.enable", Boolean, Any, Some("false"),
        "Whether old segments move to remote storage. klar has none, so `true` is rejected."),
    topic("retention.bytes", Long, Any, &[("log.retention.bytes", 1)],
        "The partition size above which the oldest segments are deleted; -1 means no limit."),
    topic("retention.ms", Long, AtLeast(-1), &[("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)],
        "How long a segment is kept, counted from its newest record; -1 means no limit."),
    topic("segment.bytes", Int, AtLeast(1_048_576), &[("log.segment.bytes", 1)],
        "The size at which a new segment is rolled. Retention deletes whole segments."),
    topic("segment.index.bytes", Int, AtLeast(4), &[("log.index.size.max.bytes", 1)],
        "Maximum size of the offset index. A full index rolls a new segment."),
    topic("segment.jitter.ms", Long, AtLeast(0), &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", 3_600_000)],
        "Random jitter subtracted from segment.ms so that segments do not all roll at once. klar applies none."),
    topic("segment.ms", Long, AtLeast(1), &[("log.roll.ms", 1), ("log.roll.hours", 3_600_000)],
        "The age at which a segment is rolled even if it is not full."),
    topic("unclean.leader.election.enable", Boolean, Any, &[("unclean.leader.election.enable", 1)],
        "Whether a replica that is neither in sync nor eligible can become leader as a last resort. Committed records may be lost."),
];

/// Every broker configuration, by name.
#[rustfmt::skip]
pub const BROKER_CONFIGS: &[BrokerConfigDef] = &[
    read_only("advertised.listeners", List, Any, None, "The address that each listener advertises to clients. The port is broker 1's; the other brokers use the following ports. If unset, a client gets the address that it connected to."),
    read_only("authorizer.class.name", Text, Any, Some(""), "Set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer to check every request against the ACLs."),
    read_only("auto.create.topics.enable", Boolean, Any, Some("true"),
        "Whether a metadata request for an unknown topic creates it."),
    read_only("auto.leader.rebalance.enable", Boolean, Any, Some("true"),
        "Whether the controller automatically moves leadership back to preferred leaders, every leader.imbalance.check.interval.seconds."),
    // Kafka's default is 2000. Brokers in one process can heartbeat more often, which makes failover faster.
    read_only("broker.heartbeat.interval.ms", Int, AtLeast(1), Some("200"), "Time between a broker's heartbeats to the controller."),
    read_only("broker.rack", Text, Any, None, "The broker's rack; --racks gives each broker its own. A partition's replicas are spread across racks where possible."),
    // Kafka's default is 9000, to allow for network pauses. Within one process, 700 ms of silence means that the broker
    // is down.
    read_only("broker.session.timeout.ms", Int, AtLeast(1), Some("700"), "How long the controller waits for a heartbeat before it fences a broker and elects new leaders; a third of this if the connection is lost."),
    dynamic("compression.gzip.level", Int, Level(1, 9), Some("-1"), "Default for the topic configuration of the same name."),
    dynamic("compression.lz4.level", Int, Between(1, 17), Some("9"), "Default for the topic configuration of the same name."),
    dynamic("compression.type", Text, OneOf(COMPRESSION_TYPES), Some("producer"), "Default for the topic configuration of the same name."),
    dynamic("compression.zstd.level", Int, Between(-131_072, 22), Some("3"), "Default for the topic configuration of the same name."),
    read_only("connection.failed.authentication.delay.ms", Int, AtLeast(0), Some("100"), "How long a client waits for the error of a failed SASL login."),
    read_only("connections.max.idle.ms", Long, Any, Some("600000"),
        "How long a connection can be idle before it is closed; negative means never."),
    read_only("connections.max.reauth.ms", Long, Any, Some("0"), "If positive, the longest time after which a SASL client must log in again on its connection."),
    read_only("controller.listener.names", List, Any, None, "The controller listeners. klar opens no ports for them: controllers use the inter-broker listener."),
    // Kafka's default is 1000; on one machine an election takes a millisecond, not a round trip across racks.
    read_only("controller.quorum.election.backoff.max.ms", Int, AtLeast(0), Some("100"), "Maximum random backoff before a candidate retries a lost election."),
    read_only("controller.quorum.election.timeout.ms", Int, AtLeast(1), Some("1000"), "How long a candidate waits for votes before it starts a new election."),
    read_only("controller.quorum.fetch.timeout.ms", Int, AtLeast(1), Some("2000"), "How long a voter goes without a successful fetch from the controller before it starts an election. A new controller gets the request timeout on top, or three times as long after an election has timed out."),
    // Kafka's default is 2000; half of that leaves a voter time for a second fetch.
    read_only("controller.quorum.request.timeout.ms", Int, AtLeast(1), Some("1000"), "How long a request between voters may take before the connection is closed. After a failed request or election, it may take three times as long. Fetches have their own timeout."),
    read_only("default.replication.factor", Int, Between(1, 32_767), Some("1"), "Replication factor for topics that do not specify one."),
    read_only("delete.topic.enable", Boolean, Any, Some("true"), "Whether topics can be deleted."),
    dynamic("errors.deadletterqueue.auto.create.topics.enable", Boolean, Any, Some("false"), "Whether a share group's dead-letter topic is created when it is first needed."),
    dynamic("errors.deadletterqueue.topic.name.prefix", Text, Any, Some("dlq."), "The prefix that the name of a share group's dead-letter topic must have; empty allows any name."),
    read_only("fetch.max.bytes", Int, AtLeast(1024), Some("57671680"), "Maximum size of a Fetch response."),
    dynamic("group.consumer.assignors", List, Subset(ASSIGNORS), Some("uniform,range"), "The assignors available to groups with the consumer protocol. The first is the default."),
    dynamic("group.consumer.heartbeat.interval.ms", Int, AtLeast(1), Some("5000"), "Heartbeat interval for members with the consumer protocol, clamped to its minimum and maximum."),
    dynamic("group.consumer.max.heartbeat.interval.ms", Int, AtLeast(1), Some("15000"), "Maximum for group.consumer.heartbeat.interval.ms."),
    dynamic("group.consumer.max.session.timeout.ms", Int, AtLeast(1), Some("60000"), "Maximum for group.consumer.session.timeout.ms."),
    dynamic("group.consumer.max.size", Int, AtLeast(1), Some("2147483647"), "Maximum number of members in a group with the consumer protocol."),
    dynamic("group.consumer.migration.policy", Text, OneOf(MIGRATION_POLICIES), Some("bidirectional"), "Whether a non-empty group can switch from the classic to the consumer protocol (upgrade), back (downgrade), both ways, or not at all (disabled)."),
    dynamic("group.consumer.min.heartbeat.interval.ms", Int, AtLeast(1), Some("5000"), "Minimum for group.consumer.heartbeat.interval.ms."),
    dynamic("group.consumer.min.session.timeout.ms", Int, AtLeast(1), Some("45000"), "Minimum for group.consumer.session.timeout.ms."),
    dynamic("group.consumer.session.timeout.ms", Int, AtLeast(1), Some("45000"), "Session timeout for members with the consumer protocol, clamped to its minimum and maximum."),
    // Kafka's default is 3000, for many members that start together. A learner should not have to wait.
    dynamic("group.initial.rebalance.delay.ms", Int, AtLeast(0), Some("0"),
        "How long the first rebalance of an empty classic group waits for more members. Kafka's default is 3000."),
    dynamic("group.max.session.timeout.ms", Int, AtLeast(0), Some("1800000"), "Maximum session timeout that a member of a classic group can request."),
    dynamic("group.max.size", Int, AtLeast(1), Some("2147483647"), "Maximum number of members in a classic group."),
    dynamic("group.min.session.timeout.ms", Int, AtLeast(0), Some("6000"), "Minimum session timeout that a member of a classic group can request."),
    read_only("group.share.delivery.count.limit", Int, Between(2, 10), Some("5"), "How often a share group delivers a record before it archives it."),
    read_only("group.share.heartbeat.interval.ms", Int, AtLeast(1), Some("5000"), "Heartbeat interval for members of share groups."),
    read_only("group.share.max.delivery.count.limit", Int, Between(5, 25), Some("10"), "Maximum for group.share.delivery.count.limit and for a group's own value."),
    read_only("group.share.max.heartbeat.interval.ms", Int, AtLeast(1), Some("15000"), "Maximum for group.share.heartbeat.interval.ms and for a group's own value."),
    read_only("group.share.max.partition.max.record.locks", Int, Between(2_000, 10_000), Some("4000"), "Maximum for group.share.partition.max.record.locks and for a group's own value."),
    read_only("group.share.max.record.lock.duration.ms", Int, Between(30_000, 3_600_000), Some("60000"), "Maximum for group.share.record.lock.duration.ms and for a group's own value."),
    read_only("group.share.max.session.timeout.ms", Int, AtLeast(1), Some("60000"), "Maximum for group.share.session.timeout.ms and for a group's own value."),
    read_only("group.share.max.share.sessions", Int, AtLeast(1), Some("2000"), "Maximum number of share sessions on a broker."),
    read_only("group.share.max.size", Int, Between(1, 1_000), Some("200"), "Maximum number of members in a share group."),
    read_only("group.share.min.delivery.count.limit", Int, Between(2, 5), Some("2"), "Minimum for group.share.delivery.count.limit and for a group's own value."),
    read_only("group.share.min.heartbeat.interval.ms", Int, AtLeast(1), Some("5000"), "Minimum for group.share.heartbeat.interval.ms and for a group's own value."),
    read_only("group.share.min.partition.max.record.locks", Int, Between(100, 2_000), Some("100"), "Minimum for group.share.partition.max.record.locks and for a group's own value."),
    read_only("group.share.min.record.lock.duration.ms", Int, Between(1_000, 30_000), Some("15000"), "Minimum for group.share.record.lock.duration.ms and for a group's own value."),
    read_only("group.share.min.session.timeout.ms", Int, AtLeast(1), Some("45000"), "Minimum for group.share.session.timeout.ms and for a group's own value."),
    read_only("group.share.partition.max.record.locks", Int, Between(100, 10_000), Some("2000"), "Maximum number of records that a share group has in flight in one partition."),
    read_only("group.share.record.lock.duration.ms", Int, Between(1_000, 3_600_000), Some("30000"), "How long a member of a share group has to acknowledge a record before it is available again."),
    read_only("group.share.session.timeout.ms", Int, AtLeast(1), Some("45000"), "Session timeout for members of share groups."),
    read_only("inter.broker.listener.name", Text, Any, None, "The listener for traffic between brokers. If unset, the one named PLAINTEXT."),
    dynamic(crate::REMOVE_EXITED_MEMBERS, Boolean, Any, Some("false"), "Whether a member of a consumer group is removed as soon as its local process has exited. Apache Kafka has no such configuration, and waits for the session timeout."),
    read_only(STRICT_SETTING, Boolean, Any, Some("false"), "Whether brokers have Apache Kafka's timeouts and delays, and return the temporary errors that klar otherwise waits out. Apache Kafka has no such setting."),
    dynamic(crate::WAIT_FOR_PAUSED_PROGRAMS, Boolean, Any, Some("false"), "Whether the session, rebalance and transaction timeouts of a local process are held while it sends nothing, as at a debugger's breakpoint. Apache Kafka has no such configuration."),
    read_only("leader.imbalance.check.interval.seconds", Long, AtLeast(1), Some("300"), "How often to check for partitions that are not led by their preferred leader."),
    read_only("leader.imbalance.per.broker.percentage", Int, Between(0, 100), Some("10"), "The percentage of a broker's preferred partitions that others may lead before leadership is moved back."),
    read_only("listener.security.protocol.map", Text, Any, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), "The security protocol of each listener."),
    read_only("listeners", List, Any, Some("PLAINTEXT://:9092"), "Where brokers listen, as NAME://HOST:PORT. The port is broker 1's; the other brokers use the following ports. If unset, --listen and --port apply."),
    dynamic("log.cleaner.backoff.ms", Long, AtLeast(0), Some("15000"), "How long the cleaner sleeps when there is no log to compact."),
    dynamic("log.cleaner.dedupe.buffer.size", Long, Any, Some("134217728"), "Memory for the keys of the log being compacted, at 24 bytes per key. Keys that do not fit wait for the next run."),
    dynamic("log.cleaner.delete.retention.ms", Long, AtLeast(0), Some("86400000"), "Default for delete.retention.ms."),
    read_only("log.cleaner.enable", Boolean, Any, Some("true"), "Whether logs are compacted. If not, __consumer_offsets grows without limit."),
    dynamic("log.cleaner.io.buffer.load.factor", Double, Any, Some("0.9"), "How full the key buffer may get. A higher value fits more keys but is slower."),
    dynamic("log.cleaner.io.max.bytes.per.second", Double, Any, Some("1.7976931348623157E308"), "Maximum bytes per second that the cleaner reads and writes."),
    dynamic("log.cleaner.max.compaction.lag.ms", Long, AtLeast(1), Some("9223372036854775807"), "Default for max.compaction.lag.ms."),
    dynamic("log.cleaner.min.cleanable.ratio", Double, Ratio, Some("0.5"), "Default for min.cleanable.dirty.ratio."),
    dynamic("log.cleaner.min.compaction.lag.ms", Long, AtLeast(0), Some("0"), "Default for min.compaction.lag.ms."),
    dynamic("log.cleaner.threads", Int, AtLeast(0), Some("1"), "0 disables compaction. Otherwise klar compacts one log at a time, because all brokers share one machine."),
    dynamic("log.cleanup.policy", List, Subset(TOPIC_POLICIES), Some("delete"), "Default for cleanup.policy."),
    dynamic("log.flush.interval.messages", Long, AtLeast(1), Some("9223372036854775807"), "Default for flush.messages."),
    dynamic("log.flush.interval.ms", Long, AtLeast(0), None, "Default for flush.ms. If unset, log.flush.scheduler.interval.ms applies."),
    read_only("log.flush.offset.checkpoint.interval.ms", Int, AtLeast(1), Some("60000"), "How often the recovery point is checkpointed. After a crash, everything past it is checked."),
    read_only("log.flush.scheduler.interval.ms", Long, AtLeast(0), Some("9223372036854775807"), "Default for flush.ms if log.flush.interval.ms is unset."),
    dynamic("log.index.interval.bytes", Int, AtLeast(0), Some("4096"), "Default for index.interval.bytes."),
    dynamic("log.index.size.max.bytes", Int, AtLeast(4), Some("10485760"), "Default for segment.index.bytes."),
    dynamic("log.message.timestamp.after.max.ms", Long, AtLeast(0), Some("3600000"), "Default for message.timestamp.after.max.ms."),
    dynamic("log.message.timestamp.before.max.ms", Long, AtLeast(0), Some("9223372036854775807"), "Default for message.timestamp.before.max.ms."),
    dynamic("log.message.timestamp.type", Text, OneOf(TIMESTAMP_TYPES), Some("CreateTime"), "Default for message.timestamp.type."),
    dynamic("log.preallocate", Boolean, Any, Some("false"), "Default for preallocate."),
    dynamic("log.retention.bytes", Long, Any, Some("-1"), "Default for retention.bytes."),
    read_only("log.retention.check.interval.ms", Long, AtLeast(1), Some("300000"), "How often retention checks for segments to delete."),
    read_only("log.retention.hours", Int, Any, Some("168"), "Default for retention.ms, in hours, if log.retention.minutes is unset."),
    read_only("log.retention.minutes", Int, Any, None, "Default for retention.ms, in minutes, if log.retention.ms is unset."),
    dynamic("log.retention.ms", Long, Any, None, "Default for retention.ms. If unset, log.retention.minutes applies, then log.retention.hours."),
    read_only("log.roll.hours", Int, AtLeast(1), Some("168"), "Default for segment.ms, in hours, if log.roll.ms is unset."),
    read_only("log.roll.jitter.hours", Int, AtLeast(0), Some("0"), "Default for segment.jitter.ms, in hours, if log.roll.jitter.ms is unset."),
    dynamic("log.roll.jitter.ms", Long, AtLeast(0), None, "Default for segment.jitter.ms. If unset, log.roll.jitter.hours applies."),
    dynamic("log.roll.ms", Long, AtLeast(1), None, "Default for segment.ms. If unset, log.roll.hours applies."),
    dynamic("log.segment.bytes", Int, AtLeast(1_048_576), Some("1073741824"), "Default for segment.bytes."),
    dynamic("log.segment.delete.delay.ms", Long, AtLeast(0), Some("60000"), "Default for file.delete.delay.ms."),
    // Kafka's default is 2147483647; every connection costs memory, so klar has a limit that holds.
    dynamic("max.connections", Int, AtLeast(0), Some("16384"), "Connections beyond this limit are closed immediately. klar allows at most 100000."),
    read_only("max.incremental.fetch.session.cache.slots", Int, AtLeast(0), Some("1000"), "Maximum number of fetch sessions. Further clients fetch without one."),
    read_only("max.request.partition.size.limit", Int, AtLeast(1), Some("2000"), "Maximum number of partitions in a DescribeTopicPartitions response."),
    dynamic("message.max.bytes", Int, AtLeast(0), Some("1048588"), "Default for max.message.bytes."),
    read_only("metadata.log.max.record.bytes.between.snapshots", Long, AtLeast(1), Some("20971520"),
        "Bytes of committed metadata between metadata snapshots. The two newest snapshots are kept, and the log before the older one is deleted."),
    read_only("metadata.log.max.snapshot.interval.ms", Long, AtLeast(0), Some("3600000"),
        "The longest time before committed metadata is included in a snapshot; 0 disables time-based snapshots."),
    dynamic("min.insync.replicas", Int, AtLeast(1), Some("1"), "Default for the topic configuration of the same name."),
    read_only("num.partitions", Int, AtLeast(1), Some("1"), "Number of partitions for topics that do not specify one."),
    dynamic("offset.metadata.max.bytes", Int, AtLeast(0), Some("4096"), "Maximum size of the metadata stored with a committed offset."),
    dynamic("offsets.commit.timeout.ms", Int, AtLeast(1), Some("5000"), "How long a coordinator waits for its writes to be replicated."),
    dynamic("offsets.retention.check.interval.ms", Long, AtLeast(1), Some("600000"), "How often to check for expired committed offsets."),
    dynamic("offsets.retention.minutes", Int, AtLeast(1), Some("10080"), "How long a committed offset is kept after its group becomes empty or unsubscribes from the topic."),
    read_only("offsets.topic.num.partitions", Int, Between(1, 1_000), Some("50"), "Number of partitions that __consumer_offsets is created with. Each has its own coordinator."),
    read_only("offsets.topic.replication.factor", Short, Between(1, 32_767), Some("3"), "Replication factor that __consumer_offsets is created with, capped at the number of brokers."),
    read_only("offsets.topic.segment.bytes", Int, AtLeast(1_048_576), Some("104857600"), "Segment size that __consumer_offsets is created with."),
    dynamic("producer.id.expiration.ms", Int, AtLeast(1), Some("86400000"), "How long the state of an idle idempotent producer is kept."),
    read_only("quota.window.num", Int, AtLeast(1), Some("11"), "Number of samples over which a client's rate is measured for quotas."),
    read_only("quota.window.size.seconds", Int, AtLeast(1), Some("1"), "Length of each sample of a client's rate."),
    read_only("replica.fetch.max.bytes", Int, AtLeast(0), Some("1048576"), "Maximum bytes that a follower fetches per partition. A larger first batch is still sent in full. If unset, durability batch uses 4 MiB."),
    read_only("replica.fetch.min.bytes", Int, AtLeast(1), Some("1"), "Minimum bytes that a leader collects for a follower's fetch, waiting up to replica.fetch.wait.max.ms."),
    read_only("replica.fetch.response.max.bytes", Int, AtLeast(0), Some("10485760"), "Maximum size of a response to a follower's fetch."),
    // Kafka has no upper bound; here a leader that has not responded for 1.5 s is considered lost.
    read_only("replica.fetch.wait.max.ms", Int, Between(0, 1_000), Some("500"), "How long a follower's fetch waits for new records."),
    read_only("replica.lag.time.max.ms", Long, AtLeast(1), Some("30000"), "How long a follower can lag before the leader removes it from the ISR."),
    read_only("replica.selector.class", Text, Any, None, "With Kafka's RackAwareReplicaSelector, a consumer with client.rack fetches from a replica in its rack."),
    per_broker("sasl.enabled.mechanisms", List, Any, Some("GSSAPI"), "The mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. klar has no GSSAPI."),
    per_broker("sasl.jaas.config", Password, Any, None, "A mechanism's login module, with the users of PLAIN. It counts only with the prefix listener.name.NAME.MECHANISM."),
    read_only("sasl.oauthbearer.allow.unverified.audience", Boolean, Any, Some("false"), "Whether signed tokens may be accepted without an expected audience."),
    read_only("sasl.oauthbearer.allow.unverified.issuer", Boolean, Any, Some("false"), "Whether signed tokens may be accepted without an expected issuer."),
    read_only("sasl.oauthbearer.clock.skew.seconds", Int, Any, Some("30"), "How far the times in a signed token may differ from the broker's clock."),
    read_only("sasl.oauthbearer.expected.audience", List, Any, Some(""), "The audiences of which a signed token must name one."),
    read_only("sasl.oauthbearer.expected.issuer", Text, Any, None, "The issuer that a signed token must name."),
    read_only("sasl.oauthbearer.jwks.endpoint.url", Text, Any, None, "The file: URL of the keys that sign tokens. klar reads it when it starts."),
    read_only("sasl.oauthbearer.sub.claim.name", Text, Any, Some("sub"), "The claim of a signed token that names the user."),
    read_only("sasl.server.callback.handler.class", Class, Any, None, "One of Kafka's own handlers. OAuthBearerValidatorCallbackHandler makes OAUTHBEARER require signed tokens."),
    read_only("security.inter.broker.protocol", Text, OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Some("PLAINTEXT"), "Selects the inter-broker listener if inter.broker.listener.name is unset."),
    read_only("share.coordinator.snapshot.update.records.per.snapshot", Int, Between(0, 500), Some("500"), "The most updates of a share partition's stored state between two snapshots of it."),
    read_only("share.coordinator.state.topic.min.isr", Short, AtLeast(1), Some("2"), "The min.insync.replicas that __share_group_state is created with, capped at the number of brokers."),
    read_only("share.coordinator.state.topic.num.partitions", Int, AtLeast(1), Some("50"), "Number of partitions that __share_group_state is created with. Each has its own coordinator."),
    read_only("share.coordinator.state.topic.replication.factor", Short, AtLeast(1), Some("3"), "Replication factor that __share_group_state is created with, capped at the number of brokers."),
    read_only("share.coordinator.state.topic.segment.bytes", Int, AtLeast(1), Some("104857600"), "Segment size that __share_group_state is created with."),
    read_only("socket.request.max.bytes", Int, Between(1024, INT_MAX), Some("104857600"), "Maximum size of a request. A larger one closes the connection."),
    per_broker("ssl.cipher.suites", List, Any, Some(""), "The cipher suites that TLS listeners offer; empty means all that klar has."),
    per_broker("ssl.client.auth", Text, OneOf(&["required", "requested", "none"]), Some("none"), "Whether clients must show a certificate. On SASL_SSL it counts only with the prefix listener.name.NAME."),
    per_broker("ssl.enabled.protocols", List, Any, Some("TLSv1.2,TLSv1.3"), "The TLS versions that listeners accept."),
    per_broker("ssl.key.password", Password, Any, None, "The password of the private key, if it differs from that of the keystore."),
    per_broker("ssl.keystore.certificate.chain", Password, Any, None, "The broker's certificates as PEM text."),
    per_broker("ssl.keystore.key", Password, Any, None, "The broker's private key as PEM text."),
    per_broker("ssl.keystore.location", Text, Any, None, "The file with the broker's private key and certificates."),
    per_broker("ssl.keystore.password", Password, Any, None, "The password of the keystore."),
    per_broker("ssl.keystore.type", Text, Any, Some("JKS"), "JKS, PKCS12 or PEM. klar recognizes the format by the content."),
    read_only("ssl.principal.mapping.rules", Text, Any, Some("DEFAULT"), "Rules that turn the subject of a client's certificate into a user name."),
    per_broker("ssl.truststore.certificates", Password, Any, None, "The CAs of client certificates as PEM text."),
    per_broker("ssl.truststore.location", Text, Any, None, "The file with the CAs of client certificates."),
    per_broker("ssl.truststore.password", Password, Any, None, "The password of the truststore."),
    per_broker("ssl.truststore.type", Text, Any, Some("JKS"), "JKS, PKCS12 or PEM. klar recognizes the format by the content."),
    read_only("transaction.max.timeout.ms", Int, AtLeast(1), Some("900000"), "Maximum transaction.timeout.ms that a producer can request."),
    dynamic("transaction.partition.verification.enable", Boolean, Any, Some("true"), "Whether a leader checks with the coordinator before a transaction's first write to a partition. With transaction version 2 it always does."),
    read_only("transaction.remove.expired.transaction.cleanup.interval.ms", Int, AtLeast(1), Some("3600000"), "How often to check for expired transactional ids."),
    read_only("transaction.state.log.min.isr", Int, AtLeast(1), Some("2"), "The min.insync.replicas that __transaction_state is created with, capped at the number of brokers."),
    read_only("transaction.state.log.num.partitions", Int, Between(1, 1_000), Some("50"), "Number of partitions that __transaction_state is created with. Each has its own coordinator."),
    read_only("transaction.state.log.replication.factor", Short, Between(1, 32_767), Some("3"), "Replication factor that __transaction_state is created with, capped at the number of brokers."),
    read_only("transaction.state.log.segment.bytes", Int, AtLeast(1_048_576), Some("104857600"), "Segment size that __transaction_state is created with."),
    read_only("transaction.two.phase.commit.enable", Boolean, Any, Some("false"), "Whether transactions can stay open without a timeout, for an external coordinator to commit or abort."),
    read_only("transactional.id.expiration.ms", Int, AtLeast(1), Some("604800000"), "How long an unused transactional id is kept. An id with an open transaction never expires."),
    dynamic("unclean.leader.election.enable", Boolean, Any, Some("false"), "Default for the topic configuration of the same name."),
];

/// The topic configuration with this name.
pub fn topic_config_def(name: &str) -> Option<&'static TopicConfigDef> {
    let at = TOPIC_CONFIGS
        .binary_search_by(|row| row.name.cmp(name))
        .ok()?;
    Some(&TOPIC_CONFIGS[at])
}

/// The broker configuration with this name, including those that klar ignores.
pub fn broker_config_def(name: &str) -> Option<&'static BrokerConfigDef> {
    let find = |rows: &'static [BrokerConfigDef]| {
        let at = rows.binary_search_by(|row| row.name.cmp(name)).ok()?;
        Some(&rows[at])
    };
    find(BROKER_CONFIGS).or_else(|| find(IGNORED_CONFIGS))
}

/// Checks a value's type and limits.
///
/// # Errors
/// The sentence Kafka's clients know for it.
pub fn check_value(
    name: &str,
    kind: ConfigType,
    allowed: ConfigConstraint,
    value: &str,
) -> Result<(), InvalidConfigValue> {
    let refuse = |why: String| InvalidConfigValue {
        name: name.to_owned(),
        value: value.to_owned(),
        why,
    };
    let text = value.trim();
    match kind {
        Boolean if !text.eq_ignore_ascii_case("true") && !text.eq_ignore_ascii_case("false") => {
            Err(refuse(
                "Expected value to be either true or false".to_owned(),
            ))
        }
        Boolean | Class | Password => Ok(()),
        Short | Int | Long => {
            let number = parse_integer(kind, text)
                .ok_or_else(|| refuse(format!("Not a number of type {kind}")))?;
            allowed.check_number(number).map_err(refuse)
        }
        Double => match text.parse::<f64>() {
            Ok(_) if !matches!(allowed, Ratio) => Ok(()),
            Ok(share) if (0.0..=1.0).contains(&share) => Ok(()),
            Ok(share) if share > 1.0 => Err(refuse("Value must be no more than 1".to_owned())),
            Ok(_) => Err(refuse("Value must be at least 0".to_owned())),
            Err(_) => Err(refuse("Not a number of type DOUBLE".to_owned())),
        },
        Text => allowed.check_text(text).map_err(refuse),
        List if matches!(allowed, Replicas) => check_replicas(name, text),
        List => {
            list_elements(text).try_for_each(|element| allowed.check_text(element).map_err(refuse))
        }
    }
}

fn parse_integer(kind: ConfigType, text: &str) -> Option<i64> {
    match kind {
        Short => text.parse::<i16>().ok().map(i64::from),
        Int => text.parse::<i32>().ok().map(i64::from),
        _ => text.parse().ok(),
    }
}

impl ConfigType {
    /// An allowed value as Kafka writes it after reading it: ` 7 ` becomes `7`, `TRUE` becomes `true`.
    pub fn normalize(self, value: &str) -> String {
        let text = value.trim();
        let rewritten = match self {
            Short | Int | Long => text.parse::<i64>().map(|number| number.to_string()).ok(),
            Double => text.parse::<f64>().map(|number| format!("{number:?}")).ok(),
            Boolean => Some(text.to_ascii_lowercase()),
            List => Some(list_elements(text).collect::<Vec<_>>().join(",")),
            Text | Class | Password => None,
        };
        rewritten.unwrap_or_else(|| text.to_owned())
    }
}

impl ConfigConstraint {
    fn check_number(self, number: i64) -> Result<(), String> {
        match self {
            AtLeast(low) | Between(low, _) if number < low => {
                Err(format!("Value must be at least {low}"))
            }
            Between(_, high) if number > high => Err(format!("Value must be no more than {high}")),
            Level(low, high) if number != -1 && !(low..=high).contains(&number) => Err(format!(
                "Value must be between {low} and {high} or equal to -1"
            )),
            _ => Ok(()),
        }
    }

    fn check_text(self, text: &str) -> Result<(), String> {
        match self {
            OneOf(choices) | Subset(choices) if !choices.contains(&text) => {
                Err(format!("String must be one of: {}", choices.join(", ")))
            }
            ConfigConstraint::OffsetReset if !is_reset(text) => Err(format!(
                "Invalid value `{text}` for configuration share.auto.offset.reset. The value must be either 'earliest', 'latest' or of the format \
                 'by_duration:<PnDTnHnMn.nS>'."
            )),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for ConfigType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Boolean => "BOOLEAN",
            Text => "STRING",
            Int => "INT",
            Short => "SHORT",
            Long => "LONG",
            Double => "DOUBLE",
            List => "LIST",
            Class => "CLASS",
            Password => "PASSWORD",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_sorted_and_their_defaults_are_allowed() {
        assert!(TOPIC_CONFIGS.is_sorted_by(|a, b| a.name < b.name));
        assert!(BROKER_CONFIGS.is_sorted_by(|a, b| a.name < b.name));
        assert!(IGNORED_CONFIGS.is_sorted_by(|a, b| a.name < b.name));
        for row in BROKER_CONFIGS.iter().chain(IGNORED_CONFIGS) {
            if let Some(default) = row.default {
                check_value(row.name, row.kind, row.allowed, default).expect(row.name);
            }
        }
    }

    #[test]
    fn every_topic_configuration_falls_back_to_a_broker_configuration_with_a_default() {
        for row in TOPIC_CONFIGS {
            let Some(last) = row.falls_back_to.last() else {
                assert!(row.default.is_some() || row.name.starts_with("internal."));
                continue;
            };
            assert!(
                broker_config_def(last.0).expect(last.0).default.is_some(),
                "{}",
                row.name
            );
            for (name, _) in row.falls_back_to {
                assert!(broker_config_def(name).is_some(), "{name}");
            }
        }
    }

    #[test]
    fn values_are_refused_in_kafkas_words() {
        let refused = |name: &str, value: &str| {
            let row = topic_config_def(name).expect(name);
            check_value(name, row.kind, row.allowed, value)
                .expect_err(value)
                .to_string()
        };
        assert_eq!(
            refused("retention.ms", "soon"),
            "Invalid value soon for configuration retention.ms: Not a number of type LONG"
        );
        assert_eq!(
            refused("retention.ms", "-2"),
            "Invalid value -2 for configuration retention.ms: Value must be at least -1"
        );
        assert_eq!(
            refused("segment.bytes", "3000000000"),
            "Invalid value 3000000000 for configuration segment.bytes: Not a number of type INT"
        );
        assert!(refused("cleanup.policy", "delete,burn").contains("one of: compact, delete"));
        assert!(refused("preallocate", "yes").contains("true or false"));
        assert!(refused("min.cleanable.dirty.ratio", "NaN").contains("at least 0"));
    }

    #[test]
    fn lists_may_have_spaces_and_be_empty() {
        let row = topic_config_def("cleanup.policy").expect("it is there");
        for value in ["compact, delete", "", "delete"] {
            check_value(row.name, row.kind, row.allowed, value).expect(value);
        }
    }
}
