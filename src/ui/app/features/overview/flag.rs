//! The groups' flags on a partition. The shown group's flag seeks when it is dragged, or moved with the arrow keys.

use egui::{
    CursorIcon, EventFilter, Key, Modifiers, Rect, Response, Role, Sense, Shape, Stroke, Ui,
    WidgetInfo, pos2, vec2,
};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{PartitionSnapshot, RecordAddress};
use klar_query::any_group::AnyGroup;
use klar_query::format;
use klar_query::isolation::ConsumingGroup;
use klar_widgets as widgets;
use klar_widgets::health::health_colour;
use klar_widgets::theme::{self, ColorTheme, overview as measure, radius, size, space};

use super::actions::seek_partition;
use super::slots::LogSlots;
use super::state::{FlagGrip, MovingFlag, OverviewState, show_group};
use super::traffic::TopicTraffic;
use crate::context::ViewContext;

/// Where a row's slots are.
pub struct StripGeometry {
    pub slots: LogSlots,
    pub cards: Rect,
    pub pitch: f32,
    pub has_offset_line: bool,
    pub has_flag_line: bool,
}

impl StripGeometry {
    pub fn slot_rect(&self, index: usize) -> Rect {
        let left = self.cards.left() + self.pitch * index as f32;
        self.cards
            .with_min_x(left)
            .with_max_x(left + self.pitch - space::XS)
    }

    /// A pole stands in the gap before its record.
    fn pole_x(&self, offset: Offset) -> f32 {
        (self.cards.left() + self.pitch * self.slots.position_of(offset.0) - space::XS / 2.0)
            .round()
    }

    fn offset_at(&self, x: f32) -> Offset {
        Offset(
            self.slots
                .offset_at((x - self.cards.left() + space::XS / 2.0) / self.pitch),
        )
    }

    /// The place of a label: right of its pole if it fits there, and otherwise left of it.
    fn label_rect(&self, x: f32, width: f32) -> Rect {
        let left = if x + width <= self.cards.right() {
            x
        } else {
            (x - width).max(self.cards.left())
        };
        self.label_from(left, width)
    }

    fn label_from(&self, left: f32, width: f32) -> Rect {
        let top = self.cards.bottom() + measure::OFFSET_LINE;
        Rect::from_min_size(
            pos2(left, top),
            vec2(width, measure::FLAG_LINE - size::LINE),
        )
    }
}

/// A flag's label in a row.
pub struct FlagLabel {
    /// `None` for an offset before the row.
    offset: Option<Offset>,
    rect: Rect,
}

/// The shown group's committed offset in one partition.
pub struct GroupFlag<'a> {
    traffic: &'a TopicTraffic<'a>,
    group: &'a str,
    log: &'a PartitionSnapshot,
    committed: Offset,
    moving: Option<MovingFlag>,
}

