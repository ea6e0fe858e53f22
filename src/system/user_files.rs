//! Files that users name. They are opened only if they can be read again, and written so that a reader sees the old file or
//! the whole new one.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Opens a file that can be read again: klar reads most files twice, and a pipe is empty the second time.
pub fn open_regular(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() {
        File::open(path)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// A file that appears under its name with [`NewFile::finish`]. Dropped before, it leaves nothing behind.
#[derive(Debug)]
pub struct NewFile {
    target: PathBuf,
    /// What it is called until then, beside its target.
    unfinished: PathBuf,
    file: Option<File>,
    replace: bool,
}

/// Tells files apart that are written at the same time.
static WRITTEN: AtomicU64 = AtomicU64::new(0);

impl NewFile {
    /// Begins a file that is to be `path`.
    ///
    /// # Errors
    /// A file is there and not to be replaced, it is not a regular one, or none can be written beside it.
    pub fn create(path: &Path, replace: bool) -> io::Result<NewFile> {
        // What a link points to is replaced, not the link.
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let before = match fs::metadata(&target) {
            Ok(_) if !replace => return Err(is_there()),
            Ok(found) if !found.is_file() => {
                return Err(io::Error::other("it is not a regular file"));
            }
            Ok(found) => Some(found),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let Some(name) = target.file_name() else {
            return Err(io::Error::other("this names no file"));
        };
        let number = WRITTEN.fetch_add(1, Ordering::Relaxed);
        let mut unfinished = OsString::from(".");
        unfinished.push(name);
        unfinished.push(format!(".{}-{number}.new", std::process::id()));
        let unfinished = target.with_file_name(unfinished);
        let file = File::options()
            .write(true)
            .create_new(true)
            .open(&unfinished)?;
        let new = NewFile {
            target,
            unfinished,
            file: Some(file),
            replace,
        };
        if let Some(before) = before {
            fs::set_permissions(&new.unfinished, before.permissions())?;
        }
        Ok(new)
    }

    /// Gives the file its name.
    ///
    /// # Errors
    /// The disk did not take all of it, or somebody made a file of that name meanwhile, which stays.
    pub fn finish(mut self) -> io::Result<()> {
        if let Some(file) = self.file.take() {
            file.sync_all()?;
        }
        if self.replace {
            return fs::rename(&self.unfinished, &self.target);
        }
        // A link never replaces what is there. Some file systems have none.
        match fs::hard_link(&self.unfinished, &self.target) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(is_there()),
            Err(_) if self.target.exists() => Err(is_there()),
            Err(_) => fs::rename(&self.unfinished, &self.target),
            Ok(()) => Ok(()),
        }
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file.as_mut();
        file.expect("it is open until it is finished").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // An open file cannot be removed everywhere.
        self.file = None;
        // Gone already when it was renamed.
        let _ = fs::remove_file(&self.unfinished);
    }
}

fn is_there() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "it is there already")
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
    fn a_file_is_there_whole_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv");
        let mut file = NewFile::create(&path, false).unwrap();
        file.write_all(b"half").unwrap();
        assert!(!path.exists());
        drop(file);
        assert_eq!(names(dir.path()), [""; 0]);

        let mut file = NewFile::create(&path, false).unwrap();
        file.write_all(b"whole").unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        assert_eq!(names(dir.path()), ["a.csv"]);
    }

    #[test]
    fn an_existing_file_is_replaced_only_when_asked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.csv");
        let late = NewFile::create(&path, false).unwrap();
        fs::write(&path, "theirs").unwrap();
        let refused = |error: io::Error| assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        refused(NewFile::create(&path, false).unwrap_err());
        refused(late.finish().unwrap_err());
        assert_eq!(fs::read(&path).unwrap(), b"theirs");
        NewFile::create(&path, true).unwrap().finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"");
        assert_eq!(names(dir.path()), ["a.csv"]);
        assert!(NewFile::create(dir.path(), true).is_err());
    }
}
