//! Notices that a file has changed, without reading it.

use std::path::Path;
use std::time::SystemTime;

/// Differs after a file has been written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileStamp {
    bytes: u64,
    modified: Option<SystemTime>,
}

impl FileStamp {
    /// Returns `None` if the file is missing.
    pub fn of(file: &Path) -> Option<FileStamp> {
        let metadata = file.metadata().ok()?;
        Some(FileStamp {
            bytes: metadata.len(),
            modified: metadata.modified().ok(),
        })
    }
}
