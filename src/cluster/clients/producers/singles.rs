//! The client that sends single records: what they wait for, and whether they were written.

use std::collections::BTreeMap;

use klar_base::ids::{KeyHash, Offset, PartitionIndex, Time};
use klar_client::{ClientError, DeliveryReport, DeliveryWaitReason, Producer, SendId};
use klar_model::{
    Acks, CommandId, CommandSuccess, Failure, MAX_WAITING_SENDS, MAY_HAVE_BEEN_WRITTEN,
    ProducerSettings, WaitingSend,
};

use super::explained;
use crate::clients::as_user::ActingUser;
use crate::command_result::CommandResult;

const CHECK_THE_TOPIC: &str = "Look for it in the topic before you send it again.";

/// A client that sends records one by one.
pub(super) struct SingleRecordProducer {
    pub number: u64,
    pub settings: ProducerSettings,
    pub key_hash: KeyHash,
    pub user: ActingUser,
    pub machine: Producer,
    pub waiting: BTreeMap<SendId, UndeliveredRecord>,
    /// The oldest of `waiting`, as snapshots show them.
    pub listed: Vec<WaitingSend>,
}

pub(super) struct UndeliveredRecord {
    pub command: CommandId,
    pub topic: String,
    pub fingerprint: u32,
}

impl SingleRecordProducer {
    /// Completes the commands whose records have a delivery report. Returns whether the snapshot has changed.
    pub fn step(&mut self, results: &mut Vec<CommandResult>) -> bool {
        let mut has_changed = false;
        while let Some((delivery, is_uncertain)) = self.machine.poll_delivery_with_uncertainty() {
            has_changed = true;
            // An idempotent producer's retry cannot add a second copy.
            let is_uncertain =
                is_uncertain && (delivery.outcome.is_err() || !self.settings.idempotence);
            for (index, sent) in (0..).zip(&delivery.records) {
                if let Some(UndeliveredRecord { command: id, .. }) = self.waiting.remove(sent) {
                    let result =
                        delivery_result(&delivery, index, self.settings.acks, is_uncertain);
                    results.push(explained(&self.user, CommandResult { id, result }));
                }
            }
            // The client lives on, and would create the topic again with its next metadata request after a deletion.
            self.machine.invalidate_metadata(&delivery.topic);
        }

        let oldest = self.waiting.iter().take(MAX_WAITING_SENDS);
        let listed = Vec::from_iter(oldest.filter_map(|(sent, record)| {
            let reason = waiting_reason(&record.topic, self.machine.obstacle(*sent)?);
            Some(WaitingSend::new(record.fingerprint, reason))
        }));
        has_changed |= listed != self.listed;
        self.listed = listed;
        has_changed
    }

    /// Cancels the oldest record with this fingerprint, and fails its command. Returns `None` if none waits here.
    pub fn cancel(&mut self, now: Time, fingerprint: u32) -> Option<Vec<CommandResult>> {
        let mut waiting = self.waiting.iter();
        let (sent, _) = waiting.find(|(_, record)| record.fingerprint == fingerprint)?;
        let cancelled = self.machine.cancel(now, *sent)?;

        let mut results = Vec::new();
        for sent in &cancelled.records {
            let Some(UndeliveredRecord { command, topic, .. }) = self.waiting.remove(sent) else {
                continue;
            };
            let failure = match cancelled.uncertain_partition {
                None => Failure::new("CANCELLED", format!("Nothing was written to {topic}"), ""),
                Some(partition) => {
                    let what = format!("{}, or may still be", uncertainty(&topic, partition));
                    Failure::new("CANCELLED", what, CHECK_THE_TOPIC)
                }
            };
            self.machine.invalidate_metadata(&topic);
            results.push(CommandResult::failed(command, failure));
        }
        Some(results)
    }
}

fn waiting_reason(topic: &str, obstacle: DeliveryWaitReason) -> String {
    match obstacle {
        DeliveryWaitReason::Metadata => {
            format!("Waiting for a broker to list the partitions of {topic}.")
        }
        DeliveryWaitReason::NoLeader(partition) => {
            format!("Waiting for {topic}-{partition} to get a leader.")
        }
        DeliveryWaitReason::Retrying(partition, error) => {
            format!("Retrying {topic}-{partition}. The last attempt failed: {error}.")
        }
        DeliveryWaitReason::ProducerId => "Waiting for a producer id.".to_owned(),
        DeliveryWaitReason::Queued(partition, broker) => {
            format!("Waiting for broker {broker}, the leader of {topic}-{partition}.")
        }
        DeliveryWaitReason::Acknowledgement(partition, broker) => {
            format!("Waiting for broker {broker} to acknowledge the write to {topic}-{partition}.")
        }
    }
}

fn uncertainty(topic: &str, partition: PartitionIndex) -> String {
    format!("The record {MAY_HAVE_BEEN_WRITTEN} to {topic}-{partition}")
}

/// `is_uncertain` means that an attempt without a response may have left a copy in the log.
fn delivery_result(
    delivery: &DeliveryReport,
    index: i64,
    acks: Acks,
    is_uncertain: bool,
) -> Result<CommandSuccess, Failure> {
    let topic = &delivery.topic;
    let first = *delivery.outcome.as_ref().map_err(|error| {
        let mut failure = error.to_failure();
        let what = failure.what.trim_end_matches('.');
        if let Some(partition) = delivery.partition.filter(|_| is_uncertain) {
            failure.what = format!("{what}. {}", uncertainty(topic, partition));
            failure.what_to_do = format!("{CHECK_THE_TOPIC} {}", failure.what_to_do);
        } else if matches!(error, ClientError::TimedOut { .. }) {
            failure.what = format!("{what}. Nothing was written to {topic}");
        }
        failure
    })?;

    let mut produced = None;
    let mut sentence = match delivery.partition {
        None => "Sent.".to_owned(),
        Some(partition) if first == Offset::NONE && acks != Acks::None => {
            format!("Written to {topic}-{partition}. The broker did not report the offset.")
        }
        Some(partition) if first == Offset::NONE => {
            format!("Sent to {topic}-{partition}. With acks=0 there is no acknowledgement.")
        }
        Some(partition) => {
            let offset = first + index;
            produced = Some((topic.clone(), partition, offset));
            format!("Written to {topic}-{partition} at offset {offset}.")
        }
    };
    if is_uncertain {
        sentence += " It was retried without idempotence, so it may be there twice.";
    }
    Ok(CommandSuccess {
        sentence,
        produced,
        ..CommandSuccess::default()
    })
}
