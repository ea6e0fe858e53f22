//! One broker of this cluster, running or not: its thread, its ports and its latest snapshot.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use klar_base::ids::BrokerId;
use klar_broker::BrokerStateSnapshot;
use klar_model::{BrokerState, ClusterTotals, PartitionSnapshot, TopicSnapshot};
use klar_runtime::{
    BrokerExit, BrokerThread, BrokerThreadCommand, ListenSockets, ReservedPort, StorageMode,
};

use super::idle_traffic::{IdleTraffic, SnapshotChange, classify_change, count_peer_requests};
use super::offline_logs::OfflineLogs;

#[derive(Debug)]
pub struct ManagedBroker {
    /// One port for each configured listener.
    pub ports: Vec<ReservedPort>,
    /// The index in `ports` of the listener that brokers and klar's own clients use.
    inter_broker_index: usize,
    pub thread: Option<BrokerThread>,
    /// The number of the current run. Reports from earlier runs are ignored.
    pub run: u64,
    pub state: BrokerState,
    /// The broker has reported that it joined the cluster, or timed out waiting to join.
    pub joined: bool,
    /// The latest snapshot. It is kept after the broker stops.
    snapshot: Option<Box<BrokerStateSnapshot>>,
    idle_traffic: IdleTraffic,
    /// The broker's logs on disk, once they have been read after it stopped.
    pub offline_logs: Option<Arc<OfflineLogs>>,
    /// The counters of earlier runs.
    past_totals: ClusterTotals,
    /// The broker restarts as soon as it has stopped.
    pub restart_pending: bool,
    /// The broker was killed and its thread has not exited yet.
    killed: bool,
    /// The broker's storage state while it has no thread.
    pub storage: StorageMode,
}

/// The state of one broker, borrowed for building a cluster snapshot.
#[derive(Debug, Clone, Copy)]
pub struct BrokerView<'a> {
    pub id: BrokerId,
    pub listen: SocketAddr,
    pub state: &'a BrokerState,
    pub snapshot: Option<&'a BrokerStateSnapshot>,
    pub idle_traffic: Option<&'a IdleTraffic>,
    /// The logs of a dead broker, if they have been read.
    pub offline_logs: Option<&'a Arc<OfflineLogs>>,
    /// The counters of earlier runs.
    pub past_totals: ClusterTotals,
}

impl BrokerView<'_> {
    /// Whether the broker is running, stopping or paused.
    pub fn is_alive(&self) -> bool {
        matches!(
            self.state,
            BrokerState::Running | BrokerState::Stopping | BrokerState::Paused
        )
    }
}

impl ManagedBroker {
    /// A broker that has not been started yet.
    pub fn new(
        ports: Vec<ReservedPort>,
        inter_broker_index: usize,
        storage: StorageMode,
    ) -> ManagedBroker {
        ManagedBroker {
            ports,
            inter_broker_index,
            thread: None,
            run: 0,
            state: BrokerState::Starting,
            joined: false,
            snapshot: None,
            idle_traffic: IdleTraffic::default(),
            offline_logs: None,
            past_totals: ClusterTotals::default(),
            restart_pending: false,
            killed: false,
            storage,
        }
    }

    /// The address that other brokers and klar's own clients connect to.
    pub fn inter_broker_address(&self) -> SocketAddr {
        self.ports[self.inter_broker_index].address()
    }

    /// Listens on all of the broker's ports again.
    ///
    /// # Errors
    /// Another process listens on one of them.
    pub fn listen_again(&mut self) -> std::io::Result<ListenSockets> {
        let mut sockets = ListenSockets::new();
        for port in &mut self.ports {
            sockets.extend(port.listen()?);
        }
        Ok(sockets)
    }

    /// Records that the broker's thread has started with this run number.
    pub fn on_started(&mut self, run: u64, thread: BrokerThread) {
        self.thread = Some(thread);
        self.run = run;
        self.state = BrokerState::Starting;
        self.joined = false;
        self.restart_pending = false;
        self.killed = false;
        self.offline_logs = None;
        if let Some(snapshot) = &mut self.snapshot {
            // The next snapshot counts from zero again.
            self.past_totals.add(std::mem::take(&mut snapshot.totals));
        }
    }

