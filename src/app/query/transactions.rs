//! Open transactions: where they write, who waits for them, and which of them are hanging.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_inspect::{
    ClusterSnapshot, Fact, Isolation, Lane, OpenTransaction, PartitionSnapshot, TopicSnapshot,
    TransactionOutcome, TransactionSnapshot, TransactionSpan, TransactionState,
};

use super::isolation::{self, Given, Kept};
use super::reported;
use crate::format;

/// The internal topic that coordinators keep transactions in.
const STATE_TOPIC: &str = "__transaction_state";
/// The internal topic that transactions commit groups' offsets to.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// How long nothing may be known of an open transaction before it counts as hanging, microseconds: what brokers report is
/// not of the same moment.
const HANGS_AFTER_US: u64 = 5_000_000;
/// The same on a remote cluster, whose lists may be stale or partial: Kafka's default `transaction.max.timeout.ms`.
const REMOTE_HANGS_AFTER_US: u64 = 15 * 60 * 1_000_000;
/// How much longer than its timeout a transaction may be open before somebody should know, milliseconds. Coordinators look
/// every few seconds.
const OVERDUE_AFTER_MS: u64 = 15_000;
/// A transaction that is open for less is not worth a word that comes and goes, microseconds.
pub const SETTLED_US: u64 = 1_000_000;

/// Transactional ids by their producers.
#[derive(Debug, Clone, Default)]
pub struct Producers<'a>(Vec<(ProducerId, &'a TransactionSnapshot)>);

impl<'a> Producers<'a> {
    pub fn of(picture: &'a ClusterSnapshot) -> Producers<'a> {
        let all = picture.transactions.iter();
        let mut all: Vec<_> = all.map(|one| (one.producer_id, one.as_ref())).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        Producers(all)
    }

    /// The transactional id that a producer uses, as its coordinator has it.
    pub fn get(&self, id: ProducerId) -> Option<&'a TransactionSnapshot> {
        let at = self.0.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.0[at].1)
    }

    /// `shop-3`, or `producer 4003` where no coordinator knows it.
    pub fn name(&self, id: ProducerId) -> String {
        match self.get(id) {
            Some(known) => known.id.clone(),
            None => format!("producer {id}"),
        }
    }
}

/// Where a transaction writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    /// As the partition has it, once something was written.
    pub open: Option<OpenTransaction>,
}

/// Whether something was written to a topic in transactions, as far as the picture knows.
pub fn has_some(picture: &ClusterSnapshot, topic: &TopicSnapshot) -> bool {
    let mut partitions = topic.partitions.iter();
    let mut lanes = picture.lanes.iter();
    let is_open = partitions.any(|p| !p.open_transactions.is_empty());
    is_open || lanes.any(|lane| lane.topic == topic.name && !lane.transactions.is_empty())
}

/// Why a transaction will not end as it should.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// No coordinator knows that it is open there: nobody will ever end it.
    Hangs,
    /// Its timeout is long over.
    Overdue,
    /// Some coordinators are not there, and one of them may know it.
    Unknown,
    /// A remote cluster has not listed it: it may be new, or hidden from this user.
    Unlisted,
}

impl Trouble {
    /// In a word.
    pub fn word(self) -> &'static str {
        match self {
            Trouble::Hangs => "hangs",
            Trouble::Overdue => "overdue",
            Trouble::Unknown => "unknown",
            Trouble::Unlisted => "not listed",
        }
    }

    /// What it means, and what to do.
    pub fn sentence(self) -> &'static str {
        match self {
            Trouble::Hangs => {
                "No coordinator knows that this transaction is open here, so nobody will end it. Consumers that read \
                 committed records only wait for ever. Abort it to let them go on."
            }
            Trouble::Overdue => {
                "Its timeout is over, and its coordinator has not aborted it. Consumers that read committed records only \
                 wait until it has ended. Abort it to let them go on."
            }
            Trouble::Unlisted => {
                "The coordinators have not listed this transaction. It may have just begun, or this user may not describe \
                 its transactional id."
            }
            Trouble::Unknown => {
                "Some partitions of __transaction_state have no leader, so nobody can tell whether this transaction goes \
                 on. Bring their brokers back."
            }
        }
    }
}

