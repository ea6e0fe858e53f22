//! A disk in memory: for `--durability memory`, for tests, and for crashes on demand.
//!
//! A handle: clones see the same files, so a test keeps one, drops whatever used the other, and opens
//! again. With [`MemoryDisk::with_sync_tracking`] it also remembers what was synced, and
//! [`MemoryDisk::lose_power`] forgets a random part of the rest, by sectors of 512 bytes; directory
//! changes are lost from the newest back, as a journalling file system loses them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use klar_base::wall_clock::WallTime;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{DirEntryInfo, Disk, VolumeSpace};

/// The sector size: a power loss keeps or loses each sector as a whole.
const SECTOR_BYTES: usize = 512;
/// The longest file name on most file systems.
const MAX_NAME_BYTES: usize = 255;
/// Files are stored in chunks of this size, so that growing one never copies more.
const CHUNK_BYTES: usize = 256 * 1024;

/// Files in memory, shared by every clone of the handle.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    state: Rc<RefCell<MemoryDiskState>>,
}

/// What a [`MemoryDisk`] holds, to be handed to another thread.
#[derive(Default)]
pub struct MemoryFiles(MemoryDiskState);

#[derive(Default)]
struct MemoryDiskState {
    names: DirectoryTree,
    files: BTreeMap<u64, FileContent>,
    next_file: u64,
    /// Present if the disk can simulate a power loss.
    synced: Option<DurableState>,
    /// The size of its volume, if it has one.
    capacity: Option<u64>,
}

/// The directory tree: file numbers by path, and the directories.
#[derive(Default, Clone)]
struct DirectoryTree {
    files: BTreeMap<PathBuf, u64>,
    dirs: BTreeSet<PathBuf>,
}

/// What survives a power loss.
#[derive(Default)]
struct DurableState {
    names: DirectoryTree,
    /// Changes to names that no directory sync has covered yet, oldest first.
    pending: Vec<DirectoryChange>,
    files: BTreeMap<u64, Vec<u8>>,
}

#[derive(Clone)]
enum DirectoryChange {
    Create(PathBuf, u64),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    MakeDir(PathBuf),
    RemoveDir(PathBuf),
}

impl std::fmt::Debug for MemoryFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MemoryFiles({})", self.0.files.len())
    }
}

#[derive(Default)]
struct FileContent {
    chunks: Vec<Vec<u8>>,
    len: usize,
    /// Nothing before this was changed since the last sync.
    changed_from: usize,
}

impl FileContent {
    fn from_bytes(bytes: &[u8]) -> FileContent {
        let mut content = FileContent::default();
        content.write(0, bytes);
        content
    }

    fn write(&mut self, at: usize, mut bytes: &[u8]) {
        if at > self.len {
            self.resize(at);
        }
        self.changed_from = self.changed_from.min(at);
        let mut at = at;
        while !bytes.is_empty() {
            let (chunk, within) = (at / CHUNK_BYTES, at % CHUNK_BYTES);
            if chunk == self.chunks.len() {
                self.chunks.push(Vec::new());
            }
            let chunk = &mut self.chunks[chunk];
            let take = bytes.len().min(CHUNK_BYTES - within);
            let overlap = take.min(chunk.len().saturating_sub(within));
            chunk[within..within + overlap].copy_from_slice(&bytes[..overlap]);
            chunk.extend_from_slice(&bytes[overlap..take]);
            bytes = &bytes[take..];
            at += take;
        }
        self.len = self.len.max(at);
    }

    fn resize(&mut self, len: usize) {
        if len >= self.len {
            let zeros = vec![0; len - self.len];
            self.write(self.len, &zeros);
            return;
        }
        self.changed_from = self.changed_from.min(len);
        self.chunks.truncate(len.div_ceil(CHUNK_BYTES));
        if let Some(last) = self.chunks.last_mut() {
            last.truncate(len - (len - 1) / CHUNK_BYTES * CHUNK_BYTES);
        }
        self.len = len;
    }

    fn read(&self, at: usize, len: usize) -> Bytes {
        let end = self.len.min(at.saturating_add(len));
        let mut at = at.min(end);
        let mut bytes = BytesMut::with_capacity(end - at);
        while at < end {
            let (chunk, within) = (at / CHUNK_BYTES, at % CHUNK_BYTES);
            let take = (end - at).min(CHUNK_BYTES - within);
            bytes.extend_from_slice(&self.chunks[chunk][within..within + take]);
            at += take;
        }
        bytes.freeze()
    }
}

