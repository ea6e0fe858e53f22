//! The themes of random sequences: which APIs they ask, and which values each field may hold.

/// A field or the entity it names, its usual values, and values that are odd or wrong.
pub type FieldValues = (
    &'static str,
    &'static [&'static str],
    &'static [&'static str],
);

/// One kind of sequence.
pub struct SequenceTheme {
    pub name: &'static str,
    pub opening_steps: &'static [&'static str],
    /// APIs and how often each is sent.
    pub apis: &'static [(&'static str, usize)],
    /// Values that override those of `VALUES`.
    pub values: &'static [FieldValues],
}

const T: &str = "CreateTopics {topics: [{name: t, num_partitions: 2, replication_factor: 1}]}";
pub const THEMES: &[SequenceTheme] = &[
    SequenceTheme {
        name: "mixed",
        opening_steps: &[T],
        apis: APIS,
        values: &[],
    },
    SequenceTheme {
        name: "transactions",
        opening_steps: &[
            T,
            "InitProducerId {transactional_id: txn#1, transaction_timeout_ms: 60000}",
        ],
        apis: APIS_OF_TRANSACTIONS,
        values: VALUES_OF_TRANSACTIONS,
    },
    SequenceTheme {
        name: "classic",
        opening_steps: &[
            T,
            "JoinGroup v3 {group_id: g, session_timeout_ms: 30000, rebalance_timeout_ms: 400, protocol_type: consumer, \
             protocols: [{name: range, metadata: {ConsumerProtocolSubscription: {topics: [t]}}}]}",
            "SyncGroup v2 {group_id: g, generation_id: 1, member_id: a-member#1}",
        ],
        apis: APIS_OF_GROUPS,
        values: VALUES_OF_CLASSIC_GROUPS,
    },
    SequenceTheme {
        name: "consumer",
        opening_steps: &[
            T,
            // Apache Kafka's coordinator learns of a topic after Metadata shows it, but before Metadata shows the next
            // one.
            "CreateTopics {topics: [{name: next, num_partitions: 1, replication_factor: 1}]}",
            "ConsumerGroupHeartbeat {group_id: g, member_id: m1, member_epoch: 0, rebalance_timeout_ms: 30000, \
             subscribed_topic_names: [t], topic_partitions: []}",
        ],
        apis: APIS_OF_CONSUMER_GROUPS,
        values: VALUES_OF_CONSUMER_GROUPS,
    },
    SequenceTheme {
        name: "share",
        opening_steps: &[
            // With this limit no batch is halved. Written sequences compare that.
            "IncrementalAlterConfigs {resources: [{resource_type: 32, resource_name: g, \
             configs: [{name: share.delivery.count.limit, value: 10}]}]}",
            "CreateTopics {topics: [{name: t, num_partitions: 1, replication_factor: 1}]}",
            "AlterShareGroupOffsets {group_id: g, topics: [{topic_name: t, partitions: [{start_offset: 0}]}]}",
            "Produce v9 {acks: -1, timeout_ms: 5000, topic_data: [{name: t, partition_data: [{records: [a, b, c]}]}]}",
            "ShareFetch {group_id: g, member_id: a, max_wait_ms: 3000, min_bytes: 1, max_records: 500, batch_size: 500, \
             topics: [{topic_id: id#1, partitions: [{partition_index: 0}]}]}",
        ],
        apis: APIS_OF_SHARE_GROUPS,
        values: VALUES_OF_SHARE_GROUPS,
    },
];

pub fn named(name: &str) -> &'static SequenceTheme {
    let names: Vec<&str> = THEMES.iter().map(|theme| theme.name).collect();
    let found = THEMES.iter().find(|theme| theme.name == name);
    found.unwrap_or_else(|| panic!("no theme is called {name}; there are {names:?}"))
}

/// Offsets are not changed, because leaders with open sessions learn of that at different times.
const APIS_OF_SHARE_GROUPS: &[(&str, usize)] = &[
    ("ShareFetch", 20),
    ("ShareAcknowledge", 16),
    ("Produce", 8),
    ("ShareGroupHeartbeat", 6),
    ("ShareGroupDescribe", 2),
    ("DescribeShareGroupOffsets", 6),
    ("ListGroups", 1),
];

