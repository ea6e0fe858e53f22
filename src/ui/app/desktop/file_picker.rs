//! The desktop's native dialog for choosing a file to read or write. The window does not wait for it.
//!
//! If there is no such dialog (no portal on this desktop, no `zenity`), the result is that nothing was chosen.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use rfd::{AsyncFileDialog, FileHandle};

type PickerFuture = Pin<Box<dyn Future<Output = Option<FileHandle>> + Send>>;

/// A dialog that is open beside the window.
pub struct NativeFilePicker {
    future: PickerFuture,
    waker: Waker,
}

/// Requests a repaint when the dialog has a result.
struct RepaintWaker(egui::Context);

impl Wake for RepaintWaker {
    fn wake(self: Arc<Self>) {
        self.0.request_repaint();
    }
}

impl NativeFilePicker {
    /// Asks where to save, starting at the proposed path. Call on the UI thread, as macOS requires.
    pub fn for_saving(ctx: &egui::Context, title: &str, proposal: &Path) -> NativeFilePicker {
        let mut dialog = dialog_starting_at(title, proposal);
        if let Some(name) = proposal.file_name() {
            dialog = dialog.set_file_name(name.to_string_lossy());
        }
        NativeFilePicker::from_future(ctx, Box::pin(dialog.save_file()))
    }

    /// Asks which file to read, starting in the proposed path's directory. Call on the UI thread, like
    /// [`NativeFilePicker::for_saving`].
    pub fn for_opening(ctx: &egui::Context, title: &str, proposal: &Path) -> NativeFilePicker {
        let dialog = dialog_starting_at(title, proposal);
        NativeFilePicker::from_future(ctx, Box::pin(dialog.pick_file()))
    }

    fn from_future(ctx: &egui::Context, future: PickerFuture) -> NativeFilePicker {
        let waker = Waker::from(Arc::new(RepaintWaker(ctx.clone())));
        NativeFilePicker { future, waker }
    }

    /// Polls for the chosen path, or `None` if nothing was chosen. Must not be called again once it is ready.
    pub fn poll(&mut self) -> Poll<Option<PathBuf>> {
        let mut context = Context::from_waker(&self.waker);
        let result = self.future.as_mut().poll(&mut context);
        result.map(|file| file.map(|file| file.path().to_path_buf()))
    }
}

/// A dialog that begins in the proposal's directory.
fn dialog_starting_at(title: &str, proposal: &Path) -> AsyncFileDialog {
    let dialog = AsyncFileDialog::new().set_title(title);
    match proposal.parent() {
        Some(dir) => dialog.set_directory(dir),
        None => dialog,
    }
}
