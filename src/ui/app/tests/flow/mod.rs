//! Tests of the Flow view: the diagram, its selection and its limits.

mod health;
mod layout;
mod scenario;
pub(crate) mod shapes;
mod stopped_clients;

use egui::{Key, Rect, Shape, Vec2};
use egui_kittest::kittest::{NodeT as _, Queryable};
use klar_model::CreatedResources;
use klar_query::format;
use klar_query::scenes::SCENES;

use self::scenario::{MISSPELT, SHOP, lag_of, last_write_text};
use crate::context::state::{DialogKind, SelectedItem, ViewKey};
use crate::features::flow::diagram::MAX_NODES;
use crate::features::flow::state::FlowViewState;
use crate::tests::fixture::{Fixture, NOW_MS};
use crate::tests::harness::{
    SIZES, Window, a_second_later, check_themes_and_sizes, open, save_screenshot, state,
};
use crate::tests::legibility::{is_fully_visible, texts_within};
use crate::tests::shop::{COMPLETED, DEAD_LETTERS, ORDERS, PRODUCTS, REQUESTED};

fn show(window: &mut Window) {
    state(window).go_to(ViewKey::Flow);
    window.run();
}

fn open_flow(fixture: &Fixture, size: Vec2) -> Window {
    open(fixture, size, true, |state| state.go_to(ViewKey::Flow))
}

/// The descriptions and places of the nodes that are drawn.
fn nodes(window: &Window) -> Vec<(String, Rect)> {
    let buttons = window.query_all_by_role(egui::Role::Button);
    let named = buttons.filter_map(|node| Some((node.accesskit_node().label()?, node.rect())));
    let is_node = |name: &str| name.starts_with("Application ") || name.starts_with("Topic ");
    named.filter(|(name, _)| is_node(name)).collect()
}

fn press(window: &mut Window, key: Key) {
    window.key_press(key);
    window.run();
}

#[test]
fn flow_shows_every_service_with_its_input_and_output_at_once() {
    check_themes_and_sizes("flow", &scenario::shop(), |window| {
        show(window);
        assert_eq!(nodes(window).len(), 14);
        for text in [
            "web",
            "shipping-service",
            "does not exist",
            &last_write_text(PRODUCTS),
            &format!("lag {}", lag_of(&SHOP.at_first, "shipping-service")),
        ] {
            assert!(is_fully_visible(window, text), "{text}");
        }
        let texts = texts_within(window, Rect::EVERYTHING);
        let drawn = nodes(window)
            .into_iter()
            .flat_map(|(_, rect)| texts_within(window, rect));
        let drawn: Vec<String> = drawn.collect();
        for name in [
            "payments.completed.v1",
            "payment.completed.v1",
            "orders.created.v1.DLT",
            "shipments.v1",
        ] {
            assert!(
                drawn.iter().any(|text| text.ends_with(name)),
                "{name}: {drawn:?}"
            );
        }
        for mistake in [
            "blocked at 2:",
            "began at the end",
            "waits for a missing topic",
        ] {
            assert!(
                texts.iter().any(|text| text.starts_with(mistake)),
                "{mistake}"
            );
        }
        window.get_by_label(&format!(
            "Application payment-service. Reads {REQUESTED}. Writes {COMPLETED}."
        ));
        window.get_by_label_contains(&format!("Application mailer. Reads {MISSPELT}. Problem: "));
    });
}

#[test]
fn flow_says_how_to_join_clients_whose_processes_are_unknown() {
    let fixture = scenario::shop();
    let advice = "the same client.id";
    let mut window = open_flow(&fixture, SIZES[0]);
    window.get_by_label_contains("Application web.").click();
    window.run();
    window.get_by_label("Process id");
    assert!(window.query_by_label_contains(advice).is_none());

    fixture.edit(|snapshot| {
        for connection in &mut snapshot.connections {
            connection.contact.process = None;
            connection.contact.run = None;
        }
    });
    let mut window = open_flow(&fixture, SIZES[0]);
    save_screenshot(&mut window, "flow-without-processes", true, SIZES[0]);

    window
        .get_by_label_contains("Application producer of")
        .click();
    window.run();
    window.get_by_label_contains(advice);
}

