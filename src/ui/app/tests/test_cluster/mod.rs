//! The cluster of a test. It replays what real brokers once did in that test, without threads and without sleeping.
//!
//! A replayed cluster moves only while the test waits for something: each try of [`TestCluster::eventually_ok`] or of
//! `step_until` gets the next snapshot, and sets the window's clock to its time. The test and its window must send the
//! recorded commands, in the recorded order.
//!
//! `KLAR_CLUSTER=live` runs the same tests on real brokers, and `KLAR_CLUSTER=record` also stores what these do.

mod recording;
mod timeline;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use klar_base::ids::{BrokerId, Offset, PartitionIndex};
use klar_cluster::{Cluster, ClusterConfig, ClusterEnd, TopicRecord};
use klar_model::{ClusterSnapshot, Command, CommandSuccess, Durability};
use klar_source::SnapshotSource as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::recording::TestRecording;
pub use self::timeline::ClusterSource;
use crate::tests::harness::screenshots_are_wanted;

pub struct TestCluster {
    pub source: ClusterSource,
    /// Where the recording goes, if one is being made.
    destination: Option<PathBuf>,
}

/// Brokers that keep their records in memory.
pub fn in_memory(brokers: u32, settings: Vec<(String, String)>) -> ClusterConfig {
    ClusterConfig {
        brokers: Some(brokers),
        durability: Durability::Memory,
        settings,
        ..ClusterConfig::temporary()
    }
}

impl TestCluster {
    pub fn with_brokers(brokers: u32) -> TestCluster {
        TestCluster::start(in_memory(brokers, Vec::new()))
    }

    /// See [`TestCluster::running`].
    pub fn with_running_brokers(brokers: u32) -> TestCluster {
        TestCluster::running(in_memory(brokers, Vec::new()))
    }

    /// The recording has the name of the test.
    pub fn start(config: ClusterConfig) -> TestCluster {
        TestCluster::shared(&recording::next_name(), config)
    }

    /// For a scenario that several tests play in the same way, and then only look at.
    pub fn shared(name: &str, config: ClusterConfig) -> TestCluster {
        // A recording has no pauses for screenshots, no choices of another seed, and no files.
        let is_unusual = screenshots_are_wanted() || std::env::var_os("KLAR_TEST_SEED").is_some();
        if is_unusual || config.data_dir.is_some() {
            return TestCluster::running(config);
        }

        let description = format!("start {:?} with {:?}", config.brokers, config.settings);
        let path = recording::path_of(name);
        let (source, destination) = match std::env::var("KLAR_CLUSTER").ok().as_deref() {
            None => (ClusterSource::replaying(TestRecording::load(&path)), None),
            Some("record") => (ClusterSource::recording(start(config)), Some(path)),
            Some("live") => return TestCluster::running(config),
            Some(other) => panic!("KLAR_CLUSTER is `live` or `record`, not `{other}`"),
        };

        source.call(&description, |_| ());
        TestCluster {
            source,
            destination,
        }
    }

    /// Real brokers in every run, for a test whose window needs their files or sockets. It must assert no time.
    pub fn running(config: ClusterConfig) -> TestCluster {
        TestCluster {
            source: ClusterSource::running(start(config)),
            destination: None,
        }
    }

    /// Does anything to the real cluster. A replay returns the recorded result, if `what` is the same.
    pub fn call<T: Serialize + DeserializeOwned>(
        &self,
        what: &str,
        action: impl FnOnce(&Cluster) -> T,
    ) -> T {
        self.source.call(what, action)
    }

    fn try_call<T: Serialize + DeserializeOwned, E: Display>(
        &self,
        what: &str,
        action: impl FnOnce(&Cluster) -> Result<T, E>,
    ) -> Result<T, String> {
        self.call(what, |cluster| {
            action(cluster).map_err(|error| error.to_string())
        })
    }

