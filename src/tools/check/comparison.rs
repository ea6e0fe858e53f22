//! Chooses how an output is compared with the expected one: record by record, by each key's last value, or only by counts.

use std::collections::BTreeSet;

use crate::aggregation::{ValueChange, differing_last_values};
use crate::difference::OutputDifference;
use crate::identity::{IdentifiedRecord, RecordIdentity};

/// The records of one output topic, or the ids that the observer printed.
#[derive(Debug, Clone)]
pub struct TopicOutput {
    /// `None` for the observer.
    pub topic: Option<String>,
    pub identity: RecordIdentity,
    pub records: Vec<IdentifiedRecord>,
}

#[derive(Debug, Clone)]
pub struct RunOutput {
    pub topics: Vec<TopicOutput>,
    /// With `--drive` or `--records`, a run has its own expectation: what it accepted or sent.
    pub required: Option<Vec<IdentifiedRecord>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComparisonMethod {
    Records,
    /// For an aggregation, whose intermediate values depend on timing.
    LastValues,
    /// For values that differ between runs.
    Keys,
}

#[derive(Debug, Clone)]
pub struct ExpectedOutput {
    pub output: TopicOutput,
    pub method: ComparisonMethod,
    /// Whether a key may stand for several input records, and no run without faults has ended with another value for it.
    pub may_aggregate: bool,
}

/// An expected and an actual output, identified alike.
#[derive(Debug)]
pub struct OutputPair {
    pub expected: TopicOutput,
    pub actual: TopicOutput,
    pub method: ComparisonMethod,
}

#[derive(Debug)]
pub struct OutputComparison {
    pub pairs: Vec<OutputPair>,
    /// Records that arrived in another output than expected, such as a dead-letter topic. The pairs leave them out.
    pub rerouted: Vec<IdentifiedRecord>,
    allows_duplicates: bool,
}

impl RunOutput {
    pub fn count(&self) -> usize {
        self.topics.iter().map(|one| one.records.len()).sum()
    }
}

impl TopicOutput {
    /// Whether this has a record that `other` does not have, and is identified by key and value.
    fn has_other_values(&self, other: &TopicOutput) -> bool {
        self.identity == RecordIdentity::KeyAndValue
            && !OutputDifference::new(&other.records, &self.records)
                .unexpected
                .is_empty()
    }

    /// An id that occurs more than once. A duplicate of one such record can hide the loss of another.
    pub fn repeated_id(&self) -> Option<&str> {
        let mut seen = BTreeSet::new();
        let mut ids = self.records.iter().map(|record| record.id.as_str());
        ids.find(|id| !seen.insert(*id))
    }

    pub fn identify_by_key(&mut self) {
        self.identity = RecordIdentity::Key;
        for record in &mut self.records {
            record.id.clone_from(&record.key);
        }
    }
}

impl ExpectedOutput {
    /// Chooses the method from a second run without faults.
    pub fn confirm(&mut self, second: &TopicOutput) {
        let first = &self.output;
        self.may_aggregate &= differing_last_values(&first.records, &second.records).is_empty();
        if first.has_other_values(second) || second.has_other_values(first) {
            self.method = if self.may_aggregate {
                ComparisonMethod::LastValues
            } else {
                ComparisonMethod::Keys
            };
        }
    }

    /// A value that no run without faults had shows that values depend on earlier records, as a sum does.
    pub fn pair_with(&self, actual: &TopicOutput, allows_duplicates: bool) -> OutputPair {
        let has_new_values =
            self.method == ComparisonMethod::Records && actual.has_other_values(&self.output);
        let method = if has_new_values && self.may_aggregate {
            ComparisonMethod::LastValues
        } else if has_new_values && allows_duplicates {
            ComparisonMethod::Keys
        } else {
            self.method
        };
        let (mut expected, mut actual) = (self.output.clone(), actual.clone());
        if method == ComparisonMethod::Keys {
            expected.identify_by_key();
            actual.identify_by_key();
        }
        OutputPair {
            expected,
            actual,
            method,
        }
    }
}

impl OutputPair {
    pub fn difference(&self) -> OutputDifference<'_> {
        OutputDifference::new(&self.expected.records, &self.actual.records)
    }

    /// Whether a duplicate could hide a loss.
    pub fn is_only_counted(&self) -> bool {
        self.method != ComparisonMethod::LastValues && self.expected.repeated_id().is_some()
    }
}

