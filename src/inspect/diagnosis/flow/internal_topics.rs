//! The topics that Kafka Streams and Kafka Connect keep for themselves. Flow, Activity, runs and problems fold them.
//! Flow also folds those of Faust and Quix Streams, which only their names reveal.

use std::collections::{BTreeMap, BTreeSet};

use klar_libraries::streams_instance;
use klar_model::ClusterSnapshot;

use super::client_ids::is_connect_storage;

/// How Kafka Streams ends the names of its internal topics, which begin with `application.id`.
pub(crate) const STREAMS_SUFFIXES: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// How Quix Streams begins the names of its internal topics, such as `changelog__GROUP--TOPIC--STORE`.
const QUIX_CHANGELOG_PREFIX: &str = "changelog__";
const QUIX_REPARTITION_PREFIX: &str = "repartition__";

const STREAMS_ASSIGNOR: &str = "stream";

#[derive(Debug)]
pub struct FrameworkTopics<'a> {
    /// The groups that Kafka Streams is known to use. Any other application may have a changelog of its own.
    streams_groups: BTreeSet<&'a str>,
    /// The group of each topic in which a Connect cluster stores its state. Users choose those names freely.
    connect_storage: BTreeMap<&'a str, &'a str>,
}

impl<'a> FrameworkTopics<'a> {
    pub fn of(snapshot: &'a ClusterSnapshot) -> FrameworkTopics<'a> {
        let mut connect_storage = BTreeMap::new();
        for cluster in snapshot
            .groups
            .iter()
            .filter(|group| group.protocol_type == "connect")
        {
            let connections = snapshot.connections.iter().chain(&snapshot.gone);
            for connection in
                connections.filter(|known| is_connect_storage(&known.client_id, &cluster.group))
            {
                let activity = &connection.contact.activity;
                let used = activity.produced.iter().chain(&activity.fetched);
                connect_storage.extend(used.map(|count| (&*count.topic, &*cluster.group)));
            }
        }

        let assigned = snapshot
            .groups
            .iter()
            .filter(|group| group.assignor == STREAMS_ASSIGNOR);
        let mut streams_groups = BTreeSet::from_iter(assigned.map(|group| &*group.group));
        let is_streams = |id: &String| streams_instance(id).is_some();
        let open = snapshot
            .connections
            .iter()
            .filter(|open| is_streams(&open.client_id));
        let runs = snapshot
            .runs
            .iter()
            .filter(|run| run.client_ids.iter().any(is_streams));
        let activities = open
            .map(|open| &open.contact.activity)
            .chain(runs.map(|run| &run.totals.activity));
        streams_groups.extend(
            activities
                .flat_map(|activity| &activity.groups)
                .map(String::as_str),
        );

        FrameworkTopics {
            streams_groups,
            connect_storage,
        }
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.connect_storage.contains_key(topic)
            || self
                .find_owner(topic, |group| self.streams_groups.get(group))
                .is_some()
    }

    /// What `look_up` finds for the group that owns the topic. A Streams application's group is its `application.id`.
    pub(super) fn find_owner<T>(
        &self,
        topic: &str,
        look_up: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        if let Some(cluster) = self.connect_storage.get(topic) {
            return look_up(cluster);
        }
        find_named_group(topic, look_up)
    }
}

/// What `look_up` finds for the group in an internal topic's name. Each part of the name may contain the separator, so the
/// longest group counts.
fn find_named_group<T>(topic: &str, look_up: impl Fn(&str) -> Option<T>) -> Option<T> {
    let quix_name = [QUIX_CHANGELOG_PREFIX, QUIX_REPARTITION_PREFIX]
        .iter()
        .find_map(|prefix| topic.strip_prefix(prefix));
    let (name, separator) = match quix_name {
        Some(name) => (name, "--"),
        None => {
            let mut suffixes = STREAMS_SUFFIXES.iter();
            (suffixes.find_map(|suffix| topic.strip_suffix(suffix))?, "-")
        }
    };

    let mut groups = name.rmatch_indices(separator).map(|(at, _)| &name[..at]);
    groups.find_map(look_up)
}

/// The group whose changelog has this name. Faust names its changelogs as Kafka Streams does.
pub(crate) fn changelog_owner<'a>(snapshot: &'a ClusterSnapshot, topic: &str) -> Option<&'a str> {
    if !(topic.starts_with(QUIX_CHANGELOG_PREFIX) || topic.ends_with("-changelog")) {
        return None;
    }
    find_named_group(topic, |name| Some(snapshot.group(name)?.group.as_str()))
}
