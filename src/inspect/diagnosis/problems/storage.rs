//! The problems of klar's own files, which no client can mend. Each kind is one problem, however many logs it affects.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::BrokerId;
use klar_base::word_lists::join_at_most;
use klar_model::{
    ClusterSnapshot, EventKind, LogProblem, PartitionSnapshot, ReplicaSnapshot, ReplicaState,
    TopicSnapshot, broker_subject, named_brokers,
};

use super::problem::{DiagnosedProblem, ProblemLink, ProblemSeverity, ProblemSubject};
use super::search::{ProblemSearch, SETTLING_MS};
use super::{DAMAGED_LOG, UNUSABLE_LOG, UNWRITABLE_DISK};
use crate::faults::is_running;

const MAX_NAMED_LOGS: usize = 3;

struct AffectedLog<'a> {
    topic: &'a TopicSnapshot,
    partition: &'a PartitionSnapshot,
    broker: BrokerId,
    problem: &'a LogProblem,
}

pub(super) fn find(search: &ProblemSearch<'_>, problems: &mut Vec<DiagnosedProblem>) {
    problems.extend(unwritable_disk(search));

    let mut by_kind: BTreeMap<&str, Vec<AffectedLog<'_>>> = BTreeMap::new();
    for topic in &search.snapshot.topics {
        for partition in &topic.partitions {
            for replica in &partition.replicas {
                if let Some(log) = AffectedLog::of(topic, partition, replica)
                    && let Some(kind) = log.kind(search)
                {
                    by_kind.entry(kind).or_default().push(log);
                }
            }
        }
    }
    for (kind, logs) in by_kind {
        problems.extend(logs_problem(search, kind, &logs));
    }
}

fn unwritable_disk(search: &ProblemSearch<'_>) -> Option<DiagnosedProblem> {
    let brokers = search.snapshot.brokers.iter();
    let brokers = brokers.filter_map(|broker| Some((broker.id, broker.disk_problem.as_ref()?)));
    let brokers = BTreeMap::from_iter(brokers);
    let (first, cause) = brokers.first_key_value()?;
    let ids = Vec::from_iter(brokers.keys().copied());

    let topics = search.snapshot.topics.iter().map(|topic| &**topic);
    let topics = topics.filter(|topic| {
        let partitions = topic.partitions.iter();
        let mut replicas = partitions.flat_map(|partition| &partition.replicas);
        replicas.any(|replica| ids.contains(&replica.broker))
    });
    Some(DiagnosedProblem {
        title: format!("{} unable to write", broker_subject(&ids)),
        label: "is on an unwritable disk".to_owned(),
        text: format!(
            "klar cannot write the files of {}, so records, commits and new partitions are refused there.",
            named_brokers(&ids)
        ),
        fix: format!("On broker {first}, {cause}."),
        ..cluster_problem(search, UNWRITABLE_DISK, topics)
    })
}

impl<'a> AffectedLog<'a> {
    fn of(
        topic: &'a TopicSnapshot,
        partition: &'a PartitionSnapshot,
        replica: &'a ReplicaSnapshot,
    ) -> Option<AffectedLog<'a>> {
        // The report of a broker that is down is outdated.
        if replica.state == ReplicaState::Offline {
            return None;
        }
        Some(AffectedLog {
            topic,
            partition,
            broker: replica.broker,
            problem: replica.log_problem.as_deref()?,
        })
    }

    /// `None` if it will mend itself, or if the disk's problem covers it.
    fn kind(&self, search: &ProblemSearch<'_>) -> Option<&'static str> {
        match self.problem {
            // A damaged replica is fetched again as long as another one is in sync.
            LogProblem::Damaged { .. } => {
                (self.partition.isr == [self.broker]).then_some(DAMAGED_LOG)
            }
            LogProblem::Unusable { .. } => {
                let broker = search.snapshot.broker(self.broker)?;
                let counts = broker.disk_problem.is_none() && !is_new(search, &self.topic.name);
                counts.then_some(UNUSABLE_LOG)
            }
        }
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic.name, self.partition.index)
    }

    fn damage_fix(&self, snapshot: &ClusterSnapshot, next_offset: i64) -> String {
        let replicas = self.partition.replicas.iter().map(|replica| replica.broker);
        let down = Vec::from_iter(replicas.filter(|id| !is_running(snapshot, *id)));
        if !down.is_empty() {
            let brokers = named_brokers(&down);
            return format!("Bring back {brokers}. An intact replica replaces the damaged one.");
        }

        if self.topic.internal {
            return "Restore the data directory from a copy, or start with a new one.".to_owned();
        }
        format!(
            "Stop the consumers, and move their group past the damage: `klar ctl groups reset GROUP --partition {} --to-offset {next_offset}`. \
             To remove the damage with all records of the topic, run `klar ctl topics empty {}`.",
            self.name(),
            self.topic.name
        )
    }
}

