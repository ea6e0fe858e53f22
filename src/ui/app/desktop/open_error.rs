//! The errors that are reported when the window cannot open, or does not stay open.

/// What a Debian-like system needs for the window, beyond a display.
pub const SYSTEM_PACKAGES: &str = "libx11-6 libxcursor1 libxi6 libx11-xcb1 libxkbcommon-x11-0 libwayland-client0 libwayland-egl1 libegl1 libgl1 libgl1-mesa-dri";

/// Why the window did not open, or did not stay open.
#[derive(Debug, thiserror::Error)]
pub enum WindowOpenError {
    #[error("no display: neither WAYLAND_DISPLAY nor DISPLAY is set")]
    NoDisplay,
    #[error(
        "the window needs a system library that is missing: {message}. On Debian or Ubuntu: sudo apt-get install {SYSTEM_PACKAGES}"
    )]
    MissingLibrary { message: String },
    /// Many virtual machines offer only OpenGL 1.1, or none.
    #[error(
        "the window needs OpenGL 2, which the graphics driver does not offer ({message}). `klar serve` runs the cluster without a window"
    )]
    NoOpenGl { message: String },
    #[error("the window did not open: {0}")]
    Window(String),
    /// The window was open, and then its compositor ended.
    #[error("the window closed unexpectedly: {0}")]
    Lost(String),
    /// The window panicked, and could not reopen.
    #[error("the window closed unexpectedly: {0}")]
    Panicked(String),
}

/// Recognizes a missing system library and a lack of OpenGL from the messages of winit, glutin and glow.
pub(super) fn classify(message: String, was_open: bool) -> WindowOpenError {
    const MISSING_LIBRARY_HINTS: [&str; 5] = [
        "could not be loaded",
        "shared librar",
        "shared object",
        "libEGL",
        "libGL",
    ];
    const NO_OPENGL_HINTS: [&str; 3] = ["glutin", "egui_glow", "GL_VERSION"];

    // The message is embedded in the middle of a sentence.
    let message = message.trim_end_matches(['.', ' ']).to_owned();
    let has_any = |hints: &[&str]| hints.iter().any(|hint| message.contains(hint));
    if was_open {
        WindowOpenError::Lost(message)
    } else if has_any(&MISSING_LIBRARY_HINTS) {
        WindowOpenError::MissingLibrary { message }
    } else if has_any(&NO_OPENGL_HINTS) {
        WindowOpenError::NoOpenGl { message }
    } else {
        WindowOpenError::Window(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_after_the_window_opened_is_not_reported_as_a_failed_start() {
        let sentence = classify("libEGL failed.".to_owned(), true).to_string();
        assert_eq!(sentence, "the window closed unexpectedly: libEGL failed");
    }

    #[test]
    fn a_driver_without_opengl_2_is_named_with_the_way_around_it() {
        for said in [
            "egui_glow: OpenGL: egui_glow requires opengl 2.0+. ",
            "glutin error: extension to create ES context with wgl is not present",
            "failed to find a matching configuration for creating glutin config",
        ] {
            let sentence = classify(said.to_owned(), false).to_string();
            assert!(sentence.contains("needs OpenGL 2"), "{sentence}");
            assert!(sentence.contains("`klar serve`"), "{sentence}");
        }
    }

    #[test]
    fn a_missing_library_names_the_packages() {
        // These are the messages of winit 0.30 and xkbcommon-dl 0.4 when the libraries are missing.
        for said in [
            "Library libxkbcommon-x11.so could not be loaded.",
            "Library libwayland-egl.so could not be loaded.",
            "winit EventLoopError: os error: Failed to load one of xlib's shared libraries",
        ] {
            let sentence = classify(said.to_owned(), false).to_string();
            assert!(sentence.contains("libxkbcommon-x11-0"), "{sentence}");
            assert!(sentence.contains("libwayland-egl1"), "{sentence}");
            assert!(!sentence.contains(".."), "{sentence}");
        }
        let other = classify("Failed to open connection to X server".to_owned(), false);
        assert!(matches!(other, WindowOpenError::Window(_)));
    }
}
