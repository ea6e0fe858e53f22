//! The control plane: the metadata quorum, its log and snapshots, the controller, and how this broker registers with it.
//!
//! [`Control`] owns it. Reading order: `quorum_log` (the quorum and the metadata log), `controller` (decide, write,
//! apply), `telling` (the events that applied metadata makes), `registration` and `fencing` (heartbeats), `startup`
//! (preferred leaders when a cluster starts), `forwarding` (requests that only the controller answers),
//! `metadata_log`, `metadata_snapshots`, `snapshot_file` and `snapshots` (what is on disk). Steps that also change other parts of
//! the broker are in `control_steps`.

pub(crate) mod consequences;
pub(crate) mod controller;
pub(crate) mod error_codes;
mod fencing;
pub(crate) mod forwarding;
pub(crate) mod metadata_log;
pub(crate) mod metadata_snapshots;
pub(crate) mod quorum_log;
pub(crate) mod registration;
pub(crate) mod snapshot_file;
pub(crate) mod snapshots;
mod startup;
pub(crate) mod telling;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use rand::Rng as _;
use rand::rngs::SmallRng;

use crate::config::BrokerConfig;
use crate::node::Node;
use crate::peers::Forward;
use klar_base::ids::{BrokerEpoch, BrokerId, ConnectionId, IncarnationId, Offset, Time};
use klar_inspect::Durability;
use klar_state::metadata::decide::{Facts, Sessions};
use klar_state::metadata::{BrokerSettings, Image, Record};
use klar_state::quorum::{ElectionState, Quorum, QuorumConfig, SnapshotId};
use metadata_log::MetadataLog;
use snapshots::{Pace, Pieces};

/// What this broker keeps as a member of its cluster, be it the only one.
pub(super) struct Control {
    pub metadata_log: MetadataLog,
    /// A snapshot is made when so many bytes were committed since the last.
    pub snapshot_pace: Pace,
    /// Producer ids this broker may hand out without asking.
    pub producer_ids: Range<i64>,
    pub quorum: Quorum,
    /// It alone votes, and no other broker is registered or has asked for its metadata. What it writes is committed
    /// then, and nobody could fence it.
    pub is_lone: bool,
    /// The vote of a lone broker whose disk did not take it.
    pub unwritten_vote: Option<ElectionState>,
    /// There while this broker leads the quorum.
    pub controller: Option<Controller>,
    /// The first metadata offset that is not in the image.
    pub applied: Offset,
    /// What the log begins with, until it is known to be committed and in the image.
    pub snapshot: Option<(SnapshotId, Image)>,
    /// A snapshot that is being fetched.
    pub pieces: Option<Pieces>,
    /// Answers that leave once everything below an offset is applied.
    pub committing: BTreeSet<(Offset, ConnectionId)>,
    /// Those that also wait for the sync of everything below it.
    pub syncing: BTreeSet<(Offset, ConnectionId)>,
    /// Answers that leave once every live broker has applied everything below an offset.
    pub spreading: BTreeSet<(Offset, ConnectionId)>,
    /// Who asked for the decisions made here, in the order of the log.
    pub causes: VecDeque<Decision>,
    /// Who decided last as far as this broker knows, and who did before.
    pub controllers: (Option<BrokerId>, Option<BrokerId>),
    /// Replicas' fetches of the metadata log that wait for news.
    pub polls: BTreeSet<ConnectionId>,
    /// Those fetches are to be judged again.
    pub polls_due: bool,
    pub registration: Registration,
    startup: Option<startup::ClusterStartup>,
    /// Requests to be passed on to the controller.
    pub forwards: VecDeque<Forward>,
    /// Producers wait for ids.
    pub wants_producer_ids: bool,
    /// No producer ids are asked for before this moment.
    pub producer_ids_at: Time,
}

/// What the last run of a broker left.
pub(super) struct Past {
    pub metadata_log: MetadataLog,
    /// What it promised in elections; `None` if it was in none.
    pub vote: Option<ElectionState>,
    /// What the metadata log begins with.
    pub snapshot: Option<(SnapshotId, Image)>,
    pub known: Known,
    /// Every log was closed.
    pub clean: bool,
}

/// Which brokers the metadata log names, committed or not.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The broker epoch this broker had last.
    pub own: Option<BrokerEpoch>,
    pub others: BTreeSet<BrokerId>,
}

/// What one decision wrote, and why.
#[derive(Debug)]
pub(super) struct Decision {
    pub from: Offset,
    pub end: Offset,
    pub cause: String,
}

/// What the active controller keeps.
pub(super) struct Controller {
    /// The image with everything that is written, committed or not.
    pub decided: Image,
    pub sessions: Sessions,
    /// What earlier controllers left open is decided.
    pub settled: bool,
    /// When leaderships are looked at for balance.
    pub balance_at: Time,
    /// After a failed write, silent brokers are not given up before this moment.
    pub retry_at: Time,
}

