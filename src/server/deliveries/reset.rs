//! Whether a group has followed its last live reset in one partition.
//!
//! A member fetches on until it notices the reset, and may pass the new offset by chance. So a fetch at that offset
//! counts only if its client has been assigned the partition since, and has not merely read up to it.

use std::sync::Arc;

use klar_base::ids::{Offset, Time};
use klar_model::ReadSinceReset;

use crate::connection::ClientConnection;
use crate::read::ConnectionRead;

/// Further clients that get the partition after one reset are not followed.
const MAX_ASSIGNED_CLIENTS: usize = 16;

#[derive(Debug)]
pub struct FollowedReset {
    time: Time,
    target: Offset,
    /// When each client was first assigned the partition after the reset.
    assigned: Vec<(Time, Arc<ClientConnection>)>,
    fetched_at_target: Option<Time>,
}

/// A read that may be the group's.
pub struct CandidateRead<'a> {
    pub read: &'a ConnectionRead,
    pub is_certain: bool,
}

impl FollowedReset {
    pub fn new(time: Time, target: Offset) -> FollowedReset {
        FollowedReset {
            time,
            target,
            assigned: Vec::new(),
            fetched_at_target: None,
        }
    }

    pub fn on_assigned(&mut self, time: Time, connection: &Arc<ClientConnection>) {
        let mut known = self.assigned.iter();
        if time >= self.time
            && self.assigned.len() < MAX_ASSIGNED_CLIENTS
            && !known.any(|(_, known)| known.is_same_client(connection))
        {
            self.assigned.push((time, Arc::clone(connection)));
        }
    }

    pub fn refresh(&mut self, candidates: &[CandidateRead<'_>]) -> ReadSinceReset {
        let active = Vec::from_iter(candidates.iter().filter_map(|candidate| {
            let assigned = self.assigned_at(candidate.read)?;
            (candidate.read.latest.time > assigned).then_some((candidate, assigned))
        }));
        if self.fetched_at_target.is_none() {
            self.fetched_at_target = self.first_fetch_at_target(&active);
        }

        // Of two consumers that cannot be told apart, the one that is further limits what the group was sent.
        let latest = active.iter().map(|(candidate, _)| candidate);
        let certain = latest.clone().filter(|candidate| candidate.is_certain);
        let certain = certain.max_by_key(|candidate| candidate.read.latest.time);
        let position =
            certain.or_else(|| latest.max_by_key(|candidate| candidate.read.latest.position));

        ReadSinceReset {
            reset: self.time,
            target: self.target,
            assigned: self.assigned.first().map(|(time, _)| *time),
            fetched_at_target: self.fetched_at_target,
            position: position.map(|candidate| candidate.read.latest.position),
            is_certain: certain.is_some(),
        }
    }

    fn assigned_at(&self, read: &ConnectionRead) -> Option<Time> {
        let mut assigned = self.assigned.iter();
        let (time, _) =
            assigned.find(|(_, client)| client.may_be_same_client(read.connection()))?;
        Some(*time)
    }

    fn first_fetch_at_target(&self, active: &[(&CandidateRead<'_>, Time)]) -> Option<Time> {
        // Nobody else has a reason to jump to this very offset just now.
        let jumps = active.iter().filter_map(|(candidate, assigned)| {
            let fetch = candidate.read.watched.get(&self.target)?;
            fetch.jumped.filter(|jumped| jumped > assigned)
        });

        // A consumer that was at the target already has no need to jump.
        let stay = |(candidate, assigned): &(&CandidateRead<'_>, Time)| {
            let fetch = candidate.read.watched.get(&self.target)?;
            let has_read_up_to_it = fetch.reached > *assigned;
            (fetch.latest > *assigned && !has_read_up_to_it).then_some(fetch.latest)
        };
        let certain = active.iter().filter(|(candidate, _)| candidate.is_certain);
        let all = Option::<Vec<Time>>::from_iter(active.iter().map(stay));
        let of_all = all.and_then(|times| times.into_iter().max());

        jumps.chain(certain.filter_map(stay)).chain(of_all).min()
    }
}
