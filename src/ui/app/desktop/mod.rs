//! What the window needs from the desktop and its disk: a native window, the settings file, the file dialog,
//! exports, and a message box for when no window opens.

pub mod export;
pub mod file_picker;
pub mod message;
pub mod open_error;
mod placement;
pub mod project_host;
mod recovery;
pub mod run;
pub mod settings;
