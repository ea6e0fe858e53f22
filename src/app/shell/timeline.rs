//! The timeline at the bottom of the window: one tick per event, with the throughput curve behind it.
//!
//! Hovering names an event, a click selects what it concerns, and dragging shows the past; there, a click on an event
//! also jumps to its time. The timeline always extends to the present, whatever moment the views show. The curve comes
//! from the window's own history, so every source has one. The Timeline view's list is its accessible form.

use std::sync::Arc;

use egui::{
    Align, Align2, Color32, Layout, Painter, Pos2, Rect, RichText, Role, Sense, Shape, Stroke, Ui,
    WidgetInfo, pos2,
};
use klar_base::ids::{BrokerId, Time};
use klar_inspect::{ClusterEvent, ClusterSnapshot, EventKind};

use super::playhead;
use crate::actions::replay::seek_to_event;
use crate::history::{MetricsHistory, ThroughputPoint};
use crate::query::internal_topics;
use crate::query::replicas::brokers_text;
use crate::query::reported;
use crate::state::SelectedItem;
use crate::theme::{self, ColorTheme, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// The selectable time spans in seconds, with their labels.
const SPANS: [(u32, &str); 4] = [
    (60, "1 min"),
    (300, "5 min"),
    (900, "15 min"),
    (3_600, "1 h"),
];
/// Share of the width left of "now".
const NOW_POSITION: f32 = 0.93;
/// How far from a tick, in points, the pointer still hits it.
const HIT_RADIUS: f32 = 6.0;
/// The height below the baseline, for a row of labels and a row of times.
const LABEL_AREA_HEIGHT: f32 = 36.0;
const MAX_LABELS: usize = 8;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    draw_header(ui, view);
    draw_strip(ui, view);
}

/// Draws the ticks and the curve, without the header.
pub fn draw_strip(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let sense = Sense::click_and_drag();
    let (rect, response) = ui.allocate_exact_size(ui.available_size(), sense);
    let newest = view.newest();
    let axis = TimelineAxis::new(rect, newest.now, view.state.preferences.timeline_span_s);
    let theme = ColorTheme::of(ui);
    let painter = ui.painter_at(rect);
    axis.draw_grid(&painter, theme, if newest.is_live { "now" } else { "end" });
    draw_throughput(&painter, theme, &axis, newest.history);
    let internal = view.state.preferences.internal_topics;
    let ticks = visible_ticks(&axis, newest.snapshot, internal);
    draw_ticks(ui, &painter, theme, &axis, &ticks);
    playhead::draw(&painter, theme, view, &axis, response.contains_pointer());
    let events = newest.snapshot.events.len();
    let per_s = format::rate(view.rates().records_in);
    response.widget_info(|| {
        WidgetInfo::labeled(
            Role::Image,
            true,
            if view.is_remote() {
                format!("Timeline: {events} events")
            } else {
                format!("Timeline: {events} events, {per_s} records written")
            },
        )
    });
    let pointer = response.hover_pos();
    let hovered = pointer.and_then(|pointer| nearest_tick(&ticks, pointer));
    playhead::handle_scrubbing(view, &axis, &response, hovered.is_some());
    if pointer.is_none() {
        return;
    }
    if response.contains_pointer() {
        handle_zoom(ui, view);
    }
    if let Some((x, event)) = hovered {
        painter.circle_stroke(
            pos2(x, axis.baseline),
            size::DOT + 3.0,
            Stroke::new(size::LINE, theme.text),
        );
        if response.clicked() {
            view.state
                .select(SelectedItem::for_event(newest.snapshot, &event));
            if view.state.playback.is_some() {
                seek_to_event(view, &event);
            }
        }
        response.on_hover_ui_at_pointer(|ui| {
            let time = format::date_time(event.time.as_ms());
            widgets::small(
                ui,
                &format!("{}{time}", reported::approx_prefix(newest.snapshot)),
            );
            ui.label(event.kind.sentence());
        });
    } else {
        playhead::show_hover_hint(view, &axis, response);
    }
}

