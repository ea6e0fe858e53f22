//! Normalizes the responses of two servers where they may differ: ids, times, ports and sizes become placeholders.
//!
//! An id's placeholder is its kind and the order in which it first appeared (`member#1`, `producer#2`). A later request
//! refers to it by that name, and each server gets the value that it gave out itself.

use std::time::{SystemTime, UNIX_EPOCH};

use klar::ids::TopicId;
use regex::Regex;
use serde_json::{Value, json};

/// Arrays whose order is significant.
const ORDERED: &[&str] = &[
    "records",
    "synonyms",
    "filter_results",
    "replica_nodes",
    "replicas",
];
/// Fields that depend on the machine's disk size.
const SIZES: &[&str] = &["total_bytes", "usable_bytes"];
/// How far from now a time may be to count as now.
const NOW_WITHIN_MS: i64 = 60 * 60 * 1000;

/// The placeholders for one server's values in one sequence.
#[derive(Clone)]
pub struct Placeholders {
    /// Pairs of the server's value and its placeholder.
    known: Vec<(String, String)>,
    uuid: Regex,
    /// A time of this decade in a sentence, in milliseconds.
    time: Regex,
}

impl Placeholders {
    /// `dir` is where the server keeps its logs.
    pub fn new(dir: &str) -> Placeholders {
        Placeholders {
            known: match dir {
                "" => Vec::new(),
                dir => vec![(dir.to_owned(), "logdir#1".to_owned())],
            },
            uuid: Regex::new("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").expect("it is one"),
            time: Regex::new(r"\b1[0-9]{12}\b").expect("it is one"),
        }
    }

    /// Adds values that already have placeholders.
    pub fn add_known(&mut self, named: &[(String, String)]) {
        self.known.extend_from_slice(named);
    }

    /// A request's body with this server's values in place of names.
    pub fn fill_in(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => self.fill_in_text(text),
            Value::Array(items) => items.iter().map(|item| self.fill_in(item)).collect(),
            Value::Object(fields) => {
                let fields = fields.iter();
                Value::Object(
                    fields
                        .map(|(name, value)| (name.clone(), self.fill_in(value)))
                        .collect(),
                )
            }
            other => other.clone(),
        }
    }

    fn fill_in_text(&self, text: &str) -> Value {
        let number = self.known.iter().find(|(_, name)| name == text);
        if let Some(number) = number.and_then(|(actual, _)| actual.parse::<i64>().ok()) {
            return json!(number);
        }
        let mut filled = text.to_owned();
        // `member#12` before `member#1`.
        for (actual, name) in self.known.iter().rev() {
            filled = filled.replace(name, actual);
        }
        Value::String(filled)
    }

    /// A response with placeholders instead of this server's values, and its unordered arrays in a fixed order.
    pub fn normalize(&mut self, response: &Value) -> Value {
        let sorted = self.sorted("", &only_acquired_batches(each_topic_once(response)));
        self.named("", &sorted)
    }

    fn sorted(&self, field: &str, value: &Value) -> Value {
        match value {
            Value::Array(items) => {
                let mut items: Vec<Value> =
                    items.iter().map(|item| self.sorted(field, item)).collect();
                if !ORDERED.contains(&field) {
                    items.sort_by_cached_key(|item| {
                        let mut without_ids = Placeholders {
                            known: self.known.clone(),
                            uuid: self.uuid.clone(),
                            time: self.time.clone(),
                        };
                        without_ids.named(field, item).to_string()
                    });
                }
                Value::Array(items)
            }
            Value::Object(fields) => {
                let fields = fields.iter();
                Value::Object(
                    fields
                        .map(|(name, value)| (name.clone(), self.sorted(name, value)))
                        .collect(),
                )
            }
            other => other.clone(),
        }
    }

    fn named(&mut self, field: &str, value: &Value) -> Value {
        match value {
            Value::Array(items) => items.iter().map(|item| self.named(field, item)).collect(),
            Value::Object(fields) => {
                let fields = fields.iter();
                Value::Object(
                    fields
                        .map(|(name, value)| (name.clone(), self.named(name, value)))
                        .collect(),
                )
            }
            Value::String(text) => Value::String(self.named_text(field, text)),
            Value::Number(number) => match number.as_i64() {
                Some(number) => self.named_number(field, number),
                None => value.clone(),
            },
            other => other.clone(),
        }
    }

    fn named_text(&mut self, field: &str, text: &str) -> String {
        if field == "cluster_id" {
            return "CLUSTER".to_owned();
        }
        // These texts are meant for people, and klar has its own wording.
        if field.ends_with("error_message") && !text.is_empty() {
            return "MESSAGE".to_owned();
        }
        let is_id = field.ends_with("_id") && text.len() == 22;
        if is_id
            && TopicId::parse(text).is_some_and(|id| id != TopicId::ZERO && id.0[..15] != [0; 15])
        {
            return self.name("id", text);
        }
        let uuids: Vec<String> = self
            .uuid
            .find_iter(text)
            .map(|found| found.as_str().to_owned())
            .collect();
        for uuid in uuids {
            self.name("member", &uuid);
        }
        let mut named = self.time.replace_all(text, "NOW").into_owned();
        for (actual, name) in self.known.iter().filter(|(actual, _)| actual.len() > 10) {
            named = named.replace(actual, name);
        }
        named
    }

    fn named_number(&mut self, field: &str, number: i64) -> Value {
        match field {
            "producer_id" if number >= 0 => json!(self.name("producer", &number.to_string())),
            "session_id" if number != 0 => json!(self.name("session", &number.to_string())),
            "port" if number > 0 => json!("PORT"),
            "finalized_features_epoch" if number >= 0 => json!("EPOCH"),
            _ if SIZES.contains(&field) && number > 0 => json!("SIZE"),
            _ if (number - now_ms()).abs() < NOW_WITHIN_MS => json!("NOW"),
            _ => json!(number),
        }
    }

    fn name(&mut self, kind: &str, actual: &str) -> String {
        let of_kind = |name: &String| name.split('#').next() == Some(kind);
        let same_kind = self.known.iter().filter(|(_, name)| of_kind(name));
        if let Some((_, name)) = same_kind.clone().find(|(known, _)| known == actual) {
            return name.clone();
        }
        let is_numbered =
            |(_, name): &&(String, String)| name.ends_with(|c: char| c.is_ascii_digit());
        let name = format!("{kind}#{}", same_kind.filter(is_numbered).count() + 1);
        self.known.push((actual.to_owned(), name.clone()));
        name
    }
}

