//! The whole log has the marks that the newest records have, and its flags move in the same way.

use std::sync::Arc;

use egui::{Key, Shape};
use egui_kittest::kittest::{NodeT as _, Queryable as _};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{ClusterSnapshot, PartitionSnapshot};
use klar_widgets::theme::{ColorTheme, marks};

use crate::tests::fixture::{Fixture, fake_topic};
use crate::tests::groups::{commit, group};
use crate::tests::harness::{
    SIZES, Window, a_second_later, check_themes_and_sizes, open, selected, shows,
};
use crate::tests::three_brokers::after_failure;

const FLAG: &str = "Flag of billing in partition 0: offset ";

fn log(snapshot: &mut ClusterSnapshot) -> &mut PartitionSnapshot {
    &mut Arc::make_mut(&mut snapshot.topics[0]).partitions[0]
}

/// One partition on three brokers, of which the second is dead. `billing` is three records behind.
fn replicated(records: i64, change: impl Fn(&mut PartitionSnapshot) + 'static) -> Fixture {
    Fixture::new(vec![fake_topic("orders", 1, 8, 0.0)]).with_groups(move |snapshot| {
        snapshot.brokers.clone_from(&after_failure().brokers);
        Arc::make_mut(&mut snapshot.topics[0]).replication_factor = 3;

        let partition = log(snapshot);
        partition.log_start = Offset(0);
        [
            partition.last_stable,
            partition.high_watermark,
            partition.log_end,
        ] = [Offset(records); 3];
        use_recorded_replicas(partition);
        change(partition);

        let mut billing = group("billing", Vec::new());
        commit(snapshot, &mut billing, "orders", |_| 3);
        snapshot.groups = vec![Arc::new(billing)];
    })
}

/// Gives a partition the replicas of the recorded `orders-0`, shortened to its own length.
fn use_recorded_replicas(partition: &mut PartitionSnapshot) {
    let recorded = after_failure()
        .partition("orders", PartitionIndex(0))
        .unwrap();
    partition.leader_epoch = recorded.leader_epoch;
    partition.epochs.clone_from(&recorded.epochs);
    partition.isr.clone_from(&recorded.isr);
    partition.replicas.clone_from(&recorded.replicas);

    for replica in &mut partition.replicas {
        replica.log_end = Offset(replica.log_end.0 * partition.log_end.0 / recorded.log_end.0);
        replica.high_watermark = replica.log_end;
        replica.synced = None;
        replica.leader_appends = None;
    }
}

/// The follower lacks the two newest records.
fn fall_behind(partition: &mut PartitionSnapshot) {
    let end = partition.log_end + -2;
    [partition.last_stable, partition.high_watermark] = [end; 2];
    partition.replicas[0].high_watermark = end;
    [
        partition.replicas[2].high_watermark,
        partition.replicas[2].log_end,
    ] = [end; 2];
}

/// The x coordinates of the high watermarks' triangles.
fn watermarks(window: &Window) -> Vec<f32> {
    let ink = ColorTheme::for_mode(window.ctx.theme() == egui::Theme::Dark).watermark;
    let shapes = window.output().shapes.iter();
    let tips = shapes.filter_map(|clipped| match &clipped.shape {
        Shape::Path(path) if path.fill == ink => match path.points[..] {
            [left, right, tip] if (right.x - left.x).round() == marks::WATERMARK_TRIANGLE[0] => {
                Some(tip.x)
            }
            _ => None,
        },
        _ => None,
    });
    tips.collect()
}

fn flag_value(window: &Window) -> Option<f64> {
    window
        .get_by_label_contains(FLAG)
        .accesskit_node()
        .numeric_value()
}

#[test]
fn cells_and_bars_have_the_triangle_and_a_flag_with_a_value() {
    for records in [8, 60, 1_000] {
        let fixture = replicated(records, fall_behind);
        let check = |window: &Window| {
            assert!(!watermarks(window).is_empty());
            assert_eq!(flag_value(window), Some(records as f64 - 5.0));
        };

        check_themes_and_sizes(&format!("marks-log-{records}"), &fixture, |window| {
            window.state_mut().state_mut().open_log("orders");
            a_second_later(window);
            check(window);
        });
    }
}

#[test]
fn a_follower_s_own_high_watermark_changes_nothing() {
    let drawn = |lag: i64| {
        let fixture = replicated(8, move |log| log.replicas[2].high_watermark += -lag);
        let mut window = open(&fixture, SIZES[0], true, |state| state.open_log("orders"));
        a_second_later(&mut window);

        let shapes = window.output().shapes.iter();
        let fills = shapes.filter_map(|clipped| match &clipped.shape {
            Shape::Rect(card) => Some(card.fill),
            _ => None,
        });
        (Vec::from_iter(fills), watermarks(&window))
    };

    assert_eq!(drawn(2), drawn(0));
}

#[test]
fn the_keys_move_a_flag_on_cells_and_on_a_bar() {
    for records in [8, 1_000] {
        let fixture = replicated(records, |_| {});
        let mut window = open(&fixture, SIZES[0], true, |state| state.open_log("orders"));
        a_second_later(&mut window);
        let selection = selected(&mut window);
        let committed = records as f64 - 3.0;

        for (key, expected) in [
            (Key::ArrowLeft, committed - 1.0),
            (Key::ArrowLeft, committed - 2.0),
            (Key::Escape, committed),
            (Key::End, records as f64),
            (Key::Home, 0.0),
        ] {
            window.get_by_label_contains(FLAG).focus();
            window.run_steps(3);
            window.key_press(key);
            window.run_steps(4);
            assert_eq!(flag_value(&window), Some(expected), "{key:?}");
        }
        assert_eq!(selected(&mut window), selection);

        window.key_press(Key::Enter);
        window.run();
        assert!(shows(&window, "Move the group"));
        assert!(fixture.commands().is_empty());
    }
}
