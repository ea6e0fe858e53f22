//! Tests of a remote cluster's lock, and of the typed name that every destructive command requires.

use egui::{Key, Modifiers};
use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_model::{Command, DetailLevel};
use klar_query::destructive;
use klar_query::undo::UndoOffer;
use klar_source::SnapshotSource;

use super::scenario::{FIRST, edit_remote, shop, unlocked};
use super::{assert_shows, open, painted, screenshots};
use crate::context::state::{DestructiveChange, DialogKind, ViewKey};
use crate::tests::harness::{Window, a_second_later, is_disabled, press_on_view, state, type_over};
use crate::tests::problems::click;
use crate::tests::transactions::keep_open;

pub fn confirm(window: &mut Window, name: &str) {
    type_over(window, "Name to confirm", name);
    window.key_press(Key::Enter);
    window.run();
}

fn alter(key: &str, value: Option<&str>) -> Command {
    Command::AlterTopic {
        name: "orders".into(),
        configs: vec![(key.into(), value.map(str::to_owned))],
    }
}

#[test]
fn a_locked_cluster_disables_writing_and_says_why() {
    let fixture = shop(DetailLevel::Sizes);
    screenshots("unlock", &fixture, |state| {
        state.dialog = Some(DialogKind::Unlock)
    });
    let mut window = open(&fixture, "config");
    window.state_mut().state_mut().go_to(ViewKey::Cluster);
    press_on_view(&mut window, Modifiers::SHIFT, Key::Delete);
    window.state_mut().state_mut().go_to(ViewKey::Topics);
    window.run();
    assert!(is_disabled(&window, "Produce"));
    window.get_by_label("Produce").hover();
    a_second_later(&mut window);
    assert_shows(&window, "This cluster is read-only.");
    click(&mut window, "Read-only Unlock…");
    click(&mut window, "Unlock for 15 min");
    assert_eq!(fixture.commands(), [Command::Unlock { minutes: 15 }]);

    let fixture = unlocked();
    click(&mut open(&fixture, "log"), "Unlocked for 5 min Lock");
    assert_eq!(fixture.commands(), [Command::Unlock { minutes: 0 }]);
}

#[test]
fn an_unlocked_cluster_offers_nothing_that_needs_klars_own_brokers() {
    let mut window = open(&unlocked(), "brokers");
    window.key_press_modifiers(Modifiers::COMMAND, Key::K);
    window.run();
    let entries = [
        "Create a topic…",
        "Kill broker",
        "Make requests fail…",
        "Go to Traffic",
        "Pause time",
        crate::features::lessons::state::ALL_LESSONS[0]
            .title
            .as_str(),
        "Load demo",
        "Apply a start file…",
        "Connect a client",
    ];
    let offered = entries.into_iter().filter(|entry| {
        type_over(
            &mut window,
            "Search topics, groups, brokers and actions",
            &entry.to_lowercase(),
        );
        painted(&window).contains(entry)
    });
    assert_eq!(offered.collect::<Vec<_>>(), ["Create a topic…"]);
}

/// The undo chip sends any command, so it stands for every caller.
#[test]
fn commands_that_destroy_records_wait_for_the_exact_name() {
    let topic = || "orders".to_owned();
    let partition = PartitionIndex(0);
    let broker = FIRST;

    let cases = [
        (
            "orders",
            Command::DeleteTopic {
                name: topic(),
                now: true,
            },
        ),
        ("orders", Command::EmptyTopic { name: topic() }),
        ("orders", Command::empty("orders", Some(partition))),
        ("orders", alter("retention.ms", Some("1000"))),
        (
            "orders",
            Command::ElectLeader {
                topic: topic(),
                partition,
                broker,
                unclean: true,
            },
        ),
        (
            "orders",
            Command::MoveReplicas {
                topic: topic(),
                partition,
                brokers: vec![broker],
            },
        ),
        (
            "orders",
            Command::AbortHanging {
                topic: topic(),
                partition,
                first: Offset(7),
            },
        ),
        (
            "pay-1",
            Command::AbortTransaction {
                transactional_id: "pay-1".into(),
            },
        ),
    ];
    for (name, command) in cases {
        assert_needs_name(name, command);
    }
}

