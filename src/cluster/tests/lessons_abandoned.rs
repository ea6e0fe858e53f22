//! Tests lessons that the user leaves in the middle of an action, while brokers are dead, starting or newly added.
//! Afterwards the cluster must be as it was before.

use std::sync::Arc;

use klar_cluster::Cluster;
use klar_cluster::sources::LiveSource;
use klar_lessons::{LessonPhase, LessonRun};
use klar_model::{
    ClusterSnapshot, Command, EventKind, ShareBehaviour, ShareCommand, ShareConsumerPlan,
};
use klar_source::SnapshotSource;

use crate::lessons::{config_for, leave, read, until};

fn leave_when(file: &str, moment: fn(&ClusterSnapshot) -> bool) {
    leave_and_check(file, moment, |_, _| {});
}

/// Like [`leave_when`], with a further check of the cluster once the lesson is left.
fn leave_and_check(
    file: &str,
    moment: fn(&ClusterSnapshot) -> bool,
    check: fn(&LiveSource, &mut LessonRun),
) {
    let cluster = Cluster::start(config_for(file)).unwrap();
    let source = LiveSource::new(cluster.link.clone());
    let first = source.latest();
    let mut run = LessonRun::begin(Arc::new(read(file)), &first);
    // Answers questions until the moment has come.
    while !moment(&until(&source, &mut run, |run, now| {
        moment(now) || matches!(run.phase(), LessonPhase::Asking | LessonPhase::Answered)
    })) {
        run.next_step();
        run.guess(0);
    }
    leave(&source, &mut run, &first);
    check(&source, &mut run);
    source.send(Command::Stop);
    cluster.wait();
}

/// Snapshots may skip a short-lived state, but never an event.
fn has_happened(snapshot: &ClusterSnapshot, is_it: fn(&EventKind) -> bool) -> bool {
    snapshot.events.iter().any(|event| is_it(&event.kind))
}

fn is_dead(snapshot: &ClusterSnapshot) -> bool {
    has_happened(snapshot, |kind| {
        matches!(kind, EventKind::BrokerKilled { .. })
    })
}

#[test]
fn while_replication_is_frozen() {
    leave_when("06-acks", |now| now.pace.replication_frozen);
}

#[test]
fn while_time_is_paused() {
    leave_when("06-acks", |now| now.pace.paused);
}

#[test]
fn while_a_leader_is_dead() {
    leave_when("06-acks", is_dead);
}

#[test]
fn during_a_power_loss() {
    leave_when("08-power-cut", is_dead);
}

#[test]
fn while_brokers_start_again() {
    leave_when("08-power-cut", |now| {
        has_happened(now, |kind| matches!(kind, EventKind::PlugPulled { .. }))
    });
}

#[test]
fn while_a_new_broker_gets_its_replicas() {
    leave_when("13-growing", |now| {
        has_happened(now, |kind| {
            matches!(kind, EventKind::ReassignmentBegan { .. })
        })
    });
}

#[test]
fn while_records_are_locked_and_a_share_consumer_hangs() {
    let hangs = |now: &ClusterSnapshot| {
        let mut consumers = now.share_consumers.iter();
        consumers.any(|one| one.plan.behaviour == ShareBehaviour::Hang)
    };
    // A group's settings outlive it, and show only once a group of that name exists again.
    leave_and_check("21-share-groups", hangs, |source, run| {
        let plan = ShareConsumerPlan {
            group: "mailers".to_owned(),
            topics: vec!["emails".to_owned()],
            ..ShareConsumerPlan::default()
        };
        let start = ShareCommand::StartConsumers { plan, members: 1 };
        source.send(Command::Share(Box::new(start))).unwrap();
        until(source, run, |_, now| {
            let settings = now
                .share_group("mailers")
                .and_then(|one| one.settings.as_ref());
            settings.is_some_and(|settings| settings.overrides.is_empty())
        });
    });
}
