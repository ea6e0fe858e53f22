//! Starts a cluster: its directory, lock, cluster id, membership, ports and threads.
//!
//! A failed start leaves nothing behind, except a directory that it created.

mod data_dir;
mod ephemeral;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use klar_base::ids::{BrokerId, Time, TopicId};
use klar_broker::security_configs::{AUTHORIZER_CLASS_NAME, is_removed_authorizer};
use klar_broker::{BrokerSettings, asks_for_strict, ignored_with_reasons};
use klar_model::{Durability, EventKind, STANDARD_AUTHORIZER, SnapshotFocus, one_line, shell_word};
use klar_runtime::{
    BindError, BrokerExit, BrokerReport, ClusterClock, ListenSockets, connections_allowed,
    raise_limit,
};
use klar_storage::{BrokerRoster, ClusterIdentity, RealDisk, SavedPorts, StorageError};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, watch};

use self::data_dir::LockedDataDir;
pub use self::ephemeral::KeptRecords;
use super::blocking::wait;
use super::brokers::member::bootstrap;
use super::brokers::offline_logs::{BACKGROUND_QUEUE_CAPACITY, BackgroundResult};
use super::brokers::{BrokerSupervisor, BrokerUpdate, SharedBrokerConfig, StartupEvents, ports};
use super::clients::connections::EVENT_QUEUE_CAPACITY;
use super::control::ControlServer;
use super::discovery::DiscoveryEntry;
use super::event_loop::{ClusterLoop, LoopChannels};
use super::link::{ClusterRequest, REQUEST_QUEUE_CAPACITY};
use super::listeners::exposure::{
    configured_login, require_login_beyond_loopback, require_login_or_consent,
};
use super::listeners::secure::{SecureDirectory, add_default_authorizer};
use super::listeners::{ListenerConfigError, ListenerPlan, why_unused};
use super::remembered_settings;
use super::snapshot::merge::{EventLog, SnapshotExtras, merge_snapshots};
use super::snapshot::merge_topics::MergedTopics;
use super::snapshot::publisher::SnapshotPublisher;
use super::stream::AttachedViewers;
use super::traffic::RequestInterception;
use super::{
    Cluster, ClusterConfig, ClusterEnd, ClusterFacts, ClusterLink, ClusterThread, MAX_BROKERS,
    PortChoice, StartExtras, TIME_LIMIT, entropy,
};

/// The maximum number of voters in the controller quorum; further brokers are observers.
const MAX_VOTERS: u32 = 5;
/// The number of brokers in a new cluster, unless one is configured.
const DEFAULT_BROKERS: u32 = 3;
const REPORT_QUEUE_CAPACITY: usize = 4_096;
const STACK_BYTES: usize = 2 * 1024 * 1024;

/// Why a cluster failed to start. `Debug` prints the same as `Display`, because `unwrap` and `expect` use `Debug`.
#[derive(thiserror::Error)]
pub enum StartError {
    #[error(
        "another klar is already running on {dir}; stop it with `klar ctl --data-dir {} stop`, or choose another directory with --data-dir",
        shell_word(dir)
    )]
    InUse { dir: String },
    #[error(transparent)]
    Storage(StorageError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("{0}")]
    Broker(String),
    /// The text says what would go, such as "would delete 2 records of orders".
    #[error("the new settings {0}; to confirm, start once with Cluster::start_allowing_deletion")]
    WouldDelete(String),
    #[error("cannot use {dir} as the data directory: {cause}")]
    Directory { dir: String, cause: std::io::Error },
    #[error("operating system error: {0}")]
    System(#[from] std::io::Error),
}

impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<StorageError> for StartError {
    fn from(error: StorageError) -> StartError {
        match error {
            StorageError::Locked { path } => StartError::InUse {
                dir: path.display().to_string(),
            },
            other => StartError::Storage(other),
        }
    }
}

