//! Local sockets that only their owner may open: Unix domain sockets.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// The longest socket path that works on every system.
const MAX_PATH_BYTES: usize = 100;

/// The client's end of a connection.
pub type LocalClient = std::os::unix::net::UnixStream;
/// The server's end of a connection.
pub type LocalStream = tokio::net::UnixStream;

/// A bound local socket. Dropping it removes the socket.
#[derive(Debug)]
pub struct LocalListener {
    listener: std::os::unix::net::UnixListener,
    path: PathBuf,
}

/// Accepts connections on a local socket.
#[derive(Debug)]
pub struct LocalAcceptor(tokio::net::UnixListener);

/// Returns `preferred` if a socket can be created there, and otherwise a path in the temporary directory.
pub fn local_path(preferred: &Path) -> PathBuf {
    static NEXT_FALLBACK: AtomicU32 = AtomicU32::new(0);
    if preferred.as_os_str().len() <= MAX_PATH_BYTES {
        return preferred.to_owned();
    }
    let number = NEXT_FALLBACK.fetch_add(1, Ordering::Relaxed);
    std::env::temp_dir().join(format!("klar-{}-{number}.sock", std::process::id()))
}

/// Connects to the socket at `path`.
pub fn connect(path: &Path) -> io::Result<LocalClient> {
    LocalClient::connect(path)
}

impl LocalListener {
    /// Listens at a path from [`local_path`], replacing a stale socket. It binds under another name first, so that the
    /// socket never exists there with wider permissions.
    pub fn bind(path: &Path) -> io::Result<LocalListener> {
        let unfinished = path.with_extension("new");
        for old in [path, &unfinished] {
            match std::fs::remove_file(old) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let listener = std::os::unix::net::UnixListener::bind(&unfinished)?;
        listener.set_nonblocking(true)?;
        std::fs::set_permissions(&unfinished, std::fs::Permissions::from_mode(0o600))?;
        std::fs::rename(&unfinished, path)?;
        let path = path.to_owned();
        Ok(LocalListener { listener, path })
    }

    /// Starts accepting connections. Call it inside a runtime.
    pub fn acceptor(&self) -> io::Result<LocalAcceptor> {
        let listener = self.listener.try_clone()?;
        tokio::net::UnixListener::from_std(listener).map(LocalAcceptor)
    }
}

impl Drop for LocalListener {
    fn drop(&mut self) {
        // The socket may already have been removed.
        let _ = std::fs::remove_file(&self.path);
    }
}

impl LocalAcceptor {
    pub async fn accept(&mut self) -> io::Result<LocalStream> {
        self.0.accept().await.map(|(stream, _)| stream)
    }
}
