//! The program's connections and their processes, which show whether a kill or a pause has reached it.
//!
//! Behind a launcher such as Docker, the process that klar has started is not the one that talks to the brokers. Other
//! clients may be connected too, so a connection counts only if it, or its client id, has worked on the input or output.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klar_cluster::processes_of;
use klar_model::{ClientProcess, ClusterSnapshot, ConnectionSnapshot};
use klar_os::{has_exited, process_start};
use klar_protocol::ApiKey;
use klar_runtime::HoldPoint;
use klar_traffic::CapturedRequest;

use crate::plan::{CheckError, CheckPlan};
use crate::requests::{ConnectionKey, ProgramRequest};
use crate::run::ScenarioRun;

/// The pause between two snapshots while connections are closing.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A new connection shows a survivor once this many snapshots have it. A request that a dying process left behind
/// opens one too, but that closes at once.
const RECONNECTION_SNAPSHOTS: u32 = 4;

/// How many fetches and heartbeats have arrived on each connection.
pub type PollCounts = BTreeMap<ConnectionKey, u64>;

#[derive(Debug, Default)]
pub struct ProgramConnections {
    connections: BTreeMap<ConnectionKey, TrackedConnection>,
    working_client_ids: BTreeSet<String>,
    /// The processes behind the connections that have worked, as far as the system reports them.
    owners: BTreeMap<u32, Arc<ClientProcess>>,
    /// The command of `--drive` outlives a kill, and may use the same client id as the program.
    are_client_ids_shared: bool,
    own_start: Option<u64>,
}

#[derive(Debug, Default)]
struct TrackedConnection {
    has_worked: bool,
    /// A broker that is busy with a request may not notice that its client is gone.
    is_at_broker: bool,
    is_fetching: bool,
    polls: u64,
}

impl ProgramConnections {
    pub fn new(plan: &CheckPlan) -> ProgramConnections {
        ProgramConnections {
            are_client_ids_shared: plan.drive_command.is_some(),
            own_start: process_start(std::process::id()),
            ..ProgramConnections::default()
        }
    }

    /// `is_work` says whether the request has an entry in the history.
    pub fn on_request(
        &mut self,
        point: HoldPoint,
        request: &ProgramRequest<'_>,
        is_work: bool,
        snapshot: &ClusterSnapshot,
    ) {
        let connection = self
            .connections
            .entry(key_of(request.captured))
            .or_default();
        if point == HoldPoint::Arrived && request.captured.position == 1 {
            // A closed connection may have had the same port.
            *connection = TrackedConnection::default();
        }

        let is_poll = matches!(
            request.format.api,
            ApiKey::Fetch | ApiKey::Heartbeat | ApiKey::ConsumerGroupHeartbeat
        );
        connection.is_at_broker = point == HoldPoint::Arrived;
        connection.is_fetching = connection.is_at_broker && request.format.api == ApiKey::Fetch;
        connection.polls += u64::from(is_poll && connection.is_at_broker);
        let is_first_work = is_work && !connection.has_worked;
        connection.has_worked |= is_work;

        if is_first_work {
            self.look_up_owner(request.captured, snapshot);
        }
        if is_work && !self.are_client_ids_shared {
            self.working_client_ids.insert(request.client_id.clone());
        }
    }

    pub fn on_ignored(&mut self, captured: &CapturedRequest) {
        self.connections
            .entry(key_of(captured))
            .or_default()
            .is_at_broker = false;
    }

    pub fn is_from_program(&self, request: &ProgramRequest<'_>) -> bool {
        let connection = self.connections.get(&key_of(request.captured));
        connection.is_some_and(|connection| connection.has_worked)
            || self.working_client_ids.contains(&request.client_id)
    }

    pub fn poll_counts(&self) -> PollCounts {
        let connections = self.connections.iter();
        connections
            .map(|(key, connection)| (*key, connection.polls))
            .collect()
    }

