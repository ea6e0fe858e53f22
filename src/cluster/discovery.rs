//! The list of this user's running clusters, for `klar attach` and `klar ctl`.
//!
//! Each cluster has two files in a private directory: `NAME.lock`, which it keeps locked, and `NAME.json`, which it
//! writes afterwards. The system releases the lock however the process ends, and the next reader removes the entry.
//! There are two files because Windows lets no other process read a locked one.
//!
//! The list is in `/tmp`, where test runners with another home find it too. macOS deletes files there after three days,
//! so a cluster that the program runs on lasting data has a second entry in the user's own directory.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use klar_os::{make_private_dir, open_regular, owner, read_regular, with_path};
use klar_source::locations::default_data_dir;
use serde::{Deserialize, Serialize};

use crate::entropy;

/// Names another parent for the private directory. Only processes with the same value find each other.
const PARENT_VARIABLE: &str = "KLAR_DISCOVERY_DIR";
const MAX_ENTRIES: usize = 4096;
const MAX_ENTRY_BYTES: usize = 64 * 1024;

static MAY_REGISTER_IN_HOME: AtomicBool = AtomicBool::new(false);

/// Lets the clusters of this process add their second entry. A program that embeds klar leaves the user's home alone.
pub fn allow_entries_in_home() {
    MAY_REGISTER_IN_HOME.store(true, Ordering::Relaxed);
}

/// A cluster of this user that is running on this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunningCluster {
    pub pid: u32,
    pub data_dir: PathBuf,
    /// The brokers that the cluster started with.
    pub bootstrap: String,
    pub version: String,
    pub started: SystemTime,
}

/// The contents of `NAME.json`.
#[derive(Serialize, Deserialize)]
struct ListedCluster {
    #[serde(flatten)]
    cluster: RunningCluster,
    /// Its [`parent_dir`], which only the second entry needs.
    #[serde(default)]
    parent: PathBuf,
}

/// Returns this user's running clusters, the oldest first.
pub fn running_clusters() -> Vec<RunningCluster> {
    let parent = parent_dir();
    let mut listed = match private_dir(&parent) {
        Ok(dir) => read_and_prune(&dir),
        Err(error) => {
            tracing::warn!("cannot list the running clusters: {error}");
            Vec::new()
        }
    };
    let lasting = lasting_dir().map_or_else(Vec::new, |dir| read_and_prune(&dir));
    listed.extend(lasting.into_iter().filter(|entry| entry.parent == parent));

    let mut clusters = Vec::from_iter(listed.into_iter().map(|entry| entry.cluster));
    clusters.sort_by(|a, b| (a.started, a.pid, &a.data_dir).cmp(&(b.started, b.pid, &b.data_dir)));
    clusters.dedup();
    clusters
}

/// A cluster's entry in a list. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct DiscoveryEntry {
    path: PathBuf,
    lock: File,
}

impl DiscoveryEntry {
    /// Adds a cluster to the lists. A failure is only logged, because the cluster works without an entry.
    pub(crate) fn register(
        data_dir: &Path,
        bootstrap: &str,
        keeps_data: bool,
    ) -> Vec<DiscoveryEntry> {
        let cluster = RunningCluster {
            pid: std::process::id(),
            data_dir: data_dir.to_owned(),
            bootstrap: bootstrap.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started: SystemTime::now(),
        };
        let listed = ListedCluster {
            cluster,
            parent: parent_dir(),
        };

        let temporary = private_dir(&listed.parent)
            .and_then(|dir| DiscoveryEntry::create(&dir, &listed).map_err(with_path(&dir)))
            .inspect_err(|error| tracing::info!("`klar attach` cannot list this cluster: {error}"));
        let mut entries = Vec::from_iter(temporary);

        if keeps_data
            && MAY_REGISTER_IN_HOME.load(Ordering::Relaxed)
            && !is_temporary(data_dir)
            && let Some(dir) = lasting_dir()
        {
            // A container often has no home that it may write to.
            let lasting = make_private_dir(&dir)
                .and_then(|()| DiscoveryEntry::create(&dir, &listed))
                .inspect_err(|error| tracing::debug!("cannot write to {}: {error}", dir.display()));
            entries.extend(lasting);
        }
        entries
    }

