//! The steps of a record's timeline in its inspector: in the producer, in replication, and until each group's fetch and commit.

use egui::{Align, Layout, Rect, RichText, Sense, Ui, vec2};
use klar_base::ids::Time;
use klar_diagnosis::deliveries::{event_text, state_name, unknown_text};
use klar_model::{
    ClusterSnapshot, DeliveryEventKind, DeliveryState, RecordDelivery, RecordDetail,
    RecordTimeline, UnknownDeliveryReason,
};
use klar_query::format;
use klar_query::record_timeline::{place_text, step_text, time_in_producer};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, radius, size, space};

use crate::context::ViewContext;

const BAR_HEIGHT: f32 = 6.0;
const NO_TIMES: &str = "klar has times only for recent records.";

struct TimingStep {
    name: &'static str,
    from: Time,
    to: Time,
}

impl TimingStep {
    fn between(name: &'static str, from: Option<Time>, to: Option<Time>) -> Option<TimingStep> {
        let (from, to) = (from?, to?.max(from?));
        Some(TimingStep { name, from, to })
    }

    fn length_us(&self) -> u64 {
        self.to.since_us(self.from)
    }
}

/// The steps whose times are known, and sentences about the rest.
#[derive(Default)]
struct TimingStage {
    steps: Vec<TimingStep>,
    notes: Vec<String>,
}

/// The stages of a timeline, which are drawn to one scale.
pub struct TimingChart<'a> {
    writing: TimingStage,
    groups: Vec<(&'a RecordDelivery, TimingStage)>,
}

impl<'a> TimingChart<'a> {
    pub fn new(
        snapshot: &ClusterSnapshot,
        record: &RecordDetail,
        timeline: &'a RecordTimeline,
        max_groups: usize,
    ) -> TimingChart<'a> {
        let groups = timeline.groups.iter().take(max_groups);
        let groups = groups.map(|group| (group, reading_stage(snapshot, timeline, group)));
        TimingChart {
            writing: writing_stage(snapshot, record, timeline),
            groups: groups.collect(),
        }
    }

    pub fn draw_writing(&self, ui: &mut Ui) {
        self.draw_steps(ui, &self.writing);
        widgets::small_wrapped(ui, &self.writing.notes.join(" "));
    }

    pub fn draw_groups(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        for (delivery, stage) in &self.groups {
            ui.add_space(space::XS);
            if widgets::name_link(ui, &delivery.group).clicked() {
                view.state.open_group(&delivery.group);
            }
            self.draw_steps(ui, stage);
            if !stage.notes.is_empty() {
                widgets::paragraph(ui, &stage.notes.join(" "));
            }
        }
    }

    fn draw_steps(&self, ui: &mut Ui, stage: &TimingStage) {
        let theme = ColorTheme::of(ui);
        let read = self.groups.iter().flat_map(|(_, stage)| &stage.steps);
        let all = self.writing.steps.iter().chain(read);
        let longest_us = all.clone().map(TimingStep::length_us).max();
        let start = all.clone().map(|step| step.from).min().unwrap_or(Time(0));
        let whole_us = all.map(|step| step.to.since_us(start)).fold(1, u64::max);

        for step in &stage.steps {
            let (font, time_color, fill) = if Some(step.length_us()) == longest_us {
                (theme::heading(), theme.text, theme.accent)
            } else {
                (theme::body(), theme.muted, theme.muted)
            };
            ui.horizontal(|ui| {
                ui.label(RichText::new(step.name).font(font).color(theme.text));
                ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                    let time = RichText::new(step_text(step.length_us()));
                    ui.label(time.font(theme::mono()).color(time_color));
                });
            });

            let wanted = vec2(ui.available_width(), BAR_HEIGHT);
            let (track, _) = ui.allocate_exact_size(wanted, Sense::hover());
            let scale = (track.width() - size::DOT) / whole_us as f32;
            let x = |time: Time| track.left() + time.since_us(start) as f32 * scale;
            let bar = Rect::from_x_y_ranges(x(step.from)..=x(step.to) + size::DOT, track.y_range());
            ui.painter().rect_filled(track, radius::SMALL, theme.line);
            ui.painter().rect_filled(bar, radius::SMALL, fill);
        }
    }
}

fn writing_stage(
    snapshot: &ClusterSnapshot,
    record: &RecordDetail,
    timeline: &RecordTimeline,
) -> TimingStage {
    let mut stage = TimingStage::default();
    let Some(to) = timeline.appended else {
        stage.notes.push(NO_TIMES.to_owned());
        return stage;
    };

    let in_producer = match time_in_producer(snapshot, record.timestamp_ms, to) {
        _ if record.batch.log_append_time => Err("the broker has replaced the timestamp"),
        in_producer => in_producer,
    };
    stage.notes.push(match in_producer {
        Ok(us) => {
            let (name, from) = ("In the producer ≈", Time(to.0.saturating_sub_unsigned(us)));
            stage.steps.push(TimingStep { name, from, to });
            "The first step compares the record's timestamp with its arrival.".to_owned()
        }
        Err(why) => format!("The time in the producer is unknown: {why}."),
    });

    match TimingStep::between("In replication", timeline.appended, timeline.replicated) {
        Some(step) => stage.steps.push(step),
        None => {
            let log = snapshot.partition(&timeline.topic, timeline.partition);
            let is_pending = log.is_some_and(|log| timeline.offset >= log.high_watermark);
            let note = if is_pending {
                "It is not replicated yet."
            } else {
                "The time in replication is unknown."
            };
            stage.notes.push(note.to_owned());
        }
    }
    stage
}

fn reading_stage(
    snapshot: &ClusterSnapshot,
    timeline: &RecordTimeline,
    group: &RecordDelivery,
) -> TimingStage {
    let readable = timeline.replicated.or(timeline.appended);
    let steps = [
        TimingStep::between("Waited for a fetch", readable, group.fetched),
        TimingStep::between("Until the commit", group.fetched, group.committed),
    ];
    let is_complete = steps.iter().all(Option::is_some);

    let state = format::capitalized(state_name(group.state));
    let note = match group.state {
        DeliveryState::Committed => (!is_complete).then(|| format!("{state}.")),
        DeliveryState::Fetched => Some(format!("{state}, but not committed.")),
        DeliveryState::Waiting => {
            let place = place_text(snapshot, timeline, group);
            Some(format!("{state}: {place}."))
        }
        DeliveryState::Skipped(_) => {
            let cause = skip_sentence(snapshot, timeline, &group.group);
            Some(format!("{state}. {}", cause.unwrap_or_default()))
        }
        DeliveryState::Unknown => {
            let reason = group.unknown_reason;
            let reason = unknown_text(reason.unwrap_or(UnknownDeliveryReason::NotObserved));
            Some(format!("{state}: {reason}."))
        }
    };
    let again = group
        .is_fetched_again
        .then(|| "It was fetched again.".to_owned());

    TimingStage {
        steps: steps.into_iter().flatten().collect(),
        notes: note.into_iter().chain(again).collect(),
    }
}

fn skip_sentence(
    snapshot: &ClusterSnapshot,
    timeline: &RecordTimeline,
    group: &str,
) -> Option<String> {
    let partition = (snapshot.deliveries).partition(group, &timeline.topic, timeline.partition)?;
    let event = partition.events.iter().rfind(|event| {
        matches!(event.kind, DeliveryEventKind::Skipped(_))
            && event.offsets.contains(&timeline.offset)
    })?;
    Some(event_text(partition, event))
}
