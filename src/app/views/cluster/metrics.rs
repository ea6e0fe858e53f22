//! The strip of key metrics above the cluster diagram, each with its earlier and its current value. If the diagram
//! needs the space, the strip shrinks to one line with the non-zero metrics.

use egui::{Color32, Role, Sense, Ui, WidgetInfo, vec2};

use crate::history::metrics::{HealthMetric, HealthReport, MetricSeverity};
use crate::theme::{self, ColorTheme, cluster as measure, space};
use crate::view_context::ViewContext;
use crate::widgets;

pub fn draw(ui: &mut Ui, view: &ViewContext<'_>) {
    if view.snapshot.brokers.len() < 2 {
        return;
    }
    let metrics = HealthReport::new(view.snapshot, view.history, view.now);
    let theme = ColorTheme::of(ui);
    let is_compact = ui.available_height() < measure::MIN_HEIGHT_FOR_METRICS;
    let shown = metrics
        .all
        .iter()
        .filter(|metric| !is_compact || is_notable(metric));
    let shown: Vec<&HealthMetric> = shown.collect();
    if shown.is_empty() {
        return;
    }
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::L;
        ui.spacing_mut().interact_size.y = 0.0;
        for metric in shown {
            draw_metric(ui, metric, value_color(metric, theme), is_compact)
                .on_hover_text(format!("{}, {}.", metric.description, metrics.since));
        }
        let room = ui.available_size_before_wrap().x;
        if room >= measure::NOTE {
            draw_baseline_note(ui, &metrics.since, room);
        }
    });
}

/// Whether the metric is non-zero now or was earlier.
fn is_notable(metric: &HealthMetric) -> bool {
    metric.now > 0 || metric.before.is_some_and(|was| was > 0)
}

/// Healthy values are muted or neutral; warnings and failures have their own colours.
fn value_color(metric: &HealthMetric, theme: &ColorTheme) -> Color32 {
    match (metric.now, metric.severity) {
        _ if !is_notable(metric) => theme.muted,
        (0, _) | (_, MetricSeverity::Neutral) => theme.text,
        (_, MetricSeverity::Warning) => theme.warning,
        (_, MetricSeverity::Bad) => theme.bad,
    }
}

/// Draws a metric's name above its value, or beside it on one line.
fn draw_metric(ui: &mut Ui, metric: &HealthMetric, color: Color32, line: bool) -> egui::Response {
    let theme = ColorTheme::of(ui);
    let value = metric.label();
    let painter = ui.painter();
    let name = painter.layout_no_wrap(metric.name.to_owned(), theme::small(), theme.muted);
    let number = painter.layout_no_wrap(value.clone(), theme::mono(), color);
    let (a, b) = (name.size(), number.size());
    let (size, offset) = if line {
        (
            vec2(a.x + space::XS + b.x, a.y.max(b.y)),
            vec2(a.x + space::XS, 0.0),
        )
    } else {
        (vec2(a.x.max(b.x), a.y + b.y), vec2(0.0, a.y))
    };
    let (rect, response) = ui.allocate_exact_size(size, Sense::hover());
    let label = format!("{} {value}", metric.name);
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &label));
    ui.painter().galley(rect.min, name, theme.muted);
    ui.painter().galley(rect.min + offset, number, color);
    response
}

/// Explains at the right edge which time the earlier value is from.
fn draw_baseline_note(ui: &mut Ui, since: &str, room: f32) {
    let theme = ColorTheme::of(ui);
    let right_to_left = egui::Layout::right_to_left(egui::Align::Center);
    ui.with_layout(right_to_left, |ui| {
        let variants = [format!("was → now, {since}"), "was → now".to_owned()];
        let galley = widgets::first_that_fits(ui, &variants, theme::small(), theme.muted, room);
        let [text, _] = variants;
        ui.label(galley).on_hover_text(text);
    });
}
