//! What the window says when a share group does not do what a user would expect.

use std::sync::Arc;

use egui_kittest::kittest::Queryable;
use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::{ResetEffect, ResetRow, ResetTo};
use klar_model::*;
use klar_query::share_groups::dead_letter_problem;
use klar_source::SnapshotSource;

use super::scenario::{self, APPLICATION, DEAD_LETTERS, FIRST, GROUP, TOPIC, member_id, state_at};
use super::{check_screen, click, on_tab, open, open_as};
use crate::context::state::{SelectedItem, ShareGroupTab, UiState};
use crate::features::groups::state::open_reset;
use crate::tests::fixture::Fixture;
use crate::tests::harness::{SIZES, save_screenshot};
use crate::tests::legibility::is_fully_visible;

fn with_dead_letter_topic(name: &'static str) -> Fixture {
    scenario::mailers_with(move |group, state| {
        group.settings.as_mut().unwrap().dead_letter_topic = Some(name.into());
        state.archived.clear();
    })
}

fn on_member(client_id: &'static str) -> impl Fn(&mut UiState) {
    move |state| {
        state.open_group(GROUP);
        state.select(SelectedItem::Member(GROUP.into(), member_id(client_id)));
    }
}

#[test]
fn a_reset_counts_the_finished_records_above_the_start_offset() {
    // The start offset is 42, offsets 43 and 44 are finished, and the log ends at 50.
    let fixture = scenario::mailers_with(|group, _| group.members.clear());
    for (log_start, to, expected) in [
        (0, 0, (0, 44)),
        (0, 42, (0, 2)),
        (0, 44, (1, 1)),
        (0, 46, (2, 0)),
        (0, 50, (6, 0)),
        (44, 44, (0, 1)),
        (44, 50, (5, 0)),
    ] {
        let row = ResetRow::new(
            (TOPIC.into(), FIRST),
            Some(Offset(42)),
            Offset(log_start),
            Offset(50),
        );
        let row = row.to(&ResetTo::Exact(Offset(to)));
        let effect = ResetEffect::of(&fixture.latest(), GROUP, &row);
        assert_eq!(
            (effect.skipped.upper_bound(), effect.repeated.upper_bound()),
            expected,
            "{row:?}"
        );
    }
    let mut window = open(&fixture, |state| {
        state.open_group(GROUP);
        open_reset(state, GROUP);
    });
    assert!(is_fully_visible(&window, "42 → 0 · re-read 44"));
    click(&mut window, "Latest");
    assert!(is_fully_visible(&window, "42 → 50 · skip 6"));
}

#[test]
fn a_reset_says_that_a_crashed_member_stays() {
    let fixture =
        scenario::mailers_with(|group, _| group.members.retain(|one| one.client_id != APPLICATION));
    fixture.edit(|snapshot| snapshot.share_consumers[1].state = ConsumerState::Crashed);
    let setup = |state: &mut UiState| {
        on_member("klar-consumer-2")(state);
        open_reset(state, GROUP);
    };
    check_screen("share-note-crashed", &fixture, setup);
    open(&fixture, setup).get_by_label_contains(
        "2 members, all klar's own. Offsets can be reset only while it is empty. klar-consumer-2 has crashed, and \
         stays a member until its session times out",
    );
}

#[test]
fn the_notice_of_a_crash_is_not_shortened() {
    let mut window = open_as(
        &scenario::mailers(),
        SIZES[1],
        true,
        on_member("klar-consumer-1"),
    );
    click(&mut window, "Crash consumer 1");
    save_screenshot(&mut window, "share-note-undo", true, SIZES[1]);
    let shortened = crate::tests::legibility::elided_within(&window, egui::Rect::EVERYTHING);
    assert!(!shortened.iter().any(|text| text.contains("crashed")));
    assert!(is_fully_visible(&window, "Consumer 1 crashed"));
}

