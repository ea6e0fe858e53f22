//! What a frame of the window costs: ui, layout and tessellation, without rasterising.
//!
//! `make frames` runs it optimised, and prints a line per scenario. The goal is 8 ms at the 99th percentile. A debug build only
//! checks that the scenarios that are not ignored can be drawn.

use std::sync::Arc;
use std::time::{Duration, Instant};

use egui::{Event, MouseWheelUnit, PointerButton, Pos2, RawInput, Rect, Vec2};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::{ClusterSnapshot, MAX_BROWSE_ROWS, ReplicaSnapshot, ReplicaState};
use klar_source::SnapshotSource;
use klar_widgets::theme;
use klar_widgets::topic_diagram::{self, MotionMode};

use crate::App;
use crate::context::state::{
    GroupTab, SecurityTab, SelectedItem, ShareGroupTab, TopicTab, UiState, ValueFormat, ViewKey,
};
use crate::features::flow::state::FlowViewState;
use crate::features::records::state::{RecordsRequest, request_from_records};
use crate::features::traffic::state::{TrafficViewState, open_request};
use crate::tests::fixture::{Fixture, NOW_MS, fake_topic};
use crate::tests::pinned_source::PinnedSource;
use crate::tests::record_browser::shop;
use crate::tests::remote;
use crate::tests::share_groups::scenario as share_scenario;
use crate::tests::test_cluster::TestCluster;
use crate::tests::topics::{at, lanes_of};
use crate::tests::traffic::scenario::{self as traffic, FAILED};
use crate::tests::values::{create_topic, record_at};

/// Frames measured, after those that fill caches.
const FRAMES: usize = if cfg!(debug_assertions) { 1 } else { 300 };
const WARM_UP: usize = if cfg!(debug_assertions) { 5 } else { 20 };
/// Milliseconds between two frames.
const FRAME_MS: i64 = 33;
const SIZE: Vec2 = Vec2::new(1440.0, 900.0);

/// Draws frames while the snapshot changes in every frame and the mouse wheel turns, and prints what they cost.
fn measure(name: &str, fixture: &Fixture, setup: impl FnOnce(&mut UiState)) {
    let mut app = App::new(Box::new(fixture.clone()), None).with_frozen_clock();
    app.state_mut().set_waits_for_background_work(false);
    setup(app.state_mut());
    let ctx = egui::Context::default();
    theme::install(&ctx);
    let is_flow = app.state_mut().location.view == ViewKey::Flow;
    klar_testing::eventually_ok("the first layout", || {
        let is_loading = is_flow && draw_frame(&ctx, &mut app, 0).1;
        if is_loading { Err("loading") } else { Ok(()) }
    });

    let mut costs = Vec::with_capacity(FRAMES);
    for frame in 0..WARM_UP + FRAMES {
        fixture.set_now_ms(NOW_MS + frame as i64 * FRAME_MS);
        // Building the snapshot is the source's work, so it is done before the clock starts.
        fixture.latest();
        let (cost, _) = draw_frame(&ctx, &mut app, frame);
        if frame >= WARM_UP {
            costs.push(cost);
        }
        // At the real pace, new diagrams arrive from their thread as often as in use.
        if is_flow {
            std::thread::sleep(Duration::from_millis(FRAME_MS as u64).saturating_sub(cost));
        }
    }
    print_costs(name, costs);
}

/// Returns what a frame costs, and whether it says that a record is still on its way.
fn draw_frame(ctx: &egui::Context, app: &mut App, frame: usize) -> (Duration, bool) {
    let input = input(frame, app.state_mut().location.is_reader_wide);
    draw_with(ctx, app, input)
}

fn draw_with(ctx: &egui::Context, app: &mut App, input: RawInput) -> (Duration, bool) {
    let started = Instant::now();
    let mut output = ctx.run_ui(input, |ui| app.draw(ui));
    output.textures_delta.clear();
    let drawing = started.elapsed();

    let is_loading = output.shapes.iter().any(|clipped| {
        matches!(&clipped.shape, egui::Shape::Text(shape) if shape.galley.text().ends_with("ding…"))
    });

    let started = Instant::now();
    let primitives = ctx.tessellate(output.shapes, output.pixels_per_point);
    assert!(!primitives.is_empty());
    (drawing + started.elapsed(), is_loading)
}

