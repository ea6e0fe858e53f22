//! What the story of a failover says.

use std::time::Instant;

use klar_base::ids::BrokerId;
use klar_diagnosis::ReplicaDisplayRole;
use klar_diagnosis::story::StepKind::{
    BrokerFailed, BrokerFenced, BrokerReturned, CaughtUp, ConsumerFoundLeader, ControllerElected,
    HighWatermarkMoved, LeaderElected, ProducerFoundLeader, Remark, Truncated,
};
use klar_diagnosis::story::{
    BrokerCondition, Story, StoryClient, StoryPartition, StoryReplica, StoryStep, TopicState,
    newest_failover,
};
use klar_model::{ClusterSnapshot, Command, EventKind};
use klar_testing::TIMEOUT;

use super::rig::{FailoverRig, eventually};
use crate::tests::cluster_window::TOPIC;
use crate::tests::story_checks::{assert_order, outline, position, seeded, step, time};

fn generator(moment: &TopicState) -> &StoryClient {
    let mut producers = moment.producers.iter();
    producers.find(|it| it.name == "orders-gen").unwrap()
}

fn partition_at(step: &StoryStep) -> &StoryPartition {
    &step.moment.partitions[0]
}

fn replica_at(step: &StoryStep, broker: BrokerId) -> &StoryReplica {
    let mut replicas = partition_at(step).replicas.iter();
    replicas.find(|replica| replica.broker == broker).unwrap()
}

fn leader_at(step: &StoryStep) -> Option<BrokerId> {
    let mut replicas = partition_at(step).replicas.iter();
    Some(
        replicas
            .find(|it| it.role == ReplicaDisplayRole::Leader)?
            .broker,
    )
}

/// What holds for every story: each time is that of the reported event, and the offsets are possible.
pub fn assert_consistent(story: &Story, now: &ClusterSnapshot) {
    assert_eq!(story.steps[0].kind, BrokerFailed);
    assert!(!story.steps[0].moment.brokers.is_empty());

    for step in &story.steps {
        assert!(!step.detail.to_lowercase().contains("committed"));
        let partition = partition_at(step);
        assert!(partition.high_watermark <= Some(partition.log.end));

        let Some(time) = time(step) else {
            assert_eq!(step.kind, Remark);
            continue;
        };
        let events = now.events.iter().filter(|event| event.time == time);
        let mut kinds = events.map(|event| &event.kind);
        let is_reported = match step.kind {
            ProducerFoundLeader | ConsumerFoundLeader => continue,
            BrokerFenced => kinds.any(|kind| matches!(kind, EventKind::BrokerFenced { .. })),
            LeaderElected => kinds.any(
                |kind| matches!(kind, EventKind::LeaderElected { to, .. } if *to == leader_at(step)),
            ),
            Truncated => kinds.any(|kind| matches!(kind, EventKind::LogTruncated { .. })),
            CaughtUp => kinds.any(|kind| matches!(kind, EventKind::IsrChanged { .. })),
            _ => kinds.next().is_some(),
        };
        assert!(is_reported, "{}\n{}", step.sentence, outline(story));
    }
}

pub fn clients_follow_while_the_broker_is_down(rig: &mut FailoverRig) {
    let broker = rig.victim;
    rig.follow_to(ProducerFoundLeader);
    let story = rig.follow_to(ConsumerFoundLeader);
    let awaited = format!("Broker {broker} is still down. Waiting for it to return.");
    assert_eq!(story.awaited, Some(awaited));
    let death = &story.steps[0].moment;
    assert_eq!(death.brokers[&broker], BrokerCondition::Down);
    assert_eq!(generator(death).stale_leader, Some(broker));
    assert_eq!(death.members[0].name, "Consumer 1");
}

pub fn has_the_timeout_and_the_first_records(rig: &mut FailoverRig) {
    let broker = rig.victim;
    let story = rig.follow_to_end();
    assert_order(&story, &[BrokerFenced, LeaderElected, ProducerFoundLeader]);
    assert_order(
        &story,
        &[LeaderElected, ConsumerFoundLeader, BrokerReturned, CaughtUp],
    );

    let fencing = &step(&story, BrokerFenced).detail;
    assert!(
        fencing.contains("broker.session.timeout.ms (here 6000, Kafka\u{2019}s default 9000)"),
        "{fencing}"
    );

    // Its time is that of the first records, and not that of the consumer's switch.
    let read = step(&story, ConsumerFoundLeader);
    assert_eq!(read.label, "First read");
    assert!(read.sentence.contains("gets its first records"), "{read:?}");

    let election = &step(&story, LeaderElected).sentence;
    assert!(
        election.contains(&format!("Broker {broker} leaves")),
        "{election}"
    );

    let now = rig.now();
    let waited_us = step(&story, BrokerFenced)
        .timeout
        .as_ref()
        .unwrap()
        .waited_us;
    assert!(now.events.iter().any(|event| {
        matches!(event.kind, EventKind::BrokerUnheard { waited_ms, .. } if waited_ms * 1_000 == waited_us)
    }));

    // The new leader's log says where its epoch began.
    let start = partition_at(step(&story, LeaderElected)).log.end;
    assert_eq!(now.partition(TOPIC, rig.index).unwrap().epochs[1].1, start);
    let write = step(&story, ProducerFoundLeader);
    assert_eq!(partition_at(write).outlined[0].start, start);
    assert_eq!(generator(&write.moment).stale_leader, None);
    let writing = write.moment.writing_producer.as_ref();
    assert_eq!(writing, Some(&generator(&write.moment).id));
}

