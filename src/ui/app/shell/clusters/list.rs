//! The list of all clusters, open and saved, and the confirmations before one is closed or forgotten.

use egui::{Align, Layout, ScrollArea, Ui};
use klar_model::{Failure, one_line};
use klar_widgets as widgets;
use klar_widgets::input::enter_key;
use klar_widgets::theme::{self, ColorTheme, size, space};

use crate::components::dialog_buttons::show_failure;
use crate::context::state::ClusterListRequest;

/// The height, in points, that the list leaves for the rest of its dialog.
const CHROME_HEIGHT: f32 = 240.0;
const BADGES_WIDTH: f32 = 150.0;

pub struct ClusterListRow {
    pub name: String,
    /// Its address and security, or its file.
    pub detail: String,
    pub is_production: bool,
    pub is_own: bool,
    pub is_practice: bool,
    pub is_open: bool,
    pub is_saved: bool,
}

/// What was clicked.
pub enum ClusterListAction {
    Request(ClusterListRequest),
    Forget(String),
    Done,
}

pub fn draw(
    ui: &mut Ui,
    rows: &[ClusterListRow],
    unreadable: Option<&Failure>,
) -> Option<ClusterListAction> {
    widgets::title(ui, "Clusters");
    let mut action = None;
    let room = (ui.ctx().content_rect().height() - CHROME_HEIGHT).min(size::DIALOG_LIST);
    let area = ScrollArea::vertical().max_height(room);
    area.min_scrolled_height(room).show(ui, |ui| {
        ui.spacing_mut().item_spacing.y = space::XS;
        for row in rows {
            widgets::divider(ui);
            let cell = egui::vec2(ui.available_width(), size::TOP_BAR);
            ui.allocate_ui_with_layout(cell, Layout::right_to_left(Align::Center), |ui| {
                action = draw_buttons(ui, row).or(action.take());
                ui.with_layout(Layout::top_down(Align::Min), |ui| draw_row_text(ui, row));
            });
        }
    });
    widgets::divider(ui);
    ui.horizontal(|ui| {
        if widgets::primary_button(ui, "Add a cluster…").clicked() {
            action = Some(ClusterListAction::Request(ClusterListRequest::New));
        }
        if widgets::button(ui, "Done").clicked() {
            action = Some(ClusterListAction::Done);
        }
    });
    if let Some(failure) = unreadable {
        show_failure(ui, failure);
    }
    action
}

/// Draws a row's buttons, from right to left.
fn draw_buttons(ui: &mut Ui, row: &ClusterListRow) -> Option<ClusterListAction> {
    let name = || row.name.clone();
    let show = if row.is_open { "Show" } else { "Open" };
    let can_close = row.is_open && !row.is_own;
    let all = [
        (
            true,
            show,
            ClusterListAction::Request(ClusterListRequest::Show(name())),
        ),
        (
            !row.is_own && !row.is_practice,
            "Edit…",
            ClusterListAction::Request(ClusterListRequest::Edit(name())),
        ),
        (row.is_saved, "Forget", ClusterListAction::Forget(name())),
        (
            can_close,
            "Close",
            ClusterListAction::Request(ClusterListRequest::Close(name())),
        ),
    ];
    let mut clicked = None;
    for (_, text, action) in all.into_iter().filter(|(is_there, ..)| *is_there) {
        let name = format!("{}: {}", text.trim_end_matches('…'), row.name);
        let button = widgets::button(ui, text).accessible_name(name);
        if button.clicked() {
            clicked = Some(action);
        }
    }
    clicked
}

fn draw_row_text(ui: &mut Ui, row: &ClusterListRow) {
    let (theme, room) = (ColorTheme::of(ui), ui.available_width());
    ui.spacing_mut().interact_size.y = size::LINK_ROW;
    ui.horizontal(|ui| {
        let name = widgets::elided(
            ui,
            &row.name,
            theme::heading(),
            theme.text,
            room - BADGES_WIDTH,
        );
        ui.label(name);
        if row.is_production {
            widgets::badge(ui, "production", theme.bad);
        }
        if row.is_open {
            widgets::badge(ui, "open", theme.accent);
        }
    });
    let detail = widgets::elided(ui, &row.detail, theme::mono_small(), theme.muted, room);
    ui.label(detail);
}

/// Asks for confirmation of an action on a cluster. Returns `None` until the user answers.
pub fn confirm(
    ui: &mut Ui,
    action: &str,
    kind: &str,
    name: &str,
    consequence: &str,
) -> Option<bool> {
    widgets::title(ui, &format!("{action} {}?", one_line(name)));
    widgets::paragraph(ui, consequence);
    ui.add_space(space::S);
    let answer = ui.horizontal(|ui| {
        let yes =
            enter_key::focus_on_enter(widgets::danger_button(ui, &format!("{action} {kind}")))
                .clicked();
        let no = widgets::button(ui, "Cancel").clicked();
        (yes || no).then_some(yes)
    });
    answer.inner
}
