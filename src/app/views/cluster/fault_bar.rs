//! A fault's timeline: a bar that shows who led when, and below it the steps with their times.

use std::sync::Arc;

use egui::{Align2, Galley, Rect, Stroke, Ui, pos2, vec2};
use klar_inspect::faults::{FaultReport, FaultStep, LeaderAvailability, format_elapsed};

use crate::theme::{self, ColorTheme, cluster as measure, lane, radius, size, space};

/// The height of the bar and the two rows of text below it.
pub const HEIGHT: f32 = measure::FAULT_BAR + space::XS + 2.0 * lane::TEXT_HEIGHT;
/// The share of the bar that shows the time after the last step.
const TAIL_SHARE: f32 = 0.1;

pub fn draw(ui: &Ui, story: &FaultReport, rect: Rect) {
    let last = story.steps.last().map_or(0, |step| step.at_us).max(1);
    let share = |us: u64| us as f32 / last as f32 * (1.0 - TAIL_SHARE);
    let x = |us: u64| (rect.left() + rect.width() * share(us).min(1.0)).round();
    let bar = Rect::from_min_size(rect.min, vec2(rect.width(), measure::FAULT_BAR));
    draw_phases(ui, story, bar, &x);
    let theme = ColorTheme::of(ui);
    for step in &story.steps {
        let tick = Stroke::new(size::LINE, theme.text);
        let down = bar.top() - 2.0..=bar.bottom() + 2.0;
        ui.painter().vline(x(step.at_us), down, tick);
    }
    draw_labels(
        ui,
        &story.steps,
        rect.with_min_y(bar.bottom() + space::XS),
        &x,
    );
}

fn draw_phases(ui: &Ui, story: &FaultReport, bar: Rect, x: &impl Fn(u64) -> f32) {
    let theme = ColorTheme::of(ui);
    let mut from = bar.left();
    for stretch in &story.stretches {
        let to = stretch.to_us.map_or(bar.right(), x);
        let part = Rect::from_x_y_ranges(from..=to.max(from), bar.y_range());
        from = part.right();
        let health = match stretch.leads {
            LeaderAvailability::Nobody => theme.bad,
            LeaderAvailability::Elected => theme.warning,
            LeaderAvailability::Everybody => theme.ok,
        };
        let painter = ui.painter();
        painter.rect_filled(
            part,
            f32::from(radius::SMALL),
            theme.span_background(health),
        );
        let label = stretch.label.clone();
        let label = painter.layout_no_wrap(label, theme::small(), theme.text);
        if label.size().x + 2.0 * space::S <= part.width() {
            let at = Align2::CENTER_CENTER.anchor_size(part.center(), label.size());
            painter.galley(at.min, label, theme.text);
        }
    }
}

/// A step's name above its time.
struct StepLabel {
    name: Arc<Galley>,
    time: Arc<Galley>,
    left: f32,
}

impl StepLabel {
    fn width(&self) -> f32 {
        self.name.size().x.max(self.time.size().x)
    }
}

/// Draws each label at its step, or as near to it as the others allow. Labels in the middle are dropped if not all fit.
fn draw_labels(ui: &Ui, steps: &[FaultStep], room: Rect, x: &impl Fn(u64) -> f32) {
    let theme = ColorTheme::of(ui);
    let painter = ui.painter();
    let label = |step: &FaultStep| {
        let time = match step.at_us {
            0 => "0 ms".to_owned(),
            us => format!("+{}", format_elapsed(us)),
        };
        StepLabel {
            name: painter.layout_no_wrap(step.word.clone(), theme::small(), theme.text),
            time: painter.layout_no_wrap(time, theme::mono_small(), theme.muted),
            left: x(step.at_us),
        }
    };
    let mut labels: Vec<StepLabel> = steps.iter().map(label).collect();
    let wide = |labels: &[StepLabel]| labels.iter().map(|one| one.width() + space::M).sum::<f32>();
    while labels.len() > 2 && wide(&labels) > room.width() {
        labels.remove(1);
    }
    let mut least = room.left();
    for label in &mut labels {
        label.left = label.left.max(least);
        least = label.left + label.width() + space::M;
    }
    let mut most = room.right();
    for label in labels.iter_mut().rev() {
        label.left = label.left.min(most - label.width());
        most = label.left - space::M;
    }
    for label in labels {
        let below = pos2(label.left, room.top() + lane::TEXT_HEIGHT);
        painter.galley(pos2(label.left, room.top()), label.name, theme.text);
        painter.galley(below, label.time, theme.muted);
    }
}
