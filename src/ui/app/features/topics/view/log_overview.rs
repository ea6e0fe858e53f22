//! The whole log: one bar per partition, all to one scale, with a group's deliveries and the newest records.
//!
//! Bars begin at the log start. Deleted offsets are a stub of fixed width before it, because they may outnumber the
//! others by far. Only the visible rows are drawn, and only their records are requested.

use egui::{
    Align, CursorIcon, Pos2, Rangef, Rect, Response, Role, Sense, Shape, Ui, UiBuilder, WidgetInfo,
    pos2, vec2,
};
use klar_base::ids::{Offset, PartitionIndex};
use klar_diagnosis::deliveries::counts_text;
use klar_model::{LaneFocus, PartitionSnapshot, TransactionOutcome};
use klar_query::format::signed;
use klar_query::record_count::with_record_noun;
use klar_widgets::input::focus_group::FocusGroup;
use klar_widgets::lane::shapes::{ColorRole, LaneQuad, QuadStyle};
use klar_widgets::lane::{LaneHit, cells, paint};
use klar_widgets::marks::{self, FlagLabel, FlagStyle};
use klar_widgets::theme::{self, ColorTheme, log as measure, radius, size, space};
use klar_widgets::{ScrollingRows, fewer_phrases};

use super::log_deliveries;
use super::log_facts::{GroupPosition, LogFacts, offsets_in_log};
use super::log_flags::{self, PaintedFlag};
use super::log_summary::{draw_lag, draw_name, group_link, line_at, paint_fitting};
use super::log_tooltip;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// At least this many of a partition's newest offsets are requested. They are also the sample of its keys.
const SAMPLED_OFFSETS: i64 = 64;
/// A request reaches past the log end, so that new records are already in the next snapshot.
const REQUESTED_OFFSETS: u32 = 256;

/// Where the user has zoomed in.
pub struct ZoomTarget {
    pub partition: PartitionIndex,
    /// `None` is the log end.
    pub offset: Option<Offset>,
}

/// The columns and the scale that all rows share.
pub struct LogOverview<'a> {
    facts: &'a LogFacts<'a>,
    rect: Rect,
    /// Empty unless some partition has deleted offsets.
    deleted: Rangef,
    bars: Rangef,
    newest: Rangef,
    lag: Rangef,
    points_per_offset: f64,
    row_height: f32,
    /// Whether the rows overflow, so that the mouse wheel scrolls them instead of zooming.
    pub scrolls: bool,
}

impl<'a> LogOverview<'a> {
    pub fn new(facts: &'a LogFacts<'a>, rect: Rect) -> LogOverview<'a> {
        let partitions = &facts.topic.partitions;
        let fitting = (rect.height() - measure::COLUMN_TITLES) / partitions.len().max(1) as f32;
        let scrolls = fitting < measure::ROW_MIN;

        let right = rect.right() - if scrolls { space::L } else { space::S };
        let lag_width = facts
            .group
            .map_or(0.0, |_| measure::numbers_width(rect.width()));
        let lag = Rangef::new(right - lag_width, right);
        let newest = Rangef::new(lag.min - rect.width() * measure::NEWEST_SHARE, lag.min);
        let left = rect.left() + measure::NAME;
        let has_deleted = partitions.iter().any(|partition| partition.log_start.0 > 0);
        let deleted = Rangef::new(
            left,
            left + if has_deleted { measure::DELETED } else { 0.0 },
        );
        let bars = Rangef::new(deleted.max, (newest.min - space::L).max(deleted.max + 1.0));

