//! Connections to other brokers: one per peer and channel, made when there is something to send.
//!
//! Requests are sent in order, and each response is reported once. A connection that cannot be made or is lost is
//! reported exactly once, after it was removed, so that later requests use a new one. A connection that was dropped on
//! purpose reports nothing more. Callbacks never run from inside a call. `link_shaper` applies the faults of the links
//! between two brokers (`links`) and all delays, to whole requests and responses. This module does not retry, and its
//! only timeout is for connecting.

mod link_shaper;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::BrokerId;
use klar_base::links::{LinkEndpoint, LinkTable};
use klar_broker::effect::PeerChannel;
pub use link_shaper::HoldPolicy;
use link_shaper::{LinkFailed, LinkShaper, LinkTraffic};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, spawn_local};

use super::ReportSender;
use super::clock::ClusterClock;
use super::driver::BrokerDown;
use super::frame_reader::{FrameReadContext, FrameReadError, FrameReader};
use super::kill::KillSwitch;
use super::limits::{PEER_CONNECT_TIMEOUT_US, YIELD_AFTER_BYTES};
use super::response::FrameWriter;
use super::slot::ConnectionSlot;
use super::transport::Transport;

/// What a broker's thread knows of the other brokers in its cluster. The cluster keeps it up to date.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerDirectory {
    /// Each broker's address. A change applies to the next connection.
    pub addresses: BTreeMap<BrokerId, SocketAddr>,
    /// The links between them. A change applies to the next request or response, and to those that wait.
    pub links: LinkTable,
    /// What else holds messages between them back. A change applies just as soon.
    pub hold_policy: HoldPolicy,
    /// Whether all brokers are known to have kept their committed records. A change applies to the broker's next input.
    pub are_logs_intact: bool,
}

impl PeerDirectory {
    fn cuts_off_clients(&self, broker: BrokerId) -> bool {
        let to = LinkEndpoint::Broker(broker);
        self.links.link(LinkEndpoint::Clients, to).cut
    }
}

/// An event on a peer connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerEvent {
    /// A response, without its length prefix.
    Frame(BrokerId, PeerChannel, Bytes),
    /// The connection could not be made or is lost, with all that was in flight on it, and why.
    Lost(BrokerId, PeerChannel, String),
}

/// The callback that receives events.
type PeerEventHandler = Box<dyn Fn(PeerEvent) -> Result<(), BrokerDown>>;

/// All peer connections of one broker.
pub struct PeerConnections {
    me: BrokerId,
    peer_directory: watch::Receiver<Arc<PeerDirectory>>,
    clock: Rc<ClusterClock>,
    shaper: LinkShaper,
    connections: RefCell<BTreeMap<(BrokerId, PeerChannel), Rc<PeerConnection>>>,
    read_context: FrameReadContext,
    kill_switch: Arc<KillSwitch>,
    on_event: PeerEventHandler,
}

/// One connection, and what is still to be written to it.
#[derive(Default)]
struct PeerConnection {
    queue: RefCell<VecDeque<Vec<Bytes>>>,
    queued: Notify,
    /// The last request that was sent.
    last_request: Cell<Option<LinkTraffic>>,
    task: Cell<Option<AbortHandle>>,
}

/// Why a peer connection ended.
#[derive(Debug, thiserror::Error)]
enum PeerConnectionError {
    #[error("the address of broker {0} is unknown")]
    UnknownAddress(BrokerId),
    #[error("cannot connect: {0}")]
    Refused(io::Error),
    #[error("no connection within {} ms", PEER_CONNECT_TIMEOUT_US / 1_000)]
    ConnectTimedOut,
    #[error("it closed the connection")]
    Closed,
    #[error("reading its response failed: {0}")]
    Read(FrameReadError),
    #[error("writing to it failed: {0}")]
    Write(io::Error),
    #[error("the connection was reset: its link failed")]
    LinkFailed,
    /// The connection was dropped on purpose, and nothing is reported.
    #[error("disconnected on purpose")]
    Disconnected,
}

impl From<LinkFailed> for PeerConnectionError {
    fn from(_: LinkFailed) -> PeerConnectionError {
        PeerConnectionError::LinkFailed
    }
}

impl From<FrameReadError> for PeerConnectionError {
    fn from(error: FrameReadError) -> PeerConnectionError {
        match error {
            FrameReadError::Closed | FrameReadError::ClosedMidFrame { .. } => {
                PeerConnectionError::Closed
            }
            other => PeerConnectionError::Read(other),
        }
    }
}

impl PeerConnections {
    /// Starts without connections. `on_event` is called from the connections' own tasks.
    pub fn new(
        me: BrokerId,
        peer_directory: watch::Receiver<Arc<PeerDirectory>>,
        clock: Rc<ClusterClock>,
        reports: ReportSender,
        kill_switch: Arc<KillSwitch>,
        on_event: impl Fn(PeerEvent) -> Result<(), BrokerDown> + 'static,
    ) -> Rc<PeerConnections> {
        Rc::new(PeerConnections {
            me,
            shaper: LinkShaper::new(me, peer_directory.clone(), Rc::clone(&clock), reports),
            peer_directory,
            clock,
            connections: RefCell::default(),
            read_context: FrameReadContext::for_responses(),
            kill_switch,
            on_event: Box::new(on_event),
        })
    }

    pub fn are_logs_intact(&self) -> bool {
        self.peer_directory.borrow().are_logs_intact
    }

    pub fn is_cut_off_from_clients(&self) -> bool {
        self.peer_directory.borrow().cuts_off_clients(self.me)
    }

