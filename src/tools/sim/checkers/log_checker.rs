//! Checks whether a client history is consistent with a correct log.
//!
//! The anomalies are those that Jepsen looks for in Kafka: lost writes, reads of values that were never written, two
//! values at one offset, one value at two offsets, polls that skip or go back, reordered sends, and values that were
//! read and then vanished. The checker works on plain values from any recorder. It checks neither groups nor
//! transactions (see `txn_checker`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klar_base::ids::Offset;

use crate::history::compaction::LatestOffsetsByKey;
use crate::history::{ClientHistory, SendOutcome, SentRecord, SimPartitionId};

/// An inconsistency found in a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryAnomaly {
    pub kind: AnomalyKind,
    pub what: String,
}

/// Kinds of anomaly, with the invariant each breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// D1: acknowledged, and not there at the end.
    LostWrite,
    /// H5: read once, and not there at the end.
    Vanished,
    /// D3: two values at one offset.
    TwoAtOneOffset,
    /// P1: one value of an idempotent producer at two offsets.
    Duplicate,
    /// D3: read, and never sent or refused.
    Ghost,
    /// C1: a poll does not continue where the last one ended.
    Gap,
    /// C1: a poll passes over a record that is there.
    Skipped,
    /// D5: offsets in one poll do not increase, or lie outside of it.
    Disorder,
    /// D6: acknowledged before another one was sent, and behind it.
    Overtaken,
    /// D1: nobody could read the log to its end.
    Unread,
    /// T1: given to a reader of committed records, and it did not commit.
    Uncommitted,
    /// T1: committed, and not given to a reader of committed records.
    Withheld,
    /// T3: a transaction is there in part.
    Torn,
    /// T3: read and transformed more than once.
    Repeated,
    /// T3: the offset behind it is committed, and it was never transformed.
    Missed,
}

/// The durability guarantees that a history is checked against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogGuarantees {
    /// What was acknowledged or read in an earlier era may be gone.
    pub earlier_eras_may_be_lost: bool,
    /// Whether there is only one replica, so that acks=1 guarantees as much as acks=all.
    pub one_replica: bool,
}

impl fmt::Display for HistoryAnomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.what)
    }
}

/// Every anomaly of a history, at most a few of each kind.
pub fn check(history: &ClientHistory, guarantees: LogGuarantees) -> Vec<HistoryAnomaly> {
    let mut check = HistoryChecker::new(history, guarantees);
    check.check_polls();
    for partition in 0..history.partitions.len() {
        let partition =
            SimPartitionId(u16::try_from(partition).expect("places have numbers of 16 bits"));
        check.check_values(partition);
        check.check_final_log(partition);
        check.check_order(partition);
    }
    check.found
}

/// Counts the records that were acknowledged in an earlier era and are missing at the end.
pub(crate) fn count_lost_to_power_loss(history: &ClientHistory) -> u64 {
    let last = history.polls.iter().filter(|poll| poll.is_final);
    let there: BTreeSet<u64> = last.flat_map(|p| p.records.iter().map(|r| r.1)).collect();
    let gone = |sent: &&SentRecord| match sent.outcome {
        Some((_, era, SendOutcome::Acked(_))) => era < history.era && !there.contains(&sent.value),
        _ => false,
    };
    history.sent.iter().filter(gone).count() as u64
}

const MAX_REPORTED_PER_KIND: usize = 3;

struct HistoryChecker<'a> {
    history: &'a ClientHistory,
    promise: LogGuarantees,
    sent: BTreeMap<u64, &'a SentRecord>,
    /// The log as it was read at the end: where it started, and what was at which offset.
    finals: BTreeMap<SimPartitionId, (Offset, BTreeMap<Offset, u64>)>,
    /// The newest record of each key as anybody saw it, and as it was read at the end.
    newest: (LatestOffsetsByKey, LatestOffsetsByKey),
    found: Vec<HistoryAnomaly>,
}

