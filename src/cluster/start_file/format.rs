//! The contents of a start file: read from TOML and checked before anything is changed. Pure, except that it reads the
//! records files that it names.
//!
//! An error names the file, the line, and what is wrong there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, de};
use toml::Spanned;

use super::clients::{RawConsumer, RawProducer, StartProducer};
use super::records::{self, RECORDS, RECORDS_BYTES, RecordLine};
use super::values::Setting;
use super::{ENTRIES, in_words};
use crate::cluster::MAX_BROKERS;
use crate::inspect::{ConsumerPlan, Isolation};

/// A cluster as a start file describes it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StartFile {
    /// How many brokers at least; `None` leaves that open.
    pub brokers: Option<u32>,
    /// Broker configurations by Kafka's names.
    pub settings: BTreeMap<String, String>,
    pub topics: Vec<StartTopic>,
    pub groups: Vec<StartGroup>,
    pub producers: Vec<StartProducer>,
    pub consumers: Vec<StartConsumers>,
}

/// A topic of a start file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartTopic {
    pub name: String,
    pub partitions: i32,
    /// −1 leaves it to the brokers.
    pub replication_factor: i16,
    /// Topic configurations by Kafka's names.
    pub settings: BTreeMap<String, String>,
    /// Each with its partition, in the order of writing.
    pub records: Vec<RecordLine>,
}

/// Where a group begins, by topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartGroup {
    pub name: String,
    pub at: BTreeMap<String, At>,
}

/// Where a group begins in a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum At {
    /// The log start.
    Earliest,
    /// The high watermark, once the records of the start file are written.
    Latest,
    /// The same offset in every partition.
    Offset(i64),
    /// An offset for each partition; −1 commits none.
    Each(Vec<i64>),
}

/// So many consumers that follow one plan.
#[derive(Debug, Clone, PartialEq)]
pub struct StartConsumers {
    pub plan: ConsumerPlan,
    pub isolation: Isolation,
    pub members: u32,
}

