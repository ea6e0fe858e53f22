//! Randomly generated sequences: a seed decides every request, and a sequence that finds a difference is shrunk to the
//! steps needed.
//!
//! There are only two topics, two groups and two clients, so that requests interact. Most values are legal, some odd, a
//! few wrong. Changes that would affect every later sequence are only requested, never applied.

use std::collections::BTreeSet;
use std::time::Instant;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::comparator::{ClusterComparator, StepMismatch};
use crate::model::{FieldDef, FieldDefType, MessageDef, StructDef};
use crate::sequence::{RequestSequence, SequenceRequest, SequenceStep, StepAction};
use crate::themes::{FieldValues, SequenceTheme, THEMES, VALUES};
use crate::{notation, protocol, share_groups};

/// Steps of one sequence.
const STEPS: usize = 30;
/// The highest version that clients use. Broker-only versions never name anything twice, and are tested by hand-written
/// sequences.
const MAX_CLIENT_VERSIONS: &[(&str, i16)] = &[("AddPartitionsToTxn", 3)];
/// Fields whose structs come from the tables as a whole.
const WHOLE_STRUCTS: &[&str] = &[
    "configs",
    "assignments",
    "cursor",
    "acknowledgement_batches",
    "forgotten_topics_data",
];

pub fn theme_of(seed: u64) -> &'static SequenceTheme {
    &THEMES[(seed % THEMES.len() as u64) as usize]
}

/// A sequence made from its seed. It begins with a topic, so that there is something to ask about.
pub fn sequence(seed: u64) -> RequestSequence {
    let mut rng = SmallRng::seed_from_u64(seed);
    let theme = theme_of(seed);
    let begins = theme.opening_steps.iter().map(|request| SequenceStep {
        client: "a".to_owned(),
        action: StepAction::Call(crate::sequence::request(request)),
    });
    let mut steps: Vec<SequenceStep> = begins.collect();
    for _ in 0..STEPS {
        let (name, _) = theme
            .apis
            .choose_weighted(&mut rng, |(_, weight)| *weight)
            .expect("weights are positive");
        let api = protocol::definition(name).expect("klar defines it");
        let highest = api.api.as_ref().expect("an API").advertised_to;
        let of_clients = MAX_CLIENT_VERSIONS
            .iter()
            .find(|(limited, _)| limited == name);
        let highest = of_clients.map_or(highest, |(_, last)| *last);
        let mut request = SequenceRequest {
            api,
            version: rng.random_range(api.versions.from..=highest),
            body: random_struct(&mut rng, theme, api, protocol::root(api)),
        };
        keep_one_batch_per_partition(&mut request.body);
        fence_no_coordinator(&mut request.body);
        leave_kafka_usable(&mut request.body);
        avoid_known_differences(&mut request, &steps);
        avoid_sizes_of_emptied_logs(&mut request, &steps);
        let client = ["a", "b"].choose(&mut rng).expect("two");
        share_groups::continue_session(&mut request, client, &steps);
        steps.push(SequenceStep {
            client: client.to_string(),
            action: StepAction::Call(request),
        });
    }
    RequestSequence {
        name: format!("seed {seed}"),
        steps,
    }
}

