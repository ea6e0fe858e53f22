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
/// What a dock, a task bar and the title bar leave of a Full HD screen at 200 %, which has 960×540 points. It is the minimum
/// on every screen, because a window can move to another one, and Wayland does not say where it opens.
pub const SMALL_SCREEN_MIN: Vec2 = vec2(880.0, 460.0);

/// Shrinks a window that is not visible yet, if `wanted` is too large for its screen, and maximises it on a small one.
pub fn fit_to_screen(ctx: &egui::Context, window: &Window, wanted: Vec2) {
    // Under Wayland a window has no screen yet, and winit keeps it within the bounds that the compositor suggests.
    let Some(monitor) = window.current_monitor() else {
        return;
    };
    let scale = monitor.scale_factor() as f32;
    let screen = vec2(monitor.size().width as f32, monitor.size().height as f32) / scale;
    let Some(fitted) = fitted_size(wanted, screen) else {
        return;
    };

    if is_small(screen) {
        // Only the desktop knows exactly how much room there is. X11 ignores a direct request while the window is hidden.
        ctx.send_viewport_cmd(egui::ViewportCommand::Maximized(true));
    }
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

/// Whether the smallest window that the layouts are made for may not fit.
fn is_small(screen: Vec2) -> bool {
    (screen - DESKTOP_MARGIN - Vec2::from(size::WINDOW_MIN)).min_elem() < 0.0
}

/// `None` if the screen's size is unknown, which winit reports as at most one pixel.
fn fitted_size(wanted: Vec2, screen: Vec2) -> Option<Vec2> {
    let fitted = wanted.min(screen - DESKTOP_MARGIN);
    (screen.min_elem() > 1.0).then(|| fitted.max(SMALL_SCREEN_MIN))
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
            (size::WINDOW, [800.0, 600.0], Some(SMALL_SCREEN_MIN.into())),
            (size::WINDOW, [1.0, 1.0], None),
        ] {
            let fitted = fitted_size(wanted.into(), screen.into());
            assert_eq!(fitted, expected.map(Vec2::from), "{wanted:?} on {screen:?}");
        }
    }

    #[test]
    fn a_new_or_restored_window_fits_a_full_hd_screen_at_200_percent() {
        let screen = vec2(960.0, 540.0);
        assert!(is_small(screen) && !is_small(vec2(1366.0, 768.0)));

        // Ubuntu's dock, and the title bar and task bar of Windows 11.
        let room = screen - vec2(66.0, 31.0 + 48.0);
        for wanted in [size::WINDOW, size::WINDOW_MIN, [2400.0, 1300.0]] {
            let fitted = fitted_size(wanted.into(), screen).unwrap();
            assert_eq!(fitted.min(room), fitted, "{wanted:?}");
        }
    }

    #[test]
    fn the_title_bar_stays_on_the_screen() {
        let window = vec2(1286.0, 660.0);
        assert_eq!(frame_offset(window, vec2(1366.0, 800.0)), vec2(40.0, 35.0));
        assert_eq!(frame_offset(window, vec2(800.0, 600.0)), Vec2::ZERO);
    }
}
