//! Stops of the whole cluster, after which one broker has lost files.
//!
//! The broker loses its directory, or its logs lose their directories, a segment or their ends, the metadata log too. A log
//! is damaged only if another replica is complete, so every committed record must survive (E9, K6).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use klar_base::ids::BrokerId;
use klar_broker::ClusterDisks;
use klar_model::Durability;
use klar_protocol::records::batches;
use klar_storage::{BrokerDir, Disk, MemoryDisk};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::checkers::invariants::{SimPartitionName, log_dir, metadata_partition, segments};
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::node::{DATA_DIR, SimNode};
use crate::world::queue::SimEvent;

pub(crate) const PROFILE: &str = "outages";

const PURPOSE: u64 = 80;
/// The range of the time between two outages, in milliseconds.
const BETWEEN_MS: std::ops::Range<i64> = 1_500..5_000;

/// Adds outages to a schedule.
pub(crate) fn plan(schedule: &mut SimSchedule, first_ms: i64, last_ms: i64) {
    if schedule.durability == Durability::Memory {
        schedule.durability = Durability::Batch;
    }

    let rng = &mut stream(schedule.seed, PURPOSE);
    let mut at_ms = first_ms + rng.random_range(0..BETWEEN_MS.start);
    while at_ms < last_ms {
        let fault = SimFault::Outage {
            is_clean: rng.random(),
            damaged: BrokerId(rng.random_range(1..=schedule.brokers.cast_signed())),
        };
        schedule.faults.push(ScheduledFault { at_ms, fault });
        at_ms += rng.random_range(BETWEEN_MS);
    }
    schedule.faults.sort_by_key(|planned| planned.at_ms);
}

impl SimWorld {
    /// Ends all brokers at once, damages the files of one, and starts them together.
    pub(crate) fn inject_outage(&mut self, is_clean: bool, damaged: BrokerId) {
        let (spare, has_only_copy) = self.replicas_to_spare(damaged);

        let nodes = self.nodes.iter();
        let started = nodes.filter(|(_, node)| node.incarnation > 0);
        let brokers = Vec::from_iter(started.map(|(id, _)| *id));
        self.net.drop_all_in_flight(&mut self.queue);
        for id in brokers.iter().copied() {
            if is_clean {
                self.stop(id, 0)
            } else {
                self.kill(id, 0)
            }
        }
        let events = &mut self.queue.events;
        events.retain(|_, event| !matches!(event, SimEvent::Restart(..)));

        if !spare.is_empty() {
            self.damage_files(damaged, &spare, has_only_copy);
            self.damage_second_voter(damaged);
        }

        match self.cluster_disks(|disks| disks.restore_all_metadata()) {
            Ok(events) => self.counters.add("metadata restored", events.len() as u64),
            Err(error) => self.report_violation("no start", error.to_string()),
        }
        for id in brokers.iter().copied() {
            self.start_with_cluster(id, brokers.len());
        }
    }

    /// Calls `act` with the disks of all brokers, without their injected faults.
    fn cluster_disks<T>(&self, act: impl FnOnce(&mut ClusterDisks) -> T) -> T {
        let nodes = self.nodes.iter();
        let disks = nodes.map(|(id, node)| (*id, Box::new(node.disk.clone()) as Box<dyn Disk>));
        act(&mut ClusterDisks {
            data_dir: Path::new(DATA_DIR),
            voters: self.nodes[&BrokerId(1)].voters(),
            disks: disks.collect(),
        })
    }

