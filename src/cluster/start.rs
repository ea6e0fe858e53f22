//! Starts a cluster: directory, lock, identity, roster, ports, threads.
//!
//! A start that fails leaves nothing behind, except a directory that it made.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use klar_base::ids::{BrokerId, Time, TopicId};
use klar_broker::{BrokerSettings, without_effect};
use klar_inspect::{Durability, EventKind, Focus, one_line, shell_word};
use klar_runtime::{BindError, Clock, Ended, Told, connections_allowed, raise_limit};
use klar_storage::{DirLock, Identity, Ports, RealDisk, Roster, StorageError};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, watch};

use super::blocking::wait;
use super::brokers::member::bootstrap;
use super::brokers::remains::{Found, REMAINS_QUEUED};
use super::brokers::{Brokers, News, Recipe, ports};
use super::control::Control;
use super::core::{Core, Queues};
use super::link::{REQUESTS_QUEUED, Request};
use super::listeners::{Plan, Refused};
use super::picture::fuse::{Chronicle, Panels, fuse};
use super::picture::fuse_topics::FusedTopics;
use super::picture::show::Show;
use super::wires::EVENTS_QUEUED;
use super::{
    Cluster, ClusterConfig, ClusterEnd, ClusterFacts, ClusterLink, MAX_BROKERS, PortChoice,
    Running, StartExtras, TIME_LIMIT, chance, ephemeral,
};

/// Brokers that vote for the controller; those beyond only follow.
const MAX_VOTERS: u32 = 5;
/// Brokers of a new cluster when nobody says how many.
const DEFAULT_BROKERS: u32 = 3;
/// Reports the cluster has not taken yet.
const REPORTS_QUEUED: usize = 4_096;
/// The cluster thread's stack, bytes.
const STACK_BYTES: usize = 2 * 1024 * 1024;

/// Why a cluster does not start. `Debug` prints the same sentence, because `unwrap` and `expect` show that.
#[derive(thiserror::Error)]
pub enum StartError {
    #[error(
        "another klar already runs on {dir}; stop it with `klar ctl --data-dir {} stop`, or choose another directory with --data-dir",
        shell_word(dir)
    )]
    InUse { dir: String },
    #[error(transparent)]
    Storage(StorageError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("{0}")]
    Broker(String),
    #[error("{dir} cannot be the data directory: {cause}")]
    Directory { dir: String, cause: std::io::Error },
    #[error("the system refuses: {0}")]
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

/// A directory that is ours while this lives; an ephemeral one goes with it.
struct Home {
    dir: PathBuf,
    ephemeral: bool,
    lock: Option<DirLock>,
}

impl Drop for Home {
    fn drop(&mut self) {
        self.lock = None;
        if self.ephemeral {
            ephemeral::remove(&self.dir);
        }
    }
}

/// Names each setting that klar takes without obeying it.
fn tell_ignored(settings: &[(String, String)], extras: &StartExtras) {
    for (name, why) in without_effect(settings.iter().map(|(name, _)| name.as_str())) {
        let message = extras.with_origin(name, format!("{name} has no effect: {why}"));
        tracing::warn!("{}", one_line(&message));
    }
}

/// Refuses a bad value under the name of its variable or file. The brokers would report it as one of `--set`.
fn check_values(settings: &[(String, String)], extras: &StartExtras) -> Result<(), StartError> {
    let settings = settings.iter().map(|(name, value)| (&**name, &**value));
    let settings = settings.filter(|(name, _)| extras.origins.contains_key(*name));
    match BrokerSettings::new(BrokerId(1), settings) {
        Ok(_) => Ok(()),
        Err(bad) => Err(StartError::Broker(extras.with_origin(&bad.name, &bad))),
    }
}

/// A directory keeps its cluster id, whichever one is asked for.
fn identity(dir: &Path, extras: &StartExtras) -> Result<Identity, StartError> {
    let wanted = extras.cluster_id.as_ref();
    let new_id = || wanted.map_or_else(new_cluster_id, |(_, id)| id.clone());
    let identity = Identity::load_or_create(&mut RealDisk::default(), dir, new_id)?;
    match wanted {
        Some((variable, id)) if *id == identity.cluster_id => {
            tracing::info!("the cluster id is that of {variable}");
        }
        Some((variable, _)) => tracing::warn!(
            "{variable} has no effect: the data directory belongs to the cluster {}",
            one_line(&identity.cluster_id)
        ),
        None => {}
    }
    Ok(identity)
}

