//! One fault: what was done to which brokers, and what events and pictures have reported since.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Time};

use super::clients::Clients;
use super::losses::{Lost, Tail, Writers};
use super::pictures::{is_internal, is_whole, least_in_sync, led_by, missing_votes, writes};
use crate::{BrokerState, ClusterSnapshot, Durability, Event, EventKind, Place};

/// Partitions of which a fault keeps what became of them; the others are counted.
const PLACES_KEPT: usize = 512;
/// Cluster time after the newest step in which clients may still feel it, microseconds.
const FELT_US: u64 = 5_000_000;
/// After so long, every event of a step has come, microseconds.
const TOLD_US: u64 = 1_000_000;
/// A broker that is fenced so soon after it was back had not quite come back, microseconds.
const AGAIN_US: u64 = 3_000_000;

/// What was done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Killed,
    Crashed {
        message: String,
    },
    /// It handed over what it led and stopped.
    Stopped,
    Paused,
    /// Its link to this broker was cut, and the controller fenced it.
    Cut {
        from: BrokerId,
    },
    /// The controller fenced it although nobody had done anything to it.
    Silent,
    /// All brokers ended at once, and files were cut to what was synced.
    Plug {
        /// `None` until the files are cut.
        durability: Option<Durability>,
    },
}

/// One fault and its effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Of the event it began with.
    pub number: u64,
    pub began: Time,
    pub kind: Kind,
    /// Those it happened to.
    pub brokers: Vec<BrokerId>,
    /// When they were in use again.
    pub back: Option<Time>,
    /// The records that are gone by it.
    pub lost: Vec<Lost>,
    pub(super) missed: Option<Missed>,
    /// Who became controller after the broker that it hit, and when.
    pub(super) controller: Option<(Time, BrokerId)>,
    pub(super) fenced: Option<Time>,
    /// When a clean stop was over.
    pub(super) ended: Option<Time>,
    /// Users' partitions that were led there.
    pub(super) led: Vec<Place>,
    /// Partitions that lost their leader by it.
    pub(super) fell: BTreeMap<Place, Fell>,
    /// Partitions whose changes were only counted, not reported one by one.
    pub(super) untold: u64,
    pub(super) thin: BTreeMap<Place, Thin>,
    /// Users' partitions there were.
    pub(super) partitions: usize,
    /// There is no other broker.
    pub(super) alone: bool,
    /// The controllers left and all, while those left are no majority.
    pub(super) votes: Option<(usize, usize)>,
    pub(super) clients: Clients,
    /// Losses that events reported.
    told: Vec<Lost>,
    /// Programs other than klar write.
    others_write: bool,
    /// The registrations it ended: a broker that is back has another one.
    epochs: BTreeMap<BrokerId, BrokerEpoch>,
    /// Something else has happened to its broker since.
    over: bool,
    /// Time of the newest event that belongs to it.
    newest: Time,
}

/// How the controller missed a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Missed {
    pub time: Time,
    /// When its connection broke, if it did.
    pub lost: Option<Time>,
    /// broker.session.timeout.ms.
    pub timeout_ms: i64,
    /// The controller.
    pub by: Option<BrokerId>,
}

/// A partition that lost its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fell {
    pub internal: bool,
    /// Who led it.
    old: Option<BrokerId>,
    /// The first leader epoch after that.
    since: LeaderEpoch,
    epoch: LeaderEpoch,
    /// Who leads it; `None` while nobody may.
    pub leader: Option<BrokerId>,
    pub elected: Option<Time>,
    /// Nobody led it for a while.
    pub was_down: bool,
    pub acked: Option<Time>,
    /// A leader was elected that may lack committed records, or committed ones were cut.
    pub unclean: bool,
    pub writers: Writers,
    pub tail: Tail,
}

impl Fell {
    /// Nothing that was acknowledged is gone.
    pub fn is_whole(&self) -> bool {
        let nothing_went = self.tail.is_known() && self.tail.records() == 0;
        let was_committed = !self.unclean && self.writers == Writers::Careful;
        self.leader.is_some() && (nothing_went || was_committed)
    }

    /// What only the old leader had counts as lost.
    pub fn counts(&self) -> bool {
        !self.internal && (self.unclean || self.writers == Writers::Careless)
    }
}

/// A partition with fewer replicas in sync than acks=all needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Thin {
    pub since: Time,
    pub until: Option<Time>,
    pub in_sync: Vec<BrokerId>,
    /// min.insync.replicas.
    pub least: usize,
}

