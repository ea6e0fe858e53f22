//! The journal of a copy: everything that a later run needs to resume it.
//!
//! A batch is in the journal, synced, before it is sent. Each partition has at most one such batch, and a broker stores a
//! batch whole or not at all, so after a crash a partition is either at `done` or at `pending`. The journal has no record
//! content and no credentials. It is deleted when the copy is complete.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use klar_base::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use klar_inspect::{CopyPlan, CopyProgress, Failure, TopicForecast, UnfinishedCopy};
use klar_system::{make_private_dir, open_regular, patiently, sync_path};
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::failure;
use crate::transfers::reading::{Spans, length};

const VERSION: u32 = 1;
/// Below the data directory.
const DIRECTORY: &str = "copies";
/// No more of a journal is read, bytes.
const MAX_BYTES: u64 = 256 * 1024 * 1024;
/// Unfinished copies that are listed.
const MAX_LISTED: usize = 32;

#[derive(Serialize, Deserialize)]
pub struct Journal {
    pub from: String,
    pub to: String,
    pub plan: CopyPlan,
    /// The key of the pseudonyms.
    pub secret: [u8; 32],
    /// The same in every run: the target recognises repeated batches by it, and klar its own records.
    pub producer: (ProducerId, ProducerEpoch),
    pub topics: Vec<Topic>,
}

#[derive(Serialize, Deserialize)]
pub struct Topic {
    pub forecast: TopicForecast,
    pub source_id: TopicId,
    /// `None` until the topic is ready on the target.
    pub target_id: Option<TopicId>,
    /// Settings that would have changed or refused old timestamps, applied at the end; `None` is the default.
    pub deferred: Vec<(String, Option<String>)>,
    /// The source deleted records before the copy reached them.
    pub lost_records: bool,
    pub lanes: BTreeMap<PartitionIndex, Lane>,
}

/// One partition.
#[derive(Default, Serialize, Deserialize)]
pub struct Lane {
    /// The source offsets to copy; the end is not included.
    pub span: (Offset, Offset),
    /// The target offsets that hold the copied records, and those of other writers between them.
    pub written: (Offset, Offset),
    pub done: Position,
    /// The position after the batch that may be on its way.
    pub pending: Option<Position>,
    /// By group.
    pub commits: BTreeMap<String, Commit>,
}

/// How far a partition is copied.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Position {
    /// The next source offset.
    pub next: Offset,
    pub records: u64,
    /// Records left out because a rule could not be applied.
    pub skipped: u64,
    pub digest: Digest,
}

/// A group's offset. On the target it is that of the first copied record that the group has not read.
#[derive(Default, Serialize, Deserialize)]
pub struct Commit {
    pub source: Offset,
    /// That record's index in the pending batch.
    pub in_pending: Option<i64>,
    pub target: Option<Offset>,
}

impl Lane {
    /// A batch of the records at these source offsets is about to be sent.
    pub fn announce(&mut self, after: Position, offsets: &[Offset]) {
        self.pending = Some(after);
        for commit in self.commits.values_mut() {
            let index = offsets.partition_point(|offset| *offset < commit.source);
            commit.in_pending = (index < offsets.len()).then_some(index as i64);
        }
    }

    /// The target stored the pending batch at `base`.
    pub fn confirm(&mut self, base: Offset) {
        let Some(after) = self.pending.take() else {
            return;
        };
        self.written.1 = base + (after.records - self.done.records) as i64;
        self.done = after;
        for commit in self.commits.values_mut() {
            let here = commit.in_pending.take().map(|index| base + index);
            commit.target = commit.target.or(here);
        }
    }
}

impl Topic {
    pub fn from(&self) -> &str {
        &self.forecast.topic.from
    }

    pub fn to(&self) -> &str {
        &self.forecast.topic.to
    }

    /// The spans that `of` gives, without the empty ones.
    pub fn spans(&self, of: impl Fn(&Lane) -> Option<(Offset, Offset)>) -> Spans {
        let lanes = self.lanes.iter();
        let spans = lanes.filter_map(|(partition, lane)| Some((*partition, of(lane)?)));
        spans.filter(|(_, (from, end))| from < end).collect()
    }
}

impl Journal {
    pub fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.topics.iter().flat_map(|topic| topic.lanes.values())
    }

    pub fn progress(&self) -> CopyProgress {
        let mut progress = CopyProgress::default();
        for lane in self.lanes() {
            progress.records += lane.done.records;
            progress.done += length(lane.span.0, lane.done.next);
            progress.of += length(lane.span.0, lane.span.1);
        }
        progress
    }

    fn decode(bytes: &[u8]) -> io::Result<Journal> {
        let text = String::from_utf8_lossy(bytes);
        match text.split_once('\n') {
            Some((first, json)) if first == header(json) => Ok(serde_json::from_str(json)?),
            _ => Err(io::Error::other("it is damaged, or a newer klar wrote it")),
        }
    }
}

