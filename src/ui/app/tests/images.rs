//! Tests saving the diagram as a PNG and a story as a GIF, through the window's dialog.

use std::path::Path;
use std::time::Duration;

use egui_kittest::kittest::Queryable;
use klar_diagnosis::story::{StepKind, newest_failover};
use klar_model::Command;
use klar_source::SnapshotSource as _;
use klar_widgets::theme::ColorTheme;

use crate::context::state::{DialogKind, ImageKind};
use crate::shell::image_export::DIAGRAM_SIZE;
use crate::tests::cluster::{healthy, palette, show};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::{Fixture, fake_topic};
use crate::tests::harness::{
    SIZES, Window, check_themes_and_sizes, open, screen_text, screenshot_path,
    screenshots_are_wanted, state, step_until,
};

/// How often a test looks whether its export has finished, and how many times at most. Drawing a GIF is a long
/// computation, so it gets more time than other waits, and few frames compete with it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLLS: u32 = 3_000;

fn three_brokers() -> Fixture {
    healthy(vec![fake_topic("orders", 3, 1_042, 50.0)], 3, 3)
}

fn start_saving_diagram(window: &mut Window, path: &Path) {
    state(window).dialog = Some(DialogKind::SaveImage(ImageKind::Diagram));
    start_saving(window, path);
}

/// Types the path into the dialog and clicks Save. It only steps, because a live window never comes to rest.
fn start_saving(window: &mut Window, path: &Path) {
    window.run_steps(5);
    window.get_by_label("File to write").focus();
    window.step();
    window.key_press_modifiers(egui::Modifiers::COMMAND, egui::Key::A);
    window.step();
    let path = path.to_str().unwrap();
    window.get_by_label("File to write").type_text(path);
    window.step();
    window.get_by_label("Save").click();
    window.step();
}

fn wait_until_saved(window: &mut Window) {
    for _ in 0..MAX_POLLS {
        window.step();
        assert!(window.query_by_label("NOT_EXPORTED").is_none());
        if window.query_by_label("File to write").is_none() {
            return;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    panic!("the image was not saved:\n{}", screen_text(window));
}

pub fn save_story(live: &mut ClusterWindow, path: &Path) {
    live.click("Save as GIF…");
    start_saving(&mut live.window, path);
    wait_until_saved(&mut live.window);
}

/// Kills the leader of a partition, if possible not the controller, and opens the player once writes have resumed.
pub fn step_through_a_failover(live: &mut ClusterWindow) {
    let snapshot = live.source.latest();
    let topic = snapshot.topics.iter().find(|one| !one.internal).unwrap();
    let leaders = topic.partitions.iter().filter_map(|one| one.leader);
    let broker = leaders.min_by_key(|id| Some(*id) == snapshot.controller);
    let broker = broker.unwrap();
    live.send(Command::KillBroker { broker });
    live.wait_until("the failover's story", |snapshot| {
        newest_failover(snapshot, None, None).is_some()
    });
    live.window.key_press(egui::Key::V);
    live.wait_for_window("writes to resume", |window| {
        let playback = state(window).story.iter();
        let stories = playback.filter_map(|playback| playback.story.as_ref());
        let mut steps = stories.flat_map(|story| &story.steps);
        steps.any(|step| step.kind == StepKind::ProducerFoundLeader)
    });
}

#[test]
fn the_dialog_across_themes_and_sizes() {
    check_themes_and_sizes("save-image", &three_brokers(), |window| {
        show(window);
        palette(window, "Save diagram as PNG");
        window.get_by_label_contains("1920 × 1080 pixels");
    });
}

#[test]
fn the_diagram_is_saved_in_the_windows_theme_whatever_the_windows_size() {
    let dir = tempfile::tempdir().unwrap();
    for (dark, size) in [(true, SIZES[0]), (false, SIZES[2])] {
        let mut window = open(&three_brokers(), size, dark, |_| {});
        show(&mut window);
        let path = dir.path().join(format!("{dark}.png"));
        start_saving_diagram(&mut window, &path);
        wait_until_saved(&mut window);
        if screenshots_are_wanted() {
            std::fs::copy(&path, screenshot_path("saved-diagram", dark, size)).unwrap();
        }
        let image = image::open(&path).unwrap().into_rgba8();
        assert_eq!([image.width(), image.height()], DIAGRAM_SIZE.map(u32::from));
        let theme = ColorTheme::for_mode(dark);
        for color in [theme.card, theme.ok, theme.text] {
            assert!(image.pixels().any(|pixel| pixel.0 == color.to_array()));
        }
    }
}

#[test]
fn a_path_that_cannot_be_written_is_reported_in_the_dialog() {
    let dir = tempfile::tempdir().unwrap();
    let taken = dir.path().join("taken.png");
    std::fs::write(&taken, "mine").unwrap();
    for (path, advice) in [
        (
            dir.path().join("missing/a.png"),
            "Choose a folder that exists.",
        ),
        (taken.clone(), "Choose another name."),
    ] {
        let mut window = open(&three_brokers(), SIZES[0], true, |_| {});
        start_saving_diagram(&mut window, &path);
        window.step();
        step_until(&mut window, advice, |window| {
            window.query_by_label_contains(advice).is_some()
        });
        window.get_by_label("File to write");
    }
    assert_eq!(std::fs::read_to_string(taken).unwrap(), "mine");
}

#[test]
fn without_a_story_the_dialog_says_how_to_get_one() {
    let mut window = open(&three_brokers(), SIZES[0], true, |_| {});
    palette(&mut window, "Save as GIF");
    window.get_by_label_contains("Step through a record, a failover or a rebalance");
}
