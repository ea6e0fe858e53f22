//! Snapshots of a broker's replicas and, where it leads, of their followers.

use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Time};
use klar_base::wall_clock::WallTime;
use klar_model::{
    DetailLevel, EPOCHS_SHOWN, LogProblem, OPEN_TRANSACTIONS, OpenTransaction, PartitionSnapshot,
    ReplicaSnapshot, ReplicaState, SegmentSnapshot,
};
use klar_replica::{FollowerStatus, PartitionLeader};
use klar_state::metadata::{LeaderRecovery, PartitionImage};
use klar_storage::{Log, LogFault, SegmentState};

use crate::replicas::partition::{HostedPartition, PartitionRole};

/// The most producers of a partition that a snapshot checks for a transaction marker.
const MAX_CHECKED_PRODUCERS: usize = 1_024;

fn may_have_markers(log: &Log) -> bool {
    let mut producers = log.producers().entries();
    log.producer_count() > MAX_CHECKED_PRODUCERS
        || producers.any(|(_, producer)| producer.coordinator_epoch != LeaderEpoch::NONE)
}

/// A partition as this broker, `me`, knows it.
pub(super) fn snapshot_partition(
    (now, wall_time): (Time, WallTime),
    me: BrokerId,
    index: PartitionIndex,
    partition: &HostedPartition,
    image: &PartitionImage,
) -> PartitionSnapshot {
    let log = partition.log.as_ref();
    let trouble = log.and_then(|log| log.problem_description());
    let (partition_epoch, isr) = newest_isr(partition, image);

    // A log copies its gaps at the first change after a snapshot has shared them, and nobody reads a follower's.
    let is_follower = image.leader.is_some_and(|leader| leader != me);
    let gaps = if is_follower {
        None
    } else {
        log.map(Log::offset_gaps)
    };

    PartitionSnapshot {
        index,
        leader: image.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch,
        replicas: snapshot_replicas(now, me, partition, image, &isr),
        isr,
        elr: image.elr.clone(),
        adding: image.adding.clone(),
        removing: image.removing.clone(),
        recovering: image.recovery == LeaderRecovery::Recovering,
        log_start: log.map(|log| log.log_start()).unwrap_or_default(),
        high_watermark: partition.high_watermark,
        last_stable: partition.last_stable(),
        log_end: log.map(|log| log.log_end()).unwrap_or_default(),
        bytes: log.map_or(0, |log| log.bytes()),
        records_in: partition.counters.records_in,
        bytes_in: partition.counters.bytes_in,
        bytes_out: partition.counters.bytes_out,
        max_timestamp_ms: log.map_or(-1, |log| log.max_timestamp_ms()),
        segments: log
            .map(|log| log.segment_states().map(snapshot_segment_state).collect())
            .unwrap_or_default(),
        epochs: log
            .map(|log| log.epochs().starts().to_vec())
            .unwrap_or_default(),
        producers: log.map_or(0, |log| {
            u32::try_from(log.producer_count()).unwrap_or(u32::MAX)
        }),
        open_transactions: log
            .map(|log| {
                let open = log.open_transactions().take(OPEN_TRANSACTIONS);
                open.map(snapshot_open_transaction).collect()
            })
            .unwrap_or_default(),
        may_have_markers: log.is_some_and(may_have_markers),
        gaps,
        cleaning: partition.snapshot_cleaning(wall_time),
        trouble: partition.open_error.clone().or(trouble),
        dead_letters: partition.dead_letters.sample.clone(),
        reported: DetailLevel::Everything,
    }
}

