//! What a question does to a prepared cluster, what it waits for, and the sentence that says what to watch.

use klar_base::ids::{BrokerId, partition_for_key};
use klar_base::word_lists::join_with_and;
use klar_model::{
    Acks, BrokerAction, ClusterSnapshot, Command, ConsumerMode, MemberProtocol, PartitionSnapshot,
    ProducerPlan, ProducerSnapshot, named_brokers,
};

use super::demo::{HUGE_CUSTOMER, WhatIfDemo};
use super::question::WhatIfQuestion;
use crate::metric::{LessonMetric, LessonProbe};

/// How many acknowledged records the leader takes with it, at least.
const RECORDS_TO_LOSE: i64 = 10;
/// The huge customer's records per second. At a higher rate, a slow window could not show their keys.
const HUGE_RATE: i64 = 100;
/// How many records a new broker misses before replicas move there, so that the audience sees it stay empty.
const RECORDS_BEFORE_MOVING: i64 = 80;

#[derive(Debug, Clone)]
pub(super) enum ScriptAction {
    /// Shows this sentence from now on. It may name values that conditions have measured.
    Caption(String),
    Run(Box<Command>),
    /// Conditions count what is new from here.
    Mark,
    Until(Vec<LessonProbe>),
    UntilNoController,
}

use ScriptAction::{Caption, Mark, Until, UntilNoController};

fn run(command: Command) -> ScriptAction {
    ScriptAction::Run(Box::new(command))
}

fn known(metric: LessonMetric, of: &str) -> LessonProbe {
    LessonProbe {
        metric,
        of: of.to_owned(),
        name: None,
        at_least: None,
        at_most: None,
    }
}

fn at_least(count: i64, metric: LessonMetric, of: &str) -> LessonProbe {
    LessonProbe {
        at_least: Some(count),
        ..known(metric, of)
    }
}

/// Brokers that are to fail, with a partition that one of them leads.
struct FaultTarget<'a> {
    brokers: Vec<BrokerId>,
    leader: BrokerId,
    /// Such as `positions-0`.
    partition: String,
    /// The replicas that survive.
    survivors: Vec<BrokerId>,
    producer: &'a str,
}

pub(super) struct ScriptWriter<'a> {
    pub demo: WhatIfDemo,
    /// The cluster before the preparation.
    pub first: &'a ClusterSnapshot,
    pub now: &'a ClusterSnapshot,
}

