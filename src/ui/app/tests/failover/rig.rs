//! A window on a cluster, the partition whose story is followed, and the faults.

use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use klar_diagnosis::story::{StepKind, Story, StorySubject, newest_failover};
use klar_model::*;
use klar_query::scenes::SCENES;
use klar_source::SnapshotSource as _;
use klar_testing::steady_settings;

use super::story::assert_consistent;
use crate::context::state::{SelectedItem, ViewKey};
use crate::tests::cluster_window::{ClusterWindow, TOPIC, orders_gen};
use crate::tests::harness::{SIZES, a_second_later, save_screenshot, state};
use crate::tests::story_checks::{
    FollowedStory, SESSION_MS, has_ended, position, seeded, seeded_choice,
};
use crate::tests::test_cluster::{TestCluster, in_memory};
use crate::tests::values::create_topic;

pub struct FailoverSetup {
    pub brokers: u32,
    /// The first scene makes the topic and its clients.
    pub is_demo: bool,
    pub partitions: i32,
    pub replicas: i16,
    pub configs: &'static [(&'static str, &'static str)],
    /// Whether the controller leads the followed partition, if that matters.
    pub is_led_by_controller: Option<bool>,
    /// A recording has too few snapshots to show a race.
    pub needs_running_brokers: bool,
}

pub struct FailoverRig {
    pub live: ClusterWindow,
    pub topic: &'static str,
    pub index: PartitionIndex,
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
    pub follower: BrokerId,
    /// The broker that faults strike. At first it is the leader.
    pub victim: BrokerId,
    /// The end of the records that [`FailoverRig::write`] has written.
    pub written: Offset,
    /// The records that only the leader has, and whether it has acknowledged them.
    pub tail: Option<(Range<Offset>, bool)>,
    /// Ends the newest fault.
    recovery: Option<Command>,
    /// The story of the newest fault.
    story: Option<(StorySubject, FollowedStory)>,
}

fn start_cluster(setup: &FailoverSetup) -> ClusterWindow {
    let session = "broker.session.timeout.ms";
    let mut settings = steady_settings();
    settings.retain(|(name, _)| name != session);
    settings.push((session.into(), SESSION_MS.to_string()));
    // The followers must stay in the ISR while replication is frozen.
    settings.push(("replica.lag.time.max.ms".into(), "120000".into()));

    let config = in_memory(setup.brokers, settings);
    if setup.needs_running_brokers {
        ClusterWindow::on_cluster(TestCluster::running(config))
    } else {
        ClusterWindow::on(config)
    }
}

/// Waits until a snapshot gives a value. It draws no frame, because most waits are for the story alone.
#[track_caller]
pub fn eventually<T>(
    live: &ClusterWindow,
    what: &str,
    probe: impl Fn(&ClusterSnapshot) -> Option<T>,
) -> T {
    live.cluster.eventually(what, |now| probe(now))
}

fn start_demo(live: &mut ClusterWindow) {
    live.send(SCENES[0].apply_command());
    live.wait_until("records in every partition, and both groups", |now| {
        let partitions = now
            .topic(SCENES[0].first_topic)
            .into_iter()
            .flat_map(|topic| &topic.partitions);
        let filled = partitions.filter(|partition| partition.high_watermark.0 > 30);
        filled.count() == 3 && now.groups.iter().filter(|group| group.is_stable()).count() == 2
    });
}

/// Those of the last three partitions that suit the setup, once the topic is ready.
fn suitable(
    now: &ClusterSnapshot,
    topic: &str,
    setup: &FailoverSetup,
) -> Option<Vec<PartitionSnapshot>> {
    let controller = now.controller?;
    let partitions = &now.topic(topic)?.partitions;
    let is_ready =
        |log: &PartitionSnapshot| log.has_live_leader() && log.isr.len() == setup.replicas as usize;
    if !partitions.iter().all(is_ready) {
        return None;
    }

    let mut found = partitions[partitions.len().saturating_sub(3)..].to_vec();
    if let Some(wanted) = setup.is_led_by_controller {
        found.retain(|log| (log.leader == Some(controller)) == wanted);
    }
    (!found.is_empty()).then_some(found)
}