/// What is wrong, and where in the text.
pub(super) struct Wrong {
    pub at: Range<usize>,
    pub why: String,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct Raw {
    brokers: Option<Spanned<u32>>,
    settings: BTreeMap<String, Setting>,
    topic: Vec<RawTopic>,
    group: Vec<RawGroup>,
    producer: Vec<RawProducer>,
    consumer: Vec<RawConsumer>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawTopic {
    name: Spanned<String>,
    #[serde(default)]
    partitions: Option<i32>,
    #[serde(default)]
    replication_factor: Option<i16>,
    #[serde(default)]
    settings: BTreeMap<String, Setting>,
    #[serde(default)]
    records: Option<Spanned<RawRecords>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGroup {
    name: Spanned<String>,
    #[serde(default)]
    at: BTreeMap<String, At>,
}

enum RawRecords {
    File(PathBuf),
    Lines(Vec<RecordLine>),
}

/// Reads a start file's text. Records files are found from `dir`; without one there may be none.
///
/// # Errors
/// The first thing that is wrong, with its line.
pub(super) fn parse(text: &str, dir: Option<&Path>) -> Result<StartFile, String> {
    let line = |at: usize| 1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let raw: Raw = toml::from_str(text).map_err(|error| {
        let at = error.span().map_or(text.len(), |span| span.start);
        format!("line {}: {}", line(at), in_words(error.message()))
    })?;
    let checked = raw.checked(dir);
    checked.map_err(|wrong| format!("line {}: {}", line(wrong.at.start), wrong.why))
}

impl Raw {
    fn checked(self, dir: Option<&Path>) -> Result<StartFile, Wrong> {
        let brokers = self.brokers.map(checked_brokers).transpose()?;
        let mut room = RECORDS_BYTES;
        let topics = self.topic.into_iter();
        let topics = topics.map(|topic| topic.checked(dir, &mut room));
        let topics: Vec<_> = topics.collect::<Result<_, Wrong>>()?;
        let producers = self.producer.into_iter().map(RawProducer::checked);
        let producers: Vec<_> = producers.collect::<Result<_, Wrong>>()?;
        let consumers = self.consumer.into_iter().map(RawConsumer::checked);
        let groups = self.group.into_iter().map(|group| {
            (
                group.name.span(),
                StartGroup {
                    name: group.name.into_inner(),
                    at: group.at,
                },
            )
        });
        let file = StartFile {
            brokers,
            settings: texts(self.settings),
            topics: once_each("topic", topics.into_iter(), |topic| &topic.name)?,
            groups: once_each("group", groups, |group| &group.name)?,
            producers: once_each("producer", producers.into_iter(), |one| &one.plan.name)?,
            consumers: consumers.collect::<Result<_, Wrong>>()?,
        };
        file.check_sizes().map_err(|why| Wrong { at: 0..0, why })?;
        Ok(file)
    }
}

fn checked_brokers(brokers: Spanned<u32>) -> Result<u32, Wrong> {
    match *brokers.get_ref() {
        count @ 1..=MAX_BROKERS => Ok(count),
        count => Err(Wrong {
            at: brokers.span(),
            why: format!("{count} brokers: a cluster has 1 to {MAX_BROKERS}"),
        }),
    }
}

fn texts(settings: BTreeMap<String, Setting>) -> BTreeMap<String, String> {
    let settings = settings.into_iter();
    settings
        .map(|(name, Setting(value))| (name, value))
        .collect()
}

/// The entries, none of which may have the name of another.
fn once_each<T>(
    kind: &str,
    entries: impl Iterator<Item = (Range<usize>, T)>,
    name: impl Fn(&T) -> &str,
) -> Result<Vec<T>, Wrong> {
    let mut names = BTreeSet::new();
    let mut all = Vec::new();
    for (at, entry) in entries {
        let name = name(&entry).to_owned();
        if !names.insert(name.clone()) {
            let why = format!("{kind} {name} is described a second time");
            return Err(Wrong { at, why });
        }
        all.push(entry);
    }
    Ok(all)
}

impl StartFile {
    fn check_sizes(&self) -> Result<(), String> {
        let counts = [
            ("topics", self.topics.len()),
            ("groups", self.groups.len()),
            ("producers", self.producers.len()),
            ("consumers", self.consumers.len()),
        ];
        if let Some((kind, count)) = counts.iter().find(|(_, count)| *count > ENTRIES) {
            return Err(format!(
                "{count} {kind}: a start file has at most {ENTRIES}"
            ));
        }
        let records: usize = self.topics.iter().map(|topic| topic.records.len()).sum();
        if records > RECORDS {
            Err(format!(
                "{records} records: a start file has at most {RECORDS}"
            ))
        } else {
            Ok(())
        }
    }
}

impl RawTopic {
    /// The topic, and where in the text it stands.
    fn checked(
        self,
        dir: Option<&Path>,
        room: &mut u64,
    ) -> Result<(Range<usize>, StartTopic), Wrong> {
        let at = self.name.span();
        let name = self.name.into_inner();
        let partitions = self.partitions.unwrap_or(1);
        let replication_factor = self.replication_factor.unwrap_or(-1);
        if partitions < 1 || replication_factor < 1 && replication_factor != -1 {
            let why = format!("topic {name} needs at least one partition and one replica");
            return Err(Wrong { at, why });
        }
        let records = match self.records {
            None => Vec::new(),
            Some(records) => {
                let at = records.span();
                let read = records
                    .into_inner()
                    .read(dir, room)
                    .and_then(|mut records| {
                        records::place(&mut records, partitions)?;
                        Ok(records)
                    });
                read.map_err(|why| Wrong { at, why })?
            }
        };
        let topic = StartTopic {
            name,
            partitions,
            replication_factor,
            settings: texts(self.settings),
            records,
        };
        Ok((at, topic))
    }
}

impl RawRecords {
    fn read(self, dir: Option<&Path>, room: &mut u64) -> Result<Vec<RecordLine>, String> {
        match (self, dir) {
            (RawRecords::Lines(lines), _) => Ok(lines),
            (RawRecords::File(path), Some(dir)) => records::read(&dir.join(path), room),
            (RawRecords::File(path), None) => {
                let path = path.display();
                Err(format!(
                    "{path} is beside no file: write the records inline"
                ))
            }
        }
    }
}

impl<'de> Deserialize<'de> for RawRecords {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawRecords, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = RawRecords;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("the name of a file with records, or a list of records")
            }
            fn visit_str<E>(self, path: &str) -> Result<RawRecords, E> {
                Ok(RawRecords::File(path.into()))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut lines: A) -> Result<RawRecords, A::Error> {
                let mut all = Vec::new();
                while let Some(line) = lines.next_element()? {
                    all.push(line);
                }
                Ok(RawRecords::Lines(all))
            }
        }
        deserializer.deserialize_any(Either)
    }
}

impl<'de> Deserialize<'de> for At {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<At, D::Error> {
        struct Place;
        impl<'de> Visitor<'de> for Place {
            type Value = At;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("\"earliest\", \"latest\", an offset, or an offset for each partition")
            }
            fn visit_str<E: de::Error>(self, word: &str) -> Result<At, E> {
                match word {
                    "earliest" => Ok(At::Earliest),
                    "latest" => Ok(At::Latest),
                    other => Err(E::invalid_value(de::Unexpected::Str(other), &self)),
                }
            }
            fn visit_i64<E: de::Error>(self, offset: i64) -> Result<At, E> {
                match offset {
                    0.. => Ok(At::Offset(offset)),
                    _ => Err(E::invalid_value(de::Unexpected::Signed(offset), &self)),
                }
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut offsets: A) -> Result<At, A::Error> {
                let mut all = Vec::new();
                while let Some(offset) = offsets.next_element()? {
                    all.push(offset);
                }
                Ok(At::Each(all))
            }
        }
        deserializer.deserialize_any(Place)
    }
}