#[test]
fn flow_folds_internal_topics_and_draws_cycles() {
    check_themes_and_sizes("flow-streams", &shapes::streams_and_retries(), |window| {
        show(window);
        assert_eq!(nodes(window).len(), 6);
        window.get_by_label_contains("billing. Reads sums. Writes orders.");
    });
    let mut window = open_flow(&shapes::streams_and_retries(), SIZES[0]);
    window.get_by_label_contains("Application totals.").click();
    window.run();
    press(&mut window, Key::F);
    a_second_later(&mut window);
    window.get_by_label_contains("Topic totals-sums-changelog.");
    save_screenshot(&mut window, "flow-focus", true, SIZES[0]);
    window.get_by_label("Show everything").click();
    window.run();
    assert_eq!(nodes(&window).len(), 6);
}

#[test]
fn flow_keeps_its_nodes_in_place_when_time_passes_and_a_service_joins() {
    let fixture = scenario::shop();
    let mut window = open_flow(&fixture, SIZES[0]);
    let before = nodes(&window);
    fixture.edit(|snapshot| {
        let time = snapshot.time;
        snapshot.clone_from(&SHOP.with_accounting);
        snapshot.time = snapshot.time.max(time);
        snapshot.outcomes.clear();
    });
    fixture.set_now_ms(NOW_MS + 3_000);
    window.run();
    let mut after = nodes(&window);
    after.retain(|(name, _)| !name.starts_with("Application accounting."));
    assert_eq!(nodes(&window).len(), before.len() + 1);
    for ((name, was), (_, is)) in before.iter().zip(&after) {
        assert_eq!(was, is, "{name}");
    }
}

#[test]
fn flow_is_used_with_the_keyboard_and_explains_the_selection() {
    let mut window = open(&scenario::shop(), SIZES[0], true, |_| {});
    for key in [Key::Num1, Key::ArrowDown, Key::ArrowDown] {
        press(&mut window, key);
    }
    assert_eq!(
        state(&mut window).location.selection,
        SelectedItem::Topic(ORDERS.into())
    );
    let lag = format::signed(lag_of(&SHOP.at_first, "analytics"));
    window.get_by_label_contains(&format!("analytics, lag {lag}"));
    press(&mut window, Key::ArrowDown);
    let last_write = last_write_text(DEAD_LETTERS);
    window.get_by_label_contains(&format!("orders.created.v1.DLT, {last_write}"));
    save_screenshot(&mut window, "flow-selected", true, SIZES[0]);
    press(&mut window, Key::F);
    assert_eq!(nodes(&window).len(), 6);
    press(&mut window, Key::Escape);
    press(&mut window, Key::Escape);
    assert_eq!(nodes(&window).len(), 14);
    window.get_by_label_contains("Application catalog.").click();
    window.run();
    press(&mut window, Key::Enter);
    assert_eq!(
        state(&mut window).location.open_group.as_deref(),
        Some("catalog")
    );
}

#[test]
fn enter_on_a_producer_opens_its_topic() {
    let mut window = open_flow(&scenario::shop(), SIZES[0]);
    window.get_by_label_contains("Application web.").click();
    window.run();
    press(&mut window, Key::Enter);

    assert_eq!(state(&mut window).shown_topic(), Some(ORDERS));
}

#[test]
fn flow_without_clients_offers_to_connect_one() {
    let fixture = Fixture::fresh();
    fixture.edit(|snapshot| (snapshot.connections, snapshot.producers) = Default::default());
    let mut window = open_flow(&fixture, SIZES[2]);
    window.get_by_label("Connect a client").click();
    window.run();
    assert_eq!(state(&mut window).dialog, Some(DialogKind::Connect));
}

