//! Where the next record of a group is. Its committed offset may be missing, or lie before offsets that it will never
//! process and therefore never commit.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::{ClusterSnapshot, ConnectionSnapshot, GroupLag, MAX_REPORTED_READS};

/// A remote cluster does not say which offsets are transaction markers, so this much lag does not count there.
const MAX_REMOTE_MARKERS: i64 = 2;

type PartitionName<'a> = (&'a str, PartitionIndex);
/// A client id and its process.
type ClientName<'a> = (&'a str, Option<u32>);

#[derive(Default)]
pub(super) struct ReadPositions<'a> {
    is_remote: bool,
    marker_spans: BTreeMap<PartitionName<'a>, BTreeSet<(Offset, Offset)>>,
    resets: BTreeMap<(PartitionName<'a>, Offset), Offset>,
    /// The latest first fetch of each client.
    starts: BTreeMap<(ClientName<'a>, PartitionName<'a>), (Time, Offset)>,
    /// The clients with more starts than brokers report.
    truncated: BTreeSet<ClientName<'a>>,
    /// By group and client id.
    processes: BTreeMap<(&'a str, &'a str), BTreeSet<Option<u32>>>,
    /// The positions of klar's own consumers, by group.
    own: BTreeMap<(&'a str, PartitionName<'a>), Option<Offset>>,
}

impl<'a> ReadPositions<'a> {
    pub fn of(snapshot: &'a ClusterSnapshot) -> ReadPositions<'a> {
        let mut positions = ReadPositions {
            is_remote: snapshot.remote.is_some(),
            ..ReadPositions::default()
        };
        let lost = snapshot.lost_connections.iter().map(|lost| &**lost);
        for connection in snapshot
            .gone
            .iter()
            .chain(lost)
            .chain(&snapshot.connections)
        {
            positions.add(connection);
        }

        for consumer in snapshot.consumers.iter().filter(|own| own.state.is_alive()) {
            let group = consumer.plan.group().unwrap_or_default();
            for read in &consumer.partitions {
                positions
                    .own
                    .insert((group, (&read.topic, read.partition)), read.position);
            }
        }
        positions
    }

    fn add(&mut self, connection: &'a ConnectionSnapshot) {
        let (contact, reads) = (&connection.contact, &connection.contact.reads);
        for span in &reads.marker_spans {
            let spans = self.marker_spans.entry((&span.topic, span.partition));
            spans.or_default().insert((span.from, span.to));
        }
        for reset in &reads.resets {
            self.resets
                .insert(((&reset.topic, reset.partition), reset.from), reset.to);
        }

        let process = contact.process.as_ref().map(|process| process.id);
        let client = (connection.client_id.as_str(), process);
        for group in &contact.activity.groups {
            self.processes
                .entry((group, client.0))
                .or_default()
                .insert(process);
        }
        for read in &reads.partitions {
            let start = (read.first_fetch, read.first_offset);
            let known = self
                .starts
                .entry((client, (&read.topic, read.partition)))
                .or_insert(start);
            *known = start.max(*known);
        }
        if reads.partitions.len() == MAX_REPORTED_READS {
            self.truncated.insert(client);
        }
    }

    /// The committed offset, or else where the partition's member began to read.
    pub fn position(&self, group: &str, lag: &GroupLag<'_>) -> Option<Offset> {
        let partition = (lag.topic, lag.partition);
        if lag.committed.is_some() || self.is_remote {
            return lag.committed;
        } else if let Some(position) = self.own.get(&(group, partition)) {
            return *position;
        }

        let client_id = lag.owner?.client_id.as_str();
        let processes = self
            .processes
            .get(&(group, client_id))
            .into_iter()
            .flatten();
        let mut clients = processes.map(|process| (client_id, *process));
        match clients
            .clone()
            .filter_map(|client| self.starts.get(&(client, partition)))
            .max()
        {
            Some((_, offset)) => Some(*offset),
            None if clients.any(|client| self.truncated.contains(&client)) => None,
            None => Some(lag.log_start),
        }
    }

    /// The first offset that the group has yet to process, if that is known. Records wait if it is below the end.
    pub fn next_record(&self, group: &str, lag: &GroupLag<'_>) -> Option<Offset> {
        let (partition, position) = ((lag.topic, lag.partition), self.position(group, lag)?);
        if self.is_remote && lag.end - position <= MAX_REMOTE_MARKERS {
            return Some(lag.end);
        }

        let is_in_range = (lag.log_start..=lag.end).contains(&position);
        let reset = self
            .resets
            .get(&(partition, position))
            .filter(|_| !is_in_range);
        let mut next = lag.log_start.max(*reset.unwrap_or(&position));
        for &(from, to) in self.marker_spans.get(&partition).into_iter().flatten() {
            if (from..to).contains(&next) {
                next = to;
            }
        }
        Some(next)
    }
}