/// Warns about each setting that klar accepts but ignores or replaces.
fn warn_ignored_settings(settings: &[(String, String)], plan: &ListenerPlan, extras: &StartExtras) {
    if extras.is_trial {
        return;
    }
    let is_strict = asks_for_strict(settings.iter().map(|(name, value)| (name, value)));
    let names = settings.iter().map(|(name, _)| name.as_str());
    let unused = names
        .clone()
        .filter_map(|name| Some((name, why_unused(name, &plan.listeners)?)));
    let reasons: BTreeMap<_, _> = unused
        .chain(ignored_with_reasons(names, is_strict))
        .collect();
    for (name, why) in reasons {
        let message = extras.with_origin(name, format!("{name} has no effect: {why}"));
        tracing::warn!("{}", one_line(&message));
    }
    let authorizer = settings
        .iter()
        .rfind(|(name, _)| name == AUTHORIZER_CLASS_NAME);
    if let Some((name, class)) = authorizer.filter(|(_, class)| is_removed_authorizer(class)) {
        let message = format!("Kafka 4.0 removed {class}; using {STANDARD_AUTHORIZER} instead");
        tracing::warn!("{}", one_line(&extras.with_origin(name, message)));
    }
}

/// Rejects an invalid value under the name of its variable or file. The brokers would attribute it to `--set`.
fn check_values(settings: &[(String, String)], extras: &StartExtras) -> Result<(), StartError> {
    let settings = settings.iter().map(|(name, value)| (&**name, &**value));
    let settings = settings.filter(|(name, _)| extras.origins.contains_key(*name));
    match BrokerSettings::new(BrokerId(1), settings) {
        Ok(_) => Ok(()),
        Err(bad) => Err(StartError::Broker(extras.with_origin(&bad.name, &bad))),
    }
}

/// Loads or creates the cluster id. An existing directory keeps its id, whichever one is requested.
fn load_identity(dir: &Path, extras: &StartExtras) -> Result<ClusterIdentity, StartError> {
    let wanted = extras.cluster_id.as_ref();
    let new_id = || wanted.map_or_else(new_cluster_id, |(_, id)| id.clone());
    let identity = ClusterIdentity::load_or_create(&mut RealDisk::default(), dir, new_id)?;
    match wanted {
        Some((variable, id)) if *id == identity.cluster_id => {
            tracing::info!("the cluster id is taken from {variable}");
        }
        Some((variable, _)) => tracing::warn!(
            "{variable} has no effect: the data directory belongs to the cluster {}",
            one_line(&identity.cluster_id)
        ),
        None => {}
    }
    Ok(identity)
}

pub fn start(
    mut config: ClusterConfig,
    choice: PortChoice,
    extras: &StartExtras,
) -> Result<Cluster, StartError> {
    let recalls_secure = remembered_settings::recalls_secure(&config, extras)
        .map_err(|error| StartError::Broker(error.to_string()))?;
    let extras = &StartExtras {
        is_secure: extras.is_secure || recalls_secure,
        ..extras.clone()
    };

    let plan = ListenerPlan::new(&config, extras.advertise.as_ref());
    let mut plan = plan.map_err(|why| listener_error(&why, extras))?;
    plan.has_plain_registry = extras.has_plain_registry;
    check_values(&config.settings, extras)?;
    require_login_or_consent(&mut plan, extras).map_err(StartError::Broker)?;
    if choice == PortChoice::Temporary {
        plan.take_any_ports();
    }
    let locked_dir = LockedDataDir::open(config.data_dir.as_deref())?;
    let login = configured_login(&plan, extras);
    remembered_settings::require_last_login(&locked_dir.dir, &config, extras, login)
        .and_then(|()| remembered_settings::recall(&locked_dir.dir, &mut config, extras))
        .map_err(|error| StartError::Broker(error.to_string()))?;
    if !extras.is_secure {
        return start_brokers(config, plan, locked_dir, choice, extras);
    }
    let failed = |why: String| StartError::Broker(format!("--secure: {why}"));
    let secure = SecureDirectory::open(&locked_dir.dir).map_err(failed)?;
    secure
        .add_listeners(&mut plan, &config.settings)
        .map_err(failed)?;
    require_login_beyond_loopback(&mut plan, extras.advertise.as_ref()).map_err(failed)?;
    // The authorizer is remembered by itself, and the user may have turned it off.
    if !recalls_secure {
        add_default_authorizer(&mut config.settings);
    }
    let cluster = start_brokers(config, plan, locked_dir, choice, extras)?;
    let created = cluster.link.run(secure.set_user_command());
    created.map_err(|failure| failed(failure.sentence()))?;
    secure
        .write_client_files(&cluster.link.latest().listeners)
        .map_err(failed)?;
    Ok(cluster)
}

