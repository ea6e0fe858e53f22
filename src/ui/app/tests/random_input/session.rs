//! A window on a cluster of its own, which performs steps and checks every frame.

use std::time::Duration;

use egui::accesskit::{Role, Toggled};
use egui::output::OutputEvent;
use egui::{Event, Key, Modifiers, MouseWheelUnit, PointerButton, Pos2, Shape, TouchPhase, vec2};
use egui_kittest::kittest::{NodeT as _, Queryable as _};
use klar_model::{Command, ProducerPlan};
use klar_query::scenes::{SCENES, TRY_IT};
use klar_source::SnapshotSource as _;
use klar_testing::{steady_settings, wait_until};
use klar_widgets::topic_diagram::{MotionMode, set_motion_mode};
use tempfile::TempDir;

use super::choices::shortcut_labelled;
use super::controls::{ControlAddress, OfferedControls, WHOLE_WINDOW, buttons, may_type};
use super::{InputStep, WindowFault};
use crate::App;
use crate::context::shortcut::KeyShortcut;
use crate::context::state::DialogKind;
use crate::tests::cluster_window::{TOPIC, orders_gen};
use crate::tests::harness::{SIZES, Window, a_second_later, state, window_drawn_by};
use crate::tests::pinned_source::PinnedSource;
use crate::tests::smallest_window::dialog_overflow;
use crate::tests::test_cluster::{TestCluster, in_memory};
use crate::tests::values::{create_topic, primary_button};

/// The frames that a dialog may take to find its size and its place.
const SETTLING_FRAMES: usize = 6;
/// `Esc` may first close a list, and then leave a field.
const MAX_ESCAPES: usize = 3;
/// A replayed step waits this many frames for its control, which may come with a later snapshot.
const MAX_WAITING_FRAMES: usize = 4;
const WAITING_PAUSE: Duration = Duration::from_millis(20);
const FIRST_RECORDS: u64 = 300;

type StepResult = Result<(), WindowFault>;

pub struct InputSession {
    pub window: Window,
    pub source: PinnedSource,
    _cluster: TestCluster,
    _scratch: TempDir,
}

impl InputSession {
    pub fn start(seed: u64) -> InputSession {
        let scratch = tempfile::tempdir().unwrap();
        let cluster = TestCluster::running(in_memory(3, steady_settings()));
        populate(&PinnedSource::on_cluster(&cluster), seed);

        let source = PinnedSource::on_cluster(&cluster);
        let mut app = App::new(Box::new(source.clone()), None);
        app.set_saved_file(Some(scratch.path().join("saved.json")));
        app.show_start_view_if_empty();
        let window = source.open_window(app, SIZES[0]);
        let ctx = &window.ctx;
        ctx.options_mut(|options| options.warn_on_id_clash = true);
        set_motion_mode(ctx, MotionMode::Full);
        // The harness has no system fonts, and would panic at a typed emoji.
        ctx.set_missing_glyph_policy(egui::MissingGlyphPolicy::Tofu);

        InputSession {
            window,
            source,
            _cluster: cluster,
            _scratch: scratch,
        }
    }

    /// A step whose control is missing does nothing.
    pub fn perform(&mut self, step: &InputStep) -> StepResult {
        match step {
            InputStep::Click(control) => self.click_slowly(control)?,
            InputStep::DoubleClick(control) => self.click(control, PointerButton::Primary, 2)?,
            InputStep::RightClick(control) => self.click(control, PointerButton::Secondary, 1)?,
            InputStep::Drag(control, distance) => self.drag(control, *distance)?,
            InputStep::Scroll(control, distance) => self.scroll(control, *distance)?,
            InputStep::Type(control, text) => self.type_over(control, text)?,
            InputStep::Press(label) => self.press_if_allowed(shortcut_labelled(label))?,
            InputStep::Command(name) => self.run_command(name)?,
            InputStep::Resize([width, height]) => {
                let pixels = vec2(f32::from(*width), f32::from(*height));
                let points = pixels / self.window.ctx.zoom_factor();
                self.window.set_size(points);
                self.frame([])?;
            }
            InputStep::Zoom(times) => {
                let key = if *times > 0 { Key::Plus } else { Key::Minus };
                for _ in 0..times.unsigned_abs() {
                    self.press(KeyShortcut::command(key))?;
                }
            }
            InputStep::LeaveDialog => self.leave_dialog()?,
        }

        // Only a frame without input gets a new snapshot.
        self.frame([])?;
        self.check_dialog_fits()
    }

    /// Draws a frame with this input.
    fn frame(&mut self, events: impl IntoIterator<Item = Event>) -> StepResult {
        self.window.input_mut().events.extend(events);
        self.window.step();

        // egui reports a duplicate id only by painting a warning beside the widget.
        let shapes = self.window.output().shapes.iter();
        let mut texts = shapes.filter_map(|clipped| match &clipped.shape {
            Shape::Text(text) => Some(text),
            _ => None,
        });
        let Some(warning) = texts.find(|text| text.galley.text().starts_with('🔥')) else {
            return Ok(());
        };

        let detail = format!("{} at {:?}", warning.galley.text(), warning.pos);
        let view = state(&mut self.window).location.view;
        Err(WindowFault {
            kind: format!("a duplicate widget id in {view:?}"),
            detail,
        })
    }

