//! Files that users name. They are opened only if they can be read twice, and written atomically, so that a reader sees
//! either the old file or the complete new one.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// For `map_err`: puts `path` before an error's message, and keeps its kind.
pub fn with_path(path: &Path) -> impl Fn(io::Error) -> io::Error + Copy {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Opens a file that can be read again: klar reads most files twice, and a pipe is empty the second time.
pub fn open_regular(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() {
        File::open(path)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// Reads a regular file that has at most `max_bytes`, a multiple of 1 KiB.
pub fn read_regular(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = open_regular(path)?.take(max_bytes as u64 + 1);
    if file.read_to_end(&mut bytes)? <= max_bytes {
        return Ok(bytes);
    }
    Err(io::Error::other(match max_bytes / 1024 {
        kib if kib.is_multiple_of(1024) => format!("it is larger than {} MiB", kib / 1024),
        kib => format!("it is larger than {kib} KiB"),
    }))
}

/// A file that appears under its name on [`AtomicFile::finish`]. If it is dropped earlier, it leaves nothing behind.
#[derive(Debug)]
pub struct AtomicFile {
    target: PathBuf,
    /// The temporary path, in the target's directory.
    temporary: PathBuf,
    file: Option<File>,
    replace: bool,
}

/// Distinguishes the temporary names of files that are written concurrently.
static NEXT_TEMPORARY: AtomicU64 = AtomicU64::new(0);

impl AtomicFile {
    /// Starts writing a file that will become `path`.
    ///
    /// # Errors
    /// The file exists and `replace` is false, it is not a regular file, or its directory is not writable.
    pub fn create(path: &Path, replace: bool) -> io::Result<AtomicFile> {
        // A symbolic link's target is replaced, not the link.
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let before = match fs::metadata(&target) {
            Ok(_) if !replace => return Err(already_exists()),
            Ok(found) if !found.is_file() => {
                return Err(io::Error::other("it is not a regular file"));
            }
            Ok(found) => Some(found),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let Some(name) = target.file_name() else {
            return Err(io::Error::other("this is not a file name"));
        };
        let number = NEXT_TEMPORARY.fetch_add(1, Ordering::Relaxed);
        let mut temporary = OsString::from(".");
        temporary.push(name);
        temporary.push(format!(".{}-{number}.new", std::process::id()));
        let temporary = target.with_file_name(temporary);
        let file = File::options()
            .write(true)
            .create_new(true)
            .open(&temporary)?;
        let new = AtomicFile {
            target,
            temporary,
            file: Some(file),
            replace,
        };
        if let Some(before) = before {
            fs::set_permissions(&new.temporary, before.permissions())?;
        }
        Ok(new)
    }

    /// Syncs the file and gives it its final name.
    ///
    /// # Errors
    /// Syncing failed, or a file of that name was created in the meantime; that file is kept.
    pub fn finish(mut self) -> io::Result<()> {
        if let Some(file) = self.file.take() {
            file.sync_all()?;
        }
        if self.replace {
            return fs::rename(&self.temporary, &self.target);
        }
        // Unlike a rename, a hard link never replaces an existing file. Some file systems have no hard links.
        match fs::hard_link(&self.temporary, &self.target) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(already_exists()),
            Err(_) if self.target.exists() => Err(already_exists()),
            Err(_) => fs::rename(&self.temporary, &self.target),
            Ok(()) => Ok(()),
        }
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file.as_mut();
        file.expect("it is open until it is finished").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        // Some systems cannot remove an open file.
        self.file = None;
        // This fails if the file was already renamed.
        let _ = fs::remove_file(&self.temporary);
    }
}

fn already_exists() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "it already exists")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let found = fs::read_dir(dir).unwrap();
        let mut names: Vec<String> = found
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn file_appears_complete_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv");
        let mut file = AtomicFile::create(&path, false).unwrap();
        file.write_all(b"half").unwrap();
        assert!(!path.exists());
        drop(file);
        assert_eq!(names(dir.path()), [""; 0]);

        let mut file = AtomicFile::create(&path, false).unwrap();
        file.write_all(b"whole").unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        assert_eq!(names(dir.path()), ["a.csv"]);
    }

    #[test]
    fn an_existing_file_is_replaced_only_when_asked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv");
        let late = AtomicFile::create(&path, false).unwrap();
        fs::write(&path, "theirs").unwrap();
        let refused = |error: io::Error| assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        refused(AtomicFile::create(&path, false).unwrap_err());
        refused(late.finish().unwrap_err());
        assert_eq!(fs::read(&path).unwrap(), b"theirs");
        AtomicFile::create(&path, true).unwrap().finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"");
        assert_eq!(names(dir.path()), ["a.csv"]);
        assert!(AtomicFile::create(dir.path(), true).is_err());
    }
}
