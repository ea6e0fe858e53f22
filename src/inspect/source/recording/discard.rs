//! Frees old snapshots on a separate thread. A snapshot of ten thousand topics has millions of allocations, and freeing
//! them would freeze the window.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use klar_model::ClusterSnapshot;

use super::RecordedFrame;

/// The topic count from which a snapshot is freed in the background.
const MANY_TOPICS: usize = 500;
/// The most snapshots that wait to be freed. Beyond that the window frees them itself, so memory stays within its
/// limits.
const MAX_QUEUED: usize = 256;

#[derive(Debug)]
pub(super) enum DiscardedSnapshot {
    Frame(Arc<RecordedFrame>),
    Snapshot(Arc<ClusterSnapshot>),
}

/// The channel to the thread, which starts with the first large snapshot and ends with its owner.
#[derive(Debug, Default)]
pub(super) struct BackgroundDropper(Option<SyncSender<DiscardedSnapshot>>);

impl DiscardedSnapshot {
    fn topics(&self) -> usize {
        match self {
            DiscardedSnapshot::Frame(frame) => frame.snapshot.topics.len(),
            DiscardedSnapshot::Snapshot(snapshot) => snapshot.topics.len(),
        }
    }
}

impl BackgroundDropper {
    /// Frees a snapshot, in the background if it is large.
    pub fn discard(&mut self, old: DiscardedSnapshot) {
        if old.topics() < MANY_TOPICS {
            return;
        }
        let to = self.0.get_or_insert_with(spawn_thread);
        // If the queue is full, the value comes back and is freed here.
        let _ = to.try_send(old);
    }
}

fn spawn_thread() -> SyncSender<DiscardedSnapshot> {
    let (to, from) = sync_channel::<DiscardedSnapshot>(MAX_QUEUED);
    let body = move || from.into_iter().for_each(drop);
    // If the thread cannot start, the window frees everything itself.
    let _ = thread::Builder::new()
        .name("old-snapshots".to_owned())
        .spawn(body);
    to
}