/// A transaction that has not ended everywhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Open<'a> {
    /// The transactional id of its producer, as the coordinator has it.
    pub known: Option<&'a TransactionSnapshot>,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// By topic and partition.
    pub places: Vec<Place<'a>>,
    pub trouble: Option<Trouble>,
}

impl<'a> Open<'a> {
    /// It is open in partitions that its coordinator does not know of.
    pub fn is_stray(&self) -> bool {
        matches!(
            self.trouble,
            Some(Trouble::Hangs | Trouble::Unknown | Trouble::Unlisted)
        )
    }

    /// Its outcome is open: nobody has decided to commit or abort it, and nobody may be about to.
    pub fn can_abort(&self) -> bool {
        match (self.trouble, self.known) {
            (Some(Trouble::Hangs), _) => true,
            (Some(Trouble::Unknown | Trouble::Unlisted), _) | (_, None) => false,
            (_, Some(known)) => known.state == TransactionState::Ongoing,
        }
    }

    /// `shop-3`, or `producer 4003` where no coordinator knows it.
    pub fn name(&self) -> String {
        match self.known {
            Some(known) => known.id.clone(),
            None => format!("producer {}", self.producer_id),
        }
    }

    /// Since when it is open; of one that no coordinator knows, since when nothing was written.
    pub fn since(&self) -> Time {
        let written = || {
            self.places
                .iter()
                .filter_map(|place| Some(place.open?.last_written))
        };
        match self.known {
            Some(known) if !self.is_stray() => known.began.unwrap_or(known.since),
            _ => written().max().unwrap_or_default(),
        }
    }

    /// Partitions of users' topics that it writes to: `payments 0, 1; orders 2`. `__consumer_offsets` if it only commits
    /// offsets.
    pub fn writes_to(&self) -> String {
        let mut words = String::new();
        let mut before = "";
        for place in self.places.iter().filter(|one| one.topic != OFFSETS_TOPIC) {
            if before == place.topic {
                words.push_str(", ");
            } else {
                let gap = if before.is_empty() { "" } else { "; " };
                words.push_str(&format!("{gap}{} ", place.topic));
                before = place.topic;
            }
            words.push_str(&place.partition.to_string());
        }
        if words.is_empty() && self.is_in(OFFSETS_TOPIC) {
            return OFFSETS_TOPIC.to_owned();
        }
        let listed = self.known.filter(|_| !self.is_stray()).map(|known| {
            let all = known.partition_count as usize;
            all.saturating_sub(known.partitions.len())
        });
        match listed.unwrap_or(0) {
            0 => words,
            more => format!("{words} and {} more", format::count(more as u64)),
        }
    }

    /// Whether it writes to a topic.
    pub fn is_in(&self, topic: &str) -> bool {
        self.places.iter().any(|place| place.topic == topic)
    }
}

/// A transaction that its coordinator should have aborted.
fn is_overdue(one: &TransactionSnapshot, now: Time) -> bool {
    let open_ms = one.began.map_or(0, |began| now.since_us(began) / 1_000);
    let is_late = |limit: u64| open_ms >= limit + OVERDUE_AFTER_MS;
    one.state == TransactionState::Ongoing && one.limit_ms().is_some_and(is_late)
}

/// Whether a coordinator counts a partition in. Of a long list it only reports the beginning.
fn counts(one: &TransactionSnapshot, topic: &str, partition: PartitionIndex) -> bool {
    let mut listed = one.partitions.iter();
    let is_listed = listed.any(|(name, index)| name == topic && *index == partition);
    is_listed || one.partitions.len() < one.partition_count as usize
}

/// Every transaction that is open somewhere: those in trouble first, then the oldest.
pub fn open(picture: &ClusterSnapshot, now: Time) -> Vec<Open<'_>> {
    open_in(picture, picture.topics.iter(), now)
}

