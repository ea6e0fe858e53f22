//! A remote source as the window uses it. `tests/clients` shares this file.

use std::sync::Arc;

use klar::inspect::{ClusterSnapshot, Command, CommandSuccess, Failure};
use klar::source::SnapshotSource as _;
use klar_cluster::sources::{RemoteClusterConfig, RemoteSource};
use klar_connection::ClusterAccess;
use klar_testing::eventually_ok;

pub struct Watcher(pub RemoteSource);

impl Watcher {
    pub fn open(access: ClusterAccess) -> Watcher {
        let remote = RemoteClusterConfig {
            name: "there".into(),
            marked: false,
            access,
            intended_file: None,
        };
        Watcher(RemoteSource::open(remote).unwrap())
    }

    pub fn until(
        &self,
        what: &str,
        holds: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        eventually_ok(what, || {
            let snapshot = self.0.latest();
            if holds(&snapshot) {
                Ok(snapshot)
            } else {
                Err(format!("{:?}", snapshot.remote))
            }
        })
    }

    pub fn run(&self, command: Command) -> Result<CommandSuccess, Failure> {
        let id = self.0.send(command).unwrap();
        let snapshot = self.until("the command ends", |snapshot| {
            snapshot.outcome(id).is_some()
        });
        snapshot.outcome(id).unwrap().result.clone()
    }
}