impl Fault {
    /// `pictures` are the last one before it, if there is one, and the first that tells of it.
    pub(super) fn new(
        number: u64,
        began: Time,
        kind: Kind,
        pictures: (Option<&ClusterSnapshot>, &ClusterSnapshot),
    ) -> Fault {
        let (before, picture) = pictures;
        let earlier = before.unwrap_or(picture);
        let users = earlier.topics.iter().filter(|topic| !topic.internal);
        Fault {
            number,
            began,
            kind,
            brokers: Vec::new(),
            back: None,
            lost: Vec::new(),
            missed: None,
            controller: None,
            fenced: None,
            ended: None,
            led: Vec::new(),
            fell: BTreeMap::new(),
            untold: 0,
            thin: BTreeMap::new(),
            partitions: users.map(|topic| topic.partitions.len()).sum(),
            alone: picture.brokers.len() == 1,
            votes: None,
            clients: before.map(Clients::before).unwrap_or_default(),
            told: Vec::new(),
            others_write: earlier.connections.iter().any(writes),
            epochs: BTreeMap::new(),
            over: false,
            newest: began,
        }
    }

    /// It hit this broker, which the picture shows as it was before.
    pub(super) fn hit(&mut self, broker: BrokerId, before: &ClusterSnapshot) {
        self.brokers.push(broker);
        let registration = before.broker(broker).and_then(|one| one.registration);
        if let Some(known) = registration {
            self.epochs.insert(broker, known.epoch);
            // Nobody fences it a second time.
            self.fenced = known.fenced.then_some(self.began).or(self.fenced);
        }
        let users = before.topics.iter().filter(|topic| !topic.internal);
        let led = users.flat_map(|topic| led_by(topic, broker));
        let room = PLACES_KEPT.saturating_sub(self.led.len());
        self.led.extend(led.take(room));
    }

    /// It waits for something, and this broker is one it hit.
    pub(super) fn is_about(&self, broker: BrokerId) -> bool {
        self.is_open() && self.brokers.contains(&broker)
    }

    pub(super) fn is_open(&self) -> bool {
        !self.over && self.back.is_none()
    }

    /// The plug is out, and its files are not cut yet.
    pub(super) fn is_being_pulled(&self) -> bool {
        !self.over && self.kind == Kind::Plug { durability: None }
    }

    /// Nobody has noticed it.
    pub(super) fn is_idle(&self) -> bool {
        self.fenced.is_none() && self.ended.is_none() && self.fell.is_empty()
    }

    /// A broker that fell silent by itself is worth telling only if others took over from it.
    pub(super) fn is_told(&self) -> bool {
        self.kind != Kind::Silent || !self.fell.is_empty()
    }

    /// Something else happens now. If it happens to the same broker, this is over.
    pub(super) fn make_way(&mut self, broker: BrokerId) {
        self.over |= self.brokers.contains(&broker);
        self.clients.end();
    }

    /// Whether its broker, fenced now, was back only for a moment.
    pub(super) fn opens_again(&mut self, broker: BrokerId, now: Time) -> bool {
        let just_back = self.back.is_some_and(|back| now.since_us(back) < AGAIN_US);
        let opens = !self.over && just_back && self.brokers.contains(&broker);
        if opens {
            self.back = None;
        }
        opens
    }

    /// Adds what an event tells of it; false if the event is about something else.
    pub(super) fn take(&mut self, event: &Event, picture: &ClusterSnapshot) -> bool {
        let own = event.broker.is_some_and(|broker| self.is_about(broker));
        let taken = match &event.kind {
            EventKind::BrokerUnheard { subject, .. }
            | EventKind::BrokerFenced { subject, .. }
            | EventKind::BrokerUnfenced { subject, .. } => {
                self.is_about(*subject) && self.registered(event)
            }
            EventKind::BrokerResumed { .. } if own && self.kind == Kind::Paused => {
                // A fenced one is back once the controller uses it again.
                self.back = self.fenced.is_none().then_some(event.time);
                true
            }
            EventKind::BrokerStopped { .. } if own && self.kind == Kind::Stopped => {
                self.ended = Some(event.time);
                true
            }
            EventKind::ControllerChanged {
                from: Some(from), ..
            } if self.is_about(*from) && self.controller.is_none() => {
                self.controller = event.broker.map(|by| (event.time, by));
                true
            }
            EventKind::MorePartitionsChanged { count, .. }
                if self.is_open() && !self.fell.is_empty() =>
            {
                self.untold += count;
                true
            }
            EventKind::LeaderElected { .. } => self.elected(event, picture),
            EventKind::FirstProduceAcked { .. } => self.acked(event),
            EventKind::LogTruncated { .. } => self.truncated(event, picture),
            EventKind::IsrChanged { .. } => {
                self.isr_changed(event, picture);
                // It may end what an earlier fault began.
                false
            }
            EventKind::PlugPulled { .. } | EventKind::RecordsLost { .. } => {
                self.pulled(&event.kind, picture)
            }
            _ => false,
        };
        if taken {
            self.newest = self.newest.max(event.time);
        }
        taken
    }

