//! Turns the differences between a run's output and the expected one into violations with their explanations.

use std::collections::BTreeMap;

use klar_base::ids::Offset;
use klar_base::word_lists::join_with_and;

use crate::diagnosis::{
    AcknowledgedWrites, CheckFix, RecordDiagnosis, RecordHistory, WriteAttempt,
};
use crate::difference::{MisorderedPair, OutputDifference};
use crate::history::{RequestOutcome, RunHistory};
use crate::identity::{IdentifiedRecord, InputIndex, short_id};
use crate::output::SentRecord;
use crate::plan::{CheckPlan, DeliveryGuarantee};
use crate::report::{GuaranteeViolation, ViolationKind, count_of};

/// How many ids a violation lists, and how many of them are examined for a cause.
pub const MAX_LISTED_IDS: usize = 100;
/// How many further ids, or places of one id, a sentence names.
const MAX_NAMED: usize = 4;

/// The times that the program sent each id.
pub type AttemptsById<'a> = BTreeMap<String, Vec<WriteAttempt<'a>>>;

pub fn attempts_by_id(history: &RunHistory, sent: Vec<SentRecord>) -> AttemptsById<'_> {
    let mut attempts = AttemptsById::new();
    for one in sent {
        let attempt = history.entries[one.entry]
            .write()
            .map(|write| WriteAttempt {
                index: one.entry,
                write,
                offset: write
                    .base_offset
                    .map(|base| Offset(base.0 + one.position as i64)),
            });
        attempts.entry(one.record.id).or_default().extend(attempt);
    }
    attempts
}

pub fn acknowledged_writes(
    history: &RunHistory,
    attempts: &AttemptsById<'_>,
    inputs: &InputIndex,
    expected: &[IdentifiedRecord],
) -> AcknowledgedWrites {
    let mut acknowledged = AcknowledgedWrites::new();
    for record in expected {
        if let Some(input) = inputs.input_of(record) {
            let writes = attempts.get(&record.id).into_iter().flatten();
            let writes = (writes.map(|attempt| attempt.index))
                .filter(|index| history.entries[*index].outcome == RequestOutcome::Succeeded);
            let place = (input.partition.clone(), input.offset);
            acknowledged.entry(place).or_default().extend(writes);
        }
    }
    acknowledged
}

pub struct ViolationFinder<'a> {
    pub plan: &'a CheckPlan,
    /// `None` for the observer.
    pub topic: Option<&'a str>,
    pub history: &'a RunHistory,
    pub attempts: &'a AttemptsById<'a>,
    pub acknowledged: AcknowledgedWrites,
    pub inputs: &'a InputIndex,
    pub difference: OutputDifference<'a>,
    pub actual: &'a [IdentifiedRecord],
}

impl<'a> ViolationFinder<'a> {
    pub fn find(&self) -> Vec<GuaranteeViolation> {
        let difference = &self.difference;
        let mut found = vec![
            self.violation(ViolationKind::Lost, &difference.lost, |index| {
                let record = difference.lost[index];
                (
                    self.loss_summary(record),
                    self.diagnose(record, |record| record.diagnose_loss()),
                )
            }),
        ];
        if self.plan.guarantee == DeliveryGuarantee::ExactlyOnce {
            let (duplicated, unexpected) = (&difference.duplicated, &difference.unexpected);
            found.push(
                self.violation(ViolationKind::Duplicated, duplicated, |index| {
                    let record = duplicated[index];
                    let copies = &difference.actual[record.id.as_str()];
                    let diagnosis =
                        self.diagnose(record, |record| record.diagnose_duplicate(copies));
                    (self.duplicate_summary(record, copies), diagnosis)
                }),
            );
            found.push(
                self.violation(ViolationKind::Unexpected, unexpected, |index| {
                    let (name, place) = (
                        short_id(&unexpected[index].id),
                        self.places(&[unexpected[index]]),
                    );
                    (
                        format!(
                            "{name} is {place}, but the run without faults did not produce it."
                        ),
                        None,
                    )
                }),
            );
        }
        if self.plan.is_ordered {
            let pairs = difference.misordered(self.actual, self.inputs);
            let records: Vec<_> = pairs.iter().map(|pair| pair.earlier).collect();
            let describe = |index: usize| self.describe_reordering(pairs[index]);
            found.push(self.violation(ViolationKind::Reordered, &records, describe));
        }
        found.into_iter().flatten().collect()
    }

