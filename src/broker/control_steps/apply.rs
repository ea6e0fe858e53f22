//! Applies committed metadata to the image, and then to this broker's partitions and groups.
//!
//! The whole step reaches the image before any log changes, so that a topic that was deleted and created again is never mistaken
//! for the old one.

use super::quorum_log::on_metadata_log_changed;
use super::registration::after_registrations;
use super::snapshots::apply_snapshot;
use super::telling::tell_record;
use crate::control::consequences::Consequences;
use crate::control::telling::Telling;
use crate::node::STOPS_ITSELF;
use crate::partition_key::PartitionKey;
use crate::responses::{answer_committed, leave_unsynced};
use crate::state::Broker;
use klar_base::ids::{Offset, Time};
use klar_state::metadata::Record;

/// Applies what is committed and synced here.
pub(crate) fn apply_committed(broker: &mut Broker, now: Time) {
    let Some(end) = broker.control.committed_end(&broker.node) else {
        return;
    };
    let from = broker.control.applied;
    broker.control.polls_due = true;
    if end >= broker.control.metadata_log.log().log_end() {
        broker.replicas.forget_local_alters();
    }
    match &broker.control.snapshot {
        Some((id, _)) if id.end > end => return,
        Some(_) => {
            apply_snapshot(broker, now, end);
            return answer_committed(broker);
        }
        None if from >= end => return,
        None => {}
    }
    let mut records = Vec::new();
    let read =
        broker
            .control
            .metadata_log
            .replay(&mut *broker.node.disk, from, end, |offset, record| {
                records.push((offset, record.clone()));
            });
    match read {
        Ok(bytes) => broker
            .control
            .metadata_log
            .snapshots
            .note_applied(now, bytes),
        Err((offset, error)) => {
            panic!("{STOPS_ITSELF}committed metadata cannot be read at {offset}: {error}")
        }
    }
    broker.control.metadata_log.forget_recalled();
    broker.control.applied = end;
    apply_records(broker, now, records);
    answer_committed(broker);
}

/// A sync of the metadata log is over.
pub(crate) fn on_metadata_synced(broker: &mut Broker, now: Time, result: &Result<(), String>) {
    let synced = result.is_ok();
    match result {
        Ok(()) => {
            let upto = broker.control.metadata_log.log().recovery_point();
            broker.replicas.flushes.unsynced_metadata.on_synced(upto);
        }
        Err(cause) => {
            let node = &mut broker.node;
            broker.replicas.refuse_unsynced_partitions(node, now, cause);
            broker.control.give_up_control(&broker.node, now);
        }
    }
    on_metadata_log_changed(broker, now);
    apply_committed(broker, now);
    answer_committed(broker);
    let recovery_point = broker.control.metadata_log.log().recovery_point();
    broker
        .replicas
        .deletions
        .delete_what_is_synced(&mut broker.node, recovery_point);
    if !synced {
        leave_unsynced(broker, now);
    }
}

fn apply_records(broker: &mut Broker, now: Time, records: Vec<(Offset, Record)>) {
    let mut telling = Telling::default();
    let mut todo = Consequences::default();
    let synced = broker.control.synced_metadata(&broker.node);
    for (offset, record) in records {
        let cause = broker.control.cause_of(offset);
        if offset >= synced {
            let flushes = &mut broker.replicas.flushes;
            flushes.unsynced_metadata.note(offset, &record);
        }
        if let Some(cause) = &cause {
            broker.node.note_config_change(&record, cause);
        }
        tell_record(broker, now, offset, &record, cause.as_deref(), &mut telling);
        if let Record::RemoveTopic { id } = &record
            && let Some(topic) = broker.node.image.topic(*id)
        {
            let name = topic.name.clone();
            todo.removed.push((*id, name, cause.clone()));
        }
        broker.node.image.apply(&record);
        todo.note(record, cause);
    }
    carry_out(broker, now, todo);
    broker.node.end_telling(telling);
}

/// Does on this broker what follows from metadata that was just applied to the image.
pub(crate) fn carry_out(broker: &mut Broker, now: Time, todo: Consequences) {
    if broker.control.is_lone {
        // Nobody else could have registered under its number.
        let own = broker.node.image.broker(broker.node.config.id);
        broker.node.epoch = own.map(|own| own.epoch);
    }
    for (id, name, cause) in todo.removed {
        let log_end = broker.control.metadata_log.log().log_end();
        let unsynced = broker
            .control
            .metadata_may_be_lost(&broker.node)
            .then_some(log_end);
        let node = &mut broker.node;
        broker.replicas.forget_replicas(id);
        broker
            .replicas
            .remove_topic(node, (id, &name), cause.as_deref(), unsynced);
        broker.groups.forget_topic(&name);
    }
    for id in todo.topics {
        if !broker.replicas.topics.contains_key(&id) {
            broker.replicas.add_topic(&broker.node, id);
        }
    }
    for key in todo.partitions {
        free_dir(broker, key);
        broker.replicas.align_partition(&mut broker.node, now, key);
    }
    for resource in &todo.settings {
        broker.replicas.apply_settings(&broker.node, now, resource);
    }
    broker
        .replicas
        .cleaner
        .apply_cleaner_backoff(&broker.node, now);
    if todo.brokers {
        broker.replicas.tell_leaders_of_brokers(&broker.node, now);
        after_registrations(broker, now);
    }
    for (id, (added, cause)) in todo.grown {
        broker
            .replicas
            .note_growth(&mut broker.node, id, added, &cause);
    }
    broker.shown.broker = None;
    broker.changed += 1;
}

/// Makes room for a new partition where a deleted one of the same name waits for its sync.
fn free_dir(broker: &mut Broker, key: PartitionKey) {
    let log = broker.control.metadata_log.log_mut();
    if broker.replicas.deletions.awaits_dir(&broker.node, key)
        && log.sync_now(&mut *broker.node.disk).is_ok()
    {
        let recovery_point = broker.control.metadata_log.log().recovery_point();
        broker
            .replicas
            .deletions
            .delete_what_is_synced(&mut broker.node, recovery_point);
    }
}