fn print_costs(name: &str, mut costs: Vec<Duration>) {
    costs.sort();
    let at = |share: f64| costs[((costs.len() - 1) as f64 * share) as usize];
    let (p50, p99) = (at(0.5), at(0.99));
    println!(
        "frame cost, {name}: p50 {:.2} ms, p99 {:.2} ms over {FRAMES} frames",
        p50.as_secs_f64() * 1e3,
        p99.as_secs_f64() * 1e3
    );
}

/// The pointer is over the central area or the reader, and its wheel turns now and then.
fn input(frame: usize, is_reading: bool) -> RawInput {
    let x = if is_reading { 1100.0 } else { 700.0 };
    let mut events = vec![Event::PointerMoved(Pos2::new(x, 400.0))];
    if frame.is_multiple_of(3) {
        let back = if (frame / 30).is_multiple_of(2) {
            -1.0
        } else {
            1.0
        };
        events.push(Event::MouseWheel {
            unit: MouseWheelUnit::Point,
            delta: Vec2::new(0.0, 60.0 * back),
            phase: egui::TouchPhase::Move,
            source: egui::MouseWheelSource::Wheel,
            modifiers: egui::Modifiers::NONE,
        });
    }
    RawInput {
        screen_rect: Some(Rect::from_min_size(Pos2::ZERO, SIZE)),
        time: Some(frame as f64 * FRAME_MS as f64 / 1e3),
        events,
        ..RawInput::default()
    }
}

#[test]
fn frame_cost_of_activity() {
    for topics in [10, 1_000] {
        let name = format!(
            "Activity with 5,000 lines, 200 inactive groups, 100,000 records/s in {topics} topics"
        );
        let fixture =
            crate::tests::activity::with_inactive_groups(crate::tests::activity::busy(topics), 200);
        measure(&name, &fixture, |state| state.go_to(ViewKey::Activity));
    }
}

#[test]
fn frame_cost_of_overview() {
    for partitions in [3, 12, 50, 1_000] {
        let name = format!("Overview of {partitions} partitions at 100,000 records/s");
        let fixture = crate::tests::overview::lagging(partitions, 100_000.0);
        measure(&name, &fixture, |state| state.open_overview("orders"));
    }
}

#[test]
fn frame_cost_of_overview_in_motion() {
    // At these rates, records fly, rows only slide, and rows just update.
    for (partitions, rate) in [(3, 2.0), (3, 10.0), (50, 100_000.0)] {
        measure_moving_overview(partitions, rate);
    }
}

/// The goal for the folded rows is 4 ms.
#[test]
fn frame_cost_of_12_busy_partitions_in_overview() {
    measure_moving_overview(12, 100_000.0);
}

fn measure_moving_overview(partitions: i32, rate: f64) {
    for is_unfolded in [false, true] {
        let row = if is_unfolded { "unfolded" } else { "folded" };
        let name =
            format!("Overview in motion, {partitions} partitions at {rate} records/s, {row}");
        let fixture = crate::tests::overview::lagging(partitions, rate);
        fixture.add_edit(replicate_three_times);
        print_costs(&name, moving_overview_costs(&fixture, is_unfolded));
    }
}

fn replicate_three_times(snapshot: &mut ClusterSnapshot) {
    for log in &mut Arc::make_mut(&mut snapshot.topics[0]).partitions {
        log.isr = Vec::from_iter((1..=3).map(BrokerId));
        let replicas = log.isr.iter().map(|broker| ReplicaSnapshot {
            log_end: log.log_end,
            in_sync: true,
            state: if log.leader == Some(*broker) {
                ReplicaState::Leader
            } else {
                ReplicaState::Follower
            },
            ..ReplicaSnapshot::unknown(*broker)
        });
        log.replicas = replicas.collect();
    }
}

