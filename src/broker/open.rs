//! How a broker comes up: settings, metadata log, then every partition's log.
//!
//! The metadata log decides which topics there are. The directory of a deleted topic is deleted; a directory that no
//! topic owns is renamed and reported, never deleted. If a log cannot be opened, its partition answers
//! KAFKA_STORAGE_ERROR, and the others are served.

use std::path::Path;

use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use crate::config::{BrokerConfig, Listener, OpenError};
use crate::connections::Connections;
use crate::control::consequences::Consequences;
use crate::control::metadata_log::{self, MetadataLog};
use crate::control::metadata_snapshots::MayBeLost;
use crate::control::quorum_log::QUORUM_STATE_FILE;
use crate::control::snapshots::Pace;
use crate::control::{Control, Past};
use crate::control_steps::apply::{apply_committed, carry_out, on_metadata_synced};
use crate::control_steps::quorum_log::with_quorum;
use crate::coordinators::epoch_recovery::EpochRecovery;
use crate::coordinators::groups::Groups;
use crate::coordinators::transactions::Transactions;
use crate::coordinators::waits::Waits;
use crate::fetch_sessions::FetchSessions;
use crate::joining::Joining;
use crate::node::Node;
use crate::parked::Parked;
use crate::picture::Shown;
use crate::replicas::Replicas;
use crate::state::Broker;
use crate::timers::Timers;
use klar_base::ids::{BrokerEpoch, BrokerId, Offset, Time};
use klar_inspect::amounts::counted;
use klar_inspect::{Durability, EventKind, Totals};
use klar_state::metadata::{BrokerImage, BrokerSettings, Image, Record};
use klar_state::quorum::{ElectionState, SnapshotId};
use klar_storage::{BrokerDir, Disk, LogConfig, StorageError};

/// Which security protocol each listener has.
const PROTOCOLS: &str = "listener.security.protocol.map";

/// What klar itself decides of Kafka's broker configurations, and the listeners as they are open.
fn decided(config: &BrokerConfig, dir: &Path) -> Vec<(&'static str, String)> {
    let id = config.id.to_string();
    let all = |each: fn(&Listener, BrokerId) -> Option<String>| {
        let each = config.listeners.iter().filter_map(|l| each(l, config.id));
        each.collect::<Vec<_>>().join(",")
    };
    let listeners = all(|listener, _| Some(format!("{}://{}", listener.name, listener.address)));
    let advertised = all(|listener, broker| {
        let address = listener.advertised_address(broker)?;
        Some(format!("{}://{address}", listener.name))
    });
    let roles = if config.voters.contains(&config.id) {
        "broker,controller"
    } else {
        "broker"
    };
    let mut decided = vec![
        ("broker.id", id.clone()),
        (
            "inter.broker.listener.name",
            config.between_brokers().name.clone(),
        ),
        ("listeners", listeners),
        ("log.dirs", dir.display().to_string()),
        ("node.id", id),
        ("process.roles", roles.to_owned()),
    ];
    // A broker that listens everywhere gives each client the address it connected to.
    if !advertised.is_empty() {
        decided.push(("advertised.listeners", advertised));
    }
    let is_custom = |listener: &Listener| listener.name != "PLAINTEXT";
    let is_set = config.settings.iter().any(|(name, _)| name == PROTOCOLS);
    if config.listeners.iter().any(is_custom) && !is_set {
        let protocols = all(|listener, _| Some(format!("{}:PLAINTEXT", listener.name)));
        decided.push((PROTOCOLS, protocols));
    }
    decided
}

/// A voter has promised to keep its metadata log; any other broker may fetch it again.
fn may_be_lost(config: &BrokerConfig) -> MayBeLost {
    if config.voters.contains(&config.id) {
        MayBeLost::No
    } else {
        MayBeLost::Yes
    }
}

impl Broker {
    /// Brings a broker up on a disk, with the randomness of `seed`. Nothing listens before it returns.
    ///
    /// # Errors
    /// Settings that are not allowed, a directory that cannot be used, a metadata log that cannot be read.
    pub fn open(
        config: BrokerConfig,
        mut disk: Box<dyn Disk>,
        seed: u64,
        now: Time,
    ) -> Result<Broker, OpenError> {
        let set = config.settings.iter();
        let set = set.map(|(name, value)| (name.as_str(), value.as_str()));
        let mut settings = BrokerSettings::new(config.id, set)?;
        let (mut dir, mut last_run) = BrokerDir::open(&mut *disk, &config.data_dir, config.id)?;
        settings.set_decided(decided(&config, dir.path()));
        let snapshot_pace = Pace::new(&settings);
        let (mut metadata_log, recovered) = MetadataLog::open(
            &mut *disk,
            &dir.log_dir(metadata_log::DIR),
            MetadataLog::config(LogConfig::default(), snapshot_pace.bytes),
            now,
            last_run.opening(metadata_log::DIR),
        )?;
        let found = metadata_log.load_snapshot(&mut *disk, &mut dir, may_be_lost(&config))?;
        if config.durability != Durability::Memory {
            // Directories are deleted because of what it says.
            metadata_log.log_mut().sync_now(&mut *disk)?;
        }
        let number = |name| settings.number(&Image::default(), name);
        let slots = number("max.incremental.fetch.session.cache.slots");
        let timers = Timers::new(now, number);
        let fresh = metadata_log.log().log_end() == Offset::ZERO && recovered.cut_bytes == 0;
        let clean = last_run.clean || fresh;
        let unfinished = std::mem::take(&mut last_run.unfinished);
        let mut random = SmallRng::seed_from_u64(seed);
        let tail_budget = metadata_log.log().config().tail_budget.clone();
        let me = (config.id, config.voters == [config.id]);
        let past = Past {
            vote: saved_vote(&mut *disk, &mut dir)?,
            known: metadata_log.known_brokers(&mut *disk, me, found.snapshot.as_ref())?,
            snapshot: found.snapshot,
            clean: last_run.clean,
            metadata_log,
        };
        let control = Control::new(now, &config, &settings, &mut random, past);
        let node = Node::new(config, settings, disk, dir, random);
        let mut replicas = Replicas::new(now, &node, last_run, tail_budget);
        replicas.opened.add(&recovered);
        let mut broker = Broker {
            node,
            control,
            replicas,
            connections: Connections::default(),
            parked: Parked::default(),
            sessions: FetchSessions::new(usize::try_from(slots).unwrap_or(0)),
            groups: Groups::default(),
            transactions: Transactions::default(),
            waits: Waits::default(),
            joining: Joining::default(),
            timers,
            told_no_room: false,
            committed: false,
            totals: Totals::default(),
            changed: 1,
            shown: Shown::at_start(now),
        };
        let node = &mut broker.node;
        let may_have_lost = !clean && node.config.durability != Durability::Memory;
        broker.transactions.recovery =
            EpochRecovery::open(&mut *node.disk, &node.dir, may_have_lost);
        note_unsound(&mut broker.node, unfinished, found.broken);
        begin(&mut broker, now);
        tell_of_start(&mut broker, clean, fresh);
        Ok(broker)
    }
}