    /// Describes the first record whose cause is known, or else the first of all.
    fn violation(
        &self,
        kind: ViolationKind,
        records: &[&IdentifiedRecord],
        describe: impl Fn(usize) -> (String, Option<RecordDiagnosis>),
    ) -> Option<GuaranteeViolation> {
        let listed = &records[..records.len().min(MAX_LISTED_IDS)];
        let described = (0..listed.len()).map(|index| (index, describe(index)));
        let best = described.min_by_key(|(_, (_, diagnosis))| diagnosis.is_none());
        let (index, (mut summary, diagnosis)) = best?;
        let mut ids: Vec<String> = listed.iter().map(|record| record.id.clone()).collect();
        ids[..=index].rotate_right(1);
        if records.len() > 1 {
            let others = ids[1..].iter().map(|id| short_id(id));
            let others = list_text(others, records.len() - 1);
            let verb = if records.len() == 2 { "is" } else { "are" };
            let state = match kind {
                ViolationKind::Lost => "missing",
                ViolationKind::Duplicated => "duplicated",
                ViolationKind::Reordered => "out of order",
                ViolationKind::Unexpected | ViolationKind::Stalled => "unexpected",
            };
            summary = format!(
                "{} ({others} {verb} {state} too).",
                summary.trim_end_matches('.')
            );
        }
        let is_explained = diagnosis.is_some();
        let diagnosis = diagnosis.unwrap_or_else(|| {
            let is_unique = self.difference.counts(&listed[index].id).0 <= 1;
            self.with_history(listed[index], |record| record.unexplained(kind, is_unique))
        });
        Some(GuaranteeViolation {
            kind,
            count: records.len(),
            ids,
            summary,
            cause: diagnosis.cause,
            is_explained,
            fix: diagnosis.fix.text(self.history),
            requests: self.history.timeline(&diagnosis.evidence),
        })
    }

    /// An id that is expected several times stands for different records, so their requests cannot be told apart.
    fn diagnose(
        &self,
        record: &IdentifiedRecord,
        diagnose: impl FnOnce(&RecordHistory<'_>) -> Option<RecordDiagnosis>,
    ) -> Option<RecordDiagnosis> {
        let is_unique = self.difference.counts(&record.id).0 == 1;
        is_unique.then(|| self.with_history(record, diagnose))?
    }

    fn with_history<T>(
        &self,
        record: &IdentifiedRecord,
        examine: impl FnOnce(&RecordHistory<'_>) -> T,
    ) -> T {
        examine(&RecordHistory {
            history: self.history,
            name: &short_id(&record.id),
            input: self.inputs.input_of(record),
            attempts: self.attempts.get(&record.id).map_or(&[], Vec::as_slice),
            is_observed: self.topic.is_none(),
            acknowledged: &self.acknowledged,
            covering_commit: Default::default(),
        })
    }

    fn loss_summary(&self, record: &IdentifiedRecord) -> String {
        let name = short_id(&record.id);
        let output = self.topic.unwrap_or("the stored ids");
        let input = self.inputs.input_of(record);
        match (self.difference.counts(&record.id), input) {
            ((expected @ 2.., actual), _) => {
                format!(
                    "{name} occurs {} in {output} instead of {expected}.",
                    count_of(actual, "time")
                )
            }
            (_, Some(input)) => format!(
                "{name}, from {} offset {}, is missing from {output}.",
                input.partition, input.offset
            ),
            (_, None) => format!("{name} is missing from {output}."),
        }
    }

    fn duplicate_summary(&self, record: &IdentifiedRecord, copies: &[&IdentifiedRecord]) -> String {
        let name = short_id(&record.id);
        match self.difference.counts(&record.id) {
            (1, _) => format!("{name} is {}.", self.places(copies)),
            (expected, actual) => format!("{name} occurs {actual} times instead of {expected}."),
        }
    }

    fn describe_reordering(&self, pair: MisorderedPair<'_>) -> (String, Option<RecordDiagnosis>) {
        let MisorderedPair { earlier, later } = pair;
        let summary = format!(
            "{} should precede {}, which has the same key {}, but they are {}.",
            short_id(&earlier.id),
            short_id(&later.id),
            short_id(&earlier.key),
            self.places(&[earlier, later])
        );
        if earlier.partition != later.partition {
            let diagnosis = RecordDiagnosis {
                cause: "Kafka keeps order only within a partition.".into(),
                fix: CheckFix::InWords("Choose the partition by the key."),
                evidence: Vec::new(),
            };
            return (summary, Some(diagnosis));
        }
        let diagnose = |earlier: &RecordHistory<'_>| {
            self.diagnose(later, |later| earlier.diagnose_reordering(later))
        };
        (summary, self.diagnose(earlier, diagnose))
    }

    /// `at invoices-1 offsets 8 and 9`, or for an observer `in lines 3 and 7 of the stored ids`.
    fn places(&self, records: &[&IdentifiedRecord]) -> String {
        let plural = if records.len() == 1 { "" } else { "s" };
        let offsets = records.iter().map(|record| record.offset.to_string());
        let offsets = list_text(offsets, records.len());
        if self.topic.is_none() {
            return format!("in line{plural} {offsets} of the stored ids");
        }
        let partition = &records[0].partition;
        if records.iter().all(|record| record.partition == *partition) {
            return format!("at {partition} offset{plural} {offsets}");
        }
        let places = records.iter();
        let places = places.map(|one| format!("{} offset {}", one.partition, one.offset));
        format!("at {}", list_text(places, records.len()))
    }
}

/// `a, b and c`, or `a, b, c and 7 more`. `count` is the number of all items.
pub fn list_text(items: impl Iterator<Item = String>, count: usize) -> String {
    let named = if count > MAX_NAMED {
        MAX_NAMED - 1
    } else {
        count
    };
    let mut items: Vec<String> = items.take(named).collect();
    if count > named {
        items.push(format!("{} more", count - named));
    }
    join_with_and(items)
}
