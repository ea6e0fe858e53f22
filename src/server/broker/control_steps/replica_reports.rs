//! Reports ISR proposals and lost replicas to the controller, or decides on them if this broker is the controller.

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_replica::{IsrProposal, IsrProposalOutcome};
use klar_state::metadata::LeaderRecovery;
use klar_state::metadata::decide::{self, ProposedIsr};

use super::controller::{handle_lost_replica, write_metadata_records};
use crate::partition_key::PartitionKey;
use crate::replicas::lost::send_assign_replicas;
use crate::replicas::proposals::send_alter_partition;
use crate::state::Broker;

/// Sends the pending ISR proposals. The channel must be free.
pub(super) fn send_isr_proposals(broker: &mut Broker, now: Time, controller: BrokerId) {
    let Some(epoch) = broker
        .node
        .epoch
        .filter(|_| !broker.replicas.proposals.is_empty())
    else {
        return;
    };
    let proposals = std::mem::take(&mut broker.replicas.proposals);
    if controller == broker.node.config.id {
        for (key, proposal) in proposals {
            propose_isr_locally(broker, now, key, &proposal);
        }
        return;
    }
    send_alter_partition(&mut broker.node, now, controller, epoch, &proposals);
}

fn propose_isr_locally(broker: &mut Broker, now: Time, key: PartitionKey, proposal: &IsrProposal) {
    let members = proposal.isr.iter();
    let proposed = ProposedIsr {
        topic: key.0,
        index: PartitionIndex(key.1),
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: members.map(|m| (m.broker, m.broker_epoch)).collect(),
        recovery: LeaderRecovery::Recovered,
    };
    let attempt = proposal.id;
    let decided = decide::alter_partition(
        broker.control.decision_inputs(&broker.node),
        broker.node.config.id,
        &proposed,
    );
    let outcome = match decided {
        Ok(altered) if altered.records.is_empty() => IsrProposalOutcome::Accepted {
            isr: altered.partition.isr,
            leader_epoch: altered.partition.leader_epoch,
            partition_epoch: altered.partition.partition_epoch,
        },
        Ok(altered) => {
            let written =
                write_metadata_records(broker, now, &altered.records, "requested by its leader");
            broker.wrote_metadata = false;
            match written {
                Ok(()) => {
                    // The outcome arrives through the metadata, unless the controller changes.
                    broker.replicas.local_proposals.push((key, attempt));
                    return;
                }
                Err(_) => IsrProposalOutcome::Unknown,
            }
        }
        Err(refusal) => {
            IsrProposalOutcome::Rejected(crate::control::error_codes::metadata_error_code(&refusal))
        }
    };
    broker
        .replicas
        .apply_isr_proposal_outcome(now, key, attempt, outcome);
}

/// Reports lost replicas to the controller. The channel must be free.
pub(super) fn send_lost_replicas(broker: &mut Broker, now: Time, controller: BrokerId) {
    let Some(epoch) = broker.node.epoch else {
        return;
    };
    let keys = broker.replicas.take_due_lost(now);
    if keys.is_empty() {
        return;
    }
    let me = broker.node.config.id;
    if controller == me {
        for (topic, index) in keys.iter().copied() {
            // The metadata will show the outcome. If it does not, the controller is asked again.
            let _ = handle_lost_replica(broker, now, me, (topic, PartitionIndex(index)));
            broker.wrote_metadata = false;
        }
        return broker.replicas.on_lost_replicas_reported(now, &keys);
    }
    send_assign_replicas(&mut broker.node, now, controller, epoch, keys);
}
