//! Takes the steps on three brokers, and keeps the model up to date.

use std::collections::BTreeMap;
use std::process;

use klar::cluster::{Cluster, ClusterConfig};
use klar_model::{ClusterSnapshot, Command};
use klar_testing::{PortBlock, TIMEOUT, eventually_ok, steady_settings, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::{EARLIEST, KafkaClient, LATEST, ProducerSession, RequestDestination};
use crate::consumer::TestConsumer;
use crate::model::{ClusterModel, ModelPartition};
use crate::steps::{
    DayStep, FetchAmount, ModelGroup, ModelTopic, ResetChoice, WriteOutcome, WrittenBatch,
};

/// Nothing is deleted, compacted or moved unless a step asks for it.
const BROKER_SETTINGS: [(&str, &str); 6] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("auto.leader.rebalance.enable", "false"),
    ("log.retention.check.interval.ms", "86400000"),
    ("log.cleaner.min.cleanable.ratio", "1"),
];
const KEYS: &[u8] = b"abcabda";

fn topic_configs(topic: ModelTopic) -> &'static [(&'static str, &'static str)] {
    match topic {
        ModelTopic::Orders => &[("internal.segment.bytes", "256")],
        ModelTopic::Prices => &[("cleanup.policy", "compact,delete")],
    }
}

fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let pairs = pairs.iter();
    pairs
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}

pub struct DeveloperDay {
    pub model: ClusterModel,
    pub consumers: BTreeMap<ModelGroup, TestConsumer>,
    producer: KafkaClient,
    transactions: BTreeMap<usize, ProducerSession>,
    records_written: usize,
    killed: Option<i32>,
    /// `None` only during a restart.
    cluster: Option<Cluster>,
    /// No other test takes the port of a broker that is down.
    ports: PortBlock,
    dir: TempDir,
}

fn start_klar(dir: &TempDir, ports: &PortBlock) -> Cluster {
    let mut settings = BTreeMap::from_iter(steady_settings());
    settings.extend(owned(&BROKER_SETTINGS));
    let config = ClusterConfig {
        data_dir: Some(dir.path().to_owned()),
        port: ports.ports().next().unwrap(),
        brokers: Some(3),
        settings: settings.into_iter().collect(),
        ..ClusterConfig::temporary()
    };
    Cluster::start(config).unwrap().with_time_limit(TIMEOUT)
}

impl DeveloperDay {
    pub fn begin() -> DeveloperDay {
        let dir = tempfile::Builder::new()
            .prefix("klar-test-")
            .tempdir()
            .unwrap();
        let ports = PortBlock::claim();
        let cluster = start_klar(&dir, &ports);
        let mut day = DeveloperDay {
            model: ClusterModel::default(),
            consumers: BTreeMap::new(),
            producer: KafkaClient::new("shop", cluster.bootstrap()),
            transactions: BTreeMap::new(),
            records_written: 0,
            killed: None,
            cluster: Some(cluster),
            ports,
            dir,
        };
        for topic in ModelTopic::ALL {
            day.create_topic(topic);
        }
        day
    }

