//! ISR changes: from a partition's leader to the controller and back (AlterPartition).
//!
//! All pending proposals go in one request. The controller needs no connection for its own partitions; the results come
//! back with the committed metadata. A missing response counts as an unknown outcome, never as a rejection (E7).

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Time};
use klar_protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData, TopicData,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_replica::{IsrProposal, IsrProposalId, IsrProposalOutcome, IsrRemovalReason};

use super::ReplicaManager;
use super::partition::PartitionRole;
use super::roles::find_partition_mut;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::peers::PeerRequestPurpose;

/// The version with broker epochs (KIP-903).
const VERSION: i16 = 3;

impl ReplicaManager {
    /// Marks the outcome of this broker's own proposals as unknown, after it has stopped being the controller.
    pub(crate) fn abandon_local_isr_proposals(&mut self, now: Time) {
        let proposals = std::mem::take(&mut self.local_proposals);
        self.on_alter_partition_failed(now, &proposals);
    }

    /// Call it when everything this controller wrote is applied, including its own proposals.
    pub(crate) fn clear_local_isr_proposals(&mut self) {
        self.local_proposals.clear();
    }

    /// Why this leader proposed to remove a follower from the ISR.
    pub(crate) fn proposed_removal_reason(
        &self,
        key: PartitionKey,
        id: BrokerId,
    ) -> Option<&IsrRemovalReason> {
        self.isr_removal_reasons.get(&(key, id))
    }

    /// Call it when an ISR change and its reasons have been reported.
    pub(crate) fn clear_removal_reasons(&mut self, key: PartitionKey) {
        self.isr_removal_reasons
            .retain(|(reason_key, _), _| *reason_key != key);
    }

    pub(crate) fn apply_isr_proposal_outcome(
        &mut self,
        now: Time,
        key: PartitionKey,
        attempt: IsrProposalId,
        outcome: IsrProposalOutcome,
    ) {
        let Some(partition) = find_partition_mut(&mut self.topics, key) else {
            return;
        };
        let PartitionRole::Leader(leader) = &mut partition.role else {
            return;
        };
        if leader.on_proposal_outcome(now, attempt, outcome) {
            self.on_high_watermark_advanced(key);
        }
        self.touch_partition(key);
        self.snapshot_changes.mark_topic_changed(key.0);
    }

    pub(crate) fn on_alter_partition_response(
        &mut self,
        now: Time,
        proposals: &[(PartitionKey, IsrProposalId)],
        version: i16,
        mut body: WireReader,
    ) {
        let Ok(response) = AlterPartitionResponse::decode(&mut body, version) else {
            return self.on_alter_partition_failed(now, proposals);
        };
        for (key, attempt) in proposals {
            let topic = response.topics.iter().find(|topic| topic.topic_id == key.0);
            let partition =
                topic.and_then(|t| t.partitions.iter().find(|p| p.partition_index == key.1));
            let outcome = match (
                ErrorCode::from_code_or_unknown(response.error_code),
                partition,
            ) {
                (ErrorCode::None, None) => IsrProposalOutcome::Unknown,
                (ErrorCode::None, Some(partition)) => {
                    match ErrorCode::from_code_or_unknown(partition.error_code) {
                        ErrorCode::None => IsrProposalOutcome::Accepted {
                            isr: partition.isr.iter().copied().map(BrokerId).collect(),
                            leader_epoch: LeaderEpoch(partition.leader_epoch),
                            partition_epoch: partition.partition_epoch,
                        },
                        error => IsrProposalOutcome::Rejected(error),
                    }
                }
                (error, _) => IsrProposalOutcome::Rejected(error),
            };
            self.apply_isr_proposal_outcome(now, *key, *attempt, outcome);
        }
    }

    /// Handles an AlterPartition request that got no response.
    pub(crate) fn on_alter_partition_failed(
        &mut self,
        now: Time,
        proposals: &[(PartitionKey, IsrProposalId)],
    ) {
        for (key, attempt) in proposals {
            self.apply_isr_proposal_outcome(now, *key, *attempt, IsrProposalOutcome::Unknown);
        }
    }
}

/// Sends proposals to a controller on another broker.
pub(crate) fn send_alter_partition(
    node: &mut BrokerNode,
    now: Time,
    controller: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[(PartitionKey, IsrProposal)],
) {
    let request = alter_partition_request(node.config.id, epoch, proposals);
    let attempts = proposals.iter().map(|(key, p)| (*key, p.id)).collect();
    node.send_peer_request(
        now,
        controller,
        VERSION,
        PeerRequestPurpose::AlterPartition(attempts),
        |writer| request.encode(writer, VERSION),
    );
}

fn alter_partition_request(
    me: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[(PartitionKey, IsrProposal)],
) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (key, proposal) in proposals {
        if topics.last().is_none_or(|topic| topic.topic_id != key.0) {
            topics.push(TopicData {
                topic_id: key.0,
                ..TopicData::default()
            });
        }
        let topic = topics.last_mut().expect("a topic was just pushed");
        let member = |m: &klar_replica::ProposedIsrMember| BrokerState {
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
