//! The [`Disk`] backed by the operating system's files.
//!
//! It keeps the most recently used files open and the most recently read parts of files mapped, so that 10,000 partitions
//! need neither 10,000 descriptors nor an `open` per append. On platforms where a mapped file cannot be truncated or
//! removed, and on file systems that refuse maps, it reads instead and caches the indexes. It does not lock or validate
//! anything.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use klar_base::wall_clock::WallTime;
use klar_os::{HeldDirectory, retry_if_busy, verbatim_path};
use memmap2::MmapOptions;

use super::buffers::BufferPool;
use super::{DirEntryInfo, Disk, VolumeSpace, sync_paths};

/// The bounds on the number of files kept open, whatever the process's limit.
const OPEN_FILES: RangeInclusive<usize> = 8..=256;
/// One disk uses at most one in this many of the process's file descriptors, which all brokers and connections share.
const FD_LIMIT_DIVISOR: usize = 16;
/// A full cache evicts one in this many of its entries at once, because finding the oldest visits them all.
const EVICTION_DIVISOR: usize = 16;
/// Files kept mapped. The kernel allows 65,530 maps per process.
const MAX_MAPPED_FILES: usize = 512;
/// Bytes of files kept mapped, besides the one read last: what was read of them counts as the program's memory.
const MAX_MAPPED_BYTES: usize = 64 * 1024 * 1024;
/// How much of a file one map covers, unless a single read is longer.
const WINDOW_BYTES: u64 = 8 * 1024 * 1024;
/// A map begins at a multiple of this, because the search for a batch begins a little before it.
const WINDOW_ALIGNMENT: u64 = 256 * 1024;
/// Without maps, reads from the start of a file are cached up to this size. Every index lookup does such a read.
const MAX_CACHED_PREFIX_BYTES: usize = 4 * 1024 * 1024;

/// The operating system's files.
pub struct RealDisk {
    max_open_files: usize,
    files: PathLru<File>,
    /// Whether files are mapped. Otherwise `maps` has what was read from the beginning of files.
    use_mmap: bool,
    /// [`map_file`], except in tests of a file system that refuses maps.
    map_file: fn(&File, u64, usize) -> io::Result<Bytes>,
    maps: PathLru<FileWindow>,
    buffers: BufferPool,
    /// The directory that [`Disk::is_replaced`] was last asked about.
    watched: Option<(PathBuf, HeldDirectory)>,
}

/// The bytes of a file from `start` on.
struct FileWindow {
    start: u64,
    bytes: Bytes,
}

impl FileWindow {
    /// The file's bytes in this range, if they are all here.
    fn slice(&self, range: Range<u64>) -> Option<Bytes> {
        let from = usize::try_from(range.start.checked_sub(self.start)?).ok()?;
        let to = usize::try_from(range.end - self.start).ok()?;
        (to <= self.bytes.len()).then(|| self.bytes.slice(from..to))
    }
}

/// At most a fixed number of values by path; the least recently used one goes first.
struct PathLru<T> {
    by_path: HashMap<PathBuf, (T, u64)>,
    uses: u64,
    /// The value of `uses` at the last idle eviction.
    uses_at_last_sweep: u64,
}

impl<T> Default for PathLru<T> {
    fn default() -> Self {
        PathLru {
            by_path: HashMap::new(),
            uses: 0,
            uses_at_last_sweep: 0,
        }
    }
}

impl<T> PathLru<T> {
    fn get(&mut self, path: &Path) -> Option<&T> {
        self.uses += 1;
        let (value, used) = self.by_path.get_mut(path)?;
        *used = self.uses;
        Some(value)
    }

    fn insert(&mut self, path: &Path, value: T, limit: usize) {
        while self.by_path.len() >= limit {
            self.evict_oldest(limit.div_ceil(EVICTION_DIVISOR));
        }
        self.uses += 1;
        self.by_path.insert(path.to_owned(), (value, self.uses));
    }