/// Unlike in [`measure`], the diagram moves, and no pointer holds a row still.
fn moving_overview_costs(fixture: &Fixture, is_unfolded: bool) -> Vec<Duration> {
    let mut app = App::new(Box::new(fixture.clone()), None).with_frozen_clock();
    app.state_mut().set_waits_for_background_work(false);
    app.state_mut().open_overview("orders");
    let ctx = egui::Context::default();
    theme::install(&ctx);
    topic_diagram::set_motion_mode(&ctx, MotionMode::Full);

    if is_unfolded {
        unfold_first_partition(&ctx, &mut app);
    }
    let costs = (0..WARM_UP + FRAMES).map(|frame| {
        fixture.set_now_ms(NOW_MS + frame as i64 * FRAME_MS);
        fixture.latest();
        let input = RawInput {
            time: Some(ctx.input(|input| input.time) + FRAME_MS as f64 / 1e3),
            events: Vec::new(),
            ..input(frame, false)
        };
        draw_with(&ctx, &mut app, input).0
    });
    Vec::from_iter(costs).split_off(WARM_UP)
}

/// Clicks the partition's title. Only these frames have an accessibility tree, which has its own cost.
fn unfold_first_partition(ctx: &egui::Context, app: &mut App) {
    let mut find_after = |events: Vec<Event>, label: &str| {
        let input = RawInput {
            time: Some(ctx.input(|input| input.time) + 1.0),
            events,
            ..input(0, false)
        };
        let mut output = ctx.run_ui(input, |ui| app.draw(ui));
        output.textures_delta.clear();
        let nodes = output.platform_output.accesskit_update?.nodes;
        let (_, node) = nodes.iter().find(|(_, node)| node.label() == Some(label))?;
        let bounds = node.bounds()?;
        Some(Pos2::new(bounds.x0 as f32 + 2.0, bounds.y0 as f32 + 2.0))
    };

    ctx.enable_accesskit();
    let title = "Show the replicas of partition 0";
    find_after(Vec::new(), title);
    let pos = find_after(Vec::new(), title).expect(title);
    let button = |pressed| Event::PointerButton {
        pos,
        button: PointerButton::Primary,
        pressed,
        modifiers: egui::Modifiers::NONE,
    };
    find_after(
        vec![Event::PointerMoved(pos), button(true), button(false)],
        title,
    );
    assert!(find_after(vec![Event::PointerGone], "Fold partition 0").is_some());
    ctx.disable_accesskit();
}

