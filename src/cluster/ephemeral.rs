//! Directories of ephemeral clusters. They are in the system's temporary directory and are deleted with their cluster.
//!
//! A cluster that is killed leaves its directory behind, and the next ephemeral one removes it. The directory's name, its
//! owner and a file in it mark it as ephemeral. Its lock shows whether it is still in use: the system releases the lock
//! when the process ends, however it ends.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use klar_storage::DirLock;
use klar_system::{exact, owner, patiently};

use super::chance;

/// Says that a directory goes with its cluster.
const MARK: &str = ".ephemeral";

/// Where a new one will be.
pub fn new_dir() -> PathBuf {
    let unique = chance::number();
    let name = format!("klar-{}-{unique:016x}", std::process::id());
    std::env::temp_dir().join(name)
}

/// Says that a locked directory is ephemeral.
pub fn mark(dir: &Path) -> io::Result<()> {
    fs::write(dir.join(MARK), b"")
}

/// Has a directory stay that somebody opens by its name: whatever it was, it is theirs.
pub fn keep(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(MARK)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes one. Its hidden files go last, because the next cluster knows by them what it may remove if this is
/// interrupted.
pub fn remove(dir: &Path) {
    // What cannot be removed is in the system's temporary directory anyway.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = entry.path();
        let _ = if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            patiently(|| fs::remove_dir_all(exact(&path)))
        } else {
            patiently(|| fs::remove_file(exact(&path)))
        };
    }
    let _ = patiently(|| fs::remove_dir_all(exact(dir)));
}

/// Removes those beside `own` whose clusters were killed.
pub fn remove_left_behind(own: &Path) {
    let Some(beside) = own.parent() else {
        return;
    };
    for entry in fs::read_dir(beside).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_named = entry.file_name().to_str().is_some_and(is_name);
        if is_named && path != own && is_ours(&path, own) {
            // Held while it is removed, so that nobody else begins to.
            let lock = DirLock::of_the_dead(&path);
            if lock.is_some() {
                remove(&path);
            }
        }
    }
}

/// Whether [`new_dir`] could have called it so.
fn is_name(name: &str) -> bool {
    let numbers = name.strip_prefix("klar-").and_then(|n| n.split_once('-'));
    numbers.is_some_and(|(process, unique)| {
        process.parse::<u32>().is_ok()
            && unique.len() == 16
            && unique.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Whether it is a directory of the same user, no link to one, and marked.
fn is_ours(dir: &Path, own: &Path) -> bool {
    let (Ok(its), Ok(owns)) = (fs::symlink_metadata(dir), fs::symlink_metadata(own)) else {
        return false;
    };
    its.is_dir() && owner(&its) == owner(&owns) && dir.join(MARK).is_file()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_dead_ephemeral_cluster_left_is_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let at = |number: u32| {
            temporary
                .path()
                .join(format!("klar-{number}-00000000000000ff"))
        };
        let with_records = |dir: &Path| fs::create_dir_all(dir.join("broker-1/t-0")).unwrap();
        let [own, dead, living, kept, never_locked] = [1, 2, 3, 4, 5].map(at);
        let other = temporary.path().join("klar-data");
        for dir in [&own, &dead, &living, &kept, &never_locked, &other] {
            with_records(dir);
            mark(dir).unwrap();
        }
        for dir in [&own, &dead, &kept, &other] {
            drop(DirLock::take(dir).unwrap());
        }
        keep(&kept).unwrap();
        keep(&kept).unwrap();
        let _lock = DirLock::take(&living).unwrap();
        remove_left_behind(&own);
        assert!(!dead.exists());
        for dir in [&own, &living, &kept, &never_locked, &other] {
            assert!(dir.join("broker-1/t-0").exists(), "{}", dir.display());
        }
        assert!(is_name(new_dir().file_name().unwrap().to_str().unwrap()));
    }
}
