//! A share group on a remote cluster, which reports members, start offsets and lag.

use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_base::ids::Offset;
use klar_diagnosis::DeadLetterTopicFault;
use klar_model::*;
use klar_query::destructive;
use klar_source::SnapshotSource;

use super::scenario::{self, FIRST, GROUP, TOPIC, VIEWS};
use super::{alter, check_screen, click, on_tab, open};
use crate::context::state::{ShareGroupTab, ViewKey};
use crate::tests::fixture::Fixture;
use crate::tests::harness::type_over;
use crate::tests::remote::scenario::edit_remote;
use crate::tests::remote::{leaks, painted};

fn unlocked(view: &ClusterSnapshot) -> Fixture {
    let fixture = Fixture::recorded(view.clone());
    let until = view.time.plus_ms(300_000);
    edit_remote(&fixture, move |remote| remote.unlocked_until = Some(until));
    fixture
}

/// The group of a broker before Kafka 4.2, which reports no lag, while its topic's offsets are still unknown.
fn without_lag() -> ClusterSnapshot {
    let mut view = VIEWS.described.clone();
    view.topics.clone_from(&VIEWS.listed.topics);
    let group = Arc::make_mut(&mut view.share_groups[0]);
    Arc::make_mut(&mut group.partitions[0]).reported_lag = None;
    view
}

#[test]
fn the_page_shows_what_is_reported_and_says_why_there_are_no_locks() {
    let fixture = unlocked(&VIEWS.described);
    check_screen("share-remote", &fixture, on_tab(ShareGroupTab::Records));
    let window = open(&fixture, on_tab(ShareGroupTab::Records));
    window.get_by_label_contains("No locks are shown, because");
    window.get_by_label("emails-0, 42, 50, 6");
    assert!(window.query_by_label("Archived").is_none());
    assert_eq!(fixture.visible_rows().groups, [GROUP]);
    assert_eq!(fixture.focus().lanes, []);
    assert_eq!(
        DeadLetterTopicFault::find(&fixture.latest(), "unlisted"),
        None
    );

    let leaks = leaks();
    for bare in [&VIEWS.listed, &without_lag()].map(unlocked) {
        let list = open(&bare, |state| state.go_to(ViewKey::Groups));
        let pages = [ShareGroupTab::Partitions, ShareGroupTab::Members];
        let pages = pages.map(|tab| open(&bare, on_tab(tab)));
        for window in pages.iter().chain([&list]) {
            let text = painted(window);
            assert!(text.contains(GROUP) && !text.contains("lag 0"), "{text}");
            assert_eq!(leaks.find(&text), None, "{text}");
        }
    }
}

#[test]
fn every_command_that_changes_the_group_waits_for_its_name() {
    let fixture = unlocked(&VIEWS.described);
    let (snapshot, group) = (fixture.latest(), || GROUP.to_owned());
    let delete_offsets = Command::share(ShareCommand::DeleteOffsets {
        group: group(),
        topics: vec![TOPIC.into()],
    });
    let reset = Command::share(ShareCommand::ResetOffsets {
        group: group(),
        offsets: vec![(TOPIC.into(), FIRST, Offset(50))],
    });
    let plan = scenario::plan(ShareBehaviour::Accept);
    let members = 2;
    let join = Command::share(ShareCommand::StartConsumers { plan, members });
    let limit = "share.delivery.count.limit";
    for (command, row) in [
        (delete_offsets.clone(), ["emails-0", "42", "none"]),
        (reset, ["emails-0", "42", "50 (skips 8)"]),
        (join, ["Members", "3", "5"]),
        (alter(limit, Some("2")), [limit, "5", "2"]),
        (
            Command::DeleteGroup { group: group() },
            ["Start offsets", "1", "none"],
        ),
    ] {
        let preview = destructive::preview(&snapshot, &command).unwrap();
        assert_eq!(preview.confirmation_name, GROUP);
        assert_eq!(preview.rows[0], row);
    }
    let (id, how) = (1, AcknowledgeType::Accept);
    let accept = Command::share(ShareCommand::Acknowledge { id, how });
    assert_eq!(destructive::preview(&snapshot, &accept), None);

    let mut window = open(&fixture, on_tab(ShareGroupTab::Partitions));
    click(&mut window, "More");
    click(&mut window, "Delete offsets of emails…");
    assert_eq!(fixture.commands(), []);
    type_over(&mut window, "Name to confirm", GROUP);
    window.key_press(egui::Key::Enter);
    window.run();
    assert_eq!(fixture.commands(), [delete_offsets]);
}
