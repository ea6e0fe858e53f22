//! Measures a lesson's values from two snapshots: the newest, and the one from when the step's actions began.

use klar_base::ids::{BrokerId, PartitionIndex, Time, murmur2, partition_for_key};
use klar_inspect::faults::list;
use klar_inspect::{BrokerState, ClusterSnapshot, EventKind, PartitionSnapshot};

use super::facts::LessonFact;
use super::file::{LessonMetric, LessonProbe};

/// The number of keys that [`LessonMetric::Rerouted`] checks: as many as a lesson writes with `car-{n}`.
const KEYS: u32 = 20;

/// Two snapshots to compare.
pub struct SnapshotPair<'a> {
    pub before: &'a ClusterSnapshot,
    pub now: &'a ClusterSnapshot,
}

impl LessonProbe {
    /// Measures the value; `None` while it is unknown or out of bounds.
    pub fn evaluate(&self, snapshots: &SnapshotPair<'_>) -> Option<LessonFact> {
        let fact = snapshots.measure(self.see, &self.of)?;
        if self.at_least.is_none() && self.at_most.is_none() {
            return Some(fact);
        }
        let LessonFact::Number(number) = &fact else {
            return None;
        };
        let fits = self.at_least.is_none_or(|min| *number >= min)
            && self.at_most.is_none_or(|max| *number <= max);
        fits.then_some(fact)
    }
}

/// Parses a partition name such as `cars-1`.
pub fn parse_partition(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, number) = name.rsplit_once('-')?;
    Some((topic, PartitionIndex(number.parse().ok()?)))
}

pub(super) fn number(subject: impl TryInto<i64>) -> Option<LessonFact> {
    subject.try_into().ok().map(LessonFact::Number)
}

impl<'a> SnapshotPair<'a> {
    fn measure(&self, metric: LessonMetric, subject: &str) -> Option<LessonFact> {
        match metric {
            LessonMetric::Leader => number(leader(self.now, subject)?.0),
            LessonMetric::NewLeader => {
                let now = leader(self.now, subject)?;
                (leader(self.before, subject) != Some(now))
                    .then_some(LessonFact::Number(now.0.into()))
            }
            LessonMetric::Follower => number(self.follower(subject)?.0),
            LessonMetric::Hash => number(murmur2(subject.as_bytes()) & 0x7fff_ffff),
            LessonMetric::Grown => {
                let grown = self.grown(subject).filter(|(_, records)| *records > 0);
                let names: Vec<String> = grown.map(|(index, _)| index.to_string()).collect();
                (!names.is_empty()).then(|| LessonFact::Text(list(&names)))
            }
            LessonMetric::Written => number(self.grown(subject).map(|(_, n)| n).sum::<i64>()),
            LessonMetric::Records => {
                let held =
                    partitions(self.now, subject).map(|(_, p)| p.high_watermark - p.log_start);
                Some(LessonFact::Number(held.sum()))
            }
            LessonMetric::Spread => number(
                self.grown(subject)
                    .filter(|(_, records)| *records > 0)
                    .count(),
            ),
            LessonMetric::Rerouted => number(self.rerouted(subject)?),
            LessonMetric::Read => number(self.processed_total(subject)),
            LessonMetric::Shares => self.format_shares(subject),
            LessonMetric::Members => number(self.members(subject)?),
            LessonMetric::Busy => number(self.busy(subject)?),
            LessonMetric::Idle => self.idle(subject),
            LessonMetric::Reader => number(self.reader(subject)?),
            LessonMetric::NewReader => number(self.new_reader(subject)?),
            LessonMetric::Unread => number(self.reassignment_delay_ms(subject)?),
            LessonMetric::Lag => self.lag(subject).map(LessonFact::Number),
            LessonMetric::Silence => number(self.write_outage_ms(subject)?),
            LessonMetric::GivenUp => number(self.fencing_delay_ms()?),
            LessonMetric::Lost => number(self.lost(subject)?),
            LessonMetric::Again => Some(LessonFact::Number(self.surplus(subject)?.max(0))),
            LessonMetric::Missed => Some(LessonFact::Number((-self.surplus(subject)?).max(0))),
            LessonMetric::Rebalance => number(self.rebalance_ms(subject)?),
            LessonMetric::Moved => self.moved(subject),
            LessonMetric::Deleted => Some(LessonFact::Number(self.deleted(subject))),
            LessonMetric::Refused => self.last_produce_error(subject).map(LessonFact::Text),
            LessonMetric::Acked => number(self.acked(subject)?),
            LessonMetric::Appended => Some(LessonFact::Number(self.appended(subject))),
            LessonMetric::Unsynced => number(self.unsynced(subject)?),
            LessonMetric::Segments => number(self.segments(subject)),
            LessonMetric::Unstable => Some(LessonFact::Number(self.unstable(subject))),
            LessonMetric::Cleaned => {
                let (before, after) = self.cleaned(subject)?;
                number(before.saturating_sub(after))
            }
            LessonMetric::Left => number(self.cleaned(subject)?.1),
            LessonMetric::Isr => number(self.isr(subject)?),
            LessonMetric::NewBroker => number(self.new_broker()?.0),
            LessonMetric::Outsider => number(self.non_replica_broker(subject)?.0),
            LessonMetric::Holds => number(self.replica_count(subject)?),
            LessonMetric::Partitions => number(self.now.topic(subject)?.partitions.len()),
            LessonMetric::InSync => number(self.in_sync(subject)?),
            LessonMetric::Brokers => number(self.brokers()),
            LessonMetric::Consumer => {
                let mut newest = self.now.consumers.iter().rev();
                let newest =
                    newest.find(|c| c.state.is_alive() && c.plan.group() == Some(subject))?;
                number(newest.id)
            }
            LessonMetric::Producer => number(self.producer(subject)?.id),
        }
    }