/// One partition and few offsets, so that most acknowledgements find their records.
const VALUES_OF_SHARE_GROUPS: &[FieldValues] = &[
    ("groupId", &["g"], &["g"]),
    ("topicName", &["t"], &["t", "nowhere"]),
    ("topic_id", &["id#1"], &["id#1", "AAAAAAAAAAAAAAAAAAAAPQ"]),
    ("index", &["0"], &["0"]),
    ("partition_index", &["0"], &["0", "7"]),
    ("partitions", &["[0]"], &["[0]"]),
    ("acks", &["-1"], &["-1"]),
    ("transactionalId", &["null"], &["null"]),
    (
        "records",
        &["[a]", "[a, b]", "[a, b, c]"],
        &["{records: [a, b], codec: lz4}"],
    ),
    ("member_id", &["m1", "m1", "m2"], &["\"\""]),
    ("member_epoch", &["0", "2", "3", "-1"], &["4", "-2"]),
    (
        "subscribed_topic_names",
        &["[t]", "[t]", "null"],
        &["[]", "[nowhere]"],
    ),
    ("share_session_epoch", &["next"], &["0", "-1", "-1", "99"]),
    ("max_wait_ms", &["100"], &["100"]),
    ("min_bytes", &["1"], &["1"]),
    ("max_records", &["1", "2", "500"], &["4"]),
    ("batch_size", &["500", "2"], &["1"]),
    ("share_acquire_mode", &["0", "1"], &["0"]),
    (
        "forgotten_topics_data",
        &["[]"],
        &["[{topic_id: id#1, partitions: [0]}]"],
    ),
    (
        "acknowledgement_batches",
        &[
            "[]",
            "[]",
            "[{first_offset: 0, last_offset: 0, acknowledge_types: [1]}]",
            "[{first_offset: 0, last_offset: 2, acknowledge_types: [2]}]",
            "[{first_offset: 0, last_offset: 2, acknowledge_types: [1, 2, 3]}]",
            "[{first_offset: 1, last_offset: 1, acknowledge_types: [2]}]",
            "[{first_offset: 1, last_offset: 2, acknowledge_types: [1]}]",
            "[{first_offset: 2, last_offset: 3, acknowledge_types: [2, 0]}]",
            "[{first_offset: 3, last_offset: 3, acknowledge_types: [3]}]",
            "[{first_offset: 3, last_offset: 4, acknowledge_types: [2]}]",
            "[{first_offset: 1, last_offset: 1, acknowledge_types: [4]}]",
            "[{first_offset: 0, last_offset: 0, acknowledge_types: [2]}, {first_offset: 2, last_offset: 2, acknowledge_types: [1]}]",
        ],
        &[
            "[{first_offset: 1, last_offset: 0, acknowledge_types: [1]}]",
            "[{first_offset: 0, last_offset: 2, acknowledge_types: [1, 1]}]",
            "[{first_offset: 0, last_offset: 0, acknowledge_types: [9]}]",
            "[{first_offset: 0, last_offset: 99, acknowledge_types: [1]}]",
        ],
    ),
];

const APIS_OF_GROUPS: &[(&str, usize)] = &[
    ("JoinGroup", 6),
    ("SyncGroup", 8),
    ("Heartbeat", 8),
    ("LeaveGroup", 2),
    ("OffsetCommit", 8),
    ("OffsetFetch", 5),
    ("OffsetDelete", 3),
    ("DescribeGroups", 6),
    ("ListGroups", 2),
    ("DeleteGroups", 1),
];

/// One group, so that most requests find its member.
const VALUES_OF_CLASSIC_GROUPS: &[FieldValues] = &[
    ("groupId", &["g"], &["h"]),
    ("topicName", &["t"], &["u"]),
    ("topic_id", &["id#1"], &["id#2"]),
    (
        "member_id",
        &["a-member#1", "a-member#1", "a-member#1", "\"\""],
        &["a-member#2", "b-member#2", "i-member#2"],
    ),
    ("generation_id", &["1", "1", "2"], &["3", "-1"]),
    ("generation_id_or_member_epoch", &["1", "2"], &["3", "-1"]),
];

