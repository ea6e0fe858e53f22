//! Tests of the Start view: *Try it*, and opening and saving start files. `clusters::practice` has the demos.

use egui::{Key, Rect, Vec2, pos2};
use egui_kittest::kittest::Queryable;
use klar_cluster::ClusterConfig;
use klar_model::*;
use klar_query::added_clients::{add_member_command, add_producer_command, restart_offer};
use klar_query::scenes::SCENES;
use klar_source::SnapshotSource as _;
use klar_widgets::theme::size as measure;

use crate::App;
use crate::components::diagram_subject::DiagramSubject;
use crate::context::state::{DialogKind, ViewKey};
use crate::tests::cluster::{healthy, orders};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::fixture::Fixture;
use crate::tests::harness::{
    SIZES, SMALL_SCREEN_WINDOW, Window, a_second_later, check_themes_and_sizes, open, shows,
    type_over, window_on,
};
use crate::tests::legibility::{is_fully_visible, problems_within, texts_within};

fn empty() -> Fixture {
    healthy(Vec::new(), 3, 3)
}

/// As after the first scene was filled in.
fn filled() -> Fixture {
    healthy(orders(), 3, 3).with_groups(|snapshot| snapshot.made = vec![cars()])
}

fn cars() -> CreatedResources {
    CreatedResources {
        name: SCENES[0].name.into(),
        groups: vec!["alerts".into()],
        ..CreatedResources::default()
    }
}

fn start(fixture: &Fixture, size: Vec2) -> Window {
    open(fixture, size, true, |state| state.go_to(ViewKey::Start))
}

/// Clicks a button that may have to be scrolled to.
fn click(window: &mut Window, label: &str) {
    window.get_by_label(label).scroll_to_me();
    window.run();
    window.get_by_label(label).click();
    window.run();
}

fn view(window: &mut Window) -> ViewKey {
    window.state_mut().state_mut().location.view
}

/// The outcome of the first command.
fn first_outcome(result: Result<CommandSuccess, Failure>) -> Vec<CommandOutcome> {
    let id = CommandId(1);
    vec![CommandOutcome::new(id, result)]
}

#[test]
fn start_across_themes_and_sizes() {
    for (name, fixture) in [("start", empty()), ("start-filled", filled())] {
        check_themes_and_sizes(name, &fixture, |window| {
            window.state_mut().state_mut().go_to(ViewKey::Start);
        });
        for size in SIZES {
            let window = start(&fixture, size);
            let middle = Rect::from_min_max(
                pos2(measure::NAV, measure::TOP_BAR),
                pos2(size.x - measure::INSPECTOR, size.y),
            );
            let faults = problems_within(&window, middle);
            assert_eq!(faults, Vec::<String>::new(), "{name}, {size:?}");
        }
    }
}

#[test]
fn a_window_opens_with_start_only_while_the_cluster_is_empty() {
    let applied = empty().with_groups(|snapshot| snapshot.made = vec![cars()]);
    for (fixture, expected) in [
        (empty(), ViewKey::Start),
        (healthy(orders(), 3, 3), ViewKey::Cluster),
        (applied, ViewKey::Cluster),
    ] {
        let mut app = App::new(Box::new(fixture), None).with_frozen_clock();
        app.show_start_view_if_empty();
        let mut window = window_on(app, SIZES[0], true);
        window.run();
        assert_eq!(view(&mut window), expected);
        // Once the window is open, it does not switch views by itself.
        window.key_press(Key::Num4);
        window.run();
        assert_eq!(view(&mut window), ViewKey::Groups);
    }
}

#[test]
fn a_try_it_that_failed_says_why_and_can_be_tried_again() {
    let fixture = empty();
    let mut window = start(&fixture, SIZES[0]);
    click(&mut window, "Try it");
    fixture.edit(|snapshot| {
        snapshot.outcomes = first_outcome(Err(Failure::new(
            "TIME_STANDS_STILL",
            "nothing can be created while time is paused",
            "Resume it",
        )));
    });
    a_second_later(&mut window);
    assert_eq!(view(&mut window), ViewKey::Start);
    window.get_by_label("TIME_STANDS_STILL");
    click(&mut window, "Try it");
    assert_eq!(fixture.commands().len(), 2);
}

