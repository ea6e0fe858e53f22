//! Runs blocking work, such as reading the disk, on a separate thread, so that the window never waits for it.

use std::io;
use std::sync::mpsc::{Receiver, channel};

/// A task on its own thread whose result arrives in a later frame.
pub struct BackgroundTask<T> {
    receiver: Receiver<T>,
}

impl<T: Send + 'static> BackgroundTask<T> {
    /// Starts the task. `ctx` is repainted when it has finished.
    pub fn spawn(
        ctx: &egui::Context,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<BackgroundTask<T>> {
        let (sender, receiver) = channel();
        let ctx = ctx.clone();
        let work = move || {
            // The window may have closed in the meantime.
            let _ = sender.send(work());
            ctx.request_repaint();
        };
        let thread = std::thread::Builder::new().name("disk".to_owned());
        thread.spawn(work)?;
        Ok(BackgroundTask { receiver })
    }

    /// The task's result, once it has finished.
    pub fn try_result(&self) -> Option<T> {
        self.receiver.try_recv().ok()
    }
}
