//! Measures of the incident panel, in points.

use super::stage_measures;

pub const MENU_WIDTH: f32 = 380.0;
pub const CHOICE_WIDTH: f32 = 96.0;
pub const FIXED_SETTING_HEIGHT: f32 = 20.0;

/// The panel's height in a window of this width. It does not depend on the texts, so that the views stay in place.
pub fn panel_height(window: f32) -> f32 {
    if window < stage_measures::WIDE_WINDOW {
        132.0
    } else {
        114.0
    }
}
