//! Reads the facts that a lesson needs from two pictures: the newest, and the one from when its acts began.

use klar_base::ids::{BrokerId, PartitionIndex, Time, murmur2, partition_for_key};
use klar_inspect::faults::list;
use klar_inspect::{BrokerState, ClusterSnapshot, EventKind, PartitionSnapshot};

use super::facts::Fact;
use super::file::{Finding, See};

/// Keys that [`See::Rerouted`] looks at: as many as a lesson writes with `car-{n}`.
const KEYS: u32 = 20;

/// Two pictures to compare.
pub struct Pictures<'a> {
    pub before: &'a ClusterSnapshot,
    pub now: &'a ClusterSnapshot,
}

impl Finding {
    /// What it is; `None` while it is not known, or not what the lesson waits for.
    pub fn look(&self, pictures: &Pictures<'_>) -> Option<Fact> {
        let fact = pictures.see(self.see, &self.of)?;
        if self.at_least.is_none() && self.at_most.is_none() {
            return Some(fact);
        }
        let Fact::Number(number) = &fact else {
            return None;
        };
        let fits = self.at_least.is_none_or(|least| *number >= least)
            && self.at_most.is_none_or(|most| *number <= most);
        fits.then_some(fact)
    }
}

/// A partition by its name: `cars-1`.
pub fn partition_of(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, number) = name.rsplit_once('-')?;
    Some((topic, PartitionIndex(number.parse().ok()?)))
}

pub(super) fn number(of: impl TryInto<i64>) -> Option<Fact> {
    of.try_into().ok().map(Fact::Number)
}

impl<'a> Pictures<'a> {
    fn see(&self, see: See, of: &str) -> Option<Fact> {
        match see {
            See::Leader => number(leader(self.now, of)?.0),
            See::NewLeader => {
                let now = leader(self.now, of)?;
                (leader(self.before, of) != Some(now)).then_some(Fact::Number(now.0.into()))
            }
            See::Follower => number(self.follower(of)?.0),
            See::Hash => number(murmur2(of.as_bytes()) & 0x7fff_ffff),
            See::Grown => {
                let grown = self.grown(of).filter(|(_, records)| *records > 0);
                let names: Vec<String> = grown.map(|(index, _)| index.to_string()).collect();
                (!names.is_empty()).then(|| Fact::Text(list(&names)))
            }
            See::Written => Some(Fact::Number(
                self.grown(of).map(|(_, records)| records).sum(),
            )),
            See::Records => {
                let held = partitions(self.now, of).map(|(_, p)| p.high_watermark - p.log_start);
                Some(Fact::Number(held.sum()))
            }
            See::Spread => number(self.grown(of).filter(|(_, records)| *records > 0).count()),
            See::Rerouted => number(self.rerouted(of)?),
            See::Read => number(self.read(of)),
            See::Shares => self.shared(of),
            See::Members => number(self.members(of)?),
            See::Busy => number(self.busy(of)?),
            See::Idle => self.idle(of),
            See::Reader => number(self.reader(of)?),
            See::NewReader => number(self.new_reader(of)?),
            See::Unread => number(self.unread(of)?),
            See::Lag => self.lag(of).map(Fact::Number),
            See::Silence => number(self.silence(of)?),
            See::GivenUp => number(self.given_up()?),
            See::Lost => number(self.lost(of)?),
            See::Again => Some(Fact::Number(self.surplus(of)?.max(0))),
            See::Missed => Some(Fact::Number((-self.surplus(of)?).max(0))),
            See::Rebalance => number(self.rebalance(of)?),
            See::Moved => self.moved(of),
            See::Deleted => Some(Fact::Number(self.deleted(of))),
            See::Refused => self.refusal(of).map(Fact::Text),
            See::Acked => number(self.acked(of)?),
            See::Appended => Some(Fact::Number(self.appended(of))),
            See::Unsynced => number(self.unsynced(of)?),
            See::Segments => number(self.segments(of)),
            See::Unstable => Some(Fact::Number(self.unstable(of))),
            See::Cleaned => {
                let (before, after) = self.cleaned(of)?;
                number(before.saturating_sub(after))
            }
            See::Left => number(self.cleaned(of)?.1),
            See::Isr => number(self.isr(of)?),
            See::NewBroker => number(self.new_broker()?.0),
            See::Outsider => number(self.outsider(of)?.0),
            See::Holds => number(self.held_by(of)?),
            See::Partitions => number(self.now.topic(of)?.partitions.len()),
            See::InSync => number(self.in_sync(of)?),
            See::Brokers => number(self.brokers()),
            See::Consumer => {
                let mut newest = self.now.consumers.iter().rev();
                let newest = newest.find(|c| c.state.is_alive() && c.plan.group() == Some(of))?;
                number(newest.id)
            }
            See::Producer => number(self.producer(of)?.id),
        }
    }

