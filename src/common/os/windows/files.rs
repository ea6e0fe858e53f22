//! Files and directories.

use std::borrow::Cow;
use std::ffi::OsString;
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf, Prefix};
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_DELETE_PENDING, ERROR_DIR_NOT_EMPTY, ERROR_SHARING_VIOLATION,
};
use windows_sys::Win32::Storage::FileSystem::{
    CreateDirectoryW, FILE_FLAG_BACKUP_SEMANTICS, FILE_SHARE_READ, FILE_SHARE_WRITE,
    GetDiskFreeSpaceExW,
};

use super::this_user::OnlyThisUser;
use super::wide;
use crate::VolumeCapacity;

/// Windows can neither truncate nor remove a file that is partly mapped.
pub const MAPS_FILES: bool = false;

/// How long [`retry_if_busy`] waits before each retry.
const WAITS_MS: [u64; 10] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 256];

/// This moves the file's cursor, which klar does not use.
pub fn read_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.seek_read(buffer, at)
}

pub fn write_all_at(file: &File, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.seek_write(bytes, at) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = &bytes[written..];
                at += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// NTFS syncs a directory that is open for writing. Other file systems refuse, so their entries are only as durable as
/// they make them.
pub fn sync_path(path: &Path) -> io::Result<()> {
    let path = verbatim_path(path);
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    options.custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(&path).and_then(|file| file.sync_all()) {
        Err(_) if path.is_dir() => Ok(()),
        synced => synced,
    }
}

/// By default, `std` also shares the right to delete.
pub fn forbid_deletion(options: &mut OpenOptions) {
    options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
}

pub fn quick_sync_path(path: &Path) -> io::Result<()> {
    sync_path(path)
}

/// Windows has no stable interface in `std` for a directory's identity, so a replaced one is not recognized.
pub struct HeldDirectory;

impl HeldDirectory {
    pub fn open(_path: &Path) -> io::Result<HeldDirectory> {
        Ok(HeldDirectory)
    }

    pub fn is_replaced_at(&self, _path: &Path) -> bool {
        false
    }
}

/// Without the prefix added here, Windows takes `con.orders-0` for a device and drops dots at the end of a name.
pub fn verbatim_path(path: &Path) -> Cow<'_, Path> {
    let Some(Component::Prefix(prefix)) = path.components().next() else {
        return Cow::Borrowed(path);
    };
    let mut begin = OsString::from(r"\\?\");
    match prefix.kind() {
        Prefix::Disk(_) if path.has_root() => begin.push(prefix.as_os_str()),
        Prefix::UNC(server, share) => {
            begin.push("UNC\\");
            begin.push(server);
            begin.push("\\");
            begin.push(share);
        }
        _ => return Cow::Borrowed(path),
    }
    begin.push("\\");
    let mut verbatim = PathBuf::from(begin);
    verbatim.extend(path.components().skip(2));
    Cow::Owned(verbatim)
}

/// Omits the prefix of [`verbatim_path`], which other programs do not understand.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    std::path::absolute(path)
}

/// Windows cannot rename an open file or a directory that contains one. Virus scanners and indexers briefly open every
/// new file.
pub fn retry_if_busy<T>(mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let in_the_way = [
        ERROR_ACCESS_DENIED,
        ERROR_SHARING_VIOLATION,
        ERROR_DELETE_PENDING,
        ERROR_DIR_NOT_EMPTY,
    ];
    for wait in WAITS_MS {
        let done = act();
        let code = done.as_ref().err().and_then(io::Error::raw_os_error);
        if !code.is_some_and(|code| in_the_way.contains(&code.cast_unsigned())) {
            return done;
        }
        std::thread::sleep(Duration::from_millis(wait));
    }
    act()
}

pub fn volume(path: &Path) -> io::Result<VolumeCapacity> {
    let (mut total, mut usable) = (0, 0);
    let path = wide(verbatim_path(path).as_os_str());
    // SAFETY: the path ends with a zero, and the numbers outlive the call.
    let known = unsafe {
        GetDiskFreeSpaceExW(path.as_ptr(), &mut usable, &mut total, std::ptr::null_mut())
    };
    match known {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(VolumeCapacity { total, usable }),
    }
}

/// The system and administrators may enter it, too.
pub fn make_private_dir(dir: &Path) -> io::Result<()> {
    let dir = absolute(dir)?;
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    if missing.is_empty() && !dir.is_dir() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    let user = OnlyThisUser::new()?;
    for dir in missing.into_iter().rev() {
        let path = wide(verbatim_path(dir).as_os_str());
        // SAFETY: the path ends with a zero, and the attributes live as long as `user`.
        if unsafe { CreateDirectoryW(path.as_ptr(), &user.attributes()) } == 0 {
            let error = io::Error::last_os_error();
            // Another program may have created it first.
            if error.kind() != io::ErrorKind::AlreadyExists {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// A file inherits its permissions from a directory that [`make_private_dir`] has created.
pub fn restrict_to_owner(_: &Path) -> io::Result<()> {
    Ok(())
}

/// klar compares only files in temporary directories, and on Windows each user has their own.
pub fn owner(_: &Metadata) -> u32 {
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_taken_as_it_is_once_it_begins_at_a_volume() {
        let check = |path: &str, expected: &str| {
            assert_eq!(verbatim_path(Path::new(path)), Path::new(expected))
        };
        check(r"C:\data/broker-1\nul.x-0", r"\\?\C:\data\broker-1\nul.x-0");
        check(r"\\nas\klar\data", r"\\?\UNC\nas\klar\data");
        check(r"\\?\C:\data", r"\\?\C:\data");
        check(r"data\broker-1", r"data\broker-1");
        check(r"C:data", r"C:data");
    }
}
