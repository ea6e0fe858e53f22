//! Files and directories.

use std::borrow::Cow;
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::VolumeCapacity;

/// Whether a file can be truncated, renamed and removed while parts of it are memory-mapped.
pub const MAPS_FILES: bool = true;

/// Reads from `at`; 0 bytes at the end of the file.
pub fn read_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.read_at(buffer, at)
}

/// Writes all bytes at `at`. On an error any prefix may have been written.
pub fn write_all_at(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    super::preallocation::allocate_ahead(file, at..at.saturating_add(bytes.len() as u64));
    file.write_all_at(bytes, at)
}

/// Returns once the file's contents, or the directory's entries, would survive a power loss.
pub fn sync_path(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Keeps other programs from deleting or renaming the file while it is open, where the system can. Unix cannot.
pub fn forbid_deletion(_options: &mut OpenOptions) {}

/// Like [`sync_path`], but may leave the bytes in the drive's cache: see [`crate::QUICK_SYNC_LEAVES_DRIVE_CACHE`].
pub fn quick_sync_path(path: &Path) -> io::Result<()> {
    if !crate::QUICK_SYNC_LEAVES_DRIVE_CACHE {
        return sync_path(path);
    }
    // On macOS, `File::sync_all` and `File::sync_data` are F_FULLFSYNC.
    let file = File::open(path)?;
    rustix::io::retry_on_intr(|| rustix::fs::fsync(&file)).map_err(io::Error::from)
}

/// A directory that is held open, so that no other one can get its identity.
pub struct HeldDirectory(File);

impl HeldDirectory {
    pub fn open(path: &Path) -> io::Result<HeldDirectory> {
        File::open(path).map(HeldDirectory)
    }

    /// Whether another directory is at `path`. Both identities are read now, because an overlay file system may change
    /// that of a directory when it is first written.
    pub fn is_replaced_at(&self, path: &Path) -> bool {
        match (self.0.metadata(), fs::metadata(path)) {
            (Ok(held), Ok(found)) => (held.dev(), held.ino()) != (found.dev(), found.ino()),
            _ => false,
        }
    }
}

/// Returns the form of a path in which the system takes every component literally.
pub fn verbatim_path(path: &Path) -> Cow<'_, Path> {
    Cow::Borrowed(path)
}

/// Returns the absolute path of an existing file or directory.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize()
}

/// Runs an open, rename or remove operation, retrying briefly if other programs block it. On Unix they never do.
pub fn retry_if_busy<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    operation()
}

/// Returns the size of the volume that contains `path`.
pub fn volume(path: &Path) -> io::Result<VolumeCapacity> {
    let volume = rustix::fs::statvfs(path)?;
    Ok(VolumeCapacity {
        total: volume.f_blocks.saturating_mul(volume.f_frsize),
        usable: volume.f_bavail.saturating_mul(volume.f_frsize),
    })
}

/// Creates a directory, with its parents, that only its owner may enter. An existing one keeps its permissions.
pub fn make_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Lets only its owner use a file or directory.
pub fn restrict_to_owner(path: &Path) -> io::Result<()> {
    let mode = if path.is_dir() { 0o700 } else { 0o600 };
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Returns the file's owner as a number for comparison.
pub fn owner(file: &Metadata) -> u32 {
    file.uid()
}
