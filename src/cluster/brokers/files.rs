//! Lists the files of a broker that is down, without modifying them.
//!
//! File contents are read only to find where a log ends. An unreadable file is listed with an error message, and the
//! listing continues.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use klar_base::ids::{BrokerId, Offset};
use klar_model::{
    BrokerFile, BrokerFiles, DIRECTORIES_LISTED, DIRECTORY_FILES_LISTED, DirectoryFiles,
    FILES_LISTED, FileKind,
};
use klar_os::verbatim_path;
use klar_storage::{RealDisk, read_log_extent};

/// Lists a broker's directory, up to the listing limits.
pub fn list_broker_files(broker: BrokerId, dir: &Path) -> BrokerFiles {
    let mut listing = BrokerFiles {
        broker,
        dir: dir.display().to_string(),
        directories: Vec::new(),
        left_out: 0,
        trouble: None,
    };
    let mut remaining = FILES_LISTED;
    let (own, names) = match list_directory(dir, String::new(), &mut remaining) {
        Ok(read) => read,
        Err(error) => {
            listing.trouble = Some(error_message(dir, &error));
            return listing;
        }
    };
    listing.directories.push(own);
    let within = names.len().min(DIRECTORIES_LISTED);
    listing.left_out = (names.len() - within) as u64;
    for name in names.into_iter().take(within) {
        let path = dir.join(&name);
        let directory = match list_directory(&path, name.clone(), &mut remaining) {
            Ok((directory, _)) => directory,
            Err(error) => DirectoryFiles {
                trouble: Some(error_message(Path::new(&name), &error)),
                ..empty_directory(name.clone())
            },
        };
        listing.directories.push(directory);
    }
    listing
}

fn empty_directory(name: String) -> DirectoryFiles {
    DirectoryFiles {
        name,
        bytes: 0,
        files: Vec::new(),
        left_out: 0,
        trouble: None,
    }
}

/// One directory's files, and the names of the directories in it.
fn list_directory(
    dir: &Path,
    name: String,
    remaining: &mut usize,
) -> io::Result<(DirectoryFiles, Vec<String>)> {
    let (mut names, mut directories) = (BTreeMap::new(), Vec::new());
    for entry in std::fs::read_dir(verbatim_path(dir))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Symbolic links are not followed: their targets do not belong to the broker.
        match std::fs::symlink_metadata(entry.path()) {
            Ok(metadata) if metadata.is_dir() => directories.push(name),
            Ok(metadata) => drop(names.insert(name, Ok(metadata.len()))),
            Err(error) => drop(names.insert(name, Err(error))),
        }
    }
    directories.sort();
    let mut listing = empty_directory(name);
    listing.bytes = names.values().flatten().sum();
    let listed = names.len().min(DIRECTORY_FILES_LISTED).min(*remaining);
    *remaining -= listed;
    listing.left_out = (names.len() - listed) as u64;
    listing.files = names
        .into_iter()
        .take(listed)
        .map(|(name, len)| describe_file(name, len))
        .collect();
    fill_end_offsets(dir, &mut listing);
    Ok((listing, directories))
}

fn describe_file(name: String, len: io::Result<u64>) -> BrokerFile {
    let kind = FileKind::from_name(&name);
    let base = name.split('.').next().and_then(|base| base.parse().ok());
    let base = base.filter(|_| kind == FileKind::Segment).map(Offset);
    let trouble = len.as_ref().err();
    BrokerFile {
        kind,
        bytes: *len.as_ref().unwrap_or(&0),
        offsets: base.map(|base| (base, None)),
        trouble: trouble.map(|error| error_message(Path::new(&name), error)),
        name,
    }
}

/// Sets each segment's end offset: the base offset of the next segment or, for the last one, the end of its complete
/// batches.
fn fill_end_offsets(dir: &Path, listing: &mut DirectoryFiles) {
    let mut next = None;
    let all_listed = listing.left_out == 0;
    let segments = listing.files.iter_mut().rev();
    for file in segments.filter(|file| file.kind == FileKind::Segment) {
        let Some((base, end)) = &mut file.offsets else {
            continue;
        };
        *end = next;
        if next.is_none() && all_listed {
            match read_log_extent(&mut RealDisk::default(), dir) {
                Ok(log) => *end = Some(log.log_end),
                Err(error) => file.trouble = Some(error_message(Path::new(&file.name), &error)),
            }
        }
        next = Some(*base);
    }
}

