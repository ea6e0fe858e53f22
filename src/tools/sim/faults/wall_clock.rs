//! The wall clock of a run, which jumps as the schedule says, and the check that every stored timestamp comes from it (D7).
//!
//! All brokers and clients share it, as they do on one machine. It is a function of the time, so a jump adds no event.

use klar_base::ids::Time;
use klar_base::wall_clock::{WallOffset, WallTime};
use klar_protocol::records::batches;
use klar_storage::MemoryDisk;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use crate::checkers::invariants::{InvariantFailure, segments};
use crate::rng::stream;
use crate::schedule::{SimClockJump, SimSchedule};
use crate::world::START;
use crate::world::node::{SimNode, SimNodes};

const PURPOSE: u64 = 40;
const MAX_JUMPS: u32 = 4;
/// How far the wall clock may be from cluster time: around the timeouts of a run, or beyond the hour that a timestamp may
/// be ahead. It stays far below the day after which producers and tombstones expire.
const MAX_OFFSETS_MS: &[i64] = &[2_000, 60_000, 3 * 3_600_000];

/// Makes the wall clock jump in half of the runs that have faults. A separate stream keeps the rest of the seed's schedule
/// unchanged.
pub(crate) fn plan_jumps(schedule: &mut SimSchedule) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    if schedule.faults.is_empty() || rng.random() {
        return;
    }
    for _ in 0..rng.random_range(1..=MAX_JUMPS) {
        let max_ms = *MAX_OFFSETS_MS.choose(rng).expect("not empty");
        schedule.clock_jumps.push(SimClockJump {
            at_ms: rng.random_range(0..schedule.length_ms),
            offset_ms: rng.random_range(-max_ms..=max_ms),
        });
    }
    schedule.clock_jumps.sort_by_key(|jump| jump.at_ms);
}

/// The offsets that the wall clock has, each with the time at which it begins.
#[derive(Debug, Clone)]
pub(crate) struct SimWallClock(Vec<(Time, WallOffset)>);

impl SimWallClock {
    pub fn new(schedule: &SimSchedule) -> SimWallClock {
        let jumps = schedule.clock_jumps.iter();
        let jumps = jumps.map(|jump| {
            (
                START.plus_ms(jump.at_ms),
                WallOffset::from_ms(jump.offset_ms),
            )
        });
        SimWallClock(
            [(START, WallOffset::ZERO)]
                .into_iter()
                .chain(jumps)
                .collect(),
        )
    }

    pub fn offset_at(&self, time: Time) -> WallOffset {
        let current = self.0.iter().rfind(|(since, _)| *since <= time);
        current.map_or(WallOffset::ZERO, |(_, offset)| *offset)
    }

    /// The sum of the jumps ahead in this period. A jump back does not cancel one, because a coordinator may have
    /// loaded its transactions in between.
    pub fn jumped_ahead_ms(&self, since: Time, until: Time) -> i64 {
        let jumps = self.0.windows(2);
        jumps
            .filter(|pair| (since..=until).contains(&pair[1].0))
            .map(|pair| (pair[1].1.as_ms() - pair[0].1.as_ms()).max(0))
            .sum()
    }

    /// The counter of each jump.
    pub fn jump_counters(&self) -> impl Iterator<Item = &'static str> {
        self.0.windows(2).map(|pair| {
            if pair[1].1.as_ms() < pair[0].1.as_ms() {
                "clock set back"
            } else {
                "clock set ahead"
            }
        })
    }

    /// The times up to `now` at which the wall clock showed this. There are several if it was set back.
    pub fn times_showing(&self, now: Time, reading: WallTime) -> impl Iterator<Item = Time> {
        self.0.iter().filter_map(move |(_, offset)| {
            let time = offset.cluster_time(reading);
            ((START..=now).contains(&time) && self.offset_at(time) == *offset).then_some(time)
        })
    }

    pub fn check_timestamps(&self, nodes: &SimNodes, now: Time) -> Option<InvariantFailure> {
        let foreign = |node: &SimNode| self.find_foreign_timestamp(now, &node.disk);
        nodes.values().find_map(foreign).map(|what| ("D7", what))
    }

    /// Describes a batch on a disk whose timestamp the wall clock has never shown.
    fn find_foreign_timestamp(&self, now: Time, disk: &MemoryDisk) -> Option<String> {
        segments(disk, None).find_map(|(path, file)| {
            let intact = batches(&file)
                .map_while(Result::ok)
                .take_while(|batch| batch.crc_ok());
            let mut timestamps = intact.map(|batch| batch.header().max_timestamp_ms);
            let is_foreign = |ms: &i64| {
                *ms >= 0
                    && self
                        .times_showing(now, WallTime::from_ms(*ms))
                        .next()
                        .is_none()
            };
            let ms = timestamps.find(is_foreign)?;
            Some(format!(
                "{} has the timestamp {ms}, which the wall clock never showed",
                path.display()
            ))
        })
    }
}
