//! Finds the program run that a short, closed connection belongs to.
//!
//! A program such as kcat may exit before the processes of all its connections are found, and its group then lists no
//! member either. What remains is when the connections ended, and what they did.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_model::{ConnectionSnapshot, TopicActivity};

use crate::only;

/// A short run may have to wait for its group's first rebalance.
const MAX_SHORT_CONNECTION_MS: i64 = 10_000;
/// The connections of a program that exits end within this time of each other. A waiting fetch delays the end.
const SAME_EXIT_MS: u64 = 1_000;

struct ShortConnection<'a> {
    index: usize,
    connection: &'a ConnectionSnapshot,
    groups: &'a [&'a str],
    ended: Time,
}

/// Pairs of indexes: a connection without a process, and one of the same application. `groups` has the groups of each
/// connection.
pub fn short_run_pairs(
    connections: &[&ConnectionSnapshot],
    groups: &[Vec<&str>],
) -> Vec<(usize, usize)> {
    let mut all = Vec::new();
    for (index, (connection, groups)) in connections.iter().zip(groups).enumerate() {
        if let Some(end) = &connection.contact.ended
            && end.at <= connection.since.plus_ms(MAX_SHORT_CONNECTION_MS)
        {
            all.push(ShortConnection {
                index,
                connection,
                groups,
                ended: end.at,
            });
        }
    }
    let unknown = all
        .iter()
        .filter(|one| one.process().is_none() && one.roles().contains(&true));
    let pair = |one: &ShortConnection<'_>| {
        let partner = one.in_same_run(&all).or_else(|| one.in_similar_run(&all));
        Some((one.index, partner?))
    };
    unknown.filter_map(pair).collect()
}

impl ShortConnection<'_> {
    fn process(&self) -> Option<(u32, &str)> {
        let process = self.connection.contact.process.as_ref()?;
        Some((process.id, &process.program))
    }

    fn client(&self) -> [&str; 3] {
        let one = self.connection;
        [&one.client_id, &one.software, one.host()]
    }

    /// Whether it produces, consumes, and only waits for a topic. The runs of a script overlap, so time alone would join
    /// a producer to a consumer.
    fn roles(&self) -> [bool; 3] {
        let activity = &self.connection.contact.activity;
        let produces = !activity.produced.is_empty();
        let consumes = !(activity.fetched.is_empty() && self.groups.is_empty());
        [
            produces,
            consumes,
            !(produces || consumes || activity.missing_topics.is_empty()),
        ]
    }

    /// A connection in the same role that was open and ended with this one, unless several processes or groups fit.
    fn in_same_run(&self, all: &[ShortConnection<'_>]) -> Option<usize> {
        let run = all.iter().filter(|other| {
            self.connection.since.max(other.connection.since) < self.ended.min(other.ended)
                && self.ended.as_ms().abs_diff(other.ended.as_ms()) <= SAME_EXIT_MS
                && self.roles() == other.roles()
                && self.client() == other.client()
        });
        let run: Vec<_> = run.collect();
        let processes: BTreeSet<_> = run.iter().filter_map(|one| one.process()).collect();
        let groups: BTreeSet<_> = run.iter().flat_map(|one| one.groups).collect();
        if processes.len() > 1 || groups.len() > 1 {
            return None;
        }
        let has_fetched = !self.connection.contact.activity.fetched.is_empty();
        let with_process = run.iter().find(|one| one.process().is_some());
        let with_group = run.iter().find(|one| has_fetched && !one.groups.is_empty());
        with_process.or(with_group).map(|one| one.index)
    }

    /// A connection of the only program without a group that has written and read the same topics.
    fn in_similar_run(&self, all: &[ShortConnection<'_>]) -> Option<usize> {
        let own = &self.connection.contact.activity;
        if !self.groups.is_empty() || own.produced.is_empty() && own.fetched.is_empty() {
            return None;
        }
        let in_groups = all.iter().filter(|one| !one.groups.is_empty());
        let members: BTreeSet<_> = in_groups.filter_map(ShortConnection::process).collect();
        let mut similar = all.iter().filter(|other| {
            let activity = &other.connection.contact.activity;
            other
                .process()
                .is_some_and(|process| !members.contains(&process))
                && have_same_topics(&own.produced, &activity.produced)
                && have_same_topics(&own.fetched, &activity.fetched)
                && self.client() == other.client()
        });
        let programs = similar.clone().filter_map(|one| Some(one.process()?.1));
        only(programs.collect::<BTreeSet<_>>())?;
        similar.next().map(|one| one.index)
    }
}

fn have_same_topics(a: &[TopicActivity], b: &[TopicActivity]) -> bool {
    a.iter()
        .map(|one| &one.topic)
        .eq(b.iter().map(|one| &one.topic))
}