    /// Forgets the `count` least recently used values, in one pass. There must be as many.
    fn evict_oldest(&mut self, count: usize) {
        let mut uses: Vec<u64> = self.by_path.values().map(|(_, used)| *used).collect();
        let newest = *uses.select_nth_unstable(count - 1).1;
        self.by_path.retain(|_, (_, used)| *used > newest);
    }

    /// Forgets what was not used since the last call.
    fn evict_idle(&mut self) {
        let then = std::mem::replace(&mut self.uses_at_last_sweep, self.uses);
        self.by_path.retain(|_, (_, used)| *used > then);
    }

    fn forget(&mut self, path: &Path) {
        self.by_path.remove(path);
    }

    fn forget_under(&mut self, dir: &Path) {
        self.by_path.retain(|path, _| !path.starts_with(dir));
    }
}

impl Default for RealDisk {
    fn default() -> Self {
        RealDisk {
            max_open_files: RealDisk::open_file_limit(klar_os::open_files()),
            files: PathLru::default(),
            use_mmap: klar_os::MAPS_FILES,
            map_file,
            maps: PathLru::default(),
            buffers: BufferPool::default(),
            watched: None,
        }
    }
}

impl RealDisk {
    /// A disk with nothing open.
    pub fn new() -> RealDisk {
        RealDisk::default()
    }

    /// Files to keep open when the process may have `limit` open, if there is a limit.
    fn open_file_limit(limit: Option<u64>) -> usize {
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.unwrap_or(usize::MAX);
        (limit / FD_LIMIT_DIVISOR).clamp(*OPEN_FILES.start(), *OPEN_FILES.end())
    }

    fn file(&mut self, path: &Path, create: bool) -> io::Result<&File> {
        if self.files.get(path).is_none() {
            let mut options = OpenOptions::new();
            options.read(true).write(true);
            options.create(create).truncate(false);
            let file = retry_if_busy(|| options.open(verbatim_path(path)))?;
            self.files.insert(path, file, self.max_open_files);
        }
        Ok(self.files.get(path).expect("inserted above"))
    }

    fn forget(&mut self, path: &Path) {
        self.files.forget(path);
        self.maps.forget(path);
    }

    /// Checks that a write that ended at `end` went into the file at `path`, because an open file takes writes even after
    /// it was deleted. Its link count would miss a folder that was moved to the trash, and a file with a second link.
    fn check_written(&mut self, path: &Path, end: u64) -> io::Result<()> {
        let error = match self.len(path) {
            Ok(len) if len >= end => return Ok(()),
            Ok(_) => io::Error::new(io::ErrorKind::NotFound, "another file has taken its place"),
            Err(error) => error,
        };
        self.forget(path);
        Err(error)
    }

    fn mapped_bytes(&self) -> usize {
        self.maps
            .by_path
            .values()
            .map(|(map, _)| map.bytes.len())
            .sum()
    }

    fn cached(&mut self, path: &Path, range: Range<u64>) -> Option<Bytes> {
        self.maps.get(path)?.slice(range)
    }

    /// A range of a file, as far as the file reaches. If the file's map lacks it, the map is replaced; the old one lives
    /// as long as its readers.
    fn read_mapped(&mut self, path: &Path, range: Range<u64>) -> io::Result<Bytes> {
        if let Some(bytes) = self.cached(path, range.clone()) {
            return Ok(bytes);
        }
        let file = File::open(verbatim_path(path))?;
        let file_len = file.metadata()?.len();
        let range = range.start..range.end.min(file_len);
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        if let Some(bytes) = self.cached(path, range.clone()) {
            return Ok(bytes);
        }
        let start = range.start - range.start % WINDOW_ALIGNMENT;
        let end = (start + WINDOW_BYTES).clamp(range.end, file_len);
        let len = usize::try_from(end - start).map_err(io::Error::other)?;
        let bytes = match (self.map_file)(&file, start, len) {
            Ok(bytes) => bytes,
            Err(error) => {
                // File systems refuse with different errors: virtiofs without a cache says ENODEV. Only a lack of
                // address space may pass.
                if error.kind() != io::ErrorKind::OutOfMemory {
                    self.use_mmap = false;
                    self.maps = PathLru::default();
                }
                let len = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
                return self.read_at(path, range.start, len);
            }
        };
        let window = FileWindow { start, bytes };
        let read = window.slice(range).expect("the window covers the range");
        self.cache_map(path, window);
        Ok(read)
    }