    /// All replicas, once each partition has its own in sync and none moves.
    fn in_sync(&self, of: &str) -> Option<usize> {
        let whole = partitions(self.now, of).map(|(_, partition)| {
            let moves = !partition.adding.is_empty() || !partition.removing.is_empty();
            let whole = partition.isr.len() == partition.replicas.len();
            (whole && !moves && partition.leader.is_some()).then_some(partition.isr.len())
        });
        whole.sum()
    }

    /// In sync, and if there is a choice not the one that decides for the cluster: one thing at a time.
    fn follower(&self, of: &str) -> Option<BrokerId> {
        let (topic, index) = partition_of(of)?;
        let partition = self.now.partition(topic, index)?;
        let followers = partition.isr.iter().copied();
        let mut followers: Vec<_> = followers
            .filter(|id| Some(*id) != partition.leader)
            .collect();
        followers.sort_by_key(|id| Some(*id) == self.now.controller);
        followers.first().copied()
    }

    /// How many records each partition got.
    fn grown(&self, of: &str) -> impl Iterator<Item = (PartitionIndex, i64)> {
        partitions(self.now, of).map(|(topic, now)| {
            let before = self.before.partition(topic, now.index);
            let before = before.map_or(0, |before| before.high_watermark.0.max(0));
            (now.index, (now.high_watermark.0 - before).max(0))
        })
    }

    /// How many of the keys go to another partition since a topic grew.
    fn rerouted(&self, of: &str) -> Option<usize> {
        let partitions = |picture: &ClusterSnapshot| {
            let count = picture.topic(of)?.partitions.len();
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

    /// Milliseconds from the end of a partition's leader to the first write acknowledged after it.
    fn silence(&self, of: &str) -> Option<u64> {
        let (topic, index) = partition_of(of)?;
        self.since_kill(|kind| {
            matches!(kind, EventKind::FirstProduceAcked { .. })
                && kind.topic() == Some((topic, Some(index)))
        })
    }

    /// Milliseconds from a broker's end until the controller had it lead nothing any more.
    fn given_up(&self) -> Option<u64> {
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

fn leader(picture: &ClusterSnapshot, of: &str) -> Option<BrokerId> {
    let (topic, index) = partition_of(of)?;
    picture.partition(topic, index)?.leader
}

/// The partitions of a topic, or the one that has this name, each with its topic.
pub(super) fn partitions<'a>(
    picture: &'a ClusterSnapshot,
    of: &str,
) -> impl Iterator<Item = (&'a str, &'a PartitionSnapshot)> + use<'a> {
    let of_topic = picture.topic(of).map(|topic| (topic, None));
    let one = || {
        let (topic, index) = partition_of(of)?;
        Some((picture.topic(topic)?, Some(index)))
    };
    let found = of_topic.or_else(one).into_iter();
    found.flat_map(|(topic, only)| {
        let all = topic.partitions.iter();
        let wanted = all.filter(move |partition| only.is_none_or(|only| partition.index == only));
        wanted.map(|partition| (topic.name.as_str(), partition))
    })
}
