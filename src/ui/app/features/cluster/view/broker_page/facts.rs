//! A broker's facts: its role in the cluster, its addresses and logs, and its links to other brokers.

use egui::{Align, Layout as Place, RichText, Role, Ui, WidgetInfo, vec2};
use klar_model::BrokerSnapshot;
use klar_query::replicas::{broker_state_label, state_since};
use klar_query::{format, reported};
use klar_widgets as widgets;
use klar_widgets::theme::{ColorTheme, size, space};

use crate::components::broker_state::draw_state_icon;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;
use crate::features::cluster::broker_inspector::{add_cluster_facts, no_log_dir_text, state_label};
use crate::features::cluster::query::links::{BrokerPairLink, LinkAppearance};

/// The share of the width that each of the three columns gets.
const COLUMN_SHARES: [f32; 3] = [0.33, 0.37, 0.3];
/// Below this width, in points, the first two columns are stacked.
const THREE_COLUMNS_MIN_WIDTH: f32 = 700.0;
/// The share of the width that the two stacked columns get.
const STACKED_SHARE: f32 = 0.62;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, broker: &BrokerSnapshot) {
    let several = view.snapshot.brokers.len() > 1;
    let room = ui.available_width() - 2.0 * space::L;
    ui.horizontal_top(|ui| {
        ui.spacing_mut().item_spacing.x = space::L;
        if room < THREE_COLUMNS_MIN_WIDTH {
            column(ui, room * STACKED_SHARE, |ui| {
                draw_cluster_facts(ui, view, broker);
                ui.add_space(space::XS);
                draw_local_facts(ui, view, broker);
            });
            if several {
                column(ui, ui.available_width(), |ui| {
                    draw_peer_links(ui, view, broker)
                });
            }
            return;
        }
        column(ui, room * COLUMN_SHARES[0], |ui| {
            draw_cluster_facts(ui, view, broker)
        });
        column(ui, room * COLUMN_SHARES[1], |ui| {
            draw_local_facts(ui, view, broker)
        });
        if several {
            column(ui, room * COLUMN_SHARES[2], |ui| {
                draw_peer_links(ui, view, broker)
            });
        }
    });
}

fn column(ui: &mut Ui, width: f32, content: impl FnOnce(&mut Ui)) {
    let down = Place::top_down(Align::Min);
    ui.allocate_ui_with_layout(vec2(width, 0.0), down, |ui| {
        ui.set_width(width);
        ui.spacing_mut().item_spacing.x = space::S;
        content(ui);
    });
}

/// Draws the broker's state, when it entered that state, and its role in the cluster.
fn draw_cluster_facts(ui: &mut Ui, view: &ViewContext<'_>, broker: &BrokerSnapshot) {
    let theme = ColorTheme::of(ui);
    widgets::heading(ui, "In the cluster");
    widgets::property_list(ui, |facts| {
        let (text, color) = state_label(&broker.state, theme);
        facts.coloured("State", text, color);
        if let Some(since) = state_since(view.snapshot, broker) {
            facts.mono("Since", &view.short_moment(since));
        }
        if view.snapshot.brokers.len() > 1 {
            add_cluster_facts(facts, view.snapshot, broker, theme);
            if let Some(registration) = broker.registration {
                facts.mono("Broker epoch", &format::signed(registration.epoch.0));
            }
        }
    });
}

