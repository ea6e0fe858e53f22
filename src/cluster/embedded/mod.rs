//! The blocking API of a cluster embedded in a test. Its methods return once the work is done, and their errors
//! describe what went wrong.
//!
//! They issue the same commands and read the same snapshots as the window. `error` formats failures; `records` produces
//! and reads records; `samples` keeps topics' samples between writes; `groups` removes members; `injections` makes
//! requests fail.

mod error;
mod groups;
mod injections;
mod records;
mod samples;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use error::ClusterError;
pub use injections::InjectionHandle;
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_client::failure_name;
use klar_model::{
    ClusterSnapshot, Command, CommandSuccess, Durability, Failure, FailureKind, PartitionSnapshot,
    RegistryCommand, StartFrom,
};
use klar_protocol::ErrorCode;
pub use records::TopicRecord;
pub use samples::WriteSampleCache;
use tokio::time::timeout_at;

use super::blocking::wait_until;
use super::jobs::JobContext;
use super::link::{ClusterRequest, stopping_failure};
use super::{Cluster, ClusterConfig, MAX_BROKERS, deletion_preview};

/// How long a method of [`Cluster`] waits, unless [`Cluster::with_time_limit`] says otherwise.
pub const TIME_LIMIT: Duration = Duration::from_secs(30);
/// How long a timeout error waits for a snapshot to describe.
const ERROR_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A topic's replication factor, if there are enough brokers.
const REPLICAS: usize = 3;

/// Treats the error `done_already` as success if there was work to do. A request whose response was lost in a
/// controller change is retried, and then finds its own work done.
fn ignore_retry_error(
    result: Result<CommandSuccess, ClusterError>,
    done_already: FailureKind,
    was_to_do: bool,
) -> Result<(), ClusterError> {
    match result {
        Err(error) if was_to_do && error.is(done_already) => Ok(()),
        result => result.map(drop),
    }
}

impl Cluster {
    /// Starts `count` brokers on free ports of 127.0.0.1, and returns when clients can connect. They store everything
    /// in memory: a killed broker still has its records when it restarts, and nothing remains after the cluster stops.
    ///
    /// # Errors
    /// `count` is not between 1 and [`MAX_BROKERS`], or [`Cluster::start`] fails.
    pub fn with_brokers(count: u32) -> Result<Cluster, ClusterError> {
        if !(1..=MAX_BROKERS).contains(&count) {
            let failure = Failure::new(
                "INVALID_BROKERS",
                format!("a cluster has 1 to {MAX_BROKERS} brokers"),
                "",
            );
            let action = format!("start {count} brokers");
            return Err(ClusterError::new(&action, failure));
        }
        Ok(Cluster::start(ClusterConfig {
            brokers: Some(count),
            durability: Durability::Memory,
            ..ClusterConfig::temporary()
        })?)
    }

    /// Sets how long each method waits, instead of [`TIME_LIMIT`].
    #[must_use]
    pub fn with_time_limit(mut self, limit: Duration) -> Cluster {
        self.time_limit = limit;
        self
    }

    /// The value for `bootstrap.servers`: every broker the cluster started with.
    pub fn bootstrap(&self) -> &str {
        &self.facts.bootstrap
    }

