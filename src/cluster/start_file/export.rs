//! Exports a running cluster as a start file. Applying it to an empty cluster gives the same cluster.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use klar_broker::without_effect;
use klar_formats::{FileRecord, RecordWriter};
use klar_inspect::{ClusterSnapshot, Done, Failure, FileFormat, GroupSnapshot, TopicSnapshot};
use klar_system::NewFile;

use super::clients::StartProducer;
use super::format::{At, RecordsOrigin, StartConsumers, StartFile, StartGroup, StartTopic};
use super::plan;
use super::unload::{Unloaded, spans, unload};
use crate::listeners::SETTINGS;
use crate::way::Way;

/// What to write, and where.
pub struct Order {
    /// `None` returns the text.
    pub file: Option<PathBuf>,
    /// How many of each topic's newest records go into a file beside it.
    pub records: u32,
    /// Write over what is there.
    pub replace: bool,
}

/// Writes the cluster down.
pub async fn export(way: &Way, order: Order) -> Result<Done, Failure> {
    let with_records = order.records > 0 && order.file.is_some();
    let is_whole = |picture: &ClusterSnapshot| {
        let mut topics = picture.topics.iter();
        !with_records || topics.all(|topic| !is_exported(topic, picture) || plan::is_led(topic))
    };
    let picture = way.until_led(is_whole).await?;
    let topics = picture
        .topics
        .iter()
        .filter(|topic| is_exported(topic, &picture));
    let mut unloaded = Unloaded::new();
    if with_records {
        let most = u64::from(order.records);
        let all = topics.clone().flat_map(|topic| spans(topic, most));
        unloaded = unload(way.driver().await?, all.collect()).await?;
    }
    let file = describe(&picture, &unloaded);
    let Some(path) = order.file else {
        return Ok(Done {
            sentence: "The cluster as a start file.".into(),
            text: Some(file.text(&BTreeMap::new())),
            ..Done::default()
        });
    };
    let mut records: BTreeMap<String, String> = BTreeMap::new();
    let mut files: Vec<(PathBuf, Vec<u8>)> = Vec::new();
    for topic in topics {
        let lines = lines(topic, &unloaded);
        if !lines.is_empty() {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let name = format!("{stem}.{}.jsonl", topic.name);
            files.push((path.with_file_name(&name), lines));
            records.insert(topic.name.clone(), name);
        }
    }
    // The file that names the others is written last: once it is there, the others are.
    files.push((path.clone(), file.text(&records).into_bytes()));
    write(&files, order.replace)?;
    let count: usize = unloaded.values().map(Vec::len).sum();
    let counted = |number: usize, one: &str| match number {
        1 => format!("1 {one}"),
        many => format!("{many} {one}s"),
    };
    let sentence = format!(
        "{}, {} and {} written to {}.",
        counted(file.topics.len(), "topic"),
        counted(file.groups.len(), "group"),
        counted(count, "record"),
        path.display()
    );
    Ok(Done {
        sentence,
        ..Done::default()
    })
}

fn is_exported(topic: &TopicSnapshot, picture: &ClusterSnapshot) -> bool {
    !topic.internal && !picture.deleting.iter().any(|(name, _)| *name == topic.name)
}

fn lines(topic: &TopicSnapshot, unloaded: &Unloaded) -> Vec<u8> {
    let of_topic = unloaded.iter().filter(|((name, _), _)| *name == topic.name);
    let records = of_topic.flat_map(|(_, records)| records);
    let (mut writer, mut lines) = (RecordWriter::new(FileFormat::JsonLines, ','), Vec::new());
    records.for_each(|(offset, record)| writer.write(record, *offset, &mut lines));
    lines
}

fn write(files: &[(PathBuf, Vec<u8>)], replace: bool) -> Result<(), Failure> {
    let taken = files.iter().find(|(path, _)| !replace && path.exists());
    if let Some((path, _)) = taken {
        return Err(not_written(
            path,
            "it is there already",
            "Choose another name, or replace it (in a shell, say --replace)",
        ));
    }
    for (path, text) in files {
        let written = NewFile::create(path, replace).and_then(|mut file| {
            file.write_all(text)?;
            file.finish()
        });
        written.map_err(|error| not_written(path, &error.to_string(), "Choose another place"))?;
    }
    Ok(())
}

fn not_written(path: &Path, why: &str, what_to_do: &str) -> Failure {
    Failure {
        name: "NOT_EXPORTED".into(),
        what: format!("{}: {why}", path.display()),
        what_to_do: what_to_do.into(),
    }
}

