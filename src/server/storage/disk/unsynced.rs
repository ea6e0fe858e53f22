//! Tracks which bytes of real files a power loss would destroy.
//!
//! [`SyncTrackingDisk`] forwards everything to [`RealDisk`] and records in an [`UnsyncedFiles`] where each file's
//! unsynced bytes begin. [`UnsyncedFiles::discard_unsynced`] then simulates the worst power loss for append-only files:
//! everything after the last sync is lost. Directory entries and truncations survive even if they were not synced; the
//! simulator's disk loses those too.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use klar_base::wall_clock::WallTime;
use klar_os::verbatim_path;

use super::{DirEntryInfo, Disk, RESERVE_FILE, RealDisk, VolumeSpace};

/// Where the unsynced bytes begin in each file of one broker. It outlives the broker, because a process crash syncs
/// nothing.
#[derive(Debug, Default)]
pub struct UnsyncedFiles {
    marks: HashMap<PathBuf, UnsyncedMark>,
}

/// An [`UnsyncedFiles`] that a disk and whoever has its files synced share, on one thread.
pub type SyncMarks = Rc<RefCell<UnsyncedFiles>>;

/// One file's first byte that is not synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct UnsyncedMark {
    /// The lowest position written since the last sync began.
    dirty: Option<u64>,
    /// The lowest position that the syncs in progress will cover.
    syncing: Option<u64>,
    syncs_in_progress: u32,
}

impl UnsyncedMark {
    fn first_unsynced(self) -> Option<u64> {
        self.dirty.into_iter().chain(self.syncing).min()
    }
}

/// A file that lost its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostTail {
    pub path: PathBuf,
    pub bytes: u64,
}

impl UnsyncedFiles {
    /// Records that a sync of these files begins; it covers what was written so far. Follow it with
    /// [`UnsyncedFiles::end_sync`] for the same files.
    pub fn begin_sync(&mut self, files: &[PathBuf]) {
        files.iter().for_each(|path| self.begin_one(path));
    }

    /// Records that a sync has ended. It covers nothing unless `succeeded` is set.
    pub fn end_sync(&mut self, files: &[PathBuf], succeeded: bool) {
        files.iter().for_each(|path| self.end_one(path, succeeded));
    }

    /// Call when the broker has stopped: the syncs in progress will never be confirmed.
    pub fn abandon_syncs(mut self) -> UnsyncedFiles {
        for mark in self.marks.values_mut() {
            *mark = UnsyncedMark {
                dirty: mark.first_unsynced(),
                ..UnsyncedMark::default()
            };
        }
        self
    }

    /// Files with bytes that are not synced.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let dirty = self
            .marks
            .iter()
            .filter(|(_, mark)| mark.first_unsynced().is_some());
        dirty.map(|(path, _)| path.as_path())
    }

    /// Simulates a power loss by truncating every file to its synced length. The files must not be in use.
    ///
    /// # Errors
    /// A file cannot be truncated. The others still are, and the next call retries it.
    pub fn discard_unsynced(&mut self) -> io::Result<Vec<LostTail>> {
        let mut lost = Vec::new();
        let mut failed = None;
        self.marks.retain(|path, mark| {
            // The reserve is never synced, and has nothing to lose.
            let unsynced = mark.first_unsynced();
            let Some(from) = unsynced.filter(|_| !path.ends_with(RESERVE_FILE)) else {
                return false;
            };
            match truncate_file(path, from) {
                Ok(0) => false,
                Ok(bytes) => {
                    let path = path.clone();
                    lost.push(LostTail { path, bytes });
                    false
                }
                Err(error) => {
                    let error = format!("{}: {error}", path.display());
                    failed.get_or_insert(io::Error::other(error));
                    true
                }
            }
        });
        lost.sort_by(|a, b| a.path.cmp(&b.path));
        match failed {
            None => Ok(lost),
            Some(error) => Err(error),
        }
    }

    fn begin_one(&mut self, path: &Path) {
        if let Some(mark) = self.marks.get_mut(path) {
            mark.syncing = mark.first_unsynced();
            mark.dirty = None;
            mark.syncs_in_progress += 1;
        }
    }

    fn end_one(&mut self, path: &Path, succeeded: bool) {
        // Without a mark, the file was removed, or first written after the sync began.
        let Some(mark) = self
            .marks
            .get_mut(path)
            .filter(|mark| mark.syncs_in_progress > 0)
        else {
            return;
        };
        mark.syncs_in_progress -= 1;
        if !succeeded {
            mark.dirty = mark.first_unsynced();
        }
        if mark.syncs_in_progress == 0 {
            mark.syncing = None;
        }
        if *mark == UnsyncedMark::default() {
            self.marks.remove(path);
        }
    }

    fn on_write(&mut self, path: &Path, at: u64) {
        match self.marks.get_mut(path) {
            Some(mark) => mark.dirty = Some(mark.dirty.map_or(at, |dirty| dirty.min(at))),
            None => {
                let dirty = Some(at);
                let mark = UnsyncedMark {
                    dirty,
                    ..UnsyncedMark::default()
                };
                self.marks.insert(path.to_owned(), mark);
            }
        }
    }

    /// Shortened, or lengthened with zeros that are not synced either.
    fn on_resize(&mut self, path: &Path, before: u64, len: u64) {
        if len > before {
            return self.on_write(path, before);
        }
        if let Some(mark) = self.marks.get_mut(path) {
            mark.dirty = mark.dirty.map(|dirty| dirty.min(len));
            mark.syncing = mark.syncing.map(|syncing| syncing.min(len));
        }
    }

    fn on_rename(&mut self, from: &Path, to: &Path) {
        self.marks.remove(to);
        if let Some(mark) = self.marks.remove(from) {
            self.marks.insert(to.to_owned(), mark);
            return;
        }
        let inside = self.marks.keys().filter(|path| path.starts_with(from));
        let inside: Vec<PathBuf> = inside.cloned().collect();
        for path in inside {
            let rest = path.strip_prefix(from).map(|rest| to.join(rest));
            if let (Ok(path), Some(mark)) = (rest, self.marks.remove(&path)) {
                self.marks.insert(path, mark);
            }
        }
    }

    fn on_remove(&mut self, path: &Path) {
        self.marks.remove(path);
    }

    fn on_remove_dir(&mut self, dir: &Path) {
        self.marks.retain(|path, _| !path.starts_with(dir));
    }
}

