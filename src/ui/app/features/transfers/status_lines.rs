//! A line below the view for each import and export: its progress, then how it ended. In the past it shows the progress
//! at that moment.

use egui::{Align, Label, Layout, RichText, Ui, vec2};
use klar_model::{TransferDirection, TransferSnapshot, TransferState};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::status_line::{close_button, frame, progress_bar, with_accessible_name};
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::actions::{cancel, copy_path, send_export, show_imported_records};
use super::import_rest::rest_of;
use super::query::{ExportQuestion, file_name, fraction_done, progress, title, visible_transfers};
use super::state::{DismissedTransfers, LastExport};
use crate::context::ViewContext;

/// The button that was clicked on a transfer's line.
enum TransferAction {
    Cancel,
    OpenTopic,
    CopyPath,
    Retry,
    ImportRest,
    Close,
}

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let snapshot = view.snapshot.clone();
    let shown = visible_transfers(
        &snapshot.transfers,
        &view.state.features.get::<DismissedTransfers>().ids,
    );
    for transfer in shown.lines {
        let question = question_of(view, transfer);
        let action = draw_transfer(ui, view, transfer, question.as_ref());
        match action {
            Some(TransferAction::Retry) => {
                if let Some(question) = question {
                    send_export(view, question.retry);
                }
            }
            Some(TransferAction::ImportRest) => {
                if let Some(rest) = rest_of(view, transfer) {
                    rest.send(view);
                }
            }
            Some(TransferAction::Cancel) => cancel(view, transfer),
            Some(TransferAction::OpenTopic) => show_imported_records(view, transfer),
            Some(TransferAction::CopyPath) => copy_path(view, transfer),
            Some(TransferAction::Close) => {
                _ = view
                    .state
                    .features
                    .get_mut::<DismissedTransfers>()
                    .ids
                    .insert(transfer.id)
            }
            None => {}
        }
        ui.add_space(space::S);
    }
    if shown.more > 0 {
        widgets::small(ui, &format!("and {} more", shown.more));
        ui.add_space(space::S);
    }
}

fn question_of(view: &ViewContext<'_>, transfer: &TransferSnapshot) -> Option<ExportQuestion> {
    if view.present.is_some() {
        return None;
    }
    ExportQuestion::of(
        transfer,
        view.state.features.get::<LastExport>().0.as_ref()?,
    )
}

fn draw_transfer(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    transfer: &TransferSnapshot,
    question: Option<&ExportQuestion>,
) -> Option<TransferAction> {
    let theme = ColorTheme::of(ui);
    let color = match &transfer.state {
        TransferState::Running => theme.accent,
        TransferState::Complete => theme.ok,
        TransferState::Cancelled => theme.warning,
        TransferState::Failed(_) if question.is_some() => theme.warning,
        TransferState::Failed(_) => theme.bad,
    };
    let (heading, outcome) = match question {
        Some(question) => ("Export the other records?".to_owned(), &question.reason),
        None => (title(transfer), &transfer.outcome),
    };
    let is_running = transfer.state == TransferState::Running;
    let drawn = frame(ui, color).show(ui, |ui| {
        let room = vec2(ui.available_width(), size::CONTROL);
        let right_to_left = Layout::right_to_left(Align::Center);
        let action = ui.allocate_ui_with_layout(room, right_to_left, |ui| {
            // Lay out from the right, so that growing numbers do not move the buttons.
            let mut action = draw_buttons(ui, transfer, view.present.is_some());
            if question.is_some_and(|question| widgets::button(ui, question.answer).clicked()) {
                action = Some(TransferAction::Retry);
            }
            if rest_of(view, transfer).is_some() && widgets::button(ui, "Import the rest").clicked()
            {
                action = Some(TransferAction::ImportRest);
            }
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                let heading = RichText::new(heading).font(theme::heading());
                ui.add(Label::new(heading.color(color)));
                if is_running {
                    progress_bar(ui, fraction_done(transfer), &transfer.topic);
                    let texts = progress(transfer, view.now);
                    let room = ui.available_width() - space::S;
                    let galley =
                        widgets::first_that_fits(ui, &texts, theme::body(), theme.text, room);
                    ui.add(Label::new(galley)).on_hover_text(&texts[0]);
                }
            });
            action
        });
        if !is_running {
            widgets::paragraph(ui, &format::capitalized(&format::without_options(outcome)));
            ui.add_space(space::XS);
        }
        action.inner
    });
    drawn.inner
}

/// Draws a transfer's buttons. While the past is shown, its line can only be closed.
fn draw_buttons(ui: &mut Ui, transfer: &TransferSnapshot, is_past: bool) -> Option<TransferAction> {
    if transfer.state == TransferState::Running {
        if is_past {
            return None;
        }
        let button = widgets::button(ui, "Cancel");
        let name = match transfer.way {
            _ if transfer.resend.is_some() => format!("Cancel the resend of {}", transfer.topic),
            TransferDirection::Import => format!("Cancel the import of {}", file_name(transfer)),
            TransferDirection::Export => format!("Cancel the export of {}", transfer.topic),
        };
        return with_accessible_name(button, &name)
            .clicked()
            .then_some(TransferAction::Cancel);
    }
    let closed = close_button(ui, &title(transfer)).clicked();
    let is_complete = transfer.state == TransferState::Complete;
    let other = match transfer.way {
        _ if is_past || transfer.resend.is_some() => None,
        TransferDirection::Import if transfer.records > 0 => widgets::button(ui, "Open the topic")
            .clicked()
            .then_some(TransferAction::OpenTopic),
        TransferDirection::Export if is_complete => widgets::button(ui, "Copy path")
            .clicked()
            .then_some(TransferAction::CopyPath),
        _ => None,
    };
    closed.then_some(TransferAction::Close).or(other)
}
