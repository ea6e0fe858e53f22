//! Generates a schedule from a seed: who takes part, what they do and what goes wrong.
//!
//! Every profile except `calm` first draws the kinds of fault for the run, and then their times. This is swarm testing:
//! a run with few kinds explores them more deeply than one with all.

pub(crate) mod cluster;
pub(crate) mod compaction;
pub(crate) mod members;
pub(crate) mod profiles;
pub(crate) mod share_groups;
pub(crate) mod shared_ids;
pub(crate) mod transactions;

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_base::links::{LinkEndpoint, LinkFaults};
use klar_model::{Acks, Compression, Durability};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use self::profiles::{SimFaultKind, SimProfile};
use crate::faults::{
    bit_rot, full_disk, live_resets, outages, paused_members, rests, slow_links, wall_clock,
};
use crate::rng::stream;
use crate::schedule::{
    ScheduledFault, SimConsumerPlan, SimDiskError, SimDiskOperation, SimFault, SimProducerPlan,
    SimSchedule, SimTopicPlan,
};

/// The time for clients and topics to come up before the first fault, in milliseconds.
const FIRST_FAULT_MS: i64 = 1_500;
/// No fault is planned for the last part of a run, milliseconds.
const QUIET_END_MS: i64 = 500;

/// The schedule of a seed.
pub fn plan(seed: u64, profile: &SimProfile) -> SimSchedule {
    let rng = &mut stream(seed, 0);
    let mut schedule = SimSchedule::new(seed, profile.name);
    schedule.brokers = rng.random_range(profile.brokers.0..=profile.brokers.1);
    schedule.length_ms = *profile.lengths_ms.choose(rng).expect("not empty");
    schedule.late = cluster::late_broker_count(rng, schedule.brokers);
    schedule.durability = cluster::durability(rng);
    if rng.random_ratio(1, 4) {
        schedule.latency_us = (500, 20_000);
    }
    if rng.random_ratio(1, 4) {
        schedule.sync_us = (5_000, 200_000);
    }
    schedule.settings = cluster::settings(rng);
    schedule.settings.extend(snapshot_settings(seed));
    let topics = rng.random_range(1..=3);
    schedule.topics = (0..topics).map(|n| plan_topic(rng, n, &schedule)).collect();
    let writers = rng.random_range(1..=3);
    schedule.writers = (0..writers).map(|_| plan_producer(rng)).collect();
    let readers = rng.random_range(1..=2);
    schedule.readers = (0..readers).map(|_| plan_consumer(rng)).collect();
    if profile.isr_churn {
        cluster::add_isr_churn(rng, &mut schedule);
    }
    compaction::plan(&mut schedule, profile.compacts);
    schedule.faults = plan_faults(rng, profile, &schedule);
    let last_ms = schedule.length_ms - QUIET_END_MS;
    members::plan(&mut schedule, profile.groups, FIRST_FAULT_MS, last_ms);
    if profile.name == live_resets::PROFILE {
        live_resets::plan(&mut schedule, FIRST_FAULT_MS, last_ms);
    }
    if profile.name == paused_members::PROFILE {
        paused_members::plan(&mut schedule, FIRST_FAULT_MS, last_ms);
    }
    if profile.name == outages::PROFILE {
        outages::plan(&mut schedule, FIRST_FAULT_MS, last_ms);
    }
    if profile.name == shared_ids::PROFILE {
        shared_ids::plan(&mut schedule);
    }
    transactions::plan(&mut schedule, profile.transactions);
    share_groups::plan(&mut schedule, profile.share_groups);
    // A separate stream keeps the rest of the seed's schedule unchanged.
    let rng = &mut stream(seed, 6);
    if rng.random_range(0..8) < profile.bit_rot
        && let Some(rot) = bit_rot::plan(rng, &schedule)
    {
        // Only one disk may fail at a time: nothing is guaranteed if two replicas lose different records.
        let spares = |planned: &ScheduledFault| {
            planned.at_ms < rot.at_ms || !matches!(planned.fault, SimFault::Disk { .. })
        };
        schedule.faults.retain(spares);
        schedule.faults.push(rot);
        schedule.faults.sort_by_key(|planned| planned.at_ms);
    }
    full_disk::plan(&mut schedule, profile, FIRST_FAULT_MS);
    if profile.name == rests::PROFILE {
        rests::plan(&mut schedule, FIRST_FAULT_MS);
    }
    wall_clock::plan_jumps(&mut schedule);
    if profile.name == slow_links::PROFILE {
        slow_links::plan(&mut schedule);
    }
    schedule
}