fn error_message(path: &Path, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => format!("{} does not exist.", path.display()),
        io::ErrorKind::PermissionDenied => {
            format!("klar has no permission to read {}.", path.display())
        }
        _ => format!("{} cannot be read: {error}.", path.display()),
    }
}

#[cfg(test)]
mod tests {
    use klar_protocol::records::BatchBuilder;

    use super::*;

    fn segment(records: i64) -> Vec<u8> {
        let mut batch = BatchBuilder::new();
        for n in 0..records {
            batch.push(n, None, Some(b"v"), &[]);
        }
        batch.build().unwrap()
    }

    fn named<'a>(files: &'a BrokerFiles, name: &str) -> &'a DirectoryFiles {
        let mut all = files.directories.iter();
        all.find(|one| one.name == name).unwrap()
    }

    #[test]
    fn every_file_is_listed_with_its_kind() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("orders-0");
        std::fs::create_dir(&log).unwrap();
        std::fs::write(dir.path().join("clean-stop"), b"12345").unwrap();
        std::fs::write(log.join("00000000000000000000.log"), segment(3)).unwrap();
        std::fs::write(log.join("00000000000000000000.index"), b"1234").unwrap();
        std::fs::write(log.join("00000000000000000003.log"), b"").unwrap();
        let files = list_broker_files(BrokerId(2), dir.path());
        assert_eq!((files.trouble.as_ref(), files.count()), (None, 4));
        let own = named(&files, "");
        assert_eq!((own.files[0].kind, own.bytes), (FileKind::CleanStop, 5));
        let listed = &named(&files, "orders-0").files;
        let listed: Vec<_> = listed.iter().map(|f| (f.kind, f.offsets)).collect();
        assert_eq!(
            listed,
            [
                (FileKind::OffsetIndex, None),
                (FileKind::Segment, Some((Offset(0), Some(Offset(3))))),
                (FileKind::Segment, Some((Offset(3), Some(Offset(3))))),
            ]
        );
    }

    /// Creating symbolic links on Windows needs a privilege that few users have.
    #[cfg(unix)]
    #[test]
    fn missing_or_unreadable_files_get_an_error_message() {
        let dir = tempfile::tempdir().unwrap();
        let gone = dir.path().join("broker-9");
        let files = list_broker_files(BrokerId(9), &gone);
        let said = files.trouble.unwrap();
        assert_eq!(said, format!("{} does not exist.", gone.display()));
        // A segment that cannot be read: a link that leads nowhere.
        let log = dir.path().join("t-0");
        std::fs::create_dir(&log).unwrap();
        let broken = log.join("00000000000000000000.log");
        std::os::unix::fs::symlink(dir.path().join("nowhere"), &broken).unwrap();
        std::fs::write(log.join("leader-epoch-checkpoint"), b"1").unwrap();
        let files = list_broker_files(BrokerId(1), dir.path());
        let listed = &named(&files, "t-0").files;
        assert_eq!(listed.len(), 2, "the other one is listed all the same");
        let said = listed[0].trouble.as_deref();
        assert_eq!(said, Some("00000000000000000000.log does not exist."));
        assert_eq!(listed[1].trouble, None);
    }

    #[test]
    fn huge_directory_is_truncated_and_the_rest_counted() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("t-0");
        std::fs::create_dir(&log).unwrap();
        for n in 0..DIRECTORY_FILES_LISTED + 7 {
            std::fs::write(log.join(format!("file-{n:04}")), b"ab").unwrap();
        }
        let files = list_broker_files(BrokerId(1), dir.path());
        let left = named(&files, "t-0");
        assert_eq!(left.files.len(), DIRECTORY_FILES_LISTED);
        assert_eq!(left.left_out, 7);
        assert_eq!(left.bytes, 2 * (DIRECTORY_FILES_LISTED as u64 + 7));
        assert_eq!(files.count(), DIRECTORY_FILES_LISTED as u64 + 7);
    }
}