/// Leaves out what `tests/compare/allowed-differences.md` lists under "In behaviour". A line that excused it would excuse mistakes, too.
fn avoid_known_differences(request: &mut SequenceRequest, before: &[SequenceStep]) {
    let asked = || {
        before.iter().filter_map(|step| match &step.action {
            StepAction::Call(asked) => Some(asked),
            _ => None,
        })
    };
    let body = &mut request.body;
    let no_member = body["generation_id"] == -1 || body["generation_id_or_member_epoch"] == -1;
    // Two members that want different assignors would tie.
    let is_rival = |other: &Value| {
        let wants = &other["server_assignor"];
        let is_another = other["member_id"] != body["member_id"] || body["member_id"] == "";
        is_another && wants.is_string() && *wants != body["server_assignor"]
    };
    if body["server_assignor"].is_string() && asked().any(|other| is_rival(&other.body)) {
        body["server_assignor"] = Value::Null;
    }
    match request.api.name.as_str() {
        "WriteTxnMarkers" => body["markers"]
            .as_array_mut()
            .into_iter()
            .for_each(|all| all.truncate(1)),
        // Version 0 has rebalances last a whole session. A join is then still waiting when the next member joins, and
        // Apache Kafka picks one of the two as leader by chance.
        "JoinGroup" => {
            request.version = request.version.max(1);
            let had_its_id = |other: &SequenceRequest| {
                other.api.name == "ConsumerGroupHeartbeat"
                    && other.body["member_id"] == body["member_id"]
            };
            if asked().any(had_its_id) {
                body["member_id"] = json!("");
            }
        }
        "ShareFetch" => {
            share_groups::avoid_known_differences(body);
            share_groups::avoid_spanning_idle_start(partitions(body), before);
        }
        "ShareAcknowledge" => share_groups::avoid_spanning_idle_start(partitions(body), before),
        "DescribeShareGroupOffsets" => share_groups::avoid_known_differences(body),
        "Produce" => spread_null_records(body),
        "DescribeProducers" => keep_first_of_each_name(body.get_mut("topics")),
        "ListOffsets"
            if body["isolation_level"] == 1
                || asked().any(|other| other.api.name == "DeleteRecords") =>
        {
            for partition in partitions(body).filter(|partition| partition["timestamp"] == -3) {
                partition["timestamp"] = json!(-1);
            }
        }
        "ConsumerGroupHeartbeat" if body["member_epoch"] != 0 => {
            if let Some(owned) = body["topic_partitions"].as_array_mut() {
                owned.retain(|topic| topic["partitions"] != json!([]));
            }
        }
        "ConsumerGroupHeartbeat" => {
            let same = |field: &str, other: &Value| other[field] == body[field];
            let is_back = |other: &Value| same("member_id", other) && same("instance_id", other);
            if asked().any(|other| is_back(&other.body)) {
                body["instance_id"] = Value::Null;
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

/// klar frees the active segment of a log that DeleteRecords has emptied, which shows in its size.
fn avoid_sizes_of_emptied_logs(request: &mut SequenceRequest, before: &[SequenceStep]) {
    let deletes_records = |step: &SequenceStep| match &step.action {
        StepAction::Call(earlier) => earlier.api.name == "DeleteRecords",
        _ => false,
    };
    if request.api.name == "DescribeLogDirs" && before.iter().any(deletes_records) {
        request.body["topics"] = json!([]);
    }
}

/// Gives all partitions of a Produce null in place of records, if one has that.
fn spread_null_records(body: &mut Value) {
    let topics = body["topic_data"].as_array_mut().into_iter().flatten();
    let all = topics.flat_map(|topic| topic["partition_data"].as_array_mut().into_iter().flatten());
    let records: Vec<&mut Value> = all.map(|partition| &mut partition["records"]).collect();
    if records.iter().any(|one| one.is_null()) {
        records.into_iter().for_each(|one| *one = Value::Null);
    }
}

/// The partitions of all topics that a request names.
fn partitions(body: &mut Value) -> impl Iterator<Item = &mut Value> {
    let topics = body["topics"].as_array_mut().into_iter().flatten();
    topics.flat_map(|topic| topic["partitions"].as_array_mut().into_iter().flatten())
}

/// Of two batches for one partition, Apache Kafka may store one and respond with the other's error
/// (`tests/compare/allowed-differences.md`). A line of that page for it would excuse every batch that klar accepts by mistake.
fn keep_one_batch_per_partition(body: &mut Value) {
    let mut named = BTreeSet::new();
    let topics = body.get_mut("topic_data").and_then(Value::as_array_mut);
    for topic in topics.into_iter().flatten() {
        if let Some(partitions) = topic["partition_data"].as_array_mut() {
            partitions.retain(|partition| named.insert(partition["index"].as_i64()));
        }
    }
}

/// A marker of a later epoch has the coordinator's own marker refused. Its transaction may then never end in Apache
/// Kafka, and every later sequence would find it.
fn fence_no_coordinator(body: &mut Value) {
    let markers = body.get_mut("markers").and_then(Value::as_array_mut);
    for marker in markers.into_iter().flatten() {
        marker["producer_epoch"] = json!(0);
    }
}

/// A marker that names a partition twice stays unanswered in Apache Kafka, and a JoinGroup that names a protocol twice
/// leaves a group that never ends its rebalance (`tests/compare/allowed-differences.md`). Later requests would find both.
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

fn random_struct(
    rng: &mut SmallRng,
    theme: &SequenceTheme,
    api: &MessageDef,
    structure: &StructDef,
) -> Value {
    let plain = structure.fields.iter().filter(|field| field.tag.is_none());
    let fields = plain.map(|field| (field.name.clone(), random_field(rng, theme, api, field)));
    Value::Object(fields.collect())
}

fn random_field(
    rng: &mut SmallRng,
    theme: &SequenceTheme,
    api: &MessageDef,
    field: &FieldDef,
) -> Value {
    let odd = rng.random_ratio(1, 12);
    if let Some((_, usual, strange)) = values(theme, field) {
        let text = if odd { strange } else { usual }.choose(rng);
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
        FieldDefType::Struct(_) if field.nullable.is_some() && rng.random_ratio(1, 3) => {
            Value::Null
        }
        FieldDefType::Struct(name) if field.array => {
            let count = if odd {
                *[0, 2].choose(rng).expect("two")
            } else {
                1
            };
            let structure = api.find_struct(name);
            (0..count)
                .map(|_| random_struct(rng, theme, api, structure))
                .collect()
        }
        FieldDefType::Struct(name) => random_struct(rng, theme, api, api.find_struct(name)),
        FieldDefType::Bool => json!(rng.random_ratio(1, 4)),
        _ => protocol::default(field),
    }
}

/// Two APIs may use the same name for different things, and a saved sequence must parse again.
fn without_unknown(api: &MessageDef, field: &FieldDef, mut value: Value) -> Value {
    if let FieldDefType::Struct(name) = &field.kind {
        let known = &api.find_struct(name).fields;
        let items = value.as_array_mut().into_iter().flatten();
        for item in items.filter_map(Value::as_object_mut) {
            item.retain(|name, _| known.iter().any(|field| field.name == *name));
        }
    }
    value
}

/// What this field may hold: by its name, or by what it names.
fn values(theme: &SequenceTheme, field: &FieldDef) -> Option<&'static FieldValues> {
    let all = || theme.values.iter().chain(VALUES);
    let called = |name: &str| all().find(|(known, ..)| *known == name);
    let whole = WHOLE_STRUCTS.contains(&field.name.as_str());
    match (&field.kind, field.name.as_str()) {
        (FieldDefType::Struct(_), _) if !whole => None,
        (_, "name") => called(&field.entity).or_else(|| called("name")),
        (_, name) => called(name).or_else(|| called(&field.entity)),
    }
}

/// The fewest steps that still end in a difference, found by leaving out ever smaller stretches.
pub fn shrink(
    judge: &mut ClusterComparator<'_>,
    sequence: &RequestSequence,
    mut findings: Vec<StepMismatch>,
    deadline: Instant,
) -> (RequestSequence, Vec<StepMismatch>) {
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