#[test]
fn flow_draws_only_what_is_visible_and_no_more_than_its_limit() {
    let mut window = open_flow(&shapes::large(50).frozen(), SIZES[0]);
    window.get_by_label_contains("50 applications · 200 topics");
    assert!((1..100).contains(&nodes(&window).len()));
    save_screenshot(&mut window, "flow-large", true, SIZES[0]);
    window.get_by_label("Fit").click();
    a_second_later(&mut window);
    assert_eq!(nodes(&window).len(), 250);
    save_screenshot(&mut window, "flow-fit", true, SIZES[0]);

    let app = crate::App::new(Box::new(shapes::large(500).frozen()), None);
    let mut window = crate::tests::harness::window_on(app.with_frozen_clock(), SIZES[0], true);
    state(&mut window)
        .features
        .get_mut::<FlowViewState>()
        .fits_window = true;
    show(&mut window);
    assert_eq!(nodes(&window).len(), MAX_NODES);
    window.get_by_label_contains("Showing 300 of 2,500 nodes.");
    state(&mut window).location.filters.flow = "service-499".into();
    window.run();
    window.get_by_label_contains("Application service-499.");
    assert!(nodes(&window).len() <= 8);
}

/// The colour of the arrowhead that points at a node, such as `Topic orders`.
fn arrow_color(window: &Window, node: &str) -> egui::Color32 {
    let label = format!("{node}.");
    let tip = window.get_by_label_contains(&label).rect().center_top();
    let mut shapes = window.output().shapes.iter();
    let color = shapes.find_map(|clipped| match &clipped.shape {
        Shape::Path(path) if path.closed && path.points[0].distance(tip) < 1.0 => Some(path.fill),
        _ => None,
    });
    color.expect(node)
}

#[test]
fn flow_problems_have_whole_names() {
    let mut window = open_flow(&scenario::shop(), SIZES[0]);
    state(&mut window).select(SelectedItem::Diagnosis);
    window.run();
    window.get_by_label(&format!(
        "It asks for {MISSPELT}, which does not exist. Did you mean {COMPLETED}?"
    ));
}

#[test]
fn flow_names_the_hot_and_the_cold_path_only_for_groups_of_the_demo() {
    for (creator, is_named) in [(SCENES[0].name, true), ("mine.toml", false)] {
        let groups = &["warnings", "storage"];
        let fixture = shapes::fan_out(groups);
        fixture.edit(move |snapshot| {
            snapshot.made = vec![CreatedResources {
                name: creator.into(),
                groups: groups.map(String::from).into(),
                ..CreatedResources::default()
            }];
        });
        let window = open_flow(&fixture, SIZES[2]);
        for role in ["hot path · warns at once", "cold path · stores in batches"] {
            assert_eq!(is_fully_visible(&window, role), is_named, "{role}");
        }
    }
}

#[test]
fn a_long_name_has_the_rate_of_its_arrow_only_in_a_wide_sidebar() {
    let fixture = scenario::shop();
    let mut narrow = open_flow(&fixture, SIZES[2]);
    let mut window = open(&fixture, SIZES[0], true, |state| {
        state.go_to(ViewKey::Flow);
        state.preferences.nav_width = 280.0;
    });
    for second in 1..=3 {
        fixture.set_now_ms(NOW_MS + second * 1_000);
        a_second_later(&mut window);
        a_second_later(&mut narrow);
    }
    narrow.get_by_role_and_label(egui::Role::ListBoxOption, COMPLETED);

    let rows = window.query_all_by_role(egui::Role::ListBoxOption);
    let mut labels = rows.filter_map(|row| row.accesskit_node().label());
    let label = labels.find(|label| label.starts_with(COMPLETED)).unwrap();
    assert!(label.ends_with("/s"), "{label}");

    let rate = label.rsplit(' ').next().unwrap();
    let card = window
        .get_by_label_contains(&format!("Topic {COMPLETED}."))
        .rect();
    let nearby = texts_within(&window, card.expand(2.0 * card.height()));
    assert!(nearby.iter().any(|text| text == rate), "{rate} {nearby:?}");
}
