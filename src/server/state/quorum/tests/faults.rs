//! The faults of a run: generated up front from the seed, then executed.

use klar_base::ids::{BrokerId, Time};
use rand::RngExt;
use rand::rngs::SmallRng;

use super::network::{Link, Network, NetworkConditions};

/// How long faults are injected in one run.
pub const FAULT_PHASE_MS: i64 = 4_000;
/// Milliseconds after the last fault within which a leader must be there and everybody caught up.
pub const SETTLE_MS: i64 = 3_000;

#[derive(Debug, Clone, Copy)]
pub enum FaultStep {
    Append,
    Kill { who: BrokerId, power_loss: bool },
    KillLeader { power_loss: bool },
    PowerLossOfAll,
    Start(BrokerId),
    Pause(BrokerId),
    PauseLeader,
    Resume,
    Links(BrokerId, BrokerId, Link),
    OneWay(BrokerId, BrokerId, Link),
    CutOff(BrokerId, Link),
    HealLinks,
    Resign,
}

/// The network conditions for a seed. Every seed has its own mix (swarm testing).
pub fn random_conditions(random: &mut SmallRng) -> NetworkConditions {
    let voters = [1, 2, 3, 3, 3, 4, 5, 5][random.random_range(0..8)];
    let delays = [(50, 300), (50, 5_000), (1_000, 40_000)];
    let syncs = [(0, 0), (500, 8_000), (5_000, 60_000)];
    NetworkConditions {
        voters,
        observers: random.random_range(0..3),
        delay_us: delays[random.random_range(0..3)],
        sync_us: syncs[random.random_range(0..3)],
        dropped_per_mille: [0, 0, 5, 50][random.random_range(0..4)],
        midway_crashes: [0, 0, 1, 5][random.random_range(0..4)],
        encoded: random.random_ratio(1, 8),
        snapshot_every: [None, Some(3), Some(30)][random.random_range(0..3)],
    }
}

/// What happens when.
pub fn schedule(random: &mut SmallRng, brokers: i32, from: Time) -> Vec<(Time, FaultStep)> {
    let mut steps = Vec::new();
    let kinds: Vec<u32> = (0..FAULTS).filter(|_| random.random_ratio(1, 3)).collect();
    let pace_ms = random.random_range(20..500);
    let mut at_ms = 0;
    while at_ms < FAULT_PHASE_MS && !kinds.is_empty() {
        let kind = kinds[random.random_range(0..kinds.len())];
        steps.push((from.plus_ms(at_ms), fault(random, kind, brokers)));
        // Schedule each fault's recovery too, or soon no broker would be left.
        let mends = [
            FaultStep::HealLinks,
            FaultStep::Resume,
            FaultStep::Start(broker(random, brokers)),
            FaultStep::Start(broker(random, brokers)),
        ];
        let mend = mends[random.random_range(0..4)];
        let later_ms = at_ms + random.random_range(0..800);
        steps.push((from.plus_ms(later_ms), mend));
        at_ms += random.random_range(1..=pace_ms);
    }
    let append_ms = random.random_range(5..200);
    let mut at_ms = 0;
    while at_ms < FAULT_PHASE_MS {
        steps.push((from.plus_ms(at_ms), FaultStep::Append));
        at_ms += random.random_range(1..=append_ms);
    }
    steps.sort_by_key(|(at, _)| *at);
    steps
}

const FAULTS: u32 = 11;

fn broker(random: &mut SmallRng, brokers: i32) -> BrokerId {
    BrokerId(random.random_range(1..=brokers))
}

fn fault(random: &mut SmallRng, kind: u32, brokers: i32) -> FaultStep {
    let (who, other) = (broker(random, brokers), broker(random, brokers));
    let power_loss = random.random();
    let link = [
        Link::Cut,
        Link::Silent,
        Link::Slow {
            ms: random.random_range(1..300),
        },
    ][random.random_range(0..3)];
    match kind {
        0 => FaultStep::Kill { who, power_loss },
        1 => FaultStep::KillLeader { power_loss },
        2 => FaultStep::PowerLossOfAll,
        3 => FaultStep::Pause(who),
        4 => FaultStep::PauseLeader,
        5 => FaultStep::Links(who, other, link),
        6 => FaultStep::OneWay(who, other, link),
        7 | 8 => FaultStep::CutOff(who, link),
        9 => FaultStep::Resign,
        _ => FaultStep::Start(who),
    }
}

pub fn execute(network: &mut Network, step: FaultStep) {
    let ids = network.ids();
    match step {
        FaultStep::Append => ids.into_iter().for_each(|id| network.append(id)),
        FaultStep::Kill { who, power_loss } => network.kill(who, power_loss),
        FaultStep::KillLeader { power_loss } => {
            for leader in network.leaders() {
                network.kill(leader, power_loss);
            }
        }
        FaultStep::PowerLossOfAll => ids.into_iter().for_each(|id| network.kill(id, true)),
        FaultStep::Start(who) => network.start(who),
        FaultStep::Pause(who) => network.pause(who),
        FaultStep::PauseLeader => {
            for leader in network.leaders() {
                network.pause(leader);
            }
        }
        FaultStep::Resume => ids.into_iter().for_each(|id| network.resume(id)),
        FaultStep::Links(a, b, link) if a != b => network.set_links(a, b, link),
        FaultStep::OneWay(a, b, link) if a != b => network.set_link(a, b, link),
        FaultStep::Links(..) | FaultStep::OneWay(..) => {}
        FaultStep::CutOff(who, link) => {
            for id in ids.into_iter().filter(|id| *id != who) {
                network.set_links(who, id, link);
            }
        }
        FaultStep::HealLinks => {
            for a in &ids {
                for b in ids.iter().filter(|b| *b != a) {
                    network.set_link(*a, *b, Link::Open);
                }
            }
        }
        FaultStep::Resign => network.resign_leaders(),
    }
}
