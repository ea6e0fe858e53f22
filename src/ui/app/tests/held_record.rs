//! *Send slowly* on a running cluster: the four things that break on a held record's way, and the ends of a hold.

use std::sync::Arc;

use egui::Key;
use egui_kittest::kittest::Queryable;
use klar_base::ids::Offset;
use klar_model::{Command, HeldEvent, HeldRecord, HeldStep, HoldCommand, ProduceOne};
use klar_source::SnapshotSource as _;

use crate::context::state::TopicTab;
use crate::tests::cluster_window::{ClusterWindow, click, partition};
use crate::tests::harness::{Window, a_second_later, shows, state};
use crate::tests::quiet_stage::{present, visible_controls};
use crate::tests::story_player::{ORDERS, playback, replicated};

/// More presses than any of these records needs.
const MAX_PRESSES: usize = 40;
const HELD_SLOT: &str = "offset 0: held";

fn held(window: &mut Window) -> Arc<HeldRecord> {
    playback(window).held.clone().expect("a record is held")
}

fn count(held: &HeldRecord, is_wanted: impl Fn(&HeldEvent) -> bool) -> usize {
    let events = held.entries.iter().map(|entry| &entry.event);
    events.filter(|event| is_wanted(event)).count()
}

fn is_append(event: &HeldEvent) -> bool {
    matches!(event, HeldEvent::Appended { .. })
}

fn is_acknowledgement(event: &HeldEvent) -> bool {
    matches!(event, HeldEvent::Acknowledged { .. })
}

/// Clicks an entry of the acks' menu on the card *You*.
pub fn choose_setting(live: &mut ClusterWindow, entry: &str) {
    click(live, "Acks of your record");
    click(live, entry);
    a_second_later(&mut live.window);
}

pub fn type_record(live: &mut ClusterWindow) {
    for (field, text) in [("Key to send", "kim"), ("Value to send", "paid")] {
        live.wait_for_text(field);
        live.window.get_by_label(field).focus();
        live.window.step();
        live.window.get_by_label(field).type_text(text);
        live.window.step();
    }
}

/// Returns once the append is held.
pub fn send_slowly(live: &mut ClusterWindow) {
    click(live, "Send slowly");
    live.wait_for_window("the held append", |window| {
        state(window).story.is_some() && held(window).next == Some(HeldStep::Append)
    });
    a_second_later(&mut live.window);
}

fn hold_record(start_file: &str, setting: Option<&str>) -> ClusterWindow {
    let mut live = replicated(start_file);
    if let Some(entry) = setting {
        choose_setting(&mut live, entry);
    }
    type_record(&mut live);
    send_slowly(&mut live);
    live
}

/// Presses `PageDown` until the player is at its newest step and passes the test. No other key is needed.
#[track_caller]
fn step_until(live: &mut ClusterWindow, what: &str, test: impl Fn(&mut Window) -> bool) {
    let is_done = |window: &mut Window| !playback(window).has_next() && test(window);
    let progress = |window: &mut Window| (playback(window).step, held(window).entries.len());

    for _ in 0..MAX_PRESSES {
        live.wait_for_window(what, |window| {
            is_done(window) || playback(window).has_next() || held(window).next.is_some()
        });
        if is_done(&mut live.window) {
            return live.window.run_steps(2);
        }

        let before = progress(&mut live.window);
        live.window.key_press(Key::PageDown);
        live.window.step();
        live.wait_for_window("the effect of a press", |window| progress(window) != before);
    }
    panic!("{MAX_PRESSES} presses did not lead to {what}");
}

fn step_to_copies(live: &mut ClusterWindow) {
    step_until(live, "the held copies", |window| {
        matches!(held(window).next, Some(HeldStep::Copy(_)))
    });
}

fn step_to_end(live: &mut ClusterWindow) -> Arc<HeldRecord> {
    step_until(live, "the end", |window| held(window).has_ended);
    held(&mut live.window)
}

/// The fault's first step appears without a press.
fn cause_fault(live: &mut ClusterWindow, button: &str) {
    let before = playback(&mut live.window).step;
    click(live, button);
    live.wait_for_window("the fault's step", |window| playback(window).step > before);
    assert_eq!(playback(&mut live.window).step, before + 1);
}

fn kill_leader(live: &mut ClusterWindow) {
    let leader = held(&mut live.window).latest().leader.unwrap();
    cause_fault(live, &format!("Kill broker {leader}"));
}

fn wait_for_log_end(live: &mut ClusterWindow, end: i64) {
    live.wait_until("the replicated log", |now| {
        partition(now)
            .is_some_and(|log| log.high_watermark == Offset(end) && log.log_end == Offset(end))
    });
}

#[test]
fn acks_1_loses_an_acknowledged_record() {
    let mut live = hold_record(ORDERS, Some("acks=1"));
    assert!(shows(&live.window, "In no log: kim paid"));
    live.window.get_by_label("controller");

    step_to_copies(&mut live);
    assert!(shows(&live.window, "✓ acknowledged"));
    assert_eq!(
        live.window.query_all_by_label_contains(HELD_SLOT).count(),
        2
    );

    kill_leader(&mut live);
    live.wait_for_window("a step without a label", |window| shows(window, ": …"));
    step_until(&mut live, "the loss", |window| {
        shows(window, "Lost: broker")
    });
    assert!(shows(&live.window, "but the leader does not: kim paid"));
    assert!(!shows(&live.window, HELD_SLOT));
    wait_for_log_end(&mut live, 0);
    live.close();
}

