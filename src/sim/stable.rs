//! Transactions as brokers show them at one moment, compared with what their producers know: T2, T3 and T5.
//!
//! T2: no last stable offset passes the first record of a transaction that is certainly open. T3: the markers of one
//! transaction are of one kind in all partitions, on every disk. T5: once everything is healed, no transaction stays open
//! for much longer than its timeout, unless an unclean election took its marker.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klar_base::ids::{BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_inspect::{Durability, Focus, OpenTransaction, PartitionSnapshot};
use klar_wire::records::{BatchView, ControlType, batches};

use super::across::{Broken, Partition, read_file};
use super::history::Place;
use super::world::{Part, START, World};

/// Milliseconds a coordinator may take to abort a transaction whose time is over.
const ABORT_MS: i64 = 5_000;
/// Bytes the record of a marker may unpack to.
const MARKER_BYTES: usize = 1024;

impl World {
    /// What does not hold of transactions; with `files`, in what brokers wrote.
    pub(super) fn look_at_transactions(&mut self, files: bool) -> Option<Broken> {
        if self.schedule.transactors.is_empty() {
            return None;
        }
        if files {
            return self.look_at_markers();
        }
        let first_open = self
            .history
            .transactions
            .first_open(self.now, self.history.era);
        let places = (0..).map(Place).zip(&self.history.places);
        let places = places.filter(|(place, _)| !self.history.forgives(*place));
        let firsts: BTreeMap<Partition, Offset> = places
            .filter_map(|(place, name)| Some((name.clone(), *first_open.get(&place)?)))
            .collect();
        let late = self.overdue_since();
        let cut = self.history.transactions.cut.clone();
        self.led(|broker, topic, shown| {
            let name = (topic.to_owned(), shown.index);
            let stable = shown.last_stable;
            let own = shown.open_transactions.iter().map(|open| open.first);
            let first = own.chain(firsts.get(&name).copied()).min();
            let first = first.map(|first| first.max(shown.log_start));
            if stable > shown.high_watermark || first.is_some_and(|first| stable > first) {
                let (high, index) = (shown.high_watermark, shown.index);
                let what = format!(
                    "{topic}-{index}: broker {broker} has {stable} as last stable offset, {high} as high watermark, and a transaction is open from {first:?} on"
                );
                return Some(("T2", what));
            }
            let open = shown.open_transactions.iter();
            let mut open = open.filter(|open| !may_hang(open, cut.get(&name)));
            let open = open.find(|open| late.is_some_and(|late| open.last_written < late))?;
            let (producer, index) = (open.producer_id, shown.index);
            let what = format!("{topic}-{index}: the transaction of producer {producer} stays open");
            Some(("T5", what))
        })
    }

    /// A transaction that was last written to before then has to have ended by now.
    fn overdue_since(&self) -> Option<Time> {
        let longest_ms = self
            .schedule
            .transactors
            .iter()
            .map(|t| t.timeout_ms)
            .max()?;
        let over_ms = i64::from(longest_ms) + ABORT_MS;
        let healed = START.plus_ms(self.schedule.length_ms);
        let due = self.part != Part::Faults && self.now >= healed.plus_ms(over_ms);
        (due && self.keeps_transactions()).then(|| self.now.plus_ms(-over_ms))
    }

    /// Whether nothing took what coordinators had decided: a transaction nobody knows of any more stays open, as with any
    /// Kafka, until somebody aborts it by hand.
    fn keeps_transactions(&self) -> bool {
        let kept = self.history.era == 0 || self.schedule.durability == Durability::Batch;
        kept && !self.history.groups.unclean && !self.history.transactions.unclean
    }

    /// Whether readers of committed records can read every partition to its end, and every value in the first topic is
    /// transformed that is to be.
    pub(super) fn transactions_are_over(&mut self) -> bool {
        if self.schedule.transactors.is_empty() || !self.keeps_transactions() {
            return true;
        }
        let (mut ends, cut) = (BTreeMap::new(), self.history.transactions.cut.clone());
        let open = self.led(|_, topic, shown| {
            let name = (topic.to_owned(), shown.index);
            let open = shown.open_transactions.iter();
            let hanging = open.filter(|open| may_hang(open, cut.get(&name)));
            // Records beyond the high watermark count: the last readers will get them.
            let end = hanging
                .map(|open| open.first)
                .min()
                .unwrap_or(shown.log_end);
            ends.insert(name, end);
            (shown.last_stable < end).then_some(())
        });
        open.is_none() && self.everything_is_transformed(&ends)
    }

