//! Local sockets that only their owner may open: Unix domain sockets.

use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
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

/// The paths at which to try a socket, in order. `preferred` may be too long, or in a folder that refuses sockets, as
/// those do that a host shares with a container or WSL. The same can be true of `TMPDIR`.
pub fn local_paths(preferred: &Path) -> Vec<PathBuf> {
    static NEXT_FALLBACK: AtomicU32 = AtomicU32::new(0);
    let number = NEXT_FALLBACK.fetch_add(1, Ordering::Relaxed);
    let name = format!("klar-{}-{number}.sock", std::process::id());

    let mut paths = vec![
        preferred.to_owned(),
        std::env::temp_dir().join(&name),
        Path::new("/tmp").join(&name),
    ];
    paths.retain(|path| path.as_os_str().len() <= MAX_PATH_BYTES);
    paths.dedup();
    paths
}

/// Lets the user who listens at `socket` read `file`, which is alone in a private directory. That is another user only
/// if this one is root. The directory stays ours, so that the other user cannot replace the file.
pub fn share_with_listener(file: &Path, socket: &Path) -> io::Result<()> {
    let own = std::fs::metadata(file)?.uid();
    // Connecting reports a missing socket.
    let listener = std::fs::metadata(socket).map_or(own, |socket| socket.uid());
    let Some(dir) = file.parent().filter(|_| own == 0 && listener != own) else {
        return Ok(());
    };

    crate::restrict_to_owner(file)?;
    std::os::unix::fs::chown(file, Some(listener), None)?;
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o711))
}

/// Connects to the socket at `path`.
pub fn connect(path: &Path) -> io::Result<LocalClient> {
    LocalClient::connect(path)
}

impl LocalListener {
    /// Listens at a path from [`local_paths`], replacing a stale socket. It binds under another name first, so that the
    /// socket never exists there with wider permissions.
    pub fn bind(path: &Path) -> io::Result<LocalListener> {
        let unfinished = path.with_extension("new");
        for old in [path, &unfinished] {
            match std::fs::remove_file(old) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }

        // If a later step fails, dropping this removes the unfinished socket.
        let mut bound = LocalListener {
            listener: std::os::unix::net::UnixListener::bind(&unfinished)?,
            path: unfinished,
        };
        bound.listener.set_nonblocking(true)?;
        crate::restrict_to_owner(&bound.path)?;
        std::fs::rename(&bound.path, path)?;
        bound.path = path.to_owned();
        Ok(bound)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_shared_only_with_another_user_who_listens() {
        let home = tempfile::tempdir().unwrap();
        let [dir, file, socket] =
            ["spool", "spool/input", "socket"].map(|name| home.path().join(name));
        crate::make_private_dir(&dir).unwrap();
        std::fs::write(&file, b"").unwrap();
        std::fs::write(&socket, b"").unwrap();
        let access = |path: &Path| {
            let metadata = path.metadata().unwrap();
            (metadata.uid(), metadata.mode() & 0o777)
        };

        share_with_listener(&file, &socket).unwrap();
        let (own, mode) = access(&dir);
        assert_eq!((access(&file).0, mode), (own, 0o700));

        // Only root can give a file away.
        if own == 0 && std::os::unix::fs::chown(&socket, Some(4711), None).is_ok() {
            share_with_listener(&file, &socket).unwrap();
            assert_eq!([access(&dir), access(&file)], [(0, 0o711), (4711, 0o600)]);
        }
    }
}
