//! Local sockets that only their owner may open: named pipes.

use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::{FromRawHandle as _, IntoRawHandle as _, OwnedHandle};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};
use windows_sys::Win32::Foundation::{ERROR_PIPE_BUSY, INVALID_HANDLE_VALUE};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_FIRST_PIPE_INSTANCE, FILE_FLAG_OVERLAPPED, PIPE_ACCESS_DUPLEX,
    SECURITY_IDENTIFICATION,
};
use windows_sys::Win32::System::Pipes::{
    CreateNamedPipeW, PIPE_REJECT_REMOTE_CLIENTS, PIPE_TYPE_BYTE, PIPE_UNLIMITED_INSTANCES,
};

use super::this_user::OnlyThisUser;
use super::wide;

/// Buffer of a pipe in each direction, bytes.
const BUFFER_BYTES: u32 = 64 * 1024;
/// How often a client retries while the pipe is busy, and the delay between tries.
const MAX_CLEANUP_ATTEMPTS: u32 = 100;
const BETWEEN_TRIES: Duration = Duration::from_millis(20);

pub type LocalClient = std::fs::File;
pub type LocalStream = NamedPipeServer;

#[derive(Debug)]
pub struct LocalListener {
    path: PathBuf,
    /// The pipe instance for the first client. It is created immediately, so that no other process can take its name.
    first: RefCell<Option<OwnedHandle>>,
}

#[derive(Debug)]
pub struct LocalAcceptor {
    path: PathBuf,
    user: OnlyThisUser,
    next: NamedPipeServer,
}

/// Named pipes are not in the file system, so the preferred path is ignored.
pub fn local_paths(_: &Path) -> Vec<PathBuf> {
    static OPENED: AtomicU32 = AtomicU32::new(0);
    let number = OPENED.fetch_add(1, Ordering::Relaxed);
    vec![format!(r"\\.\pipe\klar-{}-{number}", std::process::id()).into()]
}

/// Only the listener's user can open its pipe.
pub fn share_with_listener(_file: &Path, _socket: &Path) -> io::Result<()> {
    Ok(())
}

/// The server may identify the client, but not impersonate it.
pub fn connect(path: &Path) -> io::Result<LocalClient> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    options.security_qos_flags(SECURITY_IDENTIFICATION);
    for _ in 0..MAX_CLEANUP_ATTEMPTS {
        match options.open(path) {
            Err(error) if error.raw_os_error() == Some(ERROR_PIPE_BUSY.cast_signed()) => {
                std::thread::sleep(BETWEEN_TRIES);
            }
            opened => return opened,
        }
    }
    options.open(path)
}

impl LocalListener {
    pub fn bind(path: &Path) -> io::Result<LocalListener> {
        let user = OnlyThisUser::new()?;
        let name = wide(path.as_os_str());
        // SAFETY: the name ends with a zero, and the attributes live as long as `user`.
        let pipe = unsafe {
            CreateNamedPipeW(
                name.as_ptr(),
                PIPE_ACCESS_DUPLEX | FILE_FLAG_OVERLAPPED | FILE_FLAG_FIRST_PIPE_INSTANCE,
                PIPE_TYPE_BYTE | PIPE_REJECT_REMOTE_CLIENTS,
                PIPE_UNLIMITED_INSTANCES,
                BUFFER_BYTES,
                BUFFER_BYTES,
                0,
                &user.attributes(),
            )
        };
        if pipe == INVALID_HANDLE_VALUE {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the pipe was just made, and nobody else has its handle.
        let first = Some(unsafe { OwnedHandle::from_raw_handle(pipe) });
        Ok(LocalListener {
            path: path.to_owned(),
            first: first.into(),
        })
    }

    /// Can be called only once, because the first pipe instance moves into the acceptor.
    pub fn acceptor(&self) -> io::Result<LocalAcceptor> {
        let first = self.first.take().ok_or(io::ErrorKind::NotConnected)?;
        // SAFETY: it is a pipe that was made for overlapped operations.
        let next = unsafe { NamedPipeServer::from_raw_handle(first.into_raw_handle()) }?;
        Ok(LocalAcceptor {
            path: self.path.clone(),
            user: OnlyThisUser::new()?,
            next,
        })
    }
}

impl LocalAcceptor {
    pub async fn accept(&mut self) -> io::Result<LocalStream> {
        self.next.connect().await?;
        let mut attributes = self.user.attributes();
        let attributes = std::ptr::from_mut(&mut attributes).cast();
        // SAFETY: the attributes outlive the call.
        let next = unsafe {
            ServerOptions::new().create_with_security_attributes_raw(&self.path, attributes)
        }?;
        Ok(std::mem::replace(&mut self.next, next))
    }
}