impl DirectoryTree {
    fn apply(&mut self, change: &DirectoryChange) {
        match change {
            DirectoryChange::Create(path, file) => {
                self.files.insert(path.clone(), *file);
            }
            DirectoryChange::Rename(from, to) => self.rename(from, to),
            DirectoryChange::Remove(path) => {
                self.files.remove(path);
            }
            DirectoryChange::MakeDir(path) => {
                for dir in path.ancestors() {
                    self.dirs.insert(dir.to_owned());
                }
            }
            DirectoryChange::RemoveDir(path) => {
                self.files.retain(|file, _| !file.starts_with(path));
                self.dirs.retain(|dir| !dir.starts_with(path));
            }
        }
    }

    fn rename(&mut self, from: &Path, to: &Path) {
        if let Some(file) = self.files.remove(from) {
            self.files.insert(to.to_owned(), file);
            return;
        }
        let moved = |path: &Path| match path.strip_prefix(from) {
            Ok(rest) if rest.as_os_str().is_empty() => to.to_owned(),
            Ok(rest) => to.join(rest),
            Err(_) => path.to_owned(),
        };

        // Paths are ordered by their components, so a directory's contents follow it without a gap.
        let files = self.files.range(from.to_owned()..).map(|(path, _)| path);
        let files = files.take_while(|path| path.starts_with(from));
        let files: Vec<PathBuf> = files.cloned().collect();
        for path in files {
            if let Some(file) = self.files.remove(&path) {
                self.files.insert(moved(&path), file);
            }
        }

        let dirs = self.dirs.range(from.to_owned()..);
        let dirs = dirs.take_while(|path| path.starts_with(from));
        let dirs: Vec<PathBuf> = dirs.cloned().collect();
        for path in dirs {
            self.dirs.remove(&path);
            self.dirs.insert(moved(&path));
        }
    }
}

impl MemoryDisk {
    /// An empty disk that never loses power.
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// A disk with these files on it.
    pub fn from_files(files: MemoryFiles) -> MemoryDisk {
        MemoryDisk {
            state: Rc::new(RefCell::new(files.0)),
        }
    }

    /// Takes all files, leaving every handle to this disk empty.
    pub fn take_files(&self) -> MemoryFiles {
        MemoryFiles(self.state.take())
    }

    /// An empty disk that remembers what was synced, for [`MemoryDisk::lose_power`].
    pub fn with_sync_tracking() -> MemoryDisk {
        let disk = MemoryDisk::default();
        disk.state.borrow_mut().synced = Some(DurableState::default());
        disk
    }

    /// Forgets a random part of what was not synced. Only on a disk made by [`MemoryDisk::with_sync_tracking`].
    pub fn lose_power(&self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut state = self.state.borrow_mut();
        let MemoryDiskState {
            names,
            files,
            synced,
            ..
        } = &mut *state;
        let synced = synced.as_mut().expect("the disk tracks syncs");
        let kept = rng.random_range(0..=synced.pending.len());
        for change in synced.pending.drain(..).take(kept) {
            synced.names.apply(&change);
        }
        *names = synced.names.clone();
        let mut survivors = BTreeMap::new();
        for file in names.files.values() {
            let old = synced.files.get(file).map_or(&[][..], Vec::as_slice);
            let cached = files.get(file).map(|c| c.read(0, c.len));
            let mixed = after_power_loss(old, &cached.unwrap_or_default(), &mut rng);
            survivors.insert(*file, mixed);
        }
        *files = survivors
            .iter()
            .map(|(file, bytes)| (*file, FileContent::from_bytes(bytes)))
            .collect();
        synced.files = survivors;
    }

    /// Simulates a failed sync: the kernel marks the dirty pages clean, and a random part of them is lost. Only for a
    /// disk made by [`MemoryDisk::with_sync_tracking`].
    pub fn drop_unsynced(&self, path: &Path, seed: u64) {
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        let synced = state.synced.as_ref().expect("the disk tracks syncs");
        let Some(file) = state.names.files.get(path) else {
            return;
        };
        let Some(content) = state.files.get_mut(file) else {
            return;
        };
        let old = synced.files.get(file).map_or(&[][..], Vec::as_slice);
        let cached = content.read(0, content.len);
        let kept = mix_sectors(
            cached.len(),
            old,
            &cached,
            &mut SmallRng::seed_from_u64(seed),
        );
        let changed_from = content.changed_from;
        *content = FileContent::from_bytes(&kept);
        content.changed_from = changed_from;
    }

