//! Terms about records and logs.

use klar_base::ids::Offset;
use klar_inspect::{CellKind, PartitionSnapshot, TopicSnapshot};

use super::{ExampleContext, GlossaryEntry};
use crate::format;
use crate::query::groups::transactional_id_label;
use crate::query::record_text::preview;
use crate::query::transactions::blocking_transaction;

const MAX_PREVIEW_CHARS: usize = 40;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "record",
        aliases: &["message", "event"],
        labels: &["Records", "records", "records in"],
        definition: [
            "What producers write and consumers read: a key, a value, headers and a timestamp.",
            "Once written it never changes, and reading does not remove it.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let next = format::signed(partition.log_end.0);
            Some(format!("the next one in {name} gets offset {next}"))
        },
    },
    GlossaryEntry {
        term: "key",
        aliases: &["record key"],
        labels: &["Key", "key", "colour = key"],
        definition: [
            "The part of a record that says whose it is, such as a customer or a car.",
            "Records with the same key go to the same partition, so they stay in order.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let Some(key) = &record.key else {
                return Some(format!("{place} has none"));
            };
            Some(format!(
                "{place} has {}",
                preview(key, record.key_len, MAX_PREVIEW_CHARS)
            ))
        },
    },
    GlossaryEntry {
        term: "headers",
        aliases: &["record headers"],
        labels: &["Headers", "headers"],
        definition: [
            "Names and values that travel beside a record's key and value, such as a trace id.",
            "Brokers store them and never look at them.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let headers = format::pluralize(record.headers.len() as u64, "header");
            Some(format!("{place} has {headers}"))
        },
    },
    GlossaryEntry {
        term: "timestamp",
        aliases: &["CreateTime", "LogAppendTime", "message.timestamp.type"],
        labels: &[
            "Create time",
            "Append time",
            "Timestamp, ms",
            "timestamp",
            "time",
        ],
        definition: [
            "When the producer created the record, or when the broker appended it if the topic is \
             set to that.",
            "Retention and searches by time use it, so a producer whose clock is wrong confuses \
             both.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let newest = partition.max_timestamp_ms;
            let at = format::moment(context.now, newest);
            (newest >= 0).then(|| format!("the newest in {name} is from {at}"))
        },
    },
    GlossaryEntry {
        term: "partitioner",
        aliases: &["murmur2", "partitioner.class"],
        labels: &["Partition by"],
        definition: [
            "The producer's rule for which partition a record goes to.",
            "Java's takes a hash of the key modulo the number of partitions, so adding partitions \
             sends keys elsewhere.",
        ],
        example: |context| {
            let topic = context.topic()?;
            Some(format!(
                "{} has hash modulo {}",
                topic.name,
                topic.partitions.len()
            ))
        },
    },
    GlossaryEntry {
        term: "tombstone",
        aliases: &["null value", "delete.retention.ms"],
        labels: &["tombstone"],
        definition: [
            "A record with a key and no value: it says that the key is deleted.",
            "Compaction then removes what the key had before, and some time later the tombstone \
             too.",
        ],
        example: |context| visible_cells_example(context, |kind| kind == CellKind::Tombstone),
    },
    GlossaryEntry {
        term: "control record",
        aliases: &["control batch"],
        labels: &["control"],
        definition: [
            "A mark that a broker writes into the log, such as the end of a transaction.",
            "It takes an offset, but no consumer is given it: that is one reason why offsets have \
             gaps.",
        ],
        example: |context| {
            let is_mark = |kind| !matches!(kind, CellKind::Record | CellKind::Tombstone);
            visible_cells_example(context, is_mark)
        },
    },
    GlossaryEntry {
        term: "record batch",
        aliases: &["batch", "batch.size", "linger.ms"],
        labels: &[],
        definition: [
            "Records for one partition that a producer sends together.",
            "They are compressed, checked and copied as one, and brokers store the bytes as they \
             came.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let batch = &record.batch;
            let records = format::pluralize(u64::from(batch.records.unsigned_abs()), "record");
            let size = format::bytes(u64::from(batch.bytes));
            Some(format!("that of {place} has {records} in {size}"))
        },
    },
    GlossaryEntry {
        term: "offset",
        aliases: &["record offset"],
        labels: &["Offsets", "offset", "offsets"],
        definition: [
            "A record's number in its partition, counted from 0.",
            "It never changes and is never given twice, even when the records around it are \
             deleted.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let last = partition.log_end.0 - 1;
            (last >= 0).then(|| format!("the last in {name} is {}", format::signed(last)))
        },
    },
    GlossaryEntry {
        term: "log start offset",
        aliases: &["log start"],
        labels: &["Log start", "log start"],
        definition: [
            "The first offset that can still be read.",
            "It moves up when retention deletes a segment, or when somebody deletes records.",
        ],
        example: |context| offset_example(context, |partition| partition.log_start),
    },
    GlossaryEntry {
        term: "high watermark",
        aliases: &["HW"],
        labels: &["High watermark", "HW", "high watermark", "not committed"],
        definition: [
            "Every record below it is committed: all replicas in sync have it.",
            "Consumers read only up to here, so they never see a record that a failover could \
             take back.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let waiting = partition.log_end - partition.high_watermark;
            let hw = format::signed(partition.high_watermark.0);
            Some(match waiting {
                0 => format!("{name} is at {hw}, and no record waits"),
                1 => format!("{name} is at {hw}, and 1 record waits"),
                _ => format!(
                    "{name} is at {hw}, and {} records wait",
                    format::signed(waiting)
                ),
            })
        },
    },
    GlossaryEntry {
        term: "log end offset",
        aliases: &["LEO", "log end"],
        labels: &["Log end", "log end"],
        definition: [
            "The offset that the next record will get.",
            "Every replica has its own: the difference between a follower's and its leader's is \
             how far it is behind.",
        ],
        example: |context| offset_example(context, |partition| partition.log_end),
    },
    GlossaryEntry {
        term: "last stable offset",
        aliases: &["LSO"],
        labels: &["Last stable"],
        definition: [
            "Every transaction that began below it has ended.",
            "Consumers with isolation.level=read_committed read up to here and wait for the rest.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let at = format::signed(partition.last_stable.0);
            let waits = blocking_transaction(partition)
                .map(|open| transactional_id_label(context.snapshot, open.producer_id));
            Some(match waits {
                Some(who) => format!("{name} is at {at} and waits for {who}"),
                None => format!("{name} is at {at}, and no transaction keeps it back"),
            })
        },
    },
    GlossaryEntry {
        term: "segment",
        aliases: &["log segment", "segment.bytes", "segment.ms"],
        labels: &["Segments", "segments", "On disk at"],
        definition: [
            "A partition's log is cut into files, and each of them is a segment.",
            "Only the last one is written to, and retention deletes whole segments, so records \
             stay a little longer than they must.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let segments = format::pluralize(partition.segments.len() as u64, "segment");
            let size = format::bytes(partition.bytes);
            Some(format!("{name} has {segments}, {size} together"))
        },
    },
    GlossaryEntry {
        term: "offset index",
        aliases: &["index.interval.bytes"],
        labels: &["index"],
        definition: [
            "A small file beside each segment that says at which byte an offset lies.",
            "It has an entry every few kilobytes, so a read starts near the record it wants.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let entries = partition
                .segments
                .iter()
                .map(|one| u64::from(one.index_entries));
            let entries = format::counted_as(entries.sum(), "entry", "entries");
            Some(format!("{name} has {entries}"))
        },
    },
    GlossaryEntry {
        term: "time index",
        aliases: &[],
        labels: &["time index"],
        definition: [
            "A small file beside each segment that says which offset a time belongs to.",
            "Brokers use it when somebody reads from a point in time or resets a group to one.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let entries = partition
                .segments
                .iter()
                .map(|one| u64::from(one.time_index_entries));
            let entries = format::counted_as(entries.sum(), "entry", "entries");
            Some(format!("{name} has {entries}"))
        },
    },
    GlossaryEntry {
        term: "retention",
        aliases: &["retention.ms", "retention.bytes"],
        labels: &["retention.ms", "retention.bytes"],
        definition: [
            "How long a topic keeps its records, or how many bytes of them.",
            "What is too old is deleted whether anybody has read it or not.",
        ],
        example: |context| {
            let topic = context.topic()?;
            let kept: i64 = config(topic, "retention.ms")?.parse().ok()?;
            Some(match u64::try_from(kept) {
                Ok(ms) => format!("{} keeps them {}", topic.name, format::duration_ms(ms)),
                Err(_) => format!("{} keeps them for ever", topic.name),
            })
        },
    },
    GlossaryEntry {
        term: "compression",
        aliases: &["compression.type"],
        labels: &["Compression", "compression", "compression.type"],
        definition: [
            "Producers compress a whole batch, and consumers unpack it.",
            "Brokers normally store it as it came, so it saves network and disk and costs only \
             the clients time.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            Some(format!(
                "the batch of {place} has {}",
                record.batch.compression
            ))
        },
    },
    GlossaryEntry {
        term: "CRC-32C",
        aliases: &["checksum"],
        labels: &["CRC-32C"],
        definition: [
            "A number that the producer computes from the bytes of a batch.",
            "Whoever reads the batch computes it again, and another result means that bytes were \
             damaged.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            Some(if record.batch.crc_ok {
                format!("the batch of {place} is intact")
            } else {
                format!("the batch of {place} is damaged")
            })
        },
    },
];

/// `orders-1 is at 1,042`.
fn offset_example(
    context: &ExampleContext<'_>,
    offset: fn(&PartitionSnapshot) -> Offset,
) -> Option<String> {
    let (name, partition) = context.named_partition()?;
    Some(format!(
        "{name} is at {}",
        format::signed(offset(partition).0)
    ))
}

fn config<'a>(topic: &'a TopicSnapshot, name: &str) -> Option<&'a str> {
    topic.config(name).map(|config| config.value.as_str())
}

/// How many of the records whose cells are drawn are of a kind; `None` while none are drawn.
pub(super) fn visible_cells_example(
    context: &ExampleContext<'_>,
    of_kind: fn(CellKind) -> bool,
) -> Option<String> {
    let cells = || context.snapshot.lanes.iter().flat_map(|lane| &lane.cells);
    let (all, found) = (
        cells().count(),
        cells().filter(|cell| of_kind(cell.kind)).count(),
    );
    let all = format::pluralize(all as u64, "record");
    (cells().next().is_some()).then(|| match found {
        0 => format!("none among the {all} in sight"),
        some => format!("{} of the {all} in sight", format::count(some as u64)),
    })
}