fn listener_error(why: &ListenerConfigError, extras: &StartExtras) -> StartError {
    StartError::Broker(extras.with_origin(&why.setting, why))
}

fn start_brokers(
    config: ClusterConfig,
    plan: ListenerPlan,
    locked_dir: LockedDataDir,
    choice: PortChoice,
    extras: &StartExtras,
) -> Result<Cluster, StartError> {
    let connections = connections_allowed(raise_limit());
    let identity = load_identity(&locked_dir.dir, extras)?;
    let roster = load_membership(&locked_dir.dir, &config)?;
    let count = u16::try_from(roster.brokers.len()).unwrap_or(u16::MAX);
    let previous_ports = if choice == PortChoice::LastUsed {
        SavedPorts::load(&mut RealDisk::default(), &locked_dir.dir)?
    } else {
        SavedPorts::default()
    };
    plan.check_ports(&roster.brokers)
        .map_err(|why| listener_error(&why, extras))?;
    let opened = ports::open(&plan, &roster.brokers, &previous_ports)?;
    let is_persistent = config.durability != Durability::Memory && !locked_dir.ephemeral;
    let (requests, queued_requests) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
    let (interception, interceptor) = RequestInterception::start(requests.clone())?;
    let shared_config = SharedBrokerConfig {
        interceptor,
        cluster_id: identity.cluster_id.clone(),
        dir: locked_dir.dir.clone(),
        durability: config.durability,
        settings: config.settings.clone(),
        roster: roster.clone(),
        listeners: plan.clone(),
        max_connections: (connections / usize::from(count)).max(1),
    };
    let (reports, queued_reports) = mpsc::channel(REPORT_QUEUE_CAPACITY);
    let (background_sender, background_results) = mpsc::channel(BACKGROUND_QUEUE_CAPACITY);
    let mut brokers = BrokerSupervisor::new(shared_config, reports, background_sender);
    brokers
        .restore_all_metadata()
        .map_err(|error| StartError::Broker(error.to_string()))?;
    let listeners = add_brokers(&mut brokers, roster, opened);
    let views = brokers.views();
    let facts = ClusterFacts {
        cluster_id: identity.cluster_id,
        bootstrap: bootstrap(&views),
        listen: views[0].listen,
        beyond_loopback: plan.is_beyond_loopback(),
        kept_dir: is_persistent.then(|| locked_dir.dir.display().to_string()),
        dir: locked_dir.dir.clone(),
        durability: config.durability,
    };
    let login = configured_login(&plan, extras);
    remembered_settings::store(&locked_dir.dir, &config, extras, login)?;
    for (id, listening) in listeners {
        brokers.launch(id, listening, usize::from(count))?;
    }
    let (brokers, startup_events, reports) = wait_until_ready(brokers, queued_reports)?;
    warn_ignored_settings(&config.settings, &plan, extras);
    let started = StartedBrokers {
        brokers,
        startup_events: startup_events.after_trial(&extras.recovery_events),
        reports,
        background_results,
        interception,
    };
    let requests = (requests, queued_requests);
    launch(
        facts,
        locked_dir,
        started,
        requests,
        config.stay_after_crash,
        extras,
    )
}

/// Adds the brokers with their ports, and returns the sockets on which each will listen.
fn add_brokers(
    brokers: &mut BrokerSupervisor,
    roster: BrokerRoster,
    opened: ports::ClusterPorts,
) -> Vec<(BrokerId, ListenSockets)> {
    let mut listeners = Vec::new();
    for (id, (ports, listening)) in roster.brokers.into_iter().zip(opened.brokers) {
        brokers.add(id, ports);
        listeners.push((id, listening));
    }
    brokers.save_ports(opened.taken);
    listeners
}