    fn everything_is_transformed(&self, ends: &BTreeMap<Partition, Offset>) -> bool {
        let Some(first) = self.schedule.topics.first() else {
            return true;
        };
        let mut read: BTreeMap<u32, BTreeMap<PartitionIndex, Offset>> = BTreeMap::new();
        for client in &self.clients {
            if let super::clients::Role::Transactor(transactor) = &client.role
                && let Some((group, positions)) = transactor.has_read()
            {
                read.entry(group).or_default().extend(positions);
            }
        }
        let ends = ends.iter().filter(|((topic, _), _)| *topic == first.name);
        let ends: Vec<_> = ends.map(|((_, index), end)| (*index, *end)).collect();
        read.values().all(|positions| {
            let through = |(index, end): &(PartitionIndex, Offset)| {
                positions.get(index).is_some_and(|at| at >= end)
            };
            ends.iter().all(through)
        })
    }

    /// Shows `judge` every partition as its leader has it; the first thing that it finds.
    fn led<T>(
        &mut self,
        mut judge: impl FnMut(BrokerId, &str, &PartitionSnapshot) -> Option<T>,
    ) -> Option<T> {
        for (id, seat) in &mut self.seats {
            let Some(broker) = seat.broker.as_mut() else {
                continue;
            };
            let topics = broker.picture(self.now, &Focus::default()).topics;
            for topic in topics.iter() {
                let led = topic.partitions.iter();
                let mut led = led.filter(|p| p.leader == Some(*id) && p.trouble.is_none());
                let found = led.find_map(|partition| judge(*id, &topic.name, partition));
                if found.is_some() {
                    return found;
                }
            }
        }
        None
    }

    /// T3, on every disk. With transaction version 2 an epoch has one transaction.
    fn look_at_markers(&mut self) -> Option<Broken> {
        if !self.keeps_transactions() {
            return None;
        }
        let mut kinds: BTreeMap<(ProducerId, ProducerEpoch), (bool, PathBuf)> = BTreeMap::new();
        for (id, seat) in &self.seats {
            let segments = seat.disk.paths().into_iter();
            let segments = segments.filter(|path| path.extension().is_some_and(|e| e == "log"));
            for path in segments {
                let Ok(file) = read_file(&seat.disk, &path) else {
                    continue;
                };
                for batch in batches(&file).map_while(Result::ok) {
                    let Some(committed) = marks(&batch) else {
                        continue;
                    };
                    let header = batch.header();
                    let (producer, epoch) = (header.producer_id, header.producer_epoch);
                    let first = kinds
                        .entry((producer, epoch))
                        .or_insert_with(|| (committed, path.clone()));
                    if first.0 != committed {
                        let (other, path) = (first.1.display(), path.display());
                        let what = format!(
                            "epoch {epoch} of producer {producer} has other markers in {path} of broker {id} than in {other}"
                        );
                        return Some(("T3", what));
                    }
                }
            }
        }
        None
    }
}

/// Whether an unclean election at this moment may have taken a transaction's marker. It stays open then, as in Kafka.
fn may_hang(open: &OpenTransaction, cut: Option<&Time>) -> bool {
    cut.is_some_and(|cut| open.last_written <= *cut)
}

/// Whether a batch is the marker of a transaction, and of one that committed.
fn marks(batch: &BatchView<'_>) -> Option<bool> {
    if !batch.header().is_control() || !batch.header().has_producer() {
        return None;
    }
    let mut records = batch.records(MARKER_BYTES).ok()?;
    match records.next_record().ok()??.control_type()? {
        ControlType::Commit => Some(true),
        ControlType::Abort => Some(false),
        _ => None,
    }
}
