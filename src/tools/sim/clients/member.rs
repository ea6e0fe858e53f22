//! A simulated group member that reads, processes and commits, and records its assignments and results.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    CommitPolicy, FetchedRecords, GroupConsumer, GroupConsumerConfig, GroupEvent, GroupProtocol,
    GroupSubscription, MemberState, OffsetReset, OffsetSpec, PartitionAssignor, PartitionOffset,
};
use klar_model::Durability;

use crate::clients::payload;
use crate::clients::{WorkloadContext, client_config};
use crate::history::groups::{GroupHistory, SimGroupId};
use crate::history::{ConsumerPoll, SimPartitionId};
use crate::schedule::SimSchedule;

/// The most bytes that a batch may decompress to, far more than the simulator writes.
const EXPANSION_BYTES: usize = 16 * 1024 * 1024;
/// The commit interval in milliseconds, for members that use one.
const COMMIT_EVERY_MS: i64 = 500;
/// Milliseconds before topics that are new are seen by a group's leader.
const METADATA_MAX_AGE_MS: i64 = 1_000;
/// Milliseconds before a member that failed or left is replaced.
const RESTART_DELAY_MS: i64 = 500;

type MemberPartitionKey = (String, PartitionIndex);

pub(crate) struct SimGroupMember {
    pub consumer: GroupConsumer,
    pub group: SimGroupId,
    name: String,
    /// `group.instance.id`, if it is static.
    instance: Option<String>,
    /// The era of its generation. A power loss may destroy a generation, whose number is then reused.
    joined_in: u32,
    /// Whether a power loss may destroy acknowledged data.
    loses_acknowledged: bool,
    slow_ms: i64,
    starts_at_end: bool,
    /// The new partitions in which it seeks to the end once it knows their committed offset.
    pending_seeks: BTreeSet<MemberPartitionKey>,
    /// Whether it commits before processing. Such a member may rewind a commit for records that it never returned,
    /// possibly without a response, so its commits set no floor.
    rewinds_commits: bool,
    partitions: BTreeMap<MemberPartitionKey, SimPartitionId>,
    ownerships: BTreeMap<MemberPartitionKey, PartitionOwnership>,
    /// The records being processed, and when they will be done.
    busy: Option<(Time, Vec<(MemberPartitionKey, Offset)>)>,
    replace_at: Option<Time>,
    /// It takes no more records.
    retired: bool,
    /// Descriptions of corrupt records that it received.
    pub damage: Vec<String>,
    /// Violations of group invariants.
    pub violations: Vec<String>,
}

/// One period in which this member owns a partition.
struct PartitionOwnership {
    /// The unique consumer id under which its polls are recorded.
    consumer_id: u32,
    generation: i32,
    /// The acknowledged commit at the time of assignment. Reading must start at or after it.
    floor: Option<Offset>,
    /// The position after an out-of-range reset. Records staged before the reset come first.
    begins_at: Option<Offset>,
    /// Whether such staged records exist. They may start at the same offset and date from before a power loss.
    has_staged: bool,
    /// The era in which it began. After a power loss its records may be stale, so they are not checked.
    era: u32,
}

