//! Removes from all brokers' files the data that a power loss would lose. This runs on a separate thread while all
//! brokers are down.
//!
//! Every file is truncated to its synced length. A partition's loss is measured on its longest replica, before and
//! after, because records that any replica kept are replicated again after the restart.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use klar_base::METADATA_TOPIC;
use klar_base::ids::{Offset, PartitionIndex};
use klar_storage::{RealDisk, UnsyncedFiles, read_log_extent};
use tokio::sync::mpsc;

use super::offline_logs::{BackgroundResult, parse_partition_dir};

const STACK_BYTES: usize = 256 * 1024;

pub type PartitionName = (String, PartitionIndex);

/// The files of all brokers at the moment of a power loss.
#[derive(Debug)]
pub struct PowerLossInput {
    pub brokers: Vec<UnsyncedBrokerFiles>,
    /// The high watermark of each partition.
    pub committed: BTreeMap<PartitionName, Offset>,
}

#[derive(Debug)]
pub struct UnsyncedBrokerFiles {
    pub dir: PathBuf,
    pub unsynced: UnsyncedFiles,
}

/// The data that a power loss destroyed.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct DataLoss {
    /// The number of truncated files.
    pub files: u32,
    pub bytes: u64,
    /// Whether any replica lost records, even if another one still has them.
    pub has_shortened_replica: bool,
    /// The partitions in which every replica lost records, sorted by name.
    pub partitions: Vec<LostRecords>,
    /// The first error that kept a file from being truncated.
    pub error: Option<String>,
}

/// The records that no replica of a partition has any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostRecords {
    pub partition: PartitionName,
    /// The log end offset of the longest replica after the power loss.
    pub from: Offset,
    /// The log end offset of the longest replica before the power loss.
    pub below: Offset,
    /// How many of the lost records were committed.
    pub committed: u64,
}

impl LostRecords {
    /// Returns `None` if no records were lost.
    pub fn between(
        partition: PartitionName,
        from: Offset,
        below: Offset,
        committed: Option<Offset>,
    ) -> Option<LostRecords> {
        let committed = committed.map_or(0, |end| end.min(below).0 - from.0);
        (from < below).then(|| LostRecords {
            partition,
            from,
            below,
            committed: u64::try_from(committed).unwrap_or(0),
        })
    }

    pub fn records(&self) -> u64 {
        u64::try_from(self.below.0 - self.from.0).unwrap_or(0)
    }
}

impl PowerLossInput {
    /// Truncates the files and measures the loss.
    pub fn truncate_files(&mut self) -> DataLoss {
        let mut loss = DataLoss::default();
        let touched = self.unsynced_partitions();
        let before = self.log_end_offsets(&touched, &mut loss);
        for files in &mut self.brokers {
            match files.unsynced.discard_unsynced() {
                Ok(tails) => {
                    loss.files += u32::try_from(tails.len()).unwrap_or(u32::MAX);
                    loss.bytes += tails.iter().map(|tail| tail.bytes).sum::<u64>();
                    loss.has_shortened_replica |=
                        tails.iter().any(|tail| holds_records(&tail.path));
                }
                Err(error) => loss.record_error(&error),
            }
        }
        let after = self.log_end_offsets(&touched, &mut loss);
        for (partition, below) in before {
            let from = after.get(&partition).copied().unwrap_or_default();
            let committed = self.committed.get(&partition).copied();
            let lost = LostRecords::between(partition, from, below, committed);
            loss.partitions.extend(lost);
        }
        loss
    }

    /// The partitions for which some broker has unsynced data.
    fn unsynced_partitions(&self) -> BTreeSet<PartitionName> {
        let mut touched = BTreeSet::new();
        for files in &self.brokers {
            for path in files.unsynced.paths() {
                let inside = path.strip_prefix(&files.dir).ok();
                let dir = inside.and_then(|inside| inside.components().next());
                let dir = dir.map(|dir| dir.as_os_str().to_string_lossy());
                let partition = dir.as_deref().and_then(parse_partition_dir);
                // Metadata records do not count until they are synced.
                let partition = partition.filter(|(topic, _)| *topic != METADATA_TOPIC);
                touched.extend(partition.map(|(topic, index)| (topic.to_owned(), index)));
            }
        }
        touched
    }

    /// Returns the log end offset of each partition's longest replica.
    fn log_end_offsets(
        &self,
        partitions: &BTreeSet<PartitionName>,
        loss: &mut DataLoss,
    ) -> BTreeMap<PartitionName, Offset> {
        let mut disk = RealDisk::default();
        let mut ends = BTreeMap::new();
        for partition in partitions {
            for files in &self.brokers {
                let dir = files.dir.join(format!("{}-{}", partition.0, partition.1));
                match read_log_extent(&mut disk, &dir) {
                    Ok(found) => {
                        let end: &mut Offset = ends.entry(partition.clone()).or_default();
                        *end = found.log_end.max(*end);
                    }
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => loss.record_error(&error),
                }
            }
        }
        ends
    }
}

/// Whether a file is a segment of a partition other than the metadata log.
fn holds_records(path: &Path) -> bool {
    let is_metadata = path
        .parent()
        .is_some_and(|dir| dir.ends_with(format!("{METADATA_TOPIC}-0")));
    !is_metadata && path.extension().is_some_and(|extension| extension == "log")
}

impl DataLoss {
    fn record_error(&mut self, error: &io::Error) {
        self.error.get_or_insert_with(|| error.to_string());
    }
}

pub fn spawn_truncation(
    mut outage: PowerLossInput,
    found: mpsc::Sender<BackgroundResult>,
) -> io::Result<()> {
    let thread = std::thread::Builder::new()
        .name("outage".to_owned())
        .stack_size(STACK_BYTES);
    let thread = thread.spawn(move || {
        // The receiver is closed when the program exits.
        let _ = found.blocking_send(BackgroundResult::PowerLoss(outage.truncate_files()));
    });
    thread.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_segments_of_topics_hold_records() {
        assert!(holds_records(Path::new("broker-1/t-0/00.log")));
        assert!(!holds_records(Path::new("broker-1/t-0/00.index")));
        assert!(!holds_records(Path::new(
            "broker-1/__cluster_metadata-0/00.log"
        )));
    }

    #[test]
    fn nothing_is_lost_if_one_replica_keeps_the_longest_log() {
        let lost = |from, below, committed: Option<i64>| {
            let partition = ("t".to_owned(), PartitionIndex(0));
            let (from, below) = (Offset(from), Offset(below));
            LostRecords::between(partition, from, below, committed.map(Offset))
        };
        assert_eq!(lost(5, 5, Some(5)), None);
        let counts = |lost: Option<LostRecords>| lost.map(|lost| (lost.records(), lost.committed));
        assert_eq!(counts(lost(5, 9, Some(7))), Some((4, 2)));
        assert_eq!(counts(lost(5, 9, Some(3))), Some((4, 0)));
        assert_eq!(
            counts(lost(5, 9, Some(90))),
            Some((4, 4)),
            "a picture of another log"
        );
        assert_eq!(counts(lost(5, 9, None)), Some((4, 0)));
    }
}