/// Loads the cluster's membership, and adds brokers if more are requested.
fn load_membership(dir: &Path, config: &ClusterConfig) -> Result<BrokerRoster, StartError> {
    let mut disk = RealDisk::default();
    // In memory nothing remains of earlier runs, so their membership need not either.
    let before = match config.durability {
        Durability::Memory => None,
        Durability::Os | Durability::Batch => BrokerRoster::load(&mut disk, dir)?,
    };
    let requested = config.brokers.map(|count| count.clamp(1, MAX_BROKERS));
    let Some(mut roster) = before else {
        let roster = BrokerRoster::new(requested.unwrap_or(DEFAULT_BROKERS), MAX_VOTERS);
        if config.durability != Durability::Memory {
            roster.save(&mut disk, dir)?;
        }
        return Ok(roster);
    };
    let requested = usize::try_from(requested.unwrap_or(0)).unwrap_or(0);
    if requested > 0 && requested < roster.brokers.len() {
        let count = roster.brokers.len();
        tracing::warn!("this directory holds {count} brokers; starting all of them");
    }
    while roster.brokers.len() < requested {
        roster.brokers.push(roster.next_broker());
    }
    roster.save(&mut disk, dir)?;
    Ok(roster)
}

type ReportReceiver = mpsc::Receiver<BrokerReport>;

/// Waits until clients can connect to every broker and all brokers have joined the cluster. Returns the events emitted
/// meanwhile. If no controller is elected, the wait times out.
fn wait_until_ready(
    mut brokers: BrokerSupervisor,
    mut reports: ReportReceiver,
) -> Result<(BrokerSupervisor, StartupEvents, ReportReceiver), StartError> {
    let mut events = StartupEvents::default();
    let mut failed: Option<String> = None;
    while let Some(report) = wait(reports.recv()) {
        match brokers.on_report(report) {
            BrokerUpdate::Event(broker, time, kind) => events.push(broker, time, kind),
            BrokerUpdate::Stopped(
                _,
                BrokerExit::Failed { message } | BrokerExit::Crashed { message },
            ) => {
                // The other brokers stop cleanly, so that their directories stay as they were.
                brokers.stop_all("another broker did not start");
                failed.get_or_insert(message);
            }
            _ => {}
        }
        match failed {
            Some(message) if !brokers.any_alive() => return Err(StartError::Broker(message)),
            None if brokers.all_joined() => {
                brokers.report_recovery(&events);
                return Ok((brokers, events, reports));
            }
            _ => {}
        }
    }
    Err(StartError::Broker(
        "the brokers stopped without reporting a reason".into(),
    ))
}

/// Starts the cluster's own thread.
fn launch(
    facts: ClusterFacts,
    locked_dir: LockedDataDir,
    started: StartedBrokers,
    (requests, queued_requests): (mpsc::Sender<ClusterRequest>, mpsc::Receiver<ClusterRequest>),
    stay_after_crash: bool,
    extras: &StartExtras,
) -> Result<Cluster, StartError> {
    let control = ControlServer::open(&facts.dir)?;
    let first = merge_snapshots(
        &facts,
        ClusterClock::new().now(),
        &started.brokers.views(),
        &SnapshotFocus::default(),
        &mut MergedTopics::default(),
        &EventLog::default(),
        SnapshotExtras {
            listeners: started.brokers.listeners(),
            traffic: Some(Arc::default()),
            ..SnapshotExtras::default()
        },
    );
    let (snapshot_sender, snapshots) = watch::channel(Arc::new(first));
    let snapshot_requested = Arc::new(AtomicBool::new(false));
    let next_command = Arc::new(AtomicU64::new(1));
    let exit = Arc::new(AtomicBool::new(false));
    let (listening, listening_receiver) = std::sync::mpsc::channel();
    let link = ClusterLink::new(
        requests.clone(),
        snapshots,
        Arc::clone(&snapshot_requested),
        Arc::clone(&next_command),
    );
    let thread = ClusterThreadContext {
        facts: facts.clone(),
        data_dir: locked_dir,
        started,
        control,
        viewers: AttachedViewers::new(link.clone(), stay_after_crash),
        publisher: SnapshotPublisher::new(snapshot_sender, snapshot_requested),
        next_command,
        requests,
        queued_requests,
        stay_after_crash,
        is_listed: !extras.is_unlisted,
        exit: Arc::clone(&exit),
        listening,
    };
    let thread = std::thread::Builder::new()
        .name("cluster".into())
        .stack_size(STACK_BYTES)
        .spawn(move || thread.run())?;
    // Wait for the control socket, so that `klar ctl` works as soon as klar reports that it is ready. If the thread has
    // exited, joining it reports why.
    let _ = listening_receiver.recv();
    let running = ClusterThread::new(link.clone(), exit, thread);
    Ok(Cluster {
        facts,
        link,
        thread: running,
        time_limit: TIME_LIMIT,
        samples: Default::default(),
    })
}

