//! The window around Overview: which tab opens, the header, the keys, and the ways to produce and to rewind.

use std::sync::Arc;

use egui::{Key, Modifiers, Role, Vec2};
use egui_kittest::kittest::Queryable;
use klar_base::ids::BrokerId;
use klar_base::wall_clock::WallTime;
use klar_model::{Command, ConfigValue};

use crate::context::state::{FormPanel, LessonStatus, SelectedItem, TopicTab, UiState};
use crate::features::produce::form::FieldEncoding;
use crate::features::produce::state::ProducePanelState;
use crate::tests::cluster::palette;
use crate::tests::fixture::{Fixture, NOW_MS};
use crate::tests::harness::{
    SIZES, SMALL_SCREEN_WINDOW, Window, a_second_later, open, press_on_view, save_and_check,
    selected, state, type_over,
};
use crate::tests::three_brokers;

fn on_overview(fixture: &Fixture, size: Vec2) -> Window {
    open(fixture, size, true, |state| state.open_overview("orders"))
}

#[test]
fn a_topic_reopens_on_its_chosen_tab_and_a_jump_is_no_choice() {
    let mut state = UiState::default();
    state.open_topic("orders");
    assert!(state.shows_overview());

    state.choose_tab(TopicTab::Records);
    state.open_topic("payments");
    state.choose_tab(TopicTab::Config);
    state.open_log("orders");
    assert_eq!(state.tab(), Some(TopicTab::WholeLog));

    let stored = serde_json::to_string(&state.preferences).unwrap();
    let mut state = UiState::new(serde_json::from_str(&stored).unwrap());
    for (topic, tab) in [("orders", TopicTab::Records), ("new", TopicTab::Config)] {
        state.open_topic(topic);
        assert_eq!(state.tab(), Some(tab));
    }
}

#[test]
fn a_created_topic_opens_on_overview_whichever_tab_was_chosen() {
    let mut window = open(&Fixture::shop(), SIZES[0], true, |state| {
        state.choose_tab(TopicTab::Config);
        state.open_topic_once_listed("orders".into());
    });
    assert!(state(&mut window).shows_overview());
}

#[test]
fn a_topic_that_is_created_again_forgets_its_tab_also_in_a_lesson() {
    let snapshot = Fixture::shop().at(NOW_MS);
    for (has_lesson, tab) in [(false, TopicTab::Overview), (true, TopicTab::Overview)] {
        let mut state = UiState::default();
        state.open_topic("orders");
        state.choose_tab(TopicTab::Config);
        state.open_topic("payments");
        state.choose_tab(TopicTab::Overview);

        state.set_lesson(LessonStatus {
            is_visible: has_lesson,
            ..LessonStatus::default()
        });
        state.open_topic_once_listed("orders".into());
        state.observe(WallTime::from_ms(NOW_MS), &snapshot);
        assert_eq!(state.tab(), Some(TopicTab::Config), "a copy keeps the tab");

        state.open_topic("payments");
        state.open_created_topic("orders".into());
        state.observe(WallTime::from_ms(NOW_MS), &snapshot);
        assert_eq!(state.tab(), Some(tab));
        assert_eq!(state.topic_options("orders").tab, None);
    }
}

#[test]
fn the_header_is_one_line_and_its_tabs_never_move() {
    for size in [SIZES[2], SMALL_SCREEN_WINDOW] {
        let mut window = on_overview(&three_brokers::shop(), size);
        let place = window.get_by_role_and_label(Role::Tab, "Config").rect();
        for button in ["What if…", "Present", "More"] {
            assert!(
                place
                    .y_range()
                    .contains(window.get_by_label(button).rect().center().y)
            );
        }
        assert!(window.get_by_label("More").rect().right() > size.x - 16.0);

        for tab in ["Records", "Overview"] {
            window.get_by_role_and_label(Role::Tab, tab).click();
            a_second_later(&mut window);
            assert_eq!(
                window.get_by_role_and_label(Role::Tab, "Config").rect(),
                place
            );
            save_and_check(&mut window, &format!("topic-header-{tab}"), true, size);
        }
    }
}

#[test]
fn a_selected_broker_is_killed_by_key_and_escape_stays_on_overview() {
    let fixture = three_brokers::shop();
    let mut window = on_overview(&fixture, SMALL_SCREEN_WINDOW);
    let broker = BrokerId(1);
    state(&mut window).select(SelectedItem::Broker(broker));

    press_on_view(&mut window, Modifiers::NONE, Key::K);
    assert_eq!(fixture.commands(), [Command::KillBroker { broker }]);

    press_on_view(&mut window, Modifiers::NONE, Key::Escape);
    assert_eq!(selected(&mut window), SelectedItem::Topic("orders".into()));
    assert!(state(&mut window).shows_overview());
}

#[test]
fn an_undo_notice_lies_beside_overview() {
    let fixture = three_brokers::shop();
    fixture.add_edit(|snapshot| snapshot.deleting = vec![("payments".into(), snapshot.time)]);
    let mut window = on_overview(&fixture, SMALL_SCREEN_WINDOW);

    let undo = window.get_by_label("Undo the deletion of payments").rect();
    assert!(undo.right() < state(&mut window).preferences.nav_width);
    save_and_check(&mut window, "topic-header-undo", true, SMALL_SCREEN_WINDOW);
}

