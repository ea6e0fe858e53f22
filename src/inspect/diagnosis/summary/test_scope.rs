//! Narrows the evidence to one test, for a cluster that is not reset between tests.
//!
//! Counters have no history, so those of a connection that is older than the test stay totals.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_model::{ClusterSnapshot, ConnectionSnapshot, EventKind, GroupSnapshot};

use crate::problems::search::subscriptions;

pub(super) struct TestScope {
    pub start: Time,
    pub created_topics: BTreeSet<String>,
    /// The topics that were created, written, read or refused during the test.
    pub used_topics: BTreeSet<String>,
    /// The client ids and topics that older connections wrote during the test.
    continued_writes: BTreeSet<(String, Arc<str>)>,
}

impl TestScope {
    pub fn new(
        snapshot: &ClusterSnapshot,
        connections: &[ConnectionSnapshot],
        start: Time,
    ) -> TestScope {
        let events = snapshot.events.iter().filter(|event| event.time >= start);
        let created_topics = BTreeSet::from_iter(events.filter_map(|event| match &event.kind {
            EventKind::TopicCreated { topic, .. } => Some(topic.clone()),
            _ => None,
        }));

        // klar's own writes leave no connection behind.
        let written = snapshot.topics.iter().filter(|topic| {
            let mut logs = topic.partitions.iter();
            logs.any(|log| log.max_timestamp_ms >= start.as_ms())
        });
        let mut used_topics = created_topics.clone();
        used_topics.extend(written.map(|topic| topic.name.clone()));

        for connection in connections {
            let (activity, reads) = (&connection.contact.activity, &connection.contact.reads);
            let counts = activity.produced.iter().chain(&activity.fetched);
            let counts =
                counts.filter(|count| count.last_record.unwrap_or(connection.since) >= start);
            used_topics.extend(counts.map(|count| count.topic.to_string()));

            let begun = reads.fresh_starts.iter().filter(|read| read.time >= start);
            used_topics.extend(begun.map(|read| read.topic.clone()));
            let refusals = activity
                .refusals
                .iter()
                .filter(|refusal| refusal.last >= start);
            used_topics.extend(refusals.filter_map(|refusal| refusal.topic.clone()));
        }

        let mut continued_writes = BTreeSet::new();
        for older in connections
            .iter()
            .filter(|connection| connection.since < start)
        {
            let writes = older.contact.activity.produced.iter();
            let writes = writes.filter(|written| written.last_record >= Some(start));
            continued_writes.extend(
                writes.map(|written| (older.client_id.clone(), Arc::clone(&written.topic))),
            );
        }

        TestScope {
            start,
            created_topics,
            used_topics,
            continued_writes,
        }
    }

    /// Removes what only concerns earlier tests, and returns whether the connection still matters.
    pub fn trim(&self, snapshot: &ClusterSnapshot, connection: &mut ConnectionSnapshot) -> bool {
        if connection.since >= self.start {
            return true;
        }

        // An older consumer that gets nothing of the test's topics may be why the test failed.
        let history = &mut connection.contact;
        let is_waiting_for =
            |topic: &str| history.ended.is_none() && self.used_topics.contains(topic);
        let activity = &mut history.activity;
        activity
            .fetched
            .retain(|read| read.last_record >= Some(self.start) || is_waiting_for(&read.topic));
        history
            .reads
            .fresh_starts
            .retain(|read| read.time >= self.start || is_waiting_for(&read.topic));

        // A producer's total includes its connections to the other brokers.
        activity.produced.retain(|written| {
            let key = (connection.client_id.clone(), Arc::clone(&written.topic));
            self.continued_writes.contains(&key)
        });
        activity
            .refusals
            .retain(|refusal| refusal.last >= self.start);
        for names in [&mut activity.groups, &mut activity.looked_up_groups] {
            names.retain(|name| {
                snapshot
                    .group(name)
                    .is_none_or(|group| self.has_group(group))
            });
        }
        for usage in &mut history.asked {
            usage.last_error = None;
        }

        let was_cut_off_or_is_open = history
            .ended
            .as_ref()
            .is_none_or(|end| end.at >= self.start && !end.is_by_client());
        was_cut_off_or_is_open || super::has_activity(connection)
    }

    pub fn has_group(&self, group: &GroupSnapshot) -> bool {
        group.since >= self.start
            || group.offsets.iter().any(|offset| offset.at >= self.start)
            || subscriptions(group)
                .into_iter()
                .any(|topic| self.used_topics.contains(topic))
    }
}
