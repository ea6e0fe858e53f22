//! A dialog's plan for moving replicas. It stays as it is while the user reads it, unless the brokers in use change.

use klar_base::ids::BrokerId;
use klar_model::ClusterSnapshot;

/// The plan, and the brokers that were in use when it was made.
pub struct StablePlan<Plan>(Option<(Vec<BrokerId>, Plan)>);

impl<Plan> Default for StablePlan<Plan> {
    fn default() -> Self {
        StablePlan(None)
    }
}

impl<Plan> StablePlan<Plan> {
    pub fn get_or_make(
        &mut self,
        snapshot: &ClusterSnapshot,
        make: fn(&ClusterSnapshot) -> Plan,
    ) -> &Plan {
        let in_use = snapshot.brokers.iter().filter(|broker| broker.is_in_use());
        let in_use: Vec<BrokerId> = in_use.map(|broker| broker.id).collect();
        self.0.take_if(|(brokers, _)| *brokers != in_use);
        &self.0.get_or_insert_with(|| (in_use, make(snapshot))).1
    }
}
