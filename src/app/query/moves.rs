//! Moving replicas and leaders: what a drop on another broker would do, what a move copies and risks, its progress, and how
//! to undo it once it has ended.
//!
//! A move is a reassignment: the new replicas are added, copy the leader's log and join the ISR. Only then are the old
//! ones deleted.

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_inspect::{
    BrokerState, ClusterSnapshot, Command, CommandId, PartitionSnapshot, TopicSnapshot,
};

use super::faults::{self, Offer, Verb};
use super::replicas::{brokers, min_in_sync};
use super::reported;
use super::undo::{MOVE_MS, Undo};
use crate::format;

/// Moves whose end is watched for; the oldest is forgotten beyond this.
const WATCHED: usize = 64;

/// What dropping a replica on a broker would do.
#[derive(Debug, Clone, PartialEq)]
pub enum Dropped {
    /// That broker leads from then on; nothing is copied.
    Lead(Offer),
    /// That broker gets the replica: the new replicas, the preferred leader first.
    Move(Vec<BrokerId>),
}

/// What dropping the replica that broker `from` holds on broker `to` would do, or why it cannot be dropped there.
pub fn on_drop(
    picture: &ClusterSnapshot,
    (topic, index): (&str, PartitionIndex),
    from: BrokerId,
    to: BrokerId,
) -> Result<Dropped, String> {
    let name = format!("{topic}-{index}");
    let Some(partition) = picture.partition(topic, index) else {
        return Err(format!("{name} no longer exists"));
    };
    takes(picture, to)?;
    let held = partition.replica(to).is_some();
    match held {
        true if partition.leader == Some(from) => {
            let unclean = faults::may_lead(picture, partition, to)?;
            Ok(Dropped::Lead(faults::elect(topic, index, to, unclean)))
        }
        true => Err(format!("broker {to} holds a replica of {name} already")),
        false if partition.removing.contains(&from) => {
            Err(format!("the replica on broker {from} goes already"))
        }
        false => {
            let there = |id: BrokerId| if id == from { to } else { id };
            Ok(Dropped::Move(
                target(partition).into_iter().map(there).collect(),
            ))
        }
    }
}

/// Whether a broker could take a replica; if not, why.
pub fn takes(picture: &ClusterSnapshot, id: BrokerId) -> Result<(), String> {
    let Some(broker) = picture.broker(id) else {
        return Err(format!("broker {id} is no part of the cluster"));
    };
    match (&broker.state, broker.registration) {
        (BrokerState::Running, Some(one)) if one.fenced => Err(format!("broker {id} is fenced")),
        (BrokerState::Running, Some(_)) => Ok(()),
        (BrokerState::Running, None) => Err(format!("broker {id} is not registered yet")),
        _ => Err(format!(
            "broker {id} is {}",
            reported::broker_word(picture, broker)
        )),
    }
}

/// Where a partition's replicas are when nothing moves any more.
pub fn target(partition: &PartitionSnapshot) -> Vec<BrokerId> {
    without(partition, &partition.removing)
}

/// Where they would be if the move was cancelled.
fn settled(partition: &PartitionSnapshot) -> Vec<BrokerId> {
    without(partition, &partition.adding)
}

fn without(partition: &PartitionSnapshot, left_out: &[BrokerId]) -> Vec<BrokerId> {
    let all = partition.replicas.iter().map(|replica| replica.broker);
    all.filter(|id| !left_out.contains(id)).collect()
}

/// Whether replicas of a partition are on their way.
pub fn is_moving(partition: &PartitionSnapshot) -> bool {
    !partition.adding.is_empty() || !partition.removing.is_empty()
}

/// What a move would do, before it is begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview {
    pub now: Vec<BrokerId>,
    pub then: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    leader: Option<BrokerId>,
    /// Whoever leads once it has ended.
    leader_then: Option<BrokerId>,
    /// Offsets of the leader's log; records, unless it was compacted.
    /// `None` where a remote cluster has not reported them.
    records: Option<u64>,
    bytes: Option<u64>,
    compacted: bool,
    /// min.insync.replicas.
    least: usize,
    /// A remote cluster may withhold `min.insync.replicas`.
    knows_least: bool,
    in_sync: usize,
    in_sync_then: usize,
}

/// One line of a preview.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub label: &'static str,
    pub text: String,
    /// acks=all would be refused.
    pub bad: bool,
}

impl Preview {
    /// What moving a partition's replicas to `then`, the preferred leader first, would do.
    pub fn of(topic: &TopicSnapshot, partition: &PartitionSnapshot, then: &[BrokerId]) -> Preview {
        let now = settled(partition);
        let adding: Vec<BrokerId> = apart(then, &now);
        let removing = apart(&now, then);
        let in_sync_at_last = |id: &&BrokerId| partition.isr.contains(id) || adding.contains(id);
        let stays = partition.leader.filter(|leader| then.contains(leader));
        let mut configs = topic.configs.iter();
        Preview {
            leader: partition.leader,
            leader_then: stays.or(then.iter().find(in_sync_at_last).copied()),
            records: reported::has_offsets(partition)
                .then(|| (partition.log_end - partition.log_start).unsigned_abs()),
            bytes: reported::bytes(partition),
            compacted: configs.any(|c| c.name == "cleanup.policy" && c.value.contains("compact")),
            least: min_in_sync(topic),
            knows_least: partition.reported.is_everything() || !topic.configs.is_empty(),
            in_sync: partition.isr.len(),
            in_sync_then: then.iter().filter(in_sync_at_last).count(),
            then: then.to_vec(),
            now,
            adding,
            removing,
        }
    }