/// Broker settings that make metadata snapshots frequent in half of the runs. A separate stream keeps the rest of the
/// seed's schedule unchanged.
fn snapshot_settings(seed: u64) -> Vec<(String, String)> {
    let rng = &mut stream(seed, 5);
    let often = rng.random::<bool>().then(|| {
        let bytes = rng.random_range(200..4_000);
        let name = "metadata.log.max.record.bytes.between.snapshots";
        (name.to_owned(), bytes.to_string())
    });
    let soon = rng.random_ratio(1, 3).then(|| {
        let ms = rng.random_range(200..5_000);
        let name = "metadata.log.max.snapshot.interval.ms";
        (name.to_owned(), ms.to_string())
    });
    often.into_iter().chain(soon).collect()
}

/// Whether a power loss can destroy recent metadata, as with a single broker that syncs only periodically.
fn may_lose_metadata(schedule: &SimSchedule) -> bool {
    schedule.brokers - schedule.late == 1 && schedule.durability == Durability::Os
}

fn plan_topic(rng: &mut SmallRng, number: u32, schedule: &SimSchedule) -> SimTopicPlan {
    let mut configs = Vec::new();
    let mut set = |name: &str, value: &str| configs.push((name.to_owned(), value.to_owned()));
    if rng.random_ratio(1, 2) {
        // A full index rolls the segment, which gives the smallest possible segments.
        set(
            "segment.index.bytes",
            rng.random_range(16..200).to_string().as_str(),
        );
        set(
            "index.interval.bytes",
            rng.random_range(0..2_000).to_string().as_str(),
        );
    } else if rng.random_ratio(1, 2) {
        set(
            "segment.ms",
            rng.random_range(100..3_000).to_string().as_str(),
        );
    }
    if rng.random_ratio(1, 6) {
        set("message.timestamp.type", "LogAppendTime");
    }
    // The first one is there from the beginning.
    let later = number > 0 && rng.random_ratio(1, 3) && !may_lose_metadata(schedule);
    let mut topic = SimTopicPlan {
        name: format!("topic-{number}"),
        partitions: rng.random_range(1..=3),
        replication_factor: 1,
        configs,
        at_ms: if later {
            rng.random_range(1..schedule.length_ms)
        } else {
            0
        },
    };
    cluster::plan_replication(rng, schedule.brokers - schedule.late, &mut topic);
    topic
}

fn plan_producer(rng: &mut SmallRng) -> SimProducerPlan {
    let acks = match rng.random_range(0..10) {
        0 => Acks::None,
        1 | 2 => Acks::Leader,
        _ => Acks::All,
    };
    // Brokers look at no more than a few bytes of what is compressed.
    let compressions = [
        Compression::Lz4,
        Compression::Snappy,
        Compression::Gzip,
        Compression::Zstd,
    ];
    let compression = if rng.random_ratio(1, 6) {
        *compressions.choose(rng).expect("not empty")
    } else {
        Compression::None
    };
    let large = rng.random_ratio(1, 6);
    SimProducerPlan {
        acks,
        idempotence: acks == Acks::All && rng.random_ratio(4, 5),
        compression,
        records_per_s: rng.random_range(5..50),
        value_bytes: if large { (8, 3_000) } else { (8, 200) },
        linger_ms: *[0, 5, 100].choose(rng).expect("not empty"),
        request_timeout_ms: *[300, 1_000, 5_000].choose(rng).expect("not empty"),
        delivery_timeout_ms: *[1_500, 10_000, 30_000].choose(rng).expect("not empty"),
    }
}

