//! Changes of in-sync replicas: from a partition's leader to the controller and back (AlterPartition).
//!
//! All pending proposals go in one request. The controller needs no connection for its own partitions: its decisions
//! about them come back with the committed metadata. A missing answer counts as unknown, never as refused (E7).

use super::Replicas;
use super::partition::Role;
use super::roles::partition_of;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::peers::Purpose;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Time};
use klar_replica::{Attempt, Leaving, Outcome, Proposal};
use klar_wire::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData, TopicData,
};
use klar_wire::{ErrorCode, Reader};

/// The version with broker epochs (KIP-903).
const VERSION: i16 = 3;

impl Replicas {
    /// This broker is not the controller any more: the outcome of its own proposals is unknown.
    pub(crate) fn leave_local_alters(&mut self, now: Time) {
        let altering = std::mem::take(&mut self.local_alters);
        self.on_alter_lost(now, &altering);
    }

    /// Everything this controller wrote is applied, its own proposals with it.
    pub(crate) fn forget_local_alters(&mut self) {
        self.local_alters.clear();
    }

    /// Why this leader wanted a follower out of the in-sync replicas.
    pub(crate) fn why_leaving(&self, key: PartitionKey, id: BrokerId) -> Option<&Leaving> {
        self.leaving.get(&(key, id))
    }

    /// The in-sync replicas have changed, and the reasons are reported.
    pub(crate) fn forget_leaving(&mut self, key: PartitionKey) {
        self.leaving.retain(|(of, _), _| *of != key);
    }

    pub(crate) fn settle_proposal(
        &mut self,
        now: Time,
        key: PartitionKey,
        attempt: Attempt,
        outcome: Outcome,
    ) {
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        let Role::Leader(leader) = &mut partition.role else {
            return;
        };
        if leader.on_alter_outcome(now, attempt, outcome) {
            self.take_leaders_high_watermark(key);
        }
        self.touch(key);
        self.unshown.touch(key.0);
    }

    /// The controller answered.
    pub(crate) fn on_alter_answer(
        &mut self,
        now: Time,
        proposals: &[(PartitionKey, Attempt)],
        version: i16,
        mut body: Reader,
    ) {
        let Ok(answer) = AlterPartitionResponse::decode(&mut body, version) else {
            return self.on_alter_lost(now, proposals);
        };
        for (key, attempt) in proposals {
            let topic = answer.topics.iter().find(|topic| topic.topic_id == key.0);
            let partition =
                topic.and_then(|t| t.partitions.iter().find(|p| p.partition_index == key.1));
            let outcome = match (ErrorCode::answered(answer.error_code), partition) {
                (ErrorCode::None, None) => Outcome::Unknown,
                (ErrorCode::None, Some(partition)) => {
                    match ErrorCode::answered(partition.error_code) {
                        ErrorCode::None => Outcome::Accepted {
                            isr: partition.isr.iter().copied().map(BrokerId).collect(),
                            leader_epoch: LeaderEpoch(partition.leader_epoch),
                            partition_epoch: partition.partition_epoch,
                        },
                        error => Outcome::Refused(error),
                    }
                }
                (error, _) => Outcome::Refused(error),
            };
            self.settle_proposal(now, *key, *attempt, outcome);
        }
    }

    /// The controller did not answer.
    pub(crate) fn on_alter_lost(&mut self, now: Time, proposals: &[(PartitionKey, Attempt)]) {
        for (key, attempt) in proposals {
            self.settle_proposal(now, *key, *attempt, Outcome::Unknown);
        }
    }
}

/// Sends proposals to a controller on another broker.
pub(crate) fn send_alter_partition(
    node: &mut Node,
    now: Time,
    controller: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[(PartitionKey, Proposal)],
) {
    let request = request(node.config.id, epoch, proposals);
    let attempts = proposals.iter().map(|(key, p)| (*key, p.attempt)).collect();
    node.ask(
        now,
        controller,
        VERSION,
        Purpose::Alter(attempts),
        |writer| request.encode(writer, VERSION),
    );
}

fn request(
    me: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[(PartitionKey, Proposal)],
) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (key, proposal) in proposals {
        if topics.last().is_none_or(|topic| topic.topic_id != key.0) {
            topics.push(TopicData {
                topic_id: key.0,
                ..TopicData::default()
            });
        }
        let topic = topics.last_mut().expect("there is one by now");
        let member = |m: &klar_replica::IsrMember| BrokerState {
            broker_id: m.broker.0,
            broker_epoch: m.broker_epoch.0,
        };
        topic.partitions.push(PartitionData {
            partition_index: key.1,
            leader_epoch: proposal.leader_epoch.0,
            new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
            partition_epoch: proposal.partition_epoch,
            ..PartitionData::default()
        });
    }
    AlterPartitionRequest {
        broker_id: me.0,
        broker_epoch: epoch.0,
        topics,
    }
}
