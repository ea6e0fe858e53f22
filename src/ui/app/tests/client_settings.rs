//! The settings on Overview's cards: a producer's `acks`, and when a member commits.

use egui::Key;
use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_model::{ClusterSnapshot, Command, CommitWhen, ConsumerMode, ConsumerState, WriteCounts};
use klar_source::SnapshotSource as _;

use crate::tests::cluster_window::ClusterWindow;
use crate::tests::cluster_window::click;
use crate::tests::harness::*;
use crate::tests::legibility::{elided_within, is_fully_visible};
use crate::tests::overview::{flowing_snapshot, frozen_window, open_live};

const REPLICATED: &str = r#"topic = [{ name = "orders", partitions = 1, replication_factor = 3 }]"#;

fn log_end(now: &ClusterSnapshot) -> i64 {
    now.topic("orders").unwrap().partitions[0].log_end.0
}

fn committed(now: &ClusterSnapshot) -> Option<Offset> {
    let offset = now.group("billing")?.offset("orders", PartitionIndex(0))?;
    Some(offset.committed)
}

fn choose(live: &mut ClusterWindow, menu: &str, entry: &str, shown: &str) {
    click(live, menu);
    click(live, entry);
    live.wait_for_window(shown, |window| {
        window.get_by_label(menu).value().as_deref() == Some(shown)
    });
}

/// Sends a record, and waits until it is the log's last.
fn send(live: &mut ClusterWindow, offset: i64) {
    click(live, "Send");
    live.wait_until("the record", |now| log_end(now) == offset + 1);
}

/// The followers copy nothing, so a write with acks=all would wait.
#[test]
fn your_record_is_acknowledged_as_its_acks_say() {
    let mut live = open_live(3, REPLICATED);
    send(&mut live, 0);
    live.wait_for_text("appended to partition 0 at offset 0.");
    live.send(Command::FreezeReplication);

    choose(&mut live, "Acks of your record", "acks=1", "acks=1");
    send(&mut live, 1);
    live.wait_for_text("appended to partition 0 at offset 1.");

    choose(&mut live, "Acks of your record", "acks=0", "acks=0");
    send(&mut live, 2);
    live.wait_for_text("Your record was sent with acks=0, so no broker acknowledges it.");
    assert!(shows(&live.window, "Sent, offset unknown") && !shows(&live.window, "✓ orders"));

    choose(&mut live, "Acks of your record", "acks=all", "acks=all");
    send(&mut live, 3);
    live.wait_for_text("to acknowledge the write to orders-0.");
    live.close();
}

#[test]
fn a_running_producer_changes_its_acks_and_its_idempotence() {
    let writes = |now: &ClusterSnapshot| -> WriteCounts { now.producers[0].write_counts() };
    let has_id = |now: &ClusterSnapshot| now.producers[0].producer_id != ProducerId::NONE;
    let mut live = open_live(3, REPLICATED);
    send(&mut live, 0);
    live.wait_for_text("appended to partition 0 at offset 0.");
    for label in [
        "Add a producer",
        "Start the producer",
        "Rate of Producer 1",
        "20 records/s",
    ] {
        click(&mut live, label);
    }
    live.wait_until("a write", |now| writes(now).written > 0 && has_id(now));

    choose(&mut live, "Acks of Producer 1", "acks=0", "acks=0");
    live.wait_until("no acknowledgement", |now| {
        writes(now).unacknowledged > 0 && !has_id(now)
    });

    choose(&mut live, "Acks of Producer 1", "acks=all", "acks=all");
    let before = writes(&live.source.latest()).written;
    live.wait_until("another write", |now| {
        writes(now).written > before && has_id(now)
    });

    click(&mut live, "Stop Producer 1");
    live.wait_until("every record once", |now| {
        let (own, writes) = (&now.producers[0], writes(now));
        !own.running
            && writes.written + writes.unacknowledged == own.sent
            && writes.repeated_sends == 0
    });
    live.close();
}

#[test]
fn a_successor_reads_again_what_was_not_committed_manually() {
    let start = r#"topic = [{ name = "orders", partitions = 1 }]
        consumer = [{ group = "billing", topic = "orders", auto_offset_reset = "earliest" }]"#;
    let has_read = |id, records| {
        move |now: &ClusterSnapshot| now.consumer(id).is_some_and(|own| own.records == records)
    };
    let mut live = open_live(1, start);
    send(&mut live, 0);
    live.wait_until("the commit", |now| committed(now) == Some(Offset(1)));

    choose(
        &mut live,
        "Commits of Consumer 1",
        "Manually",
        "commits manually",
    );
    send(&mut live, 1);
    live.wait_until("the second record", has_read(1, 2));
    live.window
        .get_by_label("Commit the position of Consumer 1")
        .focus();
    live.window.run_steps(2);
    live.window.key_press(Key::Enter);
    live.wait_until("the manual commit", |now| committed(now) == Some(Offset(2)));

    send(&mut live, 2);
    live.wait_until("the third record", has_read(1, 3));
    click(&mut live, "Stop Consumer 1");
    click(&mut live, "Leave the group");
    live.wait_until("the end of the member", |now| {
        now.consumer(1)
            .is_some_and(|own| own.state == ConsumerState::Stopped)
    });
    live.wait_for_text("No members.");
    click(&mut live, "Add a member");
    live.wait_until("the third record again", has_read(2, 1));
    assert_eq!(committed(&live.source.latest()), Some(Offset(2)));

    choose(
        &mut live,
        "Commits of Consumer 1",
        "Every 1 s",
        "commits every 1 s",
    );
    live.wait_until("the timer's commit", |now| {
        committed(now) == Some(Offset(3))
    });
    assert!(!shows(&live.window, "Commit the position"));
    live.close();
}

#[test]
fn the_settings_of_three_members_fit_small_windows() {
    let mut snapshot = flowing_snapshot(3, 3);
    let commits = [
        CommitWhen::Before,
        CommitWhen::Interval { ms: 5_000 },
        CommitWhen::Never,
    ];
    for (own, commit) in std::sync::Arc::make_mut(&mut snapshot)
        .consumers
        .iter_mut()
        .zip(commits)
    {
        if let ConsumerMode::Group(member) = &mut own.plan.reads {
            member.commit = commit;
        }
    }

    for (size, dark, is_presenting) in [
        (SMALL_SCREEN_WINDOW, true, false),
        (SIZES[1], false, false),
        (SIZES[1], true, true),
        (SIZES[0], true, false),
    ] {
        let mut window = frozen_window(&snapshot, size, dark, is_presenting);
        save_and_check(&mut window, "client-settings", dark, size);
        for text in [
            "acks=all ▾",
            "commits before processing ▾",
            "commits every 5 s ▾",
            "commits manually ▾",
        ] {
            // Presenter mode shows only the values of the menus.
            let shown = if is_presenting {
                text.trim_end_matches(" ▾")
            } else {
                text
            };
            assert!(is_fully_visible(&window, shown), "{text} in {size}");
        }

        // It also hides the button until the pointer is on its card.
        assert_eq!(is_fully_visible(&window, "Commit"), !is_presenting);
        window
            .get_by_label("Commit the position of Consumer 3")
            .hover();
        window.run_steps(2);
        assert!(is_fully_visible(&window, "Commit"), "Commit in {size}");

        for name in ["Commits of Consumer 1", "Commit the position of Consumer 3"] {
            let rect = window.get_by_label(name).rect();
            assert_eq!(elided_within(&window, rect), [""; 0], "{name} in {size}");
        }
    }
}
