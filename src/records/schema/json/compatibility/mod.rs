//! Whether one JSON schema may read the records of another, by the rules of Confluent's registry.
//!
//! Those rules compare the structure of two schemas, not the values that they accept. So they refuse some harmless
//! changes, such as `const` to `enum`, and ignore some keywords, such as `propertyNames`. klar does the same, because its
//! verdict must predict that of a production registry.

mod combinations;
mod forms;
mod members;
mod restrictions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use regex::Regex;

use self::forms::{PartKey, SchemaForm, SchemaPart};
use super::JsonSchema;
use crate::error_type::{EnclosingTypes, ErrorType};
use crate::limits::MAX_CHOICE_DEPTH;
use crate::reasons::{ReasonList, place};

/// A part of the reader, and the part of the writer that it must read.
struct SchemaPair<'a> {
    expected: SchemaPart<'a>,
    written: SchemaPart<'a>,
    path: String,
    enclosing: EnclosingTypes,
}

type PairKey = (PartKey, PartKey);

struct JsonComparison<'a, 'r> {
    reasons: &'a mut ReasonList<'r>,
    /// Whether properties may come and go regardless of `additionalProperties`.
    is_lenient: bool,
    pending: VecDeque<SchemaPair<'a>>,
    /// The pairs that have been queued, which ends recursion, and their order, for undoing a failed trial.
    assumed: BTreeSet<PairKey>,
    assumed_order: Vec<PairKey>,
    failed_trials: BTreeSet<PairKey>,
    /// While an alternative is tried, a mismatch is not reported, but ends that trial.
    trial_depth: usize,
    has_trial_failed: bool,
    patterns: BTreeMap<&'a str, Option<Regex>>,
}

pub fn check(
    reader: &JsonSchema,
    writer: &JsonSchema,
    is_lenient: bool,
    reasons: &mut ReasonList<'_>,
) {
    if (reader.draft, &reader.linked) == (writer.draft, &writer.linked) {
        return;
    }
    let mut comparison = JsonComparison {
        reasons,
        is_lenient,
        pending: VecDeque::new(),
        assumed: BTreeSet::new(),
        assumed_order: Vec::new(),
        failed_trials: BTreeSet::new(),
        trial_depth: 0,
        has_trial_failed: false,
        patterns: BTreeMap::new(),
    };
    comparison.queue(SchemaPart::root(reader), SchemaPart::root(writer), "");
    comparison.run();
}

/// The number of entries in the lists and maps of a schema, as a measure of the work to compare it.
fn breadth(part: SchemaPart<'_>) -> usize {
    let keywords = part.value.as_object().into_iter().flatten();
    let entries = keywords.map(|(keyword, value)| match value {
        serde_json::Value::Array(list) => list.len(),
        serde_json::Value::Object(map) if keyword != "$defs" && keyword != "definitions" => {
            map.len()
        }
        _ => 1,
    });
    entries.sum()
}

/// Whether two resolved parts are compatible whatever they contain.
fn always_fits(expected: SchemaPart<'_>, written: SchemaPart<'_>) -> bool {
    // Kafka Connect has changed the type with which it writes decimals.
    let is_connect_bytes = |part: SchemaPart<'_>| part.value["connect.type"] == "bytes";
    expected.form == SchemaForm::Anything
        || written.form == SchemaForm::Nothing
        || (expected.form.family() != written.form.family()
            && is_connect_bytes(expected)
            && is_connect_bytes(written))
}

/// False if the forms of two parts already rule out that they are compatible.
fn may_fit(expected: SchemaPart<'_>, written: SchemaPart<'_>) -> bool {
    let (expected, written) = (expected.resolved(), written.resolved());
    expected.form.family() == written.form.family()
        || expected.form.is_combination()
        || written.form.is_combination()
        || always_fits(expected, written)
}

