//! What becomes of the native window after a panic. The cluster runs on other threads, and is not affected.
//!
//! A panic that reaches eframe ends its event loop, and leaves a window on the screen that nothing draws or closes. So
//! each frame catches its own, and the window's content is created anew.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klar_model::Failure;
use winit::window::Window;

/// A second panic within this time would probably repeat forever, so it closes the window.
const MIN_PANIC_INTERVAL_S: f64 = 3.0;

/// Returns the message of a panic. The caller must not go on using what `work` was changing.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_message(panic.as_ref()))
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| "it stopped without a message".to_owned())
}

#[derive(Default)]
pub struct PanicRecovery {
    /// The time of the first frame after the last panic. Reopening can take long, so it does not count.
    resumed_at_s: Option<f64>,
    is_reopening: bool,
    native: Option<Arc<Window>>,
}

impl PanicRecovery {
    pub fn new(native: Option<Arc<Window>>) -> PanicRecovery {
        PanicRecovery {
            resumed_at_s: None,
            is_reopening: false,
            native,
        }
    }

    /// Call after each frame that was drawn without a panic.
    pub fn on_frame(&mut self, now_s: f64) {
        if std::mem::take(&mut self.is_reopening) {
            self.resumed_at_s = Some(now_s);
        }
    }

    /// Returns whether the window is to reopen.
    pub fn on_panic(&mut self, now_s: f64) -> bool {
        let is_repeated = self.is_reopening
            || self
                .resumed_at_s
                .is_some_and(|at| now_s - at < MIN_PANIC_INTERVAL_S);
        self.is_reopening = true;
        !is_repeated
    }
}

impl Drop for PanicRecovery {
    /// A panic outside klar's frame, as in painting, has ended the event loop that would remove the window.
    fn drop(&mut self) {
        if let Some(native) = self.native.as_ref().filter(|_| std::thread::panicking()) {
            native.set_visible(false);
        }
    }
}

pub fn reopened_notice(message: &str) -> Failure {
    Failure::new(
        "The window failed, and was reopened",
        format!("The cluster kept running. This is a bug in klar: {message}"),
        "",
    )
}
