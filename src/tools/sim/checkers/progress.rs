//! Judges whether a healed run has completed its work, including every record of a share group (S3), and describes
//! what is missing if it has not.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, Time};

use crate::checkers::txn_invariants::TxnInvariants;
use crate::clients::{SimClient, SimWorkload};
use crate::faults::wall_clock::SimWallClock;
use crate::history::groups::SimGroupId;
use crate::history::{ClientHistory, SimPartitionId};
use crate::plan::share_groups::share_group_id;
use crate::schedule::SimSchedule;
use crate::world::SimPhase;
use crate::world::node::SimNodes;

/// What a leader reports about one group and partition: the start offset if it has one, and the high watermark.
type ShareProgress = (Option<Offset>, Offset);

pub(crate) struct ProgressChecker<'a> {
    pub schedule: &'a SimSchedule,
    pub history: &'a ClientHistory,
    pub wall_clock: &'a SimWallClock,
    pub clients: &'a [SimClient],
    pub topics: &'a BTreeMap<u32, Vec<SimPartitionId>>,
    /// Mutable only because a broker caches its snapshots.
    pub nodes: &'a mut SimNodes,
    pub now: Time,
    pub phase: SimPhase,
}

impl ProgressChecker<'_> {
    /// Whether all requests, rebalances, elections and transactions are complete.
    pub fn is_settled(&mut self) -> bool {
        let idle = |client: &SimClient| match &client.role {
            SimWorkload::Producer(producer) => producer.is_idle(),
            SimWorkload::Admin(admin) => admin.is_idle(),
            SimWorkload::Consumer(_) | SimWorkload::ShareConsumer(_) => true,
            SimWorkload::Member(member) => {
                member.is_settled() && member.has_followed_resets(&self.history.groups)
            }
            SimWorkload::TxnProducer(txn_producer) => txn_producer.is_settled(),
        };
        self.clients.iter().all(idle)
            && self.groups_own_all_partitions()
            && self.leaders_agree()
            && TxnInvariants::new(self.schedule, self.history, self.wall_clock, self.now)
                .is_none_or(|transactions| transactions.are_over(self.nodes, self.clients))
    }

    pub fn is_everything_read(&self) -> bool {
        let unread = |client: &SimClient| match &client.role {
            SimWorkload::Consumer(consumer) => consumer.is_final() && !consumer.unread().is_empty(),
            _ => false,
        };
        !self.clients.iter().any(unread)
    }

    /// Whether all running brokers agree on the leaders. A deposed leader that does not know it yet would give the
    /// final consumer an end offset before records that its successor acknowledged.
    fn leaders_agree(&mut self) -> bool {
        let mut known = BTreeMap::new();
        let nodes = self.nodes.values_mut();
        for snapshot in nodes.filter_map(|node| node.snapshot(self.now)) {
            for topic in snapshot.topics.iter() {
                for partition in &topic.partitions {
                    let leader = (partition.leader, partition.leader_epoch);
                    let place = (topic.name.clone(), partition.index);
                    if *known.entry(place).or_insert(leader) != leader {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Whether each group owns every partition. A returning static leader must leave the assignment as it is (KIP-814),
    /// so its group may miss partitions created in the meantime, as in Kafka.
    fn groups_own_all_partitions(&self) -> bool {
        let mut owned: BTreeMap<SimGroupId, Vec<SimPartitionId>> = BTreeMap::new();
        for client in self.clients {
            if let SimWorkload::Member(member) = &client.role {
                owned
                    .entry(member.group)
                    .or_default()
                    .extend(member.owned());
            }
        }
        let mut all: Vec<SimPartitionId> = self.topics.values().flatten().copied().collect();
        all.sort_unstable();
        owned.into_iter().all(|(group, mut of_group)| {
            of_group.sort_unstable();
            let mut members = self.schedule.members.iter();
            let fixed = members.any(|member| member.group == group.0 && member.is_static);
            of_group == all || fixed
        })
    }

    /// Describes what the run is still waiting for at its deadline.
    pub fn describe_backlog(&mut self) -> String {
        let mut what = Vec::new();
        for (number, client) in self.clients.iter().enumerate() {
            match &client.role {
                SimWorkload::Producer(producer) if !producer.is_idle() => {
                    what.push(format!("producer {number} waits for responses"));
                }
                SimWorkload::Member(member) if self.phase == SimPhase::Settling => {
                    what.push(member.describe());
                }
                SimWorkload::TxnProducer(txn_producer) if self.phase == SimPhase::Settling => {
                    what.push(txn_producer.describe());
                }
                SimWorkload::Admin(admin) if !admin.is_idle() => {
                    what.push(format!("the administrator waits: {:?}", admin.pending()));
                }
                SimWorkload::Consumer(consumer) if self.phase == SimPhase::Reading => {
                    let unread = consumer.unread();
                    if consumer.is_final() {
                        what.push(format!("not read to the end: {}", unread.join(", ")));
                    }
                }
                _ => {}
            }
        }
        if self.phase == SimPhase::Settling && !self.groups_own_all_partitions() {
            let all = self.topics.values().flatten();
            let all: Vec<String> = all.map(|place| self.history.name(*place)).collect();
            what.push(format!("groups are to have {}", all.join(", ")));
        }
        if self.phase == SimPhase::Settling {
            what.extend(self.describe_share_backlog());
        }
        what.join("; ")
    }

    /// The high watermarks, if every share group's start offsets have reached them. S3 is checked up to them.
    pub fn completed_share_ends(&mut self) -> Option<BTreeMap<(usize, SimPartitionId), Offset>> {
        let progress = self.share_progress().into_iter();
        let ends = progress.map(|(key, (start, end))| (start >= Some(end)).then_some((key, end)));
        ends.collect()
    }

    /// Describes the partitions that a group has not completed, and the group's consumers.
    fn describe_share_backlog(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((group, partition), (start, end)) in self.share_progress() {
            if start < Some(end) {
                let (group, name) = (share_group_id(group), self.history.name(partition));
                lines.push(format!("S3: {group} is at {start:?} of {end} in {name}"));
            }
        }
        for client in self.clients {
            if let SimWorkload::ShareConsumer(consumer) = &client.role
                && !lines.is_empty()
            {
                lines.push(consumer.describe());
            }
        }
        lines
    }

    fn share_progress(&mut self) -> BTreeMap<(usize, SimPartitionId), ShareProgress> {
        let mut progress = BTreeMap::new();
        for group in self.schedule.share_consumers.iter().map(|plan| plan.group) {
            let plan = &self.schedule.share_groups[group];
            for (topic, partitions) in self
                .topics
                .iter()
                .filter(|(topic, _)| plan.subscribes_to(**topic))
            {
                // An unclean election may lose a marker, and the last stable offset then never advances (T5).
                let name = &self.schedule.topics[*topic as usize].name;
                if !(plan.read_committed
                    && self.history.transactions.elected_uncleanly.contains(name))
                {
                    progress.extend(
                        partitions
                            .iter()
                            .map(|id| ((group, *id), (None, Offset::ZERO))),
                    );
                }
            }
        }
        for (id, node) in self
            .nodes
            .iter_mut()
            .filter(|_| !self.schedule.share_groups.is_empty())
        {
            let Some(snapshot) = node.snapshot(self.now) else {
                continue;
            };
            for ((group, partition), known) in &mut progress {
                let (name, index) = &self.history.partitions[usize::from(partition.0)];
                let topics = snapshot.topics.iter().filter(|topic| topic.name == *name);
                let mut logs = topics.flat_map(|topic| &topic.partitions);
                let Some(log) = logs.find(|log| log.index == *index && log.leader == Some(*id))
                else {
                    continue;
                };
                let group = share_group_id(*group);
                let mut shares = snapshot.share_partitions.iter();
                let share = shares.find(|share| {
                    share.group == group && share.topic == *name && share.partition == *index
                });
                *known = (
                    share.and_then(|share| share.start_offset),
                    log.high_watermark,
                );
            }
        }
        progress
    }
}
