//! Measures of a share group's diagram and page, in points.

/// The least and the greatest distance from one record to the next, and the gap between their cards.
pub const RECORD_PITCH: [f32; 2] = [78.0, 116.0];
pub const RECORD_GAP: f32 = 8.0;
/// The least and the greatest height of a record's card.
pub const RECORD_HEIGHT: [f32; 2] = [44.0, 68.0];
/// A lower card has no value, because the delivery count would cover its key.
pub const VALUE_MIN_HEIGHT: f32 = 56.0;
/// The height of a line of small text above or below the cards.
pub const LINE: f32 = 19.0;
/// The height of the bar that shows what is left of a lock.
pub const LOCK_BAR: f32 = 5.0;
/// The radius of the circle around a delivery count.
pub const COUNT_RADIUS: f32 = 11.0;
/// The least and the greatest height of the lines between records and members.
pub const LINES_HEIGHT: [f32; 2] = [36.0, 112.0];
/// The least and the greatest width of a member's card, and the same for its height.
pub const MEMBER_WIDTH: [f32; 2] = [108.0, 272.0];
pub const MEMBER_HEIGHT: [f32; 2] = [76.0, 104.0];
/// A card at least this wide has a wider margin.
pub const WIDE_MEMBER: f32 = 160.0;
/// The least width of a record's card in the dead-letter topic.
pub const DEAD_LETTER_WIDTH: f32 = 76.0;
/// The width of the drop-down list of partitions.
pub const PARTITION_CHOICE: f32 = 180.0;
