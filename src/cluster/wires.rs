//! TCP connections of klar's own clients: does what the clients' state machines ask for, and reports what happens.
//!
//! Frames arrive in order. A reader waits while the cluster's loop is busy, so nothing piles up. The clients interpret the
//! bytes.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};

use bytes::{Bytes, BytesMut};
use klar_access::{Access, Trouble, failure};
use klar_client::{Action, Address, LinkId, LinksConfig};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufWriter};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, spawn_local};

/// One of klar's own clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    Admin,
    /// Changes what groups have committed.
    Groups,
    /// Asks for offsets by time.
    Offsets,
    /// Aborts transactions of others.
    Transactions,
    Browse(u64),
    /// Sends records one by one.
    Single(u64),
    /// Follows a plan.
    Producer(u64),
    /// A member of a group, or a reader of partitions.
    Consumer(u64),
    /// Asks a remote cluster for its picture.
    Survey,
}

/// What happened on a connection.
#[derive(Debug)]
pub enum WireEvent {
    Connected,
    Frame(Bytes),
    Disconnected {
        why: String,
        /// What dialing a remote cluster ran into.
        trouble: Option<Trouble>,
    },
}

/// An event with the connection it is about.
pub type Happened = (Client, LinkId, WireEvent);

/// Events the loop has not taken yet.
pub const EVENTS_QUEUED: usize = 256;
/// The longest answer taken from a broker, bytes.
const ANSWER_MAX_BYTES: usize = 256 * 1024 * 1024;
/// What is reserved for an answer before its bytes come, bytes.
const FIRST_BYTES: usize = 64 * 1024;

/// All open connections.
pub struct Wires {
    open: BTreeMap<(Client, LinkId), Wire>,
    events: mpsc::Sender<Happened>,
    /// Tells each broker, by its port, which connections are klar's own before they knock.
    own: BTreeMap<u16, mpsc::Sender<SocketAddr>>,
    /// How to get into a remote cluster; `None` for klar's own.
    access: Option<Access>,
}