    /// Polls like [`klar_testing::eventually_ok`], and lets the cluster move between the tries.
    #[track_caller]
    pub fn eventually_ok<T, E: Display>(
        &self,
        what: &str,
        probe: impl FnMut() -> Result<T, E>,
    ) -> T {
        self.source.eventually_ok(what, probe)
    }

    /// Waits until a snapshot yields a value.
    #[track_caller]
    pub fn eventually<T>(
        &self,
        what: &str,
        mut probe: impl FnMut(&Arc<ClusterSnapshot>) -> Option<T>,
    ) -> T {
        self.eventually_ok(what, || probe(&self.source.latest()).ok_or(""))
    }

    /// Waits for a snapshot that is newer than all commands so far, and passes the test.
    #[track_caller]
    pub fn wait_until(
        &self,
        what: &str,
        test: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        self.source.wait_until(what, test)
    }

    /// Like [`TestCluster::wait_until`], but the snapshots on the way are not recorded.
    #[track_caller]
    pub fn skip_until(
        &self,
        what: &str,
        test: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        let wait = |cluster: &Cluster| cluster.wait_until(what, &test).map(drop);
        self.try_call(&format!("wait for {what}"), wait).unwrap();
        self.wait_until(what, test)
    }

    pub fn snapshot(&self) -> Arc<ClusterSnapshot> {
        self.wait_until("a snapshot", |_| true)
    }

    pub fn run(&self, command: Command) -> Result<CommandSuccess, String> {
        let what = format!("run {}", serde_json::to_string(&command).unwrap());
        self.try_call(&what, |cluster| cluster.run(command))
    }

    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<(), String> {
        let what = format!("create {name} with {partitions} partitions");
        self.try_call(&what, |cluster| cluster.create_topic(name, partitions))
    }

    pub fn wait_until_in_sync(&self) -> Result<(), String> {
        self.try_call("wait for the replicas", Cluster::wait_until_in_sync)
    }

    pub fn start_registry(&self) -> Result<String, String> {
        self.try_call("start the registry", Cluster::start_registry)
    }

    pub fn kill(&self, broker: impl Into<BrokerId>) -> Result<(), String> {
        let broker = broker.into();
        self.run(Command::KillBroker { broker }).map(drop)
    }

    pub fn produce(
        &self,
        topic: &str,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), String> {
        let key = key.as_ref();
        let value = value.as_ref();
        let what = format!("{topic} gets {}", [key, value].join(&b' ').escape_ascii());
        self.try_call(&what, |cluster| cluster.produce(topic, key, value))
    }

    pub fn records(&self, topic: &str) -> Result<Vec<TopicRecord>, String> {
        type Row = (PartitionIndex, Offset, i64, Bytes, Bytes, Headers);
        type Bytes = Option<Vec<u8>>;
        type Headers = Vec<(Vec<u8>, Bytes)>;

        let to_row = |it: TopicRecord| -> Row {
            (
                it.partition,
                it.offset,
                it.timestamp_ms,
                it.key,
                it.value,
                it.headers,
            )
        };
        let from_row = |(partition, offset, timestamp_ms, key, value, headers): Row| TopicRecord {
            partition,
            offset,
            timestamp_ms,
            key,
            value,
            headers,
        };

        let rows = self.try_call(&format!("read {topic}"), |cluster| {
            let records = cluster.records(topic);
            records.map(|records| Vec::from_iter(records.into_iter().map(to_row)))
        })?;
        Ok(rows.into_iter().map(from_row).collect())
    }
}

fn start(config: ClusterConfig) -> Cluster {
    let cluster = Cluster::start(config).unwrap();
    cluster.with_time_limit(klar_testing::TIMEOUT)
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // A window may outlive the test's handle, and would keep the brokers running.
        let cluster = self.source.take_cluster();
        if std::thread::panicking() {
            return;
        }

        self.source.finish(self.destination.as_deref());
        if let Some(cluster) = cluster {
            cluster.link.stop("the test is over");
            assert_eq!(cluster.wait(), ClusterEnd::Stopped);
        }
    }
}
