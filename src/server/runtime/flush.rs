//! The thread that syncs files, because `fdatasync` blocks for milliseconds.
//!
//! It handles one request at a time, in order. A failed sync is reported once and never retried; the broker decides
//! what it means.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;

use klar_storage::{SyncMarks, sync_paths};
use tokio::sync::mpsc::UnboundedSender;

/// Files to sync, and the token that the broker knows them by.
#[derive(Debug)]
pub struct FlushRequest {
    pub token: u64,
    pub files: Vec<PathBuf>,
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
            .spawn(move || {
                for request in queue {
                    let FlushRequest { token, files } = request;
                    let result = sync_all(&files, &thread_abandoned);
                    let flushed = FlushResult {
                        token,
                        files,
                        result,
                    };
                    if done.send(flushed).is_err() {
                        return;
                    }
                }
            })?;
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

fn sync_all(files: &[PathBuf], abandoned: &AtomicBool) -> Result<(), String> {
    let synced = sync_paths(files, || !abandoned.load(Ordering::Acquire));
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
    fn results_come_in_order_and_a_failure_names_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().join("real");
        std::fs::write(&real, b"x").unwrap();
        let (done, mut results) = tokio::sync::mpsc::unbounded_channel();
        let thread = FlushThread::start("flush-test".into(), SyncMarks::default(), done).unwrap();
        thread.send(FlushRequest {
            token: 1,
            files: vec![real.clone(), dir.path().join("gone")],
        });
        thread.send(FlushRequest {
            token: 2,
            files: vec![real.join("not-a-directory")],
        });
        let first = results.blocking_recv().unwrap();
        assert_eq!((first.token, first.result), (1, Ok(())));
        let second = results.blocking_recv().unwrap();
        assert!(second.result.unwrap_err().contains("not-a-directory"));
    }
}
