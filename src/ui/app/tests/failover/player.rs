//! The ways from a failover into the story player, and what the player shows of it.

use std::fs::File;

use egui::Key;
use egui_kittest::kittest::Queryable as _;
use klar_diagnosis::story::{BrokerCondition, StepKind};

use super::rig::FailoverRig;
use crate::shell::image_export::ANIMATION_SIZE;
use crate::tests::cluster_window::click;
use crate::tests::harness::{
    SIZES, Window, a_second_later, screenshot_path, screenshots_are_wanted, shows, state,
};
use crate::tests::images::save_story;
use crate::tests::story_player::{self, go_to_step, playback, press};

/// A frame that stays this long ends a step. In hundredths of a second.
const MIN_PAUSE_CS: u16 = 80;

/// The player must have been on the newest fault, and on the rig's partition.
#[track_caller]
fn leave(rig: &mut FailoverRig) {
    assert_eq!(story_player::leave(&mut rig.live), *rig.subject());
}

fn open_by_key(rig: &mut FailoverRig) {
    a_second_later(&mut rig.live.window);
    press(&mut rig.live.window, Key::V);
}

pub fn overview_offers_the_story(rig: &mut FailoverRig) {
    rig.show_overview();
    click(&mut rig.live, "Step through");
    leave(rig);
}

pub fn both_captions_offer_the_story(rig: &mut FailoverRig) {
    overview_offers_the_story(rig);
    rig.show_cluster();
    click(&mut rig.live, "Step through");
    leave(rig);
}

/// Leaves the player open.
pub fn the_key_opens_it(rig: &mut FailoverRig) {
    open_by_key(rig);
    go_to_step(&mut rig.live, StepKind::LeaderElected);
    let step = playback(&mut rig.live.window).shown_step().unwrap();
    assert_eq!(
        step.moment.brokers.get(&rig.victim),
        Some(&BrokerCondition::Down)
    );
}

/// The earlier steps must not show the broker healthy afterwards.
pub fn restarts_the_broker(rig: &mut FailoverRig) {
    let subject = playback(&mut rig.live.window).subject.clone();
    let down = format!("Broker {}: down", rig.victim);
    click(&mut rig.live, &format!("Restart broker {}", rig.victim));
    go_to_step(&mut rig.live, StepKind::CaughtUp);
    assert!(!shows(&rig.live.window, &down));

    for kind in [StepKind::BrokerFailed, StepKind::LeaderElected] {
        go_to_step(&mut rig.live, kind);
        rig.live.window.get_by_label(&down);
    }
    assert_eq!(story_player::leave(&mut rig.live), subject);
}

/// The key still opens a failover that is over, in Cluster and in presenter mode.
pub fn is_presented(rig: &mut FailoverRig) {
    rig.show_cluster();
    open_by_key(rig);
    leave(rig);

    press(&mut rig.live.window, Key::F5);
    open_by_key(rig);
    leave(rig);
    state(&mut rig.live.window).presenter.is_on = false;
}

/// The GIF has movements, and a pause after each step.
pub fn saves_a_gif(rig: &mut FailoverRig) {
    open_by_key(rig);
    go_to_step(&mut rig.live, StepKind::ProducerFoundLeader);
    let step_count = |window: &mut Window| state(window).story.as_ref().unwrap().step_count();
    let steps_before = step_count(&mut rig.live.window);

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("failover.gif");
    save_story(&mut rig.live, &path);
    let steps = steps_before..=step_count(&mut rig.live.window);
    if screenshots_are_wanted() {
        let kept = screenshot_path("saved-story", true, SIZES[0]).with_extension("gif");
        std::fs::copy(&path, kept).unwrap();
    }

    let mut decoder = gif::Decoder::new(File::open(path).unwrap()).unwrap();
    assert_eq!([decoder.width(), decoder.height()], ANIMATION_SIZE);
    let mut pauses = 0;
    let mut changing_frames = 0;
    while let Some(frame) = decoder.read_next_frame().unwrap() {
        let mut pixels = frame.buffer.iter();
        changing_frames += usize::from(pixels.any(|index| Some(*index) != frame.transparent));
        pauses += usize::from(frame.delay >= MIN_PAUSE_CS);
    }
    assert!(steps.contains(&pauses), "{pauses} pauses, {steps:?} steps");
    assert!(changing_frames > 3 * pauses, "{changing_frames} frames");
}