pub fn elects_a_controller_first(rig: &mut FailoverRig) {
    let story = rig.follow_to(LeaderElected);
    assert_order(&story, &[BrokerFailed, BrokerFenced, LeaderElected]);
    assert_eq!(
        partition_at(step(&story, LeaderElected)).log.end,
        rig.written
    );

    assert_eq!(story.opening.controller, Some(rig.leader));
    assert_eq!(story.steps[0].moment.controller, None);
    assert_order(&story, &[ControllerElected, BrokerFenced]);
}

pub fn names_each_of_two_dead_brokers(rig: &mut FailoverRig) {
    let dead = [rig.leader, rig.follower];
    for broker in dead {
        rig.run(Command::KillBroker { broker });
    }

    // On a stalled machine the second death has a separate story, which must name the first.
    let story = eventually(&rig.live, "both deaths", |now| {
        let subject = newest_failover(now, Some(TOPIC), Some(rig.index))?;
        let story = Story::of(now, &subject, None)?;
        (story.steps.last()?.moment.brokers.len() >= dead.len()).then_some(story)
    });

    for broker in dead {
        let mut steps = story.steps.iter();
        let first = steps.find(|step| step.moment.brokers.contains_key(&broker));
        let sentence = &first.unwrap().sentence;
        assert!(sentence.contains(&format!("Broker {broker}")), "{sentence}");
    }
}

pub fn moves_the_leader_before_a_stop(rig: &mut FailoverRig) {
    let broker = rig.victim;
    let is_down =
        |step: &StoryStep| step.moment.brokers.get(&broker) == Some(&BrokerCondition::Down);
    rig.follow_until("the stop", |story| story.steps.iter().any(is_down));
    rig.recover();

    let story = rig.follow_to_end();
    assert_order(
        &story,
        &[BrokerFailed, LeaderElected, BrokerReturned, CaughtUp],
    );
    let election = step(&story, LeaderElected);
    assert_eq!(election.moment.brokers[&broker], BrokerCondition::Stopping);
    assert!(story.steps.iter().all(|step| step.timeout.is_none()));
    assert_eq!(position(&story, Remark), None);
}

/// The leader has failed with records that only it has. They are lost if they were acknowledged.
pub fn truncates_the_tail(rig: &mut FailoverRig) {
    let broker = rig.victim;
    let (tail, is_acknowledged) = rig.tail.clone().unwrap();
    rig.recover();

    let story = rig.follow_to_end();
    assert_order(
        &story,
        &[BrokerFenced, LeaderElected, Remark, BrokerReturned],
    );
    assert_order(&story, &[BrokerReturned, Truncated, CaughtUp]);
    assert_eq!(
        partition_at(&story.steps[0]).outlined,
        std::slice::from_ref(&tail)
    );
    let label = if is_acknowledged {
        "Records lost"
    } else {
        "Not acknowledged"
    };
    assert_eq!(step(&story, Remark).label, label);
    assert_eq!(
        replica_at(step(&story, Remark), broker).is_loss_acknowledged,
        Some(is_acknowledged)
    );
    assert_eq!(
        partition_at(step(&story, LeaderElected)).log.end,
        tail.start
    );

    let truncated = replica_at(step(&story, Truncated), broker);
    assert_eq!(
        (truncated.end, &truncated.diverged),
        (Some(tail.start), &None)
    );
    let returned = replica_at(step(&story, BrokerReturned), broker);
    assert_eq!(returned.diverged, Some(tail));
    let epochs = returned.diverged_epochs.clone().unwrap();
    assert!(epochs.contains(&rig.epoch), "{epochs:?}");
    if position(&story, ProducerFoundLeader).is_none() {
        let mut producers = step(&story, CaughtUp).moment.producers.iter();
        assert!(producers.all(|it| it.stale_leader == Some(broker)));
    }
}

