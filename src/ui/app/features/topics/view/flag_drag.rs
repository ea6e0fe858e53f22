//! Dragging a group's flag along its partition. Dropping it only opens a preview, and `Esc` cancels.

use egui::{Context, CursorIcon, Id, Label, PopupAnchor, Rangef, Response, Stroke, Tooltip, Ui};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{PartitionSnapshot, RecordAddress};
use klar_query::format::signed;
use klar_widgets::theme::{ColorTheme, size, space};

use crate::context::ViewContext;
use crate::context::group_move::GroupMove;
use crate::context::state::SelectedItem;

/// The flag on which the pointer was pressed. It is remembered because a running group's flag moves away.
#[derive(Clone)]
pub struct GrabbedFlag {
    group: String,
    pub partition: PartitionIndex,
    pressed_at_s: f64,
}

fn memory_id() -> Id {
    Id::unique("grabbed flag")
}

impl GrabbedFlag {
    /// Call it with the widget under a flag. A click selects the group, and a press grabs the flag.
    pub fn offer(
        view: &mut ViewContext<'_>,
        response: Response,
        group: &str,
        partition: PartitionIndex,
        name: &str,
    ) {
        let can_move = view.can_preview_move(group);
        let press = view
            .ctx
            .input(|input| input.pointer.primary_pressed().then_some(input.time));
        if let Some(pressed_at_s) =
            press.filter(|_| can_move && response.is_pointer_button_down_on())
        {
            let flag = GrabbedFlag {
                group: group.to_owned(),
                partition,
                pressed_at_s,
            };
            view.ctx
                .data_mut(|data| _ = data.insert_temp(memory_id(), flag));
        }

        let (cursor, hint) = if can_move {
            (CursorIcon::Grab, "\nDrag the flag to move the group.")
        } else {
            (CursorIcon::PointingHand, "")
        };
        if !response.dragged()
            && response
                .on_hover_cursor(cursor)
                .on_hover_text_at_pointer(format!("{name}{hint}"))
                .clicked()
        {
            view.state.select(SelectedItem::Group(group.to_owned()));
        }
    }

    /// The flag that is being dragged, or is dropped in this frame.
    pub fn dragged(ctx: &Context) -> Option<GrabbedFlag> {
        let flag: GrabbedFlag = ctx.data(|data| data.get_temp(memory_id()))?;
        let (press, is_released) = ctx.input(|input| {
            (
                input.pointer.press_start_time(),
                input.pointer.primary_released(),
            )
        });
        if press != Some(flag.pressed_at_s) && !is_released {
            ctx.data_mut(|data| data.remove::<GrabbedFlag>(memory_id()));
            return None;
        }

        // egui also stops a drag on Esc.
        let is_dropped = is_released
            && ctx.drag_stopped_id().is_some()
            && !ctx.input(|input| input.key_pressed(egui::Key::Escape));
        (ctx.dragged_id().is_some() || is_dropped).then_some(flag)
    }

    /// Marks the offset under the pointer, and opens the preview when the flag is dropped there.
    pub fn follow_pointer(
        &self,
        ui: &Ui,
        view: &mut ViewContext<'_>,
        (topic, log): (&str, &PartitionSnapshot),
        height: Rangef,
        offset_at: impl Fn(f32) -> Offset,
        x_of: impl Fn(Offset) -> f32,
    ) {
        let Some(pointer) = ui.ctx().pointer_interact_pos() else {
            return;
        };
        let offset = offset_at(pointer.x)
            .min(log.high_watermark)
            .max(log.log_start);
        if ui.ctx().dragged_id().is_none() {
            let at = RecordAddress {
                topic: topic.to_owned(),
                partition: log.index,
                offset,
            };
            return view.preview_move(&self.group, GroupMove::Flag(at));
        }

        let stroke = Stroke::new(size::LINE_STRONG, ColorTheme::of(ui).accent);
        ui.painter().vline(x_of(offset), height, stroke);
        ui.ctx().set_cursor_icon(CursorIcon::Grabbing);
        let text = format!(
            "Move {} to offset {} · Esc cancels",
            self.group,
            signed(offset.0)
        );
        Tooltip::always_open(
            ui.ctx().clone(),
            ui.layer_id(),
            memory_id(),
            PopupAnchor::Pointer,
        )
        .gap(space::L)
        .show(|ui| ui.add(Label::new(text).extend()));
    }
}