const APIS_OF_CONSUMER_GROUPS: &[(&str, usize)] = &[
    ("ConsumerGroupHeartbeat", 20),
    ("ConsumerGroupDescribe", 6),
    ("OffsetCommit", 6),
    ("OffsetFetch", 4),
    ("OffsetDelete", 2),
    ("DescribeGroups", 1),
    ("ListGroups", 2),
    ("LeaveGroup", 1),
    ("DeleteGroups", 1),
];

const VALUES_OF_CONSUMER_GROUPS: &[FieldValues] = &[
    ("groupId", &["g"], &["h"]),
    ("topicName", &["t"], &["u"]),
    ("topic_id", &["id#1"], &["id#3"]),
    ("member_id", &["m1", "m1", "m2"], &["stranger"]),
    ("member_epoch", &["0", "2", "2", "3"], &["-1", "-2", "4"]),
    ("generation_id_or_member_epoch", &["2", "3"], &["1", "-1"]),
    ("rebalance_timeout_ms", &["30000"], &["-1"]),
    // Apache Kafka resolves a pattern in the background.
    ("subscribed_topic_regex", &["null"], &["\"[\""]),
];

const APIS_OF_TRANSACTIONS: &[(&str, usize)] = &[
    ("Produce", 20),
    ("AddPartitionsToTxn", 10),
    ("EndTxn", 15),
    ("InitProducerId", 4),
    ("TxnOffsetCommit", 8),
    ("AddOffsetsToTxn", 5),
    ("WriteTxnMarkers", 1),
    ("Fetch", 10),
    ("ListOffsets", 6),
    ("OffsetFetch", 6),
    ("OffsetCommit", 3),
    ("OffsetDelete", 1),
    ("DeleteGroups", 1),
    ("DeleteRecords", 2),
    ("DeleteTopics", 1),
    ("CreateTopics", 1),
    ("DescribeProducers", 4),
    ("DescribeTransactions", 4),
    ("ListTransactions", 3),
];

/// One producer, so that most requests belong to its transactions.
const VALUES_OF_TRANSACTIONS: &[FieldValues] = &[
    ("transactionalId", &["txn#1"], &["txn#2", "null", "\"\""]),
    (
        "producer_id",
        &["producer#1"],
        &["producer#2", "999999999", "-1"],
    ),
    (
        "producerId",
        &["producer#1"],
        &["producer#2", "999999999", "-1"],
    ),
    (
        "producer_epoch",
        &["0", "0", "1"],
        &["2", "3", "-1", "32767"],
    ),
    (
        "v3_and_below_producer_epoch",
        &["0", "0", "1"],
        &["2", "3", "-1"],
    ),
    // It does not matter which of two mistakes is reported first.
    ("acks", &["-1", "1"], &["1"]),
    ("committed", &["true", "false"], &["true"]),
    ("transaction_result", &["true", "false"], &["true"]),
    ("coordinator_epoch", &["0"], &["-1"]),
    ("generation_id", &["-1"], &["1"]),
    ("generation_id_or_member_epoch", &["-1"], &["1"]),
    ("member_id", &["\"\""], &["m1"]),
    ("topicName", &["t"], &["u", "nowhere"]),
    ("topic_id", &["id#1"], &["id#2", "AAAAAAAAAAAAAAAAAAAAPQ"]),
    ("isolation_level", &["1", "1", "0"], &["0"]),
    ("fetch_offset", &["0", "1", "2"], &["7", "-1"]),
    ("state_filters", &["[]", "[Ongoing]"], &["[nonsense]"]),
    ("duration_filter", &["-1"], &["0", "100000"]),
    (
        "transactional_id_pattern",
        &["txn#1", "\"txn#1|txn#2\""],
        &["\"[\""],
    ),
    (
        "records",
        &[
            "{records: [a], producer_id: producer#1, sequence: 0, transactional: true}",
            "{records: [b], producer_id: producer#1, sequence: 1, transactional: true}",
            "{records: [c], producer_id: producer#1, sequence: 2, transactional: true}",
            "{records: [d], producer_id: producer#1, producer_epoch: 1, sequence: 0, transactional: true}",
            "{records: [e], producer_id: producer#1, producer_epoch: 1, sequence: 1, transactional: true}",
        ],
        &[
            "[plain]",
            "{records: [f], producer_id: producer#1, producer_epoch: 2, sequence: 0, transactional: true}",
            "{records: [g], producer_id: producer#1, sequence: 0}",
            "{records: [h], producer_id: 999999999, sequence: 0, transactional: true}",
        ],
    ),
];

