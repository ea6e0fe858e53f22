//! Moves a flag with the pointer or the arrow keys. The caller keeps the move between frames, and seeks when it ends.

use std::ops::RangeInclusive;

use egui::{CursorIcon, EventFilter, Key, Modifiers, Response, Ui};
use klar_base::ids::Offset;
use klar_query::format;

/// A flag that the user has moved and not dropped yet.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct FlagMove {
    pub target: Offset,
    /// `None` if the keyboard moves it.
    pub grip: Option<FlagGrip>,
}

/// How things were when the pointer was pressed on a flag.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct FlagGrip {
    offset: Offset,
    /// The pointer's distance from the pole, in points.
    distance: f32,
}

/// Where a flag stands, and where it can go.
pub struct FlagTrack<'a> {
    pub committed: Offset,
    pub limits: RangeInclusive<Offset>,
    /// Where its pole is drawn in this frame.
    pub pole_x: f32,
    pub offset_at: &'a dyn Fn(f32) -> Offset,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FlagInput {
    /// Nothing moves it, or the move was cancelled.
    Idle,
    Moving(FlagMove),
    /// It was dropped at another offset.
    Dropped(Offset),
}

impl FlagTrack<'_> {
    /// `response` must sense clicks and drags. `moving` is the move of the last frame.
    pub fn follow(&self, ui: &Ui, response: &Response, moving: Option<FlagMove>) -> FlagInput {
        crate::focus_ring(
            ui,
            response,
            response.rect.expand(crate::theme::size::LINE_STRONG),
        );
        if response.hovered() || response.dragged() {
            ui.ctx().set_cursor_icon(CursorIcon::ResizeHorizontal);
        }

        let input = self
            .read_input(ui, response, moving)
            .unwrap_or(FlagInput::Idle);
        let target = match input {
            FlagInput::Moving(next) => Some(next.target),
            FlagInput::Idle | FlagInput::Dropped(_) => None,
        };
        // The flag was painted before its input was known.
        if target != moving.map(|moving| moving.target) {
            ui.ctx().request_repaint();
        }
        input
    }

    fn read_input(
        &self,
        ui: &Ui,
        response: &Response,
        moving: Option<FlagMove>,
    ) -> Option<FlagInput> {
        if ui.input(|input| input.key_pressed(Key::Escape)) {
            return None;
        }

        let offset = moving.map_or(self.committed, |moving| moving.target);
        let mut grip = moving.and_then(|moving| moving.grip);
        if response.is_pointer_button_down_on() && ui.input(|input| input.pointer.primary_pressed())
        {
            let origin = ui.input(|input| input.pointer.press_origin())?;
            let distance = origin.x - self.pole_x;
            grip = Some(FlagGrip { offset, distance });
        }

        let (target, is_dropped) = match (grip, ui.ctx().pointer_interact_pos()) {
            (Some(grip), Some(pointer)) if response.dragged() || response.drag_stopped() => (
                (self.offset_at)(pointer.x - grip.distance),
                response.drag_stopped(),
            ),
            (Some(_), _) if response.is_pointer_button_down_on() => (offset, false),
            (None, _) if response.has_focus() => (
                self.target_of_keys(ui, response, moving)?,
                response.clicked(),
            ),
            _ => {
                if response.clicked() {
                    response.request_focus();
                }
                return None;
            }
        };
        let target = target.min(*self.limits.end()).max(*self.limits.start());
        if !is_dropped {
            return Some(FlagInput::Moving(FlagMove { target, grip }));
        }

        // The group may have committed since the flag was gripped. Putting it back where it was is no seek.
        let origin = grip.map_or(self.committed, |grip| grip.offset);
        (target != origin).then_some(FlagInput::Dropped(target))
    }

    /// Where the keys have moved the focused flag, if they have.
    fn target_of_keys(
        &self,
        ui: &Ui,
        response: &Response,
        moving: Option<FlagMove>,
    ) -> Option<Offset> {
        let filter = EventFilter {
            horizontal_arrows: true,
            ..EventFilter::default()
        };
        ui.memory_mut(|memory| memory.set_focus_lock_filter(response.id, filter));

        let presses =
            |key| ui.input_mut(|input| input.count_and_consume_key(Modifiers::NONE, key)) as i64;
        if presses(Key::Home) > 0 {
            return Some(*self.limits.start());
        }
        if presses(Key::End) > 0 {
            return Some(*self.limits.end());
        }

        let steps = presses(Key::ArrowRight) - presses(Key::ArrowLeft);
        match moving {
            Some(moving) => Some(moving.target + steps),
            None => (steps != 0).then(|| self.committed + steps),
        }
    }
}

/// Says how to move a flag, or where it will go. `has_offset` is true if its label shows the offset.
pub fn explain_flag(response: Response, name: &str, moving: Option<FlagMove>, has_offset: bool) {
    let Some(moving) = moving else {
        response.on_hover_text(format!(
            "{name}\nTo seek, drag it, or click it and press ← or →."
        ));
        return;
    };

    let action = match moving.grip {
        None => "Enter seeks",
        Some(_) if has_offset => return,
        Some(_) => "Seek",
    };
    let offset = format::signed(moving.target.0);
    response.show_tooltip_text(format!("{action} to offset {offset} · Esc cancels"));
}