impl SimGroupMember {
    pub fn new(schedule: &SimSchedule, number: usize, named: u32) -> SimGroupMember {
        let plan = &schedule.members[number];
        let name = format!("member-{named}");
        let links = client_config(
            schedule.brokers,
            plan.client_id.as_ref().unwrap_or(&name),
            schedule.client_timeout_ms(1_000),
        );
        let group_id = format!("group-{}", plan.group);
        let mut config = GroupConsumerConfig::new(links, &group_id, &[]);
        let assignor = match plan.assignor.as_str() {
            "roundrobin" => PartitionAssignor::RoundRobin,
            "sticky" => PartitionAssignor::Sticky,
            "cooperative-sticky" => PartitionAssignor::CooperativeSticky,
            _ => PartitionAssignor::Range,
        };
        config.protocol = match plan.assignor.as_str() {
            "consumer" => GroupProtocol::Consumer {
                // No two members have the same name.
                member_id: format!("{named:022}"),
                assignor: None,
            },
            _ => GroupProtocol::Classic {
                assignors: vec![assignor],
            },
        };
        config.instance_id = plan.is_static.then(|| format!("instance-{number}"));
        config.session_timeout_ms = plan.session_timeout_ms;
        // A member that learns of a rebalance only after its timeout never takes part in one.
        let soonest_ms = plan.session_timeout_ms.min(plan.max_poll_interval_ms);
        config.heartbeat_interval_ms = soonest_ms / 4;
        config.max_poll_interval_ms = plan.max_poll_interval_ms;
        config.max_poll_records = plan.records;
        config.reset = OffsetReset::Earliest;
        config.metadata_max_age_ms = METADATA_MAX_AGE_MS;
        config.commit = match plan.commits.as_str() {
            "before" => CommitPolicy::BeforeProcessing,
            "interval" => CommitPolicy::Interval {
                ms: COMMIT_EVERY_MS,
            },
            _ => CommitPolicy::AfterProcessing,
        };
        let topics = schedule.topics.iter().map(|t| t.name.clone());
        config.subscription = GroupSubscription::Topics(topics.collect());
        let instance = config.instance_id.clone();
        let consumer = GroupConsumer::new(config);
        SimGroupMember {
            consumer: consumer.expect("the simulator's settings are valid"),
            group: SimGroupId(plan.group),
            name,
            instance,
            joined_in: 0,
            loses_acknowledged: schedule.durability != Durability::Batch,
            slow_ms: plan.slow_ms,
            starts_at_end: plan.starts_at_end,
            pending_seeks: BTreeSet::new(),
            rewinds_commits: plan.commits == "before",
            partitions: BTreeMap::new(),
            ownerships: BTreeMap::new(),
            busy: None,
            replace_at: None,
            retired: false,
            damage: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// Registers a partition under its id in the history.
    pub fn add_partition(
        &mut self,
        partition_id: SimPartitionId,
        topic: &str,
        partition: PartitionIndex,
    ) {
        self.partitions
            .insert((topic.to_owned(), partition), partition_id);
    }

    /// Forgets a deleted topic, for which nothing is guaranteed.
    pub fn drop_topic(&mut self, topic: &str) {
        self.partitions.retain(|(name, _), _| name != topic);
    }

    /// The time of its next own action.
    pub fn due(&self) -> Option<Time> {
        let busy = self.busy.as_ref().map(|(until, _)| *until);
        [busy, self.replace_at].into_iter().flatten().min()
    }

    /// Whether it has left or failed and is due to be replaced.
    pub fn is_over(&self, now: Time) -> bool {
        self.replace_at.is_some_and(|at| at <= now)
    }

    /// Removes the processing delay, so that the run can finish.
    pub fn hurry(&mut self) {
        self.slow_ms = 0;
    }

    /// Stops polling, because the final read has begun.
    pub fn retire(&mut self) {
        self.retired = true;
    }

    /// Whether it is in the group, and has read and committed everything it is given.
    pub fn is_settled(&self) -> bool {
        let read = |view: &klar_client::OwnedPartitionView| {
            // A restarted static member keeps its assignment, even for a deleted topic. As with any Kafka, the next
            // rebalance corrects that.
            let gone = !self
                .partitions
                .contains_key(&(view.topic.clone(), view.partition));
            let end = view.fetched.map(|progress| progress.high_watermark);
            gone || (end.is_some() && view.position >= end && view.committed == view.position)
        };
        self.busy.is_none()
            && self.consumer.state() == MemberState::Stable
            && self.consumer.assignment().iter().all(read)
    }

    /// C5: whether it has got each of its moved partitions anew since the reset.
    pub fn has_followed_resets(&self, groups: &GroupHistory) -> bool {
        self.ownerships.iter().all(|(key, ownership)| {
            let partition = self.partitions.get(key);
            partition
                .is_none_or(|id| groups.follows_reset((self.group, *id), ownership.consumer_id))
        })
    }

    /// The ids of the partitions that it owns.
    pub fn owned(&self) -> impl Iterator<Item = SimPartitionId> {
        let owned = self.consumer.assignment().into_iter();
        owned.filter_map(|view| self.partitions.get(&(view.topic, view.partition)).copied())
    }

    /// Describes its state, to diagnose a run that does not finish.
    pub fn describe(&self) -> String {
        let state = self.consumer.state();
        let assignment = self.consumer.assignment();
        format!(
            "{} of group {} is {state:?}: {assignment:?}",
            self.name, self.group.0
        )
    }

    /// Call it before the consumer's actions are taken, so that it has not fetched at the committed offset yet.
    pub fn seek_new_partitions(&mut self, now: Time) {
        if self.pending_seeks.is_empty() {
            return;
        }
        for view in self.consumer.assignment() {
            let key = (view.topic, view.partition);
            if view.position.is_some()
                && self.pending_seeks.remove(&key)
                && view.committed.is_some()
            {
                self.consumer.seek(now, &key.0, key.1, OffsetSpec::Latest);
            }
        }
    }

    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let mut any = false;
        while let Some(event) = self.consumer.poll_event() {
            any = true;
            self.handle_event(event, context);
        }
        self.record_ownership(context);
        any |= self.finish_processing(context);
        if self.busy.is_none() && !self.retired {
            any |= self.take_records(context);
        }
        any
    }

    fn handle_event(&mut self, event: GroupEvent, context: &mut WorkloadContext<'_>) {
        match event {
            GroupEvent::Assigned { partitions } => {
                for key in partitions {
                    if self.starts_at_end {
                        self.pending_seeks.insert(key.clone());
                    }
                    self.begin_ownership(key, context);
                }
                context.counters.count("partitions assigned");
            }
            GroupEvent::Revoked { partitions } => {
                for key in &partitions {
                    self.ownerships.remove(key);
                }
                context.counters.count("partitions revoked");
            }
            GroupEvent::Lost { partitions } => {
                for key in &partitions {
                    self.ownerships.remove(key);
                }
                context.counters.count("partitions lost");
            }
            GroupEvent::Moved {
                topic,
                partition,
                to,
                ..
            } => {
                // The committed offset is out of range, so the owner restarts elsewhere and commits from there.
                let key = (topic, partition);
                if let Some(partition_id) = self.partitions.get(&key) {
                    context.history.groups.forget(self.group, *partition_id);
                }
                context.counters.count("member moved to the log start");
                self.begin_ownership(key.clone(), context);
                let has_staged = self.consumer.has_staged(&key);
                if let Some(ownership) = self.ownerships.get_mut(&key) {
                    (ownership.begins_at, ownership.has_staged) = (Some(to), has_staged);
                }
            }
            GroupEvent::Committed { offsets } => self.record_commit(&offsets, true, context),
            GroupEvent::CommitLost { offsets } => self.record_commit(&offsets, false, context),
            GroupEvent::CommitFailed { .. } => context.counters.count("commits refused"),
            GroupEvent::Joined { .. } => {
                context.counters.count("group joined");
                self.joined_in = context.history.era;
            }
            GroupEvent::CoordinatorLost { .. } => context.counters.count("coordinator lost"),
            GroupEvent::Failed { .. } => {
                context.counters.count("member failed");
                self.replace_at = Some(context.now.plus_ms(RESTART_DELAY_MS));
            }
            GroupEvent::Closed => {
                context.counters.count("member left");
                self.replace_at = Some(context.now.plus_ms(RESTART_DELAY_MS));
            }
            _ => {}
        }
    }

    /// A commit was acknowledged, or its response was lost with its connection.
    fn record_commit(
        &self,
        offsets: &[PartitionOffset],
        accepted: bool,
        context: &mut WorkloadContext<'_>,
    ) {
        context.counters.count(if accepted {
            "commits accepted"
        } else {
            "commits without an answer"
        });
        let generation = self.consumer.generation();
        let owned = self.consumer.assignment();
        for one in offsets {
            let key = (one.topic.clone(), one.partition);
            // A member that moved to the log start while this commit was under way commits less next.
            let moved_back = owned.iter().any(|view| {
                let is_it = view.partition == one.partition && view.topic == one.topic;
                is_it && view.position.is_some_and(|at| at < one.offset)
            });
            // For a member that rewinds commits, only those that may still take effect matter.
            let bound = !accepted || !(self.rewinds_commits || moved_back);
            let Some(partition_id) = self.partitions.get(&key).filter(|_| bound) else {
                continue;
            };
            let at = (self.group, *partition_id, context.history.era);
            let groups = &mut context.history.groups;
            if accepted {
                groups.record_commit(at, generation, one.offset)
            } else {
                groups.record_doubtful_commit(at, generation, one.offset)
            }
        }
    }

    fn begin_ownership(&mut self, key: MemberPartitionKey, context: &mut WorkloadContext<'_>) {
        let floor = self.partitions.get(&key).and_then(|partition_id| {
            let history = &context.history;
            history
                .groups
                .committed_floor(self.group, *partition_id, history.era)
        });
        let consumer_id = context.history.groups.next_consumer_id();
        let era = context.history.era;
        let ownership = PartitionOwnership {
            consumer_id,
            generation: self.consumer.generation(),
            floor,
            begins_at: None,
            has_staged: false,
            era,
        };
        self.ownerships.insert(key, ownership);
    }

    /// C3: who has which partition in which generation.
    fn record_ownership(&mut self, context: &mut WorkloadContext<'_>) {
        if self.consumer.state() != MemberState::Stable {
            return;
        }
        let generation = self.consumer.generation();
        // A static member that started again is the same one, whatever its member id.
        let me = self.instance.clone();
        let me = me.unwrap_or_else(|| self.consumer.member_id().to_owned());
        for view in self.consumer.assignment() {
            let key = (view.topic, view.partition);
            // A power loss may have destroyed the assignment, so the coordinator does not know of it until the member
            // reports it.
            let given_in = self
                .ownerships
                .get(&key)
                .map_or(self.joined_in, |ownership| ownership.era);
            let owned_since = if self.loses_acknowledged {
                self.joined_in.min(given_in)
            } else {
                self.joined_in
            };
            let groups = &mut context.history.groups;
            let at = (self.group, generation, [self.joined_in, owned_since]);
            if let Some(other) = groups.record_owner(at, &key, &me) {
                let (topic, partition) = key;
                self.violations.push(format!(
                    "C3: {topic}-{partition} belongs to {other} and to {me} in generation {generation}"
                ));
            }
        }
    }

    fn finish_processing(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let due = self.busy.take_if(|(until, _)| *until <= context.now);
        let Some((_, done)) = due else {
            return false;
        };
        for ((topic, partition), next) in done {
            self.consumer.processed(&topic, partition, next);
        }
        true
    }

    fn take_records(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let fetched = self.consumer.poll(context.now);
        if fetched.is_empty() {
            return false;
        }
        let mut done = Vec::new();
        for one in &fetched {
            self.record_fetched(one, context);
            done.push(((one.topic.clone(), one.partition), one.next));
        }
        self.busy = Some((context.now.plus_ms(self.slow_ms), done));
        true
    }

    fn record_fetched(&mut self, fetched: &FetchedRecords, context: &mut WorkloadContext<'_>) {
        let key = (fetched.topic.clone(), fetched.partition);
        let name = format!("{}-{}", key.0, key.1);
        let mut records = Vec::new();
        let visited = fetched.visit(EXPANSION_BYTES, |record| {
            match payload::decode_record(record) {
                Some((number, true)) => records.push((record.offset, number)),
                _ => self
                    .damage
                    .push(format!("{name} at {}: not what was written", record.offset)),
            }
        });
        if let Err(error) = visited {
            self.damage
                .push(format!("{name} from {}: {error}", fetched.from));
        }
        let (Some(partition_id), Some(ownership)) =
            (self.partitions.get(&key), self.ownerships.get_mut(&key))
        else {
            return;
        };
        let has_staged = std::mem::take(&mut ownership.has_staged);
        let begun = ownership.begins_at.is_none_or(|at| at == fetched.from);
        if ownership.era != context.history.era || has_staged || !begun {
            return;
        }
        ownership.begins_at = None;

        let (at, groups) = ((self.group, *partition_id), &mut context.history.groups);
        if let Some(allowed) = groups.record_poll(at, ownership.generation, fetched.next) {
            context.counters.count("polls checked after a live reset");
            if !allowed.contains(&fetched.from) && !context.history.is_exempt(*partition_id) {
                let (group, from) = (self.group.0, fetched.from);
                self.violations.push(format!(
                    "C5: after its reset, group {group} reads {name} from {from}, not within {allowed:?}"
));
            }
        }

        if let Some(floor) = ownership.floor.take()
            && !context.history.groups.was_reset(self.group)
        {
            let kept = fetched.from >= floor || context.history.is_exempt(*partition_id);
            if !kept {
                let (group, from) = (self.group.0, fetched.from);
                self.violations.push(format!(
                    "C2: group {group} begins at {from} of {name}, though {floor} was committed"
                ));
            }
        }
        context.counters.count("group polls checked");
        context
            .counters
            .add("records read by groups", records.len() as u64);
        context.history.polls.push(ConsumerPoll {
            consumer: ownership.consumer_id,
            partition: *partition_id,
            from: fetched.from,
            next: fetched.next,
            log_start: fetched.log_start,
            records,
            era: context.history.era,
            is_final: false,
            committed_only: false,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::SimWorkload;
    use crate::world::SimWorld;
    use crate::world::tests::TOPIC;

    fn settled_member() -> (SimWorld, Box<SimGroupMember>) {
        let mut world = SimWorld::with_member();
        let SimWorkload::Member(member) = world.clients.pop().unwrap().role else {
            panic!("the last client is the member");
        };
        (world, member)
    }

    #[test]
    fn a_commit_sets_no_floor_if_the_member_has_moved_back_meanwhile() {
        let (mut world, member) = settled_member();
        let position = member.consumer.assignment()[0].position.unwrap();
        for (offset, floor) in [(position, Some(position)), (position + 1, None)] {
            world.history.groups = GroupHistory::default();
            let commit = PartitionOffset {
                topic: TOPIC.to_owned(),
                partition: PartitionIndex(0),
                offset,
            };

            member.record_commit(&[commit], true, &mut world.context_for_test());
            let groups = &world.history.groups;
            assert_eq!(
                groups.committed_floor(member.group, SimPartitionId(0), 0),
                floor
            );
        }
    }

    #[test]
    fn owners_in_a_generation_that_a_power_loss_destroyed_are_not_compared_with_later_ones() {
        // The history has the member as the owner in era 0. It stands in for another that has kept the partition since.
        let (mut world, mut member) = settled_member();
        member.instance = Some("another".to_owned());
        for (joined_in, violations) in [(1, 0), (0, 1)] {
            member.joined_in = joined_in;
            member.record_ownership(&mut world.context_for_test());
            assert_eq!(member.violations.len(), violations);
        }
    }
}