    /// The controller has changed its mind about a broker that it hit.
    fn registered(&mut self, event: &Event) -> bool {
        match event.kind {
            EventKind::BrokerUnheard {
                lost, timeout_ms, ..
            } => {
                self.missed.get_or_insert(Missed {
                    time: event.time,
                    lost,
                    timeout_ms,
                    by: event.broker,
                });
            }
            EventKind::BrokerFenced { .. } => {
                // The first picture may show it fenced before its events are read.
                let earlier = self.fenced.filter(|time| *time > self.began);
                self.fenced = earlier.or(Some(event.time));
            }
            // With the plug pulled, all of them have to be.
            _ if self.brokers.len() > 1 => {}
            _ => self.back = Some(event.time),
        }
        true
    }

    fn elected(&mut self, event: &Event, picture: &ClusterSnapshot) -> bool {
        let EventKind::LeaderElected {
            topic,
            partition,
            from,
            to,
            epoch,
            unclean,
            ..
        } = &event.kind
        else {
            return false;
        };
        let place = (topic.clone(), *partition);
        let known = self.fell.get(&place);
        let led = from.is_some_and(|from| self.is_about(from));
        let awaited = known.is_some_and(|fell| fell.leader.is_none());
        if !led && !awaited {
            return false;
        }
        if known.is_none() && self.fell.len() == PLACES_KEPT {
            self.untold += 1;
            return true;
        }
        let (others_write, stops) = (self.others_write, self.kind == Kind::Stopped);
        let fell = self.fell.entry(place).or_insert_with(|| Fell {
            internal: is_internal(picture, topic),
            old: *from,
            since: *epoch,
            epoch: *epoch,
            leader: None,
            elected: None,
            // Until a clean stop is over, the old leader leads on.
            was_down: !stops,
            acked: None,
            unclean: false,
            writers: Writers::of(picture, topic, others_write),
            tail: Tail::default(),
        });
        fell.leader = *to;
        fell.epoch = *epoch;
        fell.elected = to.map(|_| event.time);
        fell.was_down |= to.is_none();
        fell.unclean |= unclean;
        true
    }

    fn acked(&mut self, event: &Event) -> bool {
        let EventKind::FirstProduceAcked {
            topic,
            partition,
            epoch,
            ..
        } = &event.kind
        else {
            return false;
        };
        let fell = self.fell.get_mut(&(topic.clone(), *partition));
        let Some(fell) = fell.filter(|fell| fell.epoch == *epoch && fell.acked.is_none()) else {
            return false;
        };
        fell.acked = Some(event.time);
        true
    }

    fn truncated(&mut self, event: &Event, picture: &ClusterSnapshot) -> bool {
        let EventKind::LogTruncated {
            topic,
            partition,
            from,
            to,
            below_high_watermark,
            ..
        } = &event.kind
        else {
            return false;
        };
        if to >= from {
            return false;
        }
        if let Kind::Plug { .. } = self.kind {
            return !self.over && self.tell_lost(picture, topic, *partition, (*to, *from));
        }
        let Some(fell) = self.fell.get_mut(&(topic.clone(), *partition)) else {
            return false;
        };
        let was_leader = event.broker.is_some() && event.broker == fell.old;
        if !was_leader && below_high_watermark.is_none() {
            return false;
        }
        fell.tail.cut(*to, *from, was_leader);
        fell.unclean |= below_high_watermark.is_some();
        true
    }

    fn pulled(&mut self, told: &EventKind, picture: &ClusterSnapshot) -> bool {
        let Kind::Plug { durability } = &mut self.kind else {
            return false;
        };
        match told {
            EventKind::PlugPulled {
                durability: kept, ..
            } => *durability = Some(*kept),
            EventKind::RecordsLost {
                topic,
                partition,
                from,
                below,
                ..
            } => {
                self.tell_lost(picture, topic, *partition, (*from, *below));
            }
            _ => return false,
        }
        true
    }

    fn tell_lost(
        &mut self,
        picture: &ClusterSnapshot,
        topic: &str,
        partition: PartitionIndex,
        (from, below): (Offset, Offset),
    ) -> bool {
        if !is_internal(picture, topic) {
            self.told.push(Lost {
                topic: topic.to_owned(),
                partition,
                from,
                below,
            });
            // One range a partition: events may come again and again.
            self.told = Lost::joined(std::mem::take(&mut self.told));
        }
        true
    }

