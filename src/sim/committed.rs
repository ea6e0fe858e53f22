//! Compares what `read_committed` consumers got in the end with the outcomes that transactional producers received.
//!
//! T1: they got everything that committed, and nothing else. T3: a transaction is there as a whole or not at all, in every
//! partition and with the offsets that it committed: so whatever a group transforms, it transforms exactly once.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Offset;

use super::checker::{Anomaly, AnomalyKind, Promise};
use super::history::{Ended, History, Place, Poll, Sent};

/// Anomalies of one kind that are told.
const TOLD: usize = 3;

/// Every anomaly of the transactions in a history, at most a few of each kind.
pub(super) fn check(history: &History, promise: Promise) -> Vec<Anomaly> {
    if history.transactions.all.is_empty() || history.transactions.unclean {
        return Vec::new();
    }
    let mut check = Check::new(history, promise);
    check.transactions();
    check.transformed();
    check.found
}

struct Check<'a> {
    history: &'a History,
    /// Earlier eras bind nothing.
    one_era: bool,
    /// Values in the logs at the end, and where, but for places that may have lost some.
    there: BTreeMap<u64, Place>,
    /// Those that a reader of committed records was given.
    shown: BTreeSet<u64>,
    found: Vec<Anomaly>,
}

impl<'a> Check<'a> {
    fn new(history: &'a History, promise: Promise) -> Check<'a> {
        let last = history.polls.iter().filter(|poll| poll.last);
        // What the cleaner takes, it may take from one of the two readers.
        let binds = |place| !history.forgives(place) && !history.keyed.places.contains(&place);
        let last = last.filter(|poll| binds(poll.place));
        let (committed, all): (Vec<&Poll>, Vec<&Poll>) = last.partition(|p| p.committed_only);
        let mut starts: BTreeMap<Place, Offset> = BTreeMap::new();
        for poll in &committed {
            let start = starts.entry(poll.place).or_insert(poll.log_start);
            *start = poll.log_start.max(*start);
        }
        let mut there = BTreeMap::new();
        for poll in all {
            let start = starts.get(&poll.place).copied().unwrap_or_default();
            let kept = poll.records.iter().filter(|(offset, _)| *offset >= start);
            there.extend(kept.map(|(_, value)| (*value, poll.place)));
        }
        let shown = committed.iter().flat_map(|poll| &poll.records);
        let shown = shown.map(|(_, value)| *value).collect();
        Check {
            history,
            one_era: !promise.earlier_eras_may_go || history.era == 0,
            there,
            shown,
            found: Vec::new(),
        }
    }

    fn find(&mut self, kind: AnomalyKind, what: String) {
        let told = self.found.iter().filter(|anomaly| anomaly.kind == kind);
        if told.count() < TOLD {
            self.found.push(Anomaly { kind, what });
        }
    }

    /// A value and where it is.
    fn name(&self, value: u64) -> String {
        let place = self
            .there
            .get(&value)
            .map(|place| self.history.name(*place));
        format!("{value:x} in {}", place.unwrap_or_default())
    }

    /// T1, T3: each transaction is shown as a whole or not at all.
    fn transactions(&mut self) {
        for (number, told) in self.history.transactions.all.iter().enumerate() {
            if !self.one_era && told.era != self.history.era {
                continue;
            }
            let there = told.values.iter().filter(|v| self.there.contains_key(v));
            let (shown, hidden): (Vec<u64>, Vec<u64>) =
                there.partition(|value| self.shown.contains(value));
            match (shown.first(), hidden.first()) {
                (Some(shown), _) if !told.may_have_committed() => {
                    let name = self.name(*shown);
                    let what =
                        format!("T1: {name} is given out, and transaction {number} did not commit");
                    self.find(AnomalyKind::Uncommitted, what);
                }
                (_, Some(hidden)) if told.committed == Some(true) => {
                    let name = self.name(*hidden);
                    let what =
                        format!("T1: {name} is not given out, and transaction {number} committed");
                    self.find(AnomalyKind::Withheld, what);
                }
                (Some(shown), Some(hidden)) => {
                    let (shown, hidden) = (self.name(*shown), self.name(*hidden));
                    let what = format!(
                        "T3: of transaction {number} {shown} is given out, and {hidden} is not"
                    );
                    self.find(AnomalyKind::Torn, what);
                }
                _ => {}
            }
        }
        if !self.one_era {
            return;
        }
        let alone = |value: &&u64| self.history.transactions.of(**value).is_none();
        let there = self.there.keys().filter(alone);
        let withheld: Vec<u64> = there.filter(|v| !self.shown.contains(v)).copied().collect();
        for value in withheld {
            let what = format!(
                "T1: {} is not given out, and in no transaction",
                self.name(value)
            );
            self.find(AnomalyKind::Withheld, what);
        }
    }

    /// T3: the records and the offsets of a transaction count together.
    fn transformed(&mut self) {
        let history = self.history;
        let transactions = &history.transactions;
        let mut source = transactions.source.iter();
        let was_cut = source.any(|topic| transactions.elected_uncleanly.contains(topic));
        if !self.one_era || history.groups.unclean || was_cut {
            return;
        }
        let committed = transactions.all.iter().filter(|told| match told.committed {
            Some(committed) => committed,
            None => told.values.iter().any(|value| self.shown.contains(value)),
        });
        let mut times: BTreeMap<(u32, u64), u32> = BTreeMap::new();
        for input in committed.flat_map(|told| &told.transformed) {
            *times.entry(*input).or_default() += 1;
        }
        // Without idempotence the record itself may be there twice.
        let sent = history.sent.iter().filter(|sent| !sent.idempotent);
        let repeated: BTreeSet<u64> = sent.map(|sent| sent.value).collect();
        let twice = times
            .iter()
            .filter(|((_, value), _)| !repeated.contains(value));
        let twice: Vec<_> = twice.filter(|(_, times)| **times > 1).collect();
        for ((group, value), times) in twice {
            let what = format!("T3: group {group} transformed {value:x} {times} times");
            self.find(AnomalyKind::Repeated, what);
        }
        // A transaction whose outcome nobody was told, and of which nothing is there, may have transformed it.
        let doubtful = transactions.all.iter().filter(|told| {
            let unseen = |value: &u64| !self.there.contains_key(value);
            told.committed.is_none() && told.commits && told.values.iter().all(unseen)
        });
        let doubtful: BTreeSet<_> = doubtful.flat_map(|told| &told.transformed).collect();
        let first = transactions.source.as_deref();
        // A record without an answer, as with acks=0, may arrive while the last readers read.
        let unanswered = |sent: &&Sent| matches!(sent.ended, Some((_, _, Ended::Unknown)));
        let unanswered: BTreeSet<u64> = history
            .sent
            .iter()
            .filter(unanswered)
            .map(|sent| sent.value)
            .collect();
        let mut missed = Vec::new();
        for value in self.shown.difference(&unanswered) {
            let place = self.there.get(value).map(|place| usize::from(place.0));
            let topic = place.map(|place| history.places[place].0.as_str());
            if topic != first || transactions.is_made(*value) {
                continue;
            }
            for group in &transactions.groups {
                let input = (*group, *value);
                if !times.contains_key(&input) && !doubtful.contains(&input) {
                    missed.push(input);
                }
            }
        }
        for (group, value) in missed {
            let what = format!("T3: group {group} never transformed {}", self.name(value));
            self.find(AnomalyKind::Missed, what);
        }
    }
}
