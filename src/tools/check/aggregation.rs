//! Compares the last value of each key, which is all that counts in the output of an aggregation.

use std::collections::BTreeMap;

use crate::identity::{IdentifiedRecord, bytes_text};

/// What a wrong last value says about the input of a sum or a count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueChange {
    /// Input is missing from it.
    Lower,
    /// Input was counted twice.
    Higher,
    /// The values are not numbers that only grow.
    Unknown,
}

#[derive(Debug)]
pub struct LastValueDifference<'a> {
    pub expected: &'a IdentifiedRecord,
    pub actual: Option<&'a IdentifiedRecord>,
    pub change: ValueChange,
}

/// The expected keys whose last value is missing or different.
pub fn differing_last_values<'a>(
    expected: &'a [IdentifiedRecord],
    actual: &'a [IdentifiedRecord],
) -> Vec<LastValueDifference<'a>> {
    let (mut last, mut only_grows) = (BTreeMap::new(), true);
    for record in expected {
        if let Some(previous) = last.insert(&record.key, record) {
            only_grows &=
                previous.value == record.value || change(previous, record) == ValueChange::Higher;
        }
    }
    let actual: BTreeMap<_, _> = actual.iter().map(|record| (&record.key, record)).collect();
    let differences = last.into_iter().filter_map(|(key, expected)| {
        let actual = actual.get(key).copied();
        let change = match actual {
            None => ValueChange::Lower,
            Some(actual) if actual.value == expected.value => return None,
            Some(actual) if only_grows => change(expected, actual),
            Some(_) => ValueChange::Unknown,
        };
        Some(LastValueDifference {
            expected,
            actual,
            change,
        })
    });
    differences.collect()
}

/// A value as text. The output of Java's LongSerializer and IntegerSerializer becomes its number.
pub fn value_text(record: &IdentifiedRecord) -> String {
    match record.value.as_deref() {
        None => "null".to_owned(),
        Some(bytes @ ([0, _, _, _] | [0, _, _, _, _, _, _, _])) => {
            let number = bytes
                .iter()
                .fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
            number.to_string()
        }
        Some(bytes) => bytes_text(bytes),
    }
}

/// The numbers in a value, such as the fields of a JSON object. A binary value has none.
fn numbers(record: &IdentifiedRecord) -> Vec<f64> {
    let text = value_text(record);
    if text.contains("\\x") || text.contains('\0') {
        return Vec::new();
    }
    let words = text.split(|one: char| !one.is_alphanumeric() && !".-+".contains(one));
    words.filter_map(|word| word.parse().ok()).collect()
}

fn change(from: &IdentifiedRecord, to: &IdentifiedRecord) -> ValueChange {
    let (from, to) = (numbers(from), numbers(to));
    let pairs = || from.iter().zip(&to);
    if from.len() != to.len() || from.iter().chain(&to).any(|number| *number < 0.0) {
        return ValueChange::Unknown;
    }
    match (
        pairs().any(|(from, to)| to < from),
        pairs().any(|(from, to)| to > from),
    ) {
        (true, false) => ValueChange::Lower,
        (false, true) => ValueChange::Higher,
        _ => ValueChange::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::ValueChange::{Higher, Lower, Unknown};
    use super::*;
    use crate::difference::tests::records;

    #[test]
    fn only_growing_numbers_tell_a_loss_from_a_repeat() {
        for (expected, actual, changes) in [
            ("a1 b2 a9", "b2 a4 a9", &[][..]),
            ("a9 b2 c1", "a10 b1", &[Higher, Lower, Lower]),
            ("a\0\0\0\x01", "a\0\0\x01\0", &[Higher]),
            (
                r#"a{"id":"c1","n":2,"sum":7.5}"#,
                r#"a{"id":"c1","n":1,"sum":3}"#,
                &[Lower],
            ),
            ("a[2,7]", "a[3,6]", &[Unknown]),
            ("a9 a5", "a4", &[Unknown]),
            ("a-5", "a-7", &[Unknown]),
            ("apaid", "aopen", &[Unknown]),
        ] {
            let (first, second) = (records(expected), records(actual));
            let found = differing_last_values(&first, &second);
            let found: Vec<_> = found.iter().map(|one| one.change).collect();
            assert_eq!(found, changes, "{expected}, {actual}");
        }
    }
}
