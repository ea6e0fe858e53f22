//! Which record a blocked group would have to skip, and how sure that is.

use klar_model::{ClusterSnapshot, RecordAddress};

use super::stuck::is_retrying_group;
use super::{DiagnosedProblem, ProblemLink, STUCK_CONSUMER};

const ODD_FORMAT: &str =
    "Its format differs from its neighbours', so it probably cannot be deserialized.";
const RETRIED: &str = "The application fetches it again and again.";
const RETRIED_WITH_OTHERS: &str = "The application fetches it again and again, but also records of other partitions. Its log says which one fails.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuspectRecord {
    pub address: RecordAddress,
    /// Why it is suspected, in full sentences.
    pub evidence: &'static str,
}

/// The records that may block the problem's group. There are several if the evidence does not decide between them.
pub fn suspect_records(
    snapshot: &ClusterSnapshot,
    problem: &DiagnosedProblem,
) -> Vec<SuspectRecord> {
    // A problem's first link is a record only if there is evidence against it.
    let blames_record = problem.kind == STUCK_CONSUMER
        && matches!(problem.links.first(), Some(ProblemLink::Record { .. }));
    let Some(group) = problem.subject.group.as_deref().filter(|_| blames_record) else {
        return Vec::new();
    };

    let is_retrying = is_retrying_group(problem);
    let evidence = match problem.links.len() {
        2.. if is_retrying => RETRIED_WITH_OTHERS,
        _ => RETRIED,
    };
    let linked = Vec::from_iter(problem.links.iter().filter_map(|link| match link {
        ProblemLink::Record {
            topic,
            partition,
            offset,
        } => {
            let address = RecordAddress {
                topic: topic.clone(),
                partition: *partition,
                offset: *offset,
            };
            Some(SuspectRecord { address, evidence })
        }
        _ => None,
    }));

    // A seek names the failing record, unless a whole batch is retried. A restart only names the last commit.
    let mut odd = odd_records(snapshot, group, problem.subject.topic.as_deref());
    let is_linked =
        |odd: &SuspectRecord| linked.iter().any(|suspect| suspect.address == odd.address);
    if odd.iter().any(is_linked) {
        odd.retain(is_linked);
    } else {
        odd.truncate(1);
        if is_retrying || odd.is_empty() {
            return [linked, odd].concat();
        }
    }
    odd
}

fn odd_records(snapshot: &ClusterSnapshot, group: &str, topic: Option<&str>) -> Vec<SuspectRecord> {
    let groups = snapshot.health_memory.groups.iter();
    groups
        .filter(|memory| memory.group == group)
        .flat_map(|memory| &memory.partitions)
        .filter(|memory| Some(memory.topic.as_str()) == topic)
        .filter_map(|memory| {
            let address = RecordAddress {
                offset: memory.odd_record.as_ref()?.offset,
                topic: memory.topic.clone(),
                partition: memory.partition,
            };
            Some(SuspectRecord {
                address,
                evidence: ODD_FORMAT,
            })
        })
        .collect()
}