impl OutputComparison {
    pub fn new(
        expected: &[ExpectedOutput],
        actual: &RunOutput,
        allows_duplicates: bool,
    ) -> OutputComparison {
        let pairs = expected
            .iter()
            .zip(&actual.topics)
            .map(|(expected, output)| match &actual.required {
                Some(required) => OutputPair {
                    expected: TopicOutput {
                        records: required.clone(),
                        ..output.clone()
                    },
                    actual: output.clone(),
                    method: ComparisonMethod::Records,
                },
                None => expected.pair_with(output, allows_duplicates),
            });
        let mut comparison = OutputComparison {
            pairs: pairs.collect(),
            rerouted: Vec::new(),
            allows_duplicates,
        };
        for from in 0..expected.len() {
            for to in 0..expected.len() {
                if let Ok([from, to]) = comparison.pairs.get_disjoint_mut([from, to]) {
                    comparison.rerouted.extend(take_rerouted(from, to));
                }
            }
        }
        comparison
    }

    /// Whether no expected record or value is missing.
    pub fn is_complete(&self) -> bool {
        self.pairs.iter().all(|pair| match pair.method {
            ComparisonMethod::LastValues => {
                differing_last_values(&pair.expected.records, &pair.actual.records)
                    .iter()
                    .all(|one| self.allows_duplicates && one.change == ValueChange::Higher)
            }
            ComparisonMethod::Records | ComparisonMethod::Keys => pair.difference().lost.is_empty(),
        })
    }
}

/// Removes the records that one output lacks and the other has in addition, and returns them.
fn take_rerouted(from: &mut OutputPair, to: &mut OutputPair) -> Vec<IdentifiedRecord> {
    if [from.method, to.method].contains(&ComparisonMethod::LastValues) || from.is_only_counted() {
        return Vec::new();
    }
    let identity = from.expected.identity;
    let lost = from.difference().lost.into_iter();
    let mut lost: BTreeSet<String> = lost.map(|record| record.id.clone()).collect();
    for record in &to.expected.records {
        lost.remove(&identity.id_of(record));
    }
    let is_rerouted = |record: &mut IdentifiedRecord| lost.remove(&identity.id_of(record));
    let rerouted: Vec<_> = to.actual.records.extract_if(.., is_rerouted).collect();
    let ids: BTreeSet<String> = rerouted
        .iter()
        .map(|record| identity.id_of(record))
        .collect();
    from.expected
        .records
        .retain(|record| !ids.contains(&record.id));
    rerouted
}

#[cfg(test)]
mod tests {
    use super::ComparisonMethod::{Keys, LastValues, Records};
    use super::*;
    use crate::difference::tests::records;

    fn output(ids: &str) -> TopicOutput {
        let (identity, mut records) = (RecordIdentity::KeyAndValue, records(ids));
        for record in &mut records {
            record.id = identity.id_of(record);
        }
        TopicOutput {
            topic: None,
            identity,
            records,
        }
    }

    fn expected(first: &str, second: &str) -> ExpectedOutput {
        let mut expected = ExpectedOutput {
            output: output(first),
            method: Records,
            may_aggregate: true,
        };
        expected.confirm(&output(second));
        expected
    }

    fn compare(expected: &[ExpectedOutput], actual: &[&str]) -> OutputComparison {
        let topics = actual.iter().map(|ids| output(ids)).collect();
        OutputComparison::new(
            expected,
            &RunOutput {
                topics,
                required: None,
            },
            true,
        )
    }

    #[test]
    fn last_values_count_only_where_values_depend_on_earlier_records() {
        for (first, second, actual, method, is_complete, is_only_counted) in [
            // Events that share a key must all arrive, although the last one is right.
            ("a1 a2 a3", "a1 a2 a3", "a1 a3", Records, false, false),
            ("a1 a6", "a3 a5 a6", "a6", LastValues, true, false),
            ("a6", "a6", "a2 a6", LastValues, true, false),
            ("a1 a3 a6", "a1 a3 a6", "a1 a2 a5", LastValues, false, false),
            // The values are timestamps.
            ("a1 a2", "a3 a4", "a5 a6", Keys, true, true),
            ("a1 b2", "a3 b4", "a5 b6", Keys, true, false),
            ("a1 a1", "a1 a1", "a1 a1", Records, true, true),
        ] {
            let found = compare(&[expected(first, second)], &[actual]);
            let pair = &found.pairs[0];
            assert_eq!(
                (pair.method, found.is_complete(), pair.is_only_counted()),
                (method, is_complete, is_only_counted),
                "{first}, {second}, {actual}"
            );
        }
    }

    #[test]
    fn a_record_in_another_output_is_not_lost_unless_it_belongs_in_both() {
        let exact = |ids| ExpectedOutput {
            may_aggregate: false,
            ..expected(ids, ids)
        };
        let dead_letter = compare(&[exact("a1 b1"), exact("")], &["a1", "b1"]);
        assert!(dead_letter.is_complete());
        assert_eq!(dead_letter.rerouted.len(), 1);
        assert!(!compare(&[exact("a1 b1"), exact("a1 b1")], &["a1", "a1 b1"]).is_complete());
    }
}