    fn cache_map(&mut self, path: &Path, map: FileWindow) {
        self.maps.forget(path);
        while self.mapped_bytes() > MAX_MAPPED_BYTES {
            self.maps.evict_oldest(1);
        }
        self.maps.insert(path, map, MAX_MAPPED_FILES);
    }

    /// Reads and caches the start of a file that is not mapped.
    fn read_cached_prefix(&mut self, path: &Path, len: usize) -> io::Result<Bytes> {
        if let Some(kept) = self.cached(path, 0..len as u64) {
            return Ok(kept);
        }
        // A copy, as the buffer it was read into may be much longer.
        let read = Bytes::copy_from_slice(&self.read_at(path, 0, len)?);
        let bytes = read.clone();
        self.cache_map(path, FileWindow { start: 0, bytes });
        Ok(read)
    }
}

/// Maps `len` bytes of a file from `start` on.
fn map_file(file: &File, start: u64, len: usize) -> io::Result<Bytes> {
    // SAFETY: nobody cuts off or rewrites bytes that were given out of a map while they are held, and the
    // directory lock keeps a second program away; see `Disk::read_shared`.
    let map = unsafe { MmapOptions::new().offset(start).len(len).map(file)? };
    Ok(Bytes::from_owner(map))
}

impl Disk for RealDisk {
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.use_mmap {
            self.maps.forget(path);
        }
        klar_os::write_all_at(self.file(path, at == 0)?, bytes, at)?;
        self.check_written(path, at + bytes.len() as u64)
    }

    fn read_at(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        let mut buffer = self.buffers.take(len);
        let file = self.file(path, false)?;
        let mut filled = 0;
        while filled < len {
            match klar_os::read_at(
                file,
                &mut buffer.as_mut_slice()[filled..len],
                at + filled as u64,
            ) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(buffer.into_bytes(filled))
    }

    fn read_shared(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        if !self.use_mmap {
            return match at {
                0 if len <= MAX_CACHED_PREFIX_BYTES => self.read_cached_prefix(path, len),
                _ => self.read_at(path, at, len),
            };
        }
        self.read_mapped(path, at..at.saturating_add(len as u64))
    }

    fn len(&mut self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(verbatim_path(path))?.len())
    }

    fn modified_at(&mut self, path: &Path) -> io::Result<Option<WallTime>> {
        let modified = fs::metadata(verbatim_path(path))?.modified()?;
        let since_epoch = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_epoch.as_micros()).ok().map(WallTime))
    }

    fn truncate(&mut self, path: &Path, len: u64) -> io::Result<()> {
        self.maps.forget(path);
        self.file(path, false)?.set_len(len)
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        match self.files.get(path) {
            Some(file) => file.sync_data(),
            None => klar_os::sync_path(path),
        }
    }

    fn sync_all(&mut self, paths: &[PathBuf]) -> Vec<io::Result<()>> {
        sync_paths(paths, || true)
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        // Every new partition renames two small files, which must not cost a pass over all open ones.
        if self.files.get(from).is_some() {
            self.forget(from);
        } else {
            self.files.forget_under(from);
            self.maps.forget_under(from);
        }
        self.forget(to);
        retry_if_busy(|| fs::rename(verbatim_path(from), verbatim_path(to)))
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.forget(path);
        retry_if_busy(|| fs::remove_file(verbatim_path(path)))
    }

    fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        retry_if_busy(|| fs::create_dir_all(verbatim_path(path)))
    }

    fn remove_dir_all(&mut self, path: &Path) -> io::Result<()> {
        self.files.forget_under(path);
        self.maps.forget_under(path);
        retry_if_busy(|| fs::remove_dir_all(verbatim_path(path)))
    }

    fn list(&mut self, path: &Path) -> io::Result<Vec<DirEntryInfo>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(verbatim_path(path))? {
            let entry = entry?;
            // A name that is not UTF-8 is none of ours.
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            let metadata = entry.metadata()?;
            let is_dir = metadata.is_dir();
            let len = if is_dir { 0 } else { metadata.len() };
            entries.push(DirEntryInfo { name, is_dir, len });
        }
        entries.sort();
        Ok(entries)
    }

    fn volume_space(&mut self, path: &Path) -> io::Result<Option<VolumeSpace>> {
        let volume = klar_os::volume(path)?;
        Ok(Some(VolumeSpace {
            total_bytes: volume.total,
            usable_bytes: volume.usable,
        }))
    }

    fn is_replaced(&mut self, dir: &Path) -> bool {
        if let Some((_, held)) = self.watched.as_ref().filter(|(path, _)| path == dir) {
            return held.is_replaced_at(dir);
        }
        let held = HeldDirectory::open(dir).ok();
        self.watched = held.map(|held| (dir.to_owned(), held));
        false
    }

    fn is_case_insensitive(&mut self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default();
        let upper = name.to_ascii_uppercase();
        upper != name && verbatim_path(&path.with_file_name(upper)).exists()
    }

    fn release_idle(&mut self) {
        self.maps.evict_idle();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_files_stay_open_where_few_are_allowed() {
        assert_eq!(RealDisk::open_file_limit(Some(256)), 16);
        assert_eq!(RealDisk::open_file_limit(Some(10)), 8);
        assert_eq!(RealDisk::open_file_limit(Some(1 << 20)), 256);
        assert_eq!(RealDisk::open_file_limit(None), 256);
        let dir = tempfile::tempdir().unwrap();
        let mut disk = RealDisk {
            max_open_files: 8,
            ..RealDisk::new()
        };
        for n in 0..40 {
            let path = dir.path().join(n.to_string());
            disk.write_at(&path, 0, b"x").unwrap();
            assert_eq!(&disk.read_at(&path, 0, 9).unwrap()[..], b"x");
        }
        assert_eq!(disk.files.by_path.len(), 8);
    }

    #[test]
    fn a_directory_lies_on_a_volume_that_has_a_size() {
        let dir = tempfile::tempdir().unwrap();
        let room = RealDisk::new().volume_space(dir.path()).unwrap();
        let room = room.expect("there is a volume");
        assert!(room.usable_bytes > 0 && room.usable_bytes <= room.total_bytes);
        let nowhere = RealDisk::new().volume_space(&dir.path().join("nowhere"));
        assert_eq!(nowhere.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_directory_is_found_under_another_case_where_the_file_system_folds_it() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("broker-1");
        let mut disk = RealDisk::new();
        disk.create_dir_all(&dir).unwrap();
        let folds = disk.is_case_insensitive(&dir);
        disk.create_dir_all(&home.path().join("Broker-1")).unwrap();
        let names = disk.list(home.path()).unwrap().len();
        assert_eq!(names, if folds { 1 } else { 2 });
    }

    #[test]
    fn a_file_nobody_reads_any_more_is_mapped_no_longer() {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = RealDisk::new();
        let [idle, read] = ["idle", "read"].map(|name| dir.path().join(name));
        for path in [&idle, &read] {
            disk.write_at(path, 0, b"records").unwrap();
            disk.read_shared(path, 0, 7).unwrap();
        }
        let held = disk.read_shared(&idle, 0, 7).unwrap();
        disk.release_idle();
        assert_eq!(disk.maps.by_path.len(), 2, "both were read since the start");
        disk.read_shared(&read, 0, 7).unwrap();
        disk.release_idle();
        assert_eq!(disk.maps.by_path.keys().collect::<Vec<_>>(), [&read]);
        assert_eq!(&held[..], b"records", "who holds bytes keeps them");
        disk.release_idle();
        assert_eq!(disk.mapped_bytes(), 0);
    }

    #[test]
    fn shared_bytes_are_those_of_the_file_whether_it_is_mapped_or_read() {
        for maps_files in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let mut disk = RealDisk {
                use_mmap: maps_files && klar_os::MAPS_FILES,
                ..RealDisk::new()
            };
            let path = dir.path().join("00.index");
            disk.write_at(&path, 0, b"abc").unwrap();
            let check = |disk: &mut RealDisk, at, len, expected: &[u8]| {
                assert_eq!(&disk.read_shared(&path, at, len).unwrap()[..], expected);
            };
            check(&mut disk, 0, 3, b"abc");
            check(&mut disk, 0, 2, b"ab");
            check(&mut disk, 1, 9, b"bc");
            disk.write_at(&path, 3, b"def").unwrap();
            check(&mut disk, 0, 9, b"abcdef");
            check(&mut disk, 0, MAX_CACHED_PREFIX_BYTES + 1, b"abcdef");
            let new = dir.path().join("new");
            disk.write_at(&new, 0, b"ABC").unwrap();
            disk.rename(&new, &path).unwrap();
            check(&mut disk, 0, 6, b"ABC");
            disk.truncate(&path, 1).unwrap();
            check(&mut disk, 0, 6, b"A");
            disk.remove(&path).unwrap();
            let gone = disk.read_shared(&path, 0, 6).unwrap_err();
            assert_eq!(gone.kind(), io::ErrorKind::NotFound);
        }
    }

    #[test]
    fn a_file_system_that_refuses_maps_is_read_without_them() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("00.log");
        let mut disk = RealDisk {
            use_mmap: true,
            map_file: |_, _, _| Err(io::ErrorKind::OutOfMemory.into()),
            ..RealDisk::new()
        };
        disk.write_at(&path, 0, b"abc").unwrap();
        assert_eq!(&disk.read_shared(&path, 1, 9).unwrap()[..], b"bc");
        assert!(disk.use_mmap, "a lack of memory may pass");

        disk.map_file = |_, _, _| Err(io::ErrorKind::Unsupported.into());
        assert_eq!(&disk.read_shared(&path, 0, 2).unwrap()[..], b"ab");
        assert!(!disk.use_mmap);
        disk.write_at(&path, 3, b"def").unwrap();
        assert_eq!(&disk.read_shared(&path, 0, 9).unwrap()[..], b"abcdef");
    }

    #[test]
    fn the_mapped_bytes_are_limited_however_large_the_files_are() {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = RealDisk::new();
        let limit = MAX_MAPPED_BYTES + WINDOW_BYTES as usize;
        for n in 0..12 {
            let path = dir.path().join(n.to_string());
            disk.write_at(&path, 0, b"").unwrap();
            // A hole takes no room on the disk.
            for at in [1 << 27, 0, WINDOW_BYTES - 1, 3 * WINDOW_ALIGNMENT + 5] {
                disk.write_at(&path, at, b"xy").unwrap();
                assert_eq!(&disk.read_shared(&path, at, 2).unwrap()[..], b"xy");
                assert!(disk.mapped_bytes() <= limit);
            }
            let long = disk.read_shared(&path, 1, WINDOW_BYTES as usize).unwrap();
            assert!(long.starts_with(b"y") && long.ends_with(b"xy"));
            disk.read_shared(&path, 1 << 26, 1).unwrap();
        }
        assert!(disk.maps.by_path.len() >= 2 || !disk.use_mmap);
    }
}