#[test]
fn commands_on_groups_and_unlisted_commands_wait_for_a_name() {
    let (topic, partition) = (|| "orders".to_owned(), PartitionIndex(0));
    let snapshot = unlocked().latest();
    let idle = &snapshot
        .groups
        .iter()
        .find(|one| one.members.is_empty())
        .unwrap()
        .group;
    let cases = [
        (
            idle.as_str(),
            Command::DeleteGroup {
                group: idle.clone(),
            },
        ),
        (
            idle,
            Command::DeleteOffsets {
                group: idle.clone(),
                partitions: vec![(topic(), partition)],
            },
        ),
        (
            idle,
            Command::CommitOffsets {
                group: idle.clone(),
                offsets: vec![(topic(), partition, Offset(0))],
            },
        ),
        ("shop-eu", Command::ResetToStart { from: None }),
    ];
    for (name, command) in cases {
        assert_needs_name(name, command);
    }
}

fn assert_needs_name(name: &str, command: Command) {
    let fixture = unlocked();
    let mut window = open(&fixture, "events");
    window.state_mut().state_mut().offer_undo(Some(UndoOffer {
        reset_rows: Vec::new(),
        description: "it".into(),
        command: command.clone(),
        expires_at: fixture.latest().wall_time().plus_ms(1),
    }));
    click(&mut window, "Undo: it");
    confirm(&mut window, &name.to_uppercase());
    assert_eq!(fixture.commands(), []);
    confirm(&mut window, name);
    confirm(&mut window, name);
    assert_eq!(fixture.commands(), [command]);
}

#[test]
fn the_confirmation_shows_before_and_after_and_forgets_a_cancelled_name() {
    let fixture = unlocked();
    screenshots("gate", &fixture, |state| {
        state.dialog = Some(DialogKind::Confirm(DestructiveChange::EmptyTopic(
            "clicks".into(),
        )))
    });
    let mut window = open(&fixture, "log");
    crate::tests::cluster::palette(&mut window, "delete this topic");
    window.get_by_label("Partitions: before 3, after none");
    assert_shows(&window, "Production cluster shop-eu");
    type_over(&mut window, "Name to confirm", "orders");
    click(&mut window, "Cancel");
    a_second_later(&mut window);
    crate::tests::cluster::palette(&mut window, "empty this topic");
    assert!(is_disabled(&window, "Empty topic"));
    // The unlock expires while the dialog is open.
    edit_remote(&fixture, |remote| remote.unlocked_until = None);
    confirm(&mut window, "orders");
    assert_shows(&window, "This cluster is read-only.");
    assert_eq!(fixture.commands(), []);
}

#[test]
fn one_typed_name_sends_each_marker_of_a_hanging_transaction_once() {
    let fixture = unlocked();
    fixture.add_edit(|snapshot| {
        for partition in [0, 1] {
            keep_open(snapshot, "orders", partition, 4_002, 5, 3_600_000);
        }
    });
    let snapshot = fixture.latest();
    let markers = [0, 1]
        .map(PartitionIndex)
        .map(|partition| Command::AbortHanging {
            topic: "orders".into(),
            partition,
            first: snapshot.partition("orders", partition).unwrap().last_stable,
        });

    let mut window = open(&fixture, "log");
    state(&mut window).confirm(DestructiveChange::AbortHanging(ProducerId(4_002)));
    a_second_later(&mut window);
    assert_eq!(fixture.commands(), []);

    confirm(&mut window, "orders");
    assert_eq!(fixture.commands(), markers);

    a_second_later(&mut window);
    confirm(&mut window, "orders");
    assert_eq!(fixture.commands(), markers, "a second Enter");
}

#[test]
fn a_setting_needs_the_name_unless_it_provably_keeps_records() {
    let known = unlocked().latest();
    let unknown = shop(DetailLevel::Placement).latest();
    for (snapshot, key, value, asks) in [
        (&known, "retention.ms", Some("-1"), false),
        (&known, "retention.ms", Some("999999999999"), false),
        (&known, "max.message.bytes", Some("1"), false),
        (&known, "retention.ms", None, true),
        (&known, "retention.bytes", Some("1024"), true),
        (&known, "cleanup.policy", Some("compact"), true),
        (&known, "unclean.leader.election.enable", Some("true"), true),
        (&unknown, "retention.ms", Some("999999999999"), true),
    ] {
        assert_eq!(
            destructive::preview(snapshot, &alter(key, value)).is_some(),
            asks,
            "{key}={value:?}"
        );
    }
}
