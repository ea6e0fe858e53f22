//! Lag over time, a curve per partition, with the rebalances marked. With many partitions, those that lag most get a
//! curve each, and the others share one.

use std::collections::BTreeMap;

use egui::{Color32, Frame, Rect, Role, Sense, Stroke, Ui, WidgetInfo, pos2, vec2};
use egui_plot::{AxisHints, Line, Plot, PlotPoint, PlotPoints, VLine};
use klar_base::ids::Time;
use klar_model::{GroupLag, GroupSnapshot};
use klar_query::format;
use klar_query::history::{self, GroupLagHistory, RebalanceRecord};
use klar_query::short_names::ShortNames;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, size, space};

use crate::context::ViewContext;

/// The most curves in the chart: one for each available hue.
const MAX_CURVES: usize = 8;
/// The most rebalance marks with a label; more would overlap.
const MAX_LABELED_MARKS: usize = 6;
/// The factor that leaves space above the highest point for the marks' labels.
const HEAD_ROOM: f64 = 1.25;

/// No time label is centred this close to either end of the axis, in points, because it would be cut off.
const TIME_LABEL_MARGIN: f32 = 32.0;
/// The width of the axis labels at the right, in points.
const Y_AXIS_WIDTH: f32 = 56.0;
/// The spacing in points at which grid lines are faintest, and at which they are fully visible.
const GRID_SPACING: (f32, f32) = (28.0, 160.0);

struct LagCurve {
    name: String,
    color: Color32,
    /// Each point is the time in seconds relative to now, and the lag in offsets.
    points: Vec<[f64; 2]>,
}

