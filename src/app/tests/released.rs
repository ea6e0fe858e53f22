//! The settings and the saved clusters that an earlier release wrote (`tests/released`) are read whole.

use std::fs;
use std::path::{Path, PathBuf};

use klar_app::SavedClusters;
use klar_app::desktop::settings::SettingsFile;
use serde_json::Value;

fn settings_of_732e46f() -> PathBuf {
    let root = std::env::var_os("CARGO_MANIFEST_DIR").unwrap();
    Path::new(&root).join("../../tests/released/732e46f/window.json")
}

#[test]
fn settings_of_732e46f_keep_every_choice() {
    let path = settings_of_732e46f();
    let stored: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let read = serde_json::to_value(SettingsFile::open(Some(path)).remembered()).unwrap();
    assert_eq!(read["theme"], "light", "not the default");
    for (name, value) in stored.as_object().unwrap() {
        assert_eq!(&read[name], value, "{name}");
    }
}

#[test]
fn a_cluster_that_732e46f_saved_is_found() {
    let saved = SavedClusters::load_beside(Some(&settings_of_732e46f()));
    assert_eq!(saved.load_error, None);
    let staging = saved.find_by_name("staging").unwrap();
    assert_eq!(staging.profile.connect, "127.0.0.1:19092");
    assert!(staging.marked);
}

#[test]
fn settings_of_732e46f_get_the_collapsed_timeline() {
    let preferences = SettingsFile::open(Some(settings_of_732e46f())).remembered();
    let collapsed = klar_app::theme::size::TIMELINE_LINE;
    assert_eq!(preferences.shown_timeline_height(), collapsed);
}
