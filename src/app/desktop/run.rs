//! The native window: eframe with OpenGL, and what to say when it cannot open.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Duration;

use klar_access::Access;
use klar_inspect::CommandId;
use klar_source::Source;
use klar_source::recording::Recording;
use klar_source::remote::RemoteBackend;
use klar_system::{Keyring, Pointer};

use crate::input::dropping;
use crate::state::notices::Say;
use crate::theme::{self, size};
use crate::{App, Clusters, Described, Saved};

/// What a Debian-like system needs for the window, beyond a display.
pub const SYSTEM_PACKAGES: &str = "libx11-6 libxcursor1 libxi6 libx11-xcb1 libxkbcommon-x11-0 libwayland-client0 libwayland-egl1 libegl1 libgl1 libgl1-mesa-dri";

/// How the window opens.
#[derive(Debug, Clone, Default)]
pub struct WindowOptions {
    /// File the window's choices are remembered in; `None` remembers nothing.
    pub settings: Option<PathBuf>,
    /// The data directory of klar's own cluster.
    pub data_dir: Option<PathBuf>,
    /// Where copies between two remote clusters keep their journals, if not in `data_dir`.
    pub remote_journal_dir: Option<PathBuf>,
    /// A command that was sent before; the window says how it ends.
    pub awaited: Option<CommandId>,
    /// The lesson to begin with, by its place.
    pub lesson: Option<usize>,
    /// What is shown instead of a cluster.
    pub recording: Option<Recording>,
    /// Another cluster to show first, with its access unless a password is missing.
    pub connect: Option<(Described, Option<Access>)>,
}

impl WindowOptions {
    /// The platform's place for settings.
    pub fn for_this_user() -> WindowOptions {
        let settings = directories::ProjectDirs::from("", "", "klar")
            .map(|dirs| dirs.config_dir().join("window.json"));
        WindowOptions {
            settings,
            ..WindowOptions::default()
        }
    }
}

/// Why the window did not open.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("no display: neither WAYLAND_DISPLAY nor DISPLAY is set")]
    NoDisplay,
    #[error(
        "the window needs a system library that is missing: {message}. On Debian or Ubuntu: sudo apt-get install {SYSTEM_PACKAGES}"
    )]
    MissingLibrary { message: String },
    #[error("the window did not open: {0}")]
    Window(String),
}

