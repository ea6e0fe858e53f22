//! A remote source as the window uses it. `tests/clients` shares this file.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klar::inspect::{ClusterSnapshot, Command, Done, Failure};
use klar::source::Source as _;
use klar_access::Access;
use klar_cluster::sources::{Remote, RemoteSource};

const PATIENCE: Duration = Duration::from_secs(120);

pub struct Watcher(pub RemoteSource);

impl Watcher {
    pub fn open(access: Access) -> Watcher {
        let remote = Remote {
            name: "there".into(),
            marked: false,
            access,
        };
        Watcher(RemoteSource::open(remote).unwrap())
    }

    pub fn until(
        &self,
        what: &str,
        holds: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        let begun = Instant::now();
        loop {
            let picture = self.0.latest();
            if holds(&picture) {
                return picture;
            }
            assert!(
                begun.elapsed() < PATIENCE,
                "never: {what}\n{:?}",
                picture.remote
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn run(&self, command: Command) -> Result<Done, Failure> {
        let id = self.0.send(command).unwrap();
        let picture = self.until("the command ends", |picture| picture.outcome(id).is_some());
        picture.outcome(id).unwrap().result.clone()
    }
}