fn plan_consumer(rng: &mut SmallRng) -> SimConsumerPlan {
    SimConsumerPlan {
        max_wait_ms: *[50, 200, 500].choose(rng).expect("not empty"),
        partition_max_bytes: *[1_000, 50_000, 1 << 20].choose(rng).expect("not empty"),
        request_timeout_ms: *[1_000, 5_000].choose(rng).expect("not empty"),
        read_committed: false,
        outsider: None,
    }
}

fn plan_faults(
    rng: &mut SmallRng,
    profile: &SimProfile,
    schedule: &SimSchedule,
) -> Vec<ScheduledFault> {
    // In-memory data does not survive a power loss, so there would be nothing to check.
    let in_memory = schedule.durability == Durability::Memory;
    let mut possible: Vec<SimFaultKind> = profile.kinds.to_vec();
    possible.retain(|kind| !(in_memory && *kind == SimFaultKind::PowerLoss));
    possible.retain(|kind| !(may_lose_metadata(schedule) && *kind == SimFaultKind::Admin));
    possible.retain(|kind| schedule.brokers > 1 || *kind != SimFaultKind::Isolate);
    let Some(any) = possible.choose(rng) else {
        return Vec::new();
    };
    let mut kinds = possible.clone();
    kinds.retain(|_| profile.isr_churn || rng.random_ratio(2, 5));
    if kinds.is_empty() {
        kinds.push(*any);
    }
    let last_ms = schedule.length_ms - QUIET_END_MS;
    let mean_ms = if profile.isr_churn {
        200
    } else {
        *[200, 600, 1_500].choose(rng).expect("not empty")
    };
    let mut faults = cluster::plan_joins(rng, schedule, last_ms);
    let mut at_ms = FIRST_FAULT_MS;
    loop {
        at_ms += rng.random_range(1..=2 * mean_ms);
        if at_ms >= last_ms {
            faults.sort_by_key(|planned| planned.at_ms);
            return faults;
        }
        let kind = *kinds.choose(rng).expect("not empty");
        let planned_faults = plan_fault(rng, kind, schedule, last_ms - at_ms);
        faults.extend(
            planned_faults
                .into_iter()
                .map(|fault| ScheduledFault { at_ms, fault }),
        );
    }
}

/// Plans a fault of this kind that, if temporary, ends within `left_ms`. Some kinds need several simultaneous faults.
fn plan_fault(
    rng: &mut SmallRng,
    kind: SimFaultKind,
    schedule: &SimSchedule,
    left_ms: i64,
) -> Vec<SimFault> {
    let broker = BrokerId(rng.random_range(1..=schedule.brokers.cast_signed()));
    let longest_ms = *[100, 600, 2_500].choose(rng).expect("not empty");
    let for_ms = rng.random_range(1..=longest_ms).min(left_ms);
    let down_ms = rng.random_range(0..=longest_ms);
    let fault = match kind {
        SimFaultKind::Kill => SimFault::Kill { broker, down_ms },
        SimFaultKind::KillInDisk => SimFault::KillInDisk {
            broker,
            operations: rng.random_range(0..40),
            short_write: rng.random_range(0..3_000),
            down_ms,
        },
        SimFaultKind::Stop => SimFault::Stop { broker, down_ms },
        SimFaultKind::PowerLoss => SimFault::PowerLoss { down_ms },
        SimFaultKind::Pause => SimFault::Pause { broker, for_ms },
        SimFaultKind::Isolate => return plan_isolation(rng, schedule, broker, for_ms),
        SimFaultKind::Cut | SimFaultKind::Hold | SimFaultKind::Slow | SimFaultKind::Lossy => {
            plan_link_fault(rng, kind, schedule, for_ms)
        }
        SimFaultKind::Reset => SimFault::Reset { broker },
        SimFaultKind::Disk => plan_disk_fault(rng, broker, for_ms),
        SimFaultKind::Sync => SimFault::Disk {
            broker,
            verb: SimDiskOperation::Sync,
            error: SimDiskError::Broken,
            short_write: 0,
            times: 1,
            for_ms,
        },
        SimFaultKind::SlowSync => SimFault::SlowSync {
            broker,
            by_us: rng.random_range(0..1_000_000),
            for_ms,
        },
        SimFaultKind::Client => {
            let clients = schedule.writers.len() + schedule.readers.len();
            let number = rng.random_range(0..clients);
            SimFault::Client {
                number: u32::try_from(number).unwrap_or(0),
            }
        }
        SimFaultKind::Admin => cluster::plan_admin_operation(rng, schedule),
        SimFaultKind::Delete => {
            let topic = rng.random_range(0..schedule.topics.len());
            let partition = rng.random_range(0..schedule.topics[topic].partitions);
            SimFault::DeleteRecords {
                topic: u32::try_from(topic).unwrap_or(0),
                partition: PartitionIndex(partition),
                percent: rng.random_range(0..=100),
            }
        }
    };
    vec![fault]
}