/// The logs of a recreated topic cannot be opened until the folders of its predecessor are gone.
fn is_new(search: &ProblemSearch<'_>, name: &str) -> bool {
    let mut events = search.snapshot.events.iter();
    let creation = events.rfind(
        |event| matches!(&event.kind, EventKind::TopicCreated { topic, .. } if topic == name),
    );
    creation.is_some_and(|event| !search.has_settled(event.time.plus_ms(SETTLING_MS)))
}

/// Describes the first log, and names the others.
fn logs_problem(
    search: &ProblemSearch<'_>,
    kind: &str,
    logs: &[AffectedLog<'_>],
) -> Option<DiagnosedProblem> {
    let (first, others) = logs.split_first()?;
    let name = first.name();
    let broker = first.broker;
    let (title, label, mut text, fix) = match first.problem {
        LogProblem::Damaged { offsets, cause } => (
            format!("The log of {name} is damaged"),
            "has a damaged log",
            format!(
                "Broker {broker} cannot read offsets {} to {} of {name}: {cause}. No other replica is in sync, so consumers get no further.",
                offsets.start.0,
                offsets.end.0 - 1
            ),
            first.damage_fix(search.snapshot, offsets.end.0),
        ),
        LogProblem::Unusable { cause } => (
            format!("Broker {broker} cannot use its log of {name}"),
            "has an unusable log",
            format!("Broker {broker} cannot open or write its log of {name}: {cause}"),
            format!(
                "Repair the file or the disk that the error names, and run `klar ctl restart {broker}`."
            ),
        ),
    };

    if !text.ends_with('.') {
        text.push('.');
    }
    if !others.is_empty() {
        let names = others
            .iter()
            .map(|log| format!("{} on broker {}", log.name(), log.broker));
        let names = join_at_most(&Vec::from_iter(names), MAX_NAMED_LOGS);
        text += &format!(" Also affected: {names}.");
    }
    Some(DiagnosedProblem {
        title,
        label: label.to_owned(),
        text,
        fix,
        links: vec![ProblemLink::Topic(first.topic.name.clone())],
        ..cluster_problem(search, kind, logs.iter().map(|log| log.topic))
    })
}

/// An error about these topics, without texts.
fn cluster_problem<'a>(
    search: &ProblemSearch<'_>,
    kind: &str,
    topics: impl Iterator<Item = &'a TopicSnapshot>,
) -> DiagnosedProblem {
    let topics = BTreeSet::from_iter(topics.map(|topic| (topic.internal, &topic.name)));
    let topics = Vec::from_iter(topics.into_iter().map(|(_, name)| name.clone()));
    DiagnosedProblem {
        severity: ProblemSeverity::Error,
        subject: ProblemSubject {
            topic: crate::only(&topics).cloned(),
            affected_topics: topics,
            ..ProblemSubject::default()
        },
        ..search.problem(kind, &["cluster"], search.now)
    }
}
