//! The KIP-848 half of the mock coordinator. It assigns partitions itself, and hands one over only after its former
//! owner has confirmed the revocation.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Time, TopicId};
use klar_protocol::messages::consumer_group_heartbeat as beat;
use klar_protocol::{ErrorCode, WireReader};

use super::coordinator::{MockGroup, MockRequest};

const SESSION_MS: i64 = 45_000;
pub const INTERVAL_MS: i32 = 1_000;

pub type TopicIdPartition = (TopicId, i32);

#[derive(Debug, Default)]
pub struct MockKip848Group {
    pub epoch: i32,
    pub members: BTreeMap<String, Member>,
    target: BTreeMap<String, BTreeSet<TopicIdPartition>>,
    /// What the last member that joined subscribed to.
    pub subscribed: Option<(Vec<String>, Option<String>)>,
    pub assignor: Option<String>,
}

#[derive(Debug, Default)]
pub struct Member {
    pub epoch: i32,
    instance_id: Option<String>,
    last_heartbeat: Time,
    /// The partitions that it reported as owned.
    pub owned: BTreeSet<TopicIdPartition>,
    /// The partitions that it was assigned.
    assigned: BTreeSet<TopicIdPartition>,
}

impl MockKip848Group {
    pub fn next_end(&self) -> Option<Time> {
        let ends = self
            .members
            .values()
            .map(|m| m.last_heartbeat.plus_ms(SESSION_MS));
        ends.min()
    }
}

impl MockGroup {
    pub(super) fn tick_kip848(&mut self) {
        let now = self.now;
        let late = |m: &Member| m.last_heartbeat.plus_ms(SESSION_MS) <= now;
        let members = &self.kip848.members;
        let late = members
            .iter()
            .filter(|(_, m)| late(m))
            .map(|(id, _)| id.clone());
        for id in late.collect::<Vec<_>>() {
            self.remove_kip848_member(&id);
        }
    }

    fn remove_kip848_member(&mut self, id: &str) {
        if self.kip848.members.remove(id).is_some() {
            self.left.push(id.to_owned());
            self.compute_target();
        }
    }

    /// Each member keeps its partitions up to its share, and the rest are assigned round-robin.
    fn compute_target(&mut self) {
        self.kip848.epoch += 1;
        let ids: Vec<String> = self.kip848.members.keys().cloned().collect();
        let partitions = self.partitions;
        let all = self
            .names
            .keys()
            .flat_map(|id| (0..partitions).map(|p| (*id, p)));
        let mut free: BTreeSet<TopicIdPartition> = all.collect();
        let Some(share) = free.len().checked_div(ids.len()) else {
            return;
        };
        let mut more = free.len() % ids.len();
        let mut target: BTreeMap<String, BTreeSet<TopicIdPartition>> = BTreeMap::new();
        let mut room = BTreeMap::new();
        for id in &ids {
            let most = share + usize::from(more > 0);
            more = more.saturating_sub(1);
            let had = &self.kip848.members[id].assigned;
            let kept: BTreeSet<TopicIdPartition> = had.iter().copied().take(most).collect();
            free.retain(|spot| !kept.contains(spot));
            room.insert(id.clone(), most - kept.len());
            target.insert(id.clone(), kept);
        }
        for id in ids {
            for _ in 0..room[&id] {
                target.get_mut(&id).unwrap().extend(free.pop_first());
            }
        }
        self.kip848.target = target;
    }

