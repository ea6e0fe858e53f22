//! The thread that syncs files, because `fdatasync` blocks for milliseconds.
//!
//! It handles one request at a time, in order. A failed sync is reported once and never retried; the broker decides
//! what it means.
//!
//! On macOS, a sync that acknowledgements wait for leaves the bytes in the drive's cache, and this thread flushes that
//! within a second. Every other sync is a full one, so a checkpoint never reaches the disk before the records it names.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{fs, io};

use klar_storage::{SyncMarks, sync_paths_with};
use tokio::sync::mpsc::UnboundedSender;

/// A file that has grown by this much is synced by itself. Several such syncs at once fill the device's queue, and an
/// append then blocks the broker until the last page of its file is written. Small syncs are faster together.
const LARGE_SYNC_BYTES: u64 = 4 * 1024 * 1024;
/// The size at which [`SyncedLengths`] is cleared. Every large file is then synced by itself once.
const MAX_REMEMBERED_FILES: usize = 16_384;
/// How long acknowledged records may stay in the drive's cache.
const DRIVE_CACHE_TIMEOUT: Duration = Duration::from_secs(1);

/// Files to sync, and the token that the broker knows them by.
#[derive(Debug)]
pub struct FlushRequest {
    pub token: u64,
    pub files: Vec<PathBuf>,
    /// Whether only acknowledgements rely on it, so that a quick sync will do.
    pub is_for_acks: bool,
}

#[derive(Debug)]
pub struct FlushResult {
    pub token: u64,
    pub files: Vec<PathBuf>,
    pub result: Result<(), String>,
}

/// The running thread. It ends when this is dropped and its requests are done or abandoned.
#[derive(Debug)]
pub struct FlushThread {
    abandoned: Arc<AtomicBool>,
    marks: SyncMarks,
    requests: Option<mpsc::Sender<FlushRequest>>,
    thread: Option<JoinHandle<()>>,
}

impl FlushThread {
    /// Starts the thread. Results go to `done`, and `marks` records what is synced. The broker keeps the queue short:
    /// one request a second, or one at a time when acks wait for it.
    ///
    /// # Errors
    /// The system cannot spawn another thread.
    pub fn start(
        name: String,
        marks: SyncMarks,
        done: UnboundedSender<FlushResult>,
    ) -> io::Result<FlushThread> {
        let (requests, queue) = mpsc::channel::<FlushRequest>();
        let abandoned = Arc::new(AtomicBool::new(false));
        let thread_abandoned = Arc::clone(&abandoned);
        let thread = std::thread::Builder::new()
            .name(name)
            .stack_size(128 * 1024)
            .spawn(move || run(&queue, &done, &thread_abandoned))?;
        Ok(FlushThread {
            abandoned,
            marks,
            requests: Some(requests),
            thread: Some(thread),
        })
    }

    /// Stops syncing, because the broker is dead. A sync in progress is not waited for.
    pub fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
    }

    /// Queues a request.
    pub fn send(&self, request: FlushRequest) {
        self.marks.borrow_mut().begin_sync(&request.files);
        let requests = self
            .requests
            .as_ref()
            .expect("the sender is taken only on drop");
        // The thread has panicked. The broker gets no flush result and acknowledges nothing.
        if requests.send(request).is_err() {
            tracing::error!("the flush thread has exited");
        }
    }

    /// Records the result of a request in the sync marks.
    pub fn on_finished(&self, flushed: &FlushResult) {
        let done = flushed.result.is_ok();
        self.marks.borrow_mut().end_sync(&flushed.files, done);
    }
}

impl Drop for FlushThread {
    fn drop(&mut self) {
        self.requests = None;
        if self.abandoned.load(Ordering::Acquire) {
            return;
        }
        if let Some(thread) = self.thread.take() {
            // Its panic was reported when it happened.
            let _ = thread.join();
        }
    }
}

/// Handles requests until either channel is closed.
fn run(
    queue: &mpsc::Receiver<FlushRequest>,
    done: &UnboundedSender<FlushResult>,
    abandoned: &AtomicBool,
) {
    let mut lengths = SyncedLengths::default();
    let mut cache = DriveCache::default();
    loop {
        cache.flush_if_due(Instant::now());
        let request = match cache.time_left(Instant::now()) {
            Some(time_left) => queue.recv_timeout(time_left),
            None => queue.recv().map_err(RecvTimeoutError::from),
        };
        let FlushRequest {
            token,
            files,
            is_for_acks,
        } = match request {
            Ok(request) => request,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        };

        let (large, small) = lengths.split_by_growth(&files);
        let groups = std::iter::once(&small[..]).chain(large.chunks(1));
        // A failure does not keep the other files from being synced.
        let mut results =
            Vec::from_iter(groups.map(|group| sync_all(group, is_for_acks, abandoned)));
        results.extend(cache.failure.clone().map(Err));
        if is_for_acks && klar_os::QUICK_SYNC_LEAVES_DRIVE_CACHE {
            cache.on_quick_sync(Instant::now(), &files);
        }

        let result = results.into_iter().collect();
        if done
            .send(FlushResult {
                token,
                files,
                result,
            })
            .is_err()
        {
            break;
        }
    }
    // What a broker has acknowledged must reach the disk even if it was killed.
    cache.flush();
}

