//! A partition's records with their offsets, and the request that brings them into the next snapshots.

use egui::{Align2, Rect, Stroke, StrokeKind, Ui};
use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::PartitionAvailability;
use klar_model::{Isolation, LaneFocus, RecordLane};
use klar_query::format;
use klar_query::isolation::{ConsumingGroup, IsolationFilter, consuming_groups};
use klar_query::key_colours::KeyShade;
use klar_query::reported::has_offsets;
use klar_widgets as widgets;
use klar_widgets::panels::draw_text;
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, ColorTheme, cluster, overview as measure, radius, size, space};

use super::flag::{GroupFlag, StripGeometry, draw_other_flags};
use super::slots::{LogSlot, LogSlots, MIN_SLOTS};
use super::state::{MovingFlag, OverviewState};
use super::traffic::{PartitionTraffic, TopicTraffic};
use crate::components::stage_parts::{REQUESTED_BEFORE_END, draw_record, previewed_range};
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const MAX_FLAGS: usize = 5;

/// Draws the rows of one frame, all with cards of the same width.
pub struct RecordStrips<'a> {
    traffic: &'a TopicTraffic<'a>,
    other_groups: Vec<ConsumingGroup<'a>>,
    sent: Option<(PartitionIndex, Offset)>,
    /// Its row takes it from here, so the move ends if that row is no longer drawn.
    moving_flag: Option<MovingFlag>,
    key_width: f32,
    offset_width: f32,
    requested: Vec<(PartitionIndex, Offset, u32)>,
}

impl<'a> RecordStrips<'a> {
    pub fn new<'v: 'a>(
        view: &mut ViewContext<'v>,
        traffic: &'a TopicTraffic<'a>,
        sent: Option<(PartitionIndex, Offset)>,
    ) -> RecordStrips<'a> {
        let mut other_groups = consuming_groups(view.snapshot, &traffic.topic.name, MAX_FLAGS);
        other_groups.retain(|other| {
            traffic
                .group
                .is_none_or(|shown| shown.name() != other.group)
        });

        let keys = traffic.partitions.iter().flat_map(|row| &row.keys);
        let key_chars = keys.map(|key| key.name.chars().count()).max().unwrap_or(0);
        let ends = traffic.partitions.iter().map(|row| row.partition.log_end.0);
        let offset_chars = format::signed(ends.max().unwrap_or(0)).len();
        RecordStrips {
            traffic,
            other_groups,
            sent,
            moving_flag: OverviewState::of(view).moving_flag.take(),
            key_width: key_chars as f32 * cluster::RECORD_CHAR + space::S,
            offset_width: offset_chars as f32 * cluster::RECORD_CHAR + space::XS,
            requested: Vec::new(),
        }
    }

    /// Requests the records of the rows that were drawn.
    pub fn finish(self, view: &mut ViewContext<'_>) {
        view.focus.lanes.push(LaneFocus {
            topic: self.traffic.topic.name.clone(),
            ranges: self.requested,
        });
    }

    pub fn draw(
        &mut self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        row: &PartitionTraffic<'_>,
        area: Rect,
    ) {
        let log = row.partition;
        if !has_offsets(log) || log.log_end.0 <= 0 {
            let is_known = has_offsets(log) && log.log_end.0 == 0;
            let text = if is_known {
                "No records yet"
            } else {
                "Its offsets are unknown"
            };
            let style = (theme::small(), ColorTheme::of(ui).muted);
            draw_text(
                ui,
                area.left_center(),
                Align2::LEFT_CENTER,
                text,
                style,
                area.width(),
            );
            self.requested.push(previewed_range(log.index, 0));
            return;
        }

        let moving = self
            .moving_flag
            .take_if(|moving| moving.partition == log.index);
        let flag = GroupFlag::of(self.traffic, log, moving);
        let strip = self.lay_out(row, flag.as_ref(), area);

        // A remote cluster is asked for one range of each partition, so there the records at a distant flag stay blank.
        let newest = previewed_range(log.index, log.log_end.0 - REQUESTED_BEFORE_END);
        self.requested.push(newest);
        if flag.is_some() && strip.slots.first < newest.1.0 && !view.profile().is_polled {
            self.requested
                .push(previewed_range(log.index, strip.slots.first));
        }

        let lanes = view.snapshot.lanes.iter().map(|lane| &**lane);
        let lanes = lanes
            .filter(|lane| lane.partition == log.index && lane.topic == self.traffic.topic.name);
        let lanes = Vec::from_iter(lanes);
        for (index, slot) in strip.slots.slots.iter().enumerate() {
            let rect = strip.slot_rect(index);
            match slot {
                LogSlot::Start(start) => {
                    // A bare number would read as a record's offset.
                    let start = format::signed(*start);
                    let shorter = [format!("from {start}"), "start".to_owned()];
                    draw_slot_text(ui, rect, ["starts at", &start], &shorter);
                }
                LogSlot::Fold(fold) => {
                    let count = format::signed(fold.end - fold.start);
                    draw_slot_text(ui, rect, [&count, "more"], std::slice::from_ref(&count));
                }
                LogSlot::Record(offset) => {
                    let card = card_at(view, row, &lanes, Offset(*offset));
                    self.draw_card(ui, view, row, (Offset(*offset), card), rect, &strip);
                }
            }
        }

        let label = flag.map(|flag| flag.draw(ui, view, &strip));
        draw_other_flags(
            ui,
            view,
            &self.other_groups,
            (&self.traffic.topic.name, log.index),
            &strip,
            label,
        );
    }

    fn lay_out(
        &self,
        row: &PartitionTraffic<'_>,
        flag: Option<&GroupFlag<'_>>,
        area: Rect,
    ) -> StripGeometry {
        let [lowest, highest] = measure::RECORD_HEIGHT;
        let has_offset_line = area.height() >= lowest + measure::OFFSET_LINE;
        let has_flag_line = area.height() >= lowest + measure::OFFSET_LINE + measure::FLAG_LINE;
        let below = measure::OFFSET_LINE * f32::from(has_offset_line)
            + measure::FLAG_LINE * f32::from(has_flag_line);
        let height = (area.height() - below).min(highest);
        let top = (area.center().y - (height + below) / 2.0).round();

        let [narrowest, widest] = measure::RECORD_WIDTH;
        let width = if has_offset_line {
            let width = self.key_width.max(height * cluster::RECORD_ASPECT);
            width.clamp(narrowest, widest).max(self.offset_width)
        } else {
            (self.offset_width + self.key_width.min(narrowest)).max(narrowest)
        };
        let capacity = ((area.width() + space::XS) / (width + space::XS)) as usize;
        let capacity = capacity.clamp(MIN_SLOTS, REQUESTED_BEFORE_END as usize);

        let log = row.partition.log_start.0..row.partition.log_end.0;
        let lane = row.lane.filter(|lane| !lane.cells.is_empty());
        let known_end = match row.availability {
            // Its records come from a follower, which may be far behind the dead leader and cannot catch up.
            PartitionAvailability::Offline => log.end,
            _ => lane.map_or(log.end, |lane| lane.to.0),
        };
        let slots = flag.and_then(GroupFlag::gripped_slots).unwrap_or_else(|| {
            LogSlots::new(log, known_end, flag.map(|flag| flag.offset().0), capacity)
        });
        StripGeometry {
            slots,
            cards: area.with_min_y(top).with_max_y(top + height),
            pitch: ((area.width() + space::XS) / capacity as f32)
                .floor()
                .max(space::S),
            has_offset_line,
            has_flag_line,
        }
    }

    fn draw_card(
        &self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        row: &PartitionTraffic<'_>,
        (offset, mut card): (Offset, RecordCard),
        rect: Rect,
        strip: &StripGeometry,
    ) {
        let theme = ColorTheme::of(ui);
        let index = row.partition.index;
        let is_repeated = row
            .repeated
            .as_ref()
            .is_some_and(|repeated| repeated.offsets.contains(&offset));
        let mark = if self.sent == Some((index, offset)) {
            Some(theme.accent)
        } else {
            is_repeated.then_some(theme.warning)
        };

        let number = format::signed(offset.0);
        if strip.has_offset_line {
            let ink = mark.unwrap_or(theme.muted);
            let galley = widgets::elided(ui, &number, theme::mono_small(), ink, rect.width());
            let place = Align2::CENTER_TOP.anchor_size(rect.center_bottom(), galley.size());
            ui.painter().galley(place.min.round(), galley, ink);
        } else {
            card.key = format!("{number} {}", card.key);
        }

        let topic = &self.traffic.topic.name;
        let place = format!("Partition {index}");
        if draw_record(
            ui,
            rect,
            &card,
            (topic, index, offset),
            &place,
            &view.state.location.selection,
        ) {
            view.state
                .select(SelectedItem::Record(topic.clone(), index, offset));
        }
        if let Some(color) = mark {
            let stroke = Stroke::new(size::LINE_STRONG, color);
            ui.painter().rect_stroke(
                rect.expand(size::LINE),
                radius::CONTROL,
                stroke,
                StrokeKind::Outside,
            );
        }
    }
}

