//! What Cluster and Overview say during a failover, and the buttons with which a user causes and ends one.

use egui_kittest::kittest::Queryable as _;
use klar_model::{BrokerState, Command};

use super::rig::FailoverRig;
use crate::context::state::SelectedItem;
use crate::tests::cluster_window::{click, in_sync};
use crate::tests::harness::{a_second_later, shows, state};
use crate::tests::single_replicas::OFFER;

const NO_LOSS: &str = "No acknowledged records were lost.";

pub fn unfold_partition(rig: &mut FailoverRig) {
    rig.show_overview();
    click(
        &mut rig.live,
        &format!("Show the replicas of partition {}", rig.index),
    );
}

/// The unfolded row calls only an acknowledged record lost.
pub fn row_marks_the_tail(rig: &mut FailoverRig) {
    let (tail, is_acknowledged) = rig.tail.clone().unwrap();
    rig.live
        .wait_for_text(&format!("has this record at offset {}", tail.start));
    assert_eq!(shows(&rig.live.window, "Lost: broker"), is_acknowledged);
}

/// No producer runs that could show how the records were acknowledged, so only the old leader's report can. A request
/// that waits at an isolated leader has to time out first, which takes 30 s.
pub fn cluster_counts_the_loss(rig: &mut FailoverRig) {
    let (tail, is_acknowledged) = rig.tail.clone().unwrap();
    let expected = match (is_acknowledged, tail.end - tail.start) {
        (false, _) => NO_LOSS.to_owned(),
        (true, 1) => format!("1 record in orders-{} was lost.", rig.index),
        (true, count) => format!("{count} records in orders-{} were lost.", rig.index),
    };
    rig.show_cluster();
    rig.live.wait_for_text(&expected);
}

fn select_partition(rig: &mut FailoverRig) {
    let partition = SelectedItem::Partition(rig.topic.into(), rig.index);
    state(&mut rig.live.window).select(partition);
    rig.show_cluster();
}

pub fn kill_by_button(rig: &mut FailoverRig) {
    let broker = rig.victim;
    select_partition(rig);
    rig.live
        .wait_for_text(&format!("orders-{} on broker {broker}: leader", rig.index));
    rig.live.click(&format!("Kill broker {broker}"));
    rig.follow_fault(Command::RestartBroker { broker });
}

pub fn offers_to_replicate(rig: &mut FailoverRig) {
    let live = &mut rig.live;
    live.wait_for_text(&format!(
        "No other broker has a copy of orders-{}.",
        rig.index
    ));
    live.click(OFFER);
    a_second_later(&mut live.window);
    live.click(&format!("Restart broker {} and replicate", rig.victim));
    live.wait_for_window("the dialog to close", |window| {
        state(window).dialog.is_none()
    });
    rig.wait_for("three replicas", |_, log| log.isr.len() == 3);
}

fn wait_for_acks(rig: &FailoverRig, count: u64) {
    let acked = rig.now().producers[0].acked;
    rig.wait_for("more writes", |now, _| {
        now.producers[0].acked >= acked + count
    });
}

pub fn names_the_successor(rig: &mut FailoverRig) {
    rig.wait_for_successor();
    rig.wait_for("two replicas in sync", |_, log| log.isr.len() == 2);
    let first = rig.victim;
    let second = rig.current_leader();
    for text in [
        format!("orders-0 on broker {first}: offline"),
        format!("orders-0 on broker {second}: leader"),
        format!("Broker {first} in the cluster: killed"),
        format!("Broker {second} leads orders-0"),
        format!("Broker {first} was killed. Broker {second} took over after "),
        NO_LOSS.to_owned(),
    ] {
        rig.live.wait_for_text(&text);
    }

    rig.wait_for("the first ack", |now, _| {
        super::table_layout::has_resumed_writes(now, first)
    });
    wait_for_acks(rig, 20);
}

/// The first leader is down, and its successor is killed too.
pub fn explains_refused_writes_until_the_recovery(rig: &mut FailoverRig) {
    let mut dead = [rig.victim, rig.current_leader()];
    select_partition(rig);
    rig.live.click(&format!("Kill broker {}", dead[1]));
    rig.live
        .wait_until("the last replica alone", |now| in_sync(now) == 1);

    let last = rig.current_leader();
    rig.live.wait_for_text(&format!(
        "NOT_ENOUGH_REPLICAS (19): acks=all needs 2 in-sync replicas, only broker {last} is."
    ));
    let errors = rig.now().totals.errors;
    rig.wait_for("refused writes", |now, _| now.totals.errors > errors);
    dead.sort();
    let [lower, higher] = dead;
    rig.live.wait_for_text(&format!(
        "Writes to orders-0 with acks=all are blocked. Brokers {lower} and {higher} were killed."
    ));

    for broker in dead {
        rig.live.click(&format!("Restart broker {broker}"));
    }
    rig.live.wait_until("all brokers up and in sync", |now| {
        in_sync(now) == 3
            && now
                .brokers
                .iter()
                .all(|broker| broker.state == BrokerState::Running)
    });
    wait_for_acks(rig, 1);
    rig.live.window.run_steps(2);
    let restart = rig.live.window.query_by_label_contains("Restart broker");
    assert!(restart.is_none(), "nothing is broken any more");
    rig.live
        .wait_for_window("the recovery", |window| !shows(window, "under-replicated"));
}
