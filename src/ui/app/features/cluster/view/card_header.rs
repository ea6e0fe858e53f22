//! The header of a broker's card: its role in the cluster, its state, and its action button.

use egui::{
    Align, CornerRadius, Layout as Place, Rect, Role, Sense, Stroke, StrokeKind, Ui, UiBuilder,
    WidgetInfo, vec2,
};
use klar_base::ids::Time;
use klar_model::{BrokerSnapshot, ClusterSnapshot};
use klar_query::replicas::{ReplicaDisplayRole, down_since, is_up};
use klar_query::source_profile::SourceProfile;
use klar_query::{format, glossary, reported};
use klar_widgets::theme::{self, ColorTheme, cluster as measure, radius, size, space};
use klar_widgets::{self as widgets, glossary_label};

use super::card::BrokerCard;
use crate::components::broker_state::{draw_state_icon, split_text, state_text_variants};
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

impl BrokerCard<'_> {
    /// Draws the header and handles clicks on it.
    pub(super) fn draw_header(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let header = Rect::from_min_size(self.rect.min, vec2(self.rect.width(), measure::HEAD));
        let leaders = self
            .rows
            .iter()
            .filter(|row| row.role == ReplicaDisplayRole::Leader);
        let counts = (leaders.count(), self.rows.len());
        let description = describe(view.snapshot, self.broker, Some(counts), view.now);
        let response = interact_with_broker(ui, view, self.broker, header, &description);
        if self.is_narrow() {
            response.on_hover_text(&description);
        }
        let inner = header.shrink2(vec2(space::M, 0.0));
        let left_to_right = Place::left_to_right(Align::Center);
        ui.scope_builder(
            UiBuilder::new().max_rect(inner).layout(left_to_right),
            |ui| {
                self.draw_header_content(ui, view);
            },
        );
    }

    /// Whether the header has space only for the name and the button.
    pub(super) fn is_narrow(&self) -> bool {
        self.rect.width() < measure::MIN_WIDTH_FOR_HEAD_DETAILS
    }

    fn draw_header_content(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let theme = ColorTheme::of(ui);
        let broker = self.broker;
        draw_state_icon(ui, view, broker);
        // A narrow header has room for the word "Broker" or for the broker's state, but not for both.
        let text = self.header_text_variants(view, theme);
        let is_abbreviated =
            self.is_narrow() && view.profile().knows_broker_state && !text.0[0].is_empty();
        let word = if is_abbreviated { "" } else { "Broker " };
        widgets::heading(ui, &format!("{word}{}", broker.id));
        let port = egui::RichText::new(format!(":{}", broker.port)).font(theme::mono_small());
        if !self.is_narrow() {
            if view.profile().knows_broker_state && !self.is_presenting {
                ui.add(egui::Label::new(port.color(theme.muted)));
            }
            draw_controller_role(
                ui,
                view,
                broker,
                self.rect.width() >= measure::MIN_WIDTH_FOR_NOTES && !self.is_presenting,
            );
        }
        draw_text_and_button(ui, view, text, |ui, view| {
            self.draw_action_buttons(ui, view)
        });
    }

    /// What is wrong with the broker or else, if no band names it, its rack.
    fn header_text_variants(
        &self,
        view: &ViewContext<'_>,
        theme: &ColorTheme,
    ) -> ([String; 3], egui::Color32) {
        let (variants, color) = state_text_variants(view, self.broker, theme);
        match self.rack {
            Some(rack) if variants[0].is_empty() => {
                let name = format!("rack {rack}");
                ([name.clone(), name, rack.to_owned()], color)
            }
            _ => (variants, color),
        }
    }
}

/// A click on a broker's header selects the broker, and a double click opens its page.
pub fn interact_with_broker(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    broker: &BrokerSnapshot,
    header: Rect,
    description: &str,
) -> egui::Response {
    let id = ui.scope_id().with(("broker", broker.id.0));
    let response = ui.interact(header, id, Sense::click());
    let selected = view.state.location.selection == SelectedItem::Broker(broker.id);
    response.widget_info(|| WidgetInfo::selected(Role::ListBoxOption, true, selected, description));
    if response.clicked() {
        view.state.select(SelectedItem::Broker(broker.id));
    }
    let entered = response.clicked() && selected && response.has_focus();
    if response.double_clicked() || entered {
        view.state.open_broker(broker.id);
    }
    widgets::focus_ring(ui, &response, header.shrink(2.0));
    response
}