    fn create(dir: &Path, listed: &ListedCluster) -> io::Result<DiscoveryEntry> {
        // Stale entries would otherwise pile up for a user who never lists the clusters.
        read_and_prune(dir);

        let path = dir.join(format!("{:016x}.json", entropy::random_u64()));
        let lock = File::create_new(path.with_extension("lock"))?;
        let entry = DiscoveryEntry { path, lock };
        entry.lock.try_lock()?;
        fs::write(&entry.path, serde_json::to_vec(listed)?)?;
        Ok(entry)
    }
}

impl Drop for DiscoveryEntry {
    fn drop(&mut self) {
        remove_entry(&self.path);
    }
}

fn remove_entry(path: &Path) {
    // Another reader may have removed the files already.
    let _ = fs::remove_file(path.with_extension("lock"));
    let _ = fs::remove_file(path);
}

/// Such a data directory, which is what tests use, lasts no longer than the first entry.
fn is_temporary(data_dir: &Path) -> bool {
    match (data_dir.canonicalize(), std::env::temp_dir().canonicalize()) {
        (Ok(data_dir), Ok(temporary)) => data_dir.starts_with(temporary),
        _ => false,
    }
}

/// The list that no system cleans.
fn lasting_dir() -> Option<PathBuf> {
    Some(default_data_dir()?.with_file_name("klar-running"))
}

/// The parent is `/tmp` where that exists, because test runners change `TMPDIR`, `HOME` and `XDG_RUNTIME_DIR`.
fn parent_dir() -> PathBuf {
    let fixed = Path::new("/tmp");
    match std::env::var_os(PARENT_VARIABLE) {
        Some(dir) if !dir.is_empty() => dir.into(),
        _ if fixed.is_absolute() && fixed.is_dir() => fixed.into(),
        _ => std::env::temp_dir(),
    }
}

/// Returns this user's directory in `parent`. Anyone could have created it, so it must have the owner and the
/// permissions that a new private directory gets there, and must not be a link.
fn private_dir(parent: &Path) -> io::Result<PathBuf> {
    let create = |dir: &Path| {
        let metadata = make_private_dir(dir).and_then(|()| fs::symlink_metadata(dir));
        metadata.map_err(with_path(dir))
    };
    let probe = parent.join(format!(".klar-{:016x}", entropy::random_u64()));
    let expected = create(&probe)?;
    fs::remove_dir(&probe).map_err(with_path(&probe))?;
    let dir = parent.join(format!("klar-running-{}", owner(&expected)));
    let found = create(&dir)?;
    let is_own = found.is_dir() && owner(&found) == owner(&expected);
    if is_own && found.permissions() == expected.permissions() {
        return Ok(dir);
    }
    Err(io::Error::other(format!(
        "{} is not a private directory of this user; remove it, or set {PARENT_VARIABLE}",
        dir.display()
    )))
}

/// Reads the entries of running clusters and removes those of killed ones.
fn read_and_prune(dir: &Path) -> Vec<ListedCluster> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files
        .map(|file| file.path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "json"))
        .take(MAX_ENTRIES)
        .filter_map(|path| read_if_running(&path))
        .collect()
}

fn read_if_running(path: &Path) -> Option<ListedCluster> {
    // Readers take a shared lock, so that they do not mistake each other for the cluster.
    match open_regular(&path.with_extension("lock")).map(|file| file.try_lock_shared()) {
        Ok(Err(TryLockError::WouldBlock)) => {
            return serde_json::from_slice(&read_regular(path, MAX_ENTRY_BYTES).ok()?).ok();
        }
        Ok(Ok(())) => remove_entry(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => remove_entry(path),
        Ok(Err(TryLockError::Error(_))) | Err(_) => {}
    }
    None
}
