//! Fills brokers' disks for a while. Unlike a `Disk` fault, this limits the space: what a broker deletes or releases from
//! its reserve can be written again.
//!
//! It uses a separate random stream, and only the disks of a run that has such a fault lie on a volume. Without these
//! faults, a seed's run is therefore the same in every step.

use std::path::Path;

use klar_base::ids::BrokerId;
use klar_broker::FATAL_STOP_PREFIX;
use klar_storage::{BrokerDir, Disk as _, RESERVE_FILE, ReservingDisk};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use crate::plan::profiles::{SimFaultKind, SimProfile};
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::node::DATA_DIR;
use crate::world::queue::SimEvent;

const PURPOSE: u64 = 61;
/// One in this many runs that may have disk faults gets full disks.
const ONE_RUN_IN: u32 = 4;
/// Space returns this long before the end, so that brokers must recover before the final restarts could help them.
const RECOVERY_MS: i64 = 2_000;
const MAX_FULL_MS: i64 = 5_000;

/// Adds times from `first_ms` on in which the disk of one broker, or of all, is full.
pub(crate) fn plan(schedule: &mut SimSchedule, profile: &SimProfile, first_ms: i64) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    // No other disk may fail in a run with bit rot.
    let is_rot = |planned: &ScheduledFault| matches!(planned.fault, SimFault::Rot { .. });
    if !profile.kinds.contains(&SimFaultKind::Disk)
        || schedule.faults.iter().any(is_rot)
        || !rng.random_ratio(1, ONE_RUN_IN)
    {
        return;
    }
    let (mut at_ms, last_ms) = (first_ms, schedule.length_ms - RECOVERY_MS);
    loop {
        at_ms += rng.random_range(0..(schedule.length_ms / 3).max(1));
        if at_ms >= last_ms {
            return schedule.faults.sort_by_key(|planned| planned.at_ms);
        }
        let for_ms = rng.random_range(1..=MAX_FULL_MS.min(last_ms - at_ms));
        let count = schedule.brokers.cast_signed();
        let one = rng.random_range(1..=count);
        let brokers = if rng.random() { 1..=count } else { one..=one };
        let without_reserve = rng.random();
        for broker in brokers.map(BrokerId) {
            let most = *[0, 300, 20_000].choose(rng).expect("not empty");
            let fault = SimFault::FillDisk {
                broker,
                free_bytes: rng.random_range(0..=most),
                without_reserve,
                for_ms,
            };
            schedule.faults.push(ScheduledFault { at_ms, fault });
        }
        at_ms += for_ms + 1;
    }
}

/// Whether a broker that panicked with this message was right to stop. A full disk is no reason.
pub(crate) fn is_justified_stop(message: &str) -> bool {
    message.starts_with(FATAL_STOP_PREFIX) && !ReservingDisk::is_full_disk_message(message)
}

impl SimFault {
    pub(crate) fn fills_disk(&self) -> bool {
        matches!(self, SimFault::FillDisk { .. })
    }
}

impl SimWorld {
    /// Injects the [`SimFault::FillDisk`] with this number.
    pub(crate) fn fill_disk(&mut self, number: usize) {
        let SimFault::FillDisk {
            broker,
            free_bytes,
            without_reserve,
            for_ms,
        } = self.schedule.faults[number].fault
        else {
            unreachable!("fault {number} fills no disk");
        };
        let mut disk = self.nodes[&broker].disk.clone();
        let dir = Path::new(DATA_DIR).join(BrokerDir::name_for(broker));
        if without_reserve && disk.remove(&dir.join(RESERVE_FILE)).is_ok() {
            self.counters.count("reserve used up");
        }
        disk.set_free_bytes(free_bytes);
        self.queue.push_in_ms(for_ms, SimEvent::FaultEnds(number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::SimTopicPlan;
    use crate::{PROFILES, TraceOptions, plan, run};

    /// All three disks are full while every broker restarts, and a topic is deleted.
    fn full_cluster(without_reserve: bool) -> SimSchedule {
        let mut schedule = SimSchedule::new(1, "test");
        (schedule.brokers, schedule.length_ms) = (3, 9_000);
        schedule.writers = plan(1, &PROFILES[0]).writers;
        let topic = |number| SimTopicPlan {
            name: format!("topic-{number}"),
            partitions: 2,
            replication_factor: 3,
            configs: Vec::new(),
            at_ms: 0,
        };
        schedule.topics = vec![topic(0), topic(1)];
        let mut add = |at_ms, fault| schedule.faults.push(ScheduledFault { at_ms, fault });
        for broker in [1, 2, 3].map(BrokerId) {
            let fault = SimFault::FillDisk {
                broker,
                free_bytes: 0,
                without_reserve,
                for_ms: 5_000,
            };
            add(2_000, fault);
        }
        add(2_500, SimFault::DeleteTopic { topic: 1 });
        add(4_000, SimFault::PowerLoss { down_ms: 100 });
        schedule
    }

    #[test]
    fn a_cluster_recovers_from_full_disks_with_and_without_reserves() {
        for without_reserve in [false, true] {
            let report = run(&full_cluster(without_reserve), TraceOptions::default());
            assert_eq!(report.violations, []);
            assert_eq!(report.counters.get("stopped itself"), 0);
            for counter in ["write failed", "topics deleted", "records acknowledged"] {
                assert!(report.counters.get(counter) > 0, "{counter}");
            }
        }
    }

    #[test]
    fn some_seeds_have_full_disks_and_all_of_those_end_early() {
        let mut filled_runs = 0;
        for schedule in (1..=100).map(|seed| plan(seed, &PROFILES[0])) {
            let ends = schedule.faults.iter().filter_map(|one| match one.fault {
                SimFault::FillDisk { for_ms, .. } => Some(one.at_ms + for_ms),
                _ => None,
            });
            if let Some(end_ms) = ends.max() {
                assert!(end_ms <= schedule.length_ms - RECOVERY_MS);
                filled_runs += 1;
            }
        }
        assert!((10..40).contains(&filled_runs), "{filled_runs}");
    }
}