    /// Waits until clients can reach this broker, or the cluster stops.
    pub async fn wait_until_clients_return(&self) {
        let mut peer_directory = self.peer_directory.clone();
        let _ = peer_directory
            .wait_for(|directory| !directory.cuts_off_clients(self.me))
            .await;
    }

    /// Writes a whole request to a peer, over the channel's connection or a new one.
    pub fn send(self: &Rc<PeerConnections>, to: BrokerId, channel: PeerChannel, frame: Vec<Bytes>) {
        let mut connections = self.connections.borrow_mut();
        let connection = connections.entry((to, channel)).or_insert_with(|| {
            let connection = Rc::new(PeerConnection::default());
            let task = spawn_local(Rc::clone(self).serve(Rc::clone(&connection), to, channel));
            connection.task.set(Some(task.abort_handle()));
            connection
        });
        connection.queue.borrow_mut().push_back(frame);
        connection.queued.notify_one();
    }

    /// Drops the channel's connection, if there is one. Nothing more is reported about it.
    pub fn disconnect(&self, to: BrokerId, channel: PeerChannel) {
        let connection = self.connections.borrow_mut().remove(&(to, channel));
        if let Some(task) = connection.and_then(|connection| connection.task.take()) {
            task.abort();
        }
    }

    fn is_current(
        &self,
        connection: &Rc<PeerConnection>,
        to: BrokerId,
        channel: PeerChannel,
    ) -> bool {
        let connections = self.connections.borrow();
        connections
            .get(&(to, channel))
            .is_some_and(|l| Rc::ptr_eq(l, connection))
    }

    /// Runs one connection from connecting to its end.
    async fn serve(
        self: Rc<PeerConnections>,
        connection: Rc<PeerConnection>,
        to: BrokerId,
        channel: PeerChannel,
    ) {
        let reason = match self.connect(to).await {
            Ok(stream) => {
                self.exchange_frames(&stream, &connection, to, channel)
                    .await
            }
            Err(reason) => reason,
        };
        if !self.is_current(&connection, to, channel) {
            return;
        }
        self.connections.borrow_mut().remove(&(to, channel));
        tracing::debug!("the {channel:?} connection to broker {to} ended: {reason}");
        // This fails only if the broker is down, when it no longer matters.
        let _ = (self.on_event)(PeerEvent::Lost(to, channel, reason.to_string()));
    }

    async fn connect(&self, to: BrokerId) -> Result<Transport, PeerConnectionError> {
        let address = self.peer_directory.borrow().addresses.get(&to).copied();
        let address = address.ok_or(PeerConnectionError::UnknownAddress(to))?;
        let connecting = async {
            let shaper = &self.shaper;
            shaper
                .transmit(self.me, to, LinkTraffic::Connection)
                .await?;
            let stream = Transport::connect(address, &self.kill_switch).await;
            let stream = stream.map_err(PeerConnectionError::Refused)?;
            shaper
                .transmit(to, self.me, LinkTraffic::Connection)
                .await?;
            Ok(stream)
        };
        let deadline = self.clock.now().plus_us(PEER_CONNECT_TIMEOUT_US);
        tokio::select! {
            // After a stall both branches are ready, and the connection should win.
            biased;
            connected = connecting => connected,
            () = self.clock.sleep_until(deadline) => Err(PeerConnectionError::ConnectTimedOut),
        }
    }

    /// Writes queued requests and reports responses until the connection ends.
    async fn exchange_frames(
        &self,
        stream: &Transport,
        connection: &Rc<PeerConnection>,
        to: BrokerId,
        channel: PeerChannel,
    ) -> PeerConnectionError {
        let mut reader = FrameReader::default();
        let slot = ConnectionSlot::default();
        let mut bytes_since_yield = 0;
        loop {
            match self.write_queued(stream, connection, to, channel).await {
                Ok(written) => bytes_since_yield += written,
                Err(reason) => return reason,
            }
            // A follower's next fetch is written first, because acknowledgements wait for it.
            if bytes_since_yield >= YIELD_AFTER_BYTES {
                bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
            let frame = tokio::select! {
                biased;
                () = connection.queued.notified() => continue,
                frame = reader.next(stream, &slot, &self.read_context) => frame,
            };
            match frame {
                Ok(frame) => {
                    let response = connection.last_request.get().map(LinkTraffic::response);
                    let response = response.unwrap_or(LinkTraffic::Connection);
                    if let Err(failed) = self.shaper.transmit(to, self.me, response).await {
                        return failed.into();
                    }
                    bytes_since_yield += frame.len() + YIELD_AFTER_BYTES / 64;
                    let delivered = (self.on_event)(PeerEvent::Frame(to, channel, frame));
                    if delivered.is_err() || !self.is_current(connection, to, channel) {
                        return PeerConnectionError::Disconnected;
                    }
                }
                Err(error) => return error.into(),
            }
        }
    }

    /// Writes all queued requests in order, and returns the bytes written.
    async fn write_queued(
        &self,
        stream: &Transport,
        connection: &PeerConnection,
        to: BrokerId,
        channel: PeerChannel,
    ) -> Result<usize, PeerConnectionError> {
        let mut written = 0;
        loop {
            let next = connection.queue.borrow_mut().pop_front();
            let Some(frame) = next else {
                return Ok(written);
            };
            let request = LinkTraffic::request(channel, &frame);
            connection.last_request.set(Some(request));
            self.shaper.transmit(self.me, to, request).await?;
            let sent = FrameWriter::new(frame).write_to(stream).await;
            written += sent.map_err(PeerConnectionError::Write)?;
        }
    }
}

#[cfg(test)]
mod tests;
