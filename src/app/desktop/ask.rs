//! Reads the disk on a separate thread, so the window never waits for it.

use std::io;
use std::sync::mpsc::{Receiver, channel};

/// A question whose answer comes in a later frame.
pub struct Ask<T> {
    answer: Receiver<T>,
}

impl<T: Send + 'static> Ask<T> {
    /// Begins to find the answer; `ctx` is drawn again when it is there.
    pub fn begin(
        ctx: &egui::Context,
        find: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<Ask<T>> {
        let (tell, answer) = channel();
        let ctx = ctx.clone();
        let find = move || {
            // The window may have gone meanwhile.
            let _ = tell.send(find());
            ctx.request_repaint();
        };
        let thread = std::thread::Builder::new().name("disk".to_owned());
        thread.spawn(find)?;
        Ok(Ask { answer })
    }

    /// The answer, once it is there.
    pub fn answer(&self) -> Option<T> {
        self.answer.try_recv().ok()
    }
}
