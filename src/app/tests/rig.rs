//! Opens the window on made-up pictures, without a display, and writes what it looks like if that is wanted.

use std::path::{Path, PathBuf};

use egui::{Theme, Ui, UiBuilder, Vec2};
use egui_kittest::Harness;
use egui_kittest::kittest::Queryable as _;
use klar_app::state::{ThemeChoice, UiState, ViewKey};
use klar_app::{App, theme};
use klar_base::ids::Time;

use crate::fixture::{Fixture, NOW_MS};
use crate::legible;
use crate::raster::Raster;

/// A window under test.
pub type Window = Harness<'static, App>;

/// Sizes pictures are made in, points.
pub const SIZES: [Vec2; 3] = [
    Vec2::new(1440.0, 900.0),
    Vec2::new(1280.0, 720.0),
    Vec2::new(1000.0, 700.0),
];

/// Opens a window on `fixture`, changed by `setup` before its first frame.
pub fn open(fixture: &Fixture, size: Vec2, dark: bool, setup: impl FnOnce(&mut UiState)) -> Window {
    klar_app::format::use_utc();
    let mut app = App::new(Box::new(fixture.clone()), None).with_still_clock();
    // Five minutes of history, as if the window had been open.
    for half_second in (0..=600).rev() {
        let ms = NOW_MS - half_second * 500;
        let picture = std::sync::Arc::new(fixture.at(ms));
        let at = Time::from_ms(ms);
        app.history_mut().see(at, at, &picture);
    }
    let state = app.state_mut();
    state.remembered.theme = if dark {
        ThemeChoice::Dark
    } else {
        ThemeChoice::Light
    };
    // Most tests are about topics; the view a window opens with is its own test.
    state.go_to(ViewKey::Topics);
    setup(state);
    let mut window = window_on(app, size, dark);
    window.run();
    window
}

/// A window on an app as it is.
pub fn window_on(app: App, size: Vec2, dark: bool) -> Window {
    klar_app::format::use_utc();
    Harness::builder()
        .with_size(size)
        .with_theme(if dark { Theme::Dark } else { Theme::Light })
        .with_max_steps(12)
        .with_render_cursor(false)
        .with_context_setup(theme::install)
        .renderer(Raster::default())
        .build_ui_state(draw, app)
}

/// Draws the window over everything: the harness leaves a margin of its own.
fn draw(ui: &mut Ui, app: &mut App) {
    let whole = ui.ctx().content_rect();
    let mut all = ui.new_child(UiBuilder::new().max_rect(whole));
    all.set_clip_rect(whole);
    app.draw(&mut all);
}

/// Clicks at a point, whatever lies there.
pub fn click_at(window: &mut Window, at: egui::Pos2) {
    window.hover_at(at);
    window.run();
    window.drag_at(at);
    window.drop_at(at);
    window.run();
}

/// Lets more than a second pass: within one of a click, nothing changes its meaning and nothing is asked for twice.
pub fn a_second_later(window: &mut Window) {
    for _ in 0..5 {
        window.step();
    }
}

/// Presses a key with the hands on the view, as after a click in it.
pub fn press_on_view(window: &mut Window, modifiers: egui::Modifiers, key: egui::Key) {
    a_second_later(window);
    window.state_mut().state_mut().hands = klar_app::input::hands::Hands::OnView;
    window.key_press_modifiers(modifiers, key);
    window.run();
}

/// Types over what stands in a field.
pub fn type_over(window: &mut Window, field: &str, text: &str) {
    window.get_by_label(field).focus();
    window.run();
    window.key_press_modifiers(egui::Modifiers::COMMAND, egui::Key::A);
    window.run();
    window.get_by_label(field).type_text(text);
    window.run();
}

/// Clicks twice at a point. In one frame: those of a test are a quarter of a second apart.
pub fn double_click(window: &mut Window, at: egui::Pos2) {
    window.hover_at(at);
    window.run();
    let clicks = [true, false, true, false].map(|pressed| egui::Event::PointerButton {
        pos: at,
        button: egui::PointerButton::Primary,
        pressed,
        modifiers: egui::Modifiers::NONE,
    });
    window.input_mut().events.extend(clicks);
    window.run();
}

/// Draws a view in both themes and every size, and looks at each with [`look_at`].
pub fn pictures(view: &str, fixture: &Fixture, act: impl Fn(&mut Window)) {
    for dark in [true, false] {
        for size in SIZES {
            let mut window = open(fixture, size, dark, |_| {});
            act(&mut window);
            window.run();
            look_at(&mut window, view, dark, size);
        }
    }
}

/// Whether somebody wants to look at pictures: no assertion needs one, and they take longer than all tests together.
pub fn pictures_are_wanted() -> bool {
    std::env::var_os("KLAR_PICTURES").is_some()
}

/// Views that scroll sideways, so that a text may end at their edge: a group's assignment, a long template, a log's lanes.
const SCROLL_SIDEWAYS: &[&str] = &[
    "group-assignment",
    "group-reset",
    "group-reset-own",
    "group-reset-refused",
    "group-scrolls",
    "consume-crashed",
    "consume-running",
    "produce-rate",
    "topic-log",
];

/// Saves the picture of a fixture, and fails if a text in it is cut off or covered.
pub fn look_at(window: &mut Window, view: &str, dark: bool, size: Vec2) {
    save(window, view, dark, size);
    let mut faults = legible::faults(window);
    if SCROLL_SIDEWAYS.contains(&view) {
        faults.retain(|fault| !fault.contains("is cut off"));
    }
    assert!(faults.is_empty(), "{view} in {size:?}: {faults:#?}");
}

/// Writes `target/pictures/<view>-<theme>-<size>.png` of what the window shows now, if `KLAR_PICTURES` is a part of that
/// name, and prints what cannot be read in it.
pub fn save(window: &mut Window, view: &str, dark: bool, size: Vec2) {
    let Ok(wanted) = std::env::var("KLAR_PICTURES") else {
        return;
    };
    let file = file(view, dark, size);
    for fault in legible::faults(window) {
        eprintln!("{}: {fault}", file.display());
    }
    if file.to_string_lossy().contains(&wanted) {
        window.render().unwrap().save(file).unwrap();
    }
}

/// The file of a picture.
pub fn file(view: &str, dark: bool, size: Vec2) -> PathBuf {
    let theme = if dark { "dark" } else { "light" };
    let name = format!("{view}-{theme}-{}x{}.png", size.x, size.y);
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("pictures");
    std::fs::create_dir_all(&dir).unwrap();
    dir.join(name)
}