        let longest = partitions.iter().filter_map(offsets_in_log).max();
        LogOverview {
            facts,
            rect,
            deleted,
            bars,
            newest,
            lag,
            points_per_offset: f64::from(bars.span()) / longest.unwrap_or(0).max(1) as f64,
            row_height: fitting.floor().clamp(measure::ROW_MIN, measure::ROW_MAX),
            scrolls,
        }
    }

    /// Draws the column titles and the visible rows, after scrolling to the row `reveal`.
    pub fn draw(
        &self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        reveal: Option<usize>,
    ) -> Option<ZoomTarget> {
        let topic = self.facts.topic;
        let (titles, body) = self
            .rect
            .split_top_bottom_at_y(self.rect.top() + measure::COLUMN_TITLES);
        self.draw_titles(ui, titles);

        let rows = ScrollingRows {
            id: ui.scope_id().with(("whole log", &topic.name)),
            row_height: self.row_height,
            count: topic.partitions.len(),
            height: body.height().max(0.0),
            reveal,
        };
        let mut sampled = Vec::from_iter(self.facts.skew.map(|skew| skew.largest));
        let mut target = None;
        rows.show(
            &mut ui.new_child(UiBuilder::new().max_rect(body)),
            |ui, row| {
                sampled.push(topic.partitions[row].index);
                target = self.draw_row(ui, view, row).or(target.take());
            },
        );

        sampled.sort();
        sampled.dedup();
        let ranges = sampled.into_iter().filter_map(|index| {
            let partition = topic.partition(index)?;
            offsets_in_log(partition)?;
            let from = Offset((partition.log_end.0 / SAMPLED_OFFSETS - 1) * SAMPLED_OFFSETS);
            Some((index, from.max(partition.log_start), REQUESTED_OFFSETS))
        });
        view.focus.lanes.push(LaneFocus {
            topic: topic.name.clone(),
            ranges: ranges.collect(),
        });
        target
    }

    fn draw_titles(&self, ui: &Ui, rect: Rect) {
        let theme = ColorTheme::of(ui);
        let title = |column: Rangef, align, wordings: &[&str]| {
            let wordings: Vec<String> = wordings.iter().map(|text| (*text).to_owned()).collect();
            let place = line_at(column, rect.center().y - space::XS);
            paint_fitting(ui, place, align, &wordings, theme::small(), theme.muted);
        };

        let wordings = [
            "the whole log, all partitions to one scale",
            "the whole log",
        ];
        title(
            Rangef::new(self.deleted.min, self.bars.max),
            Align::Min,
            &wordings,
        );
        title(self.newest, Align::Min, &["newest records", "newest"]);
        if let Some(group) = self.facts.group {
            title(self.lag, Align::Max, &[group.name()]);
        }
        ui.painter()
            .hline(rect.x_range(), rect.bottom() - space::XS, theme.hairline());
    }

    fn draw_row(&self, ui: &mut Ui, view: &mut ViewContext<'_>, row: usize) -> Option<ZoomTarget> {
        let (topic, theme) = (self.facts.topic, ColorTheme::of(ui));
        let partition = &topic.partitions[row];
        let (_, rect) = ui.allocate_space(vec2(ui.available_width(), self.row_height));
        let response = ui.interact(rect, ui.scope_id().with(("row", row)), Sense::click());
        let name = format!("Partition {} of {}", partition.index, topic.name);
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));

        let item = SelectedItem::Partition(topic.name.clone(), partition.index);
        if view.state.location.selection == item {
            ui.painter().rect_filled(rect, radius::CONTROL, theme.hover);
        }

        // A low row has no space above its bar for the flag's number.
        let above = if self.has_flag_numbers() {
            measure::FLAG
        } else {
            space::XS
        };
        let height = (rect.height() - above - measure::LINE - space::S).min(measure::BAR);
        let top = (rect.center().y + (above - height - measure::LINE - space::XS) / 2.0).round();
        let end = self.x_of(partition, partition.log_end);
        let bar = Rect::from_x_y_ranges(self.bars.min..=end, top..=top + height);
        let two_lines = |across: Rangef| {
            let middle = bar.center().y.max(rect.top() + measure::LINE + space::XS);
            [-0.5, 0.5]
                .map(|side| line_at(across, middle + side * (measure::LINE + size::LINE_STRONG)))
        };

        let position = self.facts.position(partition);
        let name_column = Rangef::new(rect.left() + space::S, self.deleted.min - space::XS);
        draw_name(ui, self.facts, partition, two_lines(name_column));
        self.draw_bar(ui, view, partition, position.as_ref(), bar);
        self.draw_caption(ui, view, row, position.as_ref(), bar);
        let record = self.draw_newest(ui, view, partition, bar.y_range(), response.hover_pos());
        if let Some(position) = &position {
            self.draw_flag(ui, view, partition, position, bar);
            draw_lag(ui, view, partition, position, two_lines(self.lag));
        }

        if response.clicked() {
            let record = record
                .map(|offset| SelectedItem::Record(topic.name.clone(), partition.index, offset));
            view.state.select(record.unwrap_or(item));
        }
        let response = response.on_hover_ui_at_pointer(|ui| {
            let lane = self.facts.snapshot.lane(&topic.name, partition.index);
            let hit = LaneHit {
                partition: partition.index,
                offset: record,
                segment: false,
            };
            let keys = &view.state.key_palette;
            log_tooltip::draw(ui, topic, partition, lane, hit, record, keys);
            if let (None, Some(text)) = (record, position.as_ref().and_then(deliveries_text)) {
                klar_widgets::paragraph(ui, &text);
            }
        });
        self.zoom_target(ui, &response, partition)
    }

    fn zoom_target(
        &self,
        ui: &Ui,
        row: &Response,
        partition: &PartitionSnapshot,
    ) -> Option<ZoomTarget> {
        let pointer = ui
            .ctx()
            .pointer_hover_pos()
            .filter(|_| row.contains_pointer())?;
        let (scroll, pinch) = ui.input(|input| (input.smooth_scroll_delta().y, input.zoom_delta()));
        let zooms_in = pinch > 1.0 || row.double_clicked() || (scroll > 0.0 && !self.scrolls);

        let offset = self.offset_at(partition, pointer.x);
        zooms_in.then(|| ZoomTarget {
            partition: partition.index,
            offset: (partition.log_start..partition.log_end)
                .contains(&offset)
                .then_some(offset),
        })
    }

    fn offset_at(&self, partition: &PartitionSnapshot, x: f32) -> Offset {
        let offsets = f64::from(x - self.bars.min) / self.points_per_offset;
        Offset(partition.log_start.0.saturating_add(offsets.floor() as i64))
    }

    fn has_flag_numbers(&self) -> bool {
        self.facts.group.is_some() && self.row_height >= measure::ROW_WITH_FLAG
    }

    /// Where an offset is drawn. One outside the log is at the bar's nearer end.
    fn x_of(&self, partition: &PartitionSnapshot, offset: Offset) -> f32 {
        let offsets = (offset.min(partition.log_end) - partition.log_start).max(0);
        self.bars.min + (offsets as f64 * self.points_per_offset) as f32
    }

    fn draw_bar(
        &self,
        ui: &Ui,
        view: &ViewContext<'_>,
        partition: &PartitionSnapshot,
        position: Option<&GroupPosition<'_>>,
        bar: Rect,
    ) {
        // A few records stay visible beside millions.
        let part = |from: Offset, to: Offset| {
            let left = self.x_of(partition, from);
            let right = self.x_of(partition, to).max(left + measure::PART_MIN);
            (from < to).then(|| Rect::from_x_y_ranges(left..=right, bar.y_range()))
        };
        let (start, committed) = (partition.log_start, partition.high_watermark);
        log_deliveries::paint_log(ui, position, committed, |from, to| {
            part(from.max(start), to)
        });

        let mut quads = Vec::new();
        let mut add = |rect: Option<Rect>, color_role, style| {
            quads.extend(rect.map(|rect| LaneQuad {
                rect,
                color_role,
                style,
            }));
        };
        add(
            part(committed.max(start), partition.log_end),
            ColorRole::Waiting,
            QuadStyle::Hatched,
        );
        let unstable =
            part(partition.last_stable, committed).filter(|_| has_open_transaction(partition));
        let open = ColorRole::Outcome(TransactionOutcome::Open);
        add(
            unstable.map(|rect| rect.expand(size::LINE_STRONG)),
            open,
            QuadStyle::Dashed,
        );
        for lost in view.state.fault_cards.lost_in_topic(&self.facts.topic.name) {
            let rect = part(lost.from, lost.below).filter(|_| lost.partition == partition.index);
            add(rect, ColorRole::Lost, QuadStyle::Hatched);
        }

        let stub = Rect::from_x_y_ranges(
            self.deleted.min..=self.deleted.max - space::XS,
            bar.y_range(),
        );
        let stub = (start.0 > 0).then_some(stub);
        if position.is_some_and(|position| !position.deleted_unread.is_zero()) {
            add(stub, ColorRole::Lost, QuadStyle::Hatched);
        } else {
            add(stub, ColorRole::Waiting, QuadStyle::Dashed);
        }
        paint_quads(ui, &quads);

        if (start..partition.log_end).contains(&committed) {
            let x = self.x_of(partition, committed).round();
            marks::paint_high_watermark_within(ui, x, bar.y_range().expand(size::LINE_STRONG));
        }
    }

    /// Draws the line below a bar: the count and the rate, and what is missing from the log.
    fn draw_caption(
        &self,
        ui: &Ui,
        view: &ViewContext<'_>,
        row: usize,
        position: Option<&GroupPosition<'_>>,
        bar: Rect,
    ) {
        let (topic, theme) = (self.facts.topic, ColorTheme::of(ui));
        let partition = &topic.partitions[row];
        let mut phrases = vec![match self.facts.records(partition) {
            None => "offsets not reported".to_owned(),
            Some(records) if records.is_zero() => "no records".to_owned(),
            Some(records) => with_record_noun(&self.facts.count_text(records)),
        }];
        phrases.extend(self.facts.rate_text(row));
        if partition.log_start.0 > 0 {
            phrases.push(format!(
                "offsets below {} deleted",
                signed(partition.log_start.0)
            ));
        }
        let mut caption = phrases.join(" · ");

        let has_marks = partition.log_end.0 > 0;
        let middle = if has_marks {
            bar.bottom() + space::XS + measure::LINE / 2.0
        } else {
            bar.center().y
        };
        let mut place = line_at(self.deleted.min..=self.newest.max, middle);
        let mut wordings = fewer_phrases(&caption);
        let notes = log_deliveries::notes(view, theme, self.facts, partition, position);
        if !notes.is_empty() && place.width() < measure::FULL_CAPTION {
            wordings = phrases[..1].to_vec();
        }
        place.min.x += space::S
            + paint_fitting(
                ui,
                place,
                Align::Min,
                &wordings,
                theme::small(),
                theme.muted,
            );
        for (nth, (wordings, color)) in notes.into_iter().enumerate() {
            if nth == 0 || place.width() >= measure::NAME {
                let font = theme::small_heading();
                place.min.x +=
                    space::S + paint_fitting(ui, place, Align::Min, &wordings, font, color);
            }
            caption = format!("{caption} · {}", wordings[0]);
        }
        if let Some(text) = position.and_then(deliveries_text) {
            caption = format!("{caption} · {text}");
        }

        let response = ui.interact(bar, ui.scope_id().with(("bar", row)), Sense::hover());
        response.widget_info(|| {
            WidgetInfo::labeled(
                Role::Image,
                true,
                format!("Log of partition {}: {caption}", partition.index),
            )
        });
    }

    fn draw_flag(
        &self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        partition: &PartitionSnapshot,
        position: &GroupPosition<'_>,
        bar: Rect,
    ) {
        let Some(committed) = position.offset.filter(|_| partition.log_end.0 > 0) else {
            return;
        };
        let (group, index) = (position.group, partition.index);
        let (offset, style) = match log_flags::move_of(view, group, partition) {
            Some(moving) => (moving.target, FlagStyle::Moving),
            None => (committed, FlagStyle::Chosen),
        };
        let x = if offset < partition.log_start {
            self.deleted.min
        } else {
            self.x_of(partition, offset).round()
        };

        let handle = if self.has_flag_numbers() {
            // The column's title already names the group.
            let label = FlagLabel::new(ui, "", &signed(offset.0), style, measure::NAME);
            let size = vec2(label.width(), measure::FLAG - size::LINE_STRONG);
            let rect = Rect::from_min_size(pos2(x, bar.top() - measure::FLAG), size);
            marks::paint_flag_pole(
                ui,
                x,
                Rangef::new(rect.top(), bar.bottom() + size::LINE_STRONG),
                style,
            );
            label.paint(ui, rect);
            rect
        } else {
            marks::paint_bare_flag(ui, x, bar.y_range().expand(space::XS), style)
        };

        let unread = bar
            .with_min_x(x)
            .with_max_x(bar.right().max(x + size::LINE_STRONG));
        let unread_name = format!("What {group} has yet to commit in partition {index}");
        group_link(ui, view, unread, ("unread", index.0), group, &unread_name);

        let flag = PaintedFlag {
            topic: &self.facts.topic.name,
            log: partition,
            group,
            offset,
            pole_x: x,
            handle,
            has_offset: self.has_flag_numbers(),
        };
        // A pole stands between two records, so it goes to the nearer edge of one.
        let half_record = self.points_per_offset as f32 / 2.0;
        let focus_group = FocusGroup::begin(ui);
        flag.interact(ui, view, &|x| self.offset_at(partition, x + half_record));
        focus_group.end(ui);
    }

    /// Draws the newest records as cells, and returns the one under the pointer.
    fn draw_newest(
        &self,
        ui: &Ui,
        view: &ViewContext<'_>,
        partition: &PartitionSnapshot,
        y_range: Rangef,
        pointer: Option<Pos2>,
    ) -> Option<Offset> {
        let lane = self
            .facts
            .snapshot
            .lane(&self.facts.topic.name, partition.index)?;
        let metrics = paint::metrics(ui.ctx().pixels_per_point());
        let pitch = (self.newest.span() / measure::NEWEST_CELLS as f32).floor();
        let end = lane
            .cells
            .partition_point(|cell| cell.offset < partition.log_end);
        let newest = &lane.cells[end.saturating_sub(measure::NEWEST_CELLS)..end];

        let (mut quads, mut hovered) = (Vec::new(), None);
        for (nth, cell) in newest.iter().enumerate() {
            let left = self.newest.min.round() + pitch * nth as f32;
            let rect = Rect::from_x_y_ranges(left..=left + pitch - measure::CELL_GAP, y_range);
            let is_committed = cell.offset < partition.high_watermark;
            quads.push(LaneQuad {
                rect,
                color_role: cells::cell_color_role(
                    &view.state.key_palette,
                    lane,
                    cell,
                    is_committed,
                ),
                style: cells::cell_style(cell.kind, rect.width(), &metrics),
            });

            if matches!(&view.state.location.selection, SelectedItem::Record(topic, index, offset)
                if (topic, *index, *offset) == (&lane.topic, lane.partition, cell.offset))
            {
                quads.push(LaneQuad {
                    rect: rect.expand(measure::CELL_GAP),
                    color_role: ColorRole::Selected,
                    style: QuadStyle::Outline,
                });
            }
            if pointer.is_some_and(|at| rect.contains(at)) {
                ui.ctx().set_cursor_icon(CursorIcon::PointingHand);
                hovered = Some(cell.offset);
            }
        }
        paint_quads(ui, &quads);
        hovered
    }
}

fn deliveries_text(position: &GroupPosition<'_>) -> Option<String> {
    let known = position.deliveries?;
    Some(format!(
        "{}: {}",
        position.group,
        counts_text(known.counts(), known.is_exact)
    ))
}

pub fn has_open_transaction(partition: &PartitionSnapshot) -> bool {
    (Offset(0)..partition.high_watermark).contains(&partition.last_stable)
}

pub fn paint_quads(ui: &Ui, quads: &[LaneQuad]) {
    let metrics = paint::metrics(ui.ctx().pixels_per_point());
    ui.painter().add(Shape::mesh(paint::mesh(
        quads,
        &metrics,
        ColorTheme::of(ui),
    )));
}