#[test]
fn an_unusable_dead_letter_topic_is_pointed_out_before_a_record_is_lost() {
    let disabled = with_dead_letter_topic(DEAD_LETTERS);
    assert!(dead_letter_problem(&disabled.latest(), DEAD_LETTERS).is_none());
    disabled.edit(|snapshot| {
        for topic in &mut snapshot.topics {
            Arc::make_mut(topic).configs = Arc::default();
        }
    });
    let missing = with_dead_letter_topic("dlq.none");
    check_screen(
        "share-note-missing",
        &missing,
        on_tab(ShareGroupTab::Records),
    );
    for (fixture, card, remedy) in [
        (
            &with_dead_letter_topic("dead"),
            "dead: must start with dlq.",
            "Choose another topic",
        ),
        (&missing, "dlq.none: does not exist", "Create it with"),
        (
            &disabled,
            "dlq.emails: not enabled for dead letters",
            "on that topic",
        ),
    ] {
        let window = open(fixture, on_tab(ShareGroupTab::Records));
        window.get_by_label(&format!("Dead-letter topic {card}"));
        window.get_by_label_contains(remedy);
    }
    missing.edit(|snapshot| {
        let name = "errors.deadletterqueue.auto.create.topics.enable";
        let settings = &mut snapshot.brokers[0].settings;
        settings.iter_mut().find(|one| one.0 == name).unwrap().1 = "true".into();
    });
    assert!(dead_letter_problem(&missing.latest(), "dlq.none").is_none());
}

#[test]
fn the_archived_tab_has_the_whole_cause_of_a_lost_dead_letter() {
    let cause = "it does not exist, and errors.deadletterqueue.auto.create.topics.enable is false";
    let fixture = scenario::mailers_with(move |_, state| {
        let (topic, cause) = (DEAD_LETTERS.into(), cause.into());
        state.archived[0].dead_letter = DeadLetterStatus::Failed { topic, cause };
    });
    check_screen(
        "share-note-archived",
        &fixture,
        on_tab(ShareGroupTab::Archived),
    );
    let window = open(&fixture, on_tab(ShareGroupTab::Archived));
    window.get_by_label(&format!("The last failed write to dlq.emails: {cause}."));
}

#[test]
fn a_dead_letter_shows_a_key_only_if_it_has_one() {
    for copies in [false, true] {
        let fixture = scenario::mailers_with(move |group, _| {
            group.settings.as_mut().unwrap().copies_dead_letters = copies;
        });
        let window = open(&fixture, on_tab(ShareGroupTab::Records));
        assert_eq!(is_fully_visible(&window, "0:44"), !copies);
    }
}

#[test]
fn members_of_other_partitions_are_counted_and_a_lost_lock_is_not_held() {
    let fixture = scenario::mailers_with(|group, state| {
        let returned = Some(ShareReturnCause::LockExpired);
        *state_at(state, 45) = ShareRecordState::Available { returned };
        let hanging = member_id("klar-consumer-2");
        let mut activities = state.members.iter_mut();
        activities
            .find(|one| one.member == hanging)
            .unwrap()
            .locked_count = 0;
        let mut other = group.members[0].clone();
        other.assigned[0].partitions = vec![PartitionIndex(1)];
        for id in ["second", "third"] {
            group.members.push(ShareMemberSnapshot {
                id: id.into(),
                ..other.clone()
            });
        }
    });
    check_screen("share-note-lost", &fixture, on_member("klar-consumer-2"));
    let window = open(&fixture, on_member("klar-consumer-2"));
    for text in [
        "2 more members read other partitions.",
        "Lost its lock on 1 record",
    ] {
        assert!(is_fully_visible(&window, text), "{text}");
    }
    let window = open(&scenario::mailers(), on_member("klar-consumer-2"));
    assert!(is_fully_visible(&window, "Holds 1 record"));
    assert!(window.query_by_label_contains("other partitions").is_none());
}

#[test]
fn a_stall_that_extends_a_lock_does_not_shorten_the_silence() {
    let fixture = scenario::mailers_with(|_, state| {
        let ShareRecordState::Acquired {
            locked_at,
            expires_at,
            ..
        } = state_at(state, 45)
        else {
            panic!("offset 45 has no lock");
        };
        *locked_at = locked_at.plus_ms(16_000);
        *expires_at = expires_at.plus_ms(16_000);
    });
    let window = open(&fixture, on_tab(ShareGroupTab::Records));
    window.get_by_label("klar-consumer-2: silent for 26 s");
}