/// Starts a cluster.
pub fn start(
    config: ClusterConfig,
    choice: PortChoice,
    extras: &StartExtras,
) -> Result<Cluster, StartError> {
    let refused = |why: Refused| StartError::Broker(extras.with_origin(why.setting, &why));
    let mut plan = Plan::new(&config, extras.advertise.as_ref()).map_err(refused)?;
    check_values(&config.settings, extras)?;
    if choice == PortChoice::Temporary {
        plan.take_any_ports();
    }
    let connections = connections_allowed(raise_limit());
    let home = Home::open(config.data_dir.as_deref())?;
    let identity = identity(&home.dir, extras)?;
    let roster = roster(&home.dir, &config)?;
    let count = u16::try_from(roster.brokers.len()).unwrap_or(u16::MAX);
    let had = if choice == PortChoice::Last {
        Ports::load(&mut RealDisk::default(), &home.dir)?
    } else {
        Ports::default()
    };
    plan.check_ports(&roster.brokers).map_err(refused)?;
    let opened = ports::open(&plan, &roster.brokers, &had)?;
    let beyond_loopback = plan.is_beyond_loopback();
    let keeps = config.durability != Durability::Memory && !home.ephemeral;
    let settings = config.settings;
    let recipe = Recipe {
        cluster_id: identity.cluster_id.clone(),
        dir: home.dir.clone(),
        durability: config.durability,
        settings: settings.clone(),
        roster: roster.clone(),
        listeners: plan,
        connections_allowed: (connections / usize::from(count)).max(1),
    };
    let (reports, queued_reports) = mpsc::channel(REPORTS_QUEUED);
    let (finders, found) = mpsc::channel(REMAINS_QUEUED);
    let mut brokers = Brokers::new(recipe, reports, finders);
    let mut listeners = Vec::new();
    for (id, (ports, listening)) in roster.brokers.into_iter().zip(opened.brokers) {
        brokers.add(id, ports);
        listeners.push((id, listening));
    }
    brokers.settle_ports(opened.taken);
    let seen = brokers.seen();
    let facts = ClusterFacts {
        cluster_id: identity.cluster_id,
        bootstrap: bootstrap(&seen),
        listen: seen[0].listen,
        beyond_loopback,
        kept_dir: keeps.then(|| home.dir.display().to_string()),
        dir: home.dir.clone(),
        durability: config.durability,
    };
    for (id, listening) in listeners {
        brokers.launch(id, listening, usize::from(count))?;
    }
    let (brokers, early, reports) = wait_until_ready(brokers, queued_reports)?;
    tell_ignored(&settings, extras);
    let started = Started {
        brokers,
        early,
        reports,
        found,
    };
    launch(facts, home, started, config.stay_after_crash)
}

/// Who belongs to the cluster: who did before, and as many more as are asked for.
fn roster(dir: &Path, config: &ClusterConfig) -> Result<Roster, StartError> {
    let mut disk = RealDisk::default();
    // Without files nothing of earlier runs is left, so neither need their votes be.
    let before = match config.durability {
        Durability::Memory => None,
        Durability::Os | Durability::Batch => Roster::load(&mut disk, dir)?,
    };
    let asked = config.brokers.map(|count| count.clamp(1, MAX_BROKERS));
    let Some(mut roster) = before else {
        let roster = Roster::new(asked.unwrap_or(DEFAULT_BROKERS), MAX_VOTERS);
        if config.durability != Durability::Memory {
            roster.save(&mut disk, dir)?;
        }
        return Ok(roster);
    };
    let asked = usize::try_from(asked.unwrap_or(0)).unwrap_or(0);
    if asked > 0 && asked < roster.brokers.len() {
        let count = roster.brokers.len();
        tracing::warn!("this directory belongs to {count} brokers, and all of them start");
    }
    while roster.brokers.len() < asked {
        roster.brokers.push(roster.next_broker());
    }
    roster.save(&mut disk, dir)?;
    Ok(roster)
}

type Reports = mpsc::Receiver<Told>;

/// Waits until clients can connect to every broker and all brokers count on each other; returns what was told
/// besides. Where no controller is found it does not wait for ever.
fn wait_until_ready(
    mut brokers: Brokers,
    mut reports: Reports,
) -> Result<(Brokers, Vec<Note>, Reports), StartError> {
    let mut notes = Vec::new();
    let mut failed: Option<String> = None;
    while let Some(told) = wait(reports.recv()) {
        match brokers.on_told(told) {
            News::Note(broker, time, kind) => notes.push((broker, time, kind)),
            News::Ended(_, Ended::Failed { message } | Ended::Crashed { message }) => {
                // The others leave their directories as they found them.
                brokers.stop_all("another broker did not start");
                failed.get_or_insert(message);
            }
            _ => {}
        }
        match failed {
            Some(message) if !brokers.any_alive() => return Err(StartError::Broker(message)),
            None if brokers.all_joined() => {
                return Ok((brokers, notes, reports));
            }
            _ => {}
        }
    }
    Err(StartError::Broker("the brokers ended unheard".into()))
}

