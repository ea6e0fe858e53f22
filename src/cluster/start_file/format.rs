//! The contents of a start file: read from TOML and checked before anything is changed. Pure, except that it reads the
//! records files that it names.
//!
//! An error names the file, the line, and what is wrong there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use klar_formats::FileRecord;
use klar_inspect::{CONSUMERS_RUNNING, Column, Compression, ConsumerPlan, Isolation};
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, de};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::clients::{RawConsumer, RawProducer, StartProducer};
use super::records::{self, RecordsLoader};
use super::values::Setting;
use super::{ENTRIES, in_words};
use crate::MAX_BROKERS;

/// Partitions that the brokers allow a topic.
pub(super) const MAX_PARTITIONS: i32 = 10_000;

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
    /// What the user should know about how its files of records were read, as sentences.
    pub notes: Vec<String>,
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
    pub records: Vec<FileRecord>,
    pub origin: RecordsOrigin,
}

/// Where the records of a topic come from, and how they are sent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordsOrigin {
    /// The file that their lines count in; `None` is the start file.
    pub file: Option<String>,
    pub compression: Compression,
    /// Records that the topic would refuse are left out.
    pub skip_wrong: bool,
    /// The columns of the file, which errors name.
    pub columns: Vec<Column>,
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
    /// Always taken out beforehand; it is here to be among the keys that an error lists.
    #[serde(rename = "records")]
    _records: Option<de::IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGroup {
    name: Spanned<String>,
    #[serde(default)]
    at: BTreeMap<String, At>,
}

/// Reads a start file's text. Records files are found from `dir`; without one there may be none.
///
/// # Errors
/// The first thing that is wrong, with its line.
pub(super) fn parse(text: &str, dir: Option<&Path>) -> Result<StartFile, String> {
    let line = |at: usize| 1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let checked = read(text, dir);
    checked.map_err(|wrong| format!("line {}: {}", line(wrong.at.start), wrong.why))
}

fn read(text: &str, dir: Option<&Path>) -> Result<StartFile, Wrong> {
    let wrong = |error| toml_error(&error, text.len()..text.len());
    let mut document = DeTable::parse(text).map_err(wrong)?;
    let records = take_records(document.get_mut());
    let raw = Raw::deserialize(toml::Deserializer::from(document)).map_err(wrong)?;
    raw.checked(records, RecordsLoader::new(text, dir))
}

/// Takes the `records` out of each topic, as they are written: serde would round their numbers.
fn take_records<'a>(document: &mut DeTable<'a>) -> Vec<Option<Spanned<DeValue<'a>>>> {
    let Some(DeValue::Array(topics)) = document.get_mut("topic").map(Spanned::get_mut) else {
        return Vec::new();
    };
    let take = |topic: &mut Spanned<DeValue<'a>>| match topic.get_mut() {
        DeValue::Table(topic) => topic.remove("records"),
        _ => None,
    };
    topics.iter_mut().map(take).collect()
}

/// An error of the TOML reader, at its own place or else at this one.
pub(super) fn toml_error(error: &toml::de::Error, at: Range<usize>) -> Wrong {
    Wrong {
        at: error.span().unwrap_or(at),
        why: in_words(error.message()),
    }
}

impl Raw {
    fn checked(
        self,
        records: Vec<Option<Spanned<DeValue<'_>>>>,
        mut loader: RecordsLoader<'_>,
    ) -> Result<StartFile, Wrong> {
        self.check_counts()?;
        let brokers = self.brokers.map(checked_brokers).transpose()?;
        let topics = self.topic.into_iter().zip(records);
        let topics = topics.map(|(topic, records)| topic.checked(records, &mut loader));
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
        Ok(StartFile {
            brokers,
            settings: texts(self.settings),
            topics: once_each("topic", topics.into_iter(), |topic| &topic.name)?,
            groups: once_each("group", groups, |group| &group.name)?,
            producers: once_each("producer", producers.into_iter(), |one| &one.plan.name)?,
            consumers: consumers.collect::<Result<_, Wrong>>()?,
            notes: loader.notes,
        })
    }

    /// Runs before anything is read or allocated for what the file counts.
    fn check_counts(&self) -> Result<(), Wrong> {
        let counts = [
            ("topics", self.topic.len()),
            ("groups", self.group.len()),
            ("producers", self.producer.len()),
        ];
        if let Some((kind, count)) = counts.iter().find(|(_, count)| *count > ENTRIES) {
            let why = format!("{count} {kind}: a start file has at most {ENTRIES}");
            return Err(Wrong { at: 0..0, why });
        }
        let mut consumers = 0;
        for (members, at) in self.consumer.iter().map(RawConsumer::members) {
            consumers += u64::from(members);
            if consumers > CONSUMERS_RUNNING as u64 {
                let why = format!(
                    "{consumers} consumers: klar runs at most {CONSUMERS_RUNNING}, all members counted"
                );
                return Err(Wrong { at, why });
            }
        }
        Ok(())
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

impl RawTopic {
    /// The topic, and where in the text it stands.
    fn checked(
        self,
        records: Option<Spanned<DeValue<'_>>>,
        loader: &mut RecordsLoader<'_>,
    ) -> Result<(Range<usize>, StartTopic), Wrong> {
        let at = self.name.span();
        let name = self.name.into_inner();
        let partitions = self.partitions.unwrap_or(1);
        let replication_factor = self.replication_factor.unwrap_or(-1);
        if partitions < 1 || replication_factor < 1 && replication_factor != -1 {
            let why = format!("topic {name} needs at least one partition and one replica");
            return Err(Wrong { at, why });
        }
        if partitions > MAX_PARTITIONS {
            let why = format!("{partitions} partitions: a topic has at most {MAX_PARTITIONS}");
            return Err(Wrong { at, why });
        }
        let (records, origin) = match records {
            None => Default::default(),
            Some(written) => {
                let at = written.span();
                let (mut records, origin) = loader.read(written)?;
                records::place(&mut records, partitions, origin.skip_wrong)
                    .map_err(|why| Wrong { at, why })?;
                (records, origin)
            }
        };
        let topic = StartTopic {
            name,
            partitions,
            replication_factor,
            settings: texts(self.settings),
            records,
            origin,
        };
        Ok((at, topic))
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
