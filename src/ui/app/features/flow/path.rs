//! The path of a followed key: its records in the order of their timestamps, who wrote them, and who has yet to read them.
//!
//! A record's writer is inferred from the graph. Whether a group has read it is judged by the group's committed offset,
//! and by whether its application has written a later record of the path.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::flow::{FlowDirection, FlowEdge, FlowGraph};
use klar_model::{BrowseRow, BrowseSnapshot, ClusterSnapshot};
use klar_query::followed_id::FollowedId;
use klar_query::record_count::offsets_as_records;
use klar_query::share_groups::{RecordPhase, ShareGroupRecord};

/// With more records than this, a path has only one record of each topic.
const MAX_REPEATED_STEPS: usize = 12;
const MAX_STEPS: usize = 40;
const MAX_WAITS: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathStep {
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp_ms: i64,
    /// The id and the name of the application that wrote it, if only one can have.
    pub writer: Option<(String, String)>,
}

impl PathStep {
    pub fn is_written_by(&self, application_id: &str) -> bool {
        let writer = self.writer.as_ref();
        writer.is_some_and(|(id, _)| id == application_id)
    }
}

/// An application that has not finished with a record of the path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathWait {
    pub application_id: String,
    pub application_name: String,
    pub topic: String,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyPath {
    pub steps: Vec<PathStep>,
    pub waits: Vec<PathWait>,
    /// The topic and the application's id of each read that has happened.
    pub reads: BTreeSet<(String, String)>,
    /// The number of matching records that are not among the steps.
    pub other_records: usize,
}

impl KeyPath {
    pub fn new(
        followed: &FollowedId,
        results: &BrowseSnapshot,
        graph: &FlowGraph,
        snapshot: &ClusterSnapshot,
    ) -> KeyPath {
        let rows = results.rows.iter().filter(|row| followed.accepts(row));
        let mut rows: Vec<(usize, &BrowseRow)> = rows
            .filter_map(|row| Some((graph.topic_index(row.topic.as_deref()?)?, &**row)))
            .collect();
        let hops = hops_from_entry(graph, &rows.iter().map(|(topic, _)| *topic).collect());
        // Kafka Streams gives a result the timestamp of its input, so equal timestamps are common.
        rows.sort_by_key(|(topic, row)| (row.timestamp_ms, hops[topic], row.offset));
        let found = rows.len();
        if found > MAX_REPEATED_STEPS {
            keep_one_passage(&mut rows, &hops, followed.timestamp_ms);
        }
        rows.truncate(MAX_STEPS);
        let writers = (0..rows.len()).map(|nth| writer(graph, rows[nth].0, &rows[..nth]));
        let writers: Vec<Option<usize>> = writers.collect();
        let mut path = KeyPath {
            other_records: found - rows.len(),
            ..KeyPath::default()
        };
        for (nth, (topic, row)) in rows.into_iter().enumerate() {
            let writer = writers[nth].map(|at| &graph.applications[at]);
            let step = PathStep {
                topic: graph.topics[topic].name.clone(),
                partition: row.partition,
                offset: row.offset,
                timestamp_ms: row.timestamp_ms,
                writer: writer.map(|writer| (writer.id.clone(), writer.name.clone())),
            };
            for edge in edges(graph, topic, FlowDirection::Read) {
                let has_passed_it_on = writers[nth + 1..].contains(&Some(edge.application));
                let progress = match read_progress(snapshot, edge, &step) {
                    _ if has_passed_it_on => ReadProgress::Done,
                    progress => progress,
                };
                path.add_read(graph, edge, progress);
            }
            path.steps.push(step);
        }
        path
    }

    fn add_read(&mut self, graph: &FlowGraph, edge: &FlowEdge, progress: ReadProgress) {
        let reader = &graph.applications[edge.application];
        let topic = graph.topics[edge.topic].name.clone();
        let is_listed = self.waits_for(&topic, &reader.id) || self.waits.len() == MAX_WAITS;
        match progress {
            ReadProgress::Done => _ = self.reads.insert((topic, reader.id.clone())),
            ReadProgress::Waiting(reason) if !is_listed => self.waits.push(PathWait {
                application_id: reader.id.clone(),
                application_name: reader.name.clone(),
                topic,
                reason,
            }),
            ReadProgress::Waiting(_) | ReadProgress::Unknown => {}
        }
    }

