//! Notices what happens to the topic and the group in view, by comparing each snapshot with the one before.
//!
//! The brokers cannot report it all: they see neither a pause nor a seek within the records that a consumer has fetched.
//! What happens while the card is not drawn goes unnoticed, so that it is not taken for new later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use klar_base::ids::{Offset, PartitionIndex, Time, TopicId};
use klar_model::{
    ClusterSnapshot, DeliveryEvent, DeliveryEventKind, RefetchReason, SkipReason, TopicSnapshot,
};
use klar_query::consumers::AnyConsumer;
use klar_query::reassignment::is_reassigning;

use crate::features::overview::traffic::{
    CHANGE_SHOWN_US, FAILURE_SHOWN_US, PartitionTraffic, TopicTraffic,
};

/// The effects of one action, such as a seek in several partitions, arrive within this time.
const SAME_ACTION_US: u64 = 1_000_000;
/// The deliveries report a seek within this time.
const MAX_REPORT_DELAY_MS: i64 = 3_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeekDirection {
    Back,
    Forward,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicChange {
    Joined {
        member_id: String,
    },
    Paused {
        member_id: String,
    },
    Resumed {
        member_id: String,
    },
    SpeedChanged {
        member_id: String,
    },
    Left {
        name: String,
        partitions: Vec<PartitionIndex>,
    },
    Moved(SeekDirection, BTreeSet<PartitionIndex>),
    PartitionsAdded {
        before: usize,
    },
    ReassignmentStarted,
    OvertakenByRetention,
}

#[derive(Debug, Clone, Default)]
pub struct TopicChanges {
    subject: Option<(TopicId, Option<String>)>,
    snapshot: Weak<ClusterSnapshot>,
    pass: u64,
    seen: Option<ObservedTopic>,
    changed_at: Option<Time>,
    latest: Option<TopicChange>,
}

impl TopicChanges {
    /// When the topic last changed, and how. The change is `None` if it was a crash, or concerned another group.
    pub fn latest(&self, topic: &TopicSnapshot, now: Time) -> Option<(Time, Option<&TopicChange>)> {
        let (id, _) = self.subject.as_ref()?;
        let at = self.changed_at?;
        (*id == topic.id && at <= now).then_some((at, self.latest.as_ref()))
    }

    /// Call it in every pass that draws the card. Returns whether there is a new change.
    pub fn observe(
        &mut self,
        snapshot: &Arc<ClusterSnapshot>,
        traffic: &TopicTraffic<'_>,
        pass: u64,
    ) -> bool {
        let subject = (
            traffic.topic.id,
            traffic.group.map(|group| group.name().to_owned()),
        );
        if self.subject.as_ref() != Some(&subject) {
            *self = TopicChanges {
                changed_at: self.latest(traffic.topic, snapshot.time).map(|(at, _)| at),
                subject: Some(subject),
                ..TopicChanges::default()
            };
        }
        if pass != self.pass + 1 || !traffic.is_group_known {
            self.seen = None;
        }
        self.pass = pass;

        if traffic.crashed_at() > self.changed_at {
            self.changed_at = traffic.crashed_at();
            self.latest = None;
        }

        let is_seen = self.seen.is_some() && self.snapshot.as_ptr() == Arc::as_ptr(snapshot);
        if is_seen || !traffic.is_group_known {
            return false;
        }
        self.snapshot = Arc::downgrade(snapshot);

        // A replay may go backwards.
        let before = self
            .seen
            .take()
            .filter(|before| before.time <= snapshot.time);
        let seen = self.seen.insert(ObservedTopic::new(snapshot.time, traffic));
        let Some(mut change) = before.and_then(|before| seen.change_since(&before, traffic)) else {
            return false;
        };

        if let Some((at, Some(TopicChange::Moved(earlier, others)))) =
            self.latest(traffic.topic, snapshot.time)
        {
            let age_us = snapshot.time.since_us(at);
            let has_only_applications = traffic.members.iter().all(|member| member.own.is_none());
            match &mut change {
                TopicChange::Moved(direction, partitions)
                    if direction == earlier && age_us < SAME_ACTION_US =>
                {
                    partitions.extend(others)
                }
                // A live reset makes applications join again.
                TopicChange::Joined { .. } if has_only_applications && age_us < CHANGE_SHOWN_US => {
                    return false;
                }
                _ => {}
            }
        }
        self.changed_at = Some(snapshot.time);
        self.latest = Some(change);
        true
    }
}

#[derive(Debug, Clone)]
struct ObservedTopic {
    time: Time,
    /// By member id.
    members: BTreeMap<String, ObservedMember>,
    partitions: Vec<ObservedPartition>,
    /// The records that were deleted before the group got them, and when that number last grew.
    deleted: u64,
    deleted_at: Option<Time>,
}

#[derive(Debug, Clone)]
struct ObservedMember {
    name: String,
    partitions: Vec<PartitionIndex>,
    is_own: bool,
    is_paused: bool,
    has_crashed: bool,
    max_rate: Option<f64>,
}

#[derive(Debug, Clone, Copy)]
struct ObservedPartition {
    is_reassigning: bool,
    committed: Option<Offset>,
    own: Option<OwnReadPosition>,
    /// The newest seek that the brokers saw.
    seek: Option<(Time, SeekDirection)>,
}

/// Where one of klar's own consumers reads.
#[derive(Debug, Clone, Copy)]
struct OwnReadPosition {
    /// The consumer's id and generation. A rebalance also sets positions.
    assignment: (u64, Option<i32>),
    offset: Option<Offset>,
    /// In all its partitions.
    processed: u64,
    /// Since when it runs without a limit, so that it may go back and catch up between two snapshots.
    unlimited_since: Option<Time>,
}

impl ObservedTopic {
    fn new(time: Time, traffic: &TopicTraffic<'_>) -> ObservedTopic {
        let members = traffic.members.iter().map(|member| {
            let observed = ObservedMember {
                name: member.name.clone(),
                partitions: member.partitions.clone(),
                is_own: member.own.is_some(),
                is_paused: member.is_paused(),
                has_crashed: member.crash.is_some(),
                max_rate: member.max_rate(),
            };
            (member.id.to_owned(), observed)
        });

        let positions = own_positions(traffic);
        let partitions = traffic.partitions.iter().map(|row| {
            let own = positions.get(&row.partition.index).copied();
            let events = row.delivered.iter().flat_map(|delivered| &delivered.events);
            ObservedPartition {
                is_reassigning: is_reassigning(row.partition),
                committed: row.lag.as_ref().and_then(|lag| lag.committed),
                own,
                seek: events
                    .filter_map(|event| reported_seek(event, own))
                    .max_by_key(|(at, _)| *at),
            }
        });

        ObservedTopic {
            time,
            members: members.collect(),
            partitions: partitions.collect(),
            deleted: traffic
                .partitions
                .iter()
                .filter_map(|row| Some(row.deleted_unread()?.records))
                .sum(),
            deleted_at: None,
        }
    }

    fn change_since(
        &mut self,
        before: &ObservedTopic,
        traffic: &TopicTraffic<'_>,
    ) -> Option<TopicChange> {
        // A consumer that leaves forgets its member id before its group does, and must keep its name.
        for (id, member) in self.members.iter_mut().filter(|(_, member)| !member.is_own) {
            if let Some(earlier) = before.members.get(id).filter(|earlier| earlier.is_own) {
                member.clone_from(earlier);
            }
        }

        self.deleted_at = before.deleted_at;
        if self.partitions.len() > before.partitions.len() {
            return Some(TopicChange::PartitionsAdded {
                before: before.partitions.len(),
            });
        }

        let mut pairs = self.partitions.iter().zip(&before.partitions);
        if pairs.any(|(now, earlier)| now.is_reassigning && !earlier.is_reassigning) {
            return Some(TopicChange::ReassignmentStarted);
        }

        // Retention that goes on deleting must not replace every other caption.
        if self.deleted > before.deleted {
            self.deleted_at = Some(self.time);
            if before
                .deleted_at
                .is_none_or(|at| self.time.since_us(at) > FAILURE_SHOWN_US)
            {
                return Some(TopicChange::OvertakenByRetention);
            }
        }

        let oldest = before.time.plus_ms(-MAX_REPORT_DELAY_MS);
        let reported_after = traffic.changed_at.map_or(oldest, |at| at.max(oldest));
        let pairs = self.partitions.iter_mut().zip(&before.partitions);
        let seeks = pairs
            .zip(&traffic.partitions)
            .filter_map(|((now, earlier), row)| {
                Some((
                    now.seek_since(earlier, reported_after, row)?,
                    row.partition.index,
                ))
            });
        let seeks = Vec::from_iter(seeks);
        let Some(&(direction, _)) = seeks.first() else {
            return self.member_change(before);
        };
        let alike = seeks.into_iter().filter(|(other, _)| *other == direction);
        Some(TopicChange::Moved(
            direction,
            alike.map(|(_, index)| index).collect(),
        ))
    }

    fn member_change(&self, before: &ObservedTopic) -> Option<TopicChange> {
        for (id, member) in self
            .members
            .iter()
            .filter(|(_, member)| !member.has_crashed)
        {
            let member_id = id.clone();
            let Some(earlier) = before.members.get(id) else {
                return Some(TopicChange::Joined { member_id });
            };
            match (earlier.is_paused, member.is_paused) {
                (false, true) => return Some(TopicChange::Paused { member_id }),
                (true, false) => return Some(TopicChange::Resumed { member_id }),
                _ => {}
            }
            if earlier.is_own && member.max_rate != earlier.max_rate {
                return Some(TopicChange::SpeedChanged { member_id });
            }
        }

        let mut earlier = before.members.iter();
        let (_, left) =
            earlier.find(|(id, member)| !member.has_crashed && !self.members.contains_key(*id))?;
        Some(TopicChange::Left {
            name: left.name.clone(),
            partitions: left.partitions.clone(),
        })
    }
}

impl ObservedPartition {
    fn seek_since(
        &mut self,
        before: &ObservedPartition,
        reported_after: Time,
        row: &PartitionTraffic<'_>,
    ) -> Option<SeekDirection> {
        if let Some((own, earlier)) = self.own.zip(before.own)
            && own.assignment == earlier.assignment
            && let Some(from) = earlier.offset
        {
            // A seek to a time or to the log's end has no offset until the leader responds.
            let Some(to) = own.offset else {
                self.own = before.own;
                return None;
            };
            if to < from {
                return Some(SeekDirection::Back);
            }

            let has_skipped =
                (to - from).unsigned_abs() > own.processed.saturating_sub(earlier.processed);
            let is_in_log = from >= row.partition.log_start && to <= row.partition.high_watermark;
            if has_skipped && is_in_log && row.has_only_records() {
                return Some(SeekDirection::Forward);
            }
        }

        if self.committed.is_some() && self.committed < before.committed {
            return Some(SeekDirection::Back);
        }
        let (at, direction) = self.seek?;
        let is_new = before.seek.is_none_or(|(earlier, _)| at > earlier);
        (is_new && at > reported_after).then_some(direction)
    }
}

fn own_positions(traffic: &TopicTraffic<'_>) -> BTreeMap<PartitionIndex, OwnReadPosition> {
    let mut positions = BTreeMap::new();
    for member in traffic
        .members
        .iter()
        .filter(|member| member.crash.is_none())
    {
        let Some(AnyConsumer::Regular(consumer)) = member.own else {
            continue;
        };
        let generation = consumer.member.as_ref().map(|member| member.generation);
        for owned in consumer
            .partitions
            .iter()
            .filter(|owned| owned.topic == traffic.topic.name)
        {
            let position = OwnReadPosition {
                assignment: (consumer.id, generation),
                offset: owned.position,
                processed: consumer.records,
                unlimited_since: member.max_rate().is_none().then_some(consumer.since),
            };
            positions.insert(owned.partition, position);
        }
    }
    positions
}

fn reported_seek(
    event: &DeliveryEvent,
    own: Option<OwnReadPosition>,
) -> Option<(Time, SeekDirection)> {
    match event.kind {
        DeliveryEventKind::Skipped(SkipReason::Reset | SkipReason::Seek) => {
            Some((event.time, SeekDirection::Forward))
        }
        DeliveryEventKind::FetchedAgain {
            reason: RefetchReason::Reset,
            last,
            ..
        } => Some((last, SeekDirection::Back)),
        DeliveryEventKind::FetchedAgain {
            reason: RefetchReason::Seek,
            last,
            ..
        } => {
            // Consumers also fetch uncommitted records again when they retry or resume.
            let since = own.and_then(|own| own.unlimited_since);
            let is_seek = event.committed > Some(event.offsets.start)
                || since.is_some_and(|since| last.since_us(since) > SAME_ACTION_US);
            is_seek.then_some((last, SeekDirection::Back))
        }
        DeliveryEventKind::Skipped(_) | DeliveryEventKind::FetchedAgain { .. } => None,
    }
}