/// Starts the cluster's own thread.
fn launch(
    facts: ClusterFacts,
    home: Home,
    started: Started,
    stay_after_crash: bool,
) -> Result<Cluster, StartError> {
    let control = Control::open(&facts.dir)?;
    let (requests, queued_requests) = mpsc::channel(REQUESTS_QUEUED);
    let first = fuse(
        &facts,
        Clock::new().now(),
        &started.brokers.seen(),
        &Focus::default(),
        &mut FusedTopics::default(),
        &Chronicle::default(),
        Panels {
            listeners: started.brokers.listeners(),
            ..Panels::default()
        },
    );
    let (shown, pictures) = watch::channel(Arc::new(first));
    let looking = Arc::new(AtomicBool::new(false));
    let next_command = Arc::new(AtomicU64::new(1));
    let exit = Arc::new(AtomicBool::new(false));
    let (listening, listened) = std::sync::mpsc::channel();
    let link = ClusterLink::new(
        requests.clone(),
        pictures,
        Arc::clone(&looking),
        Arc::clone(&next_command),
    );
    let thread = ClusterThread {
        facts: facts.clone(),
        home,
        started,
        control,
        show: Show::new(shown, looking),
        next_command,
        requests,
        queued_requests,
        stay_after_crash,
        exit: Arc::clone(&exit),
        listening,
    };
    let thread = std::thread::Builder::new()
        .name("cluster".into())
        .stack_size(STACK_BYTES)
        .spawn(move || thread.run())?;
    // Who is told that klar is ready may ask it at once. A thread that ended says so when joined.
    let _ = listened.recv();
    let running = Running::new(link.clone(), exit, thread);
    Ok(Cluster {
        facts,
        link,
        running,
        time_limit: TIME_LIMIT,
    })
}

/// Brokers that serve, and the ends of their queues.
struct Started {
    brokers: Brokers,
    /// What they noted while they started.
    early: Vec<Note>,
    reports: Reports,
    found: mpsc::Receiver<Found>,
}

/// Something a broker noted: whose it is, when, and what.
type Note = (BrokerId, Time, EventKind);

/// What the cluster's thread is made of.
struct ClusterThread {
    facts: ClusterFacts,
    home: Home,
    started: Started,
    control: Control,
    show: Show,
    next_command: Arc<AtomicU64>,
    requests: mpsc::Sender<Request>,
    queued_requests: mpsc::Receiver<Request>,
    stay_after_crash: bool,
    exit: Arc<AtomicBool>,
    /// Told when the control socket takes questions.
    listening: std::sync::mpsc::Sender<()>,
}

impl ClusterThread {
    fn run(self) -> ClusterEnd {
        let exit = Arc::clone(&self.exit);
        let end = match Builder::new_current_thread()
            .enable_all()
            .build_local(LocalOptions::default())
        {
            Ok(runtime) => runtime.block_on(self.live()),
            Err(error) => ClusterEnd::Crashed {
                message: format!("no event loop: {error}"),
            },
        };
        if exit.load(std::sync::atomic::Ordering::Acquire) {
            std::process::exit(i32::from(end != ClusterEnd::Stopped));
        }
        end
    }

    async fn live(self) -> ClusterEnd {
        let ClusterThread {
            facts,
            home,
            started,
            control,
            show,
            ..
        } = self;
        let (events, queued_events) = mpsc::channel(EVENTS_QUEUED);
        let mut core = Core::new(
            facts,
            started.brokers,
            show,
            events,
            self.next_command,
            self.requests.clone(),
        );
        core.stay_after_crash(self.stay_after_crash);
        for (broker, time, kind) in started.early {
            core.note(Some(broker), time, kind);
        }
        let acceptor = control.listen();
        // Nobody waits when the start was given up.
        let _ = self.listening.send(());
        let queues = Queues {
            reports: started.reports,
            found: started.found,
            requests: self.queued_requests,
            events: queued_events,
        };
        let end = tokio::select! {
            end = core.run(queues) => end,
            () = control.converse(acceptor, self.requests) => unreachable!("it ends with its task"),
        };
        drop(control);
        // Removing an ephemeral directory takes a while, and whoever asks again meanwhile ends the program at once.
        let _ = tokio::task::spawn_blocking(move || drop(home)).await;
        end
    }
}

impl Home {
    fn open(data_dir: Option<&Path>) -> Result<Home, StartError> {
        let (dir, ephemeral) = match data_dir {
            Some(dir) => (dir.to_path_buf(), false),
            None => (ephemeral::new_dir(), true),
        };
        let mut home = Home {
            ephemeral,
            lock: None,
            dir,
        };
        klar_system::make_private_dir(&home.dir).map_err(|cause| StartError::Directory {
            dir: home.dir.display().to_string(),
            cause,
        })?;
        match DirLock::take(&home.dir) {
            Ok(lock) => home.lock = Some(lock),
            Err(error) => {
                home.ephemeral = false;
                return Err(error.into());
            }
        }
        // A path that does not depend on where the program was started.
        home.dir = klar_system::absolute(&home.dir)?;
        if ephemeral {
            ephemeral::mark(&home.dir)?;
            let own = home.dir.clone();
            let thread = std::thread::Builder::new().name("left behind".into());
            thread.spawn(move || ephemeral::remove_left_behind(&own))?;
        } else {
            ephemeral::keep(&home.dir)?;
        }
        Ok(home)
    }
}

/// A random cluster id, in the form Kafka's tools print.
fn new_cluster_id() -> String {
    TopicId(chance::bytes()).to_string()
}