/// How this broker stands with the controller.
#[derive(Debug)]
pub(super) struct Registration {
    pub incarnation: IncarnationId,
    /// The epoch of the last registration, if the logs still have everything since then; sent with the new one.
    pub previous: BrokerEpoch,
    /// When the next registration or heartbeat is due.
    pub due: Time,
    /// A stop has begun.
    pub stopping: bool,
    /// The controller allows it to stop.
    pub may_stop: bool,
    /// The cluster has counted on this run of this broker once, so it had caught up with the metadata.
    pub has_joined: bool,
    /// The committed metadata has had this registration.
    pub is_known: bool,
    /// Somebody unregistered this run of the broker: it stays out of the cluster until it is started again.
    pub is_out: bool,
}

impl Known {
    /// Takes in what the next record of the log says.
    pub fn learn(&mut self, me: BrokerId, record: &Record) {
        match record {
            Record::RegisterBroker(broker) if broker.id == me => self.own = Some(broker.epoch),
            Record::RegisterBroker(broker) => {
                self.others.insert(broker.id);
            }
            Record::UnregisterBroker { id, .. } => {
                self.others.remove(id);
            }
            _ => {}
        }
    }
}

impl Control {
    /// A broker that has just started. Nothing is applied and no partition is opened before the quorum says what is
    /// committed.
    pub fn new(
        now: Time,
        config: &BrokerConfig,
        settings: &BrokerSettings,
        random: &mut SmallRng,
        past: Past,
    ) -> Control {
        let number = |name| settings.number(&Image::default(), name);
        // Its logs hold all it ever acknowledged after a clean stop, or when each ack waited for a sync.
        let whole = past.clean || config.durability == Durability::Batch;
        let quorum = quorum_config(config, number);
        Control {
            metadata_log: past.metadata_log,
            snapshot_pace: Pace::new(settings),
            producer_ids: 0..0,
            quorum: Quorum::new(quorum, past.vote, random.random(), now),
            is_lone: config.voters == [config.id] && past.known.others.is_empty(),
            unwritten_vote: None,
            controller: None,
            applied: Offset::ZERO,
            snapshot: past.snapshot,
            pieces: None,
            committing: Default::default(),
            syncing: Default::default(),
            spreading: Default::default(),
            causes: Default::default(),
            controllers: (None, None),
            polls: Default::default(),
            polls_due: false,
            registration: Registration {
                incarnation: IncarnationId(random.random()),
                previous: past
                    .known
                    .own
                    .filter(|_| whole)
                    .unwrap_or(BrokerEpoch::NONE),
                due: now,
                stopping: false,
                may_stop: false,
                has_joined: false,
                is_known: false,
                is_out: false,
            },
            startup: None,
            forwards: Default::default(),
            wants_producer_ids: false,
            producer_ids_at: now,
        }
    }

    /// Gives brokers, voters and preferred leaders so much more time.
    pub fn postpone_deadlines(&mut self, now: Time, by_us: u64) {
        self.quorum.postpone_deadlines(now, by_us);
        if let Some(controller) = &mut self.controller {
            controller.sessions.postpone_deadlines(by_us);
        }
        if let Some(startup) = &mut self.startup {
            startup.deadline = startup.deadline.map(|deadline| deadline.plus_us(by_us));
        }
    }

    /// What decisions about metadata may read.
    pub fn facts<'a>(&'a self, node: &'a Node) -> Facts<'a> {
        let controller = self.controller.as_ref();
        Facts {
            // A controller decides on what is written, committed or not.
            image: controller.map_or(&node.image, |c| &c.decided),
            settings: &node.settings,
            folds_case: node.folds_case,
        }
    }

    /// Whether a power loss could take back metadata that is in force here. While it could, no records may be deleted
    /// because of it; after a failed sync that lasts until the next start.
    pub fn metadata_may_be_lost(&self, node: &Node) -> bool {
        self.synced_metadata(node) < self.applied
    }

    /// The first metadata offset that waits for a sync; with durability `memory` none does.
    pub fn synced_metadata(&self, node: &Node) -> Offset {
        match node.config.durability {
            Durability::Memory => self.metadata_log.log().log_end(),
            Durability::Os | Durability::Batch => self.metadata_log.log().recovery_point(),
        }
    }

    /// The controller, if there is one and it is another broker.
    pub fn other_controller(&self, me: BrokerId) -> Option<BrokerId> {
        self.quorum.leader().filter(|leader| *leader != me)
    }
}

fn quorum_config(config: &BrokerConfig, number: impl Fn(&'static str) -> i64) -> QuorumConfig {
    let voters = config.voters.iter().copied().collect();
    QuorumConfig {
        election_timeout_ms: number("controller.quorum.election.timeout.ms"),
        election_backoff_max_ms: number("controller.quorum.election.backoff.max.ms"),
        fetch_timeout_ms: number("controller.quorum.fetch.timeout.ms"),
        request_timeout_ms: number("controller.quorum.request.timeout.ms"),
        ..QuorumConfig::new(config.id, &config.cluster_id, voters)
    }
}

impl std::fmt::Debug for Control {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Control")
            .field("quorum", &self.quorum)
            .field("applied", &self.applied)
            .field("registration", &self.registration)
            .finish_non_exhaustive()
    }
}
