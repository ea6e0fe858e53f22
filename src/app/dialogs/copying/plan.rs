//! The plan of a copy, and the button that confirms it.

use egui::{Button, Label, RichText, ScrollArea, Ui, vec2};
use klar_inspect::{CopyForecast, CopyState, one_line};

use super::say;
use crate::dialogs::show_failure;
use crate::scene::Scene;
use crate::state::{ClusterWish, CopyLine, Dialog, MAX_COPIES};
use crate::theme::{self, Theme, size, space};
use crate::{format, widgets};

/// The plan has this height from the start, so no button moves when it arrives, points.
const HEIGHT: f32 = 240.0;

pub struct Planned {
    pub line: CopyLine,
    /// The target's name, where the copy needs it typed.
    pub typed: String,
}

pub enum Asked {
    Back,
    StartOver,
    Begin,
}

impl Planned {
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) -> Option<Asked> {
        let (order, state) = (&self.line.order, self.line.copying.state());
        let title = format!("Plan: from {} to {}", order.from.name, order.to.name);
        widgets::title(ui, &one_line(&title));
        ui.add_space(space::XS);
        let area = ScrollArea::vertical().id_salt("plan").auto_shrink(false);
        let area = area.max_height(HEIGHT).min_scrolled_height(HEIGHT);
        area.show(ui, |ui| match &*state {
            CopyState::Planned(planned) => forecast(ui, planned),
            CopyState::Failed(failure) => show_failure(ui, failure),
            CopyState::Planning {
                looked_at: read @ 1..,
            } => {
                let read = format::counted(*read, "record");
                widgets::paragraph(ui, &format!("Looking for the slice: {read} read…"));
            }
            _ => _ = widgets::paragraph(ui, "Asking both clusters…"),
        });
        widgets::divider(ui);
        let forecast = match &*state {
            CopyState::Planned(forecast) => Some(forecast),
            _ => None,
        };
        ui.horizontal(|ui| self.buttons(ui, scene, forecast)).inner
    }

    fn buttons(
        &mut self,
        ui: &mut Ui,
        scene: &mut Scene<'_>,
        forecast: Option<&CopyForecast>,
    ) -> Option<Asked> {
        let target = &self.line.order.to.name;
        let may_write = self.line.may_write(&scene.state.clusters);
        let has_room = scene.state.copies.has_room();
        let clear = forecast.filter(|forecast| forecast.obstacles.is_empty());
        let needs_name = clear.is_some_and(|forecast| needs_name(scene, target, forecast));
        let can =
            clear.is_some() && may_write && has_room && (!needs_name || self.typed == *target);
        let mut asked = None;
        // As wide as the form's main button, so that a double click on that one cannot start the copy.
        let back = Button::new("Back").min_size(vec2(size::FIELD_NUMBER, size::CONTROL));
        if ui.add(back).clicked() {
            asked = Some(Asked::Back);
        }
        if widgets::primary_button_if(ui, can, "Start the copy").clicked() && can {
            asked = Some(Asked::Begin);
        }
        if forecast.is_some_and(|one| one.resumes_after.is_some() || one.meets_unfinished)
            && widgets::button(ui, "Start over").clicked()
        {
            asked = Some(Asked::StartOver);
        }
        let warning = Theme::of(ui).warning;
        if !may_write {
            if widgets::button(ui, "Go there").clicked() {
                scene.state.cluster_wish = Some(ClusterWish::Show(target.clone()));
                if scene
                    .state
                    .clusters
                    .iter()
                    .any(|one| one.shown && one.name == *target)
                {
                    scene.state.dialog = Some(Dialog::Unlock);
                }
            }
            say(ui, &format!("Unlock {target} first."), warning);
        } else if !has_room {
            say(
                ui,
                &format!("{MAX_COPIES} copies are running. Wait for one."),
                warning,
            );
        } else if needs_name {
            widgets::text_field(
                ui,
                &mut self.typed,
                "Name of the target",
                size::FIELD_NUMBER,
            );
            say(ui, &format!("Type {target} to confirm."), warning);
        }
        asked
    }
}

/// Writing to production needs the cluster's name typed, and so does replacing a remote group's offsets.
fn needs_name(scene: &Scene<'_>, target: &str, forecast: &CopyForecast) -> bool {
    let replaces = forecast.groups.iter().any(|group| group.replaced > 0);
    let mut remote = scene.state.clusters.iter().filter(|one| !one.own);
    remote.any(|one| one.name == target && (one.marked || replaces))
}

fn forecast(ui: &mut Ui, forecast: &CopyForecast) {
    let theme = Theme::of(ui);
    for obstacle in &forecast.obstacles {
        say(ui, &format::without_options(obstacle), theme.bad);
    }
    if let Some(sentence) = forecast.resume_sentence() {
        say(ui, &sentence, theme.text);
    }
    for topic in &forecast.topics {
        entry(
            ui,
            &topic.topic.to_string(),
            &topic.summary(),
            &topic.warnings,
        );
        if let Some(settings) = topic.settings_line() {
            widgets::small_wrapped(ui, &format!("Created with {}", one_line(&settings)));
        }
        if let Some(example) = &topic.example {
            widgets::small(ui, "One record after the rules:");
            ui.add(Label::new(RichText::new(example).font(theme::mono())).wrap());
        }
    }
    for group in &forecast.groups {
        let offsets = format::counted(group.offsets, "committed offset");
        entry(
            ui,
            &format!("Group {}", group.group),
            &offsets,
            &group.warnings,
        );
    }
}

fn entry(ui: &mut Ui, name: &str, summary: &str, warnings: &[String]) {
    ui.horizontal_wrapped(|ui| {
        widgets::heading(ui, &one_line(name));
        widgets::muted(ui, summary);
    });
    for warning in warnings {
        say(ui, warning, Theme::of(ui).warning);
    }
}