/// The card for an offset. It is blank while no lane has that offset.
fn card_at(
    view: &ViewContext<'_>,
    row: &PartitionTraffic<'_>,
    lanes: &[&RecordLane],
    offset: Offset,
) -> RecordCard {
    let without_record = |text: &str, style| RecordCard {
        key: text.to_owned(),
        value: String::new(),
        shade: KeyShade::Null,
        style,
    };
    let Some(lane) = lanes
        .iter()
        .find(|lane| (lane.from..lane.to).contains(&offset))
    else {
        return without_record("", CardStyle::Faded);
    };
    let Ok(index) = lane.cells.binary_search_by_key(&offset, |cell| cell.offset) else {
        return without_record("gap", CardStyle::Hollow);
    };

    let mut card = RecordCard::of_cell(lane, &lane.cells[index], &view.state.key_palette);
    let filter = IsolationFilter::new(row.partition, Some(lane), Isolation::ReadCommitted);
    if offset >= row.partition.high_watermark || row.availability == PartitionAvailability::Offline
    {
        card.with_style(CardStyle::Faded)
    } else if filter.is_aborted(offset) {
        "aborted".clone_into(&mut card.value);
        card.with_style(CardStyle::Hollow)
    } else if filter.hides(offset) {
        card.with_style(CardStyle::Hollow)
    } else {
        card
    }
}

/// Draws two words in a slot, on one line or two. If neither fits, it takes the first of `shorter` that does.
fn draw_slot_text(ui: &Ui, rect: Rect, words: [&str; 2], shorter: &[String]) {
    let style = (theme::small(), ColorTheme::of(ui).muted);
    let mut variants = vec![words.join(" ")];
    variants.extend_from_slice(shorter);
    let line = widgets::first_that_fits(ui, &variants, style.0.clone(), style.1, rect.width());
    if line.text() == variants[0] || rect.height() < 2.0 * measure::OFFSET_LINE {
        draw_text(
            ui,
            rect.center(),
            Align2::CENTER_CENTER,
            line.text(),
            style,
            rect.width(),
        );
        return;
    }

    for (word, align) in words
        .into_iter()
        .zip([Align2::CENTER_BOTTOM, Align2::CENTER_TOP])
    {
        draw_text(ui, rect.center(), align, word, style.clone(), rect.width());
    }
}