    /// Moves the pointer to the control, and returns its place.
    fn point_at(&mut self, control: &ControlAddress) -> Result<Option<Pos2>, WindowFault> {
        for _ in 0..MAX_WAITING_FRAMES {
            if let Some(place) = OfferedControls::of(&self.window).find(control) {
                self.frame([Event::PointerMoved(place)])?;
                // What this frame has brought up may be out of bounds.
                let offered = OfferedControls::of(&self.window);
                return Ok(offered.find(control));
            }

            std::thread::sleep(WAITING_PAUSE);
            self.frame([])?;
        }
        Ok(None)
    }

    fn click(
        &mut self,
        control: &ControlAddress,
        button: PointerButton,
        times: usize,
    ) -> StepResult {
        let Some(pos) = self.point_at(control)? else {
            return Ok(());
        };

        let click = [true, false].map(|pressed| Event::PointerButton {
            pos,
            button,
            pressed,
            modifiers: Modifiers::NONE,
        });
        self.frame(std::iter::repeat_n(click, times).flatten())
    }

    /// Clicks as a hand does, with a new snapshot between press and release. A button that stays in place must react.
    fn click_slowly(&mut self, control: &ControlAddress) -> StepResult {
        let Some(pos) = self.point_at(control)? else {
            return Ok(());
        };

        let seen = buttons(&self.window);
        self.frame([primary_button(pos, true)])?;
        let ctx = self.window.ctx.clone();
        let hit = ctx.interaction_snapshot(|snapshot| snapshot.hovered.clone());
        let pressed = seen
            .into_iter()
            .find(|(_, button)| hit.contains(&button.id));
        // The guard against double clicks may have dropped the press.
        let is_down = ctx.input(|input| input.pointer.primary_down());
        let is_in_place = |window: &Window| {
            pressed.as_ref().is_some_and(|(name, button)| {
                let mut all = buttons(window).into_iter();
                all.any(|(other, widget)| other == *name && widget.rect == button.rect)
            })
        };

        let mut must_react = is_down && is_in_place(&self.window);
        for event in [None, Some(primary_button(pos, false))] {
            self.frame(event)?;
            must_react &= is_in_place(&self.window);
        }

        let mut events = self.window.output().platform_output.events.iter();
        let has_reacted = events.any(|event| matches!(event, OutputEvent::Clicked(_)));
        if must_react && !has_reacted {
            let mut there = buttons(&self.window);
            there.retain(|(_, button)| button.rect.contains(pos));
            return Err(WindowFault {
                kind: format!("a lost click on {}", control.0),
                detail: format!("pressed {pressed:?}\nreleased on {there:?}"),
            });
        }
        Ok(())
    }

    fn drag(&mut self, control: &ControlAddress, [right, down]: [i16; 2]) -> StepResult {
        let Some(from) = self.point_at(control)? else {
            return Ok(());
        };

        let to = from + vec2(f32::from(right), f32::from(down));
        self.frame([primary_button(from, true)])?;
        self.frame([Event::PointerMoved(from.lerp(to, 0.5))])?;
        self.frame([Event::PointerMoved(to)])?;
        self.frame([primary_button(to, false)])
    }

    fn scroll(&mut self, control: &ControlAddress, [right, down]: [i16; 2]) -> StepResult {
        if self.point_at(control)?.is_none() {
            return Ok(());
        }

        self.frame([Event::MouseWheel {
            unit: MouseWheelUnit::Point,
            delta: vec2(f32::from(right), f32::from(down)),
            phase: TouchPhase::Move,
            source: egui::MouseWheelSource::Wheel,
            modifiers: Modifiers::NONE,
        }])
    }

    fn type_over(&mut self, field: &ControlAddress, text: &str) -> StepResult {
        self.click(field, PointerButton::Primary, 1)?;
        if !may_type(&self.window) || OfferedControls::of(&self.window).is_restricted {
            return Ok(());
        }

        self.press(KeyShortcut::command(Key::A))?;
        match text {
            "" => self.press(KeyShortcut::plain(Key::Backspace)),
            _ if text.contains('\n') => self.frame([Event::Paste(text.into())]),
            _ => self.frame([Event::Text(text.into())]),
        }
    }

    fn press_if_allowed(&mut self, keys: KeyShortcut) -> StepResult {
        if keys.key != Key::Escape && OfferedControls::of(&self.window).is_restricted {
            return Ok(());
        }
        self.press(keys)
    }

    fn press(&mut self, KeyShortcut { key, modifiers, .. }: KeyShortcut) -> StepResult {
        self.frame([true, false].map(|pressed| Event::Key {
            key,
            physical_key: None,
            pressed,
            repeat: false,
            modifiers,
        }))
    }

