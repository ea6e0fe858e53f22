//! The failover stopwatch: the time of each step from a broker's death to the first acknowledged produce, and the
//! setting that decides its duration.

use egui::{CornerRadius, Role, Sense, Ui, WidgetInfo, pos2, vec2};
use klar_inspect::failover::{Failover, FailoverStage, FailoverStep};

use crate::state::SelectedItem;
use crate::theme::{self, ColorTheme, radius, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// A step that follows another within this time counts as simultaneous.
const SIMULTANEOUS_US: u64 = 100;

/// Draws the failover's steps. A click on one selects the event that reports it.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, failover: &Failover) {
    let began = format::time_of_day(failover.began().as_ms());
    let (broker, word) = (failover.broker, failover.cause.label());
    let back = if failover.is_back { ", back since" } else { "" };
    widgets::small(ui, &format!("Broker {broker} {word} at {began}{back}"));
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = space::XS;
        for step in failover
            .steps
            .iter()
            .filter(|one| one.stage != FailoverStage::Began)
        {
            draw_step(ui, view, step);
        }
    });
}

fn draw_step(ui: &mut Ui, view: &mut ViewContext<'_>, step: &FailoverStep) {
    let theme = ColorTheme::of(ui);
    let width = ui.available_width();
    let after = elapsed_text(step);
    let description = describe_step(step);
    let color = if step.time.is_some() {
        theme.text
    } else {
        theme.muted
    };
    let painter = ui.painter();
    let word = painter.layout_no_wrap(step.stage.label().to_owned(), theme::small_heading(), color);
    let number = painter.layout_no_wrap(after.clone(), theme::mono_small(), color);
    let what = painter.layout(description.clone(), theme::small(), theme.muted, width);
    let size = vec2(width, word.size().y + what.size().y);
    let (rect, response) = ui.allocate_exact_size(size, Sense::click());
    response.widget_info(|| {
        let name = format!("{} {after}: {description}", step.stage.label());
        WidgetInfo::labeled(Role::Button, step.event.is_some(), name)
    });
    if step.event.is_some() && (response.hovered() || response.has_focus()) {
        let around = rect.expand2(vec2(space::XS, 1.0));
        let corner = CornerRadius::same(radius::SMALL);
        ui.painter().rect_filled(around, corner, theme.hover);
    }
    let right = pos2(rect.right() - number.size().x, rect.top());
    let below = pos2(rect.left(), rect.top() + word.size().y);
    ui.painter().galley(rect.min, word, color);
    ui.painter().galley(right, number, color);
    ui.painter().galley(below, what, theme.muted);
    if let Some(event) = step.event.filter(|_| response.clicked()) {
        view.state.select(SelectedItem::Event(event));
    }
}

/// The time since the broker stopped, such as `+240 ms`.
pub fn elapsed_text(step: &FailoverStep) -> String {
    match step.since_began_us {
        Some(us) => format!("+{}", format::milliseconds(us)),
        None => "\u{2013}".to_owned(),
    }
}

/// Describes what happened, how long after the previous step, and which setting governs that delay.
pub fn describe_step(step: &FailoverStep) -> String {
    let Some(us) = step.since_last_us else {
        return format!("{}.", step.what);
    };
    let governs = step
        .governs
        .as_ref()
        .map(|by| format!(", {}", by.describe()));
    let later = match us {
        0..SIMULTANEOUS_US => "At once".to_owned(),
        us => format!("{} later", format::milliseconds(us)),
    };
    format!("{later}{}: {}.", governs.unwrap_or_default(), step.what)
}
