//! A line above the view for each import and export: its progress, then how it ended. In the past it shows the progress at
//! that moment.

use egui::{
    Align, Button, Color32, CornerRadius, Frame, Label, Layout, Margin, Rect, Response, RichText,
    Role, Sense, Stroke, Ui, WidgetInfo, vec2,
};
use klar_inspect::{TransferSnapshot, TransferState, TransferWay};

use crate::actions::transfers::{cancel, copy_path, look_at};
use crate::query::transfers::{file_name, progress, share, shown, title};
use crate::scene::Scene;
use crate::theme::{self, Theme, radius, size, space};
use crate::{format, widgets};

/// Width and height of the bar, points.
const BAR: [f32; 2] = [140.0, 6.0];

/// What was clicked.
enum Asked {
    Cancel,
    LookAt,
    CopyPath,
    Close,
}

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = scene.picture.clone();
    let shown = shown(&picture.transfers, &scene.state.closed_transfers);
    for transfer in shown.lines {
        let asked = line(ui, scene, transfer);
        match asked {
            Some(Asked::Cancel) => cancel(scene, transfer),
            Some(Asked::LookAt) => look_at(scene, transfer),
            Some(Asked::CopyPath) => copy_path(scene, transfer),
            Some(Asked::Close) => _ = scene.state.closed_transfers.insert(transfer.id),
            None => {}
        }
        ui.add_space(space::S);
    }
    if shown.more > 0 {
        widgets::small(ui, &format!("and {} more", shown.more));
        ui.add_space(space::S);
    }
}

fn line(ui: &mut Ui, scene: &Scene<'_>, transfer: &TransferSnapshot) -> Option<Asked> {
    let theme = Theme::of(ui);
    let color = match &transfer.state {
        TransferState::Running => theme.accent,
        TransferState::Complete => theme.ok,
        TransferState::Cancelled => theme.warning,
        TransferState::Failed(_) => theme.bad,
    };
    let is_running = transfer.state == TransferState::Running;
    let drawn = frame(ui, color).show(ui, |ui| {
        let room = vec2(ui.available_width(), size::CONTROL);
        let right_to_left = Layout::right_to_left(Align::Center);
        let asked = ui.allocate_ui_with_layout(room, right_to_left, |ui| {
            // From the right, so that numbers that grow move no button.
            let asked = buttons(ui, transfer, scene.present.is_some());
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                let heading = RichText::new(title(transfer)).font(theme::heading());
                ui.add(Label::new(heading.color(color)));
                if is_running {
                    bar(ui, share(transfer), &transfer.topic);
                    let texts = progress(transfer, scene.now);
                    let room = ui.available_width() - space::S;
                    let said = widgets::fitting(ui, &texts, theme::body(), theme.text, room);
                    ui.add(Label::new(said)).on_hover_text(&texts[0]);
                }
            });
            asked
        });
        if !is_running {
            widgets::paragraph(ui, &format::capitalized(&transfer.outcome));
            ui.add_space(space::XS);
        }
        asked.inner
    });
    drawn.inner
}

/// What can be done about it. In the past its line can only be closed.
fn buttons(ui: &mut Ui, transfer: &TransferSnapshot, is_past: bool) -> Option<Asked> {
    if transfer.state == TransferState::Running {
        if is_past {
            return None;
        }
        let button = widgets::button(ui, "Cancel");
        let name = match transfer.way {
            TransferWay::Import => format!("Cancel the import of {}", file_name(transfer)),
            TransferWay::Export => format!("Cancel the export of {}", transfer.topic),
        };
        return named(button, &name).clicked().then_some(Asked::Cancel);
    }
    let closed = close_button(ui, &title(transfer)).clicked();
    let is_complete = transfer.state == TransferState::Complete;
    let other = match transfer.way {
        _ if is_past => None,
        TransferWay::Import if transfer.records > 0 => widgets::button(ui, "Open the topic")
            .clicked()
            .then_some(Asked::LookAt),
        TransferWay::Export if is_complete => widgets::button(ui, "Copy path")
            .clicked()
            .then_some(Asked::CopyPath),
        _ => None,
    };
    closed.then_some(Asked::Close).or(other)
}

pub fn frame(ui: &Ui, color: Color32) -> Frame {
    Frame::new()
        .fill(Theme::of(ui).card)
        .stroke(Stroke::new(size::LINE, color))
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::symmetric(space::M as i8, space::XS as i8))
}

pub fn close_button(ui: &mut Ui, title: &str) -> Response {
    let close = Button::new(RichText::new("×").color(Theme::of(ui).muted)).frame(false);
    let close = ui.add(close.min_size(vec2(space::XL, size::CONTROL)));
    named(close, &format!("Close: {title}"))
}

fn named(button: Response, name: &str) -> Response {
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, name));
    button
}

/// How much of it is done.
pub fn bar(ui: &mut Ui, share: f32, of: &str) {
    let theme = Theme::of(ui);
    let [width, height] = BAR;
    let (rect, response) = ui.allocate_exact_size(vec2(width, size::CONTROL), Sense::hover());
    let whole = Rect::from_center_size(rect.center(), vec2(width, height));
    let corner = CornerRadius::same(radius::SMALL);
    let done = whole.with_max_x(whole.left() + width * share);
    ui.painter().rect_filled(whole, corner, theme.line);
    ui.painter().rect_filled(done, corner, theme.accent);
    let percent = format!("{:.0} % of {of}", share * 100.0);
    response.widget_info(|| WidgetInfo::labeled(Role::ProgressIndicator, true, &percent));
}
