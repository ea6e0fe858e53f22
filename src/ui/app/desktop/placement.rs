//! Fits a new window to its screen.
//!
//! eframe limits only the window's contents, and only to the largest screen. winit does not report how much of a screen the
//! desktop's panels take, so a fixed margin stands for them.

use egui::{Vec2, vec2};
use klar_widgets::theme::size;
use winit::dpi::{LogicalSize, PhysicalPosition};
use winit::window::Window;

/// Room in points for a dock at the side, and for the title bar with a panel above and below it.
const DESKTOP_MARGIN: Vec2 = vec2(80.0, 140.0);

/// Shrinks a window that is not visible yet, if `wanted` is too large for its screen.
pub fn fit_to_screen(window: &Window, wanted: Vec2) {
    // Under Wayland a window has no screen yet, and winit keeps it within the bounds that the compositor suggests.
    let Some(monitor) = window.current_monitor() else {
        return;
    };
    let scale = monitor.scale_factor() as f32;
    let screen = vec2(monitor.size().width as f32, monitor.size().height as f32) / scale;
    let Some(fitted) = fitted_size(wanted, screen) else {
        return;
    };
    if fitted != wanted {
        // eframe gets the new size as an event.
        let _ = window.request_inner_size(LogicalSize::new(fitted.x, fitted.y));
    }
    // These systems have placed the window already. An X11 window manager does so when it appears.
    if cfg!(any(target_os = "macos", target_os = "windows")) {
        let (corner, offset) = (monitor.position(), frame_offset(fitted, screen) * scale);
        let (x, y) = (corner.x + offset.x as i32, corner.y + offset.y as i32);
        window.set_outer_position(PhysicalPosition::new(x, y));
    }
}

/// `None` if the screen's size is unknown, which winit reports as at most one pixel.
fn fitted_size(wanted: Vec2, screen: Vec2) -> Option<Vec2> {
    let fitted = wanted.min(screen - DESKTOP_MARGIN);
    (screen.min_elem() > 1.0).then(|| fitted.max(size::WINDOW_MIN.into()))
}

/// The window sits above the centre, because its title bar and a task bar or dock need most of the spare height.
fn frame_offset(window: Vec2, screen: Vec2) -> Vec2 {
    (screen - window).max(Vec2::ZERO) / vec2(2.0, 4.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_shrinks_only_as_far_as_its_screen_requires() {
        for (wanted, screen, expected) in [
            (size::WINDOW, [1920.0, 1080.0], Some(size::WINDOW)),
            (size::WINDOW, [1366.0, 800.0], Some([1286.0, 660.0])),
            ([2400.0, 1300.0], [1366.0, 768.0], Some([1286.0, 628.0])),
            ([1000.0, 1300.0], [1920.0, 1080.0], Some([1000.0, 940.0])),
            (size::WINDOW, [800.0, 600.0], Some(size::WINDOW_MIN)),
            (size::WINDOW, [1.0, 1.0], None),
        ] {
            let fitted = fitted_size(wanted.into(), screen.into());
            assert_eq!(fitted, expected.map(Vec2::from), "{wanted:?} on {screen:?}");
        }
    }

    #[test]
    fn the_title_bar_stays_on_the_screen() {
        let window = vec2(1286.0, 660.0);
        assert_eq!(frame_offset(window, vec2(1366.0, 800.0)), vec2(40.0, 35.0));
        assert_eq!(frame_offset(window, vec2(800.0, 600.0)), Vec2::ZERO);
    }
}