impl<'a> GroupFlag<'a> {
    pub fn of(
        traffic: &'a TopicTraffic<'a>,
        log: &'a PartitionSnapshot,
        moving: Option<MovingFlag>,
    ) -> Option<GroupFlag<'a>> {
        let topic = &traffic.topic.name;
        let committed = match traffic.group? {
            AnyGroup::Consumer(group) => group.offset(topic, log.index)?.committed,
            AnyGroup::Share(group) => group.partition(topic, log.index)?.start_offset?,
        };
        Some(GroupFlag {
            traffic,
            group: traffic.group?.name(),
            log,
            committed,
            moving,
        })
    }

    /// Where it is drawn.
    pub fn offset(&self) -> Offset {
        self.moving
            .as_ref()
            .map_or(self.committed, |moving| moving.target)
    }

    pub fn gripped_slots(&self) -> Option<LogSlots> {
        Some(self.moving.as_ref()?.grip.as_ref()?.slots.clone())
    }

    pub fn draw(self, ui: &Ui, view: &mut ViewContext<'_>, strip: &StripGeometry) -> FlagLabel {
        let can_move = view.can_preview_move(self.group);
        let rect = self.paint(ui, strip, can_move);
        let offset = Some(self.offset());
        let sense = if can_move {
            Sense::click_and_drag()
        } else {
            Sense::hover()
        };
        let response = ui.interact(
            rect,
            ui.scope_id().with(("flag", self.group, self.log.index)),
            sense,
        );
        let name = flag_name(self.group, self.log.index, self.offset());
        let role = if can_move { Role::Slider } else { Role::Label };
        response.widget_info(|| WidgetInfo::labeled(role, true, &name));
        if !can_move {
            response.on_hover_text(name);
            return FlagLabel { offset, rect };
        }

        widgets::focus_ring(ui, &response, rect.expand(size::LINE_STRONG));
        let response = response.on_hover_and_drag_cursor(CursorIcon::ResizeHorizontal);
        match &self.moving {
            Some(moving) if moving.grip.is_none() || !strip.has_flag_line => {
                let how = if moving.grip.is_none() {
                    "Enter seeks"
                } else {
                    "Seek"
                };
                response.show_tooltip_text(format!(
                    "{how} to offset {} · Esc cancels",
                    format::signed(moving.target.0)
                ));
            }
            Some(_) => {}
            None => {
                _ = response.clone().on_hover_text(format!(
                    "{name}\nTo seek, drag it, or click it and press ← or →."
                ))
            }
        }

        let moving = self.handle_input(ui, view, strip, &response);
        if moving.as_ref().map(|moving| moving.target)
            != self.moving.as_ref().map(|moving| moving.target)
        {
            ui.ctx().request_repaint();
        }
        if moving.is_some() {
            OverviewState::of(view).moving_flag = moving;
        }
        FlagLabel { offset, rect }
    }

    /// Returns the part that can be gripped.
    fn paint(&self, ui: &Ui, strip: &StripGeometry, can_move: bool) -> Rect {
        let theme = ColorTheme::of(ui);
        let (fill, ink) = match self.moving {
            Some(_) => (theme.primary, theme.on_primary),
            None => (theme.leader, theme.on_leader),
        };
        let x = strip.pole_x(self.offset());
        let pole = Stroke::new(size::LINE_STRONG, fill);
        let top = strip.cards.top() - size::LINE;
        if !strip.has_flag_line {
            let half = measure::FLAG_HANDLE / 2.0;
            let handle = strip
                .cards
                .with_min_x(x - half)
                .with_max_x(x + half)
                .expand(size::LINE);
            let foot = vec![
                handle.left_bottom(),
                pos2(x, handle.bottom() - half),
                handle.right_bottom(),
            ];
            ui.painter().vline(x, handle.y_range(), pole);
            ui.painter()
                .add(Shape::convex_polygon(foot, fill, Stroke::NONE));
            return handle;
        }

        let arrows = if can_move { "↔ " } else { "" };
        let name_room = measure::FLAG_NAME.min(strip.cards.width() / 2.0);
        let name = widgets::elided(
            ui,
            &format!("{arrows}{}", self.group),
            theme::small_heading(),
            ink,
            name_room,
        );
        let number = ui.painter().layout_no_wrap(
            format::signed(self.offset().0),
            theme::small_heading(),
            ink,
        );
        let label = strip.label_rect(
            x,
            (name.size().x + number.size().x + 3.0 * space::XS).ceil(),
        );
        ui.painter().vline(x, top..=label.bottom(), pole);
        ui.painter().rect_filled(label, radius::SMALL, fill);

        let mut left = label.left() + space::XS;
        for galley in [name, number] {
            let corner = pos2(left, label.center().y - galley.size().y / 2.0);
            left += galley.size().x + space::XS;
            ui.painter().galley(corner.round(), galley, ink);
        }
        label
    }

    /// Returns the move that goes on in the next frame, and seeks if one ends.
    fn handle_input(
        &self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        strip: &StripGeometry,
        response: &Response,
    ) -> Option<MovingFlag> {
        if ui.input(|input| input.key_pressed(Key::Escape)) {
            return None;
        }
        let mut grip = self.moving.as_ref().and_then(|moving| moving.grip.clone());
        let pointer = ui.ctx().pointer_interact_pos();
        if response.is_pointer_button_down_on() && ui.input(|input| input.pointer.primary_pressed())
        {
            let origin = ui.input(|input| input.pointer.press_origin())?;
            grip = Some(FlagGrip {
                slots: strip.slots.clone(),
                offset: self.offset(),
                distance: origin.x - strip.pole_x(self.offset()),
            });
        }

        let (target, is_dropped) = match (&grip, pointer) {
            (Some(grip), Some(pointer)) if response.dragged() || response.drag_stopped() => (
                strip.offset_at(pointer.x - grip.distance),
                response.drag_stopped(),
            ),
            (Some(_), _) if response.is_pointer_button_down_on() => (self.offset(), false),
            (None, _) if response.has_focus() => {
                (self.target_of_keys(ui, response)?, response.clicked())
            }
            _ => {
                if response.clicked() {
                    response.request_focus();
                }
                return None;
            }
        };
        let target = target.min(self.log.high_watermark).max(self.log.log_start);
        if !is_dropped {
            return Some(MovingFlag {
                partition: self.log.index,
                target,
                grip,
            });
        }

        if target != grip.map_or(self.committed, |grip| grip.offset) {
            let to = RecordAddress {
                topic: self.traffic.topic.name.clone(),
                partition: self.log.index,
                offset: target,
            };
            seek_partition(view, self.traffic, to);
        }
        None
    }

    /// Where the keys have moved the focused flag, if they have.
    fn target_of_keys(&self, ui: &Ui, response: &Response) -> Option<Offset> {
        let filter = EventFilter {
            horizontal_arrows: true,
            ..EventFilter::default()
        };
        ui.memory_mut(|memory| memory.set_focus_lock_filter(response.id, filter));

        let presses =
            |key| ui.input_mut(|input| input.count_and_consume_key(Modifiers::NONE, key)) as i64;
        if presses(Key::Home) > 0 {
            return Some(self.log.log_start);
        }
        if presses(Key::End) > 0 {
            return Some(self.log.high_watermark);
        }
        let steps = presses(Key::ArrowRight) - presses(Key::ArrowLeft);
        (steps != 0 || self.moving.is_some()).then(|| self.offset() + steps)
    }
}