/// One connection's task; dropping it closes the connection.
struct Wire {
    outgoing: mpsc::UnboundedSender<Vec<Bytes>>,
    task: AbortHandle,
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Wires {
    pub fn new(events: mpsc::Sender<Happened>, access: Option<Access>) -> Wires {
        Wires {
            open: BTreeMap::new(),
            events,
            own: BTreeMap::new(),
            access,
        }
    }

    /// Another set of connections to the same remote cluster, reporting to the same queue.
    pub fn alike(&self) -> Wires {
        Wires::new(self.events.clone(), self.access.clone())
    }

    /// From now on the broker on this port is told here.
    pub fn know_own(&mut self, port: u16, own: mpsc::Sender<SocketAddr>) {
        self.own.insert(port, own);
    }

    /// Does what a machine wants done.
    pub fn carry_out(&mut self, client: Client, action: Action) {
        match action {
            Action::Connect { link, to } => self.connect(client, link, to),
            Action::Send { link, parts } => {
                if let Some(wire) = self.open.get(&(client, link)) {
                    // A connection that is gone says so by an event.
                    let _ = wire.outgoing.send(parts);
                }
            }
            Action::Close { link } => {
                self.open.remove(&(client, link));
            }
        }
    }

    /// Closes all connections of a client that is no more.
    pub fn forget(&mut self, client: Client) {
        self.open.retain(|(of, _), _| *of != client);
    }

    /// True when the event is about a connection that was not closed meanwhile.
    pub fn is_open(&mut self, happened: &Happened) -> bool {
        let (client, link, event) = happened;
        match event {
            WireEvent::Disconnected { .. } => self.open.remove(&(*client, *link)).is_some(),
            _ => self.open.contains_key(&(*client, *link)),
        }
    }

    fn connect(&mut self, client: Client, link: LinkId, to: Address) {
        // As long as the machine makes it: it has few requests under way at a time.
        let (outgoing, queue) = mpsc::unbounded_channel();
        let events = self.events.clone();
        let own = self.own.get(&to.port).cloned();
        let access = self.access.clone();
        let task = spawn_local(async move {
            let report = async |event| {
                // Nobody listens when the program ends.
                let _ = events.send((client, link, event)).await;
            };
            let conversation = async {
                match access {
                    Some(access) => converse(access.dial(&to).await?, queue, &report).await,
                    None => converse(dial(&to, own).await?, queue, &report).await,
                }
            };
            let (why, trouble) = match conversation.await {
                Ok(()) => ("the broker closed the connection".to_owned(), None),
                Err(error) => (error.to_string(), failure(&error).cloned()),
            };
            report(WireEvent::Disconnected { why, trouble }).await;
        });
        let task = task.abort_handle();
        self.open.insert((client, link), Wire { outgoing, task });
    }
}

/// Writes requests and reports answers until the connection ends.
async fn converse(
    stream: impl AsyncRead + AsyncWrite,
    queue: mpsc::UnboundedReceiver<Vec<Bytes>>,
    report: &impl AsyncFn(WireEvent),
) -> io::Result<()> {
    report(WireEvent::Connected).await;
    let (mut reading, writing) = tokio::io::split(stream);
    let read = async {
        let mut buffer = BytesMut::new();
        while let Some(frame) = read_frame(&mut reading, &mut buffer).await? {
            report(WireEvent::Frame(frame)).await;
        }
        Ok(())
    };
    tokio::select! {
        ended = read => ended,
        ended = write(writing, queue) => ended,
    }
}

/// Connects from an address that the broker was told first.
async fn dial(to: &Address, own: Option<mpsc::Sender<SocketAddr>>) -> io::Result<TcpStream> {
    let host: IpAddr = to.host.parse().map_err(|_| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{} is no IP address", to.host),
        )
    })?;
    let socket = match host {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // The broker runs on this machine, so its address is one of ours.
    socket.bind(SocketAddr::new(host, 0))?;
    if let Some(own) = own {
        // A broker that does not take it now, or is gone, shows this connection as a foreign one.
        let _ = own.try_send(socket.local_addr()?);
    }
    let stream = socket.connect(SocketAddr::new(host, to.port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn write(
    stream: impl AsyncWrite + Unpin,
    mut queue: mpsc::UnboundedReceiver<Vec<Bytes>>,
) -> io::Result<()> {
    // Small parts leave together; large ones bypass the buffer.
    let mut stream = BufWriter::new(stream);
    while let Some(parts) = queue.recv().await {
        for part in parts {
            stream.write_all(&part).await?;
        }
        stream.flush().await?;
    }
    Ok(())
}

/// The next frame without its length, or `None` at the stream's end. `buffer` grows only with the bytes that arrive.
///
/// # Errors
/// The stream's, and `InvalidData` for a length that no answer has.
pub async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<Option<Bytes>> {
    loop {
        if let Some(frame) = take_frame(buffer)? {
            return Ok(Some(frame));
        }
        if buffer.capacity() == buffer.len() {
            buffer.reserve(FIRST_BYTES.max(buffer.len()));
        }
        if stream.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

/// A whole frame without its length, if one is there.
fn take_frame(buffer: &mut BytesMut) -> io::Result<Option<Bytes>> {
    let Some(prefix) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };
    let declared = i32::from_be_bytes(*prefix);
    let length = usize::try_from(declared)
        .ok()
        .filter(|length| *length <= ANSWER_MAX_BYTES)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, no_length(*prefix)))?;
    if buffer.len() < 4 + length {
        return Ok(None);
    }
    let frame = buffer.split_to(4 + length).freeze().slice(4..);
    Ok(Some(frame))
}

/// What came where an answer's length belongs.
fn no_length(prefix: [u8; 4]) -> String {
    match &prefix {
        [0x15 | 0x16, 3, ..] => "it speaks TLS".to_owned(),
        b"HTTP" => "it speaks HTTP".to_owned(),
        b"SSH-" => "it speaks SSH".to_owned(),
        _ => format!("an answer of {} bytes", i32::from_be_bytes(prefix)),
    }
}

/// A client of the brokers listening there.
pub fn links(bootstrap: &[Address], client_id: &str) -> LinksConfig {
    LinksConfig {
        bootstrap: bootstrap.to_vec(),
        ..LinksConfig::new("", 0, client_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_cut_where_their_lengths_say() {
        let mut buffer = BytesMut::from(&[0, 0, 0, 2, 7, 8, 0, 0, 0][..]);
        assert_eq!(take_frame(&mut buffer).unwrap().unwrap(), [7, 8][..]);
        assert!(take_frame(&mut buffer).unwrap().is_none());
        buffer.extend_from_slice(&[0]);
        assert!(take_frame(&mut buffer).unwrap().unwrap().is_empty());
        assert!(take_frame(&mut BytesMut::from(&[255, 0, 0, 0][..])).is_err());
    }
}
