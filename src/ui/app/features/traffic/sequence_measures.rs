//! The measures of the sequence diagram, in points.

/// The height of one request with its response.
pub const ROW: f32 = 52.0;
/// Where the two arrows lie within a row.
pub const REQUEST_Y: f32 = 24.0;
pub const RESPONSE_Y: f32 = 44.0;
/// The height of a label above an arrow.
pub const LABEL: f32 = 19.0;
/// The width left of the client's lifeline.
pub const TIME_WIDTH: f32 = 100.0;
/// The greatest width right of it.
pub const MAX_SPAN: f32 = 760.0;
/// The greatest distance between two brokers, and the share of the span that all of them may take.
pub const BROKER_PITCH: f32 = 104.0;
pub const BROKERS_SHARE: f32 = 0.42;
/// Half the height of an arrow's tip, and of a cross.
pub const TIP: f32 = 3.5;
/// How far before its lifeline a lost message ends.
pub const CROSS_DISTANCE: f32 = 12.0;
/// The distance between the client's lifeline and the labels, which leaves room for a cross.
pub const LABEL_INSET: f32 = 20.0;
/// Brokers that are closer together show only their numbers.
pub const NAMED_BROKER_PITCH: f32 = 76.0;
pub const DASH: f32 = 4.0;
/// The length of the break in a lifeline that marks a gap in time.
pub const BREAK: f32 = 6.0;
/// With less space, the note behind a label is left out.
pub const MIN_NOTE_WIDTH: f32 = 44.0;
