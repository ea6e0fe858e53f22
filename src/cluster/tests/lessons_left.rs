//! Lessons that somebody leaves in the middle of an act, when brokers are dead, start, or have just come: afterwards
//! the cluster is as it was.

use std::sync::Arc;

use klar_cluster::sources::LiveSource;
use klar_cluster::{Cluster, ClusterConfig};
use klar_inspect::{ClusterSnapshot, Command, EventKind};
use klar_source::Source;
use klar_source::lessons::{Phase, Run};

use crate::lessons::{leave, read, until};

fn left(file: &str, moment: fn(&ClusterSnapshot) -> bool) {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let source = LiveSource::new(cluster.link.clone());
    let first = source.latest();
    let mut run = Run::begin(Arc::new(read(file)), &first);
    until(&source, &mut run, |run, _| run.phase() == Phase::Asking);
    run.guess(0);
    until(&source, &mut run, |_, now| moment(now));
    leave(&source, &mut run, &first);
    source.send(Command::Stop);
    cluster.wait();
}

/// Pictures may pass over a state that is soon over, but never over an event.
fn has_happened(picture: &ClusterSnapshot, is_it: fn(&EventKind) -> bool) -> bool {
    picture.events.iter().any(|event| is_it(&event.kind))
}

fn is_dead(picture: &ClusterSnapshot) -> bool {
    has_happened(picture, |kind| {
        matches!(kind, EventKind::BrokerKilled { .. })
    })
}

#[test]
fn while_followers_get_nothing() {
    left("06-is-acknowledged-safe", |now| now.pace.replication_frozen);
}

#[test]
fn while_a_leader_is_dead() {
    left("06-is-acknowledged-safe", is_dead);
}

#[test]
fn while_the_plug_is_out() {
    left("08-all-lose-power", is_dead);
}

#[test]
fn while_brokers_start_again() {
    left("08-all-lose-power", |now| {
        has_happened(now, |kind| matches!(kind, EventKind::PlugPulled { .. }))
    });
}

#[test]
fn while_a_new_broker_gets_its_copies() {
    left("13-growing-while-it-runs", |now| {
        has_happened(now, |kind| {
            matches!(kind, EventKind::ReassignmentBegan { .. })
        })
    });
}