/// Whether `shown` has the present state of the log and of its followers.
pub(super) fn is_partition_current(
    (now, wall_time): (Time, WallTime),
    me: BrokerId,
    partition: &HostedPartition,
    shown: &PartitionSnapshot,
) -> bool {
    let Some(log) = &partition.log else {
        return shown.replica(me).is_none();
    };

    // There is no `..`, so that a new field does not compile until it is compared, or has its reason not to be.
    let PartitionSnapshot {
        replicas,
        log_start,
        high_watermark,
        last_stable,
        bytes_out,
        segments,
        producers,
        cleaning,
        trouble,
        // These never change.
        index: _,
        reported: _,
        // A change of the metadata marks the topic, and so does the controller's response to a leader.
        leader: _,
        leader_epoch: _,
        partition_epoch: _,
        isr: _,
        elr: _,
        adding: _,
        removing: _,
        recovering: _,
        epochs: _,
        // These change only with the segments or the producers.
        log_end: _,
        bytes: _,
        records_in: _,
        bytes_in: _,
        max_timestamp_ms: _,
        open_transactions: _,
        may_have_markers: _,
        // The indexer and the sampler mark the topic.
        gaps: _,
        dead_letters: _,
    } = shown;

    let is_replica_current = |replica: &ReplicaSnapshot| {
        if replica.broker == me {
            is_own_replica_current(partition, log, replica)
        } else {
            is_other_replica_current(now, partition, replica)
        }
    };
    let present_segments = log.segment_states().map(snapshot_segment_state);
    let is_sound = trouble.is_none() && log.problem_description().is_none();

    is_sound
        && *log_start == log.log_start()
        && *high_watermark == partition.high_watermark
        && *last_stable == partition.last_stable()
        && *bytes_out == partition.counters.bytes_out
        && *producers as usize == log.producer_count()
        && *cleaning == partition.snapshot_cleaning(wall_time)
        && present_segments.eq(segments.iter().cloned())
        && replicas.iter().all(is_replica_current)
}

fn is_own_replica_current(partition: &HostedPartition, log: &Log, shown: &ReplicaSnapshot) -> bool {
    let ReplicaSnapshot {
        synced,
        leader_appends,
        // These change only with a field of the partition.
        log_start: _,
        log_end: _,
        high_watermark: _,
        leader_epoch: _,
        epochs: _,
        in_sync: _,
        in_maximal_isr: _,
        state: _,
        log_problem: _,
        // These never change in a broker's report of itself.
        broker: _,
        from_files: _,
        size: _,
        caught_up_ms: _,
        leaves_isr_ms: _,
        is_stale_leader: _,
    } = shown;

    *synced == Some(log.recovery_point()) && *leader_appends == partition.leader_appends
}

fn is_other_replica_current(
    now: Time,
    partition: &HostedPartition,
    shown: &ReplicaSnapshot,
) -> bool {
    // Only a leader knows more of the others than the metadata says.
    let PartitionRole::Leader(leader) = &partition.role else {
        return true;
    };

    let follower = ReplicaSnapshot {
        in_sync: leader.isr().any(|id| id == shown.broker),
        ..snapshot_follower(now, shown.broker, leader)
    };
    follower == *shown
}

fn snapshot_open_transaction(open: klar_storage::OpenLogTransaction) -> OpenTransaction {
    OpenTransaction {
        producer_id: open.producer,
        producer_epoch: open.epoch,
        first: open.first,
        last_written: open.last_written,
    }
}

/// The ISR and its partition epoch. A leader learns of a change that it requested from the controller's response,
/// before its metadata has it, and acts on it at once.
fn newest_isr(partition: &HostedPartition, image: &PartitionImage) -> (i32, Vec<BrokerId>) {
    match &partition.role {
        PartitionRole::Leader(leader) if leader.partition_epoch() > image.partition_epoch => {
            (leader.partition_epoch(), leader.isr().collect())
        }
        _ => (image.partition_epoch, image.isr.clone()),
    }
}

/// All replicas in assignment order, with what this broker knows of its own replica and, as the leader, of the others.
fn snapshot_replicas(
    now: Time,
    me: BrokerId,
    partition: &HostedPartition,
    image: &PartitionImage,
    isr: &[BrokerId],
) -> Vec<ReplicaSnapshot> {
    let snapshot_replica = |broker: BrokerId| {
        if broker == me {
            return snapshot_own_replica(broker, partition, image);
        }
        match &partition.role {
            PartitionRole::Leader(leader) => snapshot_follower(now, broker, leader),
            _ => ReplicaSnapshot::unknown(broker),
        }
    };

    let replicas = image.replicas.iter().map(|&broker| ReplicaSnapshot {
        in_sync: isr.contains(&broker),
        ..snapshot_replica(broker)
    });
    replicas.collect()
}

