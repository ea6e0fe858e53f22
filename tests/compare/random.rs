//! Sequences that nobody wrote: a seed decides every request, and what differs is shrunk to the steps it takes.
//!
//! The world is small, so that requests meet: two topics, two groups, two clients. Most values are legal, some odd,
//! a few wrong. What would change the cluster for every later sequence is only asked for, never done.

use std::collections::BTreeSet;
use std::time::Instant;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::judge::{Finding, Judge};
use crate::model::{Definition, Field, Kind, Struct};
use crate::sequence::{Act, Request, Sequence, Step};
use crate::{notation, protocol};

/// Steps of one sequence.
const STEPS: usize = 30;
/// The last version that clients ask. What only brokers ask names nothing twice, and is written by hand.
const OF_CLIENTS: &[(&str, i16)] = &[("AddPartitionsToTxn", 3)];

/// What a sequence is about.
struct Theme {
    begins: &'static [&'static str],
    /// APIs and how often each is asked.
    apis: &'static [(&'static str, usize)],
    /// Values that go before those of `VALUES`.
    values: &'static [Values],
}

const T: &str = "CreateTopics {topics: [{name: t, num_partitions: 2, replication_factor: 1}]}";
const THEMES: &[Theme] = &[
    Theme {
        begins: &[T],
        apis: APIS,
        values: &[],
    },
    Theme {
        begins: &[
            T,
            "InitProducerId {transactional_id: txn#1, transaction_timeout_ms: 60000}",
        ],
        apis: APIS_OF_TRANSACTIONS,
        values: VALUES_OF_TRANSACTIONS,
    },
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
const VALUES_OF_TRANSACTIONS: &[Values] = &[
    ("transactionalId", &["txn#1"], &["txn#2", "null", "\"\""]),
    (
        "producer_id",
        &["producer#1"],
        &["producer#2", "9999", "-1"],
    ),
    ("producerId", &["producer#1"], &["producer#2", "9999", "-1"]),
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
    // Which of two mistakes is told first says nothing.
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
            "{records: [h], producer_id: 9999, sequence: 0, transactional: true}",
        ],
    ),
];