impl FailoverRig {
    /// The seed chooses the partition, and with it the leader, and also the follower and the number of records.
    pub fn start(setup: &FailoverSetup) -> FailoverRig {
        let mut live = start_cluster(setup);
        let topic = if setup.is_demo {
            start_demo(&mut live);
            SCENES[0].first_topic
        } else {
            live.send(create_topic(
                TOPIC,
                setup.partitions,
                setup.replicas,
                setup.configs,
            ));
            TOPIC
        };

        let candidates = eventually(&live, "a suitable partition", |now| {
            suitable(now, topic, setup)
        });
        let partition = seeded_choice("the partition", candidates);
        let leader = partition.leader.unwrap();
        let others = (1..=setup.brokers as i32)
            .map(BrokerId)
            .filter(|id| *id != leader);
        let followers = others.filter(|id| setup.replicas == 1 || partition.replica(*id).is_some());

        let mut rig = FailoverRig {
            live,
            topic,
            index: partition.index,
            leader,
            epoch: partition.leader_epoch,
            follower: seeded_choice("the follower", followers),
            victim: leader,
            written: Offset(0),
            tail: None,
            recovery: None,
            story: None,
        };
        if !setup.is_demo {
            rig.write(seeded("the number of records", 1..=6));
        }
        rig.live.window.step();
        rig
    }

    pub fn play(mut self, name: &str, steps: &[fn(&mut FailoverRig)]) {
        for (number, step) in steps.iter().enumerate() {
            println!("step {number}");
            step(&mut self);
            save_screenshot(
                &mut self.live.window,
                &format!("failover-{name}-{number}"),
                true,
                SIZES[0],
            );
        }
        self.live.close();
    }

    pub fn now(&self) -> Arc<ClusterSnapshot> {
        self.live.source.latest()
    }

    pub fn run(&self, command: Command) {
        let id = self.live.source.send(command).unwrap();
        let outcome = eventually(&self.live, "the outcome", |now| now.outcome(id).cloned());
        outcome.result.unwrap();
    }

    #[track_caller]
    pub fn wait_for(
        &self,
        what: &str,
        test: impl Fn(&ClusterSnapshot, &PartitionSnapshot) -> bool,
    ) {
        eventually(&self.live, what, |now| {
            test(now, now.partition(self.topic, self.index).unwrap()).then_some(())
        });
    }

    pub fn current_leader(&self) -> BrokerId {
        self.now()
            .partition(self.topic, self.index)
            .unwrap()
            .leader
            .unwrap()
    }

    pub fn wait_for_successor(&mut self) {
        self.wait_for("a successor", |_, log| {
            log.leader.is_some_and(|leader| leader != self.victim)
        });
    }

    pub fn show_cluster(&mut self) {
        state(&mut self.live.window).go_to(ViewKey::Cluster);
        a_second_later(&mut self.live.window);
    }

    pub fn show_overview(&mut self) {
        let state = state(&mut self.live.window);
        state.open_overview(self.topic);
        state.location.selection = SelectedItem::Nothing;
        a_second_later(&mut self.live.window);
    }

    fn record(&self, acks: Acks) -> Command {
        Command::write_raw(ProduceOne {
            topic: TOPIC.into(),
            value: Some(b"a bicycle".to_vec()),
            settings: ProducerSettings {
                acks,
                idempotence: false,
                partition: PartitionBy::Fixed(self.index),
                ..ProducerSettings::default()
            },
            ..ProduceOne::default()
        })
    }

    pub fn write(&mut self, count: i64) {
        for _ in 0..count {
            self.run(self.record(Acks::All));
        }
        self.written += count;
    }

    /// Freezes replication, and gives the leader records that only it has.
    pub fn write_tail(&mut self, acks: Acks) {
        self.run(Command::FreezeReplication);

        // With acks=all, no result comes while replication is frozen.
        let length = if acks == Acks::All {
            self.live.send(self.record(acks));
            1
        } else {
            let length = seeded("the length of the tail", 1..=4);
            for _ in 0..length {
                self.run(self.record(acks));
            }
            length
        };

        let tail = self.written..self.written + length;
        let index = self.index;
        self.live.wait_until("the tail", |now| {
            now.partition(TOPIC, index).unwrap().log_end == tail.end
        });
        self.tail = Some((tail, acks == Acks::Leader));
    }

    /// Thaws replication once it is too late for the tail to reach the new leader.
    pub fn thaw(&mut self) {
        self.follow_to(StepKind::Remark);
        self.run(Command::ThawReplication);
    }