/// APIs and how often each is sent, in tenths.
const APIS: &[(&str, usize)] = &[
    ("Produce", 12),
    ("Fetch", 8),
    ("ListOffsets", 8),
    ("Metadata", 5),
    ("CreateTopics", 8),
    ("DeleteTopics", 3),
    ("CreatePartitions", 3),
    ("DeleteRecords", 4),
    ("OffsetForLeaderEpoch", 4),
    ("InitProducerId", 3),
    ("FindCoordinator", 2),
    ("JoinGroup", 8),
    ("SyncGroup", 6),
    ("Heartbeat", 5),
    ("LeaveGroup", 3),
    ("OffsetCommit", 8),
    ("OffsetFetch", 8),
    ("OffsetDelete", 3),
    ("DescribeGroups", 5),
    ("ListGroups", 3),
    ("DeleteGroups", 3),
    ("ConsumerGroupHeartbeat", 8),
    ("ConsumerGroupDescribe", 3),
    ("DescribeConfigs", 4),
    ("AlterConfigs", 3),
    ("IncrementalAlterConfigs", 6),
    ("DescribeCluster", 1),
    ("DescribeTopicPartitions", 3),
    ("DescribeLogDirs", 2),
    ("ElectLeaders", 1),
    ("AlterPartitionReassignments", 2),
    ("ListPartitionReassignments", 1),
    ("ListConfigResources", 1),
    ("DescribeProducers", 2),
];