/// APIs and how often each is asked, in tenths.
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
const VALUES: &[Values] = &[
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

/// A sequence made from its seed. It begins with a topic, so that there is something to ask about.
pub fn sequence(seed: u64) -> Sequence {
    let mut dice = SmallRng::seed_from_u64(seed);
    let theme = THEMES.choose(&mut dice).expect("there are some");
    let begins = theme.begins.iter().map(|request| Step {
        client: "a".to_owned(),
        act: Act::Ask(crate::sequence::request(request)),
    });
    let mut steps: Vec<Step> = begins.collect();
    for _ in 0..STEPS {
        let (name, _) = theme
            .apis
            .choose_weighted(&mut dice, |(_, weight)| *weight)
            .expect("weights are positive");
        let api = protocol::definition(name).expect("klar defines it");
        let highest = api.api.as_ref().expect("an API").advertised_to;
        let of_clients = OF_CLIENTS.iter().find(|(limited, _)| limited == name);
        let highest = of_clients.map_or(highest, |(_, last)| *last);
        let mut request = Request {
            api,
            version: dice.random_range(api.versions.from..=highest),
            body: of_struct(&mut dice, theme, api, protocol::root(api)),
        };
        keep_one_batch_per_partition(&mut request.body);
        fence_no_coordinator(&mut request.body);
        leave_kafka_usable(&mut request.body);
        avoid_known_differences(&mut request, &steps);
        steps.push(Step {
            client: ["a", "b"].choose(&mut dice).expect("two").to_string(),
            act: Act::Ask(request),
        });
    }
    Sequence {
        name: format!("seed {seed}"),
        steps,
    }
}

/// Leaves out what `docs/differences.md` lists under "In behaviour". A line that excused it would excuse mistakes, too.
fn avoid_known_differences(request: &mut Request, before: &[Step]) {
    let deletes =
        |step: &Step| matches!(&step.act, Act::Ask(asked) if asked.api.name == "DeleteRecords");
    let body = &mut request.body;
    let no_member = body["generation_id"] == -1 || body["generation_id_or_member_epoch"] == -1;
    match request.api.name.as_str() {
        "DescribeProducers" => keep_first_of_each_name(body.get_mut("topics")),
        "ListOffsets" if before.iter().any(deletes) => {
            for partition in partitions(body).filter(|partition| partition["timestamp"] == -3) {
                partition["timestamp"] = json!(-1);
            }
        }
        // Before version 3, TxnOffsetCommit names no generation.
        "OffsetCommit" | "TxnOffsetCommit" if no_member || request.version < 3 => {
            for partition in partitions(body).filter(|one| one["committed_metadata"].is_object()) {
                partition["committed_metadata"] = json!("m");
            }
        }
        _ => {}
    }
}

/// The partitions of all topics that a request names.
fn partitions(body: &mut Value) -> impl Iterator<Item = &mut Value> {
    let topics = body["topics"].as_array_mut().into_iter().flatten();
    topics.flat_map(|topic| topic["partitions"].as_array_mut().into_iter().flatten())
}

/// Of two batches for one partition, Apache Kafka may store one and answer with the other's error (`docs/differences.md`).
/// A line of that page for it would excuse every batch that klar accepts by mistake.
fn keep_one_batch_per_partition(body: &mut Value) {
    let mut named = BTreeSet::new();
    let topics = body.get_mut("topic_data").and_then(Value::as_array_mut);
    for topic in topics.into_iter().flatten() {
        if let Some(partitions) = topic["partition_data"].as_array_mut() {
            partitions.retain(|partition| named.insert(partition["index"].as_i64()));
        }
    }
}

/// A marker of a later epoch has the coordinator's own marker refused. Its transaction may then never end in Apache Kafka,
/// and every later sequence would find it.
fn fence_no_coordinator(body: &mut Value) {
    let markers = body.get_mut("markers").and_then(Value::as_array_mut);
    for marker in markers.into_iter().flatten() {
        marker["producer_epoch"] = json!(0);
    }
}

/// A marker that names a partition twice stays unanswered in Apache Kafka, and a JoinGroup that names a protocol twice leaves
/// a group that never ends its rebalance (`docs/differences.md`). Later requests would find both.
fn leave_kafka_usable(body: &mut Value) {
    let markers = body.get_mut("markers").and_then(Value::as_array_mut);
    for marker in markers.into_iter().flatten() {
        keep_first_of_each_name(marker.get_mut("topics"));
    }
    keep_first_of_each_name(body.get_mut("protocols"));
}

fn keep_first_of_each_name(list: Option<&mut Value>) {
    let mut names = BTreeSet::new();
    if let Some(list) = list.and_then(Value::as_array_mut) {
        list.retain(|item| names.insert(item["name"].to_string()));
    }
}

fn of_struct(dice: &mut SmallRng, theme: &Theme, api: &Definition, structure: &Struct) -> Value {
    let plain = structure.fields.iter().filter(|field| field.tag.is_none());
    let fields = plain.map(|field| (field.name.clone(), of_field(dice, theme, api, field)));
    Value::Object(fields.collect())
}

fn of_field(dice: &mut SmallRng, theme: &Theme, api: &Definition, field: &Field) -> Value {
    let odd = dice.random_ratio(1, 12);
    if let Some((_, usual, strange)) = values(theme, field) {
        let text = if odd { strange } else { usual }.choose(dice);
        let value = notation::parse(text.expect("there are some")).expect("it is written here");
        // Null is usual for one API's `rack_id`, and ends the connection for another's.
        if value.is_null() && field.nullable.is_none() && !odd {
            return protocol::default(field);
        }
        let value = without_unknown(api, field, value);
        return if field.array && !value.is_array() && !value.is_null() {
            json!([value])
        } else {
            value
        };
    }
    match &field.kind {
        Kind::Struct(_) if field.nullable.is_some() && dice.random_ratio(1, 3) => Value::Null,
        Kind::Struct(name) if field.array => {
            let count = if odd {
                *[0, 2].choose(dice).expect("two")
            } else {
                1
            };
            let structure = api.structure(name);
            (0..count)
                .map(|_| of_struct(dice, theme, api, structure))
                .collect()
        }
        Kind::Struct(name) => of_struct(dice, theme, api, api.structure(name)),
        Kind::Bool => json!(dice.random_ratio(1, 4)),
        _ => protocol::default(field),
    }
}

/// Two APIs may call different things the same, and what is kept of a sequence must be read again.
fn without_unknown(api: &Definition, field: &Field, mut value: Value) -> Value {
    if let Kind::Struct(name) = &field.kind {
        let known = &api.structure(name).fields;
        let items = value.as_array_mut().into_iter().flatten();
        for item in items.filter_map(Value::as_object_mut) {
            item.retain(|name, _| known.iter().any(|field| field.name == *name));
        }
    }
    value
}

type Values = (
    &'static str,
    &'static [&'static str],
    &'static [&'static str],
);

/// What this field may hold: by its name, or by what it names.
fn values(theme: &Theme, field: &Field) -> Option<&'static Values> {
    let all = || theme.values.iter().chain(VALUES);
    let called = |name: &str| all().find(|(known, ..)| *known == name);
    let whole = ["configs", "assignments", "cursor"].contains(&field.name.as_str());
    match (&field.kind, field.name.as_str()) {
        (Kind::Struct(_), _) if !whole => None,
        (_, "name") => called(&field.entity).or_else(|| called("name")),
        (_, name) => called(name).or_else(|| called(&field.entity)),
    }
}

/// The fewest steps that still end in a difference, found by leaving out ever smaller stretches.
pub fn shrink(
    judge: &mut Judge<'_>,
    sequence: &Sequence,
    mut findings: Vec<Finding>,
    deadline: Instant,
) -> (Sequence, Vec<Finding>) {
    let mut smallest = sequence.clone();
    if let Some(first) = findings.first() {
        smallest.steps.truncate(first.step);
    }
    let mut stretch = smallest.steps.len() / 2;
    while stretch > 0 && Instant::now() < deadline {
        let mut at = 0;
        while at + stretch < smallest.steps.len() && Instant::now() < deadline {
            let mut fewer = smallest.clone();
            fewer.steps.drain(at..at + stretch);
            let found = judge.run(&fewer);
            if found.is_empty() {
                at += stretch
            } else {
                (smallest, findings) = (fewer, found)
            }
        }
        stretch /= 2;
    }
    (smallest, findings)
}
