//! A topic's Overview with the data of real services: its amounts, and the newest records below the diagram.

use egui::{Key, Rect};
use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{BrowseState, ClusterSnapshot, Command, SearchSlot, StartFrom};

use crate::context::state::{SelectedItem, TopicTab};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::*;
use crate::tests::overview::{frozen_window, open_live};

const LONG_VALUE: &str =
    r#"{"status": "PLACED", "total": {int 100 999}, "email": "ana@example.com"}"#;

/// Thirty records with one key, and the markers of their transactions.
fn open_orders(partitions: u32) -> ClusterWindow {
    let start_file = format!(
        r#"topic = [{{ name = "orders", partitions = {partitions} }}]
        [[producer]]
        topic = "orders"
        key = "ana"
        value = '{LONG_VALUE}'
        rate = 1000
        count = 30
        transactional_id = "checkout"
        commit_after_ms = 10"#
    );
    let mut live = open_live(1, &start_file);
    live.wait_until("the last marker", |now| {
        let topic = now.topic("orders").unwrap();
        let mut logs = topic.partitions.iter();
        logs.all(|log| log.last_stable == log.log_end) && listed(now) == Some(30)
    });
    live
}

/// A search that is still running has no rows in the table, even if it has found them all.
fn listed(now: &ClusterSnapshot) -> Option<usize> {
    let search = now.side_searches.get(&SearchSlot::Newest)?;
    if search.state == BrowseState::Running {
        return Some(0);
    }
    Some(search.rows.len())
}

fn row_rect(window: &Window, partition: u32) -> Rect {
    let label = format!("Partition {partition}: ");
    window.get_by_label_contains(&label).rect()
}

#[test]
fn the_amounts_count_no_markers_and_the_table_follows_the_topic() {
    let mut live = open_orders(3);
    live.wait_for_text("· JSON");
    for text in [
        "30 records in partition 1",
        "0 records in partition 0",
        "30 records · ",
    ] {
        assert!(shows(&live.window, text), "{text}");
    }
    assert!(!shows(&live.window, "a key's hash"));

    // Short values do not take the table away again.
    let before = row_rect(&live.window, 2);
    let from = StartFrom::Text {
        name: "more".to_owned(),
        text: r#"producer = [{ topic = "orders", key = "ana", value = "x", value_format = "text", rate = 1000, count = 70 }]"#.to_owned(),
    };
    live.send(Command::ApplyStart { from });
    live.wait_for_text("100 records in partition 1");
    live.wait_until("the new rows", |now| listed(now) == Some(50));
    assert_eq!(row_rect(&live.window, 2), before);

    live.click("Search in Records");
    assert_eq!(state(&mut live.window).tab(), Some(TopicTab::Records));
    live.wait_until("the end of the search", |now| listed(now).is_none());
    live.close();
}

#[test]
fn the_table_takes_clicks_and_keys_and_leaves_the_diagram_its_room() {
    let mut live = open_orders(12);
    let snapshot = live.seen.pop().unwrap();
    live.close();

    let window = frozen_window(&snapshot, SMALL_SCREEN_WINDOW, true, false);
    assert!(!shows(&window, "Newest records") && shows(&window, "Partition 11: "));
    let window = frozen_window(&snapshot, SIZES[1], true, true);
    assert!(!shows(&window, "Newest records"));

    // The format is known without the table too. In a narrow window, the menu of the cards' field may take its room.
    let low_and_wide = egui::vec2(SIZES[0].x, SMALL_SCREEN_WINDOW.y);
    let window = frozen_window(&snapshot, low_and_wide, true, false);
    assert!(!shows(&window, "Newest records"));
    assert!(shows(&window, "· JSON"), "{}", screen_text(&window));

    let mut window = frozen_window(&snapshot, SIZES[1], false, false);
    save_and_check(&mut window, "overview-records", false, SIZES[1]);
    let title = window.get_by_label("Newest records").rect();
    assert!(row_rect(&window, 11).bottom() < title.top());

    let rows = &snapshot.side_searches[&SearchSlot::Newest].rows;
    let record = |(partition, offset): (PartitionIndex, Offset)| {
        SelectedItem::Record("orders".into(), partition, offset)
    };
    let first_row = window
        .get_all_by_label_contains(", ana, ")
        .next()
        .unwrap()
        .rect();
    click_at(&mut window, first_row.center());
    assert_eq!(
        selected(&mut window),
        record((rows[0].partition, rows[0].offset))
    );
    window.key_press(Key::ArrowDown);
    window.run_steps(3);
    assert_eq!(
        selected(&mut window),
        record((rows[1].partition, rows[1].offset))
    );
}