    /// Simulates bit rot by flipping one bit in the synced part of a file. Returns whether there was such a byte.
    pub fn flip_bit(&self, path: &Path, at: usize, bit: u8) -> bool {
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        let Some(file) = state.names.files.get(path) else {
            return false;
        };
        let content = state.files.get_mut(file);
        let Some(content) = content.filter(|c| at < c.changed_from.min(c.len)) else {
            return false;
        };
        let mask = 1 << (bit % 8);
        content.chunks[at / CHUNK_BYTES][at % CHUNK_BYTES] ^= mask;
        let synced = state.synced.as_mut();
        if let Some(kept) = synced.and_then(|synced| synced.files.get_mut(file)) {
            kept[at] ^= mask;
        }
        true
    }

    /// Puts the disk on a volume with this much free space. With `u64::MAX` it never fills up.
    pub fn set_free_bytes(&self, bytes: u64) {
        let mut state = self.state.borrow_mut();
        state.capacity = Some(state.used_bytes().saturating_add(bytes));
    }

    /// Whether the disk can fill up.
    pub fn is_limited(&self) -> bool {
        self.state.borrow().free_bytes() < u64::MAX
    }

    /// Every path of a file, for tests that look at or damage all of them.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.state.borrow().names.files.keys().cloned().collect()
    }

    /// A copy that shares nothing with this disk.
    pub fn fork(&self) -> MemoryDisk {
        let state = self.state.borrow();
        let copy = |content: &FileContent| FileContent::from_bytes(&content.read(0, content.len));
        MemoryDisk {
            state: Rc::new(RefCell::new(MemoryDiskState {
                names: state.names.clone(),
                files: state.files.iter().map(|(f, c)| (*f, copy(c))).collect(),
                next_file: state.next_file,
                capacity: state.capacity,
                synced: state.synced.as_ref().map(|synced| DurableState {
                    names: synced.names.clone(),
                    pending: synced.pending.clone(),
                    files: synced.files.clone(),
                }),
            })),
        }
    }
}

/// What a power loss leaves of a file: each unsynced sector is there or not, and so is the new length.
fn after_power_loss(old: &[u8], new: &[u8], rng: &mut SmallRng) -> Vec<u8> {
    let len = if rng.random() { new.len() } else { old.len() };
    mix_sectors(len, old, new, rng)
}

/// Returns `len` bytes, taking each sector at random from `old` or `new`.
fn mix_sectors(len: usize, old: &[u8], new: &[u8], rng: &mut SmallRng) -> Vec<u8> {
    let mut mixed = vec![0; len];
    for start in (0..len).step_by(SECTOR_BYTES) {
        let end = len.min(start + SECTOR_BYTES);
        let source = if rng.random() { new } else { old };
        let available = source.len().clamp(start, end);
        if available > start {
            mixed[start..available].copy_from_slice(&source[start..available]);
        }
    }
    mixed
}

impl MemoryDiskState {
    fn change(&mut self, change: DirectoryChange) {
        self.names.apply(&change);
        if let Some(synced) = &mut self.synced {
            synced.pending.push(change);
        }
    }

    fn used_bytes(&self) -> u64 {
        let files = self.names.files.values();
        let contents = files.filter_map(|file| self.files.get(file));
        contents.map(|content| content.len as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        match self.capacity {
            None | Some(u64::MAX) => u64::MAX,
            Some(capacity) => capacity.saturating_sub(self.used_bytes()),
        }
    }

    fn file(&self, path: &Path) -> io::Result<u64> {
        let file = self.names.files.get(path).copied();
        file.ok_or_else(|| not_found(path))
    }

    fn content(&self, path: &Path) -> io::Result<&FileContent> {
        self.file(path).map(|file| &self.files[&file])
    }
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("no such file: {}", path.display()),
    )
}

/// Rejects a name that is too long for real file systems.
fn check_name(path: &Path) -> io::Result<()> {
    let len = path.file_name().map_or(0, |name| name.len());
    if len > MAX_NAME_BYTES {
        Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("a name of {len} bytes"),
        ))
    } else {
        Ok(())
    }
}

fn to_usize(position: u64) -> io::Result<usize> {
    usize::try_from(position).map_err(io::Error::other)
}

