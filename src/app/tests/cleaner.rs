//! Compacted topics: the cleaner at work on the Segments tab, lanes with gaps where it was, and *Compact now*.

use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_app::state::{Dialog, Selection, TopicTab, UiState};
use klar_base::ids::*;
use klar_inspect::*;

use crate::fixture::{Fixture, NOW_MS, made, scatter};
use crate::rig::{SIZES, open, pictures};

/// Below it the cleaner has been.
const FIRST_DIRTY: Offset = Offset(700);
/// Share of the records below that are the newest of their key: one in so many.
const KEPT_ONE_IN: u32 = 13;

/// A topic that keeps the last position of each car; the cleaner is `progress` thousandths through it.
fn cars(progress: Option<u16>) -> Fixture {
    let fixture = Fixture::new(vec![made("cars", 3, 1_042, 50.0)]);
    fixture.edit(move |picture| {
        let cars = Arc::make_mut(&mut picture.topics[0]);
        let configs = Arc::make_mut(&mut cars.configs);
        configs[0].value = "compact".into();
        for partition in &mut cars.partitions {
            compact(partition, progress);
        }
        for lane in &mut picture.lanes {
            let stays = |cell: &Cell| {
                cell.offset >= FIRST_DIRTY || scatter(cell.offset.0).is_multiple_of(KEPT_ONE_IN)
            };
            Arc::make_mut(lane).cells.retain(stays);
        }
    });
    fixture
}

fn compact(partition: &mut PartitionSnapshot, progress: Option<u16>) {
    let active = partition.segments.last().unwrap();
    let (first_uncleanable, later) = (active.base_offset, active.bytes);
    let dirty_bytes = (partition.bytes - later) * 3 / 5;
    partition.cleaning = Some(CleaningSnapshot {
        first_dirty: FIRST_DIRTY,
        first_uncleanable,
        clean_bytes: partition.bytes - later - dirty_bytes,
        dirty_bytes,
        progress,
        last_run: Some(CleaningRun {
            ended: Time::from_ms(NOW_MS - 12_000),
            took_ms: 30,
            bytes_before: 1_258_291,
            bytes_after: 4_012,
            records_before: 12_000,
            records_after: 40,
        }),
        saved_bytes: 9_646_899,
    });
}

fn segments(state: &mut UiState) {
    state.open_topic("cars");
    let mut choices = state.choices("cars");
    choices.tab = TopicTab::Segments;
    state.set_choices("cars", choices);
}

#[test]
fn the_cleaner_in_every_theme_and_size() {
    pictures("cleaner", &cars(None), |window| {
        segments(window.state_mut().state_mut());
    });
    pictures("cleaner-at-work", &cars(Some(420)), |window| {
        segments(window.state_mut().state_mut());
    });
    pictures("compacted-lanes", &cars(None), |window| {
        let state = window.state_mut().state_mut();
        state.open_topic("cars");
        state.select(Selection::Record(
            "cars".into(),
            PartitionIndex(0),
            Offset(640),
        ));
    });
    pictures("compact-now", &cars(None), |window| {
        let state = window.state_mut().state_mut();
        state.open_topic("cars");
        state.dialog = Some(Dialog::CompactNow("cars".into()));
    });
}

#[test]
fn the_cleaner_says_how_far_it_is_and_what_it_may_not_touch() {
    let window = open(&cars(None), SIZES[0], true, segments);
    window.get_by_label("cars-0: 60 % dirty, so the cleaner comes soon");
    window.get_by_label("from 923 on: still written to");
    window.get_by_label_contains("12,000 records became 40, 1.2 MiB became 3.9 KiB, in 30 ms");
    let window = open(&cars(Some(420)), SIZES[0], true, segments);
    window.get_by_label("cars-0: at work, 42 % looked through");
    // What is not compacted has no cleaner.
    let window = open(&Fixture::shop(), SIZES[0], true, |state| {
        state.open_topic("orders");
        let mut choices = state.choices("orders");
        choices.tab = TopicTab::Segments;
        state.set_choices("orders", choices);
    });
    assert!(window.query_by_label("Compact now").is_none());
}

#[test]
fn a_topic_is_compacted_at_once_after_a_question() {
    let fixture = cars(None);
    let mut window = open(&fixture, SIZES[0], true, segments);
    window.get_by_label("Compact now").click();
    window.run();
    assert_eq!(fixture.commands(), []);
    window.get_by_label_contains("more than 50 % of a partition is dirty");
    window.get_by_label("Remove older records").click();
    window.run();
    let name = Some("cars".to_owned());
    assert_eq!(fixture.commands(), [Command::CompactNow { name }]);
}