    pub fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().unwrap()
    }

    fn run(&self, command: Command) {
        self.cluster().run(command).unwrap();
    }

    /// Runs `klar ctl`, which must succeed, and returns what it printed.
    pub fn ctl(&self, line: &str) -> String {
        let mut ctl = process::Command::new(env!("CARGO_BIN_EXE_klar"));
        ctl.args(["ctl", "--data-dir"]).arg(self.dir.path());
        let output = ctl.args(line.split(' ')).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "klar ctl {line}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn ctl_json(&self, line: &str) -> Vec<Value> {
        let printed = self.ctl(&format!("{line} --json"));
        let values = serde_json::Deserializer::from_str(&printed).into_iter();
        values.map(Result::unwrap).collect()
    }

    pub fn take(&mut self, step: DayStep) {
        self.model.caught_up = None;
        match step {
            DayStep::Write(topic, index, records, batch) => {
                let index = index % self.model.partition_count(topic);
                self.write(ModelPartition { topic, index }, records, batch);
            }
            DayStep::EndTransactions(outcome) => self.end_transactions(outcome),
            DayStep::Read(group, amount, commit) => {
                let running = self.consumers.remove(&group);
                let mut consumer = running.unwrap_or_else(|| {
                    self.stop_consumer(group);
                    TestConsumer::new(group, self.cluster().bootstrap())
                });
                consumer.read(&mut self.model, amount);
                consumer.commit(&mut self.model, commit);
                self.consumers.insert(group, consumer);

                let mut logs = self.model.logs.values();
                if logs.all(|log| log.uncommitted(group).is_empty()) {
                    self.model.caught_up = Some(group);
                }
            }
            DayStep::Leave(group) => self.stop_consumer(group),
            DayStep::Crash(group) => drop(self.consumers.remove(&group)),
            DayStep::Reset(group, target) => self.reset(group, target),
            DayStep::AddPartition(topic) => {
                self.model.add_partition(topic);
                let name = topic.name().to_owned();
                let total = self.model.partition_count(topic);
                self.run(Command::AddPartitions { name, total });
                self.await_metadata();
            }
            DayStep::Compact => self.clean(Command::CompactNow {
                name: Some(ModelTopic::Prices.name().to_owned()),
            }),
            DayStep::ApplyRetention => self.apply_retention(),
            DayStep::Empty(topic) => self.clean(Command::EmptyTopic {
                name: topic.name().to_owned(),
            }),
            DayStep::Recreate(topic) => self.recreate_topic(topic),
            DayStep::KillBroker(broker) => {
                self.restart_broker();
                self.cluster().kill(broker).unwrap();
                self.killed = Some(broker);
                self.await_metadata();
                self.read_whole_logs();
            }
            DayStep::RestartBroker => self.restart_broker(),
            DayStep::RestartKlar => self.restart_klar(),
        }
    }

    fn write(&mut self, partition: ModelPartition, records: usize, batch: WrittenBatch) {
        let keys = KEYS.iter().copied().cycle().skip(self.records_written);
        let keys = Vec::from_iter(keys.take(records));
        self.records_written += records;
        let log = self.model.log_mut(partition);

        let WrittenBatch::Transactional(id, outcome) = batch else {
            let mut session = self.producer.init_producer(None);
            let offset = self.producer.produce(&mut session, partition, &keys, batch);
            return log.on_write(offset, &keys, WriteOutcome::Committed);
        };
        let begin = || self.producer.init_producer(Some(&format!("shop-{id}")));
        let session = self.transactions.entry(id).or_insert_with(begin);
        let offset = self.producer.produce(session, partition, &keys, batch);
        log.on_write(offset, &keys, WriteOutcome::Open);
        if outcome != WriteOutcome::Open {
            self.end_transaction(id, outcome);
        }
    }

    fn end_transactions(&mut self, outcome: WriteOutcome) {
        while let Some(&id) = self.transactions.keys().next() {
            self.end_transaction(id, outcome);
        }
    }

    fn end_transaction(&mut self, id: usize, outcome: WriteOutcome) {
        let session = self.transactions.remove(&id).unwrap();
        self.producer
            .end_transaction(&session, outcome == WriteOutcome::Committed);
        for (&partition, written) in &session.written {
            let log = self.model.log_mut(partition);
            log.on_marker(written, outcome);
            wait_until("the marker is written", || {
                self.producer.list_offset(partition, LATEST) == log.end
            });
        }

        // A coordinator that fails before it has recorded the end would have its successor write the markers again.
        self.producer.init_producer(Some(&format!("shop-{id}")));
    }

    /// Makes a running consumer leave, and removes the member of one that has crashed.
    pub fn stop_consumer(&mut self, group: ModelGroup) {
        if !self.model.subscribed.remove(&group) {
            return;
        }
        if let Some(consumer) = self.consumers.remove(&group) {
            return consumer.leave();
        }

        let is_listed = |snapshot: &ClusterSnapshot| snapshot.group(group.name()).is_some();
        let snapshot = self
            .cluster()
            .wait_until("the group is listed", is_listed)
            .unwrap();
        let members = &snapshot.group(group.name()).unwrap().members;
        self.cluster()
            .remove_group_members(group.name(), members)
            .unwrap();
    }

    /// The model follows what the command says that it has committed. Its preview is compared with the model before.
    fn reset(&mut self, group: ModelGroup, target: ResetChoice) {
        if self.model.logs_of_group(group).is_empty() {
            return;
        }
        let printed = self.ctl_json(&reset_command(group, target));
        for row in printed[0]["partitions"].as_array().unwrap() {
            let log = self.model.log_mut(partition_in(row).unwrap());
            let progress = log.progress_mut(group);
            progress.committed = row["after"].as_i64().or(progress.committed);
        }
    }

    fn create_topic(&mut self, topic: ModelTopic) {
        self.run(Command::CreateTopic {
            name: topic.name().to_owned(),
            partitions: 2,
            replication_factor: 3,
            configs: owned(topic_configs(topic)),
        });
        self.model.add_partition(topic);
        self.model.add_partition(topic);
        self.await_metadata();
    }

    fn recreate_topic(&mut self, topic: ModelTopic) {
        // Their markers would go to the new topic.
        self.end_transactions(WriteOutcome::Aborted);

        self.cluster().delete_topic(topic.name()).unwrap();
        self.model
            .logs
            .retain(|partition, _| partition.topic != topic);
        for consumer in self.consumers.values_mut() {
            consumer
                .assigned
                .retain(|partition, _| partition.topic != topic);
        }
        self.await_metadata();
        self.create_topic(topic);
    }

    /// The limit is set only for this step, because a broker checks retention by itself 30 s after its start.
    fn apply_retention(&mut self) {
        let name = ModelTopic::Orders.name().to_owned();
        let set_limit = |bytes: &str| Command::AlterTopic {
            name: name.clone(),
            configs: vec![("retention.bytes".to_owned(), Some(bytes.to_owned()))],
        };

        self.run(set_limit("1"));
        self.await_metadata();
        self.run(Command::ApplyRetention {
            name: Some(name.clone()),
        });
        self.clean(set_limit("-1"));
    }

    fn clean(&mut self, command: Command) {
        self.run(command);
        self.read_whole_logs();
    }

    /// Learns from a consumer without a group which records remain.
    fn read_whole_logs(&mut self) {
        let mut client = KafkaClient::new("console", self.cluster().bootstrap());
        for (&partition, log) in &mut self.model.logs {
            wait_until("the leader serves the whole log", || {
                client.list_offset(partition, LATEST) == log.end
            });
            let start = client.list_offset(partition, EARLIEST);
            let found = client
                .fetch(partition, start, false, FetchAmount::Everything)
                .unwrap();
            log.on_whole_read(start, &found.offsets, partition.topic == ModelTopic::Prices);
        }
    }

    fn restart_broker(&mut self) {
        if let Some(broker) = self.killed.take() {
            self.cluster().restart(broker).unwrap();
            self.await_metadata();
        }
    }

    fn restart_klar(&mut self) {
        for group in ModelGroup::ALL {
            self.stop_consumer(group);
        }
        self.cluster = None;
        self.cluster = Some(start_klar(&self.dir, &self.ports));
        self.killed = None;
        self.producer = KafkaClient::new("shop", self.cluster().bootstrap());

        self.model.on_klar_restart();
        self.await_metadata();
        self.read_whole_logs();
    }

    /// Waits until every running broker knows the model's partitions, with exactly the running brokers in each ISR.
    fn await_metadata(&self) {
        let bootstrap = self.cluster().bootstrap();
        let running = (1..).zip(bootstrap.split(','));
        let running = BTreeMap::from_iter(running.filter(|(id, _)| Some(*id) != self.killed));
        let mut client = KafkaClient::new("console", bootstrap);

        for address in running.values() {
            eventually_ok("a broker's metadata is current", || {
                let topics = client
                    .metadata(RequestDestination::Address(address))?
                    .topics;
                let mut all = topics.iter().flat_map(|topic| &topic.partitions);
                let is_settled = all.all(|listed| {
                    running.contains_key(&listed.leader_id)
                        && listed.isr_nodes.len() == running.len()
                        && listed.isr_nodes.iter().all(|id| running.contains_key(id))
                });
                let own = topics.iter().filter(|topic| !topic.is_internal);
                let partitions: usize = own.map(|topic| topic.partitions.len()).sum();
                if is_settled && partitions == self.model.logs.len() {
                    Ok(())
                } else {
                    Err(format!("{topics:?}"))
                }
            });
        }
    }
}

pub fn reset_command(group: ModelGroup, target: ResetChoice) -> String {
    let target = match target {
        ResetChoice::Earliest => "--to-earliest".to_owned(),
        ResetChoice::Latest => "--to-latest".to_owned(),
        ResetChoice::Shift(by) => format!("--shift-by {by}"),
    };
    format!("groups reset {} {target}", group.name())
}

/// The partition that a JSON object of `klar ctl` is about.
pub fn partition_in(row: &Value) -> Option<ModelPartition> {
    Some(ModelPartition {
        topic: ModelTopic::named(row["topic"].as_str()?)?,
        index: row["partition"].as_i64()? as i32,
    })
}
