//! The cost of a frame: ui, layout and tessellation, without the painting.
//!
//! A debug build only checks that each of these large clusters is drawn. A release build prints the figures and judges
//! them: `cargo test --release -p klar-app --test window cost:: -- --nocapture`.

use std::time::{Duration, Instant};

use egui::{RawInput, Rect, vec2};
use klar_app::query::isolation::LogPerspective;
use klar_app::state::{GroupTab, SecurityTab, SelectedItem, UiState, ViewKey};
use klar_app::{App, theme};
use klar_base::ids::PartitionIndex;

use crate::fixture::{Fixture, NOW_MS, fake_topic};

/// What a frame may cost at its 99th percentile.
const LIMIT: Duration = Duration::from_millis(8);
/// Only a release build measures, because debug timings are not representative.
const IS_MEASURING: bool = !cfg!(debug_assertions);
/// The first frames build the fonts, and are not measured.
const WARM_UP_FRAMES: usize = 5;
const FRAMES: usize = if IS_MEASURING {
    300
} else {
    WARM_UP_FRAMES + 1
};
/// Milliseconds between two snapshots while records arrive.
const SNAPSHOT_INTERVAL_MS: i64 = 33;

/// The sorted costs of `FRAMES` frames, each with a new snapshot.
fn measure(fixture: &Fixture, setup: impl FnOnce(&mut UiState)) -> Vec<Duration> {
    let ctx = egui::Context::default();
    theme::install(&ctx);
    let mut app = App::new(Box::new(fixture.clone()), None).with_frozen_clock();
    setup(app.state_mut());
    let start = NOW_MS - FRAMES as i64 * SNAPSHOT_INTERVAL_MS;
    let mut costs = Vec::new();
    for frame in 0..FRAMES as i64 {
        fixture.set_now_ms(start + frame * SNAPSHOT_INTERVAL_MS);
        // Building the snapshot is the source's cost, not the window's.
        klar_source::SnapshotSource::latest(fixture);
        let input = RawInput {
            screen_rect: Some(Rect::from_min_size(egui::Pos2::ZERO, vec2(1440.0, 900.0))),
            time: Some(frame as f64 / 30.0),
            ..RawInput::default()
        };
        let begun = Instant::now();
        let mut output = ctx.run_ui(input, |ui| app.draw(ui));
        let shapes = std::mem::take(&mut output.shapes);
        let triangles = ctx.tessellate(shapes, output.pixels_per_point);
        costs.push(begun.elapsed());
        assert!(!triangles.is_empty());
        output.drop_without_applying_deltas();
    }
    costs.drain(..WARM_UP_FRAMES);
    costs.sort();
    costs
}

fn check_costs(name: &str, costs: &[Duration]) {
    let at = |share: f64| costs[((costs.len() - 1) as f64 * share) as usize];
    let (p50, p99) = (at(0.5), at(0.99));
    if IS_MEASURING {
        println!("frame cost, {name}: p50 {p50:.2?}, p99 {p99:.2?}");
        assert!(p99 <= LIMIT, "{name}: p99 {p99:?} is over {LIMIT:?}");
    }
}

#[test]
fn a_frame_of_a_sequence_diagram_with_2_000_requests() {
    let fixture = crate::traffic_panels::with_a_full_page();
    let costs = measure(&fixture, crate::traffic_panels::open_sequence);
    check_costs("a sequence diagram of 2,000 requests", &costs);
}

#[test]
fn a_frame_while_100_000_records_a_second_arrive_on_50_partitions() {
    let fixture = Fixture::new(vec![fake_topic("load", 50, 20_000_000, 100_000.0)]);
    let costs = measure(&fixture, |state| state.open_topic("load"));
    check_costs("100,000 records/s on 50 partitions", &costs);
    let costs = measure(&fixture, |state| {
        state.open_topic("load");
        state.select(SelectedItem::Partition("load".into(), PartitionIndex(7)));
    });
    check_costs("the same with a partition selected", &costs);
}

#[test]
fn a_frame_over_10_000_topics() {
    let topics = (0..10_000).map(|n| fake_topic(&format!("topic-{n:05}"), 1, 40, 1.0));
    let fixture = Fixture::new(topics.collect());
    // Building 10,000 topics is slow in the fixture, not in the window, so one snapshot serves all frames.
    let fixture = fixture.frozen();
    let costs = measure(&fixture, |state| state.go_to(ViewKey::Topics));
    check_costs("10,000 topics", &costs);
    let costs = measure(&fixture, |state| state.go_to(ViewKey::Cluster));
    check_costs("10,000 topics in the cluster", &costs);
}

#[test]
fn a_frame_of_ten_brokers_with_hundreds_and_thousands_of_partitions() {
    let topics = || vec![fake_topic("load", 300, 1_000_000, 50_000.0)];
    let cluster = |state: &mut UiState| state.go_to(ViewKey::Cluster);
    let costs = measure(&crate::cluster::healthy(topics(), 10, 3), cluster);
    check_costs("10 brokers with 300 partitions", &costs);
    let many = crate::heatmap::thousands();
    let costs = measure(&many, cluster);
    check_costs("10 brokers with 3,000 partitions as a heatmap", &costs);
    let costs = measure(&many, |state| {
        cluster(state);
        state.select(SelectedItem::Topic("events".into()));
    });
    check_costs("the same with a topic selected", &costs);
    let few = vec![fake_topic("load", 9, 1_000_000, 50_000.0)];
    let costs = measure(&crate::cluster::healthy(few, 3, 3), cluster);
    check_costs("3 brokers with 9 partitions as cells", &costs);
}

#[test]
fn a_frame_of_100_groups_that_read_100_partitions_each() {
    let fixture = crate::groups::many(100, 100, 8);
    let costs = measure(&fixture, |state| state.go_to(ViewKey::Groups));
    check_costs("100 groups of 100 partitions", &costs);
    for tab in [
        GroupTab::Assignment,
        GroupTab::Offsets,
        GroupTab::Rebalances,
    ] {
        let costs = measure(&fixture, |state| {
            state.open_group("group-042");
            state.group_tab = tab;
        });
        check_costs(&format!("one of them, {tab:?}"), &costs);
    }
}

#[test]
fn a_frame_of_lanes_full_of_transactions() {
    let fixture = crate::transactions::twelve(crate::transactions::short);
    let costs = measure(&fixture, |state| {
        state.open_topic("payments");
        let mut choices = state.topic_options("payments");
        choices.seen_by = LogPerspective::ReadCommitted;
        state.set_topic_options("payments", choices);
    });
    check_costs("12 partitions full of transactions", &costs);
}

#[test]
fn ten_thousand_subjects_and_a_long_schema() {
    let fixture = crate::schemas::large_shop();
    let costs = measure(&fixture, |state| state.go_to(ViewKey::Schemas));
    check_costs("10,000 subjects", &costs);
    let costs = measure(&fixture, |state| state.open_subject("wide", None));
    check_costs("a schema of 56,000 lines", &costs);
}

#[test]
fn ten_thousand_acls() {
    let fixture = crate::security::large_shop();
    let costs = measure(&fixture, |state| state.open_security(SecurityTab::Acls));
    check_costs("10,000 ACLs", &costs);
}