/// As [`open`], for a caller that knows which topics have open transactions.
pub fn open_in<'a>(
    picture: &'a ClusterSnapshot,
    topics: impl Iterator<Item = &'a Arc<TopicSnapshot>>,
    now: Time,
) -> Vec<Open<'a>> {
    let mut written: BTreeMap<ProducerId, Vec<Place<'_>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            for open in &partition.open_transactions {
                let place = Place {
                    topic: &topic.name,
                    partition: partition.index,
                    open: Some(*open),
                };
                written.entry(open.producer_id).or_default().push(place);
            }
        }
    }
    let mut all = Vec::new();
    for one in picture.transactions.iter().map(AsRef::as_ref) {
        let places = written.remove(&one.producer_id).unwrap_or_default();
        let (own, strays): (Vec<_>, Vec<_>) = places.into_iter().partition(|place| {
            one.state.is_under_way() && counts(one, place.topic, place.partition)
        });
        if one.state.is_under_way() {
            all.push(Open {
                known: Some(one),
                producer_id: one.producer_id,
                producer_epoch: one.producer_epoch,
                places: with_joined(own, one),
                trouble: is_overdue(one, now).then_some(Trouble::Overdue),
            });
        }
        // It may have ended a moment ago, and the partition's leader reported before that.
        if !strays.is_empty() && now.since_us(one.since) >= HANGS_AFTER_US {
            all.extend(stray(picture, now, Some(one), strays));
        }
    }
    let unknown = written.into_values();
    all.extend(unknown.filter_map(|places| stray(picture, now, None, places)));
    all.sort_by_key(|one| (one.trouble.is_none(), one.since(), one.producer_id));
    all
}

/// The partitions that were written to, and those that were only announced.
fn with_joined<'a>(mut places: Vec<Place<'a>>, one: &'a TransactionSnapshot) -> Vec<Place<'a>> {
    for (topic, partition) in &one.partitions {
        let is_it = |place: &Place<'_>| place.topic == topic && place.partition == *partition;
        if !places.iter().any(is_it) {
            places.push(Place {
                topic,
                partition: *partition,
                open: None,
            });
        }
    }
    places.sort_by_key(|place| (place.topic, place.partition));
    places
}

/// A transaction in partitions that no coordinator counts in, unless it wrote there just now.
fn stray<'a>(
    picture: &ClusterSnapshot,
    now: Time,
    known: Option<&'a TransactionSnapshot>,
    mut places: Vec<Place<'a>>,
) -> Option<Open<'a>> {
    let silent = |place: &Place<'_>| {
        let written = place.open.map(|open| open.last_written);
        written.is_some_and(|written| now.since_us(written) >= HANGS_AFTER_US)
    };
    places.retain(silent);
    let first = places.first()?.open?;
    let is_recent = |place: &Place<'_>| {
        place
            .open
            .is_some_and(|open| now.since_us(open.last_written) < REMOTE_HANGS_AFTER_US)
    };
    let is_unsure = picture.remote.is_some()
        && (places.iter().any(is_recent)
            || reported::absent(picture, Fact::Transactions).is_some());
    let kept = picture.topic(STATE_TOPIC);
    let leaderless = kept.is_some_and(|topic| topic.partitions.iter().any(|p| p.leader.is_none()));
    Some(Open {
        known,
        producer_id: first.producer_id,
        producer_epoch: first.producer_epoch,
        places,
        trouble: Some(match leaderless && known.is_none() {
            true => Trouble::Unknown,
            false if is_unsure => Trouble::Unlisted,
            false => Trouble::Hangs,
        }),
    })
}

/// The transaction that keeps the last stable offset of a partition where it is, if readers of committed records wait there.
pub fn holder(partition: &PartitionSnapshot) -> Option<&OpenTransaction> {
    let waits = partition.last_stable < partition.high_watermark;
    partition.open_transactions.first().filter(|_| waits)
}