fn header(json: &str) -> String {
    let checksum = crc32fast::hash(json.as_bytes());
    format!("klar copy {VERSION} {checksum:08x}")
}

/// Where one copy keeps its journal.
pub struct JournalFile {
    dir: PathBuf,
    path: PathBuf,
    /// Its content when the copy was planned.
    found: Option<Vec<u8>>,
    lock: Option<File>,
}

impl JournalFile {
    /// Looks for the journal of this plan between the clusters with these ids.
    pub fn find(
        data_dir: &Path,
        clusters: [&str; 2],
        plan: &CopyPlan,
    ) -> Result<JournalFile, Failure> {
        // A copy that stopped at an unreadable record resumes with this changed.
        let plan = CopyPlan {
            skip_unreadable: false,
            ..plan.clone()
        };
        let identity = serde_json::to_vec(&(clusters, plan)).expect("a plan is plain data");
        let name = Digest::of(&identity).to_string();
        let dir = data_dir.join(DIRECTORY);
        let path = dir.join(&name[..16]).with_extension("journal");
        let found = read(&path).map_err(|error| unusable(&path, &error))?;
        Ok(JournalFile {
            dir,
            path,
            found,
            lock: None,
        })
    }

    pub fn journal(&self) -> Result<Option<Journal>, Failure> {
        let journal = self.found.as_deref().map(Journal::decode).transpose();
        journal.map_err(|error| Failure {
            what_to_do: "Delete this file and the copied topics, then copy again".into(),
            ..unusable(&self.path, &error)
        })
    }

    /// Keeps other runs of the same copy out until this is dropped.
    pub fn lock(&mut self) -> Result<(), Failure> {
        let failed = |error: io::Error| unusable(&self.path, &error);
        make_private_dir(&self.dir).map_err(failed)?;
        let lock = File::create(self.path.with_extension("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) if read(&self.path).map_err(failed)? == self.found => {
                self.lock = Some(lock);
                Ok(())
            }
            Err(TryLockError::Error(error)) => Err(failed(error)),
            _ => Err(failure(
                "COPY_RUNS",
                "the same copy is running, or has run since this plan was made",
                "Wait until it ends",
            )),
        }
    }

    /// Replaces the journal and syncs it.
    pub fn save(&self, journal: &Journal) -> Result<(), Failure> {
        let write = || {
            let json = serde_json::to_string(journal)?;
            let new = self.path.with_extension("tmp");
            let mut file = File::create(&new)?;
            write!(file, "{}\n{json}", header(&json))?;
            file.sync_all()?;
            drop(file);
            patiently(|| fs::rename(&new, &self.path))?;
            sync_path(&self.dir)
        };
        write().map_err(|error| unusable(&self.path, &error))
    }

    pub fn delete(self) -> Result<(), Failure> {
        fs::remove_file(&self.path).map_err(|error| unusable(&self.path, &error))?;
        // An empty lock file that stays behind does no harm.
        let _ = fs::remove_file(self.path.with_extension("lock"));
        Ok(())
    }
}

impl Drop for JournalFile {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is just starting shares the file.
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match open_regular(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?.take(MAX_BYTES).read_to_end(&mut bytes)?,
    };
    Ok(Some(bytes))
}

fn unusable(path: &Path, error: &io::Error) -> Failure {
    let what = format!("the journal {}: {error}", path.display());
    let what_to_do = "Check the space and the permissions of the data directory";
    failure("JOURNAL_UNUSABLE", what, what_to_do)
}

/// The readable journals below a data directory, the newest first.
pub fn journals(data_dir: &Path) -> impl Iterator<Item = Journal> {
    let entries = fs::read_dir(data_dir.join(DIRECTORY)).into_iter().flatten();
    let paths = entries.flatten().map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|ending| ending == "journal"));
    let mut paths: Vec<PathBuf> = paths.collect();
    paths.sort_by_cached_key(|path| path.metadata().and_then(|file| file.modified()).ok());
    paths
        .into_iter()
        .rev()
        .filter_map(|path| Journal::decode(&read(&path).ok()??).ok())
}

/// The newest copies that can be resumed.
pub fn unfinished_copies(data_dir: &Path) -> Vec<UnfinishedCopy> {
    let describe = |journal: Journal| UnfinishedCopy {
        progress: journal.progress(),
        from: journal.from,
        to: journal.to,
        plan: journal.plan,
    };
    journals(data_dir).take(MAX_LISTED).map(describe).collect()
}
