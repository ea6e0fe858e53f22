//! What the lanes show of a failover: the partitions without a working leader, and who leads them next.

use klar_base::ids::BrokerId;
use klar_diagnosis::AvailabilityCheck;
use klar_model::{ClusterSnapshot, PartitionSnapshot};
use klar_query::replicas::{ReplicaDisplayRole, is_up};

use super::rows::{NoteUrgency, ReplicaRow};
use crate::context::ViewContext;

fn is_running(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.broker(id).is_some_and(|one| is_up(&one.state))
}

/// The replica that the controller will elect: the first of the assignment that is running and in sync.
fn next_leader(snapshot: &ClusterSnapshot, partition: &PartitionSnapshot) -> Option<BrokerId> {
    let mut assigned = partition.replicas.iter().map(|replica| replica.broker);
    assigned.find(|id| partition.isr.contains(id) && is_running(snapshot, *id))
}

/// The replica's part in a failover, as a note beside its lane.
pub fn note(
    view: &ViewContext<'_>,
    availability: &AvailabilityCheck,
    row: &ReplicaRow<'_>,
) -> Option<(String, NoteUrgency)> {
    let (partition, broker) = (row.partition, Some(row.replica.broker));
    let fault = view.state.fault_cards.fault();
    if !view.profile().knows_events
        || partition.leader.is_none()
        || row.role == ReplicaDisplayRole::Failed
    {
        return None;
    }
    if !availability.is_offline(partition) {
        // A leader that refuses writes has something more urgent to report.
        let accepts_writes = row.role == ReplicaDisplayRole::Leader && !row.is_under_min_isr();
        let is_new =
            accepts_writes && fault?.successor(row.topic_name(), partition.index) == broker;
        return is_new.then(|| ("new leader".to_owned(), NoteUrgency::Good));
    }
    let can_elect = !fault.is_some_and(|fault| fault.lacks_quorum());
    let (text, urgency) = if partition.leader == broker {
        ("no leader", NoteUrgency::Bad)
    } else if can_elect && next_leader(view.snapshot, partition) == broker {
        ("next leader", NoteUrgency::Hint)
    } else if row.role == ReplicaDisplayRole::InSync {
        ("in sync", NoteUrgency::Info)
    } else {
        return None;
    };
    Some((text.to_owned(), urgency))
}