fn draw_header(ui: &mut Ui, view: &mut ViewContext<'_>) {
    ui.horizontal(|ui| {
        widgets::heading(ui, "Timeline");
        ui.add_space(space::S);
        for (seconds, name) in SPANS {
            let chosen = view.state.preferences.timeline_span_s == seconds;
            let theme = ColorTheme::of(ui);
            let color = if chosen { theme.text } else { theme.muted };
            let text = RichText::new(name).font(theme::small()).color(color);
            let button = ui.add(egui::Button::new(text).frame(false).selected(false));
            button.widget_info(|| {
                WidgetInfo::selected(Role::RadioButton, true, chosen, format!("Show {name}"))
            });
            if chosen {
                ui.painter().hline(
                    button.rect.x_range(),
                    button.rect.bottom() - 2.0,
                    Stroke::new(size::LINE, theme.accent),
                );
            }
            if button.clicked() {
                view.state.preferences.timeline_span_s = seconds;
            }
        }
        let rates = view.rates();
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            if let Some(remote) = view.remote() {
                return super::remote::draw_budget(ui, view, remote);
            }
            let color = ColorTheme::of(ui).muted;
            let mut number = |text: String| {
                ui.add(egui::Label::new(
                    RichText::new(text).font(theme::mono_small()).color(color),
                ))
            };
            number(format!("requests {}", format::rate(rates.requests)))
                .on_hover_text("Those of clients: brokers ask each other all the time");
            number(format!("consumed {}", format::rate(rates.records_out))).on_hover_text(
                "By clients, and by this window's own search through records; not by followers",
            );
            number(format!("produced {}", format::rate(rates.records_in)))
                .on_hover_text("By clients; what groups commit is not counted");
        });
    });
}

/// Maps times to positions on the screen.
pub(super) struct TimelineAxis {
    pub rect: Rect,
    now: Time,
    span_us: i64,
    now_x: f32,
    /// The y coordinate of the line that carries the events.
    pub baseline: f32,
}

impl TimelineAxis {
    fn new(rect: Rect, now: Time, span_s: u32) -> TimelineAxis {
        TimelineAxis {
            rect,
            now,
            span_us: i64::from(span_s.max(1)) * 1_000_000,
            now_x: (rect.left() + rect.width() * NOW_POSITION).round(),
            baseline: (rect.bottom() - LABEL_AREA_HEIGHT).round(),
        }
    }

    pub fn x(&self, time: Time) -> f32 {
        let back = (self.now.0 - time.0) as f64 / self.span_us as f64;
        self.now_x - (back * f64::from(self.now_x - self.rect.left())) as f32
    }

    pub fn time_at(&self, x: f32) -> Time {
        let back = f64::from((self.now_x - x) / (self.now_x - self.rect.left()).max(1.0));
        Time(self.now.0 - (back * self.span_us as f64) as i64)
    }

    fn earliest(&self) -> Time {
        Time(self.now.0 - self.span_us)
    }

    /// `last` is the label of the line at the right end.
    fn draw_grid(&self, painter: &Painter, theme: &ColorTheme, last: &str) {
        painter.hline(self.rect.x_range(), self.baseline, theme.hairline());
        let step = (self.span_us / 5).max(1);
        let mut mark = self.now.0 - self.now.0.rem_euclid(step);
        while mark > self.earliest().0 {
            let x = self.x(Time(mark)).round();
            if self.now_x - x > 70.0 && x - self.rect.left() > 30.0 {
                painter.vline(
                    x,
                    self.baseline..=self.baseline + space::XS,
                    theme.hairline(),
                );
                let text = format::time_of_day(Time(mark).as_ms());
                painter.text(
                    pos2(x, self.rect.bottom()),
                    Align2::CENTER_BOTTOM,
                    text.get(..TIME_OF_DAY_LEN).unwrap_or(&text),
                    theme::mono_small(),
                    theme.muted,
                );
            }
            mark -= step;
        }
        painter.vline(
            self.now_x,
            self.rect.y_range(),
            Stroke::new(size::LINE_STRONG, theme.watermark),
        );
        painter.text(
            pos2(self.now_x + space::S, self.rect.top()),
            Align2::LEFT_TOP,
            format!("{last}, {}", format::zone_name(self.now.as_ms())),
            theme::small(),
            theme.text,
        );
    }
}

/// The length of a time of day without fractions of a second.
const TIME_OF_DAY_LEN: usize = "22:17:05".len();

/// Draws the records produced and consumed per second, scaled to the highest visible value.
fn draw_throughput(
    painter: &Painter,
    theme: &ColorTheme,
    axis: &TimelineAxis,
    history: &MetricsHistory,
) {
    let earliest = axis.earliest();
    let visible: Vec<&ThroughputPoint> = history
        .points()
        .filter(|point| point.time >= earliest)
        .collect();
    let top = axis.rect.top() + space::S;
    for (value, color) in [
        (
            (|point: &ThroughputPoint| point.records_out_per_s) as fn(&ThroughputPoint) -> f64,
            theme.faint,
        ),
        (
            |point: &ThroughputPoint| point.records_in_per_s,
            theme.accent,
        ),
    ] {
        let highest = visible
            .iter()
            .map(|point| point.records_in_per_s.max(point.records_out_per_s))
            .fold(1.0, f64::max);
        let height = f64::from(axis.baseline - top);
        let line: Vec<Pos2> = visible
            .iter()
            .map(|point| {
                let share = value(point) / highest;
                pos2(axis.x(point.time), axis.baseline - (share * height) as f32)
            })
            .collect();
        painter.add(Shape::line(line, Stroke::new(1.5, color)));
    }
}

