//! The list of all clusters, open and saved, and the questions before one is closed or forgotten.

use egui::{Align, Layout, ScrollArea, Ui};
use klar_inspect::{Failure, one_line};

use crate::dialogs::show_failure;
use crate::state::ClusterWish;
use crate::theme::{self, Theme, size, space};
use crate::widgets;

/// Points of the window's height that the list leaves to the rest of its dialog.
const AROUND: f32 = 240.0;
/// Points that the badges may take beside a name.
const BADGES: f32 = 150.0;

pub struct Row {
    pub name: String,
    /// Its address and security, or its file.
    pub detail: String,
    pub marked: bool,
    pub is_own: bool,
    pub is_open: bool,
    pub is_saved: bool,
}

/// What was clicked.
pub enum Choice {
    Wish(ClusterWish),
    Forget(String),
    Done,
}

pub fn draw(ui: &mut Ui, rows: &[Row], unreadable: Option<&Failure>) -> Option<Choice> {
    widgets::title(ui, "Clusters");
    let mut choice = None;
    let room = (ui.ctx().content_rect().height() - AROUND).min(size::DIALOG_LIST);
    let area = ScrollArea::vertical().max_height(room);
    area.min_scrolled_height(room).show(ui, |ui| {
        ui.spacing_mut().item_spacing.y = space::XS;
        for row in rows {
            widgets::divider(ui);
            let cell = egui::vec2(ui.available_width(), size::TOP_BAR);
            ui.allocate_ui_with_layout(cell, Layout::right_to_left(Align::Center), |ui| {
                choice = buttons(ui, row).or(choice.take());
                ui.with_layout(Layout::top_down(Align::Min), |ui| words(ui, row));
            });
        }
    });
    widgets::divider(ui);
    ui.horizontal(|ui| {
        if widgets::primary_button(ui, "Add a cluster…").clicked() {
            choice = Some(Choice::Wish(ClusterWish::New));
        }
        if widgets::button(ui, "Done").clicked() {
            choice = Some(Choice::Done);
        }
    });
    if let Some(failure) = unreadable {
        show_failure(ui, failure);
    }
    choice
}

/// From right to left.
fn buttons(ui: &mut Ui, row: &Row) -> Option<Choice> {
    let name = || row.name.clone();
    let show = if row.is_open { "Show" } else { "Open" };
    let can_close = row.is_open && !row.is_own;
    let all = [
        (true, show, Choice::Wish(ClusterWish::Show(name()))),
        (!row.is_own, "Edit", Choice::Wish(ClusterWish::Edit(name()))),
        (row.is_saved, "Forget", Choice::Forget(name())),
        (can_close, "Close", Choice::Wish(ClusterWish::Close(name()))),
    ];
    let mut clicked = None;
    for (_, text, choice) in all.into_iter().filter(|(is_there, ..)| *is_there) {
        let button = widgets::button(ui, text).accessible_name(format!("{text}: {}", row.name));
        if button.clicked() {
            clicked = Some(choice);
        }
    }
    clicked
}

fn words(ui: &mut Ui, row: &Row) {
    let (theme, room) = (Theme::of(ui), ui.available_width());
    ui.spacing_mut().interact_size.y = size::LINK_ROW;
    ui.horizontal(|ui| {
        let name = widgets::elided(ui, &row.name, theme::heading(), theme.text, room - BADGES);
        ui.label(name);
        if row.marked {
            widgets::badge(ui, "production", theme.bad);
        }
        if row.is_open {
            widgets::badge(ui, "open", theme.accent);
        }
    });
    let detail = widgets::elided(ui, &row.detail, theme::mono_small(), theme.muted, room);
    ui.label(detail);
}

/// Asks whether to do this to a cluster. `None` until it is answered.
pub fn ask(ui: &mut Ui, verb: &str, name: &str, consequence: &str) -> Option<bool> {
    widgets::title(ui, &format!("{verb} {}?", one_line(name)));
    widgets::paragraph(ui, consequence);
    ui.add_space(space::S);
    let answer = ui.horizontal(|ui| {
        let yes = widgets::danger_button(ui, &format!("{verb} it")).clicked();
        let no = widgets::button(ui, "Cancel").clicked();
        (yes || no).then_some(yes)
    });
    answer.inner
}