#[test]
fn a_start_file_is_opened_by_its_path_and_what_it_made_is_shown() {
    let fixture = empty();
    let mut window = start(&fixture, SIZES[0]);
    click(&mut window, "Open…");
    type_over(&mut window, "Start file to open", "/somewhere/orders.toml");
    window.key_press(Key::Enter);
    window.run();
    let from = StartFrom::File("/somewhere/orders.toml".into());
    assert_eq!(fixture.commands(), [Command::ApplyStart { from }]);
    fixture.edit(|snapshot| snapshot.outcomes = first_outcome(Ok(CommandSuccess::default())));
    a_second_later(&mut window);
    assert_eq!(window.state_mut().state_mut().dialog, None);
    assert_eq!(view(&mut window), ViewKey::Cluster);
}

#[test]
fn a_changed_start_file_is_applied_only_by_a_confirmed_reset() {
    let warning = "shop.toml has changed, so no record was written to orders.";
    let fixture = filled();
    fixture.edit(|snapshot| snapshot.changed_start_file = Some(warning.into()));
    let mut window = start(&fixture, SIZES[0]);
    assert!(shows(&window, warning));

    click(&mut window, "Reset to the file…");
    assert_eq!(fixture.commands(), []);
    click(&mut window, "Delete and apply");
    assert_eq!(fixture.commands(), [Command::ResetToStart { from: None }]);

    let mut window = start(&fixture, SIZES[0]);
    click(&mut window, "Keep the records");
    assert!(!shows(&window, warning));
}

#[test]
fn a_cluster_is_saved_as_start_file_with_as_many_records_as_wished() {
    let fixture = filled();
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.dialog = Some(DialogKind::SaveStartFile);
    });
    type_over(&mut window, "Start file to write", "/somewhere/now.toml");
    for label in ["Newest 100 per topic", "Overwrite existing files", "Save"] {
        window.get_by_label(label).click();
        window.run();
    }
    let save = Command::ExportStart {
        file: Some("/somewhere/now.toml".into()),
        records: 100,
        replace: true,
    };
    assert_eq!(fixture.commands(), [save]);
}

#[test]
fn start_file_dialogs_across_themes_and_sizes() {
    for (name, dialog) in [
        ("start-open", DialogKind::OpenStartFile),
        ("start-save", DialogKind::SaveStartFile),
    ] {
        check_themes_and_sizes(name, &empty(), |window| {
            window.state_mut().state_mut().dialog = Some(dialog.clone());
        });
    }
}

#[test]
fn the_cars_and_their_groups_fit_a_small_screen() {
    let mut stage = ClusterWindow::open(3);
    let state = stage.window.state_mut().state_mut();
    state.open_created_topic(SCENES[0].first_topic.into());
    stage.send(SCENES[0].apply_command());
    stage.wait_until("two producers", |snapshot| {
        snapshot.producers.iter().filter(|p| p.acked > 0).count() == 2
    });
    stage.window.set_size(SMALL_SCREEN_WINDOW);

    // Overview shows one group at a time.
    for group in ["warnings", "storage"] {
        let state = stage.window.state_mut().state_mut();
        state.features.get_mut::<DiagramSubject>().group = Some(group.to_owned());
        stage.wait_for_window("the cars and the group", |window| {
            let names = ["fleet east", "fleet west", group];
            names.iter().all(|name| is_fully_visible(window, name))
        });
    }
    stage.close();
}

#[test]
fn the_first_screen_creates_a_topic_by_keyboard_and_opens_it() {
    let mut stage = ClusterWindow::open(1);
    stage.window.state_mut().state_mut().go_to(ViewKey::Start);
    stage.wait_for_text("One broker is running");
    stage.window.get_by_label("Create a topic…").focus();
    stage.window.step();
    stage.window.key_press(Key::Enter);
    stage.wait_for_text("Topic name");
    a_second_later(&mut stage.window);

    stage.window.event(egui::Event::Text("orders".into()));
    stage.window.step();
    stage.window.key_press(Key::Enter);
    stage.wait_for_window("the topic's page", |window| {
        let location = &window.state_mut().state_mut().location;
        location.view == ViewKey::Topics && location.open_topic.as_deref() == Some("orders")
    });
    stage.close();
}

#[test]
fn the_first_screen_says_what_klar_is_and_shows_nothing_empty() {
    let fixture = empty();
    let mut window = start(&fixture, SIZES[0]);
    assert!(shows(&window, "klar is a Kafka-compatible cluster"));
    for text in ["Time: ", "0 of "] {
        assert!(!shows(&window, text), "{text}");
    }
    let mut addresses = texts_within(&window, Rect::EVERYTHING);
    addresses.retain(|text| text.contains("909"));
    assert_eq!(addresses, ["127.0.0.1:9092"]);

    fixture.edit(|snapshot| snapshot.pace.paused = true);
    a_second_later(&mut window);
    assert!(shows(&window, "Time: Paused"));
}

