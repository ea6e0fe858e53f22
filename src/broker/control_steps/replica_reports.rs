//! Reports ISR proposals and lost replicas to the controller, or decides on them if this broker is the controller.

use super::controller::{commit, decide_lost};
use crate::partition_key::PartitionKey;
use crate::replicas::lost::send_assign_replicas;
use crate::replicas::proposals::send_alter_partition;
use crate::state::Broker;
use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_replica::{Outcome, Proposal};
use klar_state::metadata::LeaderRecovery;
use klar_state::metadata::decide::{self, NewIsr};

/// Sends the proposals there are. The lane is free.
pub(super) fn send_proposals(broker: &mut Broker, now: Time, controller: BrokerId) {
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
            propose_to_itself(broker, now, key, &proposal);
        }
        return;
    }
    send_alter_partition(&mut broker.node, now, controller, epoch, &proposals);
}

fn propose_to_itself(broker: &mut Broker, now: Time, key: PartitionKey, proposal: &Proposal) {
    let members = proposal.isr.iter();
    let asked = NewIsr {
        topic: key.0,
        index: PartitionIndex(key.1),
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: members.map(|m| (m.broker, m.broker_epoch)).collect(),
        recovery: LeaderRecovery::Recovered,
    };
    let attempt = proposal.attempt;
    let decided = decide::alter_partition(
        broker.control.facts(&broker.node),
        broker.node.config.id,
        &asked,
    );
    let outcome = match decided {
        Ok(altered) if altered.records.is_empty() => Outcome::Accepted {
            isr: altered.partition.isr,
            leader_epoch: altered.partition.leader_epoch,
            partition_epoch: altered.partition.partition_epoch,
        },
        Ok(altered) => {
            let written = commit(broker, now, &altered.records, "its leader asked for it");
            broker.committed = false;
            match written {
                Ok(()) => {
                    // The metadata shows the outcome, unless another controller comes.
                    broker.replicas.local_alters.push((key, attempt));
                    return;
                }
                Err(_) => Outcome::Unknown,
            }
        }
        Err(refusal) => Outcome::Refused(crate::control::error_codes::refusal_code(&refusal)),
    };
    broker.replicas.settle_proposal(now, key, attempt, outcome);
}

/// Reports lost replicas to the controller. The lane must be free.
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
            let _ = decide_lost(broker, now, me, (topic, PartitionIndex(index)));
            broker.committed = false;
        }
        return broker.replicas.on_lost_told(now, &keys);
    }
    send_assign_replicas(&mut broker.node, now, controller, epoch, keys);
}
