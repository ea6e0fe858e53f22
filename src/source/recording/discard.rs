//! Frees old pictures on a separate thread. A picture of ten thousand topics has millions of allocations, and freeing them
//! would freeze the window.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use klar_inspect::ClusterSnapshot;

use super::Moment;

/// Topics from which on a picture is worth a thread.
const MANY_TOPICS: usize = 500;
/// Pictures that wait to be freed. Beyond them the window frees them itself, so memory stays within its limits.
const WAITING_MOST: usize = 256;

/// What nobody needs any more.
#[derive(Debug)]
pub(super) enum Old {
    Moment(Arc<Moment>),
    Picture(Arc<ClusterSnapshot>),
}

/// The way to the thread, which begins with the first large picture and ends with its owner.
#[derive(Debug, Default)]
pub(super) struct Discard(Option<SyncSender<Old>>);

impl Old {
    fn topics(&self) -> usize {
        match self {
            Old::Moment(moment) => moment.picture.topics.len(),
            Old::Picture(picture) => picture.topics.len(),
        }
    }
}

impl Discard {
    /// Has something freed.
    pub fn take(&mut self, old: Old) {
        if old.topics() < MANY_TOPICS {
            return;
        }
        let to = self.0.get_or_insert_with(begin);
        // What is not taken comes back, and is freed here.
        let _ = to.try_send(old);
    }
}

fn begin() -> SyncSender<Old> {
    let (to, from) = sync_channel::<Old>(WAITING_MOST);
    let body = move || from.into_iter().for_each(drop);
    // Without a thread nobody receives, and the window frees everything itself.
    let _ = thread::Builder::new()
        .name("old-pictures".to_owned())
        .spawn(body);
    to
}