#[test]
fn acks_all_loses_nothing() {
    let mut live = hold_record(ORDERS, None);
    step_to_copies(&mut live);
    assert!(!held(&mut live.window).has_event(is_acknowledgement));

    kill_leader(&mut live);
    let held = step_to_end(&mut live);
    assert_eq!(count(&held, is_append), 2);
    assert_eq!(count(&held, is_acknowledgement), 1);
    assert!(!shows(&live.window, "Lost: broker"));
    assert!(!shows(&live.window, "not copied"));
    wait_for_log_end(&mut live, 1);
    live.close();
}

#[test]
fn a_lost_response_duplicates_only_without_idempotence() {
    for (setting, copies) in [(Some("Idempotent"), 2), (None, 1)] {
        let mut live = hold_record(ORDERS, setting);
        assert!(!shows(&live.window, "Lose the response"));
        step_until(&mut live, "the held response", |window| {
            held(window).next == Some(HeldStep::Response)
        });

        cause_fault(&mut live, "Lose the response");
        let held = step_to_end(&mut live);
        assert_eq!(count(&held, is_append), copies);
        assert_eq!(
            shows(&live.window, "Partition 0, offset 1: kim paid"),
            copies == 2
        );
        wait_for_log_end(&mut live, copies as i64);
        live.close();
    }
}

#[test]
fn a_crash_before_the_commit_repeats_the_record() {
    let mut live = replicated(&format!(
        r#"{ORDERS}
        consumer = [{{ group = "billing", topic = "orders", members = 2, session_timeout_ms = 6000, auto_offset_reset = "earliest" }}]"#
    ));
    live.wait_until("a stable group", |now| {
        now.group("billing")
            .is_some_and(|group| group.is_stable() && group.members.len() == 2)
    });
    live.wait_for_text("has no partition");
    type_record(&mut live);
    send_slowly(&mut live);
    step_until(&mut live, "the held commit", |window| {
        held(window).next == Some(HeldStep::Commit)
    });

    let consumer = held(&mut live.window).latest().consumer.clone().unwrap();
    cause_fault(&mut live, &format!("Crash {}", consumer.name));
    let held = step_to_end(&mut live);
    assert_eq!(
        count(&held, |event| matches!(event, HeldEvent::Fetched { .. })),
        2
    );
    assert!(shows(&live.window, "(again)"));
    live.close();
}

#[test]
fn early_presses_release_one_step_each_and_earlier_steps_have_no_faults() {
    let mut live = hold_record(ORDERS, Some("acks=1"));
    step_until(&mut live, "the newest step", |_| true);

    // The second press does not wait for the effect of the first.
    live.window.key_press(Key::ArrowRight);
    live.window.key_press(Key::ArrowRight);
    live.wait_for_window("the held copies", |window| {
        matches!(held(window).next, Some(HeldStep::Copy(_))) && !playback(window).has_next()
    });
    present(&mut live.window);
    assert_eq!(visible_controls(&live.window), ["Next step"]);
    assert!(shows(&live.window, "Kill broker 1"));
    assert_eq!(held(&mut live.window).latest().copies.len(), 1);

    live.window.key_press(Key::ArrowLeft);
    live.window.run_steps(2);
    assert!(!shows(&live.window, "Kill broker"));

    click(&mut live, "Play");
    live.wait_for_window("the end", |window| playback(window).has_ended());
    wait_for_log_end(&mut live, 1);
    live.close();
}

#[test]
fn every_way_out_of_the_player_releases_the_record() {
    let exits: [fn(&mut Window); 3] = [
        |window| window.key_press(Key::Escape),
        |window| state(window).open_tab("orders", TopicTab::Config),
        |window| window.state_mut().close_window(false),
    ];

    let mut live = replicated(ORDERS);
    for (end, leave) in (1..).zip(exits) {
        state(&mut live.window).open_overview("orders");
        a_second_later(&mut live.window);
        send_slowly(&mut live);
        leave(&mut live.window);
        wait_for_log_end(&mut live, end);
        assert!(state(&mut live.window).story.is_none());
        live.wait_until("the end of the hold", |now| {
            now.held_record.as_ref().is_some_and(|held| held.has_ended)
        });
    }
    live.close();
}

#[test]
fn a_hold_that_somebody_else_has_started_is_not_released() {
    let mut live = replicated(ORDERS);
    let record = ProduceOne {
        topic: "orders".to_owned(),
        ..ProduceOne::default()
    };
    live.send(Command::hold(record, None));
    live.wait_until("the held append", |now| {
        now.held_record
            .as_ref()
            .is_some_and(|held| held.next.is_some())
    });
    live.window.state_mut().close_window(false);

    // Commands run in their order, so a release would have come before this one.
    let next = live.source.send(Command::Hold(HoldCommand::Next)).unwrap();
    live.wait_until("its result", |now| now.outcome(next).is_some());
    assert!(live.source.latest().outcome(next).unwrap().result.is_ok());
    live.close();
}
