//! The input of the Log tab's flags. A click selects the group, and a flag that is dropped only opens a preview.

use egui::{CursorIcon, Id, Rect, Role, Sense, Ui, UiBuilder};
use klar_base::ids::Offset;
use klar_model::{PartitionSnapshot, RecordAddress, TopicSnapshot};
use klar_widgets::input::focus_group::FocusGroup;
use klar_widgets::lane::LaneLayout;
use klar_widgets::lane::viewport::LaneViewport;
use klar_widgets::marks;
use klar_widgets::marks::flag_drag::{FlagInput, FlagMove, FlagTrack, explain_flag};
use klar_widgets::theme::space;

use crate::context::ViewContext;
use crate::context::group_move::GroupMove;
use crate::context::state::SelectedItem;
use crate::features::topics::state::MovingLogFlag;

/// A flag as it was painted in this frame.
pub struct PaintedFlag<'a> {
    pub topic: &'a str,
    pub log: &'a PartitionSnapshot,
    pub group: &'a str,
    /// The target, while the user moves it.
    pub offset: Offset,
    pub pole_x: f32,
    pub handle: Rect,
    /// Whether its label shows the offset.
    pub has_offset: bool,
}

/// The move of a group's flag in one partition, if the user is making one.
pub fn move_of(view: &ViewContext<'_>, group: &str, log: &PartitionSnapshot) -> Option<FlagMove> {
    let moving = MovingLogFlag::current(view.ctx, view.state)?;
    (moving.group == group && moving.partition == log.index).then_some(moving.state)
}

impl PaintedFlag<'_> {
    /// Call it within a [`FocusGroup`], which keeps the arrow keys from panning the lanes.
    pub fn interact(&self, ui: &Ui, view: &mut ViewContext<'_>, offset_at: &dyn Fn(f32) -> Offset) {
        let (group, partition) = (self.group, self.log.index);
        let can_move = view.can_preview_move(group);
        let (sense, role) = if can_move {
            (Sense::click_and_drag(), Role::Slider)
        } else {
            (Sense::click(), Role::Button)
        };
        let id = Id::unique("log flag").with((self.topic, group, partition.0));
        let response = ui.interact(self.handle, id, sense);
        let name = marks::name_flag(&response, role, group, partition, self.offset);

        // Enter is a click too, but it drops a flag that the keys have moved.
        let moving = move_of(view, group, self.log);
        if response.clicked() && moving.is_none_or(|moving| moving.grip.is_some()) {
            view.state.select(SelectedItem::Group(group.to_owned()));
        }
        if !can_move {
            klar_widgets::focus_ring(ui, &response, self.handle);
            response
                .on_hover_cursor(CursorIcon::PointingHand)
                .on_hover_text(name);
            return;
        }

        let committed = view
            .snapshot
            .group(group)
            .and_then(|group| group.offset(self.topic, partition));
        let track = FlagTrack {
            committed: committed.map_or(self.offset, |offset| offset.committed),
            limits: self.log.log_start..=self.log.high_watermark,
            pole_x: self.pole_x,
            offset_at,
        };
        let input = track.follow(ui, &response, moving);
        if moving.is_some() {
            MovingLogFlag::end(view.state);
        }
        match input {
            FlagInput::Idle => {}
            FlagInput::Moving(next) => {
                MovingLogFlag::keep(view.ctx, view.state, group, partition, next)
            }
            FlagInput::Dropped(offset) => {
                let topic = self.topic.to_owned();
                let target = RecordAddress {
                    topic,
                    partition,
                    offset,
                };
                view.preview_move(group, GroupMove::Flag(target));
            }
        }
        explain_flag(response, &name, moving, self.has_offset);
    }
}

/// Paints the flags of the lanes, and handles their input. Together they are one tab stop.
pub fn draw_on_lanes(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    topic: &TopicSnapshot,
    plan: &LaneLayout,
    viewport: &LaneViewport,
) {
    let mut ui = ui.new_child(UiBuilder::new().max_rect(plan.lanes));
    ui.shrink_clip_rect(plan.lanes.with_min_x(plan.lanes.left() - space::XS));
    let across = plan.lanes.x_range();
    let pointer = ui.input(|input| input.pointer.press_origin().or(input.pointer.latest_pos()));

    let focus_group = FocusGroup::begin(&ui);
    for flag in &plan.flags {
        let handle = flag.paint(&ui);

        // Many bars times many groups would be thousands of widgets. The lanes' description names those left out.
        let is_prominent = flag.is_chosen || flag.is_moving || flag.label.is_some();
        if !is_prominent && !pointer.is_some_and(|at| handle.y_range().contains(at.y)) {
            continue;
        }
        let Some((log, (_, anchor))) = topic
            .partition(flag.partition)
            .zip(plan.row_placement(flag.partition))
        else {
            continue;
        };

        // A pole stands between two records, so it goes to the nearer edge of a cell.
        let offset_at = |x: f32| {
            let position =
                viewport.at_x(across.clamp(x) - across.min + viewport.cell_width() / 2.0);
            Offset(position.saturating_add(anchor))
        };
        let painted = PaintedFlag {
            topic: &topic.name,
            log,
            group: &flag.group,
            offset: flag.offset,
            pole_x: flag.pole_x,
            handle,
            has_offset: flag.label.is_some(),
        };
        painted.interact(&ui, view, &offset_at);
    }
    focus_group.end(&ui);
}
