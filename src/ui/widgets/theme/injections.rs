//! The measures of the dialog "Make requests fail" and of the list of armed rules, in points.

/// The dialog's top edge. It does not open centred, because it grows when more fields are shown.
pub const DIALOG_TOP: f32 = 48.0;
/// The height that the dialog's fields leave for the sentence and the buttons.
pub const DIALOG_FOOTER: f32 = 148.0;
/// Two lines of small text.
pub const EXPLANATION_HEIGHT: f32 = 30.0;
/// Three lines of body text.
pub const PREDICTION_HEIGHT: f32 = 50.0;
pub const CHOICE_WIDTH: f32 = 184.0;
pub const NUMBER_WIDTH: f32 = 80.0;
pub const LIST_WIDTH: f32 = 380.0;
/// The share of a bar's free width that the chip of armed rules may take.
pub const CHIP_SHARE: f32 = 0.45;
