//! The position of the mouse pointer, even while another program has grabbed it.

/// Queries the X server, because a window gets no pointer events while another program drags something over it.
#[cfg(not(target_os = "macos"))]
#[derive(Default)]
pub struct ScreenPointer {
    display: Option<x11rb::rust_connection::RustConnection>,
    root: u32,
    has_tried_connecting: bool,
}

#[cfg(not(target_os = "macos"))]
impl ScreenPointer {
    /// The position on the screen in pixels, or `None` where it is unavailable, as under Wayland.
    pub fn position(&mut self) -> Option<[i32; 2]> {
        use x11rb::connection::Connection as _;
        use x11rb::protocol::xproto::ConnectionExt as _;
        use x11rb::rust_connection::RustConnection;

        if !std::mem::replace(&mut self.has_tried_connecting, true)
            && let Ok((display, screen)) = RustConnection::connect(None)
        {
            self.root = display.setup().roots[screen].root;
            self.display = Some(display);
        }
        let asked = self.display.as_ref()?.query_pointer(self.root).ok()?;
        let found = asked.reply().ok()?;
        Some([found.root_x.into(), found.root_y.into()])
    }
}

#[cfg(target_os = "macos")]
#[derive(Default)]
pub struct ScreenPointer;

#[cfg(target_os = "macos")]
impl ScreenPointer {
    /// The position is not queried on macOS.
    pub fn position(&mut self) -> Option<[i32; 2]> {
        None
    }
}
