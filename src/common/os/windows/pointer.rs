//! The position of the mouse pointer, even while another program has captured it.

use windows_sys::Win32::Foundation::POINT;
use windows_sys::Win32::UI::WindowsAndMessaging::GetCursorPos;

#[derive(Default)]
pub struct ScreenPointer;

impl ScreenPointer {
    /// The position on the screen in pixels.
    pub fn position(&mut self) -> Option<[i32; 2]> {
        let mut at = POINT { x: 0, y: 0 };
        // SAFETY: the system writes the point that it is given, and keeps nothing of it.
        let succeeded = unsafe { GetCursorPos(&raw mut at) } != 0;
        succeeded.then_some([at.x, at.y])
    }
}