    /// The program's connections among those that the brokers have open.
    fn among<'a>(
        &'a self,
        open: &'a [ConnectionSnapshot],
    ) -> impl Iterator<Item = (&'a ConnectionSnapshot, ConnectionKey, &'a TrackedConnection)> {
        open.iter().filter(|shown| !shown.own).filter_map(|shown| {
            let key = (shown.broker, shown.peer.parse().ok()?);
            let tracked = self.connections.get(&key)?;
            (tracked.has_worked || self.working_client_ids.contains(&shown.client_id))
                .then_some((shown, key, tracked))
        })
    }

    /// A process that is older than klar is a daemon or a proxy. It may serve the next instance too, and so shows nothing.
    fn is_instance(&self, process_id: u32) -> bool {
        has_exited(process_id)
            || self.own_start.is_some() && process_start(process_id) > self.own_start
    }

    /// Finds the process while its request waits. The cluster looks in the background, and a kill may come before it has.
    fn look_up_owner(&mut self, captured: &CapturedRequest, snapshot: &ClusterSnapshot) {
        let ports = snapshot
            .listeners
            .iter()
            .flat_map(|listener| &listener.ports);
        let ends: Vec<_> = ports
            .filter(|port| port.broker == captured.broker)
            .map(|port| {
                (
                    captured.address,
                    (captured.address.ip(), port.opened).into(),
                )
            })
            .collect();

        for (process, _) in processes_of(&ends) {
            if self.is_instance(process.id) {
                self.owners.insert(process.id, Arc::new(process));
            }
        }
    }

    fn note_owners(&mut self, snapshot: &ClusterSnapshot) {
        let all = (self.among(&snapshot.connections)).chain(self.among(&snapshot.gone));
        let working = all.filter(|(.., tracked)| tracked.has_worked);
        let owners = working.filter_map(|(shown, ..)| shown.contact.process.clone());
        let mut owners: BTreeMap<_, _> = owners.map(|owner| (owner.id, owner)).collect();
        owners.retain(|id, _| !self.owners.contains_key(id) && self.is_instance(*id));
        self.owners.append(&mut owners);
    }

    pub fn knows_owner(&self) -> bool {
        !self.owners.is_empty()
    }

    fn running_owner(&self) -> Option<Arc<ClientProcess>> {
        let mut owners = self.owners.values();
        owners.find(|owner| !has_exited(owner.id)).cloned()
    }

    /// Whether the program has run since these counts were taken. One poll may have been on its way, but a client sends
    /// the next only after it has read the response.
    pub fn has_polled_since(&self, counts: &PollCounts, open: &[ConnectionSnapshot]) -> bool {
        self.among(open).any(|(_, key, tracked)| {
            counts
                .get(&key)
                .is_some_and(|before| tracked.polls > before + 1)
        })
    }
}

fn key_of(captured: &CapturedRequest) -> ConnectionKey {
    (captured.broker, captured.address)
}

/// What shows that the program is still running.
pub enum SurvivalSign {
    Connection(Box<ConnectionSnapshot>),
    /// It had closed all its connections, and has sent a request on a new one.
    Reconnection(Box<ConnectionSnapshot>),
    Process(Arc<ClientProcess>),
}

/// Waits until the program's connections are closed and their processes have exited, and returns what stays. If klar
/// cannot see the processes, only a request can show a survivor, so it watches for one until `watch_time` is over.
///
/// Only the pauses between snapshots count towards the limit. Each snapshot is a round trip to the brokers, so a slow
/// machine stretches the wait.
pub fn find_survivor(
    run: &mut ScenarioRun<'_>,
    limit: Duration,
    watch_time: Duration,
) -> Result<Option<SurvivalSign>, CheckError> {
    let (mut waited, mut waited_for_client) = (Duration::ZERO, Duration::ZERO);
    let (mut has_disconnected, mut reconnected) = (false, 0);
    loop {
        run.refresh_snapshot()?;
        run.connections.note_owners(&run.snapshot);
        let running = run.connections.running_owner();

        // A broker keeps a waiting Fetch for up to 1 s after its client has gone, and that changes nothing.
        let open = run.connections.among(&run.snapshot.connections);
        let open = open.filter(|(shown, _, tracked)| {
            let owner = shown.contact.process.as_ref();
            !(tracked.is_fetching && owner.is_some_and(|owner| has_exited(owner.id)))
        });
        let open = open.min_by_key(|(.., tracked)| tracked.is_at_broker);
        let is_at_broker = open.is_some_and(|(.., tracked)| tracked.is_at_broker);

        // Before it is fenced, a program may connect again to shut down in good order.
        let is_back = has_disconnected && run.program.is_fenced(run.program.process);
        reconnected += u32::from(is_back && open.is_some());
        has_disconnected |= open.is_none();

        let sign = match (open.map(|(shown, ..)| Box::new(shown.clone())), running) {
            (Some(shown), _) if reconnected >= RECONNECTION_SNAPSHOTS => {
                return Ok(Some(SurvivalSign::Reconnection(shown)));
            }
            (Some(shown), _) => Some(SurvivalSign::Connection(shown)),
            (None, Some(owner)) => Some(SurvivalSign::Process(owner)),
            (None, None) if run.connections.knows_owner() || waited >= watch_time => {
                return Ok(None);
            }
            (None, None) => None,
        };
        if waited_for_client >= limit || waited >= limit + run.context.plan.timeout {
            return Ok(sign);
        }

        waited += CLOSE_POLL_INTERVAL;
        if !is_at_broker {
            waited_for_client += CLOSE_POLL_INTERVAL;
        }
        run.step_until(CLOSE_POLL_INTERVAL, |_| false)?;
    }
}