fn snapshot_own_replica(
    me: BrokerId,
    partition: &HostedPartition,
    image: &PartitionImage,
) -> ReplicaSnapshot {
    let leads = image.leader == Some(me);
    let base = ReplicaSnapshot {
        leader_epoch: partition.leader_epoch,
        in_maximal_isr: partition.role.is_leader(),
        leader_appends: partition.leader_appends,
        log_problem: log_problem(partition).map(Arc::new),
        ..ReplicaSnapshot::unknown(me)
    };
    let Some(log) = &partition.log else {
        return ReplicaSnapshot {
            state: ReplicaState::Failed,
            ..base
        };
    };
    ReplicaSnapshot {
        log_start: log.log_start(),
        log_end: log.log_end(),
        high_watermark: partition.high_watermark,
        epochs: newest_epochs(log),
        synced: Some(log.recovery_point()),
        state: if leads {
            ReplicaState::Leader
        } else {
            ReplicaState::Follower
        },
        ..base
    }
}

fn log_problem(partition: &HostedPartition) -> Option<LogProblem> {
    let Some(log) = &partition.log else {
        let cause = partition.open_error.clone()?;
        return Some(LogProblem::Unusable { cause });
    };
    let description = log.problem_description()?;

    // A segment keeps its damaged ranges after their records have been deleted, and the description names those too.
    let damages = log.damaged_ranges();
    if damages.is_empty() || log.fault() == Some(LogFault::SyncFailed) {
        return Some(LogProblem::Unusable { cause: description });
    }
    let mut damages = damages.into_iter();
    let damage = damages.find(|damage| damage.below > log.log_start())?;
    Some(LogProblem::Damaged {
        offsets: damage.from..damage.below,
        cause: damage.cause,
    })
}

/// What a leader knows of a follower beyond the follower's own report.
fn snapshot_follower(now: Time, broker: BrokerId, leader: &PartitionLeader) -> ReplicaSnapshot {
    let unknown = ReplicaSnapshot::unknown(broker);
    let Some(facts) = leader.followers().find(|facts| facts.id == broker) else {
        return unknown;
    };
    ReplicaSnapshot {
        in_maximal_isr: facts.in_maximal_isr,
        caught_up_ms: caught_up_ms(now, &facts, leader.log_end()),
        leaves_isr_ms: facts.leaves_isr_at.map(|at| at.since_us(now) / 1_000),
        ..unknown
    }
}

fn caught_up_ms(now: Time, facts: &FollowerStatus, leader_end: Offset) -> Option<u64> {
    // In a new leader epoch an ISR member gets a full lag time for its first fetch. That grace period does not mean
    // that it has caught up.
    let caught_up = facts.log_end.and(facts.caught_up)?;
    Some(if facts.log_end == Some(leader_end) {
        0
    } else {
        now.since_us(caught_up) / 1_000
    })
}

fn newest_epochs(log: &Log) -> Vec<(LeaderEpoch, Offset)> {
    let starts = log.epochs().starts();
    starts[starts.len().saturating_sub(EPOCHS_SHOWN)..].to_vec()
}

fn snapshot_segment_state(state: SegmentState) -> SegmentSnapshot {
    SegmentSnapshot {
        base_offset: state.base_offset,
        end_offset: state.end_offset,
        bytes: state.bytes,
        index_entries: state.index_entries,
        index_bytes: state.index_bytes,
        time_index_entries: state.time_index_entries,
        time_index_bytes: state.time_index_bytes,
        max_timestamp_ms: state.max_timestamp_ms,
        active: state.active,
    }
}
