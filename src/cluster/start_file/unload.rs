//! Reads records for an exported start file, with klar's own consumer over the wire.

use std::collections::BTreeMap;
use std::time::Duration;

use klar_base::ids::Offset;
use klar_client::{Consumer, ConsumerConfig, Fetched, failure_name};
use klar_formats::FileRecord;
use klar_inspect::{ClusterSnapshot, Failure, Place, TopicSnapshot};
use klar_wire::ErrorCode;
use klar_wire::records::MAX_DECOMPRESSED_BYTES;

use super::CLIENT_ID;
use super::plan::is_led;
use super::records::RECORDS_BYTES;
use crate::range_reader::{RangeEvent, RangeReader};
use crate::transfers::reading::file_record;
use crate::way::{Driver, Way};

/// A consumer waits for ever for a partition that has lost its leader, and other errands wait for this one.
const PATIENCE: Duration = Duration::from_secs(60);

/// Offsets to read: the first, and one past the last.
pub type Span = (Offset, Offset);

/// The records of each partition with their offsets.
pub type Unloaded = BTreeMap<Place, Vec<(Offset, FileRecord)>>;

/// Which offsets to read for at most `most` records of a topic: the newest ones, in proportion to the partitions'
/// lengths.
pub fn spans(topic: &TopicSnapshot, most: u64) -> Vec<(Place, Span)> {
    let length = |p: &klar_inspect::PartitionSnapshot| {
        u64::try_from(p.high_watermark - p.log_start).unwrap_or(0)
    };
    let all: u64 = topic.partitions.iter().map(length).sum();
    let span = |p: &klar_inspect::PartitionSnapshot| {
        let share = if all > most {
            u128::from(length(p)) * u128::from(most) / u128::from(all)
        } else {
            u128::from(length(p))
        };
        let end = p.high_watermark;
        let start = Offset(end.0 - i64::try_from(share).unwrap_or(i64::MAX));
        ((topic.name.clone(), p.index), (start.max(p.log_start), end))
    };
    topic.partitions.iter().map(span).collect()
}

/// Reads everything in a topic that consumers can read now.
pub async fn whole(way: &Way, topic: &str) -> Result<Unloaded, Failure> {
    let is_served = |picture: &ClusterSnapshot| picture.topic(topic).is_none_or(|t| is_led(t));
    let picture = way.until_led(is_served).await?;
    let Some(topic) = picture.topic(topic) else {
        return Err(Failure {
            name: failure_name(ErrorCode::UnknownTopicOrPartition),
            what: "there is no such topic".into(),
            what_to_do: "Create it first".into(),
        });
    };
    unload(way.driver().await?, spans(topic, u64::MAX)).await
}

/// Reads these offsets.
pub async fn unload(mut driver: Driver, spans: Vec<(Place, Span)>) -> Result<Unloaded, Failure> {
    let mut reader = RangeReader::new(Consumer::new(ConsumerConfig::new(driver.links(CLIENT_ID))));
    for (place, (start, end)) in spans {
        reader.read(driver.now(), place, start..end);
    }
    let read_all = async {
        let (mut unloaded, mut room) = (Unloaded::new(), RECORDS_BYTES);
        while !reader.is_idle() {
            match reader.next_event(&mut driver).await {
                RangeEvent::Chunk(chunk) => {
                    if let Some(fetched) = chunk.records {
                        keep(
                            &fetched,
                            &mut room,
                            unloaded.entry(chunk.place).or_default(),
                        )?;
                    }
                }
                RangeEvent::Failed(_, error) => return Err(error.to_failure()),
                RangeEvent::Found(..) => {}
            }
        }
        Ok(unloaded)
    };
    let read = tokio::time::timeout(PATIENCE, read_all).await;
    read.unwrap_or_else(|_| {
        Err(Failure {
            name: "TIMED_OUT".into(),
            what: format!("{} s were not enough for the records", PATIENCE.as_secs()),
            what_to_do: "Read fewer of each topic, or none".into(),
        })
    })
}

fn keep(
    fetched: &Fetched,
    room: &mut u64,
    into: &mut Vec<(Offset, FileRecord)>,
) -> Result<(), Failure> {
    let mut bytes = 0;
    let visited = fetched.visit(MAX_DECOMPRESSED_BYTES, |record| {
        if bytes <= *room {
            bytes += record.bytes as u64;
            into.push((record.offset, file_record(fetched.partition, record)));
        }
    });
    if let Err(error) = visited {
        let (topic, partition) = (&fetched.topic, fetched.partition);
        return Err(Failure {
            name: error.failure_name().into(),
            what: format!("records of {topic}-{partition} cannot be read: {error}"),
            what_to_do: "Delete the records before it, or the topic".into(),
        });
    }
    let Some(left) = room.checked_sub(bytes) else {
        let limit = RECORDS_BYTES / 1024 / 1024;
        return Err(Failure {
            name: "TOO_LARGE".into(),
            what: format!("the records have more than {limit} MiB together"),
            what_to_do: "Read fewer of each topic".into(),
        });
    };
    *room = left;
    Ok(())
}