/// Draws the controller badge if the broker is the controller.
pub(super) fn draw_controller_role(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    broker: &BrokerSnapshot,
    wide: bool,
) {
    if view.snapshot.controller != Some(broker.id) {
        return;
    }
    let epoch = view.snapshot.quorum.as_ref().map(|quorum| quorum.epoch);
    let long = epoch.map(|epoch| format!("Controller · epoch {epoch}"));
    let text = long.filter(|_| wide);
    draw_badge(ui, &text.unwrap_or_else(|| "Controller".to_owned()));
}

/// Draws what is wrong with a broker in the rest of the line, followed by `button`.
pub(super) fn draw_state_text(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    broker: &BrokerSnapshot,
    button: impl FnOnce(&mut Ui, &mut ViewContext<'_>),
) {
    let text = state_text_variants(view, broker, ColorTheme::of(ui));
    draw_text_and_button(ui, view, text, button);
}

fn draw_text_and_button(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    (variants, color): ([String; 3], egui::Color32),
    button: impl FnOnce(&mut Ui, &mut ViewContext<'_>),
) {
    ui.with_layout(Place::right_to_left(Align::Center), |ui| {
        button(ui, view);
        ui.with_layout(Place::left_to_right(Align::Center), |ui| {
            let room = ui.available_width() - space::S;
            let galley = widgets::first_that_fits(ui, &variants, theme::small(), color, room);
            let [description, ..] = variants;
            ui.add(egui::Label::new(galley)).on_hover_text(description);
        });
    });
}

/// Draws the controller badge in a neutral colour, since it is neither good nor bad. A click explains the term.
fn draw_badge(ui: &mut Ui, text: &str) {
    let theme = ColorTheme::of(ui);
    let font = theme::small_heading();
    let galley = ui
        .painter()
        .layout_no_wrap(text.to_owned(), font, theme.text);
    let room = galley.size() + vec2(2.0 * space::S, space::XS);
    let (rect, response) = ui.allocate_exact_size(room, Sense::click());
    widgets::mark_target(ui, text, rect);
    if let Some(word) = glossary::by_term("controller") {
        glossary_label::explain(&response, word, text);
    }
    let corner = CornerRadius::same(radius::CONTROL);
    let edge = Stroke::new(size::LINE, theme.muted);
    ui.painter()
        .rect(rect, corner, theme.selected, edge, StrokeKind::Inside);
    ui.painter()
        .galley(rect.center() - galley.size() / 2.0, galley, theme.text);
}

/// Describes a broker in a sentence. `counts` has its leaders and its replicas in the topics that are shown.
pub fn describe(
    snapshot: &ClusterSnapshot,
    broker: &BrokerSnapshot,
    counts: Option<(usize, usize)>,
    now: Time,
) -> String {
    let mut parts = vec![format!(
        "Broker {} in the cluster: {}",
        broker.id,
        reported::broker_status_label(snapshot, broker)
    )];
    if !is_up(&broker.state)
        && let Some(time) = down_since(snapshot, broker.id)
    {
        parts.push(format::ago(now, time));
    }
    if SourceProfile::of(snapshot).knows_broker_state
        && broker.registration.is_some_and(|one| one.fenced)
    {
        parts.push("fenced".to_owned());
    }
    parts.extend(
        snapshot
            .split_of(broker.id)
            .map(|split| split_text(split).to_owned()),
    );
    if snapshot.controller == Some(broker.id) {
        parts.push("controller".to_owned());
    }
    if let Some((leads, replicas)) = counts {
        let replicas = format::pluralize(replicas as u64, "replica");
        parts.push(format!("leads {leads} of its {replicas}"));
    }
    parts.join(", ")
}
