//! Files and directories.

use std::borrow::Cow;
use std::fs::{DirBuilder, File, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::Volume;

/// Whether a file can be cut, renamed and removed while parts of it are mapped.
pub const MAPS_FILES: bool = true;

/// Reads from `at`; 0 bytes at the end of the file.
pub fn read_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.read_at(buffer, at)
}

/// Writes all bytes at `at`. On an error any prefix may have been written.
pub fn write_all_at(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    file.write_all_at(bytes, at)
}

/// Returns once the file's bytes, or the directory's names, survive a power loss.
pub fn sync_path(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// The path for a call of the system that is to take every name in it as it is.
pub fn exact(path: &Path) -> Cow<'_, Path> {
    Cow::Borrowed(path)
}

/// The path of something that exists, whatever the working directory is.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    path.canonicalize()
}

/// Opens, renames or removes a file or directory, and waits a moment if other programs are in the way.
pub fn patiently<T>(mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    act()
}

/// The size of the volume with this path.
pub fn volume(path: &Path) -> io::Result<Volume> {
    let volume = rustix::fs::statvfs(path)?;
    Ok(Volume {
        total: volume.f_blocks.saturating_mul(volume.f_frsize),
        usable: volume.f_bavail.saturating_mul(volume.f_frsize),
    })
}

/// Makes a directory, with its parents, that only its owner may enter; one that is there keeps its permissions.
pub fn make_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Whose file it is, as a number to compare.
pub fn owner(file: &Metadata) -> u32 {
    file.uid()
}
