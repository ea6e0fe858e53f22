//! The table of every client setting that a remedy names, as each library spells it.
//!
//! A setting stands between backticks, as code of the library's language. What follows a `|` completes it with an example
//! value, and users do not see it. `tests/clients/remedies.rs` starts the real client with that code. Where a library has
//! no such setting, its cell says in words what to do.

use klar_model::{ClientLibrary, GroupType, SASL_LOGIN_SPELLINGS};

/// A member of a KIP-848 group has no session timeout of its own, and Java and librdkafka refuse to start with one.
const GROUP_SESSION_TIMEOUT: &str = "the group's consumer.session.timeout.ms, within the brokers' minimum and maximum \
    for it, 45 s and 60 s by default (kafka-configs.sh --bootstrap-server ADDRESS --alter --group GROUP --add-config \
    consumer.session.timeout.ms=MS)";

macro_rules! client_settings {
    ($($setting:ident => $spellings:expr,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ClientSetting {
            $($setting,)*
        }

        impl ClientSetting {
            pub const ALL: &[ClientSetting] = &[$(ClientSetting::$setting,)*];

            fn spellings(self) -> [&'static str; ClientLibrary::KNOWN.len()] {
                match self {
                    $(ClientSetting::$setting => $spellings,)*
                }
            }
        }
    };
}

// The columns are Java, librdkafka, kafka-python, aiokafka, franz-go, sarama, kafka-go and kafkajs.
client_settings! {
    BatchedCommits => [
        "call commitSync() once after the records of each poll()",
        "`enable.auto.offset.store=false` with automatic commits on, and store each offset after processing instead of committing it",
        "call commit() once after the records of each poll()", "call commit() once after the records of each getmany()",
        "`kgo.AutoCommitMarks()`, and MarkCommitRecords after processing",
        "call MarkMessage after processing, and Commit once for many messages",
        "`CommitInterval: time.Second`, with FetchMessage, and CommitMessages after processing",
        "leave `autoCommit|: true` on, without `autoCommitThreshold|: 100` or commitOffsets()"],
    ManualCommits => [
        "`enable.auto.commit=false`", "`enable.auto.commit=false`", "`enable_auto_commit=False`", "`enable_auto_commit=False`",
        "`kgo.DisableAutoCommit()`", "call MarkMessage only then", "call FetchMessage and CommitMessages instead of ReadMessage",
        "await that work in the handler, or pass `autoCommit: false` to run()"],
    Linger => [
        "`linger.ms=10`", "`linger.ms=10`", "`linger_ms=10`", "`linger_ms=10`, with send() instead of send_and_wait()",
        "`kgo.ProducerLinger(10*time.Millisecond)`", "`Producer.Flush.Frequency = 10*time.Millisecond`",
        "pass many messages to one WriteMessages, with `BatchSize: 100`", "pass many messages to one send()"],
    AcksAll => [
        "`acks=all`", "`acks=all`", "`acks='all'`", "`acks='all'`", "`kgo.RequiredAcks(kgo.AllISRAcks())`",
        "`Producer.RequiredAcks = sarama.WaitForAll`", "`RequiredAcks: kafka.RequireAll`", "`acks: -1` in send()"],
    Idempotence => [
        "`enable.idempotence=true` with `acks=all`", "`enable.idempotence=true` with `acks=all`",
        "`enable_idempotence=True` with `acks='all'`", "`enable_idempotence=True` with `acks='all'`",
        "remove `kgo.DisableIdempotentWrite()`",
        "`Producer.Idempotent = true` with `Producer.RequiredAcks = sarama.WaitForAll` and `Net.MaxOpenRequests = 1`",
        "kafka-go's Writer has none, so use another library, or let the consumers drop duplicates", "`idempotent: true`"],
    DeliveryTimeout => [
        "`delivery.timeout.ms|=600000`", "`delivery.timeout.ms|=600000`", "`delivery_timeout_ms|=600000`",
        "`request_timeout_ms|=600000`", "`kgo.RecordDeliveryTimeout|(10*time.Minute)`", "`Producer.Retry.Max| = 100`",
        "`MaxAttempts|: 100`", "the retries of its `retry|: { retries: 100 }` option"],
    Murmur2 => [
        "leave `partitioner.class|=org.apache.kafka.clients.producer.RoundRobinPartitioner` unset", "`partitioner=murmur2_random`",
        "leave partitioner unset", "leave partitioner unset", "`kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil))`",
        "`Producer.Partitioner = sarama.NewMurmur2Partitioner`", "`Balancer: kafka.Murmur2Balancer{}`",
        "`createPartitioner: Partitioners.DefaultPartitioner`"],
    InstanceId => [
        "`group.instance.id|=one`", "`group.instance.id|=one`", "`group_instance_id|='one'`", "`group_instance_id|='one'`",
        "`kgo.InstanceID|(\"one\")`", "`Consumer.Group.InstanceId| = \"one\"`",
        "kafka-go has no static members, so restart them less often", "kafkajs has no static members, so restart them less often"],
    ProcessingTime => [
        "lower `max.poll.records|=10` or raise `max.poll.interval.ms|=600000`", "raise `max.poll.interval.ms|=600000`",
        "lower `max_poll_records|=10` or raise `max_poll_interval_ms|=600000`",
        "lower `max_poll_records|=10` or raise `max_poll_interval_ms|=600000`",
        "take fewer records with PollRecords, or raise `kgo.RebalanceTimeout|(2*time.Minute)`",
        "return from ConsumeClaim when its session ends, or raise `Consumer.Group.Rebalance.Timeout| = 2*time.Minute`",
        "raise `RebalanceTimeout|: 2*time.Minute`", "call heartbeat() while processing, or raise `sessionTimeout|: 60000`"],
    FetchWait => [
        "`fetch.max.wait.ms=500` with `fetch.min.bytes=1`", "`fetch.wait.max.ms=500` with `fetch.min.bytes=1`",
        "`fetch_max_wait_ms=500` with `fetch_min_bytes=1`", "`fetch_max_wait_ms=500` with `fetch_min_bytes=1`",
        "`kgo.FetchMaxWait(500*time.Millisecond)` with `kgo.FetchMinBytes(1)`", "`Consumer.MaxWaitTime = 500*time.Millisecond`",
        "`MaxWait: 500*time.Millisecond`", "`maxWaitTimeInMs: 500` with `minBytes: 1`"],
    MetadataAge => [
        "`metadata.max.age.ms=300000`", "`topic.metadata.refresh.interval.ms=300000`", "`metadata_max_age_ms=300000`",
        "`metadata_max_age_ms=300000`", "`kgo.MetadataMaxAge(5*time.Minute)`", "`Metadata.RefreshFrequency = 10*time.Minute`",
        "keep each Reader and Writer open, and give all Writers the same Transport", "`metadataMaxAge: 300000`"],
    NewPartitions => [
        "`metadata.max.age.ms=10000`", "`topic.metadata.refresh.interval.ms=10000`", "`metadata_max_age_ms=10000`",
        "`metadata_max_age_ms=10000`", "`kgo.MetadataMaxAge(10*time.Second)`", "`Metadata.RefreshFrequency = 10*time.Second`",
        "`WatchPartitionChanges: true`", "`metadataMaxAge: 10000`"],
    ReadFromStart => [
        "`auto.offset.reset=earliest`", "`auto.offset.reset=earliest`", "`auto_offset_reset='earliest'`",
        "`auto_offset_reset='earliest'`", "`kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())`",
        "`Consumer.Offsets.Initial = sarama.OffsetOldest`", "`StartOffset: kafka.FirstOffset`",
        "`fromBeginning: true` in subscribe()"],
    ReadUncommitted => [
        "`isolation.level=read_uncommitted`", "`isolation.level=read_uncommitted`", "`isolation_level='read_uncommitted'`",
        "`isolation_level='read_uncommitted'`", "`kgo.FetchIsolationLevel(kgo.ReadUncommitted())`",
        "`Consumer.IsolationLevel = sarama.ReadUncommitted`", "`IsolationLevel: kafka.ReadUncommitted`", "`readUncommitted: true`"],
    GroupId => [
        "`group.id|=own`", "`group.id|=own`", "`group_id|='own'`", "`group_id|='own'`", "`kgo.ConsumerGroup|(\"own\")`",
        "the group of NewConsumerGroup", "`GroupID|: \"own\"`", "`groupId|: 'own'`"],
    SessionTimeout => [
        "`session.timeout.ms|=10000`", "`session.timeout.ms|=10000`", "`session_timeout_ms|=10000`", "`session_timeout_ms|=10000`",
        "`kgo.SessionTimeout|(10*time.Second)`", "`Consumer.Group.Session.Timeout| = 10*time.Second`",
        "`SessionTimeout|: 10*time.Second`", "`sessionTimeout|: 10000`"],
    Assignor => [
        "`partition.assignment.strategy|=org.apache.kafka.clients.consumer.RoundRobinAssignor`",
        "`partition.assignment.strategy|=roundrobin`", "`partition_assignment_strategy|=[RoundRobinPartitionAssignor]`",
        "`partition_assignment_strategy|=[RoundRobinPartitionAssignor]`", "`kgo.Balancers|(kgo.RoundRobinBalancer())`",
        "`Consumer.Group.Rebalance.GroupStrategies| = []sarama.BalanceStrategy{sarama.NewBalanceStrategyRoundRobin()}`",
        "`GroupBalancers|: []kafka.GroupBalancer{kafka.RoundRobinGroupBalancer{}}`",
        "`partitionAssigners|: [PartitionAssigners.roundRobin]`"],
    TransactionTimeout => [
        "`transaction.timeout.ms|=600000`", "`transaction.timeout.ms|=600000`", "`transaction_timeout_ms|=600000`",
        "`transaction_timeout_ms|=600000`", "`kgo.TransactionTimeout|(10*time.Minute)`",
        "`Producer.Transaction.Timeout| = 10*time.Minute`", "the timeout in its InitProducerID request", "`transactionTimeout|: 600000`"],
    TransactionalId => [
        "`transactional.id|=own`", "`transactional.id|=own`", "`transactional_id|='own'`", "`transactional_id|='own'`",
        "`kgo.TransactionalID|(\"own\")`", "`Producer.Transaction.ID| = \"own\"`", "the id in its InitProducerID request",
        "`transactionalId|: 'own'`"],
    SaslLogin => SASL_LOGIN_SPELLINGS,
}

impl ClientSetting {
    /// The cell of the table. An unknown library gets Java's.
    pub(super) fn spelling(self, library: ClientLibrary, protocol: GroupType) -> &'static str {
        match (self, protocol, library) {
            (Self::SessionTimeout, GroupType::Consumer, _) => GROUP_SESSION_TIMEOUT,
            (Self::Assignor, GroupType::Consumer, ClientLibrary::FranzGo) => {
                "`kgo.Balancers(kgo.StickyBalancer())`"
            }
            (Self::Assignor, GroupType::Consumer, _) => "`group.remote.assignor=uniform`",
            _ => {
                let spellings = self.spellings();
                spellings
                    .get(library as usize)
                    .copied()
                    .unwrap_or(spellings[0])
            }
        }
    }
}