    /// Why it cannot be begun, if so.
    pub fn refusal(
        &self,
        picture: &ClusterSnapshot,
        partition: &PartitionSnapshot,
    ) -> Option<String> {
        if self.then.is_empty() {
            return Some("Choose at least one broker.".to_owned());
        }
        if self.then == target(partition) {
            return Some("Nothing is different yet.".to_owned());
        }
        if let Some(why) = self.adding.iter().find_map(|id| takes(picture, *id).err()) {
            return Some(format!("Nothing can be copied: {why}."));
        }
        let copies = !self.adding.is_empty() && self.leader.is_none();
        copies.then(|| "Nothing can be copied: nobody leads it.".to_owned())
    }

    /// Why acks=all would be refused on the way or at its end, if so.
    pub fn risk(&self) -> Option<String> {
        let Preview { least, in_sync, .. } = self;
        if in_sync < least {
            return Some(format!(
                "min.insync.replicas {least} does not hold: {in_sync} in sync now, so acks=all is refused"
            ));
        }
        let too_few = self.in_sync_then < *least;
        too_few.then(|| {
            format!(
                "min.insync.replicas {least} will not hold with {} in sync at the end: acks=all will be refused",
                self.in_sync_then
            )
        })
    }

    /// The move in a few lines, each with what it is about.
    pub fn lines(&self) -> Vec<Line> {
        let line = |label, text| Line {
            label,
            text,
            bad: false,
        };
        let mut lines = vec![
            line("Replicas now", list(&self.now)),
            line("Then", list(&self.then)),
            line("Copied", self.copied()),
        ];
        if !self.removing.is_empty() {
            let when = if self.adding.is_empty() {
                "at once".to_owned()
            } else {
                format!("once {} in sync", is_or_are(&self.adding))
            };
            let text = format!("the copy on {}, {when}", brokers(&self.removing));
            lines.push(line("Deleted", text));
        }
        lines.push(line("Leader", self.leaders()));
        let risk = self.risk();
        lines.push(Line {
            label: "acks=all",
            bad: risk.is_some(),
            text: risk.unwrap_or_else(|| {
                if !self.knows_least {
                    return "min.insync.replicas is not reported".to_owned();
                }
                format!(
                    "min.insync.replicas {} holds all the way: {} in sync now, {} at the end",
                    self.least, self.in_sync, self.in_sync_then
                )
            }),
        });
        lines
    }

    /// What goes over the wire, from whom to whom.
    pub fn copied(&self) -> String {
        if self.adding.is_empty() {
            return if self.removing.is_empty() {
                "nothing: only the preferred leader changes".to_owned()
            } else {
                "nothing".to_owned()
            };
        }
        let most = if self.compacted { "at most " } else { "" };
        let each = if self.adding.len() > 1 { "each " } else { "" };
        let from = match self.leader {
            Some(leader) => format!(" from broker {leader}, the leader,"),
            None => String::new(),
        };
        format!(
            "{most}{}, {},{from} {each}to {}",
            self.records
                .map_or("all records".to_owned(), |records| format::counted(
                    records, "record"
                )),
            self.bytes.map_or("size unknown".to_owned(), format::bytes),
            brokers(&self.adding)
        )
    }

    fn leaders(&self) -> String {
        match (self.leader, self.leader_then) {
            (Some(now), Some(then)) if now == then => format!("broker {now}, as now"),
            (Some(now), Some(then)) => {
                format!("broker {now} until then, broker {then} in a new leader epoch")
            }
            (None, Some(then)) => format!("nobody now, broker {then} then"),
            (_, None) => "nobody".to_owned(),
        }
    }
}

/// Those of `all` that are not among `others`.
fn apart(all: &[BrokerId], others: &[BrokerId]) -> Vec<BrokerId> {
    let new = all.iter().filter(|id| !others.contains(id));
    new.copied().collect()
}

fn list(ids: &[BrokerId]) -> String {
    let names: Vec<String> = ids.iter().map(BrokerId::to_string).collect();
    names.join(", ")
}

fn is_or_are(ids: &[BrokerId]) -> String {
    let verb = if ids.len() == 1 { "is" } else { "are" };
    format!("{} {verb}", brokers(ids))
}

/// How far a replica that is being added has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub broker: BrokerId,
    /// Offsets it has of those the leader has.
    pub has: u64,
    pub of: u64,
    pub in_sync: bool,
}

