//! Compares the output of a run with that of the run without faults.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};

use crate::identity::{IdentifiedRecord, InputIndex};

/// The copies of each id, in the order of the output.
pub type CopiesById<'a> = BTreeMap<&'a str, Vec<&'a IdentifiedRecord>>;

/// How an output differs from the expected one. Each list is in the order of the output that it comes from.
#[derive(Debug, Default)]
pub struct OutputDifference<'a> {
    pub expected: CopiesById<'a>,
    pub actual: CopiesById<'a>,
    /// Expected records whose id occurs less often than expected.
    pub lost: Vec<&'a IdentifiedRecord>,
    /// Expected records whose id occurs more often than expected.
    pub duplicated: Vec<&'a IdentifiedRecord>,
    /// Records whose id is not expected at all.
    pub unexpected: Vec<&'a IdentifiedRecord>,
}

/// Two records with the same key, of which `earlier` should come first and is not known to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MisorderedPair<'a> {
    pub earlier: &'a IdentifiedRecord,
    pub later: &'a IdentifiedRecord,
}

fn copies_by_id(records: &[IdentifiedRecord]) -> CopiesById<'_> {
    let mut copies = CopiesById::new();
    for record in records {
        copies.entry(&record.id).or_default().push(record);
    }
    copies
}

fn is_first_copy(copies: &CopiesById<'_>, record: &IdentifiedRecord) -> bool {
    std::ptr::eq(copies[record.id.as_str()][0], record)
}

impl<'a> OutputDifference<'a> {
    pub fn new(expected: &'a [IdentifiedRecord], actual: &'a [IdentifiedRecord]) -> Self {
        let mut difference = OutputDifference {
            expected: copies_by_id(expected),
            actual: copies_by_id(actual),
            ..OutputDifference::default()
        };
        for record in expected {
            if is_first_copy(&difference.expected, record) {
                let (expected, actual) = difference.counts(&record.id);
                if actual < expected {
                    difference.lost.push(record);
                } else if actual > expected {
                    difference.duplicated.push(record);
                }
            }
        }
        for record in actual {
            if difference.counts(&record.id).0 == 0 && is_first_copy(&difference.actual, record) {
                difference.unexpected.push(record);
            }
        }
        difference
    }

    /// How often an id is expected, and how often it occurs.
    pub fn counts(&self, id: &str) -> (usize, usize) {
        let count = |copies: &CopiesById<'_>| copies.get(id).map_or(0, Vec::len);
        (count(&self.expected), count(&self.actual))
    }

    /// Checks the order of the first copies within each key, so that reading a range again is no violation.
    ///
    /// The right order is that of the input where a record's input is known, and else that of the expected output. Records
    /// from different input partitions have no order among each other.
    pub fn misordered(
        &self,
        actual: &'a [IdentifiedRecord],
        inputs: &InputIndex,
    ) -> Vec<MisorderedPair<'a>> {
        type ExpectedRank = (Option<Offset>, PartitionIndex, Offset);
        let mut latest: BTreeMap<_, (ExpectedRank, &IdentifiedRecord)> = BTreeMap::new();
        let mut pairs = Vec::new();
        for record in actual.iter().filter(|one| is_first_copy(&self.actual, one)) {
            let Some([expected]) = self.expected.get(record.id.as_str()).map(Vec::as_slice) else {
                continue;
            };
            let Some(source) = inputs.order_source(record) else {
                continue;
            };
            let rank = (source.offset, expected.partition.index, expected.offset);
            let sequence = (&record.key, source.partition, source.offset.is_some());
            let (latest_rank, latest) = latest.entry(sequence).or_insert((rank, record));
            if rank < *latest_rank {
                let (earlier, later) = (record, *latest);
                pairs.push(MisorderedPair { earlier, later });
                continue;
            }
            if record.partition != latest.partition {
                let (earlier, later) = (*latest, record);
                pairs.push(MisorderedPair { earlier, later });
            }
            (*latest_rank, *latest) = (rank, record);
        }
        pairs
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::identity::RecordIdentity;
    use crate::partitions::NamedPartition;

    /// Records of one partition. The first letter of an id is its key, and the rest its value.
    pub fn records(ids: &str) -> Vec<IdentifiedRecord> {
        let record = |(offset, id): (i64, &str)| IdentifiedRecord {
            id: id.to_owned(),
            key: id[..1].to_owned(),
            value: Some(id[1..].into()),
            partition: NamedPartition::new("topic", 0),
            offset: Offset(offset),
        };
        (0..).zip(ids.split_whitespace()).map(record).collect()
    }

    fn ids(records: &[&IdentifiedRecord]) -> String {
        let ids: Vec<&str> = records.iter().map(|record| record.id.as_str()).collect();
        ids.join(" ")
    }

    #[test]
    fn ids_are_compared_with_their_counts() {
        for (expected, actual, lost, duplicated, unexpected) in [
            ("a b c", "c b a", "", "", ""),
            ("a b c", "a c c", "b", "c", ""),
            ("a a b", "a b b b", "a", "b", ""),
            ("a b", "x a x", "b", "", "x"),
            ("a", "", "a", "", ""),
        ] {
            let (expected, actual) = (records(expected), records(actual));
            let found = OutputDifference::new(&expected, &actual);
            let lists = [&found.lost, &found.duplicated, &found.unexpected];
            assert_eq!(lists.map(|list| ids(list)), [lost, duplicated, unexpected]);
        }
    }

    fn misordered(inputs: Vec<IdentifiedRecord>, expected: &str, actual: &str) -> Vec<String> {
        let (expected, actual) = (records(expected), records(actual));
        let inputs = InputIndex::new(RecordIdentity::Expression, inputs);
        let pairs = OutputDifference::new(&expected, &actual).misordered(&actual, &inputs);
        let pairs = pairs.iter();
        pairs.map(|pair| ids(&[pair.earlier, pair.later])).collect()
    }

    #[test]
    fn only_first_copies_within_a_key_are_ordered() {
        let expected = "a1 a2 b1 a3";
        assert!(misordered(Vec::new(), expected, "b1 a1 a2 a1 a2 a3").is_empty());
        assert_eq!(
            misordered(Vec::new(), expected, "a2 a1 a2 b1 a3"),
            ["a1 a2"]
        );
    }

    #[test]
    fn the_input_decides_the_order_within_each_of_its_partitions() {
        let mut inputs = records("a1 a2 a3");
        assert_eq!(
            misordered(inputs.clone(), "a2 a1 a3", "a2 a1 a3"),
            ["a1 a2"]
        );
        inputs[0].partition.index = PartitionIndex(1);
        assert!(misordered(inputs, "a1 a2 a3", "a2 a3 a1").is_empty());
    }

    #[test]
    fn output_of_unknown_input_partitions_has_no_order() {
        let mut inputs = records("x y");
        assert_eq!(misordered(inputs.clone(), "a1 a2", "a2 a1"), ["a1 a2"]);
        inputs[0].partition.index = PartitionIndex(1);
        assert!(misordered(inputs.clone(), "a1 a2", "a2 a1").is_empty());
        assert_eq!(misordered(inputs, "x1 x2", "x2 x1"), ["x1 x2"]);
    }

    #[test]
    fn a_key_in_two_partitions_has_no_order() {
        let mut output = records("a1 a2");
        output[1].partition.index = PartitionIndex(1);
        let difference = OutputDifference::new(&output, &output);
        assert_eq!(
            difference.misordered(&output, &InputIndex::default()).len(),
            1
        );
    }
}