/// Whether a transaction is open for so long that it is worth a word.
pub fn is_settled(producers: &Producers<'_>, open: &OpenTransaction, now: Time) -> bool {
    let known = producers.get(open.producer_id);
    let since = known.and_then(|known| known.began);
    now.since_us(since.unwrap_or(open.last_written)) >= SETTLED_US
}

/// Transactions that have been open in a topic for more than a moment.
pub fn settled_in(picture: &ClusterSnapshot, topic: &TopicSnapshot, now: Time) -> u64 {
    let open = topic.partitions.iter().flat_map(|p| &p.open_transactions);
    let mut open = open.peekable();
    if open.peek().is_none() {
        return 0;
    }
    let producers = Producers::of(picture);
    let settled = open.filter(|open| is_settled(&producers, open, now));
    let settled: BTreeSet<ProducerId> = settled.map(|open| open.producer_id).collect();
    settled.len() as u64
}

/// A group that is not given what lies behind an open transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting<'a> {
    pub group: &'a str,
    /// The partitions where it waits: `payments-0`.
    pub places: Vec<String>,
    /// Offsets there that it will be given or not once the transaction has ended.
    pub behind: i64,
}

/// The groups that read committed records only and have come as far as a transaction lets them.
pub fn who_waits<'a>(picture: &'a ClusterSnapshot, open: &Open<'_>) -> Vec<Waiting<'a>> {
    let mut waiting = Vec::new();
    for group in &picture.groups {
        let mut one = Waiting {
            group: &group.group,
            places: Vec::new(),
            behind: 0,
        };
        for place in open.places.iter().filter(|place| place.open.is_some()) {
            let offset = group.offset(place.topic, place.partition);
            let partition = picture.partition(place.topic, place.partition);
            let (Some(offset), Some(partition)) = (offset, partition) else {
                continue;
            };
            let committed = offset.committed;
            let holds = holder(partition).is_some_and(|it| it.producer_id == open.producer_id);
            let is_behind = committed < partition.high_watermark;
            if holds && is_behind && has_come(picture, place, partition, committed) {
                one.places
                    .push(format!("{}-{}", place.topic, place.partition));
                one.behind += partition.high_watermark - committed;
            }
        }
        let waits = !one.places.is_empty();
        if waits && isolation::of_group(picture, group) == Some(Isolation::ReadCommitted) {
            waiting.push(one);
        }
    }
    waiting
}

/// Whether a reader of committed records has read all it gets for now. Many clients commit the offset after their last
/// record, and only markers and aborted records lie between that and the last stable offset.
fn has_come(
    picture: &ClusterSnapshot,
    place: &Place<'_>,
    partition: &PartitionSnapshot,
    committed: Offset,
) -> bool {
    let stable = partition.last_stable;
    let lane = picture.lane(place.topic, place.partition);
    let lane = lane.filter(|lane| lane.from <= committed && lane.to >= stable);
    let Some(lane) = lane.filter(|_| committed < stable) else {
        return committed >= stable;
    };
    let kept = Kept::from(partition, Some(lane), Isolation::ReadCommitted);
    Given::of(lane, committed..stable, committed, &kept).to_come == 0
}

/// What a transaction will commit for groups: `ledger: orders-2 @ 881`.
pub fn will_commit(picture: &ClusterSnapshot, producer: ProducerId) -> Vec<String> {
    let mut words = Vec::new();
    for group in &picture.groups {
        let own = group
            .pending
            .iter()
            .filter(|one| one.producer_id == producer);
        let offsets = own.map(|one| {
            let offset = format::signed(one.offset.0);
            format!("{}-{} @ {offset}", one.topic, one.partition)
        });
        let offsets: Vec<String> = offsets.collect();
        if !offsets.is_empty() {
            words.push(format!("{}: {}", group.group, offsets.join(", ")));
        }
    }
    words
}