impl<'a> HistoryChecker<'a> {
    fn new(history: &'a ClientHistory, guarantees: LogGuarantees) -> HistoryChecker<'a> {
        let sent = history.sent.iter().map(|sent| (sent.value, sent));
        let mut finals: BTreeMap<SimPartitionId, (Offset, BTreeMap<Offset, u64>)> = BTreeMap::new();
        for poll in history
            .polls
            .iter()
            .filter(|poll| poll.is_final && !poll.committed_only)
        {
            let end = finals.entry(poll.partition).or_default();
            end.0 = end.0.max(poll.log_start);
            end.1.extend(poll.records.iter().copied());
        }
        let mut newest = (LatestOffsetsByKey::default(), LatestOffsetsByKey::default());
        for poll in &history.polls {
            for (offset, value) in &poll.records {
                newest
                    .0
                    .observe(&history.compaction, poll.partition, *offset, *value);
                if poll.is_final {
                    newest
                        .1
                        .observe(&history.compaction, poll.partition, *offset, *value);
                }
            }
        }
        let seen = history.polls.iter().flat_map(|poll| {
            let records = poll.records.iter();
            records.map(|(offset, value)| (poll.partition, *offset, *value))
        });
        let acked = history.sent.iter().filter_map(|sent| match sent.outcome {
            Some((_, _, SendOutcome::Acked(Some(offset)))) => {
                Some((sent.partition, offset, sent.value))
            }
            _ => None,
        });
        for (partition, offset, value) in seen.chain(acked) {
            if history.compaction.is_expirable_tombstone(value) {
                newest
                    .0
                    .observe(&history.compaction, partition, offset, value);
                newest
                    .1
                    .observe(&history.compaction, partition, offset, value);
            }
        }
        HistoryChecker {
            history,
            promise: guarantees,
            sent: sent.collect(),
            finals,
            newest,
            found: Vec::new(),
        }
    }

    fn report(&mut self, kind: AnomalyKind, partition: SimPartitionId, what: impl fmt::Display) {
        use AnomalyKind::{Disorder, Ghost, Unread};
        if self.history.unclean.contains(&partition) && !matches!(kind, Disorder | Ghost | Unread) {
            return;
        }
        let reported = self.found.iter().filter(|anomaly| anomaly.kind == kind);
        if reported.count() < MAX_REPORTED_PER_KIND {
            let what = format!("{}: {what}", self.history.name(partition));
            self.found.push(HistoryAnomaly { kind, what });
        }
    }

    /// Whether results from this era must still hold at the end.
    fn is_binding_era(&self, era: u32) -> bool {
        era == self.history.era || !self.promise.earlier_eras_may_be_lost
    }

    /// Whether an acknowledgement of this record guarantees durability.
    fn is_durable(&self, sent: &SentRecord) -> bool {
        sent.acks_all || self.promise.one_replica
    }

    /// C1, D5: each consumer continues at its position, and offsets increase.
    fn check_polls(&mut self) {
        let mut positions: BTreeMap<(u32, SimPartitionId), Offset> = BTreeMap::new();
        let history = self.history;
        for poll in &history.polls {
            let before = positions.insert((poll.consumer, poll.partition), poll.next);
            if let Some(before) = before
                && before != poll.from
            {
                let (reader, from) = (poll.consumer, poll.from);
                let what = format!("reader {reader} was at {before} and read from {from}");
                self.report(AnomalyKind::Gap, poll.partition, what);
            }
            let inside = |offset: &Offset| (poll.from..poll.next).contains(offset);
            let increasing = poll.records.windows(2).all(|pair| pair[0].0 < pair[1].0);
            if !increasing || !poll.records.iter().all(|(offset, _)| inside(offset)) {
                let what = format!(
                    "a poll of {}..{} got {:?}",
                    poll.from, poll.next, poll.records
                );
                self.report(AnomalyKind::Disorder, poll.partition, what);
            }
        }
    }

    /// D3, P1: one value per offset, one offset per value, and only values that were sent.
    fn check_values(&mut self, partition: SimPartitionId) {
        let mut at: BTreeMap<(u32, Offset), u64> = BTreeMap::new();
        let mut of: BTreeMap<(u32, u64), Offset> = BTreeMap::new();
        let one_era = !self.promise.earlier_eras_may_be_lost;
        let era_of = |era: u32| if one_era { 0 } else { era };
        let history = self.history;
        let acked = history
            .sent
            .iter()
            .filter(|sent| sent.partition == partition);
        let acked = acked.filter(|sent| self.is_durable(sent));
        let acked = acked.filter_map(|sent| match sent.outcome {
            Some((_, era, SendOutcome::Acked(Some(offset)))) => Some((era, offset, sent.value)),
            _ => None,
        });
        let read = history
            .polls
            .iter()
            .filter(|poll| poll.partition == partition);
        let read = read.flat_map(|poll| poll.records.iter().map(|(o, v)| (poll.era, *o, *v)));
        let reported: Vec<(u32, Offset, u64)> = acked.chain(read).collect();
        for (era, offset, value) in reported {
            let era = era_of(era);
            let there = *at.entry((era, offset)).or_insert(value);
            if there != value {
                let what = format!("offset {offset} holds {there:x} and {value:x}");
                self.report(AnomalyKind::TwoAtOneOffset, partition, what);
            }
            let Some(sent) = self.sent.get(&value).copied() else {
                let what = format!("offset {offset} holds {value:x}, which nobody sent");
                self.report(AnomalyKind::Ghost, partition, what);
                continue;
            };
            if sent.partition != partition
                || matches!(sent.outcome, Some((_, _, SendOutcome::Refused)))
            {
                let what = format!("offset {offset} holds {value:x}, which does not belong there");
                self.report(AnomalyKind::Ghost, partition, what);
            }
            let first = *of.entry((era, value)).or_insert(offset);
            if first != offset && sent.idempotent {
                let what = format!("{value:x} is at offset {first} and at {offset}");
                self.report(AnomalyKind::Duplicate, partition, what);
            }
        }
        self.check_skips(partition, &at, era_of);
    }

    /// C1: a poll holds every record known to be in its range.
    fn check_skips(
        &mut self,
        partition: SimPartitionId,
        at: &BTreeMap<(u32, Offset), u64>,
        era_of: impl Fn(u32) -> u32,
    ) {
        let history = self.history;
        for poll in history
            .polls
            .iter()
            .filter(|poll| poll.partition == partition)
        {
            let era = era_of(poll.era);
            let from = poll.from.max(poll.log_start);
            if from >= poll.next {
                continue;
            }
            let got: BTreeSet<Offset> = poll.records.iter().map(|(offset, _)| *offset).collect();
            let known = at.range((era, from)..(era, poll.next));
            let keyed = &history.compaction;
            // Transactional records in committed reads are checked at the end.
            let judged_later = |value: u64| {
                poll.committed_only && history.transactions.transaction_of(value).is_some()
            };
            let excused = |offset: Offset, value: u64| {
                judged_later(value)
                    || self
                        .newest
                        .0
                        .may_be_compacted(keyed, partition, Some(offset), value)
            };
            let mut missed = known
                .filter(|((_, offset), value)| !got.contains(offset) && !excused(*offset, **value));
            if let Some(((_, offset), value)) = missed.next() {
                let (reader, next) = (poll.consumer, poll.next);
                let what = format!(
                    "reader {reader} read {from}..{next} without {value:x} at offset {offset}"
                );
                self.report(AnomalyKind::Skipped, partition, what);
            }
        }
    }

    /// D1, H5: what was acknowledged or read is there at the end.
    fn check_final_log(&mut self, partition: SimPartitionId) {
        if self.history.deleted.contains(&partition) {
            return;
        }
        let Some((start, log)) = self.finals.get(&partition).cloned() else {
            self.report(
                AnomalyKind::Unread,
                partition,
                "the log was not read at the end",
            );
            return;
        };
        let values: BTreeSet<u64> = log.values().copied().collect();
        let history = self.history;
        for sent in history
            .sent
            .iter()
            .filter(|sent| sent.partition == partition)
        {
            let Some((_, era, SendOutcome::Acked(offset))) = sent.outcome else {
                continue;
            };
            if !self.is_binding_era(era) || !self.is_durable(sent) {
                continue;
            }
            let kept = match offset {
                Some(offset) => offset < start || log.get(&offset) == Some(&sent.value),
                None => start > Offset::ZERO || values.contains(&sent.value),
            };
            let excused = || {
                let newest = &self.newest.1;
                newest.may_be_compacted(&history.compaction, partition, offset, sent.value)
            };
            if !kept && !excused() {
                let offset = offset.map_or_else(|| "no".to_owned(), |offset| offset.to_string());
                let value = sent.value;
                let what = format!("{value:x}, acknowledged at offset {offset}, is gone");
                self.report(AnomalyKind::LostWrite, partition, what);
            }
        }
        for poll in history
            .polls
            .iter()
            .filter(|poll| poll.partition == partition)
        {
            if !self.is_binding_era(poll.era) {
                continue;
            }
            for (offset, value) in &poll.records {
                let excused = || {
                    let newest = &self.newest.1;
                    newest.may_be_compacted(&history.compaction, partition, Some(*offset), *value)
                };
                if *offset >= start && log.get(offset) != Some(value) && !excused() {
                    let what = format!("{value:x}, read at offset {offset}, is gone");
                    self.report(AnomalyKind::Vanished, partition, what);
                }
            }
        }
    }

    /// D6: offsets follow the order in which records were acknowledged and sent.
    fn check_order(&mut self, partition: SimPartitionId) {
        let history = self.history;
        // (acknowledged, era, offset, value), in the order of acknowledgement.
        let mut acked: Vec<(u64, u32, Offset, u64)> = Vec::new();
        let mut sends: Vec<(u64, u32, Offset, u64)> = Vec::new();
        for sent in history
            .sent
            .iter()
            .filter(|sent| sent.partition == partition)
        {
            if let Some((ended, era, SendOutcome::Acked(Some(offset)))) = sent.outcome
                && self.is_durable(sent)
            {
                acked.push((ended, era, offset, sent.value));
                sends.push((sent.sent_at, era, offset, sent.value));
            }
        }
        acked.sort_unstable();
        sends.sort_unstable();
        let mut highest: BTreeMap<u32, (Offset, u64)> = BTreeMap::new();
        let mut acked = acked.into_iter().peekable();
        for (sent_at, era, offset, value) in sends {
            while let Some((_, era, offset, value)) = acked.next_if(|(ended, ..)| *ended < sent_at)
            {
                let top = highest.entry(era).or_insert((offset, value));
                *top = (*top).max((offset, value));
            }
            let one_era = !self.promise.earlier_eras_may_be_lost;
            let binding = highest.iter().filter(|(e, _)| one_era || **e == era);
            let top = binding.map(|(_, top)| *top).max();
            if let Some((before, earlier)) = top.filter(|(before, _)| *before >= offset) {
                let what = format!(
                    "{value:x} at offset {offset} was sent after {earlier:x} was acknowledged at {before}"
                );
                self.report(AnomalyKind::Overtaken, partition, what);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::PartitionIndex;

    use super::*;
    use crate::history::ConsumerPoll;

    const PLACE: SimPartitionId = SimPartitionId(0);

    fn empty() -> ClientHistory {
        let mut history = ClientHistory::default();
        history.partitions.push(("t".to_owned(), PartitionIndex(0)));
        history
    }

    fn send(history: &mut ClientHistory, value: u64) -> usize {
        history.record_send(SentRecord {
            producer: 0,
            partition: PLACE,
            value,
            acks_all: true,
            idempotent: true,
            sent_at: 0,
            outcome: None,
        })
    }

    fn acked(history: &mut ClientHistory, value: u64, offset: i64) {
        let index = send(history, value);
        history.record_outcome(index, SendOutcome::Acked(Some(Offset(offset))));
    }

    fn poll(history: &mut ClientHistory, consumer: u32, from: i64, values: &[u64], is_final: bool) {
        let records: Vec<_> = (from..).map(Offset).zip(values.iter().copied()).collect();
        history.polls.push(ConsumerPoll {
            consumer,
            partition: PLACE,
            from: Offset(from),
            next: Offset(from + values.len() as i64),
            log_start: Offset::ZERO,
            records,
            era: history.era,
            is_final,
            committed_only: false,
        });
    }

    fn kinds(history: &ClientHistory) -> Vec<AnomalyKind> {
        let guarantees = LogGuarantees {
            earlier_eras_may_be_lost: true,
            one_replica: true,
        };
        let mut kinds: Vec<_> = check(history, guarantees).iter().map(|a| a.kind).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }

    #[test]
    fn correct_history_has_no_anomalies() {
        let mut history = empty();
        acked(&mut history, 1, 0);
        acked(&mut history, 2, 1);
        let unknown = send(&mut history, 3);
        history.record_outcome(unknown, SendOutcome::Unknown);
        poll(&mut history, 1, 0, &[1], false);
        poll(&mut history, 1, 1, &[2, 3], false);
        poll(&mut history, 2, 0, &[1, 2, 3], true);
        assert_eq!(kinds(&history), []);
    }

    #[test]
    fn each_anomaly_is_found() {
        use AnomalyKind::*;
        let check = |expected: &[AnomalyKind], make: &dyn Fn(&mut ClientHistory)| {
            let mut history = empty();
            make(&mut history);
            assert_eq!(kinds(&history), expected);
        };
        check(&[Unread], &|_| {});
        check(&[LostWrite], &|h| {
            acked(h, 1, 0);
            poll(h, 1, 0, &[], true);
        });
        check(&[Vanished], &|h| {
            send(h, 1);
            poll(h, 1, 0, &[1], false);
            poll(h, 2, 0, &[], true);
        });
        check(&[LostWrite, TwoAtOneOffset], &|h| {
            acked(h, 1, 0);
            send(h, 2);
            poll(h, 1, 0, &[2], true);
        });
        check(&[Duplicate], &|h| {
            acked(h, 1, 0);
            poll(h, 1, 0, &[1, 1], true);
        });
        check(&[Ghost], &|h| poll(h, 1, 0, &[9], true));
        check(&[Ghost], &|h| {
            let refused = send(h, 1);
            h.record_outcome(refused, SendOutcome::Refused);
            poll(h, 1, 0, &[1], true);
        });
        check(&[Gap], &|h| {
            acked(h, 1, 0);
            acked(h, 2, 1);
            poll(h, 1, 0, &[1], false);
            poll(h, 1, 0, &[1], false);
            poll(h, 2, 0, &[1, 2], true);
        });
        check(&[Overtaken], &|h| {
            acked(h, 1, 1);
            acked(h, 2, 0);
            poll(h, 1, 0, &[2, 1], true);
        });
    }

    #[test]
    fn records_lost_to_a_power_loss_are_excused() {
        let mut history = empty();
        acked(&mut history, 1, 0);
        poll(&mut history, 1, 0, &[1], false);
        history.era += 1;
        acked(&mut history, 2, 0);
        poll(&mut history, 2, 0, &[2], true);
        assert_eq!(kinds(&history), []);
        let strict = LogGuarantees {
            earlier_eras_may_be_lost: false,
            one_replica: true,
        };
        assert!(!check(&history, strict).is_empty());
    }
}