fn kept_in(dir: &std::path::Path) -> ClusterConfig {
    ClusterConfig {
        data_dir: Some(dir.to_owned()),
        brokers: Some(1),
        settings: klar_testing::steady_settings(),
        ..ClusterConfig::temporary()
    }
}

pub fn try_it(live: &mut ClusterWindow, topic: &str) {
    live.window.state_mut().state_mut().go_to(ViewKey::Start);
    live.click("Try it");
    live.wait_for_window("the topic's overview", |window| {
        let state = window.state_mut().state_mut();
        state.shows_overview() && state.location.open_topic.as_deref() == Some(topic)
    });
}

fn running_clients(now: &ClusterSnapshot) -> Vec<String> {
    let producers = now.producers.iter().filter(|own| own.running);
    let consumers = now.consumers.iter().filter(|own| own.state.is_alive());
    let producers = producers.map(|own| own.plan.name.clone());
    producers
        .chain(consumers.map(ConsumerSnapshot::name))
        .collect()
}

#[test]
fn try_it_opens_a_replicated_topic_whose_keys_are_spread_evenly() {
    let mut live = ClusterWindow::open(3);
    try_it(&mut live, "orders");
    let keys = |now: &ClusterSnapshot| {
        let records = now.consumers[0].newest.iter();
        std::collections::BTreeSet::from_iter(
            records.map(|record| (record.partition.0, record.key.clone())),
        )
    };
    live.wait_until("two keys in each partition", |now| {
        keys(now)
            .iter()
            .map(|(partition, _)| *partition)
            .eq([0, 0, 1, 1, 2, 2])
    });

    let now = live.source.latest();
    assert_eq!(now.topic("orders").unwrap().replication_factor, 3);
    assert_eq!(running_clients(&now), ["Producer 1", "Consumer 1"]);
    assert_each_key_tells_a_story(&now.producers[0].plan);
    live.close();
}

fn assert_each_key_tells_a_story(plan: &klar_model::ProducerPlan) {
    let [keys, values] = [&plan.key, &plan.value].map(|template| {
        let list = template
            .as_deref()
            .unwrap()
            .strip_prefix("{cycle ")
            .unwrap();
        Vec::from_iter(list.strip_suffix('}').unwrap().split('|'))
    });
    assert_eq!(keys.len(), values.len());

    for key in &keys {
        let own = keys.iter().zip(&values).filter(|(other, _)| *other == key);
        let story = Vec::from_iter(own.map(|(_, value)| *value));
        assert_eq!(story, ["booked", "paid", "sent"].repeat(3), "{key}");
    }

    // No partition alternates its two keys for long.
    for index in 0..3 {
        let mut row = keys.clone();
        row.retain(|key| {
            let partition = klar_base::ids::KeyHash::Murmur2.partition(key.as_bytes(), 3);
            partition.unwrap().0 == index
        });
        let has_pair = |run: &[&str]| run.windows(2).any(|pair| pair[0] == pair[1]);
        assert!(row.windows(5).all(has_pair), "{row:?}");
    }
}

#[test]
fn added_clients_return_after_a_restart_beside_the_users_topic() {
    let dir = tempfile::tempdir().unwrap();
    let mut live = ClusterWindow::on(kept_in(dir.path()));
    live.send(Command::CreateTopic {
        name: "orders".into(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
    });
    live.wait_for_text("orders");
    live.wait_until("the user's topic", |now| now.topic("orders").is_some());
    try_it(&mut live, "rentals");

    let now = live.source.latest();
    live.send(add_producer_command(&now, "orders", 1.0, &["{n}".into()]));
    live.send(add_member_command(&now, "rentals", "billing"));
    live.send(Command::StopConsumer { id: 1 });
    let names = ["Producer 1", "Producer 2", "Consumer 2"];
    live.wait_until("the added clients", |now| running_clients(now) == names);
    live.close();

    let mut live = ClusterWindow::on(kept_in(dir.path()));
    live.wait_until("the offers", |now| now.interrupted_clients.len() == 3);
    for (topic, expected) in [
        ("rentals", "Start 1 producer and 1 consumer again"),
        ("orders", "Start 1 producer again"),
    ] {
        let (label, command) = restart_offer(&live.source.latest(), topic).unwrap();
        assert_eq!(label, expected);
        live.send(command);
    }
    live.wait_until("the same clients", |now| {
        running_clients(now) == names && now.interrupted_clients.is_empty()
    });
    live.close();
}