/// Reports what opening the directory found and could not repair.
fn note_unsound(node: &mut Node, unfinished: Vec<StorageError>, broken: Vec<(SnapshotId, String)>) {
    for error in unfinished {
        let path = node.config.data_dir.display().to_string();
        let cause = format!("a deletion stays unfinished: {error}");
        node.note(EventKind::StorageFailed { path, cause });
    }
    for (id, why) in broken {
        node.note_snapshot_damaged(id, why);
    }
}

/// Joins the quorum. A lone broker becomes the controller at once, and serves what it has when this returns.
fn begin(broker: &mut Broker, now: Time) {
    with_quorum(broker, now, |quorum, log| quorum.on_tick(now, log));
    if !broker.control.is_lone {
        return;
    }
    // On a disk that refuses writes nothing new was committed, and everything in the log still applies.
    apply_committed(broker, now);
    let own = broker.node.image.broker(broker.node.config.id);
    if own.is_some_and(|own| own.incarnation == broker.control.registration.incarnation) {
        sync_leader_epochs(broker, now);
    } else {
        know_itself(broker, now);
    }
}

/// A lone broker's registration raises its leader epochs, and is synced before a batch carries them. If a power loss kept
/// such a batch and took the registration, the epochs in its log could go backwards.
fn sync_leader_epochs(broker: &mut Broker, now: Time) {
    let has_topics = broker.node.image.topics_by_name().next().is_some();
    if has_topics && broker.node.config.durability != Durability::Memory {
        let log = broker.control.metadata_log.log_mut();
        let synced = log.sync_now(&mut *broker.node.disk);
        on_metadata_synced(broker, now, &synced.map_err(|error| error.to_string()));
    }
}

/// A lone broker that could not write its registration is in its own image all the same: clients must find it.
fn know_itself(broker: &mut Broker, now: Time) {
    let before = broker.node.image.broker(broker.node.config.id);
    let itself = Record::RegisterBroker(BrokerImage {
        id: broker.node.config.id,
        incarnation: before.map_or_else(Default::default, |before| before.incarnation),
        epoch: before.map_or(BrokerEpoch::NONE, |before| before.epoch),
        endpoints: broker.node.endpoints(),
        rack: broker.node.text("broker.rack"),
        fenced: false,
        in_controlled_shutdown: false,
    });
    broker.node.image.apply(&itself);
    if let Some(controller) = broker.control.controller_mut() {
        controller.decided.apply(&itself);
    }
    let brokers = true;
    carry_out(
        broker,
        now,
        Consequences {
            brokers,
            ..Consequences::default()
        },
    );
}

fn tell_of_start(broker: &mut Broker, clean: bool, fresh: bool) {
    let how = if clean { "Clean stop" } else { "No clean stop" };
    let opened = &broker.replicas.opened;
    let (logs, recovered_bytes) = (opened.logs, opened.checked_bytes);
    broker.shown.recovery = if fresh {
        "A new directory: nothing to check.".to_owned()
    } else {
        format!(
            "{how}: {} opened, {recovered_bytes} bytes checked, {} bytes cut.",
            counted(logs.into(), "log"),
            opened.cut_bytes
        )
    };
    broker.node.note(EventKind::BrokerStarted {
        port: broker.node.config.between_brokers().address.port(),
        clean,
        logs,
        recovered_bytes,
    });
}

/// What this broker has promised in elections; `None` if it never was in a quorum.
fn saved_vote(
    disk: &mut dyn Disk,
    dir: &mut BrokerDir,
) -> Result<Option<ElectionState>, OpenError> {
    let saved = dir.read_file(disk, QUORUM_STATE_FILE)?;
    let saved = saved.map(|file| ElectionState::decode(&file)).transpose();
    saved.map_err(|error| OpenError::Metadata {
        path: dir.log_dir(QUORUM_STATE_FILE),
        offset: 0,
        why: error.to_string(),
    })
}
