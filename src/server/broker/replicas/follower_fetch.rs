//! Applies the leaders' fetch responses to the logs of this broker's followers.
//!
//! The checkpoint is lowered before a log is truncated, because no checkpoint may claim that anything after the
//! truncation point is synced.

use bytes::Bytes;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Time};
use klar_base::wall_clock::WallTime;
use klar_model::EventKind;
use klar_protocol::messages::fetch::FetchResponse;
use klar_replica::{
    FetchedPartition, LogTruncation, PartitionFollower, ReplicaLogView, ReplicationStep,
};
use klar_storage::{Disk, Log, StorageError};

use super::ReplicaManager;
use super::partition::{PartitionRole, checkpoint_log_name};
use super::roles::find_partition_mut;
use crate::effect::{BrokerEffect, PeerChannel};
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::peers::PeerResponse;

impl ReplicaManager {
    /// Handles a leader's response to a follower fetch.
    pub(crate) fn on_replica_fetch_response(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        from: BrokerId,
        mut reply: PeerResponse,
    ) {
        let response = FetchResponse::decode(&mut reply.body, reply.version);
        let Ok(response) = response else {
            let (to, channel) = (from, PeerChannel::Replica);
            node.effects.push(BrokerEffect::Disconnect { to, channel });
            return self.on_replica_fetch_failed(now, from);
        };
        let Some(fetcher) = self.fetchers.get_mut(&from) else {
            return;
        };
        // The fetcher itself retries after a top-level error.
        let fetched = fetcher.on_response(now, response).unwrap_or_default();
        for partition_data in fetched {
            self.apply_fetched_partition(node, now, from, partition_data);
        }
    }

    /// Handles the loss of the connection to a leader.
    pub(crate) fn on_replica_fetch_failed(&mut self, now: Time, leader: BrokerId) {
        if let Some(fetcher) = self.fetchers.get_mut(&leader) {
            fetcher.on_lost(now);
        }
    }

    /// Lowers the checkpoint on disk to what a step leaves of the log.
    fn lower_checkpoint_for_step(
        &mut self,
        node: &mut BrokerNode,
        key: PartitionKey,
        step: &ReplicationStep,
    ) -> Result<(), StorageError> {
        let to = match step {
            ReplicationStep::Truncate(truncation) | ReplicationStep::Restart(truncation) => {
                truncation.to
            }
            ReplicationStep::RestartAndAppend(base, _) => *base,
            ReplicationStep::Append(_)
            | ReplicationStep::UpdateHighWatermark
            | ReplicationStep::Ignore => return Ok(()),
        };
        let Some(topic) = self.topics.get(&key.0) else {
            return Ok(());
        };
        let name = checkpoint_log_name(&topic.name, key.1, key.0);
        let log = topic.partition(key.1).and_then(|p| p.log.as_ref());
        let end = log.map_or(Offset::ZERO, |log| log.whole_segments_end(to));
        node.dir.lower_recovery_point(&mut *node.disk, &name, end)
    }

    /// Applies a leader's response for one partition.
    fn apply_fetched_partition(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        from: BrokerId,
        partition_data: FetchedPartition,
    ) {
        let key: PartitionKey = (partition_data.key.0, partition_data.key.1.0);
        let Some(partition) = find_partition_mut(&mut self.topics, key) else {
            return;
        };
        let (PartitionRole::Follower(follower), Some(log)) =
            (&mut partition.role, &mut partition.log)
        else {
            return;
        };
        if follower.leader() != from {
            return;
        }
        let (log_end, log_bytes) = (log.log_end(), log.bytes());
        let step = follower.on_response(
            now,
            &partition_data.position,
            &partition_data.reply,
            partition_data.records,
            ReplicaLogView::from(&*log),
        );
        if step == ReplicationStep::Ignore {
            return self.touch_partition(key);
        }
        let changed = step != ReplicationStep::UpdateHighWatermark;
        let truncation = match &step {
            ReplicationStep::Truncate(truncation) | ReplicationStep::Restart(truncation) => {
                Some(*truncation)
            }
            _ => None,
        };
        let lowered = self.lower_checkpoint_for_step(node, key, &step);
        let Some(partition) = find_partition_mut(&mut self.topics, key) else {
            return;
        };
        let (PartitionRole::Follower(follower), Some(log)) =
            (&mut partition.role, &mut partition.log)
        else {
            return;
        };
        let wall_time = node.wall_time(now);
        let (disk, epoch) = (&mut *node.disk, follower.leader_epoch());
        let done = lowered.map_err(|error| error.to_string());
        let done = done.and_then(|()| execute_and_follow(step, follower, log, disk, wall_time));
        let changed = changed || log.bytes() < log_bytes;
        let truncation = truncation.filter(|_| done.is_ok());
        if let Err(why) = done {
            follower.on_step_failed(now, why, ReplicaLogView::from(&*log));
        }
        let (start, end) = (log.log_start(), log.log_end());
        let high_watermark = follower.high_watermark().max(start).min(end);
        let before = std::mem::replace(&mut partition.high_watermark, high_watermark);
        log.on_replicated(high_watermark);
        if changed {
            self.schedule_sync(now, key);
            self.report_log_events(node, now, key);
        }
        if high_watermark > before {
            self.on_high_watermark_advanced(key);
        }
        if let Some(truncation) = truncation {
            self.report_truncation(node, key, log_end, truncation, (from, epoch));
        }
        self.snapshot_changes.mark_topic_changed(key.0);
        self.touch_partition(key);
    }

