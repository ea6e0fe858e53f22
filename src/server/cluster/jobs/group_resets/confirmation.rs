//! Decides whether an application has followed a live reset.
//!
//! A removed member fetches on until it notices, and may pass the new position by chance. Other groups read there, too.
//! So a fetch counts only if it comes from the client of a new member, after that has rejoined.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_broker::{FetchEvidence, WatchedFetch};
use klar_diagnosis::possible_readers;
use klar_model::{ClusterSnapshot, EventKind, GroupReset, GroupResetState, MovedOffset};

/// How long an application may take to rejoin, and then to fetch, before that is reported: three KIP-848 heartbeats.
const VERDICT_AFTER_MS: i64 = 15_000;

#[derive(Default)]
pub struct ResetConfirmation {
    group: String,
    applied: Time,
    /// The moved partitions that have not been fetched at their new offsets yet.
    awaited: Vec<MovedOffset>,
    last_confirmed: Time,
    /// When the group first had a member again.
    rejoined: Option<Time>,
    /// When each client id and host was first seen with partitions again.
    clients: BTreeMap<(String, String), Time>,
    /// The client ids of several removed members, one of which may still be fetching while another has rejoined.
    shared_ids: BTreeSet<String>,
    /// The connections of other applications.
    strangers: BTreeSet<(BrokerId, ConnectionId)>,
}

impl ResetConfirmation {
    /// `None` if no running consumer is expected to fetch from the new offsets.
    pub fn new(before: &ClusterSnapshot, reset: &GroupReset, applied: Time) -> Option<Self> {
        let (mut topics, mut ids, mut shared_ids) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for member in &before.group(&reset.group)?.members {
            topics.extend(
                member
                    .owned()
                    .map(|owned| &owned.topic)
                    .chain(&member.subscribed),
            );
            if !ids.insert(&member.client_id) {
                shared_ids.insert(member.client_id.clone());
            }
        }

        let is_read = |moved: &&MovedOffset| {
            let log = before.partition(&moved.topic, moved.partition);
            (topics.is_empty() || topics.contains(&moved.topic))
                && log.is_some_and(|log| (log.log_start..=log.log_end).contains(&moved.after))
        };
        let awaited = Vec::from_iter(reset.partitions.iter().filter(is_read).cloned());
        let is_running = reset.removed_members > 0 || is_connected(before, &reset.group);

        (is_running && !awaited.is_empty()).then(|| ResetConfirmation {
            group: reset.group.clone(),
            applied,
            awaited,
            shared_ids,
            ..Self::default()
        })
    }

    pub fn observe(
        &mut self,
        snapshot: &ClusterSnapshot,
        evidence: &[(BrokerId, FetchEvidence)],
    ) -> GroupResetState {
        self.follow_clients(snapshot);

        let mut elsewhere = BTreeMap::new();
        for (broker, seen) in evidence {
            for fetch in &seen.fetches {
                let Some(since) = self.counts_since(*broker, fetch, evidence) else {
                    continue;
                };
                let place = (&fetch.topic, fetch.partition);
                let has_read_up_to_it = (Some(since)..fetch.at_target)
                    .contains(&fetch.below_target)
                    && !self.shared_ids.contains(&fetch.client_id);

                if let Some(at) = fetch
                    .at_target
                    .filter(|at| *at >= since && !has_read_up_to_it)
                {
                    self.awaited
                        .retain(|moved| (&moved.topic, moved.partition.0) != place);
                    self.last_confirmed = self.last_confirmed.max(at);
                } else if fetch.last_fetch >= since {
                    elsewhere.insert(place, fetch.last_offset);
                }
            }
        }

        let Some(MovedOffset {
            topic, partition, ..
        }) = self.awaited.first().cloned()
        else {
            let after_ms = self.last_confirmed.since_us(self.applied) / 1_000;
            return GroupResetState::Confirmed { after_ms };
        };
        if snapshot.time
            < self
                .rejoined
                .unwrap_or(self.applied)
                .plus_ms(VERDICT_AFTER_MS)
        {
            return GroupResetState::WaitingForFetch;
        }
        match elsewhere.get(&(&topic, partition.0)).copied() {
            Some(fetched) => GroupResetState::OwnOffsets {
                topic,
                partition,
                fetched,
            },
            None if !is_connected(snapshot, &self.group) => GroupResetState::Disconnected,
            None if self.rejoined.is_some() => GroupResetState::NotFetching { topic, partition },
            None => GroupResetState::NotRejoined,
        }
    }

    fn follow_clients(&mut self, snapshot: &ClusterSnapshot) {
        // The last known state of a coordinator that is down or paused may still have the removed members.
        let group = snapshot.group(&self.group);
        let Some(group) =
            group.filter(|group| group.since >= self.applied && !group.members.is_empty())
        else {
            return;
        };

        let first_join = snapshot.events.iter().find(|event| {
            event.time >= self.applied
                && matches!(&event.kind, EventKind::GroupChanged { group, members: 1.., .. } if *group == self.group)
        });
        self.rejoined
            .get_or_insert(first_join.map_or(self.applied, |event| event.time));
        for member in group
            .members
            .iter()
            .filter(|member| !member.assigned.is_empty())
        {
            let client = (member.client_id.clone(), member.host.clone());
            self.clients.entry(client).or_insert(snapshot.time);
        }

        let connections = snapshot.connections.iter().chain(&snapshot.gone);
        self.strangers = connections
            .map(|connection| (connection.broker, connection.id))
            .collect();
        for reader in possible_readers(snapshot, &self.group) {
            self.strangers.remove(&(reader.broker, reader.id));
        }
    }

