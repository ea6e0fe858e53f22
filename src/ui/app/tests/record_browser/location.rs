//! A location that was stored leads another window to the same place.

use klar_app::context::state::{ViewKey, WindowLocation};

use super::*;

fn through_json(location: &WindowLocation) -> WindowLocation {
    serde_json::from_str(&serde_json::to_string(location).unwrap()).unwrap()
}

#[test]
fn a_restored_location_has_its_topic_tab_filter_and_selection() {
    let mut first = open_records(&shop::avro_shop());
    search_for(&mut first, OSLO);
    select_order(&mut first, 2);
    let stored = through_json(&state(&mut first).location);

    let fixture = shop::avro_shop();
    let mut second = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Storage)
    });
    state(&mut second).restore(stored);
    a_second_later(&mut second);

    assert_eq!(last_filter(&fixture), OSLO);
    assert_eq!(state(&mut second).location.selection, order(2));
    assert_eq!(state(&mut second).location, state(&mut first).location);
}

#[test]
fn the_location_of_a_deleted_topic_shows_the_filtered_list() {
    let stored = r#"{"view": "topics", "open_topic": "deleted", "filters": {"topics": "zebra"}}"#;
    let mut window = open_records(&shop::avro_shop());

    state(&mut window).restore(serde_json::from_str(stored).unwrap());
    a_second_later(&mut window);

    assert_eq!(state(&mut window).location.open_topic, None);
    assert!(shows(&window, "zebra"));
}