    pub fn start_producer(&mut self) {
        self.run(Command::write_raw(ProducerPlan {
            key: Some("{int 1 999}".into()),
            rate: 60.0,
            ..orders_gen()
        }));
        self.wait_for("its records", |_, log| {
            log.high_watermark > self.written + 5
        });
    }

    pub fn start_producer_with_acks_1(&mut self) {
        let mut plan = orders_gen();
        plan.settings.acks = Acks::Leader;
        plan.settings.idempotence = false;
        plan.settings.partition = PartitionBy::Fixed(self.index);
        self.run(Command::write_raw(plan));
        self.wait_for("its first record", |_, log| log.log_end > self.written);
    }

    pub fn start_consumer(&mut self) {
        let member = MemberPlan::classic("billing", TOPIC, ClassicAssignor::Range);
        let plan = ConsumerPlan {
            reads: ConsumerMode::Group(member),
            rate: 1_000.0,
        };
        self.run(StartConsumersRequest::new(plan, 1).into_command());
        self.wait_for("a commit of the producer's records", |now, _| {
            let read = now.deliveries.partition("billing", TOPIC, self.index);
            read.is_some_and(|read| read.consumer.is_some() && read.committed > Some(self.written))
        });
    }

    pub fn turn_to_follower(&mut self) {
        self.victim = self.follower;
    }

    /// Turns to the present leader once all replicas are in sync. The earlier victim is then its follower.
    pub fn turn_to_leader(&mut self) {
        self.wait_for("a full ISR", |_, log| log.isr.len() == log.replicas.len());
        self.follower = self.victim;
        self.leader = self.current_leader();
        self.victim = self.leader;
    }

    pub fn kill(&mut self) {
        let broker = self.victim;
        self.run(Command::KillBroker { broker });
        self.follow_fault(Command::RestartBroker { broker });
    }

    pub fn isolate(&mut self) {
        let broker = self.victim;
        self.run(Command::IsolateBroker { broker });
        self.follow_fault(Command::ReconnectBroker { broker });
    }

    pub fn pause(&mut self) {
        let broker = self.victim;
        self.run(Command::PauseBroker { broker });
        self.follow_fault(Command::ResumeBroker { broker });
    }

    pub fn stop(&mut self) {
        let broker = self.victim;
        self.run(Command::StopBroker { broker });
        // A broker that is still stopping could copy what is written next.
        self.wait_for("the stop", |now, _| {
            now.broker(broker).unwrap().state == BrokerState::Stopped
        });
        self.follow_fault(Command::RestartBroker { broker });
    }

    pub fn recover(&mut self) {
        let recovery = self.recovery.take().unwrap();
        self.run(recovery);
    }

    /// Turns to the story of the newest fault, once there is one that has not been followed.
    pub fn follow_fault(&mut self, recovery: Command) {
        let number_of = |subject: &StorySubject| match subject {
            StorySubject::Failover { event_number, .. } => *event_number,
            other => panic!("{other:?} is no failover"),
        };
        let followed = self.story.as_ref().map(|(subject, _)| number_of(subject));
        let event_number = eventually(&self.live, "a new failover", |now| {
            let newest = number_of(&newest_failover(now, Some(self.topic), None)?);
            (Some(newest) > followed).then_some(newest)
        });

        let subject = StorySubject::Failover {
            topic: self.topic.into(),
            partition: self.index,
            event_number,
        };
        self.story = Some((subject.clone(), FollowedStory::new(subject)));
        self.recovery = Some(recovery);
    }

    pub fn subject(&self) -> &StorySubject {
        &self.story.as_ref().unwrap().0
    }

    /// Checks every version of the story until one passes the test.
    pub fn follow_until(&mut self, what: &str, test: impl Fn(&Story) -> bool) -> Story {
        let (_, followed) = self.story.as_mut().unwrap();
        let (story, _) = followed.until(&self.live.cluster, what, |story, now| {
            assert_consistent(story, now);
            test(story)
        });
        story
    }

    pub fn follow_to(&mut self, kind: StepKind) -> Story {
        self.follow_until(&format!("{kind:?}"), |story| {
            position(story, kind).is_some()
        })
    }

    pub fn follow_to_end(&mut self) -> Story {
        self.follow_until("the end", has_ended)
    }
}
