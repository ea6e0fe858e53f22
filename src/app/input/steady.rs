//! Nothing moves or changes its meaning under the pointer within a second of a click.
//!
//! A press at the place of the last click counts only if the same thing is still there, so a double click on *Kill* never
//! reaches the *Restart* that took its place ([`Steady`]). During that second, a widget above others keeps its height
//! ([`height`]), and so does one that takes room from below ([`room`]). A double click asks for a change only once
//! ([`Doubles`]).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use egui::accesskit::{Action, Role};
use egui::{Context, Event, FullOutput, Id, LayerId, Plugin, Pos2, RawInput, Ui, UiBuilder, vec2};
use klar_inspect::{ClusterSnapshot, Command, CommandId};

/// Seconds after a click in which its place keeps its meaning.
const HOLD_S: f64 = 1.0;
/// Points a hand moves between the clicks of a double click.
const SAME_PLACE: f32 = 8.0;

/// Drops presses that would hit something else than the click before them did.
#[derive(Default)]
pub struct Steady {
    /// Accessible names of the buttons in the last frame, hashed, by widget.
    names: HashMap<u64, u64>,
    clicked: Option<Clicked>,
    /// A press was dropped; its release follows.
    dropping: bool,
}

/// The newest click that counted.
#[derive(Clone, Copy)]
struct Clicked {
    at: Pos2,
    time: f64,
    what: What,
}

/// What lay under the pointer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum What {
    Nothing,
    /// A button, by its name: widgets are numbered by their place, so the next button often has the number of the
    /// one that went.
    Named(u64),
    Other(Id),
}

impl Steady {
    fn what(&self, ctx: &Context, at: Pos2) -> What {
        let layer = ctx.layer_id_at(at).unwrap_or(LayerId::background());
        let found = ctx.viewport(|viewport| {
            let widgets = viewport.prev_pass.widgets.get_layer(layer);
            let hit = widgets.filter(|widget| {
                widget.enabled && widget.sense.senses_click() && widget.interact_rect.contains(at)
            });
            hit.last().map(|widget| widget.id)
        });
        match found {
            None => What::Nothing,
            Some(id) => match self.names.get(&id.value()) {
                Some(name) => What::Named(*name),
                None => What::Other(id),
            },
        }
    }

    /// Whether a press means what the last click at its place meant.
    fn counts(&mut self, time: f64, at: Pos2, what: What) -> bool {
        let same_place = |clicked: &Clicked| {
            time - clicked.time < HOLD_S && clicked.at.distance(at) < SAME_PLACE
        };
        let changed = |clicked: Clicked| clicked.what != what;
        if self.clicked.filter(same_place).is_some_and(changed) {
            return false;
        }
        self.clicked = Some(Clicked { at, time, what });
        true
    }
}

impl Plugin for Steady {
    fn debug_name(&self) -> &'static str {
        "steady"
    }

    fn input_hook(&mut self, ctx: &Context, input: &mut RawInput) {
        let is_press = |event: &Event| matches!(event, Event::PointerButton { .. });
        if !input.events.iter().any(is_press) {
            return;
        }
        let last = ctx.input(|input| input.time);
        let time = input.time.unwrap_or(last + f64::from(input.predicted_dt));
        let mut events = std::mem::take(&mut input.events);
        events.retain(|event| match event {
            Event::PointerButton {
                pos, pressed: true, ..
            } => {
                let what = self.what(ctx, *pos);
                self.dropping = !self.counts(time, *pos, what);
                !self.dropping
            }
            Event::PointerButton { pressed: false, .. } => !std::mem::take(&mut self.dropping),
            _ => true,
        });
        input.events = events;
    }

    /// Names come from the accessibility tree: every button has one there.
    fn output_hook(&mut self, ctx: &Context, output: &mut FullOutput) {
        let Some(tree) = &output.platform_output.accesskit_update else {
            ctx.enable_accesskit();
            return;
        };
        let named = tree.nodes.iter().filter(|(_, node)| {
            let is_button = matches!(node.role(), Role::Button | Role::Link | Role::MenuItem);
            is_button && node.supports_action(Action::Click)
        });
        self.names.clear();
        self.names.extend(named.filter_map(|(id, node)| {
            let mut hasher = DefaultHasher::new();
            node.label()?.hash(&mut hasher);
            Some((id.0, hasher.finish()))
        }));
    }
}

/// Seconds until the place of the last click may change its meaning.
fn held_s(ctx: &Context) -> f64 {
    let since = ctx.input(|input| f64::from(input.pointer.time_since_last_click()));
    HOLD_S - since
}

/// Whether the place of the last click must keep its meaning. If so, another frame is drawn once it need not.
pub fn is_held(ctx: &Context) -> bool {
    let held_s = held_s(ctx);
    if held_s > 0.0 {
        ctx.request_repaint_after(std::time::Duration::from_secs_f64(held_s));
    }
    held_s > 0.0
}

/// What stood above or below other things in the last frame.
#[derive(Clone, Copy)]
struct Above {
    height: f32,
    frame: u64,
}

/// Draws what stands above other things. Within a second of a click it keeps its height, so that nothing below it
/// moves: what is new in it appears after that.
pub fn height(ui: &mut Ui, name: &str, content: impl FnOnce(&mut Ui)) {
    let id = Id::unique(("steady height", name));
    let frame = ui.ctx().cumulative_pass_nr();
    let held_s = held_s(ui.ctx());
    let before = ui.data(|data| data.get_temp::<Above>(id));
    let before = before.filter(|above| above.frame + 1 >= frame && held_s > 0.0);
    let room = ui.available_rect_before_wrap();
    let kept = before.map_or(room, |above| {
        egui::Rect::from_min_size(room.min, vec2(room.width(), above.height))
    });
    // Always inside its own scope: a clicked widget keeps its number in the next frame.
    let mut inside = ui.new_child(UiBuilder::new().max_rect(kept));
    if before.is_some() {
        inside.shrink_clip_rect(kept);
    }
    content(&mut inside);
    let wanted = inside.cursor().top() - room.top();
    let height = before.map_or(wanted, |above| above.height);
    if wanted != height {
        let rest = std::time::Duration::from_secs_f64(held_s);
        ui.ctx().request_repaint_after(rest);
    }
    ui.add_space(height);
    ui.data_mut(|data| data.insert_temp(id, Above { height, frame }));
}

