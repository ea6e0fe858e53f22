//! The left navigation: the views with their live numbers, below them the topics.

use egui::{RichText, ScrollArea, Ui};
use klar_inspect::BrokerState;

use super::followed;
use crate::input::dropping::takes_files;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::{ClusterWish, Selection, ViewKey};
use crate::theme::{self, Theme, size, space};
use crate::views::View;
use crate::widgets;

/// The brokers' part of what the views leave of the navigation, at most.
const BROKERS_SHARE: f32 = 0.6;

///
/// Returns the names of the topics in view.
pub fn draw<'a>(ui: &mut Ui, views: &[Box<dyn View>], scene: &mut Scene<'a>) -> Vec<&'a str> {
    followed::draw(ui, scene);
    ui.spacing_mut().item_spacing.y = 2.0;
    for view in views {
        let number = if reported::is_blank(scene.picture) {
            String::new()
        } else {
            view.live(scene)
        };
        let row = widgets::Row {
            name: view.name_in(scene),
            number: &number,
            selected: scene.state.view == view.key(),
            height: size::NAV_ROW,
            dimmed: false,
        };
        if widgets::row(ui, &row).clicked() {
            go_to(scene, view.key());
        }
    }
    // With more clusters, their tabs have this link.
    if scene.state.clusters.len() == 1 {
        open_a_cluster(ui, scene);
    }
    if scene.picture.brokers.len() > 1 {
        section(ui, "BROKERS");
        // Many brokers leave the topics their part.
        let most = ui.available_height() * BROKERS_SHARE;
        ScrollArea::vertical()
            .id_salt("brokers")
            .auto_shrink([false, true])
            .max_height(most)
            .min_scrolled_height(0.0)
            .show(ui, |ui| brokers(ui, scene));
    }
    let mut in_view = Vec::new();
    if !reported::is_blank(scene.picture) {
        section(ui, "TOPICS");
        topics(ui, scene, &mut in_view);
    }
    in_view
}

fn open_a_cluster(ui: &mut Ui, scene: &mut Scene<'_>) {
    ui.horizontal(|ui| {
        ui.add_space(10.0);
        if widgets::link(ui, "Open a cluster…").clicked() {
            scene.state.cluster_wish = Some(ClusterWish::List);
        }
    });
}

fn section(ui: &mut Ui, name: &str) {
    ui.add_space(space::M);
    ui.horizontal(|ui| {
        ui.add_space(10.0);
        ui.add(egui::Label::new(
            RichText::new(name)
                .font(theme::small_heading())
                .color(Theme::of(ui).muted),
        ));
    });
    ui.add_space(space::XS);
}

/// Every broker with what it is: its state if it does not run, else what it does for the cluster.
fn brokers(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = scene.picture.clone();
    for broker in &picture.brokers {
        let runs = broker.state == BrokerState::Running;
        let fenced = broker.registration.is_some_and(|one| one.fenced);
        let word = match runs {
            false => reported::broker_word(&picture, broker).to_owned(),
            true if reported::is_unreachable(&picture, broker) => "unreachable".to_owned(),
            true if picture.controller == Some(broker.id) => "controller".to_owned(),
            true if fenced => "fenced".to_owned(),
            // Remote brokers usually share one port.
            true if scene.is_remote() => String::new(),
            true => format!(":{}", broker.port),
        };
        let name = format!("Broker {}", broker.id);
        let row = widgets::Row {
            name: &name,
            number: &word,
            selected: scene.state.selection == Selection::Broker(broker.id),
            height: size::NAV_TOPIC_ROW,
            dimmed: !runs,
        };
        let response = widgets::row(ui, &row);
        if response.clicked() {
            scene.state.select(Selection::Broker(broker.id));
        }
        // With one page open, the others are a click away.
        let is_page = scene.state.view == ViewKey::Cluster && scene.state.open_broker.is_some();
        if response.double_clicked() || (response.clicked() && is_page) {
            scene.state.open_broker(broker.id);
        }
    }
}

/// A click on a view's name shows it from its beginning.
fn go_to(scene: &mut Scene<'_>, key: ViewKey) {
    if key == ViewKey::Topics && scene.state.view == ViewKey::Topics {
        scene.state.open_topic = None;
    }
    if key == ViewKey::Groups && scene.state.view == ViewKey::Groups {
        scene.state.open_group = None;
    }
    if key == ViewKey::Cluster && scene.state.view == ViewKey::Cluster {
        scene.state.open_broker = None;
    }
    scene.state.go_to(key);
}

fn topics<'a>(ui: &mut Ui, scene: &mut Scene<'a>, in_view: &mut Vec<&'a str>) {
    let census = scene.census();
    let shown: Vec<_> = if scene.state.remembered.internal_topics {
        census.topics_with(|_| true).collect()
    } else {
        census.topics_with(|tally| !tally.internal).collect()
    };
    if shown.is_empty() {
        ui.horizontal(|ui| {
            ui.add_space(10.0);
            widgets::small(
                ui,
                if scene.is_remote() {
                    "none listed"
                } else {
                    "none yet"
                },
            );
        });
        return;
    }
    ScrollArea::vertical()
        .auto_shrink([false, false])
        // However little is left: the followed key stands below.
        .min_scrolled_height(0.0)
        .show_rows(ui, size::NAV_TOPIC_ROW, shown.len(), |ui, rows| {
            for topic in &shown[rows] {
                in_view.push(&topic.name);
                let number = scene.written(topic).unwrap_or_default();
                let row = widgets::Row {
                    name: &topic.name,
                    number: &number,
                    selected: is_current(scene, &topic.name),
                    height: size::NAV_TOPIC_ROW,
                    dimmed: scene.is_deleting(&topic.name),
                };
                let response = widgets::row(ui, &row);
                takes_files(ui, response.rect, &topic.name);
                if response.clicked() {
                    scene.state.open_topic(&topic.name);
                }
            }
        });
}

fn is_current(scene: &Scene<'_>, topic: &str) -> bool {
    match scene.state.view {
        ViewKey::Topics if scene.state.open_topic.is_some() => {
            scene.state.open_topic.as_deref() == Some(topic)
        }
        _ => {
            matches!(&scene.state.selection, selection if Selection::topic(selection) == Some(topic))
        }
    }
}