fn flag_name(group: &str, partition: PartitionIndex, offset: Offset) -> String {
    format!(
        "Flag of {group} in partition {partition}: offset {}",
        format::signed(offset.0)
    )
}

/// Draws small flags for the other groups, with a label where one has room. A click shows that group.
pub fn draw_other_flags(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    groups: &[ConsumingGroup<'_>],
    (topic, partition): (&str, PartitionIndex),
    strip: &StripGeometry,
    main_label: Option<FlagLabel>,
) {
    let theme = ColorTheme::of(ui);
    let health = view.state.problems.health();
    let mut taken = Vec::from_iter(main_label);
    for group in groups {
        let Some(&committed) = group.committed.get(&partition) else {
            continue;
        };
        let ink = match health.of_partition(group.group, topic, partition) {
            Some(progress) if progress.state.needs_attention() => {
                health_colour(theme, progress.state)
            }
            _ => theme.muted,
        };

        let x = strip.pole_x(committed);
        let is_in_row = committed.0 >= strip.slots.first;
        let mut rect = Rect::from_center_size(pos2(x, strip.cards.top()), vec2(space::S, space::S));
        let pennant = if is_in_row {
            vec![rect.left_top(), rect.right_top(), rect.center_bottom()]
        } else {
            rect = rect.translate(vec2(-space::XS, space::S));
            vec![rect.right_top(), rect.right_bottom(), rect.left_center()]
        };
        ui.painter()
            .add(Shape::convex_polygon(pennant, ink, Stroke::NONE));

        if strip.has_flag_line {
            let arrow = if is_in_row { "" } else { "← " };
            let text = format!("{arrow}{} {}", group.group, format::signed(committed.0));
            let galley = widgets::elided(ui, &text, theme::small(), ink, measure::FLAG_NAME);
            let offset = is_in_row.then_some(committed);
            if let Some(label) = free_place(strip, (x, offset), galley.size().x + space::S, &taken)
            {
                if is_in_row && taken.iter().all(|other| other.offset != offset) {
                    let pole = Stroke::new(size::LINE, ink);
                    ui.painter().vline(x, rect.bottom()..=label.bottom(), pole);
                }
                let corner = (label.center() - galley.size() / 2.0).round();
                ui.painter().galley(corner, galley, ink);
                rect = label;
                taken.push(FlagLabel { offset, rect });
            }
        }

        let response = ui.interact(
            rect,
            ui.scope_id().with(("other flag", group.group, partition)),
            Sense::CLICK,
        );
        let name = flag_name(group.group, partition, committed);
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        if response.on_hover_text(name).clicked() {
            show_group(view, group.group);
        }
    }
}

/// A place beside the flag's pole at `x`, or beside a label of the same offset. Anywhere else, it would name another offset.
fn free_place(
    strip: &StripGeometry,
    (x, offset): (f32, Option<Offset>),
    width: f32,
    taken: &[FlagLabel],
) -> Option<Rect> {
    let alike = taken.iter().filter(|other| other.offset == offset);
    let beside = alike.flat_map(|other| [other.rect.right(), other.rect.left() - width]);
    let lefts = [x, x - width].into_iter().chain(beside);
    lefts
        .map(|left| strip.label_from(left, width))
        .find(|place| {
            let text = place.shrink(space::XS);
            let is_inside =
                strip.cards.left() <= text.left() && text.right() <= strip.cards.right();
            is_inside && !taken.iter().any(|other| other.rect.intersects(text))
        })
}
