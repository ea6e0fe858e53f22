//! How klar gets into a cluster: addresses, TLS, and who it is there.
//!
//! Everything comes from files and words that the user chose. Nothing in them starts a program, loads a class or fetches
//! an address. Secrets are never written, logged or shown.

mod trouble;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

pub use self::trouble::{Trouble, failure};
use crate::client::Address;

/// How to reach a cluster, and who to be there.
#[derive(Clone)]
pub struct Access {
    /// Addresses to begin with; at least one.
    pub servers: Vec<Address>,
}

impl Access {
    /// Without TLS and without a name.
    pub fn plain(servers: Vec<Address>) -> Access {
        Access { servers }
    }

    /// Such as `SASL_SSL, SCRAM-SHA-512 as alice`. It has no secrets.
    pub fn security(&self) -> String {
        "PLAINTEXT".to_owned()
    }

    /// Opens a connection to one of the cluster's brokers that is ready for its first ordinary request.
    ///
    /// # Errors
    /// It cannot be reached, is not trusted, or does not let klar in.
    pub async fn dial(&self, to: &Address) -> io::Result<Stream> {
        let stream = TcpStream::connect((to.host.as_str(), to.port)).await?;
        stream.set_nodelay(true)?;
        Ok(Stream::Plain(stream))
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access")
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}

/// An open connection.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