pub fn says_what_is_lost_meanwhile(rig: &mut FailoverRig) {
    let broker = rig.victim;
    let story = rig.follow_to(Remark);
    let tail = |step: &StoryStep| replica_at(step, broker).diverged.clone();
    let reported = tail(story.steps.last().unwrap()).unwrap();
    rig.wait_for("a longer tail", |_, log| {
        log.replica(broker).unwrap().log_end > reported.end
    });
    rig.run(Command::KillBroker { broker });

    let is_down = |step: &StoryStep| replica_at(step, broker).role == ReplicaDisplayRole::Offline;
    let story = rig.follow_until("the kill", |story| story.steps.iter().any(is_down));
    assert!(tail(story.steps.last().unwrap()).unwrap().end > reported.end);
    for pair in story.steps.windows(2) {
        if tail(&pair[0]).is_some() && tail(&pair[0]) != tail(&pair[1]) {
            assert_eq!(pair[1].label, "Lost meanwhile", "{}", outline(&story));
        }
    }
}

pub fn finds_no_replica(rig: &mut FailoverRig) {
    let story = rig.follow_to(LeaderElected);
    assert_eq!(
        step(&story, LeaderElected).sentence,
        "No replica can take over."
    );
}

pub fn elects_the_returned_broker(rig: &mut FailoverRig) {
    let broker = rig.victim;
    let story = rig.follow_to_end();
    let last = story.steps.last().unwrap();
    assert_eq!((last.kind, leader_at(last)), (LeaderElected, Some(broker)));
    assert_eq!(partition_at(last).log.end, rig.written);
    assert!(last.moment.brokers.is_empty());
}

/// A follower has failed. Only after a kill does the controller have to fence it.
pub fn keeps_the_leader(rig: &mut FailoverRig, is_fenced: bool) {
    rig.follow_to(HighWatermarkMoved);
    let copied = rig.written;
    rig.write(seeded("the number of missed records", 1..=5));
    rig.recover();

    let story = rig.follow_to_end();
    assert_order(&story, &[HighWatermarkMoved, BrokerReturned, CaughtUp]);
    assert_eq!(position(&story, BrokerFenced).is_some(), is_fenced);
    assert!(
        story
            .steps
            .iter()
            .all(|step| leader_at(step) == Some(rig.leader))
    );
    let end_at = |kind| replica_at(step(&story, kind), rig.victim).end;
    assert_eq!(end_at(BrokerReturned), Some(copied));
    assert_eq!(end_at(CaughtUp), Some(rig.written));
}

/// A snapshot may show the new ISR before the leader's event about it has arrived.
pub fn does_not_end_before_its_broker_has_caught_up(rig: &mut FailoverRig) {
    let broker = rig.victim;
    for _ in 0..8 {
        rig.stop();
        rig.write(1);

        // Fresh snapshots without a pause give the race its best chance.
        rig.live.send(Command::RestartBroker { broker });
        let is_in_sync = |now: &ClusterSnapshot| {
            now.partition(TOPIC, rig.index)
                .unwrap()
                .isr
                .contains(&broker)
        };
        rig.live.cluster.call("wait for the ISR", |real| {
            let began = Instant::now();
            while !is_in_sync(&real.snapshot().unwrap()) {
                assert!(began.elapsed() < TIMEOUT, "the broker is not back in sync");
            }
        });

        assert_order(&rig.follow_to_end(), &[BrokerReturned, CaughtUp]);
    }
}

/// The only follower is down. It returns, and the leader dies with records that the follower lacks.
pub fn explains_an_unclean_election(rig: &mut FailoverRig) {
    let copied = rig.written;
    rig.write(seeded("the number of lost records", 1..=5));

    // The follower must not copy anything between its return and the leader's death.
    rig.run(Command::FreezeReplication);
    rig.recover();
    rig.victim = rig.leader;
    rig.kill();

    let story = rig.follow_to(Remark);
    let election = step(&story, LeaderElected);
    assert_eq!(leader_at(election), Some(rig.follower));
    assert!(election.detail.contains("unclean"));
    assert_eq!(
        replica_at(election, rig.leader).diverged,
        Some(copied..rig.written)
    );
    assert!(
        step(&story, Remark)
            .detail
            .starts_with("Records below the high watermark are lost.")
    );
}

/// The old leader is back, and nobody has written since it was replaced.
pub fn lets_a_producer_find_the_leader_late(rig: &mut FailoverRig) {
    let story = rig.follow_to_end();
    let producers = &step(&story, CaughtUp).moment.producers;
    assert_eq!(producers[0].stale_leader, Some(rig.victim));
    rig.write(1);

    let story = rig.follow_to(ProducerFoundLeader);
    let write = step(&story, ProducerFoundLeader);
    assert_eq!(write.moment.producers[0].name, "You");
    assert_eq!(write.moment.producers[0].stale_leader, None);
    assert_eq!(partition_at(write).log.end, rig.written);
}