impl Disk for MemoryDisk {
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let file = match state.names.files.get(path) {
            Some(file) => *file,
            None if at > 0 => return Err(not_found(path)),
            None => {
                check_name(path)?;
                let parent = path.parent().unwrap_or(Path::new(""));
                if !state.names.dirs.contains(parent) {
                    return Err(not_found(path));
                }
                let file = state.next_file;
                state.next_file += 1;
                state.change(DirectoryChange::Create(path.to_owned(), file));
                file
            }
        };
        let free = state.free_bytes();
        let content = state.files.entry(file).or_default();
        let room = free.saturating_add(content.len as u64).saturating_sub(at);
        let fitting = to_usize(room.min(bytes.len() as u64))?;
        content.write(to_usize(at)?, &bytes[..fitting]);
        if fitting < bytes.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn read_at(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        let state = self.state.borrow();
        let content = state.content(path)?;
        Ok(content.read(to_usize(at)?, len))
    }

    fn read_shared(&mut self, path: &Path, at: u64, len: usize) -> io::Result<Bytes> {
        self.read_at(path, at, len)
    }

    fn len(&mut self, path: &Path) -> io::Result<u64> {
        Ok(self.state.borrow().content(path)?.len as u64)
    }

    fn modified_at(&mut self, _path: &Path) -> io::Result<Option<WallTime>> {
        Ok(None)
    }

    fn truncate(&mut self, path: &Path, len: u64) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let file = state.file(path)?;
        let content = state.files.entry(file).or_default();
        content.resize(to_usize(len)?);
        Ok(())
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        let file = state.names.files.get(path).copied();
        if file.is_none() && !state.names.dirs.contains(path) {
            return Err(not_found(path));
        }
        let Some(synced) = &mut state.synced else {
            return Ok(());
        };
        match file {
            Some(file) => {
                let content = state.files.entry(file).or_default();
                let kept = synced.files.entry(file).or_default();
                kept.truncate(content.changed_from);
                let changed = content.read(kept.len(), content.len - kept.len());
                kept.extend_from_slice(&changed);
                content.changed_from = content.len;
            }
            None => {
                // A journal commits in order: one directory's sync covers every change before it.
                for change in synced.pending.drain(..) {
                    synced.names.apply(&change);
                }
            }
        }
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        check_name(to)?;
        let mut state = self.state.borrow_mut();
        if !state.names.files.contains_key(from) && !state.names.dirs.contains(from) {
            return Err(not_found(from));
        }
        state.change(DirectoryChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let file = state.file(path)?;
        state.change(DirectoryChange::Remove(path.to_owned()));
        if state.synced.is_none() {
            state.files.remove(&file);
        }
        Ok(())
    }

    fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        check_name(path)?;
        let mut state = self.state.borrow_mut();
        if !state.names.dirs.contains(path) {
            state.change(DirectoryChange::MakeDir(path.to_owned()));
        }
        Ok(())
    }

    fn remove_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        if !state.names.dirs.contains(path) {
            return Err(not_found(path));
        }
        state.change(DirectoryChange::RemoveDir(path.to_owned()));
        if state.synced.is_none() {
            let MemoryDiskState { names, files, .. } = &mut *state;
            let alive: BTreeSet<u64> = names.files.values().copied().collect();
            files.retain(|file, _| alive.contains(file));
        }
        Ok(())
    }

    fn volume_space(&mut self, path: &Path) -> io::Result<Option<VolumeSpace>> {
        let state = self.state.borrow();
        if state.capacity.is_some() && !state.names.dirs.contains(path) {
            return Err(not_found(path));
        }
        Ok(state.capacity.map(|total_bytes| VolumeSpace {
            total_bytes,
            usable_bytes: state.free_bytes(),
        }))
    }

    fn list(&mut self, path: &Path) -> io::Result<Vec<DirEntryInfo>> {
        let state = self.state.borrow();
        if !state.names.dirs.contains(path) {
            return Err(not_found(path));
        }
        let name_of = |child: &Path| {
            let name = (child.parent() == Some(path)).then(|| child.file_name())??;
            Some(name.to_str()?.to_owned())
        };
        let under = state.names.dirs.range(path.to_owned()..);
        let under = under.take_while(|dir| dir.starts_with(path));
        let dirs = under.filter_map(|dir| {
            let name = name_of(dir)?;
            Some(DirEntryInfo {
                name,
                is_dir: true,
                len: 0,
            })
        });
        let under = state.names.files.range(path.to_owned()..);
        let under = under.take_while(|(file, _)| file.starts_with(path));
        let files = under.filter_map(|(file, number)| {
            let name = name_of(file)?;
            let len = state.files[number].len as u64;
            Some(DirEntryInfo {
                name,
                is_dir: false,
                len,
            })
        });
        let mut entries: Vec<DirEntryInfo> = dirs.chain(files).collect();
        entries.sort();
        Ok(entries)
    }
}
