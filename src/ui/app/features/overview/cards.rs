//! What Overview's columns share: a scrolling stack of cards, and a client's card.

use egui::{
    Align, Color32, Id, Layout, Rect, Response, Role, ScrollArea, Sense, Ui, UiBuilder, WidgetInfo,
    pos2, vec2,
};
use klar_widgets as widgets;
use klar_widgets::card_controls::{control_line, fitted_label};
use klar_widgets::panels::{PanelEdge, draw_panel, take_top};
use klar_widgets::theme::{self, ColorTheme, overview as measure, size, space};

use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// A column of cards that share its height evenly, and scroll if they would get too low.
pub struct CardStack {
    pub id: Id,
    pub column: Rect,
    pub count: usize,
    pub pitch: [f32; 2],
    /// The card to scroll to.
    pub revealed: Option<usize>,
}

impl CardStack {
    /// Draws the cards in view. Returns those whose middle is in view, where their connectors end.
    pub fn show(
        self,
        ui: &mut Ui,
        mut draw: impl FnMut(&mut Ui, usize, Rect),
    ) -> Vec<(usize, Rect)> {
        let mut placed = Vec::new();
        if self.count == 0 || !self.column.is_positive() {
            return placed;
        }
        let [least, most] = self.pitch;
        let pitch = (self.column.height() / self.count as f32)
            .floor()
            .max(least);
        let height = pitch.min(most)
            - (pitch / space::L)
                .clamp(size::LINE_STRONG, space::M)
                .floor();

        let ui = &mut ui.new_child(UiBuilder::new().max_rect(self.column).scope_id(self.id));
        let list = ScrollArea::vertical()
            .auto_shrink(false)
            .min_scrolled_height(0.0);
        list.show_viewport(ui, |ui, viewport| {
            ui.set_height(pitch * self.count as f32);
            let top = ui.max_rect().top() + (pitch - height) / 2.0;
            let place = |index: usize| {
                let corner = pos2(self.column.left(), (top + pitch * index as f32).round());
                Rect::from_min_size(corner, vec2(self.column.width(), height))
            };
            if let Some(index) = self.revealed {
                ui.scroll_to_rect(place(index), None);
            }

            let end = (viewport.bottom() / pitch).ceil() as usize;
            for index in (viewport.top() / pitch) as usize..end.min(self.count) {
                let rect = place(index);
                draw(ui, index, rect);
                if self.column.contains(rect.center()) {
                    placed.push((index, rect));
                }
            }
        });
        placed
    }
}

/// Draws a panel that selects its item when it is clicked.
pub fn draw_selectable_panel(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    (rect, mut edge): (Rect, PanelEdge),
    item: SelectedItem,
    description: &str,
) -> Response {
    if view.state.location.selection == item && edge == PanelEdge::Plain {
        edge = PanelEdge::Highlighted;
    }
    draw_panel(ui, rect, edge);

    let response = ui.interact(
        rect,
        ui.scope_id().with(format!("{item:?}")),
        Sense::click(),
    );
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, description));
    widgets::focus_ring(ui, &response, rect);
    if response.clicked() {
        view.state.select(item);
    }
    response
}

/// The card of a producer or a consumer.
pub struct ClientCard<'a> {
    pub name: &'a str,
    /// It stands beside the name.
    pub status: (String, Color32),
    /// As many of these lines as fit, the most important first.
    pub details: Vec<String>,
    /// A consumer's last records, the newest first. They take precedence over the details.
    pub records: Vec<String>,
    pub edge: PanelEdge,
    pub item: SelectedItem,
    pub has_buttons: bool,
}

impl ClientCard<'_> {
    /// Returns the line for its buttons, if it has some.
    pub fn draw(self, ui: &mut Ui, view: &mut ViewContext<'_>, rect: Rect) -> Option<Ui> {
        let theme = ColorTheme::of(ui);
        let (status, color) = self.status;
        let description = format!("{}: {status}; {}", self.name, self.details.join("; "));
        let id = draw_selectable_panel(ui, view, (rect, self.edge), self.item, &description).id;

        let spare = rect.height() - measure::TEXT_LINE - measure::BUTTON;
        let padding = (spare / space::S)
            .clamp(size::LINE_STRONG, space::S)
            .floor();
        let mut inside = rect.shrink2(vec2(space::S, padding));
        let head = take_top(&mut inside, measure::TEXT_LINE);
        let mut head = control_line(ui, id.with("head"), head, Align::Max);
        fitted_label(&mut head, &[status], theme::small(), color);
        head.with_layout(Layout::left_to_right(Align::Center), |ui| {
            widgets::elided_label(ui, self.name, theme::heading(), theme.text)
                .on_hover_text(&description);
        });

        let buttons = inside.with_min_y(inside.bottom() - measure::BUTTON);
        if self.has_buttons {
            inside.max.y = buttons.top();
        }
        let room = (inside.height() / measure::TEXT_LINE) as usize;
        let detail_room = if room > 2 { 1 } else { 0 }.max(room.saturating_sub(self.records.len()));
        let details = self.details.iter().take(detail_room);
        let records = self
            .records
            .iter()
            .take(room - details.len())
            .enumerate()
            .rev();
        let details = details.map(|text| (text, theme::small(), theme.muted));
        let records = records.map(|(age, text)| {
            let ink = if age == 0 { theme.text } else { theme.muted };
            (text, theme::mono_small(), ink)
        });
        for (index, (text, font, ink)) in details.chain(records).enumerate() {
            let line = take_top(&mut inside, measure::TEXT_LINE);
            let mut line = control_line(ui, id.with(index), line, Align::Min);
            fitted_label(&mut line, &widgets::fewer_phrases(text), font, ink);
        }

        self.has_buttons
            .then(|| control_line(ui, id.with("buttons"), buttons, Align::Min))
    }
}

/// Whether klar's own clients can be started and controlled from here.
pub fn controls_clients(view: &ViewContext<'_>) -> bool {
    view.abilities.produce && !view.state.presenter.is_exporting
}