/// Draws the broker's listeners and its log directory.
fn draw_local_facts(ui: &mut Ui, view: &mut ViewContext<'_>, broker: &BrokerSnapshot) {
    let address = format!("{}:{}", broker.host, broker.port);
    let mut copied = false;
    widgets::heading(ui, "Addresses and storage");
    widgets::property_list(ui, |facts| {
        facts.custom("Listens on", |ui| {
            copied = draw_copyable_address(ui, &address)
        });
        let others = view
            .snapshot
            .listeners
            .iter()
            .filter(|l| !l.between_brokers);
        for listener in others {
            let mut ports = listener.ports.iter();
            if let Some(port) = ports.find(|port| port.broker == broker.id) {
                let address = format!("{}:{}", listener.host, port.opened);
                facts.mono(&listener.name, &address);
            }
        }
        if let Some(rack) = reported::rack(view.snapshot, broker) {
            facts.one_line("Rack", rack);
        }
        let dir = view.snapshot.log_dir(broker.id);
        match dir {
            Some(dir) => facts.path("Log directory", &dir),
            None => facts.text("Log directory", no_log_dir_text(view.snapshot.durability)),
        }
        facts.mono("Log size", &format::bytes(broker.log_bytes));
        facts.one_line("Last start", &broker.recovery);
    });
    if copied {
        view.copy(address, "Address copied");
    }
}

/// Draws an address with a copy link. Returns true if the link was clicked.
fn draw_copyable_address(ui: &mut Ui, address: &str) -> bool {
    ui.spacing_mut().interact_size.y = 0.0;
    ui.spacing_mut().button_padding.y = 0.0;
    let line = ui.horizontal(|ui| {
        widgets::mono(ui, address);
        let copy = widgets::link(ui, "copy");
        copy.widget_info(|| WidgetInfo::labeled(Role::Button, true, "Copy its address"));
        copy.clicked()
    });
    line.inner
}

/// Draws the other brokers, each with its state and the condition of its link to this broker.
fn draw_peer_links(ui: &mut Ui, view: &mut ViewContext<'_>, broker: &BrokerSnapshot) {
    let snapshot = view.snapshot.clone();
    widgets::heading(ui, "Links to other brokers");
    let spacing = ui.spacing_mut();
    (spacing.item_spacing.y, spacing.button_padding.y) = (0.0, 0.0);
    spacing.interact_size.y = 0.0;
    let row = vec2(ui.available_width(), size::LINK_ROW);
    for other in snapshot
        .brokers
        .iter()
        .filter(|other| other.id != broker.id)
    {
        let left_to_right = Place::left_to_right(Align::Center);
        ui.allocate_ui_with_layout(row, left_to_right, |ui| {
            draw_state_icon(ui, view, other);
            let page = widgets::link(ui, &format!("Broker {}", other.id));
            if page.on_hover_text("Open its page").clicked() {
                view.state.open_broker(other.id);
            }
            let link = BrokerPairLink::between(&snapshot, broker.id, other.id);
            ui.with_layout(Place::right_to_left(Align::Center), |ui| {
                link_button(ui, view, &link);

                // In a narrow column, the icon alone shows the broker's state.
                let state = broker_state_label(&other.state);
                let font = klar_widgets::theme::small();
                let text = ui.painter().layout_no_wrap(
                    state.to_string(),
                    font,
                    egui::Color32::PLACEHOLDER,
                );
                if text.size().x <= ui.available_width() {
                    ui.with_layout(left_to_right, |ui| widgets::small(ui, state));
                }
            });
        });
    }
}

/// Draws a link's condition in a word or two. A click selects the link.
fn link_button(ui: &mut Ui, view: &mut ViewContext<'_>, link: &BrokerPairLink) {
    let theme = ColorTheme::of(ui);
    let (plain, color) = match link.appearance() {
        LinkAppearance::Healthy => ("connected", theme.muted),
        LinkAppearance::Down => ("down", theme.muted),
        LinkAppearance::Slow => ("slow", theme.warning),
        LinkAppearance::Cut => ("cut", theme.bad),
    };
    let text = link.label().unwrap_or_else(|| plain.to_owned());
    let text = RichText::new(text).color(color);
    let button = ui.add(egui::Button::new(text).frame(false));
    let name = link.description();
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
    if button.on_hover_text(name).clicked() {
        view.state.select(SelectedItem::Link(link.a, link.b));
    }
}