/// How many records an open transaction has written to a partition; `None` where the picture does not hold them all.
pub fn written(picture: &ClusterSnapshot, place: &Place<'_>) -> Option<u64> {
    let open = place.open?;
    let partition = picture.partition(place.topic, place.partition)?;
    let lane = picture.lane(place.topic, place.partition)?;
    let is_whole = lane.from <= open.first && lane.to >= partition.log_end;
    let own = |span: &&TransactionSpan| {
        span.producer_id == open.producer_id && span.outcome == TransactionOutcome::Open
    };
    let mut spans = lane.transactions.iter().filter(own).peekable();
    (is_whole && spans.peek().is_some()).then(|| spans.map(|span| records(lane, span)).sum())
}

/// Records of a transaction that its lane has.
pub fn records(lane: &Lane, span: &TransactionSpan) -> u64 {
    let place = |offset: Offset| lane.cells.partition_point(|cell| cell.offset < offset);
    let batches = span.batches.iter();
    let count = batches.map(|(from, to)| place(*to).saturating_sub(place(*from)));
    count.sum::<usize>() as u64
}

/// A state in a word.
pub fn state_word(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => "not begun",
        TransactionState::Ongoing => "open",
        TransactionState::PrepareCommit => "committing",
        TransactionState::PrepareAbort => "aborting",
        TransactionState::CompleteCommit => "committed",
        TransactionState::CompleteAbort => "aborted",
        TransactionState::Dead => "expired",
        TransactionState::PrepareEpochFence => "fencing",
    }
}

/// How a transaction ended, in a word.
pub fn outcome_word(outcome: TransactionOutcome) -> &'static str {
    match outcome {
        TransactionOutcome::Open => "open",
        TransactionOutcome::Committed => "committed",
        TransactionOutcome::Aborted => "aborted",
    }
}

/// One transaction that ended, as the lanes of a topic have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub outcome: TransactionOutcome,
    pub records: u64,
    /// Partition, first offset in the lane and where its marker is.
    pub places: Vec<(PartitionIndex, Offset, Offset)>,
}

/// The transactions of a topic that ended lately, the newest first. Newer clients take another epoch for every transaction, so
/// what has the same epoch in several partitions is one. Where a partition has several with one epoch, each is listed alone.
pub fn ended(picture: &ClusterSnapshot, topic: &str, most: usize) -> Vec<Ended> {
    let mut found: BTreeMap<(ProducerId, ProducerEpoch), Vec<Ended>> = BTreeMap::new();
    // How far before its log's end each marker is: markers of several partitions have nothing else in common.
    let mut ages: Vec<(i64, Ended)> = Vec::new();
    let lanes = picture.lanes.iter().filter(|lane| lane.topic == topic);
    for lane in lanes {
        for span in &lane.transactions {
            let (Some(marker), Some((first, _))) = (span.marker, span.batches.first()) else {
                continue;
            };
            let key = (span.producer_id, span.producer_epoch);
            found.entry(key).or_default().push(Ended {
                producer_id: span.producer_id,
                producer_epoch: span.producer_epoch,
                outcome: span.outcome,
                records: records(lane, span),
                places: vec![(lane.partition, *first, marker)],
            });
        }
    }
    let age = |one: &Ended| {
        let ages = one.places.iter().filter_map(|(partition, _, marker)| {
            let partition = picture.partition(topic, *partition)?;
            Some(partition.log_end - *marker)
        });
        ages.min().unwrap_or(i64::MAX)
    };
    for mut parts in found.into_values() {
        parts.sort_by_key(|one| one.places[0]);
        let partition = |one: &Ended| one.places[0].0;
        let is_one = parts.windows(2).all(|two| {
            partition(&two[0]) != partition(&two[1]) && two[0].outcome == two[1].outcome
        });
        if is_one && let Some(mut whole) = parts.first().cloned() {
            whole.records = parts.iter().map(|one| one.records).sum();
            whole.places = parts.iter().map(|one| one.places[0]).collect();
            ages.push((age(&whole), whole));
        } else {
            ages.extend(parts.into_iter().map(|one| (age(&one), one)));
        }
    }
    ages.sort_by_key(|(age, one)| (*age, Reverse(one.producer_epoch)));
    ages.into_iter().take(most).map(|(_, one)| one).collect()
}

#[cfg(test)]
mod tests;
