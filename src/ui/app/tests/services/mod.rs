//! A recorded broker with a user's services. klar tells applications apart by their processes, so each service is a
//! separate process: this test program under the service's name. A replay starts none.

mod program;

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use klar_model::ClusterSnapshot;
use klar_testing::{ServerProcess, steady_settings};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::tests::test_cluster::{TestCluster, in_memory};

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum ReadPattern {
    /// It commits this many records before the end of each partition.
    Behind(i64),
    /// It keeps seeking back to one record of partition 2.
    Stuck,
    FromEnd,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum WritePattern {
    /// A backlog, and then four records a second to each partition.
    Steadily,
    /// This many records to each partition.
    Once(usize),
    TooLarge,
}

/// It reads as a group of its name, and has a default client id.
#[derive(Default, Serialize, Deserialize)]
pub struct ServicePlan {
    name: String,
    reads: Vec<(String, ReadPattern)>,
    writes: Vec<(String, WritePattern)>,
    lookups: Vec<String>,
    is_script: bool,
}

impl ServicePlan {
    pub fn new(name: &str) -> ServicePlan {
        ServicePlan {
            name: name.into(),
            ..ServicePlan::default()
        }
    }

    /// It exits after its first records.
    pub fn script(name: &str) -> ServicePlan {
        ServicePlan {
            is_script: true,
            ..ServicePlan::new(name)
        }
    }

    pub fn reads(mut self, topic: &str, how: ReadPattern) -> ServicePlan {
        self.reads.push((topic.into(), how));
        self
    }

    pub fn writes(mut self, topic: &str, how: WritePattern) -> ServicePlan {
        self.writes.push((topic.into(), how));
        self
    }

    pub fn looks_up(mut self, topic: &str) -> ServicePlan {
        self.lookups.push(topic.into());
        self
    }
}

pub struct ServiceCluster {
    /// Each with the directory of its program. They end before the broker does.
    processes: Vec<(ServerProcess, TempDir)>,
    pub cluster: TestCluster,
}

impl ServiceCluster {
    /// Each topic gets three partitions.
    pub fn new(recording: &str, topics: &[&str]) -> ServiceCluster {
        let cluster = TestCluster::shared(recording, in_memory(1, steady_settings()));
        for topic in topics {
            cluster.create_topic(topic, 3).unwrap();
        }

        ServiceCluster::on(cluster)
    }

    /// Services talk only to the first broker.
    pub fn on(cluster: TestCluster) -> ServiceCluster {
        ServiceCluster {
            processes: Vec::new(),
            cluster,
        }
    }

    /// Returns once the service has written and read for the first time.
    pub fn start(&mut self, service: ServicePlan) {
        let what = format!("start {}", serde_json::to_string(&service).unwrap());
        self.cluster.call(&what, |real| {
            let address = real.bootstrap().split(',').next().unwrap();
            self.processes.push(spawn(address, &service));
        });
    }

    pub fn wait_until(&self, what: &str, test: fn(&ClusterSnapshot) -> bool) -> ClusterSnapshot {
        Arc::unwrap_or_clone(self.cluster.skip_until(what, test))
    }
}

fn spawn(address: &str, service: &ServicePlan) -> (ServerProcess, TempDir) {
    // A process is named after its file, and a hard link cannot leave its file system.
    let this_program = std::env::current_exe().unwrap();
    let dir = tempfile::tempdir_in(this_program.parent().unwrap()).unwrap();
    let file = format!("{}{}", service.name, std::env::consts::EXE_SUFFIX);
    let link = dir.path().join(file);
    std::fs::hard_link(&this_program, &link).unwrap();

    let task = serde_json::to_string(&(address, service)).unwrap();
    let child = Command::new(link)
        .args([program::ENTRY, "--exact", "--ignored", "--nocapture"])
        .env(program::TASK_VARIABLE, task)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut process = ServerProcess::new(child.unwrap());

    let output = BufReader::new(process.child.stdout.as_mut().unwrap());
    let mut lines = output.lines().map(Result::unwrap);
    let is_ready = lines.any(|line| line.ends_with(program::READY));
    assert!(is_ready, "{} has failed", service.name);
    (process, dir)
}
