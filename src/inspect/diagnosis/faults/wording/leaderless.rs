//! The sentences of a fault's report that say why a partition got no new leader.

use klar_model::NamedPartition;

use super::FaultWording;
use crate::faults::phrases::{UNCLEAN_ELECTION_KEY, brokers, join_sentences};

impl FaultWording<'_> {
    /// Why some partitions have no leader.
    pub(super) fn no_successor(&self) -> String {
        let sentence = |places: Vec<&NamedPartition>, lack: &str| {
            let names = self.leading_partition_names(&places);
            match places.len() {
                0 => String::new(),
                1 if self.untracked_partitions == 0 => {
                    format!("{names} has {lack}, so it is offline.")
                }
                _ => format!("{names} have {lack}, so they are offline."),
            }
        };
        let (single, replicated) = self.leaderless_by_replicas();
        join_sentences([
            sentence(single, "no copy on another broker"),
            sentence(replicated, "no other replica in sync"),
        ])
    }

    /// Explains what the leaderless partitions wait for.
    pub(super) fn explain_no_successor(&self) -> Vec<String> {
        let mut why = Vec::new();
        let (single, replicated) = self.leaderless_by_replicas();
        if !single.is_empty() {
            why.push(format!(
                "A topic gets one replica unless whoever creates it asks for more. Its partitions on {} are offline until that broker is back.",
                brokers(&self.brokers)
            ));
        }
        if !replicated.is_empty() {
            why.push(format!(
                "No other replica was in sync. Electing one that may lack records requires {UNCLEAN_ELECTION_KEY}."
            ));
        }
        let mut internal = self.outages.iter().filter(|(_, outage)| outage.internal);
        let offline = internal.find(|(_, one)| one.had_single_replica && one.leader.is_none());
        why.extend(offline.map(|((topic, _), _)| {
            format!(
                "{topic} has only one replica, so the clients that it coordinates there must wait."
            )
        }));
        why
    }
}
