//! Makes the answers of two servers alike where they may differ: ids, times, ports and sizes become names.
//!
//! An id is called after its kind and when it first appeared (`member#1`, `producer#2`). A later request refers to
//! it by that name, and each server gets the value that it gave out itself.

use std::time::{SystemTime, UNIX_EPOCH};

use klar::ids::TopicId;
use regex::Regex;
use serde_json::{Value, json};

/// Arrays that mean something by their order.
const ORDERED: &[&str] = &[
    "records",
    "synonyms",
    "filter_results",
    "replica_nodes",
    "replicas",
];
/// Numbers that say how much room the machine has.
const SIZES: &[&str] = &["total_bytes", "usable_bytes"];
/// How far from now a time may be to count as now.
const NOW_WITHIN_MS: i64 = 60 * 60 * 1000;

/// What one server called things in one sequence.
#[derive(Clone)]
pub struct Names {
    /// What the server wrote, and its name.
    known: Vec<(String, String)>,
    uuid: Regex,
    /// A time of this decade in a sentence, in milliseconds.
    time: Regex,
}

impl Names {
    /// `dir` is where the server keeps its logs.
    pub fn new(dir: &str) -> Names {
        Names {
            known: match dir {
                "" => Vec::new(),
                dir => vec![(dir.to_owned(), "logdir#1".to_owned())],
            },
            uuid: Regex::new("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").expect("it is one"),
            time: Regex::new(r"\b1[0-9]{12}\b").expect("it is one"),
        }
    }

    /// Takes values that have names already.
    pub fn know(&mut self, named: &[(String, String)]) {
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

    /// An answer with names in place of this server's values, its unordered arrays in a fixed order.
    pub fn take_out(&mut self, answer: &Value) -> Value {
        let sorted = self.sorted("", &each_topic_once(answer));
        self.named("", &sorted)
    }

    fn sorted(&self, field: &str, value: &Value) -> Value {
        match value {
            Value::Array(items) => {
                let mut items: Vec<Value> =
                    items.iter().map(|item| self.sorted(field, item)).collect();
                if !ORDERED.contains(&field) {
                    items.sort_by_cached_key(|item| {
                        let mut without_ids = Names {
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
        // People read them, and klar has its own words.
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

/// A Fetch answer with one entry per topic. Apache Kafka lists unknown partitions last, so their topic may appear again.
fn each_topic_once(answer: &Value) -> Value {
    let mut answer = answer.clone();
    let Some(topics) = answer.get_mut("responses").and_then(Value::as_array_mut) else {
        return answer;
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
    answer
}

/// Also when records were written that say nothing else: retention deletes what is old.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}
