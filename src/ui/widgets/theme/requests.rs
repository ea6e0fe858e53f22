//! The colours and measures of traced requests: their table, their stages and their bytes.

use egui::Color32;

use super::ColorTheme;

/// A narrower view has fewer columns, its buttons on two lines, and room for only one tree of fields.
pub const WIDE_VIEW: f32 = 640.0;
pub const TIME_COLUMN: f32 = 88.0;
pub const CLIENT_COLUMN: f32 = 96.0;
pub const BROKER_COLUMN: f32 = 38.0;
pub const API_COLUMN: f32 = 116.0;
pub const NARROW_NAME_COLUMN: f32 = 72.0;
/// The columns of the sender and the subject where topics have long names, in a wide and in a narrow view.
pub const LONG_NAME_COLUMNS: [f32; 2] = [108.0, 156.0];
pub const NARROW_LONG_NAME_COLUMNS: [f32; 2] = [84.0, 116.0];
pub const NARROW_API_COLUMN: f32 = 108.0;
pub const SIZE_COLUMN: f32 = 60.0;
pub const DURATION_COLUMN: f32 = 48.0;
pub const RESULT_COLUMN: f32 = 160.0;
pub const STAGES_COLUMN: f32 = 48.0;
pub const STAGE_BAR_HEIGHT: f32 = 6.0;
pub const STAGE_BAR_MIN: f32 = 3.0;
/// *Pause* and *Resume* have one width, so that a click moves nothing.
pub const PAUSE_BUTTON: f32 = 72.0;
/// The share of the height below the controls that the fields take at first.
pub const FIELDS_SHARE: f32 = 0.44;
/// The least height of the table, and of the fields below it.
pub const PANE_MIN: f32 = 112.0;
/// How many lines of bytes the inspector shows at once.
pub const HEX_LINES: usize = 8;

impl ColorTheme {
    /// The colours of a request's stages: read, injected delay, handle, wait and write.
    pub fn request_stages(&self) -> [Color32; 5] {
        [
            self.muted,
            self.warning,
            self.accent,
            self.keyword(),
            self.text,
        ]
    }
}