    fn report_truncation(
        &mut self,
        node: &mut BrokerNode,
        key: PartitionKey,
        log_end: Offset,
        truncation: LogTruncation,
        (leader, epoch): (BrokerId, LeaderEpoch),
    ) {
        let cause = if truncation.to < log_end {
            format!("it diverged from broker {leader}, the leader in epoch {epoch}")
        } else {
            format!("the log of its leader, broker {leader}, starts there")
        };
        let Some(topic) = self.topics.get(&key.0) else {
            return;
        };
        node.emit_event(EventKind::LogTruncated {
            topic: topic.name.to_string(),
            partition: PartitionIndex(key.1),
            from: log_end,
            to: truncation.to,
            below_high_watermark: truncation.below_high_watermark,
            cause,
        });
    }
}

/// Executes a follower's step, and then adopts the leader's log start.
fn execute_and_follow(
    step: ReplicationStep,
    follower: &mut PartitionFollower,
    log: &mut Log,
    disk: &mut dyn Disk,
    now: WallTime,
) -> Result<(), String> {
    // After a failed append the log still agrees with the leader's, and on a full disk only deleting makes room.
    let is_append = matches!(step, ReplicationStep::Append(_));
    let executed = execute_follower_step(step, log, disk, now, follower.leader_epoch());
    if executed.is_err() && !is_append {
        return executed;
    }

    let start = follower.on_step_done(ReplicaLogView::from(&*log));
    let followed = start.map_or(Ok(()), |start| {
        follow_leader_log_start(log, disk, now, start)
    });
    executed.and(followed)
}

/// Executes a follower's step on its log.
fn execute_follower_step(
    step: ReplicationStep,
    log: &mut Log,
    disk: &mut dyn Disk,
    now: WallTime,
    epoch: LeaderEpoch,
) -> Result<(), String> {
    match step {
        ReplicationStep::Ignore | ReplicationStep::UpdateHighWatermark => Ok(()),
        ReplicationStep::Append(records) => append_fetched(log, disk, now, &records, epoch),
        ReplicationStep::RestartAndAppend(base, records) => {
            let begun = log.restart_at(disk, base);
            begun.map_err(|error| error.to_string())?;
            append_fetched(log, disk, now, &records, epoch)
        }
        ReplicationStep::Truncate(truncation) => log
            .truncate_to(disk, now, truncation.to)
            .map(|_| ())
            .map_err(|error| error.to_string()),
        ReplicationStep::Restart(truncation) => log
            .restart_at(disk, truncation.to)
            .map_err(|error| error.to_string()),
    }
}

/// Advances the log start to the leader's. Segments that cannot be deleted at once are left to the next retention
/// check.
fn follow_leader_log_start(
    log: &mut Log,
    disk: &mut dyn Disk,
    now: WallTime,
    start: Offset,
) -> Result<(), String> {
    let moved = log.set_log_start(disk, start);
    moved.map_err(|error| error.to_string())?;
    let _ = log.apply_retention(disk, now, start);
    Ok(())
}

fn append_fetched(
    log: &mut Log,
    disk: &mut dyn Disk,
    now: WallTime,
    records: &Bytes,
    epoch: LeaderEpoch,
) -> Result<(), String> {
    log.append_as_follower(disk, now, records, epoch)
        .map(|_| ())
        .map_err(|error| error.to_string())
}