impl<'a> ScriptWriter<'a> {
    /// The actions that answer a question, or what the demo lacks for it.
    pub fn write(&self, question: WhatIfQuestion) -> Result<Vec<ScriptAction>, &'static str> {
        use WhatIfQuestion::*;
        const NO_TARGET: &str = "No partition of the demo has a replica that would survive this.";
        match question {
            LeaderDies => self.leader_dies().ok_or(NO_TARGET),
            TwoBrokersDie => self.two_brokers_die().ok_or(NO_TARGET),
            AckedWriteIsLost => self.acked_write_is_lost().ok_or(NO_TARGET),
            Split => self.split(BrokerAction::Isolate).ok_or(NO_TARGET),
            SplitFromClients => self
                .split(BrokerAction::IsolateFromClients)
                .ok_or(NO_TARGET),
            RackFails => self.rack_fails().ok_or(NO_TARGET),
            HugeCustomer => self
                .huge_customer()
                .ok_or("The demo's producers have stopped."),
            ConsumerCrashes => self
                .consumer_crashes()
                .ok_or("No group of the demo has a second member to take over."),
            BrokerIsAdded => self
                .broker_is_added()
                .ok_or("No broker has a replica of the demo to spare."),
        }
    }

    /// How many controllers are left without these brokers, and how many there are.
    fn votes(&self, without: &[BrokerId]) -> (usize, usize) {
        let voters = self.now.voters();
        let left = voters.iter().filter(|voter| !without.contains(voter));
        (left.count(), voters.len())
    }

    fn keeps_majority(&self, without: &[BrokerId]) -> bool {
        let (left, all) = self.votes(without);
        2 * left > all
    }

    /// Chooses a partition of the first producer. `victims` gives the brokers that fail with its leader.
    fn target(
        &self,
        victims: impl Fn(BrokerId, &PartitionSnapshot) -> Vec<BrokerId>,
    ) -> Option<FaultTarget<'a>> {
        let producer: &'a ProducerSnapshot = self.demo.producers(self.now).first().copied()?;
        let topic = self.now.topic(&producer.plan.topic)?;

        let candidates = topic.partitions.iter().filter_map(|partition| {
            let leader = partition.leader?;
            let mut brokers = victims(leader, partition);
            brokers.sort_unstable();
            let mut survivors = partition.isr.clone();
            survivors.retain(|id| !brokers.contains(id));

            let was = self.first.partition(&topic.name, partition.index);
            // One failure at a time is easier to follow, so the active controller is spared if possible.
            let rank = (
                !self.keeps_majority(&brokers),
                was.is_some_and(|was| partition.high_watermark <= was.high_watermark),
                producer
                    .routes
                    .partition(&topic.name, partition.index)
                    .is_none(),
                self.now.controller.is_some_and(|id| brokers.contains(&id)),
            );
            let partition = format!("{}-{}", topic.name, partition.index);
            let target = FaultTarget {
                brokers,
                leader,
                partition,
                survivors,
                producer: &producer.plan.name,
            };
            (!target.survivors.is_empty()).then_some((rank, target))
        });
        candidates
            .min_by_key(|(rank, _)| *rank)
            .map(|(_, target)| target)
    }

    /// Causes a fault, and waits until the partition takes writes again. Without a majority of the controllers it never
    /// does, and the sentence says that instead of `watch`.
    fn fail(
        &self,
        target: &FaultTarget<'_>,
        action: BrokerAction,
        what: &str,
        watch: &str,
    ) -> Vec<ScriptAction> {
        let fault = run(Command::on_brokers(target.brokers.clone(), action));
        let partition = &target.partition;

        if !self.keeps_majority(&target.brokers) {
            let ((left, all), survivor) = (
                self.votes(&target.brokers),
                named_brokers(&target.survivors),
            );
            let sentence = format!(
                "{what}, and {left} of {all} controllers is no majority: watch {partition} stay leaderless, \
                 despite the copy on {survivor}."
            );
            return vec![Caption(sentence), fault, UntilNoController];
        }
        vec![
            Caption(format!("{what}: watch {watch}.")),
            Mark,
            fault,
            Until(vec![known(LessonMetric::NewLeader, partition)]),
            Mark,
            Until(vec![at_least(1, LessonMetric::Written, partition)]),
        ]
    }

    fn leader_dies(&self) -> Option<Vec<ScriptAction>> {
        let target = self.target(|leader, _| vec![leader])?;
        let what = format!(
            "Broker {}, the leader of {}, dies",
            target.leader, target.partition
        );
        let watch = format!(
            "an in-sync follower take over, and {} switch to it",
            target.producer
        );
        Some(self.fail(&target, BrokerAction::Kill, &what, &watch))
    }

    fn two_brokers_die(&self) -> Option<Vec<ScriptAction>> {
        let target = self.target(|leader, partition| {
            let follower = partition.isr.iter().copied().find(|id| *id != leader);
            std::iter::once(leader).chain(follower).collect()
        })?;
        let what = format!("Brokers {} die", join_with_and(&target.brokers));
        let (left, all) = self.votes(&target.brokers);
        let watch = format!(
            "the remaining {left} of {all} controllers elect a new leader of {}",
            target.partition
        );
        Some(self.fail(&target, BrokerAction::Kill, &what, &watch))
    }

    fn acked_write_is_lost(&self) -> Option<Vec<ScriptAction>> {
        use LessonMetric::*;
        let target = self.target(|leader, _| vec![leader])?;
        let FaultTarget {
            leader,
            partition,
            producer,
            ..
        } = &target;

        // With all producers on acks=1, every record that the fault's card counts as lost was acknowledged.
        let producers = self.demo.producers(self.now);
        let names: Vec<&str> = producers
            .iter()
            .map(|producer| producer.plan.name.as_str())
            .collect();
        let weaken = |plan: &mut ProducerPlan| {
            (plan.settings.acks, plan.settings.idempotence) = (Acks::Leader, false);
        };
        let unreplicated = [Appended, AboveHighWatermark]
            .map(|metric| at_least(RECORDS_TO_LOSE, metric, partition));

        self.keeps_majority(&target.brokers).then(|| vec![
            Caption(format!(
                "Now {producer} uses acks=1, and klar holds the followers back: watch broker {leader} acknowledge \
                 records that only it has."
            )),
            run(self.demo.start_producers(&names, weaken)),
            Mark,
            Until(vec![at_least(RECORDS_TO_LOSE, Acked, producer)]),
            run(Command::FreezeReplication),
            Mark,
            Until(unreplicated.into()),
            Mark,
            run(Command::KillBroker { broker: *leader }),
            // Replication resumes only under the new leader, so that nothing reaches the followers from the dead one.
            Until(vec![known(NewLeader, partition), at_least(1, Lost, partition)]),
            run(Command::ThawReplication),
            Caption(format!(
                "Broker {leader} acknowledged records with acks=1 and died: watch {partition} go on without them. \
                 No producer sends them again."
            )),
            Mark,
            Until(vec![at_least(1, Written, partition)]),
        ])
    }

    fn split(&self, action: BrokerAction) -> Option<Vec<ScriptAction>> {
        let target = self.target(|leader, _| vec![leader])?;
        let FaultTarget {
            leader,
            partition,
            producer,
            ..
        } = &target;

        let (what, watch) = if action == BrokerAction::Isolate {
            (
                format!("Broker {leader} is cut off, but still thinks it leads {partition}"),
                format!("{producer} write to it in vain, then find the new leader"),
            )
        } else {
            (
                format!("Neither brokers nor clients reach broker {leader}"),
                format!("{partition} get a new leader, while {producer} waits for a timeout"),
            )
        };
        Some(self.fail(&target, action, &what, &watch))
    }

    fn rack_fails(&self) -> Option<Vec<ScriptAction>> {
        let racks = self.now.racks();
        let target = self.target(|leader, _| {
            let rack = racks.values().find(|brokers| brokers.contains(&leader));
            rack.cloned().unwrap_or_else(|| vec![leader])
        })?;

        let rack = self.now.rack_of(target.leader)?;
        let what = format!("Rack {rack} fails with {}", named_brokers(&target.brokers));
        let watch = format!("a replica in another rack take over {}", target.partition);
        Some(self.fail(&target, BrokerAction::Kill, &what, &watch))
    }

    fn huge_customer(&self) -> Option<Vec<ScriptAction>> {
        let model = &self.demo.producers(self.now).first().copied()?.plan;
        let (topic, key) = (self.now.topic(&model.topic)?, self.demo.huge_key);
        let index = partition_for_key(key.as_bytes(), i32::try_from(topic.partitions.len()).ok()?);
        let partition = format!("{}-{index}", topic.name);

        let enlarge = |plan: &mut ProducerPlan| {
            (plan.name, plan.key) = (HUGE_CUSTOMER.to_owned(), Some(key.to_owned()));
            plan.rate = HUGE_RATE as f64;
        };
        Some(vec![
            Caption(format!(
                "The key {key} gets {HUGE_RATE} more records a second: watch them all go to {partition}, and so to \
                 one consumer of each group."
            )),
            Mark,
            run(self.demo.start_producers(&[model.name.as_str()], enlarge)),
            Until(vec![at_least(HUGE_RATE, LessonMetric::Written, &partition)]),
        ])
    }

    fn consumer_crashes(&self) -> Option<Vec<ScriptAction>> {
        let mut consumers = self.demo.consumers(self.now).into_iter();
        consumers.find_map(|consumer| {
            let ConsumerMode::Group(plan) = &consumer.plan.reads else {
                return None;
            };
            let MemberProtocol::Classic { session_timeout_ms, .. } = &plan.protocol else {
                return None;
            };
            let (name, group) = (&consumer.client_id, &plan.group);
            let read = consumer.partitions.first()?;
            let partition = format!("{}-{}", read.topic, read.partition);
            let delay = LessonProbe {
                name: Some("ms".to_owned()),
                ..known(LessonMetric::ReassignmentDelayMs, group)
            };

            (self.now.group(group)?.members.len() > 1).then(|| vec![
                Caption(format!(
                    "In {group}, {name} crashes: watch the lag grow, as nobody reads {partition} until its {} s \
                     session expires.",
                    session_timeout_ms / 1_000
                )),
                Mark,
                run(Command::CrashConsumer { id: consumer.id }),
                Until(vec![delay]),
                Caption(format!(
                    "{{ms}} ms after {name} crashed, another member of {group} got {partition}: watch it catch up."
                )),
            ])
        })
    }

    fn broker_is_added(&self) -> Option<Vec<ScriptAction>> {
        use LessonMetric::*;
        let new = self.now.brokers.last()?.id;
        let plan = self.demo.spread(self.first, self.now);
        let topic = &plan.moves.iter().find(|moved| moved.to == new)?.topic;
        let (_, share) = plan.replica_counts.get(&new)?;
        let total: usize = plan.replica_counts.values().map(|(_, after)| after).sum();
        let busy = &self.demo.producers(self.now).first().copied()?.plan;

        Some(vec![
            Caption(format!(
                "Broker {new} has joined: watch it stay empty, because Kafka moves no partition by itself."
            )),
            Mark,
            Until(vec![at_least(RECORDS_BEFORE_MOVING, Written, &busy.topic)]),
            Caption(format!(
                "Kafka left broker {new} empty, so klar reassigns {share} of the {total} replicas: watch it take \
                 them while {} writes on.",
                busy.name
            )),
            run(plan.command()),
            Until(vec![
                at_least(1, NewBrokerReplicas, topic),
                known(InSync, topic),
            ]),
        ])
    }
}