/// Truncates a file and returns the number of bytes removed.
fn truncate_file(path: &Path, len: u64) -> io::Result<u64> {
    let file = std::fs::OpenOptions::new()
        .write(true)
        .open(verbatim_path(path));
    let file = match file {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    let before = file.metadata()?.len();
    if before <= len {
        return Ok(0);
    }
    file.set_len(len)?;
    Ok(before - len)
}

/// A [`RealDisk`] that tracks which bytes are not synced.
pub struct SyncTrackingDisk {
    disk: RealDisk,
    marks: SyncMarks,
}

impl SyncTrackingDisk {
    /// Existing files count as synced, except where `marks` says otherwise.
    pub fn new(marks: SyncMarks) -> SyncTrackingDisk {
        SyncTrackingDisk {
            disk: RealDisk::new(),
            marks,
        }
    }
}

impl Disk for SyncTrackingDisk {
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        // Mark it even if the write fails: a prefix may have been written.
        self.marks.borrow_mut().on_write(path, at);
        self.disk.write_at(path, at, bytes)
    }

    fn read_at(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        self.disk.read_at(path, at, len)
    }

    fn read_shared(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        self.disk.read_shared(path, at, len)
    }

    fn len(&mut self, path: &Path) -> io::Result<u64> {
        self.disk.len(path)
    }

    fn modified_at(&mut self, path: &Path) -> io::Result<Option<WallTime>> {
        self.disk.modified_at(path)
    }

    fn truncate(&mut self, path: &Path, len: u64) -> io::Result<()> {
        let before = self.disk.len(path)?;
        self.disk.truncate(path, len)?;
        self.marks.borrow_mut().on_resize(path, before, len);
        Ok(())
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.marks.borrow_mut().begin_one(path);
        let synced = self.disk.sync(path);
        self.marks.borrow_mut().end_one(path, synced.is_ok());
        synced
    }

    fn sync_all(&mut self, paths: &[PathBuf]) -> Vec<io::Result<()>> {
        self.marks.borrow_mut().begin_sync(paths);
        let synced = self.disk.sync_all(paths);
        for (path, synced) in paths.iter().zip(&synced) {
            self.marks.borrow_mut().end_one(path, synced.is_ok());
        }
        synced
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)?;
        self.marks.borrow_mut().on_rename(from, to);
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)?;
        self.marks.borrow_mut().on_remove(path);
        Ok(())
    }

    fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn remove_dir_all(&mut self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)?;
        self.marks.borrow_mut().on_remove_dir(path);
        Ok(())
    }

    fn list(&mut self, path: &Path) -> io::Result<Vec<DirEntryInfo>> {
        self.disk.list(path)
    }

    fn volume_space(&mut self, path: &Path) -> io::Result<Option<VolumeSpace>> {
        self.disk.volume_space(path)
    }

    fn is_replaced(&mut self, dir: &Path) -> bool {
        self.disk.is_replaced(dir)
    }

    fn is_case_insensitive(&mut self, path: &Path) -> bool {
        self.disk.is_case_insensitive(path)
    }

    fn release_idle(&mut self) {
        self.disk.release_idle();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Rig {
        dir: tempfile::TempDir,
        marks: SyncMarks,
        disk: SyncTrackingDisk,
    }

    impl Rig {
        fn new() -> Rig {
            let marks = SyncMarks::default();
            Rig {
                dir: tempfile::tempdir().unwrap(),
                disk: SyncTrackingDisk::new(Rc::clone(&marks)),
                marks,
            }
        }

        fn path(&self, name: &str) -> PathBuf {
            self.dir.path().join(name)
        }

        fn write(&mut self, name: &str, at: u64, bytes: &str) {
            let path = self.path(name);
            self.disk.write_at(&path, at, bytes.as_bytes()).unwrap();
        }

        fn begin_sync(&self, name: &str) {
            self.marks.borrow_mut().begin_sync(&[self.path(name)]);
        }

        fn end_sync(&self, name: &str, succeeded: bool) {
            self.marks
                .borrow_mut()
                .end_sync(&[self.path(name)], succeeded);
        }

        fn lose(&self) -> Vec<(String, u64)> {
            let lost = self.marks.borrow_mut().discard_unsynced().unwrap();
            let named = lost.into_iter().map(|tail| {
                let name = tail.path.file_name().unwrap().to_string_lossy();
                (name.into_owned(), tail.bytes)
            });
            named.collect()
        }

        fn content(&self, name: &str) -> String {
            std::fs::read_to_string(self.path(name)).unwrap()
        }
    }

    #[test]
    fn what_was_not_synced_is_lost_and_the_rest_stays() {
        let mut rig = Rig::new();
        rig.write("log", 0, "synced");
        rig.disk.sync(&rig.path("log")).unwrap();
        rig.write("log", 6, " lost");
        rig.write("never", 0, "abc");
        assert_eq!(rig.lose(), [("log".into(), 5), ("never".into(), 3)]);
        let left = (rig.content("log"), rig.content("never"));
        assert_eq!(left, ("synced".into(), String::new()));
        assert_eq!(rig.lose(), [], "once");
    }

    #[test]
    fn a_sync_covers_what_was_written_before_it_was_ordered() {
        let mut rig = Rig::new();
        rig.write("log", 0, "ab");
        rig.begin_sync("log");
        rig.write("log", 2, "cd");
        rig.end_sync("log", true);
        assert_eq!(rig.lose(), [("log".into(), 2)]);
        assert_eq!(rig.content("log"), "ab");
    }

    #[test]
    fn a_sync_under_way_failed_or_abandoned_covers_nothing() {
        for end in [None, Some(false)] {
            let mut rig = Rig::new();
            rig.write("log", 0, "ab");
            rig.disk.sync(&rig.path("log")).unwrap();
            rig.write("log", 2, "cd");
            rig.begin_sync("log");
            if let Some(succeeded) = end {
                rig.end_sync("log", succeeded);
            }
            // The broker dies, and the next run syncs.
            let left = rig.marks.take().abandon_syncs();
            rig.marks.replace(left);
            assert_eq!(rig.marks.borrow().paths().count(), 1);
            rig.begin_sync("log");
            rig.end_sync("log", true);
            assert_eq!(rig.marks.borrow().paths().count(), 0);
            rig.write("log", 4, "ef");
            rig.begin_sync("log");
            assert_eq!(rig.lose(), [("log".into(), 2)]);
            assert_eq!(rig.content("log"), "abcd");
        }
    }

    #[test]
    fn overlapping_syncs_count_when_the_last_one_ends() {
        let mut rig = Rig::new();
        rig.write("log", 0, "ab");
        rig.begin_sync("log");
        rig.write("log", 2, "cd");
        rig.begin_sync("log");
        rig.end_sync("log", true);
        rig.end_sync("log", true);
        assert_eq!(rig.lose(), []);
        assert_eq!(rig.content("log"), "abcd");
    }

    #[test]
    fn files_keep_their_marks_under_other_names_and_none_when_removed() {
        let mut rig = Rig::new();
        rig.disk.create_dir_all(&rig.path("t-0")).unwrap();
        rig.write("t-0/log", 0, "abc");
        rig.write("start.tmp", 0, "new");
        rig.write("gone", 0, "x");
        rig.disk.rename(&rig.path("t-0"), &rig.path("t-1")).unwrap();
        let (new, start) = (rig.path("start.tmp"), rig.path("start"));
        rig.disk.rename(&new, &start).unwrap();
        rig.disk.remove(&rig.path("gone")).unwrap();
        assert_eq!(rig.lose(), [("start".into(), 3), ("log".into(), 3)]);
        rig.write("t-1/log", 0, "abc");
        rig.disk.remove_dir_all(&rig.path("t-1")).unwrap();
        assert_eq!(rig.lose(), []);
    }

    #[test]
    fn a_file_cut_below_its_synced_end_keeps_what_it_was_cut_to() {
        let mut rig = Rig::new();
        rig.write("log", 0, "abcdef");
        rig.disk.sync(&rig.path("log")).unwrap();
        rig.disk.truncate(&rig.path("log"), 2).unwrap();
        rig.write("log", 2, "XY");
        assert_eq!(rig.lose(), [("log".into(), 2)]);
        assert_eq!(rig.content("log"), "ab");
        rig.disk.truncate(&rig.path("log"), 5).unwrap();
        assert_eq!(rig.lose(), [("log".into(), 3)]);
    }
}
