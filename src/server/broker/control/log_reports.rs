//! The descriptions of logs as BrokerHeartbeat carries them, in a tagged field that Apache Kafka does not have.

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex};
use klar_protocol::messages::broker_heartbeat::{EpochStart, ReplicaLog};
use klar_state::metadata::decide::{ReplicaLogReport, ReplicaLogReports};

pub(crate) fn encode_log_reports(reports: ReplicaLogReports) -> Vec<ReplicaLog> {
    let epoch_start = |(epoch, start): (LeaderEpoch, Offset)| EpochStart {
        epoch: epoch.0,
        start_offset: start.0,
    };
    let logs = reports
        .into_iter()
        .map(|((topic_id, index), log)| ReplicaLog {
            topic_id,
            partition_index: index.0,
            leader_epoch: log.leader_epoch.0,
            is_open: log.is_open,
            is_cut: log.is_cut,
            was_complete: log.was_complete,
            has_holes: log.has_holes,
            end_offset: log.end.0,
            epochs: log.epochs.into_iter().map(epoch_start).collect(),
        });
    logs.collect()
}

pub(crate) fn decode_log_reports(logs: Vec<ReplicaLog>) -> ReplicaLogReports {
    let epoch_start = |start: EpochStart| (LeaderEpoch(start.epoch), Offset(start.start_offset));
    let reports = logs.into_iter().map(|log| {
        let report = ReplicaLogReport {
            leader_epoch: LeaderEpoch(log.leader_epoch),
            is_open: log.is_open,
            is_cut: log.is_cut,
            was_complete: log.was_complete,
            has_holes: log.has_holes,
            end: Offset(log.end_offset),
            epochs: log.epochs.into_iter().map(epoch_start).collect(),
        };
        ((log.topic_id, PartitionIndex(log.partition_index)), report)
    });
    reports.collect()
}