    pub fn waits_for(&self, topic: &str, application_id: &str) -> bool {
        let mut waits = self.waits.iter();
        waits.any(|wait| wait.topic == topic && wait.application_id == application_id)
    }
}

fn edges(graph: &FlowGraph, topic: usize, way: FlowDirection) -> impl Iterator<Item = &FlowEdge> {
    let edges = graph.edges_of_topic(topic);
    edges.filter(move |edge| edge.direction == way)
}

/// For each of the topics, how many applications lie between it and a topic in which the key enters the system.
fn hops_from_entry(graph: &FlowGraph, topics: &BTreeSet<usize>) -> BTreeMap<usize, usize> {
    let mut next: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
    for own in graph.edges.chunk_by(|a, b| a.application == b.application) {
        let own = own.iter().filter(|edge| topics.contains(&edge.topic));
        let (reads, writes): (Vec<&FlowEdge>, Vec<&FlowEdge>) =
            own.partition(|edge| edge.direction == FlowDirection::Read);
        for read in reads {
            let written = writes.iter().map(|edge| edge.topic);
            let others = written.filter(|topic| *topic != read.topic);
            next.entry(read.topic).or_default().extend(others);
        }
    }
    let later: BTreeSet<usize> = next.values().flatten().copied().collect();
    let mut layer: Vec<usize> = topics.difference(&later).copied().collect();
    let (mut hops, mut count) = (BTreeMap::new(), 0);
    while !layer.is_empty() {
        layer.retain(|topic| !hops.contains_key(topic));
        hops.extend(layer.iter().map(|topic| (*topic, count)));
        let following = layer.iter().filter_map(|topic| next.get(topic)).flatten();
        layer = following
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        count += 1;
    }
    // Any topic of a closed cycle may be the entry.
    let of = |topic: &usize| (*topic, hops.get(topic).copied().unwrap_or(0));
    topics.iter().map(of).collect()
}

/// Keeps the last record that entered the system up to `until_ms`, and the first record of each other topic after it.
fn keep_one_passage(
    rows: &mut Vec<(usize, &BrowseRow)>,
    hops: &BTreeMap<usize, usize>,
    until_ms: Option<i64>,
) {
    let start = rows.iter().rposition(|(topic, row)| {
        hops[topic] == 0 && until_ms.is_none_or(|until| row.timestamp_ms <= until)
    });
    rows.drain(..start.unwrap_or(0));
    let mut seen = BTreeSet::new();
    rows.retain(|(topic, _)| seen.insert(*topic));
}

/// The topic's only writer, or else the only one that reads the latest possible of the earlier steps. At the first step
/// it is the only writer that reads nothing.
fn writer(graph: &FlowGraph, topic: usize, earlier: &[(usize, &BrowseRow)]) -> Option<usize> {
    let writers = edges(graph, topic, FlowDirection::Write).map(|edge| edge.application);
    let writers: Vec<usize> = writers.collect();
    let reads = |application: usize| {
        let own = graph.edges_of_application(application);
        own.filter(|edge| edge.direction == FlowDirection::Read)
    };
    let only = |is_wanted: &dyn Fn(usize) -> bool| {
        let mut wanted = writers.iter().copied().filter(|writer| is_wanted(*writer));
        wanted.next().filter(|_| wanted.next().is_none())
    };
    let reader_of = |topic: usize| only(&|writer| reads(writer).any(|edge| edge.topic == topic));
    only(&|_| true)
        .or_else(|| {
            earlier
                .iter()
                .rev()
                .find_map(|(topic, _)| reader_of(*topic))
        })
        .or_else(|| only(&|writer| earlier.is_empty() && reads(writer).next().is_none()))
}

