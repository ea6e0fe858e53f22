//! The byte stream of one connection, to a client or to another broker.
//!
//! Only this file knows that the stream is a TCP socket; TLS belongs here, too. A transport has no buffer of its own
//! and copies nothing. It is reset instead of closed when it is dropped after its broker was killed.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};

use super::kill::KillSwitch;

/// An open connection. Its `try_` methods never wait: they fail with `WouldBlock` instead.
#[derive(Debug)]
pub struct Transport {
    socket: TcpStream,
    kill_switch: Arc<KillSwitch>,
}

impl Transport {
    /// Waits for the next client, and returns its connection and its address.
    pub async fn accept(
        listener: &TcpListener,
        kill_switch: &Arc<KillSwitch>,
    ) -> io::Result<(Transport, SocketAddr)> {
        let (socket, peer) = listener.accept().await?;
        Ok((Transport::new(socket, kill_switch), peer))
    }

    pub async fn connect(
        address: SocketAddr,
        kill_switch: &Arc<KillSwitch>,
    ) -> io::Result<Transport> {
        let socket = TcpStream::connect(address).await?;
        Ok(Transport::new(socket, kill_switch))
    }

    fn new(socket: TcpStream, kill_switch: &Arc<KillSwitch>) -> Transport {
        // A socket that refuses this option is slower, but still correct.
        let _ = socket.set_nodelay(true);
        Transport {
            socket,
            kill_switch: Arc::clone(kill_switch),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_read_ready(context)
    }

    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.socket.try_read(buffer)
    }

    /// Appends to a buffer whose spare capacity need not be initialised.
    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.socket.try_read_buf(buffer)
    }

    /// Whether the other side has finished sending. Some of its bytes may still be unread.
    pub fn is_read_closed(&self) -> bool {
        let ready = std::pin::pin!(self.socket.ready(Interest::READABLE));
        let ready = ready.poll(&mut Context::from_waker(Waker::noop()));
        matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    pub async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    pub fn try_write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.socket.try_write_vectored(parts)
    }

    /// Opens a loopback connection, and returns the client's socket and the broker's transport.
    #[cfg(test)]
    pub async fn pair() -> (TcpStream, Transport) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let client = client.await.unwrap();
        let (server, _) = Transport::accept(&listener, &Arc::default()).await.unwrap();
        (client, server)
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        if self.kill_switch.is_triggered() {
            // If the socket refuses this option, the other side sees an orderly close instead of a reset.
            let _ = SockRef::from(&self.socket).set_linger(Some(Duration::ZERO));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_dropped_transport_is_reset_only_after_a_kill() {
        for (is_killed, expected) in [(false, Ok(0)), (true, Err(io::ErrorKind::ConnectionReset))] {
            let (mut client, server) = Transport::pair().await;
            if is_killed {
                server.kill_switch.trigger();
            }
            drop(server);
            let read = client.read(&mut [0]).await;
            assert_eq!(read.map_err(|error| error.kind()), expected);
        }
    }
}
