//! Panics in the frames of the application that eframe runs.

use std::rc::Rc;

use eframe::App as _;
use egui::{ViewportCommand, ViewportId};
use klar_copy::REMOTE_BACKEND;
use klar_model::{ClusterSnapshot, Command, SnapshotFocus};
use klar_source::SourceCapabilities;
use klar_source::attached::AttachStatus;

use super::*;

/// Every frame asks for the attachment, and that panics once after the flag was set.
struct PanickingSource(Rc<Cell<bool>>);

impl SnapshotSource for PanickingSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        Arc::default()
    }

    fn set_focus(&self, _: SnapshotFocus) {}

    fn send(&self, _: Command) -> Option<CommandId> {
        None
    }

    fn abilities(&self) -> SourceCapabilities {
        SourceCapabilities::NONE
    }

    fn on_news(&self, _: Box<dyn Fn() + Send + Sync>) {}

    fn attachment(&self) -> Option<AttachStatus> {
        assert!(!self.0.take(), "planted");
        None
    }
}

/// Draws frames, each with its time and whether it panics. Returns how the window has closed, if it has.
fn run_frames(frames: &[(f64, bool)]) -> Option<Result<WindowExit, WindowOpenError>> {
    let ctx = egui::Context::default();
    theme::install(&ctx);
    let panics = Rc::new(Cell::new(false));
    let source = Box::new(PanickingSource(Rc::clone(&panics)));
    let window = create_window(
        &ctx,
        source,
        REMOTE_BACKEND,
        WindowOptions::default(),
        MIN_REPAINT_DELAY,
    );
    let host = HostSlot::default();
    let exit = Cell::new(Ok(WindowExit::default()));
    let mut app = EframeApp {
        content: WindowContent::Project(Box::new(window)),
        reopening_options: WindowOptions::default(),
        recovery: PanicRecovery::default(),
        switch_count: 0,
        host: &host,
        backend: REMOTE_BACKEND,
        repaint_delay: MIN_REPAINT_DELAY,
        pointer: ScreenPointer::default(),
        on_quit: &|| {},
        exit: &exit,
        is_close_requested: false,
    };

    let mut frame = eframe::Frame::_new_kittest();
    for &(time, is_panicking) in frames {
        panics.set(is_panicking);
        let input = egui::RawInput {
            time: Some(time),
            screen_rect: Some(egui::Rect::from_min_size(
                egui::Pos2::ZERO,
                theme::size::WINDOW.into(),
            )),
            ..egui::RawInput::default()
        };
        let output = ctx.run_ui(input, |ui| {
            app.logic(ui.ctx(), &mut frame);
            app.ui(ui, &mut frame);
        });
        assert!(
            !panics.get(),
            "the frame at {time} s has not used the source"
        );

        let commands = &output.viewport_output[&ViewportId::ROOT].commands;
        let is_closed = commands.contains(&ViewportCommand::Close);
        output.drop_without_applying_deltas();
        if is_closed {
            app.on_exit(None);
            return Some(exit.replace(Ok(WindowExit::default())));
        }
    }

    let WindowContent::Project(window) = &mut app.content else {
        panic!("the window is neither open nor closed");
    };
    assert_eq!(window.shown_mut().state_mut().location.view, ViewKey::Start);
    None
}

#[test]
fn the_window_reopens_on_the_same_source_after_each_panic() {
    let frames = [
        (0.0, false),
        (1.0, true),
        (1.1, false),
        (60.0, true),
        (60.1, false),
    ];
    assert!(run_frames(&frames).is_none());
}

#[test]
fn a_panic_that_repeats_closes_the_window_with_an_error() {
    let in_first_frame = [(0.0, true), (30.0, true)];
    let soon_after = [(0.0, true), (30.0, false), (31.0, true)];
    for frames in [&in_first_frame[..], &soon_after] {
        let exit = run_frames(frames);
        assert!(
            matches!(&exit, Some(Err(WindowOpenError::Panicked(message))) if message == "planted"),
            "{exit:?}"
        );
    }
}
