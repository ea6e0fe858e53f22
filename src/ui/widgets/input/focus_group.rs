//! Makes several controls one tab stop, such as a partition with its records and its flag.
//!
//! `Tab` stops only at the first control. From there, `←` and `→` go around the controls that are clicked, `↓` goes to
//! those that are dragged, and `↑` leads back. All of them stay focusable, so a screen reader can still go to each.

use egui::{Context, FocusDirection, Id, Key, Modifiers, Ui};

use super::key_press::KeyPress;

const ARROWS: [Key; 4] = [
    Key::ArrowLeft,
    Key::ArrowRight,
    Key::ArrowUp,
    Key::ArrowDown,
];

/// The controls that are drawn between [`FocusGroup::begin`] and [`FocusGroup::end`].
///
/// A control that uses an arrow key itself consumes it.
#[must_use]
pub struct FocusGroup {
    widgets_before: usize,
}

/// The control of a group that had the focus when the group was last drawn.
#[derive(Clone, Copy)]
struct FocusedMember {
    first: Id,
    member: Id,
}

#[derive(Clone, Copy)]
struct GroupMember {
    id: Id,
    is_dragged: bool,
}

impl FocusGroup {
    pub fn begin(ui: &Ui) -> FocusGroup {
        let (ctx, layer) = (ui.ctx(), ui.layer_id());
        let widgets_before =
            ctx.viewport(|viewport| viewport.this_pass.widgets.get_layer(layer).count());
        FocusGroup { widgets_before }
    }

    /// Whether a key belongs to a group that has the focus, and so is no shortcut.
    pub fn takes(ctx: &Context, press: &KeyPress) -> bool {
        let has_focus = |last: FocusedMember| ctx.memory(|memory| memory.has_focus(last.member));
        ARROWS.contains(&press.key)
            && press.modifiers.is_none()
            && last_focused(ctx).is_some_and(has_focus)
    }

    pub fn end(self, ui: &Ui) {
        let Some(focused) = ui.memory(|memory| memory.focused()) else {
            return;
        };
        let members = self.members(ui);
        let Some(first) = members.first().map(|member| member.id) else {
            return;
        };

        let Some(at) = members.iter().position(|member| member.id == focused) else {
            // A record leaves its row when newer ones arrive, and egui would drop the focus with it.
            if last_focused(ui.ctx())
                .is_some_and(|last| last.first == first && last.member == focused)
            {
                focus(ui, first, first);
            }
            return;
        };

        match ui.memory(|memory| memory.focused_via()) {
            Some(FocusDirection::Next) if at > 0 => pass_tab_on(ui, focused),
            Some(FocusDirection::Previous) if at > 0 => focus(ui, first, first),
            _ => focus(ui, first, members[follow_arrows(ui, &members, at)].id),
        }
    }

    fn members(&self, ui: &Ui) -> Vec<GroupMember> {
        let layer = ui.layer_id();
        ui.ctx().viewport(|viewport| {
            let drawn = viewport.this_pass.widgets.get_layer(layer);
            drawn
                .skip(self.widgets_before)
                .filter(|widget| widget.enabled && widget.sense.is_focusable())
                .map(|widget| GroupMember {
                    id: widget.id,
                    is_dragged: widget.sense.senses_drag(),
                })
                .collect()
        })
    }
}

fn last_focused(ctx: &Context) -> Option<FocusedMember> {
    ctx.data(|data| data.get_temp(Id::NULL))
}

fn focus(ui: &Ui, first: Id, member: Id) {
    ui.data_mut(|data| data.insert_temp(Id::NULL, FocusedMember { first, member }));

    // egui would also follow the arrow key, to whichever control is nearest.
    ui.memory_mut(|memory| memory.move_focus(FocusDirection::None));

    if !ui.memory(|memory| memory.has_focus(member)) {
        ui.memory_mut(|memory| memory.request_focus(member));
        ui.request_repaint();
    }
}

/// Repeats `Tab` on a member, which gives the focus to the next control that is drawn.
fn pass_tab_on(ui: &Ui, member: Id) {
    let layer = ui.layer_id();
    ui.memory_mut(|memory| {
        memory.move_focus(FocusDirection::Next);
        memory.interested_in_focus(member, layer);
    });
    ui.request_repaint();
}

/// The index of the member to which this frame's arrow keys lead.
fn follow_arrows(ui: &Ui, members: &[GroupMember], mut at: usize) -> usize {
    let count = members.len();
    let is_dragged = |index: &usize| members[*index].is_dragged;

    for key in ARROWS {
        // `Alt ←` is no step, and egui lets a key match with an additional Alt.
        let presses = ui.input_mut(|input| {
            if input.modifiers.any() {
                return 0;
            }
            input.count_and_consume_key(Modifiers::NONE, key)
        });
        for _ in 0..presses {
            let mut others = (at + 1..count).chain(0..at);
            let next = match key {
                Key::ArrowLeft => others.rfind(|index| !is_dragged(index)),
                Key::ArrowRight => others.find(|index| !is_dragged(index)),
                Key::ArrowUp => (0..at).rfind(is_dragged).or(Some(0)),
                _ => (at + 1..count).find(is_dragged),
            };
            at = next.unwrap_or(at);
        }
    }
    at
}