/// A Fetch response with one entry per topic. Apache Kafka lists unknown partitions last, so their topic may appear
/// again.
fn each_topic_once(response: &Value) -> Value {
    let mut response = response.clone();
    let Some(topics) = response.get_mut("responses").and_then(Value::as_array_mut) else {
        return response;
    };
    let same = |a: &Value, b: &Value| a["topic"] == b["topic"] && a["topic_id"] == b["topic_id"];
    for topic in std::mem::take(topics) {
        let earlier = topics.iter_mut().find(|earlier| same(earlier, &topic));
        let earlier = earlier.and_then(|earlier| earlier.get_mut("partitions")?.as_array_mut());
        match (earlier, topic["partitions"].as_array()) {
            (Some(earlier), Some(more)) => earlier.extend_from_slice(more),
            _ => topics.push(topic),
        }
    }
    response
}

/// A ShareFetch response without the batches of which no record was acquired. Apache Kafka sends some, and clients skip them.
fn only_acquired_batches(mut response: Value) -> Value {
    let topics = response.get_mut("responses").and_then(Value::as_array_mut);
    let partitions = topics
        .into_iter()
        .flatten()
        .filter_map(|topic| topic.get_mut("partitions")?.as_array_mut());
    for partition in partitions.flatten() {
        let Some(acquired) = partition["acquired_records"].as_array().cloned() else {
            continue;
        };
        if let Some(batches) = partition["records"].as_array_mut() {
            batches.retain(|batch| {
                let Some(first) = batch["base_offset"].as_i64() else {
                    return true;
                };
                let last = first + batch["last_offset_delta"].as_i64().unwrap_or(0);
                acquired.iter().any(|range| {
                    range["first_offset"].as_i64() <= Some(last)
                        && range["last_offset"].as_i64() >= Some(first)
                })
            });
        }
    }
    response
}

/// The current time. It is also the default timestamp of records, because retention would delete old ones.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}
