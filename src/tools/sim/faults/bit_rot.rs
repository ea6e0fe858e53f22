//! Bit rot on a disk.
//!
//! At most one broker's disk rots, only where another broker is in sync, and only if nothing else can lose records: no
//! power loss, no durability other than the system's cache, no reassignments. So no acknowledged record may be missing
//! in the end, and the broker that finds the damage must fetch the records again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use klar_base::ids::{BrokerId, Offset, Time};
use klar_model::Durability;
use klar_protocol::records::batches;
use klar_storage::{MemoryDisk, recovery_points};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use crate::checkers::invariants::{SimPartitionName, segments};
use crate::plan::cluster::MAX_REPLICAS;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::node::{SimNode, SimNodes};

/// Where the leader epoch lies in a batch: no checksum covers it.
const EPOCH_BYTES: std::ops::Range<usize> = 12..16;

/// Plans when and where bit rot strikes, if the run allows it.
pub(crate) fn plan(rng: &mut SmallRng, schedule: &SimSchedule) -> Option<ScheduledFault> {
    let brokers = schedule.brokers - schedule.late;
    let takes = |planned: &ScheduledFault| {
        let fault = &planned.fault;
        matches!(
            fault,
            SimFault::PowerLoss { .. } | SimFault::Reassign { .. }
        )
    };
    if brokers < MAX_REPLICAS
        || schedule.durability != Durability::Os
        || schedule.faults.iter().any(takes)
    {
        return None;
    }
    let broker = BrokerId(rng.random_range(1..=brokers.cast_signed()));
    Some(ScheduledFault {
        at_ms: rng.random_range(schedule.length_ms / 4..schedule.length_ms * 3 / 4),
        fault: SimFault::Rot {
            broker,
            down_ms: rng.random_range(0..1_000),
        },
    })
}

impl SimWorld {
    /// Kills a broker and flips bits on its disk before it restarts.
    pub(crate) fn inject_bit_rot(&mut self, broker: BrokerId, down_ms: i64) {
        let spare = replicated_elsewhere(&mut self.nodes, self.queue.now, broker);
        if self.nodes[&broker].broker.is_none() {
            return;
        }
        self.kill(broker, down_ms);
        let disk = self.nodes[&broker].disk.clone();
        let dir = PathBuf::from(format!("/d/broker-{broker}"));
        let points = recovery_points(&mut disk.clone(), &dir).unwrap_or_default();
        for (topic, index) in spare {
            let name = format!("{topic}-{index}");
            // A checkpoint tells topics of one name apart by their ids.
            let of_log = |(known, _): &(&String, _)| known.split('@').next() == Some(&name);
            let end = points.iter().filter(of_log).map(|(_, end)| *end).min();
            let end = end.unwrap_or(Offset::ZERO);
            if let Some(place) = flip_random_bit(&mut self.rng.disk, &disk, &dir.join(name), end) {
                self.counters.count("bit flipped");
                self.trace
                    .text(self.queue.now, &format!("a bit flips in {place}"));
                self.invariants.corrupted.insert((broker, (topic, index)));
            }
        }
    }
}

/// Flips a bit in one batch of a log and returns its location. Only batches before the recovery point are chosen:
/// damage after it looks like a power loss, the log is truncated there, and durability os guarantees nothing about it.
fn flip_random_bit(
    rng: &mut SmallRng,
    disk: &MemoryDisk,
    dir: &Path,
    end: Offset,
) -> Option<String> {
    let segments = Vec::from_iter(segments(disk, Some(dir)));
    let (path, file) = segments.choose(rng)?;
    let mut at = 0;
    let mut found = Vec::new();
    for batch in batches(file).map_while(Result::ok) {
        if batch.header().last_offset() < end {
            found.push((at, batch.bytes().len(), batch.header().base_offset));
        }
        at += batch.bytes().len();
    }
    let (start, len, offset) = *found.choose(rng)?;
    let byte = rng.random_range(0..len);
    if EPOCH_BYTES.contains(&byte) || !disk.flip_bit(path, start + byte, rng.random()) {
        return None;
    }
    Some(format!("{} at offset {offset}", path.display()))
}

/// The partitions that are in sync on another live broker, according to all live brokers. A lagging broker may
/// believe in an ISR that has since shrunk to the broker whose disk is about to rot.
fn replicated_elsewhere(
    nodes: &mut SimNodes,
    now: Time,
    except: BrokerId,
) -> Vec<SimPartitionName> {
    let up = |(id, node): (&BrokerId, &SimNode)| node.broker.is_some().then_some(*id);
    let alive: BTreeSet<BrokerId> = nodes.iter().filter_map(up).collect();
    let mut known: BTreeMap<SimPartitionName, BTreeSet<(i32, Vec<BrokerId>)>> = BTreeMap::new();
    for snapshot in nodes.values_mut().filter_map(|node| node.snapshot(now)) {
        for topic in snapshot.topics.iter() {
            for partition in &topic.partitions {
                let name = (topic.name.clone(), partition.index);
                let view = (partition.partition_epoch, partition.isr.clone());
                known.entry(name).or_default().insert(view);
            }
        }
    }
    let held = |views: &BTreeSet<(i32, Vec<BrokerId>)>| {
        let mut isr = views.iter().flat_map(|(_, isr)| isr);
        views.len() == 1 && isr.any(|member| *member != except && alive.contains(member))
    };
    known.retain(|_, views| held(views));
    known.into_keys().collect()
}