/// True when there is a display to open a window on.
pub fn has_display() -> bool {
    if cfg!(any(target_os = "macos", target_os = "windows")) {
        return true;
    }
    ["WAYLAND_DISPLAY", "DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))
}

/// Opens the window and returns when it was closed. Must be called on the main thread.
pub fn run(
    source: Box<dyn Source>,
    backend: RemoteBackend,
    options: WindowOptions,
) -> Result<(), RunError> {
    if !has_display() {
        return Err(RunError::NoDisplay);
    }
    // winit panics when a library it loads at run time is missing.
    let outcome = catch_unwind(AssertUnwindSafe(|| open(source, backend, options)));
    match outcome {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(classify(error.to_string())),
        Err(panic) => Err(classify(panic_message(panic.as_ref()))),
    }
}

/// Tells a missing system library by what winit and glutin say about it.
fn classify(message: String) -> RunError {
    const SIGNS: [&str; 5] = [
        "could not be loaded",
        "shared librar",
        "shared object",
        "libEGL",
        "libGL",
    ];
    // It goes on in the middle of a sentence.
    let message = message.trim_end_matches('.').to_owned();
    if SIGNS.iter().any(|sign| message.contains(sign)) {
        RunError::MissingLibrary { message }
    } else {
        RunError::Window(message)
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| "it stopped without a message".to_owned())
}

fn open(source: Box<dyn Source>, backend: RemoteBackend, options: WindowOptions) -> eframe::Result {
    let saved = Saved::beside(options.settings.as_deref());
    let mut app = App::new(source, options.settings);
    app.state_mut().copies.data_dir = options.data_dir;
    app.state_mut().copies.remote_journal_dir = options.remote_journal_dir;
    match (options.awaited, options.recording) {
        (_, Some(recording)) => app.replay(recording),
        // It puts something into the cluster.
        (Some(command), None) => app.notices_mut().expect(command, Say::Everything),
        (None, None) if options.lesson.is_none() => app.start_if_empty(),
        (None, None) => {}
    }
    if let Some(nth) = options.lesson {
        app.state_mut().begin_lesson(nth);
    }
    let size = app.window_size();
    let native = eframe::NativeOptions {
        viewport: egui::ViewportBuilder::default()
            .with_title("klar")
            .with_app_id("klar")
            .with_icon(icon())
            .with_inner_size(size)
            .with_min_inner_size(size::WINDOW_MIN),
        renderer: eframe::Renderer::Glow,
        ..eframe::NativeOptions::default()
    };
    eframe::run_native(
        "klar",
        native,
        Box::new(move |creation| {
            theme::install(&creation.egui_ctx);
            let mut clusters = Clusters::new(app, saved, Keyring::DESKTOP, backend);
            clusters.wake(&creation.egui_ctx, pace(creation.gl.as_deref()));
            if let Some((cluster, access)) = options.connect {
                clusters.begin_with(&creation.egui_ctx, cluster, access);
            }
            Ok(Box::new(Native {
                clusters,
                pointer: Pointer::default(),
            }))
        }),
    )
}

/// How long news wait for their frame where a CPU rasterises: that costs tens of milliseconds a frame, on
/// cores the brokers need. Input is answered at once all the same.
const PACE_WITHOUT_GPU: Duration = Duration::from_millis(200);
/// What OpenGL renderers that run on a CPU call themselves, in lower case.
const CPU_RENDERERS: [&str; 4] = ["llvmpipe", "softpipe", "swrast", "swiftshader"];

/// How long the window lets news wait before it draws them.
fn pace(gl: Option<&eframe::glow::Context>) -> Duration {
    use eframe::glow::{HasContext as _, RENDERER};
    // SAFETY: eframe made this context current on this thread before it asked for the app.
    let renderer = gl.map(|gl| unsafe { gl.get_parameter_string(RENDERER) });
    pace_of(&renderer.unwrap_or_default())
}

fn pace_of(renderer: &str) -> Duration {
    let renderer = renderer.to_lowercase();
    if CPU_RENDERERS.iter().any(|name| renderer.contains(name)) {
        PACE_WITHOUT_GPU
    } else {
        Duration::ZERO
    }
}

/// `assets/icon/klar.svg` with 128 pixels a side.
const ICON: &[u8] = include_bytes!("../assets/icon.png");

/// What the title bar and the task list show where no desktop entry of klar's is installed.
fn icon() -> egui::IconData {
    eframe::icon_data::from_png_bytes(ICON).unwrap_or_default()
}

/// What eframe drives.
struct Native {
    clusters: Clusters,
    pointer: Pointer,
}

impl eframe::App for Native {
    fn ui(&mut self, ui: &mut egui::Ui, _frame: &mut eframe::Frame) {
        let viewport = ui.input(|input| input.viewport().clone());
        let resized = viewport.inner_rect.map(|rect| rect.size());
        let whole = viewport.maximized == Some(true) || viewport.fullscreen == Some(true);
        if let (Some(size), false) = (resized, whole) {
            // Points at the size the window opens with, however much it is enlarged.
            let size = size * ui.ctx().zoom_factor();
            self.clusters
                .shown_mut()
                .set_window_size(size.round().into());
        }
        self.clusters.draw(ui);
    }

    /// While another program drags files over the window, no event says where they are.
    fn raw_input_hook(&mut self, ctx: &egui::Context, input: &mut egui::RawInput) {
        if input.hovered_files.is_empty() && input.dropped_files.is_empty() {
            return;
        }
        let corner = input.viewport().inner_rect.map(|rect| rect.min);
        let place = self.pointer.place().zip(corner).map(|([x, y], corner)| {
            let on_screen = egui::vec2(x as f32, y as f32) / ctx.pixels_per_point();
            egui::Pos2::ZERO + (on_screen - corner.to_vec2())
        });
        dropping::set_place(ctx, place);
    }

    fn clear_color(&self, visuals: &egui::Visuals) -> [f32; 4] {
        visuals.panel_fill.to_normalized_gamma_f32()
    }

    fn on_exit(&mut self, _gl: Option<&eframe::glow::Context>) {
        self.clusters.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_wait_only_where_a_cpu_draws() {
        assert!(pace_of("llvmpipe (LLVM 15.0.6, 256 bits)") > Duration::ZERO);
        assert!(pace_of("Google SwiftShader") > Duration::ZERO);
        assert_eq!(pace_of("Mesa Intel(R) UHD Graphics 620"), Duration::ZERO);
    }

    #[test]
    fn the_icon_is_in_the_colours_of_the_dark_theme() {
        let icon = icon();
        assert_eq!((icon.width, icon.height), (128, 128));
        let theme = theme::Theme::for_mode(true);
        let at = |x: usize, y: usize| &icon.rgba[4 * (128 * y + x)..][..4];
        // The ground, and the leader's three records.
        let places = [(64, 100), (24, 24), (64, 24), (104, 24)];
        let colours = [theme.panel, theme.keys[0], theme.keys[1], theme.keys[2]];
        for ((x, y), colour) in places.into_iter().zip(colours) {
            assert_eq!(at(x, y), colour.to_array(), "at {x}, {y}");
        }
    }

    #[test]
    fn a_missing_library_names_the_packages() {
        // What winit 0.30 and xkbcommon-dl 0.4 said when the files were moved away.
        for said in [
            "Library libxkbcommon-x11.so could not be loaded.",
            "Library libwayland-egl.so could not be loaded.",
            "winit EventLoopError: os error: Failed to load one of xlib's shared libraries",
        ] {
            let sentence = classify(said.to_owned()).to_string();
            assert!(sentence.contains("libxkbcommon-x11-0"), "{sentence}");
            assert!(sentence.contains("libwayland-egl1"), "{sentence}");
            assert!(!sentence.contains(".."), "{sentence}");
        }
        let other = classify("Failed to open connection to X server".to_owned());
        assert!(matches!(other, RunError::Window(_)));
    }
}