/// The cluster of a picture. The groups' offsets count from the first record that is exported.
fn describe(picture: &ClusterSnapshot, unloaded: &Unloaded) -> StartFile {
    let topics = picture
        .topics
        .iter()
        .filter(|topic| is_exported(topic, picture));
    let groups = picture.groups.iter();
    let groups = groups.map(|group| described_group(group, picture, unloaded));
    StartFile {
        brokers: u32::try_from(picture.brokers.len()).ok(),
        settings: settings(picture),
        topics: topics.map(|topic| described_topic(topic)).collect(),
        groups: groups.filter(|group| !group.at.is_empty()).collect(),
        producers: producers(picture),
        consumers: consumers(picture),
        notes: Vec::new(),
    }
}

/// Broker configurations that were set, on all brokers to the same. What klar's own options decide is not among them, nor
/// is where this machine's brokers listen.
fn settings(picture: &ClusterSnapshot) -> BTreeMap<String, String> {
    let Some(first) = picture.brokers.first() else {
        return BTreeMap::new();
    };
    let set = first.settings.iter().filter(|(.., default)| !default);
    let on_all = set.filter(|setting| {
        let mut others = picture.brokers.iter();
        others.all(|broker| broker.settings.contains(setting))
    });
    let works = on_all.filter(|(name, ..)| {
        without_effect([name.as_str()]).is_empty() && !SETTINGS.contains(&name.as_str())
    });
    works
        .map(|(name, value, _)| (name.clone(), value.clone()))
        .collect()
}

fn described_topic(topic: &TopicSnapshot) -> StartTopic {
    let set = topic.configs.iter().filter(|config| config.set);
    StartTopic {
        name: topic.name.clone(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: topic.replication_factor,
        settings: set.map(|c| (c.name.to_owned(), c.value.clone())).collect(),
        records: Vec::new(),
        origin: RecordsOrigin::default(),
    }
}

fn described_group(
    group: &GroupSnapshot,
    picture: &ClusterSnapshot,
    unloaded: &Unloaded,
) -> StartGroup {
    let mut at = BTreeMap::new();
    for topic in picture
        .topics
        .iter()
        .filter(|topic| is_exported(topic, picture))
    {
        let position = |partition: &klar_inspect::PartitionSnapshot| {
            let committed = group.offset(&topic.name, partition.index)?.committed;
            let records = unloaded.get(&(topic.name.clone(), partition.index));
            let before = |records: &Vec<(_, FileRecord)>| {
                records.partition_point(|(offset, _)| *offset < committed)
            };
            let read_all = committed >= partition.high_watermark;
            Some((records.map_or(0, before) as i64, read_all))
        };
        let positions: Vec<_> = topic.partitions.iter().map(position).collect();
        if positions.iter().all(Option::is_none) {
            continue;
        }
        let all = |is: fn(&(i64, bool)) -> bool| {
            positions
                .iter()
                .all(|position| position.as_ref().is_some_and(is))
        };
        let place = if all(|(_, read_all)| *read_all) {
            At::Latest
        } else if all(|(position, _)| *position == 0) {
            At::Earliest
        } else {
            let offset = |position: &Option<(i64, bool)>| position.map_or(-1, |(offset, _)| offset);
            At::Each(positions.iter().map(offset).collect())
        };
        at.insert(topic.name.clone(), place);
    }
    StartGroup {
        name: group.group.clone(),
        at,
    }
}

/// Running ones. A start file tells them apart by name.
fn producers(picture: &ClusterSnapshot) -> Vec<StartProducer> {
    let mut all: Vec<StartProducer> = Vec::new();
    for producer in picture.producers.iter().filter(|p| p.running) {
        let mut one = StartProducer::of(producer);
        let is_taken = |name: &str| all.iter().any(|other| other.plan.name == name);
        let mut names = (2..).map(|n| format!("{} {n}", producer.plan.name));
        while is_taken(&one.plan.name) {
            one.plan.name = names.next().expect("numbers do not end");
        }
        all.push(one);
    }
    all
}

fn consumers(picture: &ClusterSnapshot) -> Vec<StartConsumers> {
    let mut all: Vec<StartConsumers> = Vec::new();
    for consumer in picture.consumers.iter().filter(|c| c.state.is_alive()) {
        let is_alike = |other: &&mut StartConsumers| {
            other.plan == consumer.plan && other.isolation == consumer.isolation
        };
        match all.iter_mut().find(is_alike) {
            Some(alike) => alike.members += 1,
            None => all.push(StartConsumers {
                plan: consumer.plan.clone(),
                isolation: consumer.isolation,
                members: 1,
            }),
        }
    }
    all
}