    fn run_command(&mut self, name: &str) -> StepResult {
        self.leave_dialog()?;
        self.press_if_allowed(KeyShortcut::command(Key::K))?;
        self.frame([])?;
        if state(&mut self.window).dialog != Some(DialogKind::Palette) {
            return Ok(());
        }
        self.frame([Event::Text(name.into())])?;

        // The best match for an action that does not apply is some other entry.
        let rows = self.window.query_all_by_role(Role::ListBoxOption);
        let is_offered = rows.map(|row| row.accesskit_node()).any(|row| {
            let is_selected =
                row.is_selected() == Some(true) || row.toggled() == Some(Toggled::True);
            let label = row.label().unwrap_or_default();
            is_selected && label.starts_with(name)
        });
        if is_offered {
            self.press(KeyShortcut::plain(Key::Enter))
        } else {
            self.leave_dialog()
        }
    }

    fn leave_dialog(&mut self) -> StepResult {
        for _ in 0..MAX_ESCAPES {
            if state(&mut self.window).dialog.is_none() {
                return Ok(());
            }
            self.frame([])?;
            self.press(KeyShortcut::plain(Key::Escape))?;
        }

        match &state(&mut self.window).dialog {
            None => Ok(()),
            Some(dialog) => Err(WindowFault {
                kind: format!("Esc does not leave {}", variant_name(dialog)),
                detail: format!("{dialog:?}"),
            }),
        }
    }

    fn check_dialog_fits(&mut self) -> StepResult {
        for _ in 0..SETTLING_FRAMES {
            if dialog_overflow(&self.window).is_none() {
                return Ok(());
            }
            self.frame([])?;
        }

        let overflow = dialog_overflow(&self.window);
        match (overflow, &state(&mut self.window).dialog) {
            (Some(detail), Some(dialog)) => Err(WindowFault {
                kind: format!("{} reaches beyond the window", variant_name(dialog)),
                detail,
            }),
            _ => Ok(()),
        }
    }
}

fn variant_name(dialog: &DialogKind) -> String {
    let text = format!("{dialog:?}");
    text.chars().take_while(|c| c.is_alphabetic()).collect()
}

/// Gives most seeds a demo and a topic with records, and leaves the cluster of the others empty.
fn populate(source: &PinnedSource, seed: u64) {
    let scene = match seed as usize % 8 {
        0..4 => &TRY_IT,
        7 => return,
        other => &SCENES[other - 4],
    };
    let run = |command| {
        let id = source.send(command).unwrap();
        wait_until("the command's outcome", || {
            let snapshot = source.latest();
            snapshot.outcomes.iter().any(|outcome| outcome.id == id)
        });
    };

    run(scene.start_command(&source.latest()));
    if source.latest().topic(TOPIC).is_none() {
        run(create_topic(TOPIC, 3, 3, &[]));
    }
    let plan = ProducerPlan {
        rate: 10_000.0,
        count: Some(FIRST_RECORDS),
        ..orders_gen()
    };
    source.send(Command::write_raw(plan)).unwrap();
}

#[test]
fn a_duplicate_id_is_a_fault() {
    let mut session = InputSession::start(7);
    let draw_twice = |ui: &mut egui::Ui| {
        for left in [0.0, 50.0] {
            let rect = egui::Rect::from_min_size(egui::pos2(left, 0.0), vec2(20.0, 20.0));
            ui.interact(rect, egui::Id::unique("twice"), egui::Sense::CLICK);
        }
    };
    let ctx = &session.window.ctx;
    ctx.on_begin_pass("twice", std::sync::Arc::new(draw_twice));

    let fault = session.frame([]).unwrap_err();
    assert!(fault.kind.contains("duplicate widget id"), "{fault:?}");
}

#[test]
fn a_lost_click_is_a_fault() {
    for keeps_id in [true, false] {
        let mut session = InputSession::start(7);
        let draw_button = move |ui: &mut egui::Ui, _: &mut App| {
            let number = if keeps_id {
                0
            } else {
                ui.ctx().cumulative_pass_nr()
            };
            ui.push_id(number, |ui| ui.button("Probe"));
        };
        session.window = window_drawn_by(session.source.app(), SIZES[0], true, draw_button);

        let click = InputStep::Click(ControlAddress("Probe".into(), 0, [50, 50]));
        let fault = session.perform(&click).err().map(|fault| fault.kind);
        let expected = (!keeps_id).then_some("a lost click on Probe");
        assert_eq!(fault.as_deref(), expected);
    }
}

#[test]
fn a_dialog_with_a_path_offers_only_its_choices() {
    let mut session = InputSession::start(7);
    let open = InputStep::Command("Save as start file".into());
    session.perform(&open).unwrap();
    a_second_later(&mut session.window);
    let dialog = state(&mut session.window).dialog.clone();
    assert_eq!(dialog, Some(DialogKind::SaveStartFile));

    let offered = OfferedControls::of(&session.window);
    let is_offered = |name| offered.controls.iter().any(|control| control.name == name);
    assert!(offered.is_restricted && is_offered("Overwrite existing files"));
    for name in ["Save", "Choose…", "Start file to write", WHOLE_WINDOW] {
        assert!(!is_offered(name), "{name}");
    }
}