    /// The logs that a broker can lose, and whether it has others that it cannot. There are none unless all running
    /// brokers agree on the metadata, and have all of it that is written.
    fn replicas_to_spare(&mut self, of: BrokerId) -> (BTreeSet<SimPartitionName>, bool) {
        let now = self.queue.now;
        let snapshots = Vec::from_iter(self.nodes.values_mut().filter_map(|n| n.snapshot(now)));
        let mut spare = BTreeSet::new();
        let Some(first) = snapshots.first() else {
            return (spare, true);
        };
        let end = first.quorum.log_end;
        let has_all = |node: &SimNode| {
            let broker = node.broker.as_ref();
            broker.is_none_or(|broker| broker.applied_metadata() == end)
        };
        let agree = snapshots.iter().all(|other| other.quorum.log_end == end);
        let voters = self.nodes[&of].voters();
        let running = voters.iter().filter(|id| self.nodes[id].broker.is_some());
        if !agree || !self.nodes.values().all(has_all) || 2 * running.count() <= voters.len() {
            return (spare, true);
        }

        let mut has_only_copy = false;
        for topic in first.topics.iter() {
            for partition in &topic.partitions {
                if partition.isr.iter().any(|member| *member != of) {
                    spare.insert((topic.name.clone(), partition.index));
                } else {
                    has_only_copy |= partition
                        .replicas
                        .iter()
                        .any(|replica| replica.broker == of);
                }
            }
        }
        spare.insert(metadata_partition());
        (spare, has_only_copy)
    }

    fn damage_files(
        &mut self,
        broker: BrokerId,
        spare: &BTreeSet<SimPartitionName>,
        has_only_copy: bool,
    ) {
        let mut disk = self.nodes[&broker].disk.clone();
        if !has_only_copy && self.rng.disk.random_ratio(1, 3) {
            let dir = Path::new(DATA_DIR).join(BrokerDir::name_for(broker));
            if disk.remove_dir_all(&dir).is_ok() {
                self.report_damage("broker directory lost", &dir);
            }
            return;
        }

        for name in spare {
            let dir = log_dir(broker, name);
            if let Some((what, path)) = damage_log(&mut self.rng.disk, &mut disk, &dir) {
                self.report_damage(what, &path);
            }
        }
    }

    /// Damages the metadata log of the next broker too, if two voters are a minority.
    fn damage_second_voter(&mut self, first: BrokerId) {
        let voters = self.nodes[&first].voters();
        let second = BrokerId(first.0 + 1);
        if voters.len() <= 4 || !voters.contains(&second) {
            return;
        }

        let mut disk = self.nodes[&second].disk.clone();
        let dir = log_dir(second, &metadata_partition());
        if let Some((what, path)) = damage_log(&mut self.rng.disk, &mut disk, &dir) {
            self.report_damage(what, &path);
        }
    }

    fn report_damage(&mut self, what: &str, path: &Path) {
        self.counters.count(what);
        let line = format!("{what}: {}", path.display());
        self.trace.text(self.queue.now, &line);
    }
}

/// Damages a log in one of several ways, or not at all. Returns the way and the place.
fn damage_log(
    rng: &mut SmallRng,
    disk: &mut MemoryDisk,
    dir: &Path,
) -> Option<(&'static str, PathBuf)> {
    let files = segments(disk, Some(dir));
    let files = Vec::from_iter(files.filter(|(_, bytes)| !bytes.is_empty()));
    let (last, bytes) = files.last()?.clone();

    match rng.random_range(0..5) {
        0 => {
            disk.remove_dir_all(dir).ok()?;
            Some(("log directory lost", dir.to_owned()))
        }
        1 => {
            let (path, _) = files.choose(rng)?;
            disk.remove(path).ok()?;
            Some(("segment lost", path.clone()))
        }
        2 => {
            disk.truncate(&last, rng.random_range(0..bytes.len() as u64))
                .ok()?;
            Some(("tail lost", last))
        }
        // Nothing in the files shows this one, unless the records are below the recovery point.
        3 => {
            let batch = batches(&bytes).map_while(Result::ok).last()?;
            let len = bytes.len() - batch.bytes().len();
            disk.truncate(&last, len as u64).ok()?;
            Some(("last batch lost", last))
        }
        _ => None,
    }
}