/// What quick syncs have left in the drive's cache.
#[derive(Default)]
struct DriveCache {
    /// When the cache must be flushed, and a path on the drive.
    due: Option<(Instant, PathBuf)>,
    /// Why a flush failed. Any record may be lost then, so every later request fails too.
    failure: Option<String>,
}

impl DriveCache {
    fn on_quick_sync(&mut self, now: Instant, files: &[PathBuf]) {
        if self.due.is_none() {
            self.due = files
                .first()
                .map(|file| (now + DRIVE_CACHE_TIMEOUT, file.clone()));
        }
    }

    fn time_left(&self, now: Instant) -> Option<Duration> {
        let (due, _) = self.due.as_ref()?;
        Some(due.saturating_duration_since(now))
    }

    fn flush_if_due(&mut self, now: Instant) {
        if self.time_left(now) == Some(Duration::ZERO) {
            self.flush();
        }
    }

    /// One full sync flushes the whole cache, whichever file it names.
    fn flush(&mut self) {
        let Some((_, path)) = self.due.take() else {
            return;
        };
        // The file may have been deleted, even with its directory.
        for path in path.ancestors() {
            match klar_os::sync_path(path) {
                Ok(()) => return,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    self.failure = Some(format!("{}: {error}", path.display()));
                    return;
                }
            }
        }
    }
}

/// The lengths that large files had at their last sync.
#[derive(Default)]
struct SyncedLengths(BTreeMap<PathBuf, u64>);

impl SyncedLengths {
    /// Returns the files that may have grown by [`LARGE_SYNC_BYTES`], and the others.
    fn split_by_growth(&mut self, files: &[PathBuf]) -> (Vec<PathBuf>, Vec<PathBuf>) {
        if self.0.len() >= MAX_REMEMBERED_FILES {
            self.0.clear();
        }

        files.iter().cloned().partition(|file| {
            let len = fs::metadata(file).map_or(0, |metadata| metadata.len());
            len >= LARGE_SYNC_BYTES
                && len >= self.0.insert(file.clone(), len).unwrap_or(0) + LARGE_SYNC_BYTES
        })
    }
}

fn sync_all(files: &[PathBuf], is_quick: bool, abandoned: &AtomicBool) -> Result<(), String> {
    let sync_path: fn(&Path) -> io::Result<()> = if is_quick {
        klar_os::quick_sync_path
    } else {
        klar_os::sync_path
    };
    let synced = sync_paths_with(sync_path, files, || !abandoned.load(Ordering::Acquire));
    let mut failed = files.iter().zip(synced);
    let failed = failed.find_map(|(file, synced)| Some((file, synced.err()?)));
    failed.map_or(Ok(()), |(file, error)| {
        Err(format!("{}: {error}", file.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_synced_by_itself_only_after_much_growth() {
        let (file, mut lengths) = (
            tempfile::NamedTempFile::new().unwrap(),
            SyncedLengths::default(),
        );
        let by_itself = [
            1,
            LARGE_SYNC_BYTES,
            LARGE_SYNC_BYTES + 1,
            3 * LARGE_SYNC_BYTES,
        ]
        .map(|len| {
            file.as_file().set_len(len).unwrap();
            let (large, small) = lengths.split_by_growth(&[file.path().to_owned()]);
            (large.len(), small.len())
        });
        assert_eq!(by_itself, [(0, 1), (1, 0), (0, 1), (1, 0)]);
    }

    #[test]
    fn the_drive_cache_is_flushed_a_second_after_the_first_quick_sync() {
        let dir = tempfile::tempdir().unwrap();
        let files = [dir.path().join("deleted-0").join("0.log")];
        let mut cache = DriveCache::default();
        let start = Instant::now();
        let halfway = start + DRIVE_CACHE_TIMEOUT / 2;

        cache.on_quick_sync(start, &files);
        cache.on_quick_sync(halfway, &files);
        cache.flush_if_due(halfway);
        assert_eq!(cache.time_left(halfway), Some(DRIVE_CACHE_TIMEOUT / 2));

        cache.flush_if_due(start + DRIVE_CACHE_TIMEOUT);
        assert_eq!(cache.time_left(start), None);
        assert_eq!(cache.failure, None);
    }

    #[cfg(unix)]
    #[test]
    fn a_failed_flush_of_the_drive_cache_is_remembered() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut cache = DriveCache::default();
        cache.on_quick_sync(Instant::now(), &[file.path().join("not-a-directory")]);
        cache.flush();
        assert!(cache.failure.unwrap().contains("not-a-directory"));
    }

    #[test]
    fn results_come_in_order_and_a_failure_names_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().join("real");
        std::fs::write(&real, b"x").unwrap();
        let (done, mut results) = tokio::sync::mpsc::unbounded_channel();
        let thread = FlushThread::start("flush-test".into(), SyncMarks::default(), done).unwrap();
        thread.send(FlushRequest {
            token: 1,
            files: vec![real.clone(), dir.path().join("gone")],
            is_for_acks: true,
        });
        thread.send(FlushRequest {
            token: 2,
            files: vec![real.join("not-a-directory")],
            is_for_acks: false,
        });
        let first = results.blocking_recv().unwrap();
        assert_eq!((first.token, first.result), (1, Ok(())));
        let second = results.blocking_recv().unwrap();
        assert!(second.result.unwrap_err().contains("not-a-directory"));
    }
}
