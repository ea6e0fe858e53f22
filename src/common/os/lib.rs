//! Everything that differs between operating systems: files, ports, signals, child processes, the console, the mouse
//! pointer, the keyring, App Nap, the owners of TCP connections, and the socket of `klar ctl`.
//!
//! `unix` and `windows` offer the same functions with the same guarantees. The Unix functions document them, and the
//! Windows ones document only what differs. No other crate uses an operating system's interfaces directly.
//!
//! Windows can neither truncate nor delete a memory-mapped file, so klar reads files there instead of mapping them.

#[cfg(feature = "window")]
mod app_nap;
mod file_stamp;
#[cfg(feature = "window")]
mod keyring;
mod peers;
mod program_names;
#[cfg(any(windows, test))]
mod program_search;
mod socket_owners;
mod tcp;
#[cfg(unix)]
mod unix;
mod user_files;
#[cfg(windows)]
mod windows;

#[cfg(feature = "window")]
pub use app_nap::disable_app_nap;
pub use file_stamp::FileStamp;
#[cfg(feature = "window")]
pub use keyring::DesktopKeyring;
pub use peers::AdmittedPeers;
pub use program_names::ProgramName;
pub use socket_owners::{
    SocketEnds, SocketOwner, boot_id, has_exited, process_start, running_program, socket_owners,
};
pub use tcp::{check_no_listener, connect_tcp};
pub use this::files::{
    HeldDirectory, MAPS_FILES, absolute, forbid_deletion, make_private_dir, owner, quick_sync_path,
    read_at, restrict_to_owner, retry_if_busy, sync_path, verbatim_path, volume, write_all_at,
};
pub use this::local::{
    LocalAcceptor, LocalClient, LocalListener, LocalStream, connect, local_paths,
    share_with_listener,
};
#[cfg(feature = "window")]
pub use this::pointer::ScreenPointer;
pub use this::process::{
    PORT_RESERVATION, StopSignals, bind, disable_connect_retries, exit_immediately,
    keep_freed_buffers, leave_own_console, open_files, outlive_terminal, raise_open_files,
    shows_colours, thread_cpu_time, without_console,
};
pub use this::process_tree::{ProcessTree, program_command, shell_command};
#[cfg(unix)]
use unix as this;
pub use user_files::{AtomicFile, open_regular, read_regular, with_path};
#[cfg(windows)]
use windows as this;

/// Whether a power loss can take what [`quick_sync_path`] has synced, until the next [`sync_path`] of any file on that
/// drive. On macOS, `fsync` only hands the bytes to the drive, and flushing its cache can take 20 ms.
pub const QUICK_SYNC_LEAVES_DRIVE_CACHE: bool = cfg!(target_os = "macos");

/// Whether an error says that this process or the system has no file descriptor left.
pub fn is_out_of_descriptors(error: &std::io::Error) -> bool {
    // WSAEMFILE, and ENFILE and EMFILE, which have the same numbers on Linux and macOS.
    let codes: &[i32] = if cfg!(windows) { &[10_024] } else { &[23, 24] };
    error
        .raw_os_error()
        .is_some_and(|code| codes.contains(&code))
}

/// The size of a volume in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeCapacity {
    pub total: u64,
    /// What this process may still write.
    pub usable: u64,
}

/// How a port is reserved against other programs while nothing listens on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortReservation {
    /// By a bound socket that stays open alongside the listening one.
    Alongside,
    /// By a bound socket whenever none is listening, because two sockets cannot share a port.
    WhileClosed,
    /// Not at all, because a bound socket would block our own listener too.
    Never,
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn a_thread_counts_only_its_own_cpu_time() {
        let work = std::time::Duration::from_millis(100);
        while thread_cpu_time() < work {}

        let of_new_thread = std::thread::spawn(thread_cpu_time).join().unwrap();
        assert!(of_new_thread < work);
    }

    #[test]
    fn bytes_are_read_and_written_at_an_offset() {
        let file = tempfile::tempfile().unwrap();
        write_all_at(&file, b"records", 3).unwrap();
        write_all_at(&file, b"R", 3).unwrap();
        let mut read = [7; 12];
        assert_eq!(read_at(&file, &mut read, 2).unwrap(), 8);
        assert_eq!(&read[..9], b"\0Records\x07");
        assert_eq!(read_at(&file, &mut read, 10).unwrap(), 0, "behind its end");
    }

    #[test]
    fn files_and_directories_are_synced_and_missing_ones_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, b"x").unwrap();
        for sync in [sync_path, quick_sync_path] {
            sync(&file).unwrap();
            sync(dir.path()).unwrap();
            let gone = sync(&dir.path().join("gone")).unwrap_err();
            assert_eq!(gone.kind(), std::io::ErrorKind::NotFound);
        }
    }

    /// Windows treats some names as devices, even with an extension, unless the path is verbatim.
    #[test]
    fn device_names_work_as_directory_names() {
        let home = tempfile::tempdir().unwrap();
        for name in [
            "con.orders-0",
            "nul.x-0",
            "aux",
            "com1.a-0",
            "ends.with-dot.",
        ] {
            let dir = home.path().join(name);
            std::fs::create_dir_all(verbatim_path(&dir)).unwrap();
            std::fs::write(verbatim_path(&dir.join("nul")), b"x").unwrap();
            let listed = std::fs::read_dir(verbatim_path(home.path())).unwrap();
            let mut listed = listed.map(|entry| entry.unwrap().file_name());
            assert!(listed.any(|listed| listed == name), "{name}");
            std::fs::remove_dir_all(verbatim_path(&dir)).unwrap();
        }
    }

    #[test]
    fn a_private_directory_is_made_with_its_parents_and_left_as_it_is() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("a/b");
        make_private_dir(&dir).unwrap();
        std::fs::write(dir.join("file"), b"x").unwrap();
        make_private_dir(&dir).unwrap();
        assert!(dir.join("file").exists());
        let below_a_file = make_private_dir(&dir.join("file/c"));
        assert!(below_a_file.is_err());
    }

    #[test]
    fn local_socket_accepts_one_client_after_another() {
        let dir = tempfile::tempdir().unwrap();
        let path = local_paths(&dir.path().join("socket")).remove(0);
        let listener = LocalListener::bind(&path).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let mut acceptor = {
            let _entered = runtime.enter();
            listener.acceptor().unwrap()
        };
        let asked = std::thread::spawn({
            let path = path.clone();
            move || {
                for n in 0..3_u8 {
                    let mut client = connect(&path).unwrap();
                    client.write_all(&[n]).unwrap();
                    let mut answer = Vec::new();
                    client.read_to_end(&mut answer).unwrap();
                    assert_eq!(answer, [n; 1000]);
                }
            }
        });
        runtime.block_on(async {
            for _ in 0..3 {
                let mut stream = acceptor.accept().await.unwrap();
                let n = stream.read_u8().await.unwrap();
                stream.write_all(&[n; 1000]).await.unwrap();
            }
        });
        // A dropped pipe closes only while the runtime runs, and the client reads until then.
        let joined = runtime.spawn_blocking(|| asked.join().unwrap());
        runtime.block_on(joined).unwrap();
        drop((acceptor, listener, runtime));
        assert_eq!(
            connect(&path).unwrap_err().kind(),
            std::io::ErrorKind::NotFound
        );
    }
}