    fn isr_changed(&mut self, event: &Event, picture: &ClusterSnapshot) {
        let EventKind::IsrChanged {
            topic,
            partition,
            from,
            to,
            ..
        } = &event.kind
        else {
            return;
        };
        let place = (topic.clone(), *partition);
        let known = self.thin.get_mut(&place);
        if let Some(thin) = known.filter(|thin| thin.until.is_none()) {
            thin.in_sync.clone_from(to);
            thin.until = (to.len() >= thin.least).then_some(event.time);
            return;
        }
        let left = from.iter().filter(|id| !to.contains(id));
        let by_it = left.copied().any(|id| self.is_about(id));
        let least = least_in_sync(picture, topic);
        let has_become_thin = from.len() >= least && to.len() < least && !to.is_empty();
        let has_room = self.thin.len() < PLACES_KEPT;
        if by_it && has_become_thin && has_room && !is_internal(picture, topic) {
            let thin = Thin {
                since: event.time,
                until: None,
                in_sync: to.clone(),
                least,
            };
            self.thin.insert(place, thin);
        }
    }

    /// Adds what a picture shows of it. Call it after its events were taken.
    pub(super) fn look(&mut self, picture: &ClusterSnapshot) {
        if !self.over {
            self.compare_logs(picture);
        }
        if self.is_open() {
            self.back = self.returned(picture);
        }
        if self.fenced.is_some() && picture.time.since_us(self.newest) > TOLD_US {
            self.forget_moved(picture);
        }
        self.votes = self.is_open().then(|| missing_votes(picture)).flatten();
        if !self.clients.is_over() {
            self.clients.look(picture);
            if self.is_quiet(picture.time) {
                self.clients.end();
            }
        }
        self.lost = self.losses();
    }

    /// What it led in the last picture before it may have moved by itself just then: no event of this fault comes.
    fn forget_moved(&mut self, picture: &ClusterSnapshot) {
        let (fell, brokers) = (&self.fell, &self.brokers);
        self.led.retain(|place| {
            let partition = picture.partition(&place.0, place.1);
            let leader = partition.and_then(|partition| partition.leader);
            fell.contains_key(place) || leader.is_some_and(|id| brokers.contains(&id))
        });
    }

    fn compare_logs(&mut self, picture: &ClusterSnapshot) {
        let has_followed = self.ended.is_some() || self.back.is_some();
        for ((topic, index), fell) in &mut self.fell {
            if fell.tail.is_known() {
                continue;
            }
            match self.kind {
                Kind::Stopped if has_followed => fell.tail.trust(),
                Kind::Stopped | Kind::Plug { .. } => {}
                _ => {
                    if let Some(partition) = picture.partition(topic, *index) {
                        fell.tail.look(partition, fell.old, fell.since);
                    }
                }
            }
        }
    }

    /// When all brokers it ended were in use again, if the picture shows them so: one that was back before it was
    /// missed is never unfenced.
    fn returned(&self, picture: &ClusterSnapshot) -> Option<Time> {
        if let Kind::Paused | Kind::Cut { .. } | Kind::Silent = self.kind {
            return None;
        }
        let mut since = self.began;
        for id in &self.brokers {
            let broker = picture.broker(*id)?;
            let anew = broker.registration.is_some_and(|one| {
                let before = self.epochs.get(id);
                !one.fenced && before.is_none_or(|before| one.epoch > *before)
            });
            let runs = broker.state == BrokerState::Running && broker.started > self.began;
            if !runs || !anew {
                return None;
            }
            since = since.max(broker.started);
        }
        match self.kind {
            Kind::Plug { durability: None } => None,
            Kind::Plug { .. } => is_whole(picture).then_some(since.max(self.newest)),
            _ => Some(since),
        }
    }

    /// What clients count from now on has other reasons.
    fn is_quiet(&self, now: Time) -> bool {
        let noticed = !self.is_idle() || self.back.is_some();
        let led = self.fell.values().all(|fell| fell.elected.is_some());
        let refuses = self.thin.values().any(|thin| thin.until.is_none());
        noticed && led && !refuses && now.since_us(self.newest) > FELT_US
    }

    fn losses(&self) -> Vec<Lost> {
        let mut lost = self.told.clone();
        if let Kind::Plug { .. } = self.kind {
            return lost;
        }
        for ((topic, partition), fell) in self.fell.iter().filter(|(_, fell)| fell.counts()) {
            if let Some((from, below)) = fell.tail.range() {
                lost.push(Lost {
                    topic: topic.clone(),
                    partition: *partition,
                    from,
                    below,
                });
            }
        }
        lost
    }
}
