//! The left navigation: the views with their counts, and below them the topics with their write rates.

use egui::{RichText, ScrollArea, Ui};

use super::followed_key;
use crate::input::file_drop::register_drop_target;
use crate::query::reported;
use crate::state::{ClusterListRequest, SelectedItem, ViewKey};
use crate::theme::{self, ColorTheme, size, space};
use crate::view_context::ViewContext;
use crate::views::MainView;
use crate::widgets;

/// Draws the navigation, and returns the names of the visible topics.
pub fn draw<'a>(
    ui: &mut Ui,
    views: &[Box<dyn MainView>],
    context: &mut ViewContext<'a>,
) -> Vec<&'a str> {
    followed_key::draw(ui, context);
    ui.spacing_mut().item_spacing.y = 2.0;
    for view in views {
        let number = if reported::has_never_connected(context.snapshot) {
            String::new()
        } else {
            view.nav_count(context)
        };
        let row = widgets::ListRow {
            name: view.name_for_cluster(context),
            number: &number,
            selected: context.state.view == view.key(),
            height: size::NAV_TOPIC_ROW,
            dimmed: false,
        };
        if widgets::row(ui, &row).clicked() {
            go_to(context, view.key());
        }
    }
    // With several clusters open, the tab bar has this link.
    if context.state.clusters.len() == 1 {
        open_cluster_link(ui, context);
    }
    let mut in_view = Vec::new();
    if !reported::has_never_connected(context.snapshot) {
        section_heading(ui, "TOPICS");
        draw_topics(ui, context, &mut in_view);
    }
    in_view
}

fn open_cluster_link(ui: &mut Ui, view: &mut ViewContext<'_>) {
    ui.horizontal(|ui| {
        ui.add_space(10.0);
        if widgets::link(ui, "Open a cluster…").clicked() {
            view.state.cluster_request = Some(ClusterListRequest::List);
        }
    });
}

fn section_heading(ui: &mut Ui, name: &str) {
    ui.add_space(space::M);
    ui.horizontal(|ui| {
        ui.add_space(10.0);
        ui.add(egui::Label::new(
            RichText::new(name)
                .font(theme::small_heading())
                .color(ColorTheme::of(ui).muted),
        ));
    });
    ui.add_space(space::XS);
}

/// Switches to a view. A click on the current view's name closes its open page.
fn go_to(view: &mut ViewContext<'_>, key: ViewKey) {
    if key == ViewKey::Topics && view.state.view == ViewKey::Topics {
        view.state.open_topic = None;
    }
    if key == ViewKey::Groups && view.state.view == ViewKey::Groups {
        view.state.open_group = None;
    }
    if key == ViewKey::Cluster && view.state.view == ViewKey::Cluster {
        view.state.open_broker = None;
    }
    if key == ViewKey::Schemas && view.state.view == ViewKey::Schemas {
        while view.state.schemas.go_up() {}
    }
    view.state.go_to(key);
}

fn draw_topics<'a>(ui: &mut Ui, view: &mut ViewContext<'a>, in_view: &mut Vec<&'a str>) {
    let census = view.partition_stats();
    let shown: Vec<_> = if view.state.preferences.internal_topics {
        census.topics_with(|_| true).collect()
    } else {
        census.topics_with(|tally| !tally.internal).collect()
    };
    if shown.is_empty() {
        ui.horizontal(|ui| {
            ui.add_space(10.0);
            widgets::small(
                ui,
                if view.profile().is_polled {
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
        // Shrink however little space is left, because the followed key's chip is below.
        .min_scrolled_height(0.0)
        .show_rows(ui, size::NAV_TOPIC_ROW, shown.len(), |ui, rows| {
            for topic in &shown[rows] {
                in_view.push(&topic.name);
                // Beside a topic's name, a rate of zero would be misread as "empty".
                let is_written = view.topic_rate(topic).0 > 0.0;
                let rate = view.write_rate_text(topic).filter(|_| is_written);
                let number = rate.unwrap_or_default();
                let row = widgets::ListRow {
                    name: &topic.name,
                    number: &number,
                    selected: is_current(view, &topic.name),
                    height: size::NAV_TOPIC_ROW,
                    dimmed: view.is_deleting(&topic.name),
                };
                let response = widgets::row(ui, &row);
                register_drop_target(ui, response.rect, &topic.name);
                if response.clicked() {
                    view.state.open_topic(&topic.name);
                }
            }
        });
}

fn is_current(view: &ViewContext<'_>, topic: &str) -> bool {
    match view.state.view {
        ViewKey::Topics if view.state.open_topic.is_some() => {
            view.state.open_topic.as_deref() == Some(topic)
        }
        _ => {
            matches!(&view.state.selection, selection if SelectedItem::topic(selection) == Some(topic))
        }
    }
}