/// The visible events with their x positions. Of the events that share a position, only the most severe is kept.
fn visible_ticks(
    axis: &TimelineAxis,
    snapshot: &ClusterSnapshot,
    internal: bool,
) -> Vec<(f32, Arc<ClusterEvent>)> {
    let earliest = axis.earliest();
    let mut ticks: Vec<(f32, Arc<ClusterEvent>)> = Vec::new();
    for event in snapshot.events.iter().rev() {
        if event.time < earliest {
            break;
        }
        if !internal && internal_topics::is_internal_event(snapshot, event) {
            continue;
        }
        let x = axis.x(event.time).round();
        match ticks.last_mut() {
            Some((last, shown)) if *last == x => {
                if event.kind.severity() as u8 > shown.kind.severity() as u8 {
                    *shown = event.clone();
                }
            }
            _ => ticks.push((x, event.clone())),
        }
    }
    ticks
}

fn draw_ticks(
    ui: &Ui,
    painter: &Painter,
    theme: &ColorTheme,
    axis: &TimelineAxis,
    ticks: &[(f32, Arc<ClusterEvent>)],
) {
    for (x, event) in ticks {
        let color = theme.severity(event.kind.severity());
        dotted_vline(
            painter,
            *x,
            axis.rect.top() + space::S,
            axis.baseline,
            color,
        );
        painter.circle_filled(pos2(*x, axis.baseline), size::DOT, color);
    }
    // Newest first: where labels collide, the newer one is the one worth reading.
    let mut free_until = axis.now_x;
    for (nth, (x, event)) in ticks.iter().take(MAX_LABELS).enumerate() {
        let text = widgets::elided(
            ui,
            &short_label(event),
            theme::small(),
            theme.muted,
            axis.rect.width() / 5.0,
        );
        let mut left = *x;
        if x + text.size().x > free_until {
            // The newest event always gets a label, on its left until there is space on its right.
            if nth > 0 {
                continue;
            }
            left = x - text.size().x;
        }
        free_until = left - space::M;
        painter.galley(pos2(left, axis.baseline + 6.0), text, theme.muted);
    }
}

fn dotted_vline(painter: &Painter, x: f32, top: f32, bottom: f32, color: Color32) {
    painter.extend(Shape::dotted_line(
        &[pos2(x, top), pos2(x, bottom)],
        color.gamma_multiply(0.7),
        4.0,
        0.8,
    ));
}

