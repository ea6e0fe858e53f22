//! Measures of presenter mode, in points.

/// The height of the diagram's legend.
pub const LEGEND: f32 = 20.0;
/// The field for a key, and the size of its letters.
pub const KEY_FIELD: [f32; 2] = [340.0, 52.0];
pub const KEY_FONT: f32 = 32.0;
pub const TOPIC_CHOICE: f32 = 260.0;
/// The height of the two lines that report a write.
pub const OUTCOME: f32 = 40.0;
/// The least and the greatest distance from one partition to the next.
pub const PARTITION_PITCH: [f32; 2] = [28.0, 92.0];
pub const PARTITION_NAME: f32 = 176.0;
/// The least and the greatest width of a record's card.
pub const RECORD_WIDTH: [f32; 2] = [84.0, 200.0];
