//! A cluster for tests. Its methods return once the work is done, and their errors name what went wrong.
//!
//! They give the same commands and read the same pictures as the window. `error` has what a failure shows, `records`
//! writes and reads records.

mod error;
mod records;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use error::ClusterError;
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_client::failure_name;
use klar_inspect::{
    ClusterSnapshot, Command, Done, Durability, Failure, PartitionSnapshot, StartFrom,
};
use klar_wire::ErrorCode;
pub use records::TopicRecord;

use super::blocking::wait_until;
use super::link::{Request, going_down};
use super::{Cluster, ClusterConfig, MAX_BROKERS};

/// How long a method of [`Cluster`] waits, unless [`Cluster::with_time_limit`] says otherwise.
pub const TIME_LIMIT: Duration = Duration::from_secs(30);
/// How long a failure waits for a picture to tell about.
const LAST_LOOK: Duration = Duration::from_secs(2);
/// Between two looks at a cluster.
const PAUSE: Duration = Duration::from_millis(2);
/// Replicas of a topic if there are enough brokers.
const REPLICAS: usize = 3;

/// What a broker answers if a topic is there already.
const THERE: &str = "TOPIC_ALREADY_EXISTS";
/// What a broker answers if a topic is not there.
const UNKNOWN: &str = "UNKNOWN_TOPIC_OR_PARTITION";

/// A request whose answer was lost with its controller is sent again, and finds its own work done: an error of this name, if
/// there was work to do.
fn unless_repeated(
    ended: Result<Done, ClusterError>,
    done_already: &str,
    was_to_do: bool,
) -> Result<(), ClusterError> {
    match ended {
        Err(error) if was_to_do && error.name().starts_with(done_already) => Ok(()),
        ended => ended.map(drop),
    }
}

/// For tests.
impl Cluster {
    /// Starts so many brokers on free ports of 127.0.0.1, and returns when clients can connect. They keep everything in
    /// memory: a broker that is killed has its records when it starts again, and nothing is left after the cluster's end.
    ///
    /// # Errors
    /// There are 1 to [`MAX_BROKERS`] brokers, or as [`Cluster::start`].
    pub fn with_brokers(count: u32) -> Result<Cluster, ClusterError> {
        if !(1..=MAX_BROKERS).contains(&count) {
            let failure = Failure {
                name: "INVALID_BROKERS".into(),
                what: format!("a cluster has 1 to {MAX_BROKERS} brokers"),
                what_to_do: String::new(),
            };
            let asked = format!("start {count} brokers");
            return Err(ClusterError::new(&asked, failure));
        }
        Ok(Cluster::start(ClusterConfig {
            brokers: Some(count),
            durability: Durability::Memory,
            ..ClusterConfig::default()
        })?)
    }

    /// Has every method wait for at most so long, instead of [`TIME_LIMIT`].
    #[must_use]
    pub fn with_time_limit(mut self, limit: Duration) -> Cluster {
        self.time_limit = limit;
        self
    }

    /// What clients get as `bootstrap.servers`: every broker the cluster started with.
    pub fn bootstrap(&self) -> &str {
        &self.facts.bootstrap
    }