/// Cuts or holds a broker's links to all others for a while. In half of the cases it still receives from them.
fn plan_isolation(
    rng: &mut SmallRng,
    schedule: &SimSchedule,
    broker: BrokerId,
    for_ms: i64,
) -> Vec<SimFault> {
    let late = rng.random_ratio(1, 3);
    let wire = LinkFaults {
        cut: !late,
        held: late,
        ..LinkFaults::default()
    };
    let both_ways: bool = rng.random();
    let cut = |from, to| SimFault::Wire {
        from: LinkEndpoint::Broker(from),
        to: LinkEndpoint::Broker(to),
        wire,
        for_ms,
    };
    let others = (1..=schedule.brokers.cast_signed()).map(BrokerId);
    let others = others.filter(|other| *other != broker);
    others
        .flat_map(|other| {
            let back = both_ways.then(|| cut(other, broker));
            std::iter::once(cut(broker, other)).chain(back)
        })
        .collect()
}

fn plan_link_fault(
    rng: &mut SmallRng,
    kind: SimFaultKind,
    schedule: &SimSchedule,
    for_ms: i64,
) -> SimFault {
    let mut end = || match rng.random_range(0..=schedule.brokers.cast_signed()) {
        0 => LinkEndpoint::Clients,
        id => LinkEndpoint::Broker(BrokerId(id)),
    };
    let (mut from, mut to) = (end(), end());
    if from == to {
        // A link needs two different ends. With a single broker, one of them is always the clients.
        to = match from {
            LinkEndpoint::Clients => LinkEndpoint::Broker(BrokerId(1)),
            LinkEndpoint::Broker(_) => LinkEndpoint::Clients,
        };
    }
    if rng.random() {
        (from, to) = (to, from);
    }
    let mut wire = LinkFaults::default();
    match kind {
        SimFaultKind::Cut => wire.cut = true,
        SimFaultKind::Hold => wire.held = true,
        SimFaultKind::Slow => {
            wire.delay_us = rng.random_range(0..300_000);
            wire.jitter_us = rng.random_range(0..300_000);
        }
        _ => wire.drop_per_mille = rng.random_range(1..200),
    }
    SimFault::Wire {
        from,
        to,
        wire,
        for_ms,
    }
}

fn plan_disk_fault(rng: &mut SmallRng, broker: BrokerId, for_ms: i64) -> SimFault {
    let operations = [
        SimDiskOperation::Write,
        SimDiskOperation::Write,
        SimDiskOperation::Write,
        SimDiskOperation::Read,
        SimDiskOperation::Truncate,
        SimDiskOperation::Rename,
        SimDiskOperation::Remove,
        SimDiskOperation::MakeDir,
        SimDiskOperation::List,
    ];
    let verb = *operations.choose(rng).expect("not empty");
    let full = verb == SimDiskOperation::Write && rng.random();
    SimFault::Disk {
        broker,
        verb,
        error: if full {
            SimDiskError::Full
        } else {
            SimDiskError::Broken
        },
        short_write: rng.random_range(0..2_000),
        times: *[1, 3, 1_000].choose(rng).expect("not empty"),
        for_ms,
    }
}