/// Draws a heading, the chart (`height` points high), and its legend.
pub fn draw(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    group: &GroupSnapshot,
    partitions: &[GroupLag<'_>],
    height: f32,
) {
    let theme = ColorTheme::of(ui);
    let (now, span) = (view.now, f64::from(view.state.preferences.timeline_span_s));
    let history = view.history.groups();
    let curves = build_curves(history, theme, group, partitions, now, span);
    let marks: Vec<&RebalanceRecord> = history
        .rebalances(&group.group)
        .filter(|one| seconds_from_now(now, one.started_at) >= -span)
        .collect();
    let max_lag = curves.iter().flat_map(|curve| &curve.points);
    let max_lag = max_lag.map(|point| point[1]).fold(1.0, f64::max);
    widgets::heading(ui, "Lag");
    let drawn = Frame::new()
        .stroke(theme.hairline())
        .inner_margin(space::S)
        .corner_radius(egui::CornerRadius::same(theme::radius::CONTROL))
        .show(ui, |ui| {
            let lines: Vec<(Vec<[f64; 2]>, &LagCurve)> =
                curves.iter().map(|one| (one.points.clone(), one)).collect();
            plot(
                ui,
                view,
                span,
                max_lag,
                height - 2.0 * space::S,
                lines,
                &marks,
            )
        });
    let description = describe(&curves, &marks);
    let response = ui.interact(
        drawn.response.rect,
        ui.scope_id().with("lag chart"),
        Sense::hover(),
    );
    response.widget_info(|| WidgetInfo::labeled(Role::Image, true, &description));
    label_marks(ui, &drawn.inner, theme, now, &marks, max_lag * HEAD_ROOM);
    draw_legend(ui, theme, &view.topic_names(), &curves);
}

fn plot(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    span: f64,
    max_lag: f64,
    height: f32,
    lines: Vec<(Vec<[f64; 2]>, &LagCurve)>,
    marks: &[&RebalanceRecord],
) -> egui_plot::PlotTransform {
    let (theme, now) = (ColorTheme::of(ui), view.now);
    let clock = move |x: f64| {
        let text = format::time_of_day(view.wall_time_at(now.plus_ms((x * 1_000.0) as i64)));
        text.split('.').next().unwrap_or_default().to_owned()
    };
    let margin =
        span * f64::from(TIME_LABEL_MARGIN / (ui.available_width() - Y_AXIS_WIDTH).max(1.0));
    let x_axis = AxisHints::new_x()
        .formatter(move |mark, _| match mark.value {
            x if x < margin - span || x > -margin => String::new(),
            x => clock(x),
        })
        .tick_label_font(theme::mono_small())
        .tick_label_color(theme.muted);
    let y_axis = AxisHints::new_y()
        .formatter(|mark, _| match mark.value {
            value if value < 0.0 || value.fract() != 0.0 => String::new(),
            value => format::signed(value as i64),
        })
        .placement(egui_plot::HPlacement::Right)
        .min_thickness(Y_AXIS_WIDTH)
        .tick_label_font(theme::mono_small())
        .tick_label_color(theme.muted);
    let shown = Plot::new("lag over time")
        .height(height)
        .show_background(false)
        .allow_zoom(false)
        .allow_drag(false)
        .allow_scroll(false)
        .allow_boxed_zoom(false)
        .allow_double_click_reset(false)
        .show_x(false)
        .show_y(false)
        .show_grid([false, true])
        .grid_color(theme.line)
        .grid_spacing(egui::Rangef::new(GRID_SPACING.0, GRID_SPACING.1))
        .set_margin_fraction(vec2(0.0, 0.0))
        .custom_x_axes(vec![x_axis])
        .custom_y_axes(vec![y_axis])
        .show(ui, |plot| {
            plot.set_plot_bounds_x(-span..=0.0);
            plot.set_plot_bounds_y(0.0..=max_lag * HEAD_ROOM);
            for (points, curve) in lines {
                let line = Line::new(curve.name.clone(), PlotPoints::from(points));
                plot.line(line.stroke(Stroke::new(1.5, curve.color)));
            }
            for mark in marks {
                let x = seconds_from_now(now, mark.started_at);
                let style = egui_plot::LineStyle::dashed_dense();
                let line = VLine::new("rebalance", x).style(style);
                plot.vline(line.stroke(Stroke::new(size::LINE, theme.warning)));
            }
        });
    shown.transform
}

/// The time in seconds relative to now; negative for the past.
fn seconds_from_now(now: Time, then: Time) -> f64 {
    (then.0 - now.0) as f64 / 1e6
}

fn build_curves(
    history: &GroupLagHistory,
    theme: &ColorTheme,
    group: &GroupSnapshot,
    partitions: &[GroupLag<'_>],
    now: Time,
    span: f64,
) -> Vec<LagCurve> {
    let mut ranked: Vec<&GroupLag<'_>> = partitions.iter().collect();
    if ranked.len() > MAX_CURVES {
        ranked.sort_by_key(|lag| std::cmp::Reverse(lag.lag().unwrap_or(-1)));
    }
    let own = match ranked.len() {
        few if few <= MAX_CURVES => few,
        _ => MAX_CURVES - 1,
    };
    let within = |x: f64| x >= -span;
    let mut curves = Vec::new();
    for (lag, color) in ranked.iter().take(own).zip(theme.keys) {
        let samples = history.samples(&group.group, lag.topic, lag.partition);
        let point =
            |sample: &history::LagSample| [seconds_from_now(now, sample.time), sample.lag as f64];
        curves.push(LagCurve {
            name: format!("{}-{}", lag.topic, lag.partition),
            color,
            points: samples.map(point).filter(|[x, _]| within(*x)).collect(),
        });
    }
    let rest = &ranked[own..];
    if !rest.is_empty() {
        curves.push(combined_curve(history, theme, group, rest, now, within));
    }
    curves
}

/// One curve for the summed lag of the partitions that have none of their own. It adds up the samples that were taken
/// at the same time.
fn combined_curve(
    history: &GroupLagHistory,
    theme: &ColorTheme,
    group: &GroupSnapshot,
    rest: &[&GroupLag<'_>],
    now: Time,
    within: impl Fn(f64) -> bool,
) -> LagCurve {
    let mut sums: BTreeMap<i64, i64> = BTreeMap::new();
    for lag in rest {
        for sample in history.samples(&group.group, lag.topic, lag.partition) {
            *sums.entry(sample.time.0).or_default() += sample.lag;
        }
    }
    let points = sums.into_iter();
    let points = points.map(|(time, lag)| [seconds_from_now(now, Time(time)), lag as f64]);
    LagCurve {
        name: format!("{} others combined", format::count(rest.len() as u64)),
        color: theme.key_null,
        points: points.filter(|[x, _]| within(*x)).collect(),
    }
}

/// Labels each rebalance mark with its cause and duration.
fn label_marks(
    ui: &Ui,
    transform: &egui_plot::PlotTransform,
    theme: &ColorTheme,
    now: Time,
    marks: &[&RebalanceRecord],
    top: f64,
) {
    let frame = *transform.frame();
    let painter = ui.painter().with_clip_rect(frame);
    let newest = marks.iter().rev().take(MAX_LABELED_MARKS);
    let mut taken: Vec<Rect> = Vec::new();
    for mark in newest {
        let at = transform
            .position_from_point(&PlotPoint::new(seconds_from_now(now, mark.started_at), top));
        let galley = widgets::elided(
            ui,
            &rebalance_label(mark),
            theme::small(),
            theme.warning,
            frame.width() - space::S,
        );
        let left = if at.x + galley.size().x + space::S < frame.right() {
            at.x + space::XS
        } else {
            (at.x - galley.size().x - space::XS).max(frame.left())
        };
        let mut rect = Rect::from_min_size(pos2(left, frame.top() + space::XS), galley.size());
        while taken.iter().any(|other| other.intersects(rect)) {
            rect = rect.translate(vec2(0.0, rect.height() + 1.0));
        }
        if rect.bottom() > frame.bottom() {
            continue;
        }
        taken.push(rect);
        // The background keeps curves and other marks from running through the text.
        painter.rect_filled(rect, 0.0, theme.window);
        painter.galley(rect.min, galley, theme.warning);
    }
}

/// The label of a rebalance, such as `c2 left · 180 ms`.
pub fn rebalance_label(mark: &RebalanceRecord) -> String {
    let took = match mark.ended_at {
        Some(ended) => format::milliseconds(ended.since_us(mark.started_at)),
        None => "in progress".to_owned(),
    };
    if mark.cause.is_empty() {
        format!("rebalance · {took}")
    } else {
        format!("{} · {took}", mark.cause)
    }
}

fn draw_legend(ui: &mut Ui, theme: &ColorTheme, names: &ShortNames, curves: &[LagCurve]) {
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::S;
        ui.spacing_mut().interact_size.y = 0.0;
        for curve in curves {
            let (rect, _) = ui.allocate_exact_size(vec2(space::M, space::M), Sense::hover());
            let bar = Rect::from_center_size(rect.center(), vec2(space::M, 3.0));
            ui.painter().rect_filled(bar, 0.0, curve.color);
            let text = egui::RichText::new(names.local(&curve.name)).font(theme::small());
            ui.label(text.color(theme.muted));
            ui.add_space(space::S);
        }
    });
}

/// The chart's accessibility text.
fn describe(curves: &[LagCurve], marks: &[&RebalanceRecord]) -> String {
    let each = curves.iter().map(|curve| {
        let first = curve.points.first().map_or(0.0, |point| point[1]);
        let last = curve.points.last().map_or(0.0, |point| point[1]);
        let number = |lag: f64| format::signed(lag as i64);
        format!("{} from {} to {}", curve.name, number(first), number(last))
    });
    let each: Vec<String> = each.collect();
    let rebalances = match marks.len() {
        0 => "no rebalance".to_owned(),
        some => format::pluralize(some as u64, "rebalance"),
    };
    format!("Lag over time: {}; {rebalances}", each.join(", "))
}
