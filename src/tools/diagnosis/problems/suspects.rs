//! Which record a blocked group would have to skip, and how sure that is.

use klar_model::{ClusterSnapshot, RecordAddress};

use super::stuck::RETRY_FIX;
use super::{DiagnosedProblem, ProblemLink, STUCK_CONSUMER};

// The fixes of the unexplained stalls that a record may have caused.
pub(crate) const STALL_FIX: &str =
    "Look at that record, and at the application's log and its threads.";
pub(crate) const LAST_RECORD_FIX: &str = "Commit the offset of the processed record plus one. If it already does, look at that record and at its log.";

const ODD_FORMAT: &str =
    "Its format differs from its neighbours', so it probably cannot be deserialized.";
const RETRIED: &str = "The application fetches it again and again.";
const RETRIED_WITH_OTHERS: &str = "The application fetches it again and again, but also records of other partitions. Its log says which one fails.";
const FIRST_UNCOMMITTED: &str = "It is the first uncommitted record of its partition, but another one may be failing. The application's log says which.";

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
    let blames_record = problem.kind == STUCK_CONSUMER
        || [STALL_FIX, LAST_RECORD_FIX].contains(&problem.fix.as_str());
    let Some(group) = problem.subject.group.as_deref().filter(|_| blames_record) else {
        return Vec::new();
    };

    let is_retrying = problem.fix == RETRY_FIX;
    let evidence = match problem.links.len() {
        _ if !is_retrying => FIRST_UNCOMMITTED,
        1 => RETRIED,
        _ => RETRIED_WITH_OTHERS,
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