enum ReadProgress {
    Done,
    Waiting(String),
    /// The consumer has no group, or the snapshot lacks the group's offsets.
    Unknown,
}

fn read_progress(snapshot: &ClusterSnapshot, edge: &FlowEdge, step: &PathStep) -> ReadProgress {
    let Some(name) = &edge.group else {
        return ReadProgress::Unknown;
    };
    if let Some(group) = snapshot.share_group(name) {
        let partition = group.partition(&step.topic, step.partition);
        return match ShareGroupRecord::at(partition.map(AsRef::as_ref), step.offset).phase {
            RecordPhase::Accepted | RecordPhase::BeforeStart => ReadProgress::Done,
            RecordPhase::Archiving | RecordPhase::Archived(_) => ReadProgress::Done,
            RecordPhase::Unlisted => ReadProgress::Unknown,
            phase => ReadProgress::Waiting(format!("in the share group: {}", phase.label())),
        };
    }
    let Some(group) = snapshot.group(name) else {
        return ReadProgress::Unknown;
    };
    let committed = group.offset(&step.topic, step.partition);
    ReadProgress::Waiting(match committed.map(|own| step.offset - own.committed) {
        None => format!("has no offset in partition {}", step.partition),
        Some(..0) => return ReadProgress::Done,
        Some(0) => "it is the next to be committed".to_owned(),
        Some(ahead) => {
            let records = offsets_as_records(snapshot, [step.topic.as_str()], ahead.unsigned_abs());
            let verb = if ahead == 1 { "is" } else { "are" };
            format!("{records} {verb} ahead of it")
        }
    })
}

#[cfg(test)]
mod tests {
    use crate::features::flow::diagram::tests::{chain, graph_of};
    use std::sync::Arc;

    use super::*;

    fn steps(graph: &FlowGraph, rows: &[(&str, i64)], until_ms: Option<i64>) -> String {
        let row = |(topic, timestamp_ms): &(&str, i64)| BrowseRow {
            topic: Some((*topic).into()),
            timestamp_ms: *timestamp_ms,
            ..BrowseRow::default()
        };
        let results = BrowseSnapshot {
            rows: rows.iter().map(row).map(Arc::new).collect(),
            ..BrowseSnapshot::default()
        };
        let mut followed = FollowedId::of_text("id");
        followed.timestamp_ms = until_ms;
        let path = KeyPath::new(&followed, &results, graph, &ClusterSnapshot::default());
        let text = |step: &PathStep| {
            let writer = step.writer.as_ref().map_or("?", |(_, name)| name);
            format!("{writer}>{}@{}", step.topic, step.timestamp_ms)
        };
        path.steps.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn records_with_one_timestamp_are_ordered_along_the_graph() {
        let rows = [("shipments", 5), ("orders", 5), ("payments", 5)];
        let expected = "web>orders@5 billing>payments@5 shipping>shipments@5";
        assert_eq!(steps(&chain(), &rows, None), expected);
    }

    #[test]
    fn of_several_writers_the_one_that_read_the_step_before_is_named() {
        let graph = graph_of(&[
            ("billing", &["orders"], &["dead"]),
            ("shipping", &["payments"], &["dead"]),
        ]);
        let rows = [("payments", 1), ("dead", 2)];
        assert_eq!(steps(&graph, &rows, None), "?>payments@1 shipping>dead@2");
        assert_eq!(steps(&graph, &rows[1..], None), "?>dead@2");
    }

    #[test]
    fn a_frequent_key_shows_the_passage_of_the_chosen_record_or_else_the_newest() {
        let passages = (0..20).flat_map(|nth| [("orders", nth * 10), ("payments", nth * 10 + 3)]);
        let rows: Vec<_> = passages.collect();
        let newest = "web>orders@190 billing>payments@193";
        assert_eq!(steps(&chain(), &rows, None), newest);
        let chosen = "web>orders@40 billing>payments@43";
        assert_eq!(steps(&chain(), &rows, Some(43)), chosen);
    }
}