impl Progress {
    /// Of one replica of a partition, if it is being added.
    pub fn of(partition: &PartitionSnapshot, id: BrokerId) -> Option<Progress> {
        // A remote cluster does not report the log end of a replica that is catching up.
        if !partition.reported.is_everything() {
            return None;
        }
        let mut replicas = partition.replicas.iter();
        let replica = replicas.find(|one| one.broker == id && partition.adding.contains(&id))?;
        let begins = partition.log_start.max(Offset::ZERO);
        let of = (partition.log_end - begins).max(0).unsigned_abs();
        let has = (replica.log_end - begins).max(0).unsigned_abs();
        Some(Progress {
            broker: id,
            has: has.min(of),
            of,
            in_sync: replica.in_sync,
        })
    }

    /// Rounded down: 100 only where nothing is missing.
    pub fn percent(&self) -> u64 {
        match self.of {
            0 => 100,
            of => (u128::from(self.has) * 100 / u128::from(of)) as u64,
        }
    }

    /// `420 of 1,042 records (40 %)`.
    pub fn words(&self) -> String {
        if self.in_sync {
            return "in sync".to_owned();
        }
        let of = format::counted(self.of, "record");
        format!("{} of {of} ({} %)", format::count(self.has), self.percent())
    }
}

/// How far each replica that is being added has come.
pub fn progress(partition: &PartitionSnapshot) -> Vec<Progress> {
    let adding = partition.adding.iter();
    adding
        .filter_map(|id| Progress::of(partition, *id))
        .collect()
}

/// A move as a sentence: who takes over from whom, and how far it is.
pub fn sentence(partition: &PartitionSnapshot) -> String {
    let (adding, removing) = (&partition.adding, &partition.removing);
    let what = match (adding.is_empty(), removing.is_empty()) {
        (false, false) => format!("from {} to {}", brokers(removing), brokers(adding)),
        (false, true) => format!("also to {}", brokers(adding)),
        (true, _) => format!("away from {}", brokers(removing)),
    };
    let far = progress(partition).into_iter();
    let far = far.map(|one| format!("broker {}: {}", one.broker, one.words()));
    let parts: Vec<String> = std::iter::once(what).chain(far).collect();
    parts.join(" · ")
}

/// Takes a partition's move back, if it has one.
pub fn cancel(topic: &str, partition: &PartitionSnapshot) -> Option<Offer> {
    let index = partition.index;
    is_moving(partition).then(|| Offer {
        verb: Verb::CancelMove,
        short: "Cancel move".to_owned(),
        name: format!("Cancel the move of {topic}-{index}"),
        command: Command::CancelMove {
            topic: topic.to_owned(),
            partition: index,
        },
    })
}

/// A move begun in this window, until it has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watched {
    topic: String,
    partition: PartitionIndex,
    before: Vec<BrokerId>,
    then: Vec<BrokerId>,
    command: CommandId,
    /// A picture has shown it under way.
    begun: bool,
}

/// What became of a watched move.
enum Fate {
    UnderWay,
    Ended,
    /// Refused, cancelled, replaced, or its topic is gone.
    Over,
}

impl Watched {
    /// A move of a partition's replicas to `then` that this command asks for.
    pub fn new(
        topic: &str,
        partition: &PartitionSnapshot,
        then: &[BrokerId],
        command: CommandId,
    ) -> Watched {
        Watched {
            topic: topic.to_owned(),
            partition: partition.index,
            before: settled(partition),
            then: then.to_vec(),
            command,
            begun: false,
        }
    }

    fn see(&mut self, picture: &ClusterSnapshot) -> Fate {
        let outcome = picture.outcome(self.command);
        if outcome.is_some_and(|outcome| outcome.result.is_err()) {
            return Fate::Over;
        }
        let Some(partition) = picture.partition(&self.topic, self.partition) else {
            return Fate::Over;
        };
        match is_moving(partition) {
            true if target(partition) == self.then => {
                self.begun = true;
                Fate::UnderWay
            }
            false if target(partition) == self.then => Fate::Ended,
            _ if self.begun => Fate::Over,
            _ => Fate::UnderWay,
        }
    }

    /// The move back: what was deleted is copied again.
    fn undo(&self, now: Time) -> Undo {
        Undo {
            what: format!(
                "{}-{} is on {} now",
                self.topic,
                self.partition,
                brokers(&self.then)
            ),
            command: Command::MoveReplicas {
                topic: self.topic.clone(),
                partition: self.partition,
                brokers: self.before.clone(),
            },
            until: now.plus_ms(MOVE_MS),
            moved: Vec::new(),
        }
    }
}

/// Watches for the end of one more move, in place of an earlier one of the same partition.
pub fn watch(watched: &mut Vec<Watched>, new: Watched) {
    watched.retain(|one| (&one.topic, one.partition) != (&new.topic, new.partition));
    if watched.len() == WATCHED {
        watched.remove(0);
    }
    watched.push(new);
}

/// Looks what became of the moves begun here: the way back from the one that ended last.
pub fn see(watched: &mut Vec<Watched>, now: Time, picture: &ClusterSnapshot) -> Option<Undo> {
    let mut undo = None;
    watched.retain_mut(|one| match one.see(picture) {
        Fate::UnderWay => true,
        Fate::Over => false,
        Fate::Ended => {
            undo = Some(one.undo(now));
            false
        }
    });
    undo
}

#[cfg(test)]
mod tests;