    /// The replica count, once all replicas are in sync and no reassignment is in progress.
    fn in_sync(&self, subject: &str) -> Option<usize> {
        let whole = partitions(self.now, subject).map(|(_, partition)| {
            let moves = !partition.adding.is_empty() || !partition.removing.is_empty();
            let whole = partition.isr.len() == partition.replicas.len();
            (whole && !moves && partition.leader.is_some()).then_some(partition.isr.len())
        });
        whole.sum()
    }

    /// An in-sync follower, preferably not the controller, so that a lesson shows one failure at a time.
    fn follower(&self, subject: &str) -> Option<BrokerId> {
        let (topic, index) = parse_partition(subject)?;
        let partition = self.now.partition(topic, index)?;
        let followers = partition.isr.iter().copied();
        let mut followers: Vec<_> = followers
            .filter(|id| Some(*id) != partition.leader)
            .collect();
        followers.sort_by_key(|id| Some(*id) == self.now.controller);
        followers.first().copied()
    }

    /// How many records each partition got.
    fn grown(&self, subject: &str) -> impl Iterator<Item = (PartitionIndex, i64)> {
        partitions(self.now, subject).map(|(topic, now)| {
            let before = self.before.partition(topic, now.index);
            let before = before.map_or(0, |before| before.high_watermark.0.max(0));
            (now.index, (now.high_watermark.0 - before).max(0))
        })
    }

    /// How many of the keys go to another partition since a topic grew.
    fn rerouted(&self, subject: &str) -> Option<usize> {
        let partitions = |snapshot: &ClusterSnapshot| {
            let count = snapshot.topic(subject)?.partitions.len();
            i32::try_from(count).ok()
        };
        let (was, is) = (partitions(self.before)?, partitions(self.now)?);
        let keys = (0..KEYS).map(|n| format!("car-{n}"));
        let goes = |key: &String, count| partition_for_key(key.as_bytes(), count);
        Some(keys.filter(|key| goes(key, was) != goes(key, is)).count())
    }

    pub(super) fn events(&self) -> impl Iterator<Item = (Time, &'a EventKind)> {
        let from = self.before.event_number;
        let new = self
            .now
            .events
            .iter()
            .filter(move |event| event.number > from);
        new.map(|event| (event.time, &event.kind))
    }

    /// Milliseconds from the kill of a partition's leader to the first acknowledged write after it.
    fn write_outage_ms(&self, subject: &str) -> Option<u64> {
        let (topic, index) = parse_partition(subject)?;
        self.since_kill(|kind| {
            matches!(kind, EventKind::FirstProduceAcked { .. })
                && kind.topic() == Some((topic, Some(index)))
        })
    }

    /// Milliseconds from a broker's kill until the controller fenced it.
    fn fencing_delay_ms(&self) -> Option<u64> {
        let is_dead = |id: BrokerId| {
            let broker = self.now.broker(id);
            broker.is_some_and(|broker| broker.state == BrokerState::Killed)
        };
        self.since_kill(
            |kind| matches!(kind, EventKind::BrokerFenced { subject, .. } if is_dead(*subject)),
        )
    }

    /// On a busy machine more elections may follow the one that the kill led to, so the first event after it counts.
    fn since_kill(&self, ends: impl Fn(&EventKind) -> bool) -> Option<u64> {
        let mut events = self.events();
        let (killed, _) =
            events.find(|(_, kind)| matches!(kind, EventKind::BrokerKilled { .. }))?;
        let (ended, _) = events.find(|(_, kind)| ends(kind))?;
        Some(ended.since_us(killed).div_ceil(1_000))
    }
}

fn leader(snapshot: &ClusterSnapshot, subject: &str) -> Option<BrokerId> {
    let (topic, index) = parse_partition(subject)?;
    snapshot.partition(topic, index)?.leader
}

/// The partitions of a topic, or the one that has this name, each with its topic.
pub(super) fn partitions<'a>(
    snapshot: &'a ClusterSnapshot,
    subject: &str,
) -> impl Iterator<Item = (&'a str, &'a PartitionSnapshot)> + use<'a> {
    let of_topic = snapshot.topic(subject).map(|topic| (topic, None));
    let one = || {
        let (topic, index) = parse_partition(subject)?;
        Some((snapshot.topic(topic)?, Some(index)))
    };
    let found = of_topic.or_else(one).into_iter();
    found.flat_map(|(topic, only)| {
        let all = topic.partitions.iter();
        let wanted = all.filter(move |partition| only.is_none_or(|only| partition.index == only));
        wanted.map(|partition| (topic.name.as_str(), partition))
    })
}
