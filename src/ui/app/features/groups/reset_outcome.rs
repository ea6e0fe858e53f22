//! What became of a running group's last reset, with the links that cancel it or put the offsets back.

use egui::Ui;
use klar_model::{Command, GroupReset, GroupResetState};
use klar_widgets as widgets;
use klar_widgets::theme::{ColorTheme, size, space};

use crate::context::ViewContext;
use crate::context::group_move::GroupMove;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, reset: &GroupReset) {
    let colors = ColorTheme::of(ui);
    let color = match &reset.state {
        GroupResetState::Confirmed { .. } => colors.ok,
        GroupResetState::Failed { .. } => colors.bad,
        state if state.is_trouble() => colors.warning,
        _ => colors.text,
    };

    widgets::card(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.spacing_mut().item_spacing = egui::vec2(space::M, space::XS);
        ui.spacing_mut().interact_size.y = size::LINK_ROW;
        ui.spacing_mut().button_padding = egui::Vec2::ZERO;

        widgets::small(
            ui,
            &format!("Reset requested at {}", view.short_moment(reset.started)),
        );
        widgets::colored_paragraph(ui, &view.with_data_dir(&reset.sentence()), color);
        if view.can_preview_move(&reset.group) {
            ui.horizontal_wrapped(|ui| draw_links(ui, view, reset));
        }
    });
}

fn draw_links(ui: &mut Ui, view: &mut ViewContext<'_>, reset: &GroupReset) {
    if let Some(Command::ResetGroup { offsets, .. }) = reset.put_back()
        && widgets::link(ui, "Put the offsets back").clicked()
    {
        view.preview_move(&reset.group, GroupMove::PutBack(offsets));
    }

    let link = match reset.state {
        GroupResetState::WaitingForStop => widgets::link(ui, "Cancel the reset"),
        _ => widgets::link(ui, "Dismiss").accessible_name("Dismiss the reset"),
    };
    if link.clicked() {
        let group = reset.group.clone();
        view.send(Command::DismissGroupReset { group });
    }
}
