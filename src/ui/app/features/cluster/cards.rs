//! What Overview's columns and the replica table share: a scrolling stack of cards, a client's card, and small controls.

use egui::{
    Align, Color32, FontId, Id, Layout, Popup, PopupCloseBehavior, Rect, Response, Role,
    ScrollArea, Sense, TextWrapMode, Ui, UiBuilder, WidgetInfo, pos2, vec2,
};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, overview as measure, size, space};

use crate::components::stage_parts::{PanelEdge, draw_panel, take_top};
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

/// A line of small controls that begins at one side. Its own id keeps their menus open while other cards come and go.
pub fn control_line(ui: &mut Ui, id: Id, rect: Rect, side: Align) -> Ui {
    let layout = match side {
        Align::Max => Layout::right_to_left(Align::Center),
        Align::Min | Align::Center => Layout::left_to_right(Align::Center),
    };
    let mut line = ui.new_child(UiBuilder::new().max_rect(rect).layout(layout).scope_id(id));
    let style = line.style_mut();
    // A click on a text belongs to the card below it.
    style.interaction.selectable_labels = false;
    style.spacing.item_spacing.x = space::XS;
    style.spacing.button_padding = vec2(measure::BUTTON_PADDING, 0.0);
    style.spacing.interact_size.y = measure::BUTTON.min(rect.height());
    line
}

/// Takes the line above a column's cards off the column. It fills from the right.
pub fn column_head(ui: &mut Ui, name: &str, column: &mut Rect) -> Ui {
    let id = ui.scope_id().with(("column head", name));
    control_line(ui, id, take_top(column, size::CONTROL), Align::Max)
}

/// Adds the first of these wordings that fits into the rest of the line.
pub fn fitted_label(ui: &mut Ui, variants: &[String], font: FontId, color: Color32) {
    let width = ui.available_width();
    if width >= space::L && variants.first().is_some_and(|text| !text.is_empty()) {
        ui.label(widgets::first_that_fits(ui, variants, font, color, width));
    }
}

/// A button for a [`control_line`]. `name` also says what it acts on.
pub fn card_button(ui: &mut Ui, label: &str, name: &str) -> Response {
    let text = egui::RichText::new(label).font(theme::small());
    let button = egui::Button::new(text).min_size(egui::Vec2::splat(measure::BUTTON));
    ui.add(button).accessible_name(name)
}

pub fn card_menu(ui: &mut Ui, label: &str, name: &str, entries: impl FnOnce(&mut Ui)) {
    let button = card_button(ui, label, name);
    widgets::show_menu(&button, Popup::menu(&button), |ui| {
        ui.spacing_mut().item_spacing.y = 0.0;
        ui.style_mut().wrap_mode = Some(TextWrapMode::Extend);
        entries(ui);
    });
}

/// A menu with text fields, which a click inside does not close.
pub fn form_menu(button: &Response, contents: impl FnOnce(&mut Ui)) {
    let menu = Popup::menu(button).close_behavior(PopupCloseBehavior::CloseOnClickOutside);
    widgets::show_menu(button, menu, |ui| {
        ui.set_width(measure::MENU_WIDTH);
        ui.spacing_mut().item_spacing.y = space::XS;
        contents(ui);
    });
}

/// Draws an entry for each rate, and returns the one that was clicked. 0 stands for no limit.
pub fn rate_entries(ui: &mut Ui, rates: &[f64], current: f64) -> Option<f64> {
    let mut chosen = None;
    for &rate in rates {
        let label = match rate {
            0.0 => "No limit".to_owned(),
            1.0 => "1 record/s".to_owned(),
            _ => format!("{rate} records/s"),
        };
        if ui.selectable_label(rate == current, label).clicked() {
            chosen = Some(rate);
            ui.close();
        }
    }
    chosen
}

/// Whether klar's own clients can be started and controlled from here.
pub fn controls_clients(view: &ViewContext<'_>) -> bool {
    view.abilities.produce && !view.state.presenter.is_exporting
}