#[test]
fn the_card_and_the_panel_edit_one_record() {
    let mut window = on_overview(&Fixture::shop().with_plain_values(), SIZES[0]);
    type_over(&mut window, "Key to send", "maria");
    type_over(&mut window, "Value to send", "paid");
    window.get_by_label("Options").click();
    a_second_later(&mut window);
    assert_eq!(window.get_by_label("Record key").value().unwrap(), "maria");

    let form = &mut state(&mut window)
        .features
        .get_mut::<ProducePanelState>()
        .form;
    assert_eq!(*form.value.text, "paid");
    form.value.encoding = FieldEncoding::Null;
    state(&mut window).close_panels();
    a_second_later(&mut window);
    window.get_by_label("Will be sent as a tombstone.");

    window.get_by_label("Clear the record").click();
    a_second_later(&mut window);
    window.get_by_label("Value to send");
}

#[test]
fn the_palette_rewinds_replays_and_produces_from_every_view() {
    let fixture = crate::tests::groups::shop();
    for view in crate::shell::views::all() {
        for (word, panel) in [
            ("rewind", FormPanel::Reset),
            ("replay", FormPanel::Reset),
            ("produce", FormPanel::Produce),
        ] {
            let mut window = open(&fixture, SIZES[2], true, |state| state.go_to(view.key()));
            palette(&mut window, word);
            assert_eq!(
                state(&mut window).form_panel,
                Some(panel),
                "{word} in {}",
                view.name()
            );
        }
    }
}

#[test]
fn a_rewind_stays_on_overview() {
    let mut window = on_overview(&crate::tests::groups::shop(), SIZES[0]);
    palette(&mut window, "rewind");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Reset));
    assert!(state(&mut window).shows_overview());
}

#[test]
fn without_a_group_a_replay_leads_to_a_new_consumer() {
    let mut window = on_overview(&Fixture::shop(), SIZES[2]);
    palette(&mut window, "replay");
    assert_eq!(state(&mut window).form_panel, Some(FormPanel::Consume));
}

#[test]
fn the_palette_leads_to_overview() {
    for words in ["Show the Overview of a topic", "Send a key"] {
        let mut window = open(&Fixture::shop(), SIZES[2], true, |_| {});
        palette(&mut window, words);
        assert!(state(&mut window).shows_overview(), "{words}");
    }
}

#[test]
fn an_idempotent_producer_gives_a_topic_no_transactions_tab() {
    for has_markers in [false, true] {
        let fixture = crate::tests::transactions::store();
        fixture.add_edit(move |snapshot| {
            snapshot.lanes.clear();
            for topic in &mut snapshot.topics {
                for partition in &mut Arc::make_mut(topic).partitions {
                    partition.open_transactions.clear();
                    partition.producers = 1;
                    partition.may_have_markers = has_markers;
                }
            }
        });
        let window = open(&fixture, SIZES[0], true, |state| {
            state.choose_tab(TopicTab::Transactions);
            assert_ne!(state.preferences.topic_tab, TopicTab::Transactions);
            state.open_tab("payments", TopicTab::Config);
        });
        assert_eq!(window.query_by_label("Transactions").is_some(), has_markers);
    }
}

#[test]
fn config_folds_what_klar_ignores_unless_it_is_searched_for() {
    let fixture = Fixture::shop();
    fixture.edit(|snapshot| {
        let ignored = ConfigValue {
            name: "preallocate",
            value: "false".into(),
            set: false,
            doc: "",
        };
        for topic in &mut snapshot.topics {
            Arc::make_mut(&mut Arc::make_mut(topic).configs).push(ignored.clone());
        }
    });
    let mut window = open(&fixture, SMALL_SCREEN_WINDOW, true, |state| {
        state.open_tab("orders", TopicTab::Config)
    });
    save_and_check(&mut window, "habits-config", true, SMALL_SCREEN_WINDOW);
    window.get_by_label("Settings that klar ignores");
    assert!(window.query_by_label("Change preallocate").is_none());

    type_over(&mut window, "Filter configs", "prealloc");
    window.get_by_label("Change preallocate");
}

#[test]
fn a_topic_s_page_outlasts_a_restart_of_all_brokers_but_not_its_deletion() {
    let fixture = Fixture::shop();
    let mut window = on_overview(&fixture, SIZES[0]);

    fixture.edit(|snapshot| {
        snapshot.topics.clear();
        snapshot.brokers[0].state = klar_model::BrokerState::Starting;
    });
    a_second_later(&mut window);
    window.get_by_label("Waiting for the brokers to load their topics.");

    fixture.edit(|_| {});
    a_second_later(&mut window);
    assert!(state(&mut window).shows_overview());

    fixture.edit(|snapshot| {
        snapshot.topics.retain(|topic| topic.name != "orders");
        snapshot.brokers[0] = three_brokers::running_broker(&snapshot.brokers[0], 1);
    });
    a_second_later(&mut window);
    assert_eq!(state(&mut window).location.open_topic, None);
}