/// An event in a few words.
#[expect(clippy::too_many_lines, reason = "a table: one arm per kind of event")]
fn short_label(event: &ClusterEvent) -> String {
    use EventKind::*;
    let place = match event.kind.topic() {
        Some((topic, Some(partition))) => format!("{topic}-{partition}"),
        Some((topic, None)) => topic.to_owned(),
        None => String::new(),
    };
    let who = event.reporter();
    let link = |to: &BrokerId, what: &str| match event.broker {
        Some(from) => format!("link {from}→{to} {what}"),
        None => format!("links to {to} {what}"),
    };
    match &event.kind {
        BrokerStarted { .. } => format!("{who} started"),
        BrokerStopped { .. } => format!("{who} stopped"),
        BrokerCrashed { .. } => format!("{who} crashed"),
        BrokerKilled { .. } => format!("{who} killed"),
        PlugPulled { .. } => "the plug was pulled".to_owned(),
        RecordsLost { .. } => format!("{place} lost records"),
        BrokerPaused { .. } => format!("{who} paused"),
        BrokerResumed { .. } => format!("{who} goes on"),
        BrokerAdded { .. } => format!("{who} added"),
        PortsTaken { .. } => "ports were taken".to_owned(),
        LinkCut { to, .. } => link(to, "cut"),
        LinkSlowed { to, .. } => link(to, "slowed"),
        LinkHealed { to, .. } => link(to, "healed"),
        TimeSlowed { times: 1, .. } => "time at full speed".to_owned(),
        TimeSlowed { times, .. } => format!("time at 1/{times}"),
        MachineOverloaded { .. } => "machine overloaded".to_owned(),
        TimePaused { .. } => "time stands still".to_owned(),
        TimeResumed { .. } => "time goes on".to_owned(),
        MessageStepped { to, api, .. } => match event.broker {
            Some(from) => format!("step {from}→{to} {api}"),
            None => format!("step to {to} {api}"),
        },
        ReplicationFrozen { .. } => "replication frozen".to_owned(),
        ReplicationThawed { .. } => "replication goes on".to_owned(),
        BrokerRegistered { subject, .. } => format!("broker {subject} registered"),
        BrokerUnregistered { subject, .. } => format!("broker {subject} removed"),
        BrokerUnheard { subject, .. } => format!("broker {subject} given up"),
        BrokerFenced { subject, .. } => format!("broker {subject} fenced"),
        BrokerUnfenced { subject, .. } => format!("broker {subject} unfenced"),
        ShutdownBegan { subject, .. } => format!("broker {subject} stops"),
        ControllerChanged { from, epoch, .. } => {
            format!(
                "controller {} · epoch {epoch}",
                format_broker_change(*from, event.broker)
            )
        }
        LeaderElected {
            from, to, epoch, ..
        } => format!(
            "{place} leader {} · epoch {epoch}",
            format_broker_change(*from, *to)
        ),
        FirstProduceAcked { epoch, .. } => format!("{place} written · epoch {epoch}"),
        IsrChanged { from, to, .. } => format!("{place} ISR {}", format_isr_change(from, to)),
        ReassignmentBegan { .. } => format!("{place} moves"),
        ReassignmentEnded { .. } => format!("{place} has moved"),
        MorePartitionsChanged { count, .. } => format!("{count} more partitions changed"),
        LogTruncated { to, .. } => format!("{place} cut to {to}"),
        TopicCreated { .. } => format!("topic {place} created"),
        TopicDeleted { .. } => format!("topic {place} deleted"),
        PartitionsAdded { to, .. } => format!("{place} has {to} partitions"),
        ConfigChanged { key, .. } => format!("{place} {key}"),
        SegmentRolled { .. } => format!("{place} new segment"),
        SegmentsDeleted { cause, .. } if cause.starts_with("DeleteRecords") => {
            format!("{place} emptied")
        }
        SegmentsDeleted { .. } => format!("{place} retention"),
        LogCompacted { .. } => format!("{place} compacted"),
        LogRecovered { .. } => format!("{place} recovered"),
        LogDamaged { .. } => format!("{place} damaged"),
        GroupChanged {
            group,
            to,
            generation: ..0,
            ..
        } => format!("group {group} {to}"),
        GroupChanged {
            group,
            to,
            generation,
            ..
        } => format!("group {group} {to} · gen {generation}"),
        ProducerFenced {
            transactional_id, ..
        } => format!("{transactional_id} fenced"),
        TransactionAborted {
            transactional_id, ..
        } => format!("{transactional_id} aborted"),
        HangingAborted { .. } => format!("{place} hanging transaction aborted"),
        ReplicaRenewed { .. } => format!("{place} fetched again"),
        SnapshotWritten { .. } => format!("{who} wrote a snapshot"),
        SnapshotFetched { .. } => format!("{who} fetched a snapshot"),
        SnapshotDamaged { .. } => format!("{who} snapshot damaged"),
        StorageFailed { .. } => "writing failed".to_owned(),
        StorageHealed { .. } => "writing works again".to_owned(),
        ConnectionRefused { peer, .. } => format!("refused {peer}"),
        LimitReached { .. } => "limit reached".to_owned(),
    }
}

/// Formats an ISR change as `3→2`, or names which broker replaced which if the size is unchanged.
fn format_isr_change(from: &[BrokerId], to: &[BrokerId]) -> String {
    if from.len() != to.len() {
        return format!("{}→{}", from.len(), to.len());
    }
    let without = |all: &[BrokerId], others: &[BrokerId]| {
        let rest = all.iter().filter(|id| !others.contains(id));
        brokers_text(&rest.copied().collect::<Vec<_>>())
    };
    format!("has {} for {}", without(to, from), without(from, to))
}

/// Formats a change from one broker to another: `2→3`.
fn format_broker_change(from: Option<BrokerId>, to: Option<BrokerId>) -> String {
    let name = |id: Option<BrokerId>| id.map_or_else(|| "none".to_owned(), |id| id.to_string());
    if from == to || from.is_none() {
        name(to)
    } else {
        format!("{}→{}", name(from), name(to))
    }
}

fn nearest_tick(
    ticks: &[(f32, Arc<ClusterEvent>)],
    pointer: Pos2,
) -> Option<(f32, Arc<ClusterEvent>)> {
    ticks
        .iter()
        .filter(|(x, _)| (x - pointer.x).abs() <= HIT_RADIUS)
        .min_by(|a, b| (a.0 - pointer.x).abs().total_cmp(&(b.0 - pointer.x).abs()))
        .cloned()
}

fn handle_zoom(ui: &Ui, view: &mut ViewContext<'_>) {
    let scrolled = ui.input(|input| input.smooth_scroll_delta().y);
    if scrolled.abs() < 1.0 {
        return;
    }
    let span = &mut view.state.preferences.timeline_span_s;
    let factor = (-f64::from(scrolled) / 200.0).exp();
    *span = ((f64::from(*span) * factor).round() as u32).clamp(10, 3_600);
}
