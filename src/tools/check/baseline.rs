//! What the run without faults has shown: the expected output, and how the program behaves.

use std::borrow::Cow;
use std::time::Duration;

use crate::identity::{IdentifiedRecord, RecordIdentity};
use crate::verdict::OutputDifference;

/// The output of a run.
#[derive(Debug, Clone)]
pub struct RunOutput {
    pub identity: RecordIdentity,
    pub records: Vec<IdentifiedRecord>,
}

#[derive(Debug, Clone)]
pub struct BaselineRun {
    pub output: RunOutput,
    pub has_input: bool,
    /// A hash of the input's keys and values.
    pub input_hash: u64,
    /// How many records it sent to the output topic.
    pub sent_records: usize,
    /// How many input records its commits or acknowledgements cover.
    pub committed_records: usize,
    pub commits_all_input: bool,
    /// Whether it exits when its work is done.
    pub exits: bool,
    /// Whether it joins a consumer group.
    pub joins_group: bool,
    /// The share groups through which it reads the input.
    pub share_groups: Vec<String>,
    pub uses_transactions: bool,
    /// Whether it asks for a response to a Produce request, with any `acks` but 0.
    pub awaits_acks: bool,
    /// The fewest replicas that an output partition has.
    pub output_replicas: usize,
    pub is_order_checked: bool,
    pub allows_duplicates: bool,
    /// Whether it may commit on a timer, instead of after each piece of its work.
    pub may_commit_on_timer: bool,
    pub longest_pause: Duration,
    pub share_work_duration: Duration,
}

impl RunOutput {
    /// Whether this has a record that `other` does not have, and is identified by key and value.
    pub fn has_other_values(&self, other: &RunOutput) -> bool {
        self.identity == RecordIdentity::KeyAndValue
            && !OutputDifference::new(&other.records, &self.records)
                .unexpected
                .is_empty()
    }

    pub fn by_key(&self) -> RunOutput {
        let by_key = |record: &IdentifiedRecord| IdentifiedRecord {
            id: record.key.clone(),
            ..record.clone()
        };
        RunOutput {
            identity: RecordIdentity::Key,
            records: self.records.iter().map(by_key).collect(),
        }
    }
}

impl BaselineRun {
    /// The expected and the actual output, identified alike.
    ///
    /// Where input may be processed twice, values that depend on earlier records, such as a count, may differ from the
    /// baseline's. The records are then only counted by key.
    pub fn comparable<'a>(&'a self, actual: &'a RunOutput) -> [Cow<'a, RunOutput>; 2] {
        if self.allows_duplicates && actual.has_other_values(&self.output) {
            return [&self.output, actual].map(|output| Cow::Owned(output.by_key()));
        }
        [&self.output, actual].map(Cow::Borrowed)
    }

    /// Whether no expected record is missing.
    pub fn is_complete(&self, actual: &RunOutput) -> bool {
        let [expected, actual] = self.comparable(actual);
        let difference = OutputDifference::new(&expected.records, &actual.records);
        difference.lost.is_empty()
    }
}