/// The running brokers, and the receivers for their reports.
struct StartedBrokers {
    brokers: BrokerSupervisor,
    startup_events: Vec<(Option<BrokerId>, Time, EventKind)>,
    reports: ReportReceiver,
    background_results: mpsc::Receiver<BackgroundResult>,
    interception: RequestInterception,
}

/// Everything that moves to the cluster's thread.
struct ClusterThreadContext {
    facts: ClusterFacts,
    data_dir: LockedDataDir,
    started: StartedBrokers,
    control: ControlServer,
    viewers: AttachedViewers,
    publisher: SnapshotPublisher,
    next_command: Arc<AtomicU64>,
    requests: mpsc::Sender<ClusterRequest>,
    queued_requests: mpsc::Receiver<ClusterRequest>,
    stay_after_crash: bool,
    is_listed: bool,
    exit: Arc<AtomicBool>,
    /// Signalled when the control socket accepts connections.
    listening: std::sync::mpsc::Sender<()>,
}

impl ClusterThreadContext {
    fn run(self) -> ClusterEnd {
        let exit = Arc::clone(&self.exit);
        let end = match Builder::new_current_thread()
            .enable_all()
            .build_local(LocalOptions::default())
        {
            Ok(runtime) => runtime.block_on(self.run_event_loop()),
            Err(error) => ClusterEnd::Crashed {
                message: format!("no event loop: {error}"),
            },
        };
        if exit.load(std::sync::atomic::Ordering::Acquire) {
            klar_runtime::stderr_queue::flush();
            klar_os::exit_immediately(i32::from(end != ClusterEnd::Stopped));
        }
        end
    }

    async fn run_event_loop(self) -> ClusterEnd {
        let ClusterThreadContext {
            facts,
            data_dir: locked_dir,
            started,
            control,
            publisher,
            ..
        } = self;
        let discovery_entry = self.is_listed.then(|| {
            DiscoveryEntry::register(&facts.dir, &facts.bootstrap, facts.kept_dir.is_some())
        });
        let (events, queued_events) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let mut event_loop = ClusterLoop::new(
            facts,
            started.brokers,
            started.interception,
            publisher,
            events,
            self.next_command,
            self.requests.clone(),
        );
        event_loop.stay_after_crash(self.stay_after_crash);
        for (broker, time, kind) in started.startup_events {
            event_loop.record_event(broker, time, kind);
        }
        let acceptor = control.listen();
        // The receiver is closed if the start was abandoned.
        let _ = self.listening.send(());
        let channels = LoopChannels {
            reports: started.reports,
            background_results: started.background_results,
            requests: self.queued_requests,
            events: queued_events,
        };
        let end = tokio::select! {
            end = event_loop.run(channels) => end,
            () = control.serve(acceptor, self.viewers, self.requests) => unreachable!("the control server never returns"),
        };
        drop(discovery_entry);
        drop(control);
        // Removing an ephemeral directory takes a while. Doing it on another thread lets a second signal exit the
        // program at once.
        let _ = tokio::task::spawn_blocking(move || drop(locked_dir)).await;
        end
    }
}

/// A random cluster id, in the form Kafka's tools print.
fn new_cluster_id() -> String {
    TopicId(entropy::random_bytes()).to_string()
}