    pub(super) fn consumer_group_heartbeat(
        &mut self,
        request: MockRequest,
        reader: &mut WireReader,
        error: ErrorCode,
    ) {
        let asked = beat::ConsumerGroupHeartbeatRequest::decode(reader, request.version).unwrap();
        let id = asked.member_id.clone();
        let known = self.kip848.members.get(&id).map(|m| m.epoch);
        let refusal = match (error, asked.member_epoch, known) {
            (ErrorCode::None, ..=0, _) => None,
            (ErrorCode::None, _, None) => Some(ErrorCode::UnknownMemberId),
            (ErrorCode::None, epoch, Some(known)) if epoch != known => {
                Some(ErrorCode::FencedMemberEpoch)
            }
            (ErrorCode::None, ..) => None,
            (error, ..) => Some(error),
        };
        let mut answer = beat::ConsumerGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            heartbeat_interval_ms: INTERVAL_MS,
            ..Default::default()
        };
        if let Some(refusal) = refusal {
            answer.error_code = refusal.code();
            self.reply(request, |w, v| answer.encode(w, v));
            return;
        }
        match asked.member_epoch {
            -1 => self.remove_kip848_member(&id),
            // A static member keeps its place until its session ends.
            -2 => {}
            0 => self.join_kip848(&asked),
            _ => {}
        }
        answer.member_epoch = asked.member_epoch;
        if asked.member_epoch >= 0 {
            let tells = asked.topic_partitions.is_some();
            if let Some(told) = asked.topic_partitions {
                let spots = |t: beat::TopicPartitions| {
                    t.partitions.into_iter().map(move |p| (t.topic_id, p))
                };
                let owned = told.into_iter().flat_map(spots).collect();
                self.kip848.members.get_mut(&id).unwrap().owned = owned;
            }
            let changed = self.reconcile(&id);
            let member = &self.kip848.members[&id];
            answer.member_epoch = member.epoch;
            answer.assignment = (changed || tells).then(|| assignment(&member.assigned));
        }
        self.reply(request, |w, v| answer.encode(w, v));
    }

    fn join_kip848(&mut self, asked: &beat::ConsumerGroupHeartbeatRequest) {
        let names = asked.subscribed_topic_names.clone().unwrap();
        let regex = asked.subscribed_topic_regex.clone();
        self.kip848.subscribed = Some((names, regex));
        self.kip848.assignor = asked.server_assignor.clone();
        let same = |m: &Member| m.instance_id.is_some() && m.instance_id == asked.instance_id;
        let former = self.kip848.members.iter().find(|(_, m)| same(m));
        let former = former.map(|(id, _)| id.clone());
        let mut member = former.and_then(|id| {
            let target = self.kip848.target.remove(&id)?;
            self.kip848.target.insert(asked.member_id.clone(), target);
            self.kip848.members.remove(&id)
        });
        let returns = member.is_some();
        let member = member.get_or_insert_default();
        member.last_heartbeat = self.now;
        member.owned.clear();
        member.instance_id = asked.instance_id.clone();
        member.epoch = 0;
        if self.lone {
            self.kip848.members.clear();
        }
        self.kip848
            .members
            .insert(asked.member_id.clone(), std::mem::take(member));
        if !returns {
            self.compute_target();
        }
    }

    /// Moves a member towards its target. Returns whether its assignment changed.
    fn reconcile(&mut self, id: &str) -> bool {
        let target = self.kip848.target.get(id).cloned().unwrap_or_default();
        let others = self.kip848.members.iter().filter(|(other, _)| *other != id);
        let taken: BTreeSet<TopicIdPartition> = others
            .flat_map(|(_, m)| m.owned.union(&m.assigned).copied())
            .collect();
        let member = self.kip848.members.get_mut(id).unwrap();
        member.last_heartbeat = self.now;
        let assigned: BTreeSet<TopicIdPartition> = if member.owned.is_subset(&target) {
            member.epoch = self.kip848.epoch;
            target.difference(&taken).copied().collect()
        } else {
            member.owned.intersection(&target).copied().collect()
        };
        let changed = assigned != member.assigned;
        member.assigned = assigned;
        changed
    }
}

fn assignment(spots: &BTreeSet<TopicIdPartition>) -> beat::Assignment {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in spots {
        topics.entry(*topic).or_default().push(*partition);
    }
    let one = |(topic_id, partitions)| beat::TopicPartitions {
        topic_id,
        partitions,
    };
    beat::Assignment {
        topic_partitions: topics.into_iter().map(one).collect(),
    }
}