/// The height of what stands below other things and takes its room from them. Within a second of a click it stays as it
/// is, so that nothing above it moves.
pub fn room(ctx: &Context, name: &'static str, wanted: f32) -> f32 {
    let id = Id::unique(("steady room", name));
    let frame = ctx.cumulative_pass_nr();
    let held_s = held_s(ctx);
    let before = ctx.data(|data| data.get_temp::<Above>(id));
    let before = before.filter(|below| below.frame + 1 >= frame && held_s > 0.0);
    let height = before.map_or(wanted, |below| below.height);
    if wanted != height {
        let rest = std::time::Duration::from_secs_f64(held_s);
        ctx.request_repaint_after(rest);
    }
    ctx.data_mut(|data| data.insert_temp(id, Above { height, frame }));
    height
}

/// Lays a panel's foot out anew in the same frame when it has another height: its buttons would be elsewhere for a frame.
pub fn foot(ctx: &Context, name: &'static str, height: f32) {
    let id = Id::unique(("foot", name));
    let before = ctx.data(|data| data.get_temp::<f32>(id));
    ctx.data_mut(|data| data.insert_temp(id, height));
    if before.is_some_and(|before| before != height) {
        ctx.request_discard(name);
    }
}

/// The newest change that was asked for, so that a double click asks for it once.
#[derive(Debug, Clone, Default)]
pub struct Doubles {
    newest: Option<(Command, CommandId, f64)>,
}

impl Doubles {
    /// The command that asks for the same already, if it was sent within the last second and was not refused.
    pub fn of(&self, command: &Command, now: f64, picture: &ClusterSnapshot) -> Option<CommandId> {
        let (newest, id, sent) = self.newest.as_ref()?;
        let refused = |id: CommandId| {
            let mut outcomes = picture.outcomes.iter();
            outcomes.any(|outcome| outcome.id == id && outcome.result.is_err())
        };
        // What one click asks for several times over comes in the same frame.
        let again = now > *sent && now - sent < HOLD_S;
        let doubled = again && newest == command && !refused(*id);
        doubled.then_some(*id)
    }

    /// What to remember of a command that is about to be sent: nothing where each click asks for one more.
    pub fn keep(&self, command: &Command) -> Option<Command> {
        (!means_one_more(command)).then(|| command.clone())
    }

    /// Remembers what was sent.
    pub fn sent(&mut self, kept: Option<Command>, id: CommandId, now: f64) {
        if let Some(command) = kept {
            self.newest = Some((command, id, now));
        }
    }
}

/// Each click asks for one more of it: a record, a step, a page.
fn means_one_more(command: &Command) -> bool {
    use Command::{Browse, BrowseMore, FindOffsets, ListMoves, Produce, Step};
    matches!(
        command,
        Produce(_) | Step | Browse(_) | BrowseMore | FindOffsets { .. } | ListMoves
    )
}

#[cfg(test)]
mod tests {
    use egui::pos2;
    use klar_inspect::{Failure, Outcome, ProduceOne};

    use super::*;

    const KILL: What = What::Named(1);
    const RESTART: What = What::Named(2);

    #[test]
    fn a_press_within_a_second_counts_only_for_what_was_clicked() {
        let at = pos2(100.0, 100.0);
        let mut steady = Steady::default();
        assert!(steady.counts(10.0, at, KILL));
        assert!(!steady.counts(10.3, at + vec2(3.0, 2.0), RESTART));
        // It does not lock anybody out: the second counts from the click that did something.
        assert!(!steady.counts(10.9, at, RESTART));
        assert!(steady.counts(11.1, at, RESTART));
        // Elsewhere anything may be clicked, and the same thing as often as one likes.
        assert!(steady.counts(11.2, pos2(300.0, 100.0), KILL));
        assert!(steady.counts(11.3, pos2(300.0, 100.0), KILL));
    }

    #[test]
    fn a_double_click_adds_one_broker_and_sends_two_records() {
        let picture = ClusterSnapshot::default();
        let mut doubles = Doubles::default();
        let add = Command::AddBroker;
        assert_eq!(doubles.of(&add, 5.0, &picture), None);
        let kept = doubles.keep(&add);
        doubles.sent(kept, CommandId(7), 5.0);
        assert_eq!(doubles.of(&add, 5.3, &picture), Some(CommandId(7)));
        // Members that are started again alike, by one click.
        assert_eq!(doubles.of(&add, 5.0, &picture), None);
        assert_eq!(doubles.of(&add, 6.1, &picture), None);
        let refused = ClusterSnapshot {
            outcomes: vec![Outcome {
                id: CommandId(7),
                result: Err(Failure {
                    name: "UNKNOWN_SERVER_ERROR (-1)".into(),
                    what: String::new(),
                    what_to_do: String::new(),
                }),
            }],
            ..ClusterSnapshot::default()
        };
        assert_eq!(doubles.of(&add, 5.3, &refused), None);
        let record = Command::Produce(ProduceOne::default());
        let kept = doubles.keep(&record);
        doubles.sent(kept, CommandId(8), 8.0);
        assert_eq!(doubles.of(&record, 8.1, &picture), None);
    }
}
