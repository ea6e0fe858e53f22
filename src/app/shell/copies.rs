//! A line above the view for each copy between clusters: its progress, then how it ended.

use egui::{Align, Color32, Label, Layout, RichText, ScrollArea, Ui, vec2};
use klar_inspect::{CopyProgress, CopyState, one_line};

use super::transfers::{bar, close_button, frame};
use crate::actions::copying::{can_copy, is_unfinished, open};
use crate::scene::Scene;
use crate::state::{ClusterWish, CopyLine, CopyStart};
use crate::theme::{self, Theme, size, space};
use crate::{format, widgets};

/// A longer outcome scrolls, points.
const OUTCOME_HEIGHT: f32 = 72.0;

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>) {
    let mut closed = None;
    for (index, line) in scene.state.copies.lines.clone().iter().enumerate() {
        let state = line.copying.state();
        let (verb, color) = verb(ui, &state);
        let title = format!(
            "{verb} {} to {}",
            line.order.plan.subject(),
            line.order.to.name
        );
        frame(ui, color).show(ui, |ui| {
            let room = vec2(ui.available_width(), size::CONTROL);
            ui.allocate_ui_with_layout(room, Layout::right_to_left(Align::Center), |ui| {
                if state.has_ended() && close_button(ui, &title).clicked() {
                    closed = Some(index);
                }
                button(ui, scene, index, line);
                ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                    let heading = RichText::new(one_line(&title)).font(theme::heading());
                    ui.add(Label::new(heading.color(color)).truncate());
                });
            });
            ui.push_id(index, |ui| details(ui, line, &state));
        });
        ui.add_space(space::S);
    }
    if let Some(index) = closed {
        scene.state.copies.lines.remove(index);
    }
}

fn verb(ui: &Ui, state: &CopyState) -> (&'static str, Color32) {
    let theme = Theme::of(ui);
    match state {
        CopyState::Checking(_) => ("Checking the copy of", theme.accent),
        CopyState::Complete(report) if report.warnings.is_empty() => ("Copied", theme.ok),
        CopyState::Complete(_) => ("Copied", theme.warning),
        CopyState::Cancelled => ("Stopped copying", theme.warning),
        CopyState::Failed(_) => ("Could not copy", theme.bad),
        _ => ("Copying", theme.accent),
    }
}

/// Cancel, Resume, or the way to the copied topics.
fn button(ui: &mut Ui, scene: &mut Scene<'_>, index: usize, line: &CopyLine) {
    let target = &line.order.to.name;
    if line.is_running() {
        if widgets::button(ui, "Cancel")
            .accessible_name("Cancel the copy")
            .clicked()
        {
            line.copying.cancel();
        }
    } else if is_unfinished(line) {
        if can_copy(scene) && widgets::button(ui, "Resume").clicked() {
            open(scene, CopyStart::Resume(index));
        }
    } else if !scene
        .state
        .clusters
        .iter()
        .any(|one| one.shown && one.name == *target)
    {
        if widgets::button(ui, "Show the cluster").clicked() {
            scene.state.cluster_wish = Some(ClusterWish::Show(target.clone()));
        }
    } else if let [topic] = &line.order.plan.topics[..]
        && widgets::button(ui, "Open the topic").clicked()
    {
        scene.state.opening = Some(topic.to.clone());
        scene.ctx.request_repaint();
    }
}

fn details(ui: &mut Ui, line: &CopyLine, state: &CopyState) {
    let outcome = match state {
        CopyState::Planning { .. } | CopyState::Planned(_) => {
            return progress(ui, CopyProgress::default());
        }
        CopyState::Copying(so_far) | CopyState::Checking(so_far) => return progress(ui, *so_far),
        CopyState::Complete(report) => report.sentence(),
        CopyState::Cancelled if line.is_locked_out => {
            "To resume, both clusters must be open and the target unlocked.".to_owned()
        }
        CopyState::Cancelled => {
            "The copied records stay. Resuming continues after them.".to_owned()
        }
        CopyState::Failed(failure) => format!("{}: {}", failure.name, failure.sentence()),
    };
    let area = ScrollArea::vertical().max_height(OUTCOME_HEIGHT);
    area.show(ui, |ui| {
        widgets::paragraph(ui, &one_line(&format::without_options(&outcome)))
    });
    ui.add_space(space::XS);
}

fn progress(ui: &mut Ui, progress: CopyProgress) {
    ui.horizontal(|ui| {
        bar(ui, progress.share(), "the copy");
        ui.label(progress.to_string());
    });
}