impl<'a> JsonComparison<'a, '_> {
    fn queue(&mut self, expected: SchemaPart<'a>, written: SchemaPart<'a>, path: &str) {
        self.queue_within(self.reasons.enclosing.clone(), expected, written, path);
    }

    fn queue_within(
        &mut self,
        enclosing: EnclosingTypes,
        expected: SchemaPart<'a>,
        written: SchemaPart<'a>,
        path: &str,
    ) {
        let (expected, written) = (expected.resolved(), written.resolved());
        let key = (expected.key(), written.key());
        if self.reasons.spend(1) && self.assumed.insert(key) {
            self.assumed_order.push(key);
            let path = path.to_owned();
            self.pending.push_back(SchemaPair {
                expected,
                written,
                path,
                enclosing,
            });
        }
    }

    fn run(&mut self) {
        while let Some(pair) = self.pending.pop_front() {
            if self.has_trial_failed
                || !self
                    .reasons
                    .spend(breadth(pair.expected) + breadth(pair.written))
            {
                return;
            }
            // A trial runs in the middle of another pair, and reports nothing.
            if self.trial_depth == 0 {
                self.reasons.enclosing = pair.enclosing.clone();
            }
            self.compare(&pair);
        }
    }

    /// The remedies are for a new reader and for a new writer.
    fn report(
        &mut self,
        error_type: ErrorType,
        path: &str,
        reason: String,
        [for_reader, for_writer]: [&str; 2],
    ) {
        if self.trial_depth > 0 {
            self.has_trial_failed = true;
        } else {
            let remedy = self.reasons.remedy(for_reader, for_writer);
            self.reasons.add(error_type, path, reason, remedy);
        }
    }

    /// Whether the parts are compatible. This reports nothing.
    fn fits(&mut self, expected: SchemaPart<'a>, written: SchemaPart<'a>) -> bool {
        let key = (expected.key(), written.key());
        if self.trial_depth == MAX_CHOICE_DEPTH {
            self.reasons.spend(usize::MAX);
        }
        if !self.reasons.spend(1) {
            return true;
        } else if self.failed_trials.contains(&key) {
            return false;
        }
        let (outer, assumed_before) = (std::mem::take(&mut self.pending), self.assumed_order.len());
        let had_failed = std::mem::take(&mut self.has_trial_failed);
        self.trial_depth += 1;
        self.queue(expected, written, "");
        self.run();
        self.trial_depth -= 1;
        self.pending = outer;
        let has_failed = std::mem::replace(&mut self.has_trial_failed, had_failed);
        if has_failed {
            for key in self.assumed_order.split_off(assumed_before) {
                self.assumed.remove(&key);
            }
            self.failed_trials.insert(key);
        }
        !has_failed
    }

    fn compare(&mut self, pair: &SchemaPair<'a>) {
        let (expected, written) = (pair.expected, pair.written);
        if always_fits(expected, written) {
            return;
        }
        match (
            expected.form.is_combination(),
            written.form.is_combination(),
        ) {
            (true, true) => return self.compare_combinations(pair),
            (true, false) | (false, true) => return self.compare_with_members(pair),
            (false, false) => {}
        }
        if expected.form.family() != written.form.family() {
            return self.report_forms(ErrorType::TypeChanged, pair);
        }

        if (expected.form, written.form) == (SchemaForm::Integer, SchemaForm::Number) {
            self.report_forms(ErrorType::TypeNarrowed, pair);
        }
        self.compare_restrictions(pair);
        match expected.form {
            SchemaForm::Object => self.compare_objects(pair),
            SchemaForm::Array => self.compare_arrays(pair),
            SchemaForm::Not => self.compare_negations(pair),
            _ => {}
        }
    }

    fn report_forms(&mut self, error_type: ErrorType, pair: &SchemaPair<'a>) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (place, wanted, found) = (
            place(&pair.path),
            pair.expected.describe(),
            pair.written.describe(),
        );
        let reason = format!("{place} is {found} in {writer}, but {reader} accepts only {wanted}.");
        let remedies = ["Keep the type, or allow both with anyOf.", "Keep the type."];
        self.report(error_type, &pair.path, reason, remedies);
    }

    fn compare_negations(&mut self, pair: &SchemaPair<'a>) {
        let (Some(expected), Some(written)) =
            (pair.expected.child("not"), pair.written.child("not"))
        else {
            return;
        };
        // The reader may exclude only what the writer excludes, so the sides change places.
        if !self.fits(written, expected) {
            let ReasonList { reader, writer, .. } = *self.reasons;
            let place = place(&pair.path);
            let reason =
                format!("the \"not\" of {place} excludes values in {reader} that {writer} allows.");
            self.report(
                ErrorType::NotTypeExtended,
                &pair.path,
                reason,
                ["Do not exclude more.", "Keep excluding them."],
            );
        }
    }
}
