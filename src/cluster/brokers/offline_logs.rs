//! Reads the logs of a dead broker on a separate thread, while nothing writes to them.
//!
//! If the broker restarts in the meantime, the result is stale; its run number reveals that.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::BrokerFiles;
use klar_storage::{Disk as _, LogExtent, RealDisk, read_log_extent};
use tokio::sync::{mpsc, oneshot};

use super::data_loss::DataLoss;
use super::files::list_broker_files;
use super::{CompactionResults, RetentionResults};
use crate::command_result::CommandResult;

/// The capacity of the channel for background results.
pub const BACKGROUND_QUEUE_CAPACITY: usize = 16;
const SEGMENT_SUFFIX: &str = ".log";
const STACK_BYTES: usize = 256 * 1024;

/// The logs of a broker that is down.
#[derive(Debug, PartialEq, Eq)]
pub struct OfflineLogs {
    logs: BTreeMap<String, OfflineLog>,
    /// The listing of all of the broker's files.
    pub files: Arc<BrokerFiles>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfflineLog {
    pub summary: LogExtent,
    pub segments: u32,
}

/// The result of work done outside the cluster's event loop, mostly disk access on a separate thread.
#[derive(Debug)]
pub enum BackgroundResult {
    /// The logs that one run of a broker left on disk.
    OfflineLogs {
        broker: BrokerId,
        run: u64,
        logs: Arc<OfflineLogs>,
    },
    /// Every running broker has executed a command.
    Finished(Box<CommandResult>),
    /// The data that a power loss destroyed.
    PowerLoss(DataLoss),
    /// What the brokers deleted when retention was triggered.
    Retention(RetentionResults),
    /// What the brokers saved when compaction was triggered.
    Compaction(CompactionResults),
}

/// Parses the name of a partition's log directory. Returns `None` for directories that were deleted or set aside, which
/// have a suffix after the number.
pub fn parse_partition_dir(dir: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, index) = dir.rsplit_once('-')?;
    let is_number = index.bytes().all(|byte| byte.is_ascii_digit());
    let index = index.parse().ok().filter(|_| is_number)?;
    Some((topic, PartitionIndex(index)))
}

impl OfflineLogs {
    pub fn log(&self, topic: &str, partition: PartitionIndex) -> Option<&OfflineLog> {
        self.logs.get(&format!("{topic}-{partition}"))
    }

    /// Reads every log in a broker's directory. After a read error, the result has no logs.
    pub fn read(broker: BrokerId, dir: &Path) -> OfflineLogs {
        let logs = read_logs(dir).unwrap_or_else(|error| {
            // An ephemeral cluster's directory is deleted when it stops, possibly during this read.
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("cannot read the logs in {}: {error}", dir.display());
            }
            BTreeMap::new()
        });
        OfflineLogs {
            logs,
            files: Arc::new(list_broker_files(broker, dir)),
        }
    }
}

fn read_logs(dir: &Path) -> io::Result<BTreeMap<String, OfflineLog>> {
    let mut disk = RealDisk::default();
    let mut logs = BTreeMap::new();
    for entry in disk.list(dir)? {
        if !entry.is_dir || parse_partition_dir(&entry.name).is_none() {
            continue;
        }
        let log = read_log(&mut disk, &dir.join(&entry.name))?;
        logs.insert(entry.name, log);
    }
    Ok(logs)
}

fn read_log(disk: &mut RealDisk, dir: &Path) -> io::Result<OfflineLog> {
    let entries = disk.list(dir)?;
    let segments = entries.iter().filter(|e| e.name.ends_with(SEGMENT_SUFFIX));
    let segments = segments.count();
    Ok(OfflineLog {
        summary: read_log_extent(disk, dir)?,
        segments: u32::try_from(segments).unwrap_or(u32::MAX),
    })
}

/// Lists the files of a broker that is down, on a new thread, and sends the listing to `reply`.
pub fn spawn_file_listing(broker: BrokerId, dir: PathBuf, reply: oneshot::Sender<BrokerFiles>) {
    let thread = std::thread::Builder::new()
        .name(format!("files-{broker}"))
        .stack_size(STACK_BYTES);
    // The requester may have hung up. If the thread does not start, the requester sees the dropped sender.
    let read = move || drop(reply.send(list_broker_files(broker, &dir)));
    if let Err(error) = thread.spawn(read) {
        tracing::warn!("cannot start a thread to list the files of broker {broker}: {error}");
    }
}

/// Reads the logs that a broker's run left in `dir`, on a new thread, and sends them to `results`.
pub fn spawn_log_scan(
    broker: BrokerId,
    run: u64,
    dir: PathBuf,
    results: mpsc::Sender<BackgroundResult>,
) {
    let thread = std::thread::Builder::new()
        .name(format!("remains-{broker}"))
        .stack_size(STACK_BYTES);
    let read = move || {
        let offline_logs = Arc::new(OfflineLogs::read(broker, &dir));
        // The receiver is closed when the program exits.
        let _ = results.blocking_send(BackgroundResult::OfflineLogs {
            broker,
            run,
            logs: offline_logs,
        });
    };
    if let Err(error) = thread.spawn(read) {
        tracing::warn!("cannot start a thread to read the logs of broker {broker}: {error}");
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Offset;

    use super::*;

    #[test]
    fn every_log_directory_is_read() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["t-0", "u-3", "t-1.deleted"] {
            std::fs::create_dir(dir.path().join(name)).unwrap();
        }
        std::fs::write(dir.path().join("clean-stop"), b"").unwrap();
        let segment = dir.path().join("u-3/00000000000000000000.log");
        std::fs::write(segment, b"").unwrap();
        let offline_logs = OfflineLogs::read(BrokerId(1), dir.path());
        assert_eq!(offline_logs.logs.len(), 2);
        let log = offline_logs.log("u", PartitionIndex(3)).unwrap();
        assert_eq!((log.summary.log_end, log.segments), (Offset(0), 1));
        assert_eq!(offline_logs.log("t", PartitionIndex(1)), None);
    }
}