    /// From when the fetches of this connection are those of a new member. One that keeps its own offsets may never ask
    /// for the committed ones.
    fn counts_since(
        &self,
        broker: BrokerId,
        fetch: &WatchedFetch,
        evidence: &[(BrokerId, FetchEvidence)],
    ) -> Option<Time> {
        let client = (fetch.client_id.clone(), fetch.client_host.clone());
        let lookups = evidence.iter().flat_map(|(_, seen)| &seen.offset_fetches);
        let since = lookups
            .filter(|lookup| lookup.client_id == client.0 && lookup.client_host == client.1)
            .map(|lookup| lookup.first)
            .fold(*self.clients.get(&client)?, Time::min);

        let is_stranger = self.strangers.contains(&(broker, fetch.connection));
        (!is_stranger).then_some(since.max(self.rejoined?))
    }
}

/// Whether a client is connected that has used the group and has fetched, unlike an admin tool.
fn is_connected(snapshot: &ClusterSnapshot, group: &str) -> bool {
    let (mut in_group, mut fetching) = (BTreeSet::new(), BTreeSet::new());
    for reader in possible_readers(snapshot, group) {
        let activity = &reader.contact.activity;
        let is_in_group = reader.contact.ended.is_none() && !activity.groups.is_empty();
        in_group.extend(is_in_group.then_some(&reader.client_id));
        fetching.extend((!activity.fetched.is_empty()).then_some(&reader.client_id));
    }
    !in_group.is_disjoint(&fetching)
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{Offset, PartitionIndex};
    use klar_broker::WatchedOffsetFetch;
    use klar_model::{ClientProcess, ConnectionHistory};
    use serde_json::{from_value, json};

    use super::GroupResetState::*;
    use super::*;

    /// A minute after a reset at 100 ms. Connection 1 is the application's, and 2 is another process with its client id.
    #[rustfmt::skip]
    fn snapshot(member_since_ms: i64) -> ClusterSnapshot {
        let connection = |id: u32| {
            let mut contact = ConnectionHistory { process: Some(ClientProcess { id, ..Default::default() }.into()), ..Default::default() };
            contact.activity.groups.extend((id == 1).then(|| "g".to_owned()));
            contact.activity.on_fetched(Time(0), &"t".into(), 1);
            from_value(json!({"id": id, "broker": 1, "peer": "", "client_id": "app", "software": "", "since": 0,
                "requests": 1, "errors": 0, "last_api": "", "own": false, "contact": contact})).unwrap()
        };
        let member = json!({"id": "m", "client_id": "app", "host": "/h", "protocol": "classic", "subscribed": [],
            "assigned": [{"topic": "t", "partitions": [0]}], "session_timeout_ms": 1, "rebalance_timeout_ms": 1, "epoch": 1});
        let group = from_value(json!({"group": "g", "kind": "classic", "coordinator": 1, "orphaned": false,
            "offsets_partition": 0, "state": "Stable", "since": Time::from_ms(member_since_ms), "protocol_type": "consumer",
            "assignor": "", "generation": 1, "cause": "", "members": [member], "offsets": []})).unwrap();
        ClusterSnapshot { time: Time::from_ms(60_000), groups: vec![group], connections: vec![connection(1), connection(2)], ..Default::default() }
    }

    #[test]
    #[rustfmt::skip]
    fn only_a_rejoined_member_that_starts_at_the_target_confirms_a_reset() {
        let (ms, partition) = (Time::from_ms, PartitionIndex(0));
        let elsewhere = || OwnOffsets { topic: "t".into(), partition, fetched: Offset(9) };
        let silent = || NotFetching { topic: "t".into(), partition };
        // The fetches below the target, at it, and the last one. The offsets are looked up at 300 ms.
        for (case, now, connection, [below, at, last], expected) in [
            ("follows", snapshot(200), 1, [150, 400, 500], Confirmed { after_ms: 300 }),
            ("old member's fetch", snapshot(200), 1, [120, 150, 150], silent()),
            ("another process", snapshot(200), 2, [150, 400, 500], silent()),
            ("reads on", snapshot(200), 1, [120, 150, 500], elsewhere()),
            ("passes by", snapshot(200), 1, [350, 400, 500], elsewhere()),
            ("only the old member", snapshot(50), 1, [150, 400, 500], NotRejoined),
            ("early", ClusterSnapshot { time: ms(900), ..snapshot(50) }, 1, [0; 3], WaitingForFetch),
            ("exited", ClusterSnapshot { connections: vec![], ..snapshot(50) }, 1, [0; 3], Disconnected),
        ] {
            let awaited = vec![MovedOffset { topic: "t".into(), partition, before: None, after: Offset(5) }];
            let mut confirmation = ResetConfirmation { group: "g".into(), applied: ms(100), awaited, ..Default::default() };
            let evidence = FetchEvidence {
                offset_fetches: vec![WatchedOffsetFetch { client_id: "app".into(), client_host: "/h".into(), first: ms(300) }],
                fetches: vec![WatchedFetch {
                    topic: "t".into(), partition: 0, connection: ConnectionId(connection), client_id: "app".into(), client_host: "/h".into(),
                    below_target: Some(ms(below)), at_target: Some(ms(at)), last_fetch: ms(last), last_offset: Offset(9),
                }],
            };
            assert_eq!(confirmation.observe(&now, &[(BrokerId(1), evidence)]), expected, "{case}");
        }
    }
}