/// What a field may hold: usual values, and values that are odd or wrong.
pub const VALUES: &[FieldValues] = &[
    ("name", &["range"], &["sticky"]),
    (
        "topicName",
        &["t", "u"],
        &["nowhere", "\"\"", "\"not a name!\"", "null"],
    ),
    ("groupId", &["g", "h"], &["nobody", "\"\""]),
    ("transactionalId", &["null"], &["\"\""]),
    (
        "topic_id",
        &["id#1", "id#2"],
        &["id#3", "AAAAAAAAAAAAAAAAAAAAPQ", "AAAAAAAAAAAAAAAAAAAAAA"],
    ),
    (
        "member_id",
        &["\"\"", "a-member#1", "b-member#1", "m1"],
        &["a-member#2", "b-member#2", "stranger", "m2"],
    ),
    ("group_instance_id", &["null"], &["i"]),
    ("instance_id", &["null"], &["i"]),
    ("rack_id", &["null"], &["r"]),
    ("member_epoch", &["0", "1", "-1"], &["2", "-2", "9"]),
    ("generation_id", &["1", "2"], &["0", "-1", "9"]),
    (
        "generation_id_or_member_epoch",
        &["-1", "1"],
        &["0", "2", "9"],
    ),
    ("session_timeout_ms", &["30000"], &["1", "2000000000", "-1"]),
    ("rebalance_timeout_ms", &["400"], &["500"]),
    ("protocol_type", &["consumer"], &["connect", "\"\""]),
    ("protocol_name", &["range"], &["sticky", "null"]),
    (
        "metadata",
        &["{ConsumerProtocolSubscription: {topics: [t]}}"],
        &["x", "\"\""],
    ),
    (
        "server_assignor",
        &["null", "uniform"],
        &["range", "nonsense"],
    ),
    (
        "subscribed_topic_names",
        &["[t]", "[t, u]", "null"],
        &["[]"],
    ),
    ("subscribed_topic_regex", &["null"], &["t.*", "\"[\""]),
    (
        "committed_offset",
        &["0", "1", "5"],
        &["-1", "9223372036854775807"],
    ),
    (
        "committed_metadata",
        &["m", "\"\""],
        &["null", "{repeat: 4097}"],
    ),
    (
        "timestamp",
        &["-1", "-2", "-3", "0", "1700000000000"],
        &["-4", "-5", "-6", "-7", "1700000000001"],
    ),
    ("offset", &["0", "1", "-1"], &["5", "-2"]),
    ("fetch_offset", &["0", "1"], &["7", "-1"]),
    ("partition_max_bytes", &["1000000"], &["0", "1"]),
    ("min_bytes", &["0", "1"], &["1000000"]),
    ("max_wait_ms", &["0", "20"], &["0"]),
    ("session_epoch", &["-1"], &["0", "1"]),
    ("session_id", &["0"], &["session#1", "5"]),
    ("acks", &["-1", "1"], &["2"]),
    ("leader_epoch", &["0"], &["-1", "1", "5"]),
    ("current_leader_epoch", &["-1", "0"], &["1"]),
    ("last_fetched_epoch", &["-1"], &["0"]),
    ("replica_id", &["-1"], &["-1"]),
    ("num_partitions", &["1", "2", "-1"], &["0", "-2"]),
    ("count", &["2", "3"], &["1", "0", "-1"]),
    ("replication_factor", &["1", "-1"], &["0", "2"]),
    ("brokerId", &["1"], &["5", "-1"]),
    ("assignments", &["[]"], &["[]"]),
    ("assignment", &["y"], &["\"\""]),
    ("resource_type", &["2", "32"], &["0", "77"]),
    ("resource_types", &["[2]", "[]"], &["[77]"]),
    ("resource_name", &["t", "u", "g"], &["nowhere", "\"\""]),
    (
        "configs",
        &[
            "[]",
            "[{name: retention.ms, value: 7000000}]",
            "[{name: cleanup.policy, value: compact}]",
        ],
        &[
            "[{name: nonsense, value: 1}]",
            "[{name: retention.ms, value: soon}]",
            "[{name: retention.ms, value: null}]",
            "[{name: consumer.session.timeout.ms, value: 50000}]",
            "[{name: retention.ms, config_operation: 1}]",
            "[{name: cleanup.policy, config_operation: 2, value: compact}]",
            "[{name: cleanup.policy, config_operation: 9, value: compact}]",
            "[{name: segment.bytes, value: 5}]",
        ],
    ),
    (
        "configuration_keys",
        &["[retention.ms]", "[cleanup.policy]"],
        &["[nonsense]", "[]"],
    ),
    ("timeout_ms", &["5000"], &["5000"]),
    ("transaction_timeout_ms", &["60000"], &["0", "-1"]),
    ("producer_id", &["-1"], &["producer#1"]),
    ("producer_epoch", &["-1"], &["0", "1"]),
    ("key_type", &["0"], &["1", "2", "9"]),
    ("coordinator_keys", &["[g]", "[g, h]"], &["[]", "[\"\"]"]),
    (
        "states_filter",
        &["[]"],
        &["[Stable]", "[Empty]", "[nonsense]"],
    ),
    (
        "types_filter",
        &["[]"],
        &["[classic]", "[consumer]", "[nonsense]"],
    ),
    ("isolation_level", &["0", "1"], &["0"]),
    ("election_type", &["0"], &["1"]),
    ("endpoint_type", &["1"], &["2", "9"]),
    ("response_partition_limit", &["2000"], &["1"]),
    (
        "cursor",
        &["null"],
        &["{topic_name: t, partition_index: 0}"],
    ),
    ("partition_index", &["0", "1"], &["7", "-1"]),
    ("partition", &["0", "1"], &["7", "-1"]),
    ("index", &["0", "1"], &["7"]),
    ("partitions", &["[0]", "[0, 1]"], &["[7]", "[]"]),
    ("partition_indexes", &["[0]", "[0, 1]"], &["[7]", "[]"]),
    ("replicas", &["[1]"], &["null", "[5]", "[]"]),
    ("reason", &["null"], &["because"]),
    ("key", &["g"], &["\"\""]),
    (
        "records",
        &[
            "[a]",
            "[{key: k, value: v}]",
            "{records: [a, b], codec: lz4}",
            "{records: [a], codec: zstd}",
        ],
        &[
            "{records: [a, b], count: 1}",
            "{records: [a], crc: wrong}",
            "[]",
            "null",
            "{records: [a], producer_id: producer#1, sequence: 0}",
            "{records: [a], producer_id: producer#1, sequence: 1}",
        ],
    ),
];