    /// The partitions that the broker led according to its latest snapshot.
    pub fn led_partitions(&self) -> impl Iterator<Item = (&TopicSnapshot, &PartitionSnapshot)> {
        let snapshot = self.snapshot.as_deref();
        let own = snapshot.map(|snapshot| snapshot.broker.id);
        let topics = snapshot
            .into_iter()
            .flat_map(|snapshot| snapshot.topics.iter());
        let partitions =
            topics.flat_map(|topic| topic.partitions.iter().map(move |p| (&**topic, p)));
        partitions.filter(move |(_, partition)| own.is_some() && partition.leader == own)
    }

    /// Stores the broker's latest snapshot, and returns how it differs from the previous one.
    pub fn update_snapshot(
        &mut self,
        mut snapshot: Box<BrokerStateSnapshot>,
        is_watched: impl Fn(BrokerId, BrokerId) -> bool,
    ) -> SnapshotChange {
        let before = self.snapshot.as_deref();
        let change = before.map_or(SnapshotChange::Visible, |before| {
            classify_change(before, &snapshot, is_watched)
        });
        let requests = count_peer_requests(before, &snapshot);
        snapshot.totals.between_brokers =
            before.map_or(0, |before| before.totals.between_brokers) + requests;
        if let Some(before) = before {
            self.idle_traffic
                .count(before, &snapshot, change == SnapshotChange::Visible);
        }
        self.snapshot = Some(snapshot);
        change
    }

    /// Records that the broker's thread has sent its final report.
    pub fn on_stopped(&mut self, ended: &BrokerExit, storage: StorageMode) {
        self.storage = storage;
        if let Some(mut thread) = self.thread.take() {
            thread.join();
            self.ports.iter_mut().for_each(ReservedPort::hold);
        }
        self.state = match ended {
            BrokerExit::Clean => BrokerState::Stopped,
            BrokerExit::Killed => BrokerState::Killed,
            BrokerExit::Crashed { message } | BrokerExit::Failed { message } => {
                BrokerState::Crashed {
                    message: message.clone(),
                }
            }
        };
    }

    pub fn is_alive(&self) -> bool {
        self.thread.is_some()
    }

    /// Kills the broker as `kill -9` kills a process. Returns false if it was already killed.
    pub fn kill(&mut self) -> bool {
        if let Some(thread) = &mut self.thread {
            thread.kill();
        }
        !std::mem::replace(&mut self.killed, true)
    }

    /// Orders a clean stop. Returns false if the thread does not accept
    /// the order.
    pub fn stop(&mut self, cause: &str, others_keep_running: bool) -> bool {
        let Some(thread) = &mut self.thread else {
            return false;
        };
        thread.resume();
        let cause = cause.to_owned();
        let sent = thread
            .commands
            .try_send(BrokerThreadCommand::Stop {
                cause,
                others_keep_running,
            })
            .is_ok();
        if sent && self.state == BrokerState::Running {
            self.state = BrokerState::Stopping;
        }
        sent
    }

    pub fn view(&self, id: BrokerId) -> BrokerView<'_> {
        BrokerView {
            id,
            listen: self.inter_broker_address(),
            state: &self.state,
            snapshot: self.snapshot.as_deref(),
            idle_traffic: Some(&self.idle_traffic),
            offline_logs: self.offline_logs.as_ref(),
            past_totals: self.past_totals,
        }
    }
}

/// Returns the bootstrap servers for clients on this machine. It lists every broker, because any of them may be down.
pub fn bootstrap(views: &[BrokerView<'_>]) -> String {
    let addresses = views.iter().map(|s| connect_address(s.listen).to_string());
    addresses.collect::<Vec<_>>().join(",")
}

/// Returns the address at which klar's own clients reach a broker that listens on `listen`.
pub fn connect_address(listen: SocketAddr) -> SocketAddr {
    let host = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(host, listen.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_on_all_addresses_is_reached_on_loopback() {
        let reach = |text: &str| connect_address(text.parse().unwrap()).to_string();
        assert_eq!(reach("0.0.0.0:9092"), "127.0.0.1:9092");
        assert_eq!(reach("[::]:9092"), "[::1]:9092");
        assert_eq!(reach("192.168.1.7:1"), "192.168.1.7:1");
    }
}