    /// Creates a topic with three replicas, or one per broker if there are fewer brokers. Its partitions have leaders
    /// when this returns. Use [`Command::CreateTopic`] for more options.
    ///
    /// # Errors
    /// The topic exists, or Kafka would reject it too.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<(), ClusterError> {
        let before = self.snapshot()?;
        let brokers = before.brokers.len();
        let create = Command::CreateTopic {
            name: name.to_owned(),
            partitions,
            replication_factor: i16::try_from(brokers.min(REPLICAS)).unwrap_or(1),
            configs: Vec::new(),
        };
        let created = self.run_described(&format!("create topic {name}"), create);
        let is_new = before.topic(name).is_none();
        ignore_retry_error(created, FailureKind::TOPIC_ALREADY_EXISTS, is_new)?;
        let is_ready = |snapshot: &ClusterSnapshot| {
            let topic = snapshot.topic(name);
            topic.is_some_and(|topic| {
                topic
                    .partitions
                    .iter()
                    .all(PartitionSnapshot::has_live_leader)
            })
        };
        self.wait_until(&format!("topic {name} has its leaders"), is_ready)
            .map(drop)
    }

    /// Deletes a topic with its records.
    ///
    /// # Errors
    /// The topic does not exist.
    pub fn delete_topic(&self, name: &str) -> Result<(), ClusterError> {
        let before = self.snapshot()?;
        let delete = Command::DeleteTopic {
            name: name.to_owned(),
            now: true,
        };
        let deleted = self.run_described(&format!("delete topic {name}"), delete);
        let existed = before.topic(name).is_some();
        ignore_retry_error(deleted, FailureKind::UNKNOWN_TOPIC_OR_PARTITION, existed)
    }

    /// Waits until a partition has a leader, and returns it.
    ///
    /// # Errors
    /// The partition does not exist, or has no leader within the time limit.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<BrokerId, ClusterError> {
        let index = PartitionIndex(partition);
        // There is no point in waiting for a topic that does not exist.
        let is_led = |snapshot: &ClusterSnapshot| {
            let partition = snapshot.partition(topic, index);
            partition.is_none_or(PartitionSnapshot::has_live_leader)
        };
        let snapshot = self.wait_until(&format!("{topic}-{partition} has a leader"), is_led)?;
        let leader = snapshot.partition(topic, index).and_then(|p| p.leader);
        leader.ok_or_else(|| {
            let failure = Failure::new(
                failure_name(ErrorCode::UnknownTopicOrPartition),
                "there is no such partition",
                "Create the topic first",
            );
            ClusterError::new(&format!("find the leader of {topic}-{partition}"), failure)
        })
    }

    /// Kills a broker as `kill -9` kills a process. The others notice within a quarter of a second; see
    /// [`Cluster::wait_until_led`].
    ///
    /// # Errors
    /// The broker is not running.
    pub fn kill(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.run_described(
            &format!("kill broker {broker}"),
            Command::KillBroker { broker },
        )
        .map(drop)
    }

    /// Stops one broker cleanly, after it has handed over its partitions. To stop the whole cluster, drop it.
    ///
    /// # Errors
    /// The broker is not running.
    pub fn stop(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.run_described(
            &format!("stop broker {broker}"),
            Command::StopBroker { broker },
        )
        .map(drop)
    }

    /// Restarts a broker on its port, with its records. A running broker is stopped first. When this returns, the
    /// broker has rejoined the cluster but may still have to catch up; see [`Cluster::wait_until_in_sync`].
    ///
    /// # Errors
    /// The broker does not exist or fails to start.
    pub fn restart(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.run_described(
            &format!("restart broker {broker}"),
            Command::RestartBroker { broker },
        )
        .map(drop)
    }

    /// Pauses a broker as SIGSTOP pauses a process: its connections stay open, but it does not respond.
    ///
    /// # Errors
    /// The broker is not running.
    pub fn pause(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.run_described(
            &format!("pause broker {broker}"),
            Command::PauseBroker { broker },
        )
        .map(drop)
    }

    /// Resumes a paused broker.
    ///
    /// # Errors
    /// The broker is not paused.
    pub fn resume(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.run_described(
            &format!("resume broker {broker}"),
            Command::ResumeBroker { broker },
        )
        .map(drop)
    }

    /// Blocks all traffic between two brokers. Clients still reach both. [`Command::CutLink`] can cut a single
    /// direction.
    ///
    /// # Errors
    /// One of the brokers does not exist.
    pub fn cut(&self, a: impl Into<BrokerId>, b: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let (from, to) = (a.into(), b.into());
        let cut = Command::CutLink {
            from,
            to,
            both_ways: true,
        };
        self.run_described(
            &format!("cut the link between brokers {from} and {to}"),
            cut,
        )
        .map(drop)
    }

    /// Delays all traffic between two brokers by `delay` in each direction.
    ///
    /// # Errors
    /// One of the brokers does not exist, or the delay is over a minute.
    pub fn slow(
        &self,
        a: impl Into<BrokerId>,
        b: impl Into<BrokerId>,
        delay: Duration,
    ) -> Result<(), ClusterError> {
        let (a, b) = (a.into(), b.into());
        let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
        self.run_described(
            &format!("slow the link between brokers {a} and {b}"),
            Command::SlowLink { a, b, delay_ms },
        )
        .map(drop)
    }

    /// Removes all cuts and delays between brokers, and all injection rules. Releases a held record.
    ///
    /// # Errors
    /// The cluster has stopped.
    pub fn heal(&self) -> Result<(), ClusterError> {
        self.run_described("heal the links", Command::HealLinks)
            .map(drop)
    }

    /// Starts the schema registry on a free port unless it is running, and returns the value for
    /// `schema.registry.url`.
    ///
    /// # Errors
    /// The brokers cannot store its topic, `_schemas`.
    pub fn start_registry(&self) -> Result<String, ClusterError> {
        let start = Command::Registry(RegistryCommand::Start { port: Some(0) });
        self.run_described("start the schema registry", start)?;
        let is_on = |snapshot: &ClusterSnapshot| snapshot.registry.is_some();
        let snapshot = self.wait_until("the schema registry is on", is_on)?;
        Ok(snapshot.registry.iter().map(|on| on.url.as_str()).collect())
    }

    /// Creates the topics, schemas, records, groups and injection rules that a start file describes and the cluster lacks. [`Cluster::reset`]
    /// returns to this state.
    ///
    /// # Errors
    /// The file is invalid, in which case the error names the line, or something could not be created. Nothing is applied
    /// if the file's settings would delete stored records or offsets; [`Cluster::run`] applies such a file.
    pub fn apply(&self, start_file: impl AsRef<Path>) -> Result<(), ClusterError> {
        let path = start_file.as_ref();
        let action = format!("apply {}", path.display());
        // A path that cannot be made absolute cannot be opened either, and that error names it.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let from = StartFrom::File(path);
        let apply = Command::ApplyStart { from };

        if let Some(loss) = deletion_preview::describe(&apply, || self.snapshot())? {
            let advice = "To confirm, pass Command::ApplyStart to Cluster::run";
            let failure = Failure::new("WOULD_DELETE", format!("it {loss}"), advice);
            return Err(ClusterError::new(&action, failure));
        }
        self.run_described(&action, apply).map(drop)
    }

    /// Prepares the cluster for the next test: clears all faults, starts the brokers that are down, and deletes every
    /// topic and group that the most recently applied start file does not describe. Without a start file, it deletes
    /// all of them.
    ///
    /// # Errors
    /// One of these steps failed, or a client is still connected (`OPEN_CLIENTS`).
    pub fn reset(&self) -> Result<(), ClusterError> {
        let action = "reset the cluster";
        let to_file = self.run_described(action, Command::ResetForTest { from: None });
        match to_file {
            Err(error) if error.is(FailureKind::NoStartFile) => {
                let from = Some(StartFrom::Text {
                    name: "an empty cluster".into(),
                    text: String::new(),
                });
                self.run_described(action, Command::ResetForTest { from })
                    .map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Runs any command and waits for its result.
    ///
    /// # Errors
    /// The command failed.
    pub fn run(&self, command: Command) -> Result<CommandSuccess, ClusterError> {
        let action = match &command {
            // The text of a start file may have passwords.
            Command::ApplyStart { from } => format!("apply {}", from.name()),
            Command::ResetToStart { from: Some(from) }
            | Command::ResetForTest { from: Some(from) } => format!("reset to {}", from.name()),
            other => format!("run {other:?}"),
        };
        self.run_described(&action, command)
    }

    /// Returns a fresh snapshot of the cluster.
    ///
    /// # Errors
    /// The cluster has stopped.
    pub fn snapshot(&self) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        self.wait_until("a snapshot is available", |_| true)
    }

    /// Waits until `holds` is true of the cluster, and returns that snapshot. `what` describes the condition in the
    /// error.
    ///
    /// # Errors
    /// The time limit is reached. The error includes the cluster's state and its latest events.
    pub fn wait_until(
        &self,
        what: &str,
        holds: impl FnMut(&ClusterSnapshot) -> bool,
    ) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        self.wait_with_deadline(self.deadline(), what, holds)
    }

    fn wait_with_deadline(
        &self,
        deadline: Option<Instant>,
        what: &str,
        mut holds: impl FnMut(&ClusterSnapshot) -> bool,
    ) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        loop {
            let snapshot = match wait_until(deadline, self.link.call(ClusterRequest::Snapshot)) {
                Some(Some(fresh)) => fresh.snapshot,
                Some(None) => {
                    return Err(ClusterError::new(
                        "get a snapshot of the cluster",
                        stopping_failure(),
                    ));
                }
                None => return Err(self.timeout_error(&format!("condition not met: {what}"))),
            };
            if holds(&snapshot) {
                return Ok(snapshot);
            }
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Err(self.timeout_error(&format!("condition not met: {what}")));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until every partition has a leader that serves it.
    ///
    /// # Errors
    /// As [`Cluster::wait_until`].
    pub fn wait_until_led(&self) -> Result<(), ClusterError> {
        let are_led = |snapshot: &ClusterSnapshot| {
            snapshot
                .partitions()
                .all(PartitionSnapshot::has_live_leader)
        };
        self.wait_until("every partition has a leader", are_led)
            .map(drop)
    }

    /// Waits until every replica is in sync.
    ///
    /// # Errors
    /// As [`Cluster::wait_until`].
    pub fn wait_until_in_sync(&self) -> Result<(), ClusterError> {
        let are_in_sync = |snapshot: &ClusterSnapshot| {
            let mut partitions = snapshot.partitions();
            partitions.all(|p| p.has_live_leader() && p.isr.len() == p.replicas.len())
        };
        self.wait_until("every replica is in sync", are_in_sync)
            .map(drop)
    }

    /// `None` means that there is no deadline.
    fn deadline(&self) -> Option<Instant> {
        Instant::now().checked_add(self.time_limit)
    }

    /// Runs a command; `action` describes it for error messages.
    fn run_described(
        &self,
        action: &str,
        command: Command,
    ) -> Result<CommandSuccess, ClusterError> {
        self.run_with_deadline(self.deadline(), action, command)
    }

    fn run_with_deadline(
        &self,
        deadline: Option<Instant>,
        action: &str,
        command: Command,
    ) -> Result<CommandSuccess, ClusterError> {
        let run = |reply| ClusterRequest::Run(command, reply);
        match wait_until(deadline, self.link.call(run)) {
            Some(Some(finished)) => finished
                .result
                .map_err(|failure| ClusterError::new(action, failure)),
            Some(None) => Err(ClusterError::new(action, stopping_failure())),
            None => Err(self.timeout_error(&format!("cannot {action}"))),
        }
    }

    /// Runs a job that drives its own clients; `action` describes it for error messages.
    fn run_job<T: Send>(
        &self,
        deadline: Option<Instant>,
        action: &str,
        job: impl AsyncFnOnce(&JobContext) -> Result<T, Failure> + Send,
    ) -> Result<T, ClusterError> {
        let requests = self.link.requests();
        let run = move || {
            JobContext { requests }.block_on(async move |context: &JobContext| match deadline {
                Some(deadline) => timeout_at(deadline.into(), job(context)).await.ok(),
                None => Some(job(context).await),
            })
        };
        // The job needs its own runtime, and this thread may already belong to one.
        let ended = std::thread::scope(|scope| scope.spawn(run).join());
        match ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
            Ok(Some(result)) => result.map_err(|failure| ClusterError::new(action, failure)),
            Ok(None) => Err(self.timeout_error(&format!("cannot {action}"))),
            Err(error) => {
                let failure = Failure::new("NOT_DONE", error.to_string(), "Try again");
                Err(ClusterError::new(action, failure))
            }
        }
    }

    /// Builds a timeout error that includes the cluster's current state.
    fn timeout_error(&self, what: &str) -> ClusterError {
        let soon = Instant::now().checked_add(ERROR_SNAPSHOT_TIMEOUT);
        let snapshot = wait_until(soon, self.link.call(ClusterRequest::Snapshot)).flatten();
        let snapshot = snapshot.map_or_else(|| self.link.latest(), |fresh| fresh.snapshot);
        ClusterError::timed_out(what, self.time_limit, &snapshot)
    }
}