#[test]
fn frame_cost_while_100_000_records_a_second_arrive_on_50_partitions() {
    let busy = || Fixture::new(vec![fake_topic("orders", 50, 90_000, 100_000.0)]);
    measure(
        "100,000 records/s on the whole log of 50 partitions",
        &busy(),
        at("orders", TopicTab::WholeLog),
    );
    measure("the same with a partition selected", &busy(), |state| {
        at("orders", TopicTab::WholeLog)(state);
        state.select(SelectedItem::Partition("orders".into(), PartitionIndex(7)));
    });
    measure(
        "100,000 records/s, records",
        &busy(),
        at("orders", TopicTab::Records),
    );
    measure(
        "100,000 records/s, segments",
        &busy(),
        at("orders", TopicTab::Segments),
    );
    let few = Fixture::new(vec![fake_topic("orders", 12, 90_000, 100_000.0)]);
    measure(
        "100,000 records/s on the cells of 12 partitions",
        &few,
        lanes_of("orders"),
    );
    let many = Fixture::new(vec![fake_topic("orders", 1_000, 900, 100_000.0)]);
    measure(
        "100,000 records/s on the cells of 1,000 partitions",
        &many,
        lanes_of("orders"),
    );
    measure(
        "100,000 records/s on the whole log of 1,000 partitions",
        &many,
        at("orders", TopicTab::WholeLog),
    );
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_5_000_rows_of_30_fields_with_a_running_filter() {
    let rows = shop::rows_with(MAX_BROWSE_ROWS, |nth| {
        let field = |field: usize| match field % 2 {
            0 => format!(r#""count{field}":{}"#, nth * field),
            _ => format!(r#""name{field}":"item {nth}""#),
        };
        format!("{{{}}}", (0..30).map(field).collect::<Vec<_>>().join(","))
    });
    for filter in [r#"value.count2 >= 0 && value.name29 != """#, "/item [0-9]/"] {
        let fixture = Fixture::shop();
        shop::set_rows(&fixture, rows.clone());
        let name = format!("5,000 rows of 30 fields, filtered by {filter}");
        measure(&name, &fixture, |state| {
            request_from_records(state, "orders", RecordsRequest::Narrow(filter.into()));
        });
    }
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_a_full_page_of_requests_that_is_new_in_every_frame() {
    let fixture = traffic::shop();
    let rows = klar_model::MAX_TRAFFIC_ROWS as u64;
    let start = fixture.at(NOW_MS).time;
    traffic::serve(&fixture, move |now| {
        let first = rows * (1 + ((now.as_ms() - start.as_ms()) / FRAME_MS) as u64);
        // The selected request stays in the buffer.
        let ids = [FAILED.0].into_iter().chain(first..first + rows - 1);
        ids.map(traffic::request).collect()
    });
    measure("2,000 new requests, one selected", &fixture, |state| {
        open_request(state, klar_model::RequestSelection::Id(FAILED));
        state.features.get_mut::<TrafficViewState>().is_paused = false;
    });
}

/// 10,000 topics of three partitions. No snapshot shares a topic with the one before it.
fn changing_topics() -> Fixture {
    let topics = (0..10_000).map(|n| fake_topic(&format!("topic-{n:05}"), 3, n, 0.5));
    Fixture::new(topics.collect())
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_10_000_topics_in_the_list() {
    measure("10,000 topics", &changing_topics(), |state| {
        state.go_to(ViewKey::Topics)
    });
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_10_000_topics_in_cluster() {
    measure("10,000 topics in Cluster", &changing_topics(), |state| {
        state.go_to(ViewKey::Cluster)
    });
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_10_000_topics_with_one_open() {
    let open = at("topic-05000", TopicTab::WholeLog);
    measure("10,000 topics, one open", &changing_topics(), open);
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_a_share_group() {
    use ShareGroupTab::{Members, Partitions, Records};
    let small = "3 members, 3 locks";
    let large = "200 members, 48 partitions, 2,000 locks";
    for (size, fixture, tab) in [
        (small, share_scenario::mailers(), Records),
        (large, share_scenario::crowded(), Records),
        (large, share_scenario::crowded(), Partitions),
        (large, share_scenario::crowded(), Members),
    ] {
        let name = format!("share group, {size}, {tab:?}");
        measure(&name, &fixture, |state| {
            state.open_group(share_scenario::GROUP);
            state.location.share_group_tab = tab;
        });
    }
}

#[test]
fn frame_cost_of_the_cluster() {
    for (brokers, partitions) in [(3, 9), (3, 40), (10, 300), (10, 3_000)] {
        let load = vec![fake_topic("load", partitions, 1_000_000, 50_000.0)];
        let fixture = crate::tests::cluster::healthy(load, brokers, 3);
        let name = format!("{brokers} brokers, {partitions} partitions, 50,000 records/s");
        measure(&name, &fixture, |state| state.go_to(ViewKey::Cluster));
    }
    let table = crate::tests::replica_table::thousands();
    measure("four folded topics of 3,000 partitions", &table, |state| {
        state.go_to(ViewKey::Cluster);
        state.select(SelectedItem::Topic("events".into()));
    });
}

/// The two sizes should cost about the same.
#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_the_replica_table() {
    for topics in [100, 10_000] {
        let name = format!("the replica table, 9 brokers, {topics} topics");
        let fixture = crate::tests::replica_table::many_topics(topics);
        measure(&name, &fixture, |state| state.go_to(ViewKey::Cluster));
    }
}

#[test]
fn frame_cost_of_10_000_topics_that_do_not_change() {
    let topics = (0..10_000).map(|n| fake_topic(&format!("topic-{n:05}"), 1, 40, 1.0));
    let fixture = Fixture::new(topics.collect()).frozen();
    for view in [ViewKey::Topics, ViewKey::Cluster] {
        let name = format!("10,000 idle topics, {view:?}");
        measure(&name, &fixture, |state| state.go_to(view));
    }
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_flow() {
    for applications in [50, 500] {
        for (zoom, fits_window) in [("scrolling", false), ("fitted", true)] {
            let topics = 4 * applications;
            let name = format!("Flow, {applications} applications, {topics} topics, {zoom}");
            measure(
                &name,
                &crate::tests::flow::shapes::large(applications),
                |state| {
                    state.go_to(ViewKey::Flow);
                    state.features.get_mut::<FlowViewState>().fits_window = fits_window;
                },
            );
        }
    }
}

#[test]
fn frame_cost_of_100_groups_that_read_100_partitions_each() {
    use GroupTab::{Members, Partitions, Rebalances};
    let fixture = crate::tests::groups::many(100, 100, 8);
    measure("100 groups of 100 partitions", &fixture, |state| {
        state.go_to(ViewKey::Groups)
    });
    for tab in [Members, Partitions, Rebalances] {
        measure(&format!("one of them, {tab:?}"), &fixture, |state| {
            state.open_group("group-042");
            state.location.group_tab = tab;
        });
    }
}

#[test]
fn frame_cost_of_cells_full_of_transactions() {
    let fixture = crate::tests::transactions::twelve(crate::tests::transactions::short);
    measure(
        "12 partitions full of transactions",
        &fixture,
        lanes_of("payments"),
    );
}

#[test]
fn frame_cost_of_10_000_subjects_and_a_long_schema() {
    let fixture = crate::tests::schemas::large_shop();
    measure("10,000 subjects", &fixture, |state| {
        state.go_to(ViewKey::Schemas)
    });
    measure("a schema of 56,000 lines", &fixture, |state| {
        state.open_subject("wide", None)
    });
}

#[test]
fn frame_cost_of_10_000_acls() {
    measure(
        "10,000 ACLs",
        &crate::tests::security::large_shop(),
        |state| state.open_security(SecurityTab::Acls),
    );
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_reading_a_large_record() {
    let item = r#"{"sku":"SKU-7731","quantity":3,"price":10.50,"warehouse":"Oslo"},"#;
    for megabytes in [1, 10] {
        let bytes = megabytes * 1_000_000;
        let json = format!(r#"{{"items":[{}null]}}"#, item.repeat(bytes / item.len()));
        let line = "x".repeat(bytes);

        for (name, form, value) in [
            ("JSON", ValueFormat::Fields, &json),
            ("one line of text", ValueFormat::Fields, &line),
            ("bytes", ValueFormat::Hex, &json),
        ] {
            measure_reader(&format!("reading {megabytes} MB as {name}"), form, value);
        }
    }
}

/// Prints the slowest frame from opening a record until it is shown, and then what scrolling costs.
fn measure_reader(name: &str, form: ValueFormat, value: &str) {
    let cluster = TestCluster::with_running_brokers(1);
    let topic = create_topic("orders", 1, 1, &[("max.message.bytes", "16000000")]);
    cluster.run(topic).unwrap();
    cluster.produce("orders", "o-1", value).unwrap();

    let mut app = PinnedSource::on_cluster(&cluster).app();
    app.state_mut().open_tab("orders", TopicTab::Records);
    let ctx = egui::Context::default();
    theme::install(&ctx);
    for frame in 0..WARM_UP {
        draw_frame(&ctx, &mut app, frame);
    }

    let state = app.state_mut();
    state.select(record_at("orders", 0, 0));
    (state.preferences.body, state.location.is_reader_wide) = (form, true);
    let (opened, mut frame, mut slowest) = (Instant::now(), WARM_UP, Duration::ZERO);
    klar_testing::eventually_ok("the whole record", || {
        let (cost, is_loading) = draw_frame(&ctx, &mut app, frame);
        (frame, slowest) = (frame + 1, slowest.max(cost));
        if is_loading { Err("loading") } else { Ok(()) }
    });
    println!(
        "frame cost, {name}: shown after {:.0?}, slowest opening frame {slowest:.2?}",
        opened.elapsed()
    );

    let costs = (frame..frame + FRAMES).map(|frame| draw_frame(&ctx, &mut app, frame).0);
    print_costs(name, costs.collect());
}

#[test]
#[ignore = "prints figures, which are not tests: make frames runs it optimised"]
fn frame_cost_of_a_remote_cluster_with_100_000_partitions() {
    let fixture = remote::scenario::large(10_000);
    for (page, show) in remote::PAGES {
        let name = format!("remote, 36 brokers, 10,000 topics, 100,000 partitions, {page}");
        measure(&name, &fixture, show);
    }
}