    /// Makes a topic with three replicas, or one on each broker if there are fewer. Its partitions have leaders when this
    /// returns. [`Command::CreateTopic`] has all there is to choose.
    ///
    /// # Errors
    /// There is one with that name, or Kafka would refuse it, too.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<(), ClusterError> {
        let before = self.snapshot()?;
        let brokers = before.brokers.len();
        let create = Command::CreateTopic {
            name: name.to_owned(),
            partitions,
            replication_factor: i16::try_from(brokers.min(REPLICAS)).unwrap_or(1),
            configs: Vec::new(),
        };
        let created = self.order(&format!("create topic {name}"), create);
        unless_repeated(created, THERE, before.topic(name).is_none())?;
        let is_there = |picture: &ClusterSnapshot| {
            let topic = picture.topic(name);
            topic.is_some_and(|topic| topic.partitions.iter().all(PartitionSnapshot::is_led))
        };
        self.wait_until(&format!("topic {name} has its leaders"), is_there)
            .map(drop)
    }

    /// Deletes a topic with its records.
    ///
    /// # Errors
    /// There is none with that name.
    pub fn delete_topic(&self, name: &str) -> Result<(), ClusterError> {
        let before = self.snapshot()?;
        let delete = Command::DeleteTopic {
            name: name.to_owned(),
            now: true,
        };
        let deleted = self.order(&format!("delete topic {name}"), delete);
        unless_repeated(deleted, UNKNOWN, before.topic(name).is_some())
    }

    /// The broker that leads a partition, once there is one.
    ///
    /// # Errors
    /// There is no such partition, or nobody leads it in time.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<BrokerId, ClusterError> {
        let index = PartitionIndex(partition);
        // A topic that is not there does not come by waiting.
        let is_led = |picture: &ClusterSnapshot| {
            let partition = picture.partition(topic, index);
            partition.is_none_or(PartitionSnapshot::is_led)
        };
        let picture = self.wait_until(&format!("{topic}-{partition} has a leader"), is_led)?;
        let leader = picture.partition(topic, index).and_then(|p| p.leader);
        leader.ok_or_else(|| {
            let failure = Failure {
                name: failure_name(ErrorCode::UnknownTopicOrPartition),
                what: "there is no such partition".into(),
                what_to_do: "Create the topic first".into(),
            };
            ClusterError::new(&format!("find the leader of {topic}-{partition}"), failure)
        })
    }

    /// Ends a broker as `kill -9` ends a process. The others notice within a quarter of a second: see
    /// [`Cluster::wait_until_led`].
    ///
    /// # Errors
    /// It does not run.
    pub fn kill(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.order(
            &format!("kill broker {broker}"),
            Command::KillBroker { broker },
        )
        .map(drop)
    }

    /// Stops one broker cleanly: it hands its partitions over first. To end the whole cluster, drop it.
    ///
    /// # Errors
    /// It does not run.
    pub fn stop(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.order(
            &format!("stop broker {broker}"),
            Command::StopBroker { broker },
        )
        .map(drop)
    }

    /// Starts a broker again on its port, with its records. One that runs is stopped first. When this returns, the cluster
    /// counts on it; it may still have to catch up: see [`Cluster::wait_until_in_sync`].
    ///
    /// # Errors
    /// There is no such broker, or it does not start.
    pub fn restart(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.order(
            &format!("restart broker {broker}"),
            Command::RestartBroker { broker },
        )
        .map(drop)
    }

    /// Has a broker stand still as SIGSTOP does to a process: its connections stay open, and it answers nothing.
    ///
    /// # Errors
    /// It does not run.
    pub fn pause(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.order(
            &format!("pause broker {broker}"),
            Command::PauseBroker { broker },
        )
        .map(drop)
    }

    /// Has a paused broker go on.
    ///
    /// # Errors
    /// It does not stand still.
    pub fn resume(&self, broker: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let broker = broker.into();
        self.order(
            &format!("resume broker {broker}"),
            Command::ResumeBroker { broker },
        )
        .map(drop)
    }

    /// Lets nothing through between two brokers any more. Clients still reach both. [`Command::CutLink`] can cut one way
    /// alone.
    ///
    /// # Errors
    /// There is no such broker.
    pub fn cut(&self, a: impl Into<BrokerId>, b: impl Into<BrokerId>) -> Result<(), ClusterError> {
        let (from, to) = (a.into(), b.into());
        let cut = Command::CutLink {
            from,
            to,
            both_ways: true,
        };
        self.order(
            &format!("cut the link between brokers {from} and {to}"),
            cut,
        )
        .map(drop)
    }

    /// Makes everything between two brokers take so much longer, each way.
    ///
    /// # Errors
    /// There is no such broker, or the delay is over a minute.
    pub fn slow(
        &self,
        a: impl Into<BrokerId>,
        b: impl Into<BrokerId>,
        delay: Duration,
    ) -> Result<(), ClusterError> {
        let (a, b) = (a.into(), b.into());
        let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
        self.order(
            &format!("slow the link between brokers {a} and {b}"),
            Command::SlowLink { a, b, delay_ms },
        )
        .map(drop)
    }

    /// Makes all links between brokers as good as new.
    ///
    /// # Errors
    /// The cluster has ended.
    pub fn heal(&self) -> Result<(), ClusterError> {
        self.order("heal the links", Command::HealLinks).map(drop)
    }

    /// Makes what a start file describes and the cluster lacks: topics, records, groups. [`Cluster::reset`] goes back to it.
    ///
    /// # Errors
    /// The file, the line and what is wrong there; or what could not be made.
    pub fn apply(&self, start_file: impl AsRef<Path>) -> Result<(), ClusterError> {
        let path = start_file.as_ref();
        let asked = format!("apply {}", path.display());
        // One that cannot be made absolute does not open either, and that error names it.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let from = StartFrom::File(path);
        self.order(&asked, Command::ApplyStart { from }).map(drop)
    }

    /// For the next test: ends all faults, starts brokers that do not run, and deletes every topic and group that the start
    /// file applied last does not describe. Without one, that is all of them.
    ///
    /// # Errors
    /// What could not be done.
    pub fn reset(&self) -> Result<(), ClusterError> {
        let asked = "reset the cluster";
        let to_file = self.order(asked, Command::ResetToStart { from: None });
        match to_file {
            Err(error) if error.name() == "NO_START_FILE" => {
                let from = Some(StartFrom::Text {
                    name: "an empty cluster".into(),
                    text: String::new(),
                });
                self.order(asked, Command::ResetToStart { from }).map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Runs any command there is, and waits for its end.
    ///
    /// # Errors
    /// Why it failed.
    pub fn run(&self, command: Command) -> Result<Done, ClusterError> {
        self.order(&format!("run {command:?}"), command)
    }

    /// The cluster as it is now.
    ///
    /// # Errors
    /// The cluster has ended.
    pub fn snapshot(&self) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        self.wait_until("the cluster shows itself", |_| true)
    }

    /// Waits for a state of the cluster, and returns the picture that shows it. `what` names it in the error.
    ///
    /// # Errors
    /// It does not come in time. The error says how the cluster is and what happened last.
    pub fn wait_until(
        &self,
        what: &str,
        mut holds: impl FnMut(&ClusterSnapshot) -> bool,
    ) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        let deadline = self.deadline();
        loop {
            let picture = match wait_until(deadline, self.link.ask(Request::Snapshot)) {
                Some(Some(picture)) => picture,
                Some(None) => return Err(ClusterError::new("look at the cluster", going_down())),
                None => return Err(self.too_late(&format!("never so: {what}"))),
            };
            if holds(&picture) {
                return Ok(picture);
            }
            if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Err(self.too_late(&format!("never so: {what}")));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until every partition has a leader that serves it.
    ///
    /// # Errors
    /// As [`Cluster::wait_until`].
    pub fn wait_until_led(&self) -> Result<(), ClusterError> {
        let are_led =
            |picture: &ClusterSnapshot| picture.partitions().all(PartitionSnapshot::is_led);
        self.wait_until("every partition has a leader", are_led)
            .map(drop)
    }

    /// Waits until every replica is in sync.
    ///
    /// # Errors
    /// As [`Cluster::wait_until`].
    pub fn wait_until_in_sync(&self) -> Result<(), ClusterError> {
        let are_in_sync = |picture: &ClusterSnapshot| {
            let mut partitions = picture.partitions();
            partitions.all(|p| p.is_led() && p.isr.len() == p.replicas.len())
        };
        self.wait_until("every replica is in sync", are_in_sync)
            .map(drop)
    }

    /// `None` is never.
    fn deadline(&self) -> Option<Instant> {
        Instant::now().checked_add(self.time_limit)
    }

    /// Runs a command; `asked` says in words what it does.
    fn order(&self, asked: &str, command: Command) -> Result<Done, ClusterError> {
        let run = |reply| Request::Run(command, reply);
        match wait_until(self.deadline(), self.link.ask(run)) {
            Some(Some(ended)) => ended.map_err(|failure| ClusterError::new(asked, failure)),
            Some(None) => Err(ClusterError::new(asked, going_down())),
            None => Err(self.too_late(&format!("cannot {asked}"))),
        }
    }

    /// That something took too long, with what the cluster looks like.
    fn too_late(&self, what: &str) -> ClusterError {
        let soon = Instant::now().checked_add(LAST_LOOK);
        let picture = wait_until(soon, self.link.ask(Request::Snapshot)).flatten();
        let picture = picture.unwrap_or_else(|| self.link.latest());
        ClusterError::too_late(what, self.time_limit, &picture)
    }
}
