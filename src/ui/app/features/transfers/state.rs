//! Which status lines the user has dismissed.

use std::collections::BTreeSet;

use klar_model::ClusterSnapshot;

use crate::context::state::UiState;

#[derive(Debug, Clone, Default)]
pub struct DismissedTransfers {
    pub ids: BTreeSet<u64>,
}

/// Forgets the transfers that the cluster has forgotten.
pub fn observe(state: &mut UiState, snapshot: &ClusterSnapshot) {
    let has_transfer = |id: &u64| snapshot.transfers.iter().any(|transfer| transfer.id == *id);
    state
        .features
        .get_mut::<DismissedTransfers>()
        .ids
        .retain(has_transfer);
}
