//! Compares `allOf`, `anyOf` and `oneOf`, and the subschemas that count as one of them. Each member of the shorter list
//! needs a compatible member of its own in the other.

use std::collections::{BTreeMap, VecDeque};

use super::forms::SchemaForm::{self, AllOf, AnyOf, OneOf};
use super::forms::SchemaPart;
use super::{JsonComparison, SchemaPair, may_fit};
use crate::error_type::ErrorType;
use crate::reasons::{ReasonList, place};

/// Equal for members that are written in the same way.
type MemberText = (SchemaForm, String);

/// The members of two combinations, without repetitions.
struct MemberLists<'a> {
    shorter: Vec<(MemberText, SchemaPart<'a>)>,
    longer: Vec<(MemberText, SchemaPart<'a>)>,
    is_reader_shorter: bool,
}

impl<'a> MemberLists<'a> {
    /// The reader's and the writer's member, given their positions in the shorter and in the longer list.
    fn pair(&self, short: usize, long: usize) -> (SchemaPart<'a>, SchemaPart<'a>) {
        let (short, long) = (self.shorter[short].1, self.longer[long].1);
        if self.is_reader_shorter {
            (short, long)
        } else {
            (long, short)
        }
    }

    fn candidates(&self, short: usize) -> impl Iterator<Item = usize> {
        (0..self.longer.len()).filter(move |long| {
            let (expected, written) = self.pair(short, *long);
            may_fit(expected, written)
        })
    }

    /// The partner of each member of the shorter list, if their forms leave no choice.
    fn forced_partners(&self) -> Option<Vec<usize>> {
        let mut partners = Vec::new();
        for short in 0..self.shorter.len() {
            let mut candidates = self.candidates(short);
            let only = candidates.next().filter(|_| candidates.next().is_none());
            partners.push(only.filter(|only| !partners.contains(only))?);
        }
        Some(partners)
    }
}

impl<'a> JsonComparison<'a, '_> {
    /// Compares a combination with a part that is none: one member must be compatible with that part.
    pub(super) fn compare_with_members(&mut self, pair: &SchemaPair<'a>) {
        let is_reader = pair.expected.form.is_combination();
        let combination = if is_reader {
            pair.expected
        } else {
            pair.written
        };
        let members = combination.members();
        // One alternative of the reader is enough, and so is one restriction of the writer.
        let is_one_enough =
            members.len() == 1 || (combination.form.combiner() == AllOf) != is_reader;
        let with = |one| {
            if is_reader {
                (one, pair.written)
            } else {
                (pair.expected, one)
            }
        };
        let mut candidates: Vec<_> = members.into_iter().map(with).collect();
        candidates.retain(|(expected, written)| is_one_enough && may_fit(*expected, *written));
        match candidates[..] {
            [] => self.report_forms(ErrorType::TypeChanged, pair),
            [(expected, written)] => {
                let enclosing = pair.enclosing.replacing(ErrorType::TypeChanged);
                self.queue_within(enclosing, expected, written, &pair.path);
            }
            _ if (candidates.iter()).any(|(expected, written)| self.fits(*expected, *written)) => {}
            _ => self.report_members(ErrorType::TypeChanged, pair),
        }
    }

    fn distinct_members(&mut self, part: SchemaPart<'a>) -> Vec<(MemberText, SchemaPart<'a>)> {
        const BYTES_PER_STEP: usize = 256;
        let mut members = BTreeMap::new();
        for member in part.members() {
            let is_own_part = std::ptr::eq(member.value, part.value);
            let text = if is_own_part {
                String::new()
            } else {
                member.value.to_string()
            };
            self.reasons.spend(text.len() / BYTES_PER_STEP);
            members.insert((member.form, text), member);
        }
        members.into_iter().collect()
    }

    pub(super) fn compare_combinations(&mut self, pair: &SchemaPair<'a>) {
        let [expected, written] =
            [pair.expected, pair.written].map(|one| self.distinct_members(one));
        let (wanted, found) = (pair.expected.form.combiner(), pair.written.form.combiner());
        let is_same_kind = wanted == found
            || wanted == AnyOf
            || (written.len() == 1 && (expected.len() == 1 || wanted == OneOf))
            || (expected.len() == 1 && found == AllOf);
        if !is_same_kind {
            return self.report_forms(ErrorType::CombinedTypeChanged, pair);
        }

        let is_reader_shorter = expected.len() < written.len();
        if is_reader_shorter && found != AllOf {
            self.report_members(ErrorType::SumTypeNarrowed, pair);
        } else if expected.len() > written.len() && wanted == AllOf {
            self.report_members(ErrorType::ProductTypeExtended, pair);
        }
        if self.has_trial_failed {
            return;
        }

        let (shorter, longer) = if is_reader_shorter {
            (expected, written)
        } else {
            (written, expected)
        };
        let lists = MemberLists {
            shorter,
            longer,
            is_reader_shorter,
        };
        // Without a choice there is no trial, so the reasons name the fields inside, and nesting has no limit.
        if let Some(partners) = lists.forced_partners() {
            for (short, long) in partners.into_iter().enumerate() {
                let (expected, written) = lists.pair(short, long);
                let enclosing = pair
                    .enclosing
                    .replacing(ErrorType::CombinedTypeSubschemasChanged);
                self.queue_within(enclosing, expected, written, &pair.path);
            }
            return;
        }
        let mut owners = vec![None; lists.longer.len()];
        let mut unmatched = Vec::new();
        for (short, (text, _)) in lists.shorter.iter().enumerate() {
            let same = lists
                .longer
                .binary_search_by(|(other, _)| other.cmp(text))
                .ok();
            match same.filter(|long| self.members_fit(&lists, short, *long)) {
                Some(long) => owners[long] = Some(short),
                None => unmatched.push(short),
            }
        }
        if !unmatched
            .into_iter()
            .all(|short| self.find_partner(&lists, short, &mut owners))
        {
            self.report_members(ErrorType::CombinedTypeSubschemasChanged, pair);
        }
    }

    fn members_fit(&mut self, lists: &MemberLists<'a>, short: usize, long: usize) -> bool {
        let (expected, written) = lists.pair(short, long);
        self.fits(expected, written)
    }

    /// Gives a member a partner, if need be by moving others to another one. `owners` has, for each member of the longer
    /// list, the member of the shorter list that it belongs to.
    fn find_partner(
        &mut self,
        lists: &MemberLists<'a>,
        start: usize,
        owners: &mut [Option<usize>],
    ) -> bool {
        // For each partner that has been reached: who wants it, and the partner that this member would give up.
        let mut wanted_by = BTreeMap::<usize, (usize, Option<usize>)>::new();
        let mut searching = VecDeque::from([(start, None)]);
        while let Some((short, held)) = searching.pop_front() {
            if !self.reasons.spend(owners.len()) {
                return true;
            }
            let (free, taken): (Vec<_>, Vec<_>) =
                (0..owners.len()).partition(|long| owners[*long].is_none());
            for long in free.into_iter().chain(taken) {
                if wanted_by.contains_key(&long) || !self.members_fit(lists, short, long) {
                    continue;
                }
                wanted_by.insert(long, (short, held));
                if let Some(owner) = owners[long] {
                    searching.push_back((owner, Some(long)));
                    continue;
                }
                let mut next = Some(long);
                while let Some(long) = next {
                    (owners[long], next) = (Some(wanted_by[&long].0), wanted_by[&long].1);
                }
                return true;
            }
        }
        false
    }

    fn report_members(&mut self, error_type: ErrorType, pair: &SchemaPair<'a>) {
        let ReasonList { reader, writer, .. } = *self.reasons;
        let (place, wanted, found) = (
            place(&pair.path),
            pair.expected.describe(),
            pair.written.describe(),
        );
        let reason = format!(
            "{place} is {found} in {writer} and {wanted} in {reader}, and their parts do not match one by one."
        );
        let remedies = [
            "Keep every alternative, and add no restriction.",
            "Keep every restriction, and do not add or widen an alternative.",
        ];
        self.report(error_type, &pair.path, reason, remedies);
    }
}
